//! A request as the verbs take it.

use std::sync::Arc;

use bytes::Bytes;
use fp_auth::User;
use fp_base::ClusterScope;
use fp_base::url::ResourcePath;

use crate::memory::Share;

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

/// A resource request.
pub struct Request {
    pub share: Share,
    pub user: Arc<User>,
    pub scope: ClusterScope,
    pub method: Method,
    pub path: ResourcePath,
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
    pub fn of(method: Method, path: &ResourcePath, query: &Query) -> Self {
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
