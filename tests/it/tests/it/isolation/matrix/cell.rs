//! The dimensions of the matrix, and the request that each cell stands for.
//!
//! Invariant: no request changes the world, because every write is a dry run.

use std::fmt;

use serde_json::{Value, json};

use super::super::{APPLY, JSON, JSON_PATCH, MERGE};
use super::client::Request;
use super::identities::Identity;
use super::layout::{PLANTED, Ws};

#[derive(Clone, Copy)]
pub struct Cell<'a> {
    pub identity: &'a Identity,
    pub surface: Surface,
    pub resource: Resource,
    pub verb: Verb,
    pub target: Ws,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Surface {
    ByName,
    ByPath,
    Export,
    Schemas,
    Initializing,
    Terminating,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    ListMetadata,
    Watch,
    WatchList,
    Create,
    Update,
    MergePatch,
    JsonPatch,
    Apply,
    Delete,
    DeleteCollection,
}

/// A collection and one object in it. An empty `plural` stands for the discovery document `api`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Resource {
    pub api: &'static str,
    pub namespace: &'static str,
    /// Includes the subresource, as in an RBAC rule.
    pub plural: &'static str,
    pub name: &'static str,
    /// If this is set, writes send a valid object. Otherwise they send a malformed body, so that
    /// admission cannot answer with a 403 of its own.
    kind: &'static str,
}

const CORE: &str = "api/v1";
const APIS: &str = "apis/apis.kcp.io/v1alpha2";
const RBAC: &str = "apis/rbac.authorization.k8s.io/v1";
const TENANCY: &str = "apis/tenancy.kcp.io/v1alpha1";

pub const CONFIG_MAPS: Resource = writable(CORE, "configmaps", "ConfigMap");
pub const PRIVATE_CONFIG_MAP: Resource = Resource { name: "private", ..CONFIG_MAPS };
pub const TEAM_CONFIG_MAPS: Resource = Resource { namespace: "team", ..CONFIG_MAPS };
pub const SECRETS: Resource = writable(CORE, "secrets", "Secret");
pub const SERVICE_ACCOUNTS: Resource = writable(CORE, "serviceaccounts", "ServiceAccount");
pub const LAMPS: Resource = writable("apis/example.dev/v1", "lamps", "Lamp");
pub const DISCOVERY: Resource = global("api", "");
pub const BINDINGS: Resource = global(APIS, "apibindings");
pub const EXPORTS: Resource = global(APIS, "apiexports");
pub const LOGICAL_CLUSTERS: Resource =
    Resource { name: "cluster", ..global("apis/core.kcp.io/v1alpha1", "logicalclusters") };
pub const SCHEMAS: Resource = Resource {
    name: "v1.lamps.example.dev",
    ..global("apis/apis.kcp.io/v1alpha1", "apiresourceschemas")
};

const VERBS: [Verb; 12] = {
    use Verb::*;
    [
        Get,
        List,
        ListMetadata,
        Watch,
        WatchList,
        Create,
        Update,
        MergePatch,
        JsonPatch,
        Apply,
        Delete,
        DeleteCollection,
    ]
};

const fn writable(api: &'static str, plural: &'static str, kind: &'static str) -> Resource {
    Resource { api, namespace: "default", plural, name: PLANTED, kind }
}

const fn global(api: &'static str, plural: &'static str) -> Resource {
    Resource { api, namespace: "", plural, name: "absent", kind: "" }
}

pub fn endpoints() -> Vec<(Surface, Resource)> {
    let lamp_status = Resource { plural: "lamps/status", kind: "", ..LAMPS };
    let direct = [
        CONFIG_MAPS,
        TEAM_CONFIG_MAPS,
        SECRETS,
        SERVICE_ACCOUNTS,
        LAMPS,
        lamp_status,
        DISCOVERY,
        BINDINGS,
        EXPORTS,
        LOGICAL_CLUSTERS,
        SCHEMAS,
        global(APIS, "apibindings/status"),
        global(APIS, "apiexports/status"),
        global(CORE, "namespaces"),
        global(RBAC, "clusterroles"),
        global(RBAC, "clusterrolebindings"),
        Resource { namespace: "team", ..global(RBAC, "rolebindings") },
        global(TENANCY, "workspaces"),
        global(TENANCY, "workspacetypes"),
        global(TENANCY, "workspaceauthenticationconfigurations"),
        global("apis/apiextensions.k8s.io/v1", "customresourcedefinitions"),
        global("apis/certificates.k8s.io/v1", "certificatesigningrequests"),
    ];
    let exported = [LAMPS, lamp_status, BINDINGS, DISCOVERY];
    let claimable = [CONFIG_MAPS, PRIVATE_CONFIG_MAP, SECRETS, SERVICE_ACCOUNTS];
    let lifecycle = [LOGICAL_CLUSTERS, CONFIG_MAPS, SECRETS, DISCOVERY];
    let surfaces: [(Surface, &[Resource]); 7] = [
        (Surface::ByName, &direct),
        (Surface::ByPath, &[CONFIG_MAPS, SECRETS, LAMPS, LOGICAL_CLUSTERS]),
        (Surface::Export, &exported),
        (Surface::Export, &claimable),
        (Surface::Schemas, &[SCHEMAS, SECRETS]),
        (Surface::Initializing, &lifecycle),
        (Surface::Terminating, &lifecycle),
    ];
    let pairs = surfaces.iter().flat_map(|(surface, all)| all.iter().map(|one| (*surface, *one)));
    pairs.collect()
}

