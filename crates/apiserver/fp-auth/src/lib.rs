//! Authentication and authorization: authenticators, the RBAC index and the authorizer chain.
//!
//! This crate is independent of HTTP and workspaces.

pub mod cache;
pub mod effective;
pub mod fixed;
pub mod login;
pub mod rbac;
pub mod rules;
pub mod union;
pub mod webhook;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::well_known::DERIVED_USER_PREFIX;
use fp_base::{ClusterName, ClusterScope};

/// The identity of a caller (`authentication/user.Info`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: BTreeMap<String, Vec<String>>,
    /// The caller who impersonates this user. Not set for callers in `system:masters`.
    pub impersonator: Option<Arc<User>>,
    /// The cluster in which a virtual workspace has authorized the request in place of RBAC. No
    /// credential or header can set this.
    pub attested_in: Option<ClusterName>,
}

/// The group every authenticated caller is in.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group every caller without credentials is in.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The name of a caller without credentials.
pub const ANONYMOUS: &str = "system:anonymous";

/// The extra that identifies the token or certificate behind a request, for audit.
pub const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";

/// Returns whether a user or group name is one that the server grants permissions to, so that
/// tenants must not be able to assume it.
pub fn is_reserved_name(name: &str) -> bool {
    // A proxy that forwards the name in a header would trim it.
    let name = name.trim_start();
    name.starts_with("system:") || name.starts_with(DERIVED_USER_PREFIX)
}

impl User {
    /// Returns the user for a caller without credentials.
    pub fn anonymous() -> Self {
        Self { name: ANONYMOUS.into(), groups: vec![UNAUTHENTICATED.into()], ..Self::default() }
    }

    pub fn new(name: &str, groups: &[&str]) -> Self {
        let groups = groups.iter().map(|g| (*g).to_owned()).collect();
        Self { name: name.into(), groups, ..Self::default() }
    }

    /// Adds the group `system:authenticated`, unless the user is explicitly anonymous.
    pub fn authenticated(mut self) -> Self {
        let is_anonymous = self.name == ANONYMOUS || self.in_group(UNAUTHENTICATED);
        if !is_anonymous && !self.in_group(AUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        self
    }

    pub fn in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|g| g == group)
    }

    /// Returns the combined length of the groups and extras. An impersonating caller controls this
    /// size.
    pub fn attribute_bytes(&self) -> usize {
        self.attributes().map(String::len).sum()
    }

    /// Estimates the memory that the user occupies.
    pub fn memory_bytes(&self) -> usize {
        const STRING_OVERHEAD_BYTES: usize = 40;
        let texts = self.attributes().chain([&self.name, &self.uid]);
        texts.map(|text| STRING_OVERHEAD_BYTES + text.len()).sum()
    }

    fn attributes(&self) -> impl Iterator<Item = &String> {
        self.groups.iter().chain(self.extra.keys()).chain(self.extra.values().flatten())
    }

    /// Returns whether the user is in `system:masters`, which grants all permissions.
    pub fn is_master(&self) -> bool {
        self.in_group("system:masters")
    }
}

/// The request to authorize (`authorizer.Attributes`). Non-resource requests set `path`, and all
/// others set `resource`.
#[derive(Clone, Debug)]
pub struct Attributes<'a> {
    pub user: &'a User,
    /// `None` if the request did not specify a cluster.
    pub cluster: Option<&'a ClusterScope>,
    pub verb: &'a str,
    pub group: &'a str,
    pub version: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    pub path: Option<&'a str>,
    /// Marks a kcp "deep" SubjectAccessReview, which skips the checks for access to the workspace
    /// itself.
    pub deep: bool,
}

impl<'a> Attributes<'a> {
    /// Describes a request for a whole resource, given as `[group, version, resource]`.
    pub fn for_resource(
        user: &'a User,
        cluster: Option<&'a ClusterScope>,
        verb: &'a str,
        [group, version, resource]: [&'a str; 3],
    ) -> Self {
        Self { group, version, resource, path: None, ..Self::for_path(user, cluster, verb, "") }
    }

    /// Creates the attributes of a non-resource request.
    pub fn for_path(
        user: &'a User,
        cluster: Option<&'a ClusterScope>,
        verb: &'a str,
        path: &'a str,
    ) -> Self {
        Self {
            user,
            cluster,
            verb,
            group: "",
            version: "",
            resource: "",
            subresource: "",
            namespace: "",
            name: "",
            path: Some(path),
            deep: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow,
    Deny,
    NoOpinion,
}

/// An authorization decision and its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub decision: Decision,
    /// The reason shown in audit events, access reviews and error messages.
    pub reason: String,
    /// Extra advice for a denied caller. It is separate from `reason`, which some clients parse.
    pub hint: &'static str,
    /// The checks that led to the decision, in order. They are for the operator, never the caller.
    pub checks: Vec<Check>,
    /// The user that the request continues as, if a virtual workspace chooses another one.
    pub acts_as: Option<Arc<User>>,
    /// Set if an authorizer could not be asked. Unless another one allows the request, it fails
    /// with a 500.
    pub error: Option<&'static str>,
}

/// One check of an authorizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name in audit annotations, such as `02-content`.
    pub name: &'static str,
    pub reason: Cow<'static, str>,
    /// The check found no rule that allows the request, and left the decision to the next one.
    pub has_no_opinion: bool,
}

impl Check {
    pub fn new(name: &'static str, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { name, reason: reason.into(), has_no_opinion: false }
    }
}

impl Verdict {
    pub fn new(decision: Decision, reason: impl Into<String>) -> Self {
        Self {
            decision,
            reason: reason.into(),
            hint: "",
            checks: Vec::new(),
            acts_as: None,
            error: None,
        }
    }

    pub fn allow(reason: impl Into<String>) -> Self {
        Self::new(Decision::Allow, reason)
    }

    pub fn deny(reason: impl Into<String>) -> Self {
        Self::new(Decision::Deny, reason)
    }

    pub fn no_opinion(reason: impl Into<String>) -> Self {
        Self::new(Decision::NoOpinion, reason)
    }

    pub fn with_hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    pub fn allowed(&self) -> bool {
        self.decision == Decision::Allow
    }
}

#[async_trait]
pub trait Authorizer: Send + Sync + 'static {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict;
    /// Returns the rules that apply to `user` in `cluster` and `namespace`, for a
    /// SelfSubjectRulesReview.
    async fn rules(&self, user: &User, cluster: &ClusterScope, namespace: &str) -> Rules;
}

/// The result of [`Authorizer::rules`].
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub rules: Vec<PolicyRule>,
    /// Why the list may be incomplete.
    pub incomplete: Option<String>,
}

/// `rbac/v1.PolicyRule`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyRule {
    pub verbs: Vec<String>,
    pub api_groups: Vec<String>,
    pub resources: Vec<String>,
    pub resource_names: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    pub non_resource_urls: Vec<String>,
}
