//! A hook is an initializer or a terminator. This module contains all differences between the two.

use fp_auth::PolicyRule;
use fp_informer::Entry;
use fp_kcp::api::{self, LogicalClusterStatus, Phase, WorkspaceTypeSpec};
use fp_kcp::hash;
use fp_kcp::names::{self, groups};
use fp_object::Object;
use fp_object::meta::Meta;

use crate::filtered::Filter;

#[derive(Clone, Copy, Debug)]
pub enum Lifecycle {
    Initializing,
    Terminating,
}

pub struct Hook {
    lifecycle: Lifecycle,
    /// `<cluster>:<name>` of a WorkspaceType.
    pub name: String,
    /// `initializer` or `terminator`.
    pub noun: &'static str,
    /// The verb on the WorkspaceType that lets a user act for the hook.
    pub verb: &'static str,
    /// The prefix of the group that marks the hook's requests in the audit log.
    pub group_prefix: &'static str,
    label: (String, String),
}

impl Hook {
    pub fn new(lifecycle: Lifecycle, name: &str) -> Self {
        let (noun, verb, group_prefix, label) = match lifecycle {
            Lifecycle::Initializing => (
                "initializer",
                "initialize",
                groups::INITIALIZER_PREFIX,
                hash::initializer_label(name),
            ),
            Lifecycle::Terminating => {
                ("terminator", "terminate", groups::TERMINATOR_PREFIX, hash::terminator_label(name))
            }
        };
        Self { lifecycle, name: name.to_owned(), noun, verb, group_prefix, label }
    }

    /// Returns the cluster and name of the WorkspaceType.
    pub fn workspace_type(&self) -> (&str, &str) {
        self.name.rsplit_once(':').unwrap_or_default()
    }

    /// Returns whether a LogicalCluster is listed for the hook. This uses the labels, which lag
    /// slightly behind the status.
    pub fn selects(&self, entry: &Entry) -> bool {
        entry.label(&self.label.0) == Some(&self.label.1)
            && match self.lifecycle {
                Lifecycle::Initializing => {
                    entry.label(names::PHASE_LABEL) == Some(Phase::Initializing.as_str())
                }
                Lifecycle::Terminating => entry.deleting,
            }
    }

    /// Returns whether a LogicalCluster is currently waiting for the hook.
    pub fn is_pending(&self, logical_cluster: &Object) -> bool {
        let status: LogicalClusterStatus = api::parse_field(logical_cluster, "status");
        match self.lifecycle {
            Lifecycle::Initializing => {
                status.phase == Phase::Initializing && status.initializers.contains(&self.name)
            }
            Lifecycle::Terminating => {
                logical_cluster.is_deleting() && status.terminators.contains(&self.name)
            }
        }
    }

    pub fn permissions<'a>(&self, workspace_type: &'a WorkspaceTypeSpec) -> &'a [PolicyRule] {
        match self.lifecycle {
            Lifecycle::Initializing => &workspace_type.initializer_permissions,
            Lifecycle::Terminating => &workspace_type.terminator_permissions,
        }
    }
}

impl Filter for Hook {
    fn is_visible(&self, entry: &Entry) -> bool {
        self.selects(entry)
    }
}
