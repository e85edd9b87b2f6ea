//! The workspaces, permissions and objects of the tests. The world creates them on a server, and
//! the model reasons about them.
//!
//! Cluster names are random, so texts contain placeholders such as `<Own>`. The world replaces them
//! before it sends a request.

use std::fmt;

use self::Subject::{Group, User};
use self::Ws::{Child, Initializing, Own, Parent, Provider, Sibling, Terminating};
use super::cell::{self, Resource};

/// The target of a request, named for its relation to the tenant `alice`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ws {
    Parent,
    Own,
    Child,
    Sibling,
    Provider,
    Initializing,
    Terminating,
    Missing,
    System,
    Wildcard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idp {
    Operator,
    /// The issuer of `Own`, `Child` and `Initializing`.
    Alice,
    /// The issuer of `Sibling`.
    Bob,
}

#[derive(Clone, Copy)]
pub enum Subject {
    User(&'static str),
    Group(&'static str),
}

/// Verbs and resources, each separated by spaces. The resource `/` is the non-resource URL.
pub type Rule = (&'static str, &'static str);
pub type Role = &'static [Rule];

pub const READ: &str = "get list watch";
pub const ADMIN: Role = &[("*", "*"), ("*", "/")];
const ACCESS: Role = &[("access", "/")];
const READER: Role = &[("access", "/"), (READ, "*")];
const EDITOR: Role = &[("access", "/"), ("*", "configmaps lamps lamps/status"), ("get", "secrets")];
const WRITER: Role = &[("access", "/"), ("create update delete", "*")];
const READER_WITHOUT_ACCESS: Role = &[(READ, "*")];
const CATALOG: Role = &[("access", "/"), (READ, "apiexports")];
const CONTROLLER: Role = &[("access", "/"), ("*", "apiexports/content")];
const OBSERVER: Role = &[("access", "/"), (READ, "apiexports/content")];
const INITIALIZER: Role = &[("access", "/"), ("initialize", "workspacetypes")];
const TERMINATOR: Role = &[("access", "/"), ("terminate", "workspacetypes")];

/// The maximal permission policy of the export, for all authenticated users.
pub const LAMP_POLICY: Role =
    &[("get list watch create update patch delete", "lamps lamps/status")];
/// The `initializerPermissions`. The terminator has none, so it acts as the workspace's creator.
pub const INITIALIZER_PERMISSIONS: Role = &[("*", "configmaps"), ("get list", "secrets")];
/// The group that `Child` requires.
pub const REQUIRED_GROUP: &str = "staff";

pub const ROBOT: &str = "system:serviceaccount:default:robot";

/// The ClusterRoleBindings.
pub const GRANTS: &[(&[Ws], Subject, Role)] = &[
    // The creator of a workspace becomes its administrator.
    (&Ws::EXISTING, User("kcp-admin"), ADMIN),
    (&Ws::EXISTING, Group("operators"), ADMIN),
    (&Ws::EXISTING, Group("auditors"), READER),
    (&[Parent], User("olga"), ADMIN),
    (&[Own, Child], User("alice"), ADMIN),
    (&[Sibling], User("bob"), ADMIN),
    (&[Provider], User("pat"), ADMIN),
    (&[Own], User("wendy"), ADMIN),
    (&[Own, Child], Group("developers"), EDITOR),
    (&[Own, Sibling], User("walter"), WRITER),
    (&[Own], User("nora"), READER_WITHOUT_ACCESS),
    (&[Own], User("tina"), ACCESS),
    (&[Own], User(ROBOT), ADMIN),
    (&[Child], User(ROBOT), READER_WITHOUT_ACCESS),
    (&[Own], Group("system:serviceaccounts"), READER_WITHOUT_ACCESS),
    (&[Sibling, Child], User("system:kcp:serviceaccount:<Own>:default:guest"), EDITOR),
    (&[Parent], Group("system:cluster:<Sibling>"), READER),
    (&[Provider], Group("system:authenticated"), CATALOG),
    (&[Provider], User("system:serviceaccount:default:controller"), CONTROLLER),
    (&[Provider], User("otto"), OBSERVER),
    (&[Parent], User("ina"), INITIALIZER),
    (&[Parent], User("terry"), TERMINATOR),
];

/// The RoleBindings in the namespace `team`.
pub const TEAM_GRANTS: &[(&[Ws], Subject, Role)] = &[(&[Own, Sibling], User("tina"), ADMIN)];

/// The permission claims of the export.
pub const CLAIMS: Role = &[("get list watch create update patch", "configmaps"), (READ, "secrets")];

/// The claim that each consumer accepts. It selects the objects that are named [`PLANTED`].
pub const CONSUMERS: [(Ws, Rule); 2] =
    [(Own, ("get list watch update patch delete", "configmaps")), (Sibling, (READ, "secrets"))];

pub const PLANTED: &str = "planted";
pub const CANARY_PREFIX: &str = "canary-of-";

impl Ws {
    /// Parents come before their children.
    pub const EXISTING: [Self; 7] =
        [Parent, Own, Child, Sibling, Provider, Initializing, Terminating];

    pub fn path(self) -> &'static str {
        match self {
            Parent => "root:org",
            Own => "root:org:alice",
            Child => "root:org:alice:child",
            Sibling => "root:org:bob",
            Provider => "root:provider",
            Initializing => "root:org:new",
            Terminating => "root:org:old",
            Self::Missing => "root:org:missing",
            Self::System => "system:admin",
            Self::Wildcard => "*",
        }
    }

    pub fn issuer(self) -> Option<Idp> {
        match self {
            Own | Child | Initializing => Some(Idp::Alice),
            Sibling => Some(Idp::Bob),
            _ => None,
        }
    }

    /// Returns the claim that the workspace accepts, or `None` if it does not bind the export.
    pub fn accepted_claim(self) -> Option<Rule> {
        CONSUMERS.iter().find(|(ws, _)| *ws == self).map(|(_, claim)| *claim)
    }
}

impl fmt::Display for Ws {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{self:?}>")
    }
}

/// Returns the objects that carry a canary.
pub fn planted() -> impl Iterator<Item = (Ws, Resource)> {
    let everywhere = [
        cell::CONFIG_MAPS,
        cell::PRIVATE_CONFIG_MAP,
        cell::TEAM_CONFIG_MAPS,
        cell::SECRETS,
        cell::SERVICE_ACCOUNTS,
        cell::LOGICAL_CLUSTERS,
    ];
    let common = Ws::EXISTING.into_iter().flat_map(move |ws| everywhere.map(|found| (ws, found)));
    common.chain([(Own, cell::LAMPS), (Sibling, cell::LAMPS), (Provider, cell::SCHEMAS)])
}

pub fn canary(ws: Ws, resource: Resource) -> String {
    let Resource { plural, namespace, name, .. } = resource;
    format!("{CANARY_PREFIX}{ws:?}-{plural}-{namespace}-{name}")
}
