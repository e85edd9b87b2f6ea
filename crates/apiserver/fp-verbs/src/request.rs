//! A request as the verbs take it.

pub(crate) mod body;
pub mod options;

use bytes::Bytes;
use fp_auth::{Attributes, User};
use fp_base::ClusterScope;
use fp_base::url::ResourcePath;

/// The HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Patch,
    Delete,
}

/// A body's media type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Media {
    Json,
    Yaml,
    Protobuf,
    JsonPatch,
    MergePatch,
    StrategicMergePatch,
    /// Server-side apply, YAML or JSON.
    ApplyPatch,
    /// Server-side apply, CBOR.
    ApplyPatchCbor,
}

/// Query parameters, decoded, in order; duplicates kept (the first one counts, as in Go).
pub type Query = Vec<(String, String)>;

/// What a request asks for. It is computed once, from the method and the URL.
#[derive(Clone, Debug)]
pub enum Action {
    Resource {
        verb: Verb,
        path: ResourcePath,
        /// The one name that a field selector restricts a collection request to.
        selected_name: Option<String>,
    },
    /// Discovery, health and other paths. The verb is the method in lower case.
    Path { verb: &'static str, path: String },
}

impl Action {
    pub fn of_resource(method: Method, path: ResourcePath, query: &Query) -> Self {
        let verb = Verb::of(method, &path, query);
        let selector = first(query, "fieldSelector")
            .filter(|_| matches!(verb, Verb::List | Verb::Watch | Verb::DeleteCollection));
        Self::Resource {
            verb,
            path,
            selected_name: selector.and_then(selected_name).map(Into::into),
        }
    }

    pub fn is_read(&self) -> bool {
        match self {
            Self::Resource { verb, .. } => matches!(verb, Verb::Get | Verb::List | Verb::Watch),
            Self::Path { verb, .. } => matches!(*verb, "get" | "head" | "options"),
        }
    }

    /// The verb of a resource request.
    pub fn verb(&self) -> Option<Verb> {
        match self {
            Self::Resource { verb, .. } => Some(*verb),
            Self::Path { .. } => None,
        }
    }

    /// The request as authorizers and the audit policy see it.
    pub fn attributes<'a>(
        &'a self,
        user: &'a User,
        cluster: Option<&'a ClusterScope>,
    ) -> Attributes<'a> {
        match self {
            Self::Path { verb, path } => Attributes::of_path(user, cluster, verb, path),
            Self::Resource { verb, path, selected_name } => Attributes {
                subresource: path.subresource.as_deref().unwrap_or(""),
                namespace: path.namespace.as_deref().unwrap_or(""),
                name: path.name.as_deref().or(selected_name.as_deref()).unwrap_or(""),
                ..Attributes::for_resource(
                    user,
                    cluster,
                    verb.as_str(),
                    [&path.group, &path.version, &path.resource],
                )
            },
        }
    }
}

/// The options and the body of a request.
#[derive(Default)]
pub struct Request {
    pub query: Query,
    pub body: Bytes,
    pub media: Option<Media>,
    /// What the caller accepts is only metadata (`as=PartialObjectMetadata[List]`).
    pub partial: bool,
    pub user_agent: String,
    /// Header `X-Kcp-Internal-Deep-SubjectAccessReview: true` from a master.
    pub deep_sar: bool,
}

/// Kubernetes' request verbs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
}

impl Verb {
    /// The verb of a resource request: a method, whether the URL names an object, and `watch=`.
    fn of(method: Method, path: &ResourcePath, query: &Query) -> Self {
        let named = path.name.is_some();
        match method {
            Method::Get if named => Self::Get,
            Method::Get if flag(query, "watch") == Some(true) => Self::Watch,
            Method::Get => Self::List,
            Method::Post => Self::Create,
            Method::Put => Self::Update,
            Method::Patch => Self::Patch,
            Method::Delete if named => Self::Delete,
            Method::Delete => Self::DeleteCollection,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
        }
    }

    /// May span all clusters.
    pub fn is_collection_read(self) -> bool {
        matches!(self, Self::List | Self::Watch)
    }
}

/// The first value of a parameter, as Go reads a query.
pub fn first<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

/// A boolean parameter: everything but `0` and `false` is true.
pub fn flag(query: &Query, name: &str) -> Option<bool> {
    first(query, name).map(|v| v != "0" && !v.eq_ignore_ascii_case("false"))
}

/// The name in `metadata.name=x`, if the selector has that term and the name is one.
fn selected_name(selector: &str) -> Option<&str> {
    selector.split(',').find_map(|term| {
        let value = term.strip_prefix("metadata.name=")?;
        let value = value.strip_prefix('=').unwrap_or(value);
        (!value.is_empty() && !value.contains(['/', '%', '\\'])).then_some(value)
    })
}
