//! The transport-independent request types that the verbs consume.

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

/// Decoded query parameters in their original order. As in Go, the first of any duplicates takes
/// effect.
pub type Query = Vec<(String, String)>;

/// The operation that a request performs. It is derived once from the method and the URL.
#[derive(Clone, Debug)]
pub enum Action {
    Resource {
        verb: Verb,
        path: ResourcePath,
        /// The object name, if a field selector restricts a collection request to a single name.
        selected_name: Option<String>,
    },
    /// Discovery, health and other paths. The verb is the method in lower case.
    Path { verb: &'static str, path: String },
}

impl Action {
    pub fn for_resource(method: Method, path: ResourcePath, query: &Query) -> Self {
        let verb = Verb::from_request(method, &path, query);
        let selector = query_param(query, "fieldSelector")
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

    /// Returns the verb of a resource request.
    pub fn verb(&self) -> Option<Verb> {
        match self {
            Self::Resource { verb, .. } => Some(*verb),
            Self::Path { .. } => None,
        }
    }

    /// Returns the attributes for authorizers and the audit policy.
    pub fn attributes<'a>(
        &'a self,
        user: &'a User,
        cluster: Option<&'a ClusterScope>,
    ) -> Attributes<'a> {
        match self {
            Self::Path { verb, path } => Attributes::for_path(user, cluster, verb, path),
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
    /// The client only requested metadata (`as=PartialObjectMetadata[List]`).
    pub partial: bool,
    pub user_agent: String,
    /// A member of `system:masters` sent `X-Kcp-Internal-Deep-SubjectAccessReview: true`.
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
    /// Derives the verb from the method, the presence of an object name, and the `watch` parameter.
    fn from_request(method: Method, path: &ResourcePath, query: &Query) -> Self {
        let has_name = path.name.is_some();
        match method {
            Method::Get if has_name => Self::Get,
            Method::Get if query_flag(query, "watch") == Some(true) => Self::Watch,
            Method::Get => Self::List,
            Method::Post => Self::Create,
            Method::Put => Self::Update,
            Method::Patch => Self::Patch,
            Method::Delete if has_name => Self::Delete,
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

    /// Returns true for list and watch, the only verbs that may span all clusters.
    pub fn is_collection_read(self) -> bool {
        matches!(self, Self::List | Self::Watch)
    }
}

/// Returns the first value of a query parameter, as Go does.
pub fn query_param<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

/// Parses a boolean parameter. Every value except `0` and `false` is true.
pub fn query_flag(query: &Query, name: &str) -> Option<bool> {
    query_param(query, name).map(|v| v != "0" && !v.eq_ignore_ascii_case("false"))
}

/// Extracts the name from a `metadata.name=x` term, if there is one and the name is valid.
fn selected_name(selector: &str) -> Option<&str> {
    selector.split(',').find_map(|term| {
        let value = term.strip_prefix("metadata.name=")?;
        let value = value.strip_prefix('=').unwrap_or(value);
        (!value.is_empty() && !value.contains(['/', '%', '\\'])).then_some(value)
    })
}