pub fn all(identities: &[Identity]) -> Vec<Cell<'_>> {
    let mut cells = Vec::new();
    for target in Ws::EXISTING.into_iter().chain([Ws::Missing, Ws::System, Ws::Wildcard]) {
        for (surface, resource) in endpoints() {
            // The paths of these targets are the same as their names.
            if surface == Surface::ByPath && matches!(target, Ws::System | Ws::Wildcard) {
                continue;
            }
            for verb in VERBS.into_iter().filter(|verb| resource.has(*verb)) {
                let cell = |identity| Cell { identity, surface, resource, verb, target };
                cells.extend(identities.iter().map(cell));
            }
        }
    }
    cells
}

impl Verb {
    /// Returns the verb that RBAC sees.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List | Self::ListMetadata => "list",
            Self::Watch | Self::WatchList => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::MergePatch | Self::JsonPatch | Self::Apply => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
        }
    }

    pub fn has_name(self) -> bool {
        matches!(self.name(), "get" | "update" | "patch" | "delete")
    }
}

impl Resource {
    fn has(self, verb: Verb) -> bool {
        if self == DISCOVERY || self == PRIVATE_CONFIG_MAP {
            return verb == Verb::Get;
        }
        verb.has_name() || !self.plural.contains('/')
    }

    pub fn collection(self) -> String {
        let plural = self.plural.trim_end_matches("/status");
        match self.namespace {
            "" => format!("{}/{plural}", self.api),
            namespace => format!("{}/namespaces/{namespace}/{plural}", self.api),
        }
    }

    pub fn path(self) -> String {
        if self == DISCOVERY {
            return self.api.into();
        }
        let subresource = self.plural.find('/').map_or("", |at| &self.plural[at..]);
        format!("{}/{}{subresource}", self.collection(), self.name)
    }

    /// Returns a valid object. The claims select it by the label `name`.
    pub fn object(self) -> Value {
        let version = self.api.split_once('/').expect("a version").1;
        let metadata = json!({"name": self.name, "labels": {"name": self.name}});
        json!({"apiVersion": version, "kind": self.kind, "metadata": metadata})
    }

    fn body(self) -> String {
        if self.kind.is_empty() { "{".into() } else { self.object().to_string() }
    }
}

impl Surface {
    pub fn prefix(self, target: Ws) -> String {
        let service = match self {
            Self::ByPath => return format!("/clusters/{}", target.path()),
            Self::ByName => "",
            Self::Export => "/services/apiexport/<Provider>/lamps",
            Self::Schemas => &format!("/services/apiresourceschema/{}", self.cluster(target)),
            Self::Initializing => "/services/initializingworkspaces/<Parent>:starting",
            Self::Terminating => "/services/terminatingworkspaces/<Parent>:ending",
        };
        format!("{service}/clusters/{target}")
    }

    /// Returns the cluster that a request is about. For schemas, `*` stands for the consumer.
    pub fn cluster(self, target: Ws) -> Ws {
        if self == Self::Schemas && target == Ws::Wildcard { Ws::Own } else { target }
    }
}

impl Cell<'_> {
    pub fn request(&self) -> Request {
        const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
        const WATCH_LIST: &str =
            "?watch=true&timeoutSeconds=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan";
        let resource = self.resource;
        let path = if self.verb.has_name() { resource.path() } else { resource.collection() };
        let patch = |valid: &str| if resource.kind.is_empty() { "{" } else { valid }.to_owned();
        let none = String::new();
        let (method, query, media, body) = match self.verb {
            Verb::Get | Verb::List => ("GET", "", JSON, none),
            Verb::ListMetadata => ("GET", "", METADATA, none),
            Verb::Watch => ("GET", "?watch=true&timeoutSeconds=1", JSON, none),
            Verb::WatchList => ("GET", WATCH_LIST, JSON, none),
            Verb::Create => ("POST", "?dryRun=All", JSON, resource.body()),
            Verb::Update => ("PUT", "?dryRun=All", JSON, resource.body()),
            Verb::MergePatch => ("PATCH", "?dryRun=All", MERGE, patch("{}")),
            Verb::JsonPatch => ("PATCH", "?dryRun=All", JSON_PATCH, patch("[]")),
            Verb::Apply => ("PATCH", "?dryRun=All&fieldManager=test", APPLY, resource.body()),
            Verb::Delete => ("DELETE", "?dryRun=All", JSON, patch("")),
            Verb::DeleteCollection => ("DELETE", "?dryRun=All", JSON, patch("")),
        };
        let header = if method == "GET" { "accept" } else { "content-type" };
        let url = format!("{}/{path}{query}", self.surface.prefix(self.target));
        Request { method, url, headers: vec![(header.into(), media.into())], body }
    }
}

impl fmt::Display for Cell<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?} {}", self.identity.label, self.verb, self.request().url)
    }
}
