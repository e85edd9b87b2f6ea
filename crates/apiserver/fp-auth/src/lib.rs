//! Authentication and authorization: authenticators, the RBAC index and the authorizer chain.
//!
//! This crate is independent of HTTP and workspaces.

pub mod authenticate;
pub mod effective;
pub mod rbac;
pub mod rules;
pub mod union;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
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

impl User {
    /// Returns the user for a caller without credentials.
    pub fn anonymous() -> Self {
        Self { name: ANONYMOUS.into(), groups: vec![UNAUTHENTICATED.into()], ..Self::default() }
    }

    pub fn new(name: &str, groups: &[&str]) -> Self {
        let groups = groups.iter().map(|g| (*g).to_owned()).collect();
        Self { name: name.into(), groups, ..Self::default() }
    }

    pub fn in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|g| g == group)
    }

    /// Returns the combined length of the groups and extras. An impersonating caller controls this
    /// size.
    pub fn attribute_bytes(&self) -> usize {
        let extras = self.extra.keys().chain(self.extra.values().flatten());
        self.groups.iter().chain(extras).map(String::len).sum()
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
        Self { decision, reason: reason.into(), hint: "", checks: Vec::new(), acts_as: None }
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

/// The credentials presented with a request.
#[derive(Clone, Debug, Default)]
pub struct Credentials<'a> {
    /// The bearer token, without its prefix.
    pub token: Option<&'a str>,
    /// The DER-encoded client certificate, already verified against the client CA.
    pub client_cert: Option<&'a [u8]>,
}

/// Maps credentials to a user. Returns `Ok(None)` if it does not recognize the credentials, and an
/// error if they are invalid.
#[async_trait]
pub trait Authenticator: Send + Sync + 'static {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<User>, InvalidCredentials>;
}

/// The presented credentials are invalid. Results in a 401.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("credentials are not valid: {0}")]
pub struct InvalidCredentials(pub String);
