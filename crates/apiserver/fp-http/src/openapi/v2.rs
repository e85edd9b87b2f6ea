//! `/openapi/v2`: what a cluster serves in one document, as JSON or as gnostic's protobuf
//! (`kube-openapi/pkg/handler/handler.go`).

use fp_builtin::openapi::described;
use fp_object::json;
use fp_schema::openapi::v2::gnostic;
use fp_schema::openapi::{Listing, v2 as openapi};
use fp_schema::resource::Source;
use fp_schema::{ResourceInfo, VersionInfo};
use http::HeaderMap;
use http::header::ACCEPT;

use crate::negotiate;

/// How the document is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    Json,
    Protobuf,
}

/// The largest [`weight`]: as values, the document takes ten times its size in memory.
const WEIGHT_MAX: usize = 48 << 20;
/// What the paths of one version of a resource take in the document.
const PATHS_BYTES: usize = 16 << 10;

const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// What older clients say for [`PROTOBUF`]; `@` has no place in a media type.
const PROTOBUF_BEFORE: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";

impl Form {
    /// The first form that the client takes.
    pub(super) fn accepted(headers: &HeaderMap) -> Option<Self> {
        let accept = headers.get(ACCEPT).map_or("", |v| v.to_str().unwrap_or(""));
        if accept.is_empty() {
            return Some(Self::Json);
        }
        negotiate::media_types(accept).into_iter().find_map(|media| match media {
            negotiate::JSON | "*/*" | "application/*" | "*/json" => Some(Self::Json),
            PROTOBUF | PROTOBUF_BEFORE => Some(Self::Protobuf),
            _ => None,
        })
    }

    /// `None`: the document is too large.
    pub(super) fn write(self, infos: &[&ResourceInfo], listings: &[Listing]) -> Option<Vec<u8>> {
        if weight(infos) > WEIGHT_MAX {
            return None;
        }
        let document = openapi::document(infos, listings, &described);
        Some(match self {
            Self::Json => json::to_vec(&document),
            Self::Protobuf => gnostic::encode(&document),
        })
    }

    pub(super) fn media(self) -> &'static str {
        match self {
            Self::Json => negotiate::JSON,
            Self::Protobuf => PROTOBUF,
        }
    }
}

/// About how many bytes of the document are about custom resources.
fn weight(infos: &[&ResourceInfo]) -> usize {
    let versions = infos.iter().flat_map(|info| &info.versions).filter(|version| version.served);
    let of_version = |version: &VersionInfo| match &version.openapi {
        Source::Crd(schema) => PATHS_BYTES + json::to_vec(&**schema).len(),
        Source::Builtin(_) | Source::None => 0,
    };
    versions.map(of_version).sum()
}
