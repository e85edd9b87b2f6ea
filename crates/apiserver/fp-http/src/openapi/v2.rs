//! Renders `/openapi/v2`, which describes all of a cluster's resources, as JSON or as gnostic
//! protobuf (`kube-openapi/pkg/handler/handler.go`).

use fp_builtin::openapi::component_with_docs;
use fp_object::json;
use fp_schema::openapi::v2::gnostic;
use fp_schema::openapi::{Listing, v2 as openapi};
use fp_schema::resource::SchemaSource;
use fp_schema::{ResourceInfo, VersionInfo};
use http::HeaderMap;
use http::header::ACCEPT;

use crate::negotiate;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DocumentFormat {
    Json,
    Protobuf,
}

/// The limit for [`estimated_size`]. While it is being built, a document takes ten times its
/// encoded size in memory.
const ESTIMATED_BYTES_MAX: usize = 48 << 20;
/// The approximate size of the paths for one version of a resource.
const PATHS_BYTES: usize = 16 << 10;

const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// The name that older clients use for [`PROTOBUF`]. It is not a valid media type because of the
/// `@`.
const PROTOBUF_LEGACY: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";

impl DocumentFormat {
    /// Returns the client's preferred format.
    pub(super) fn negotiate(headers: &HeaderMap) -> Option<Self> {
        let accept = headers.get(ACCEPT).map_or("", |v| v.to_str().unwrap_or(""));
        if accept.is_empty() {
            return Some(Self::Json);
        }
        negotiate::media_types(accept).into_iter().find_map(|media| match media {
            negotiate::JSON | "*/*" | "application/*" | "*/json" => Some(Self::Json),
            PROTOBUF | PROTOBUF_LEGACY => Some(Self::Protobuf),
            _ => None,
        })
    }

    /// Renders the document. Returns `None` if it is too large.
    pub(super) fn render(self, infos: &[&ResourceInfo], listings: &[Listing]) -> Option<Vec<u8>> {
        if estimated_size(infos) > ESTIMATED_BYTES_MAX {
            return None;
        }
        let document = openapi::document(infos, listings, &component_with_docs);
        Some(match self {
            Self::Json => json::to_vec(&document),
            Self::Protobuf => gnostic::encode(&document),
        })
    }

    pub(super) fn media_type(self) -> &'static str {
        match self {
            Self::Json => negotiate::JSON,
            Self::Protobuf => PROTOBUF,
        }
    }
}

/// Estimates the number of bytes that custom resources add to the document.
fn estimated_size(infos: &[&ResourceInfo]) -> usize {
    let versions = infos.iter().flat_map(|info| &info.versions).filter(|version| version.served);
    let version_size = |version: &VersionInfo| match &version.openapi {
        SchemaSource::Crd(schema) => PATHS_BYTES + json::to_vec(&**schema).len(),
        SchemaSource::Builtin(_) | SchemaSource::None => 0,
    };
    versions.map(version_size).sum()
}
