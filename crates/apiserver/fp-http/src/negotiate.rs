//! Content negotiation: parses the `Accept` and `Content-Type` headers.
//!
//! Sources: apiserver's `endpoints/handlers/negotiation/negotiate.go`, `rest.go`
//! (`AllowsMediaTypeTransform`), and goautoneg.

use fp_object::status::{Details, Status};
use fp_verbs::request::{Media, Method};
use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE};

/// The maximum number of `Accept` clauses. Further clauses are ignored.
const CLAUSES_MAX: usize = 32;

pub const JSON: &str = "application/json";
pub const YAML: &str = "application/yaml";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// The serialization format of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Yaml,
    Protobuf,
}

impl Format {
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => JSON,
            Self::Yaml => YAML,
            Self::Protobuf => PROTOBUF,
        }
    }
}

/// The representation of objects in a response, as selected by the `as` parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Representation {
    Full,
    /// `as=Table`.
    Table,
    /// `as=PartialObjectMetadata[List]`.
    Partial,
}

/// The result of content negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NegotiatedMedia {
    pub format: Format,
    pub representation: Representation,
    /// The client requested `meta.k8s.io/v1beta1`.
    pub beta: bool,
}

impl NegotiatedMedia {
    pub const JSON: Self =
        Self { format: Format::Json, representation: Representation::Full, beta: false };

    pub fn meta_version(self) -> &'static str {
        if self.beta { "meta.k8s.io/v1beta1" } else { "meta.k8s.io/v1" }
    }
}

/// The response types that an endpoint supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedMedia {
    /// Full objects as protobuf, which only built-in resources support.
    pub protobuf: bool,
    /// `as=Table`.
    pub tables: bool,
    /// The request is a watch, which rules out YAML and allows `;stream=watch`.
    pub watch: bool,
}

/// Selects the supported `Accept` clause with the highest quality. Ties go to the earlier clause.
pub fn accept(headers: &HeaderMap, supported: SupportedMedia) -> Result<NegotiatedMedia, Status> {
    let Some(value) = headers.get(ACCEPT) else { return Ok(NegotiatedMedia::JSON) };
    let text = value.to_str().unwrap_or("");
    if matches!(text, "" | JSON | "*/*" | "application/json, */*") {
        return Ok(NegotiatedMedia::JSON);
    }
    let clauses = clauses(text);
    clauses.iter().find_map(|c| c.matches(supported)).ok_or_else(|| not_acceptable(supported))
}

fn not_acceptable(supported: SupportedMedia) -> Status {
    let list = if supported.watch {
        "application/json;stream=watch, application/vnd.kubernetes.protobuf;stream=watch"
    } else {
        "application/json, application/yaml, application/vnd.kubernetes.protobuf"
    };
    Status::not_acceptable(format!("only the following media types are accepted: {list}"))
}

/// Returns a 406 unless the client accepts JSON, YAML or protobuf.
pub fn check_discovery(headers: &HeaderMap) -> Result<(), Status> {
    let supported = SupportedMedia { protobuf: true, tables: false, watch: false };
    let text = headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
    if text.is_empty() || preferred(text).is_some() {
        return Ok(());
    }
    Err(not_acceptable(supported))
}

const OBJECT_MEDIA_TYPES: [&str; 3] = [JSON, YAML, PROTOBUF];
const LIST_MEDIA_TYPES: [&str; 5] = [
    JSON,
    YAML,
    PROTOBUF,
    "application/json;stream=watch",
    "application/vnd.kubernetes.protobuf;stream=watch",
];

/// Returns the 406 that Kubernetes' router (go-restful) sends for a built-in resource before
/// calling its handler.
pub fn check_route(headers: &HeaderMap, lists: bool) -> Result<(), Status> {
    check_accepts_any(headers, if lists { &LIST_MEDIA_TYPES } else { &OBJECT_MEDIA_TYPES })
}

/// Like [`check_route`], for a path that only serves JSON.
pub fn check_json(headers: &HeaderMap) -> Result<(), Status> {
    check_accepts_any(headers, &[JSON])
}

fn check_accepts_any(headers: &HeaderMap, available: &[&str]) -> Result<(), Status> {
    let text = headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
    let is_match = |media: &str| media == "*/*" || available.contains(&media);
    if text.is_empty() || media_types(text).into_iter().any(is_match) {
        return Ok(());
    }
    let list = available.join(", ");
    let message = format!("406: Not Acceptable\n\nAvailable representations: {list}");
    Err(Status::not_acceptable(message).with_details(Details::default()))
}

/// Returns the 415 for a PATCH of a built-in resource whose content type is not a patch type.
pub fn unsupported_patch_type() -> Status {
    let status = Status::unsupported_media_type("415: Unsupported Media Type");
    status.with_details(Details::default())
}

/// The format of an error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorFormat {
    Json,
    Yaml,
    /// Only when JSON is not accepted at all.
    Protobuf,
    /// The message as plain text. client-go does not decode a Status from aggregated discovery or
    /// OpenAPI v2 (`discovery_client.go` reads the raw body), so kubectl would print `unknown` for
    /// any other format.
    Text,
}

/// The common part of the media types with which clients request OpenAPI v2 as protobuf.
const OPENAPI_V2: &str = "proto-openapi.spec.v2";

/// Selects an error format that the client can read.
pub fn error_format(accept: Option<&http::HeaderValue>) -> ErrorFormat {
    let text = accept.and_then(|v| v.to_str().ok()).unwrap_or("");
    if text.contains("as=APIGroupDiscoveryList") || text.contains(OPENAPI_V2) {
        return ErrorFormat::Text;
    }
    match preferred(text) {
        Some(Format::Yaml) => ErrorFormat::Yaml,
        Some(Format::Protobuf) if !text.contains(JSON) && !text.contains('*') => {
            ErrorFormat::Protobuf
        }
        _ => ErrorFormat::Json,
    }
}

/// Returns whether the client prefers YAML for a non-resource document.
pub fn wants_yaml(headers: &HeaderMap) -> bool {
    let text = headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
    text.contains(YAML) && preferred(text) == Some(Format::Yaml)
}

/// Returns the client's most preferred format among those that we support.
fn preferred(accept: &str) -> Option<Format> {
    media_types(accept).into_iter().find_map(|media| match media {
        JSON | "*/*" | "application/*" => Some(Format::Json),
        YAML => Some(Format::Yaml),
        PROTOBUF => Some(Format::Protobuf),
        _ => None,
    })
}

/// Returns whether the client prefers aggregated discovery (`APIGroupDiscoveryList` v2).
pub fn wants_aggregated(headers: &HeaderMap) -> bool {
    let text = headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
    if !text.contains("APIGroupDiscoveryList") {
        return false;
    }
    for clause in clauses(text) {
        let aggregated = clause.get("as") == Some("APIGroupDiscoveryList")
            && clause.get("g") == Some("apidiscovery.k8s.io");
        match aggregated {
            true if clause.get("v") == Some("v2") && clause.media == JSON => return true,
            true => {}
            // The client ranked plain discovery higher.
            false if matches!(clause.media, JSON | "*/*" | "application/*") => return false,
            false => {}
        }
    }
    false
}

/// The response format of `/statusz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatuszFormat {
    Text,
    Structured,
    Unsupported,
}

/// Negotiates the format of `/statusz`. The default is text.
pub fn statusz(headers: &HeaderMap) -> StatuszFormat {
    let text = headers.get(ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
    if text.trim().is_empty() {
        return StatuszFormat::Text;
    }
    let format_for = |clause: &Clause<'_>| match clause.media {
        "text/plain" | "text/*" | "*/*" => Some(StatuszFormat::Text),
        JSON if clause.get("as") == Some("Statusz")
            && clause.get("g") == Some("config.k8s.io")
            && clause.get("v") == Some("v1beta1") =>
        {
            Some(StatuszFormat::Structured)
        }
        _ => None,
    };
    clauses(text).iter().find_map(format_for).unwrap_or(StatuszFormat::Unsupported)
}

/// One clause: `type/subtype;name=value;...`.
struct Clause<'a> {
    media: &'a str,
    params: &'a str,
    /// Quality in thousandths.
    quality: u32,
}

fn clauses(text: &str) -> Vec<Clause<'_>> {
    let mut all: Vec<Clause<'_>> = text
        .split(',')
        .take(CLAUSES_MAX)
        .map(|clause| {
            let (media, params) = clause.split_once(';').unwrap_or((clause, ""));
            let quality = param(params, "q").and_then(|q| q.parse::<f32>().ok()).unwrap_or(1.0);
            Clause { media: media.trim(), params, quality: (quality * 1000.0) as u32 }
        })
        .collect();
    if all.iter().any(|c| c.quality != 1000) {
        all.retain(|c| c.quality > 0);
        all.sort_by_key(|c| std::cmp::Reverse(c.quality));
    }
    all
}

/// Returns the media types in an `Accept` header, most preferred first.
pub fn media_types(accept: &str) -> Vec<&str> {
    clauses(accept).into_iter().map(|clause| clause.media).collect()
}

fn param<'a>(params: &'a str, name: &str) -> Option<&'a str> {
    params.split(';').find_map(|p| {
        let (key, value) = p.split_once('=')?;
        (key.trim() == name).then(|| value.trim().trim_matches('"'))
    })
}

impl Clause<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        param(self.params, name)
    }

    fn matches(&self, supported: SupportedMedia) -> Option<NegotiatedMedia> {
        let formats: &[Format] = match self.media {
            JSON => &[Format::Json],
            YAML if !supported.watch => &[Format::Yaml],
            PROTOBUF => &[Format::Protobuf],
            // Wildcards get our default format.
            "*/*" | "application/*" => &[Format::Json],
            _ => return None,
        };
        let format = formats[0];
        match self.get("stream") {
            None | Some("") => {}
            Some("watch") if supported.watch => {}
            Some(_) => return None,
        }
        if self.get("sv").is_some_and(|sv| !sv.is_empty()) {
            return None;
        }
        let (representation, beta) = match (self.get("as"), self.get("g"), self.get("v")) {
            (None, None, None) => (Representation::Full, false),
            (Some(kind), Some("meta.k8s.io"), Some(version @ ("v1" | "v1beta1"))) => {
                (transform(kind, format, supported)?, version == "v1beta1")
            }
            _ => return None,
        };
        if representation == Representation::Full
            && format == Format::Protobuf
            && !supported.protobuf
        {
            return None;
        }
        Some(NegotiatedMedia { format, representation, beta })
    }
}

fn transform(kind: &str, format: Format, supported: SupportedMedia) -> Option<Representation> {
    match kind {
        "Table" if supported.tables && format != Format::Protobuf => Some(Representation::Table),
        "PartialObjectMetadata" | "PartialObjectMetadataList" => Some(Representation::Partial),
        _ => None,
    }
}

/// Returns the media type of a request body, or `None` if there is no `Content-Type`.
pub fn content_type(headers: &HeaderMap, method: Method) -> Result<Option<Media>, Status> {
    let Some(value) = headers.get(CONTENT_TYPE) else {
        // A patch must specify its type. Other bodies default to JSON.
        return if method == Method::Patch { Err(unsupported(method)) } else { Ok(None) };
    };
    let text = value.to_str().unwrap_or("");
    let media = text.split(';').next().unwrap_or("").trim().to_ascii_lowercase();
    let media = match (method, media.as_str()) {
        (Method::Patch, "application/json-patch+json") => Media::JsonPatch,
        (Method::Patch, "application/merge-patch+json") => Media::MergePatch,
        (Method::Patch, "application/strategic-merge-patch+json") => Media::StrategicMergePatch,
        (Method::Patch, "application/apply-patch+yaml") => Media::ApplyPatch,
        (Method::Patch, "application/apply-patch+cbor") => Media::ApplyPatchCbor,
        (Method::Patch, _) => return Err(unsupported(method)),
        (_, JSON) => Media::Json,
        (_, YAML) => Media::Yaml,
        (_, PROTOBUF) => Media::Protobuf,
        (_, "") => return Ok(None),
        _ => return Err(unsupported(method)),
    };
    Ok(Some(media))
}

fn unsupported(method: Method) -> Status {
    let list = match method {
        Method::Patch => {
            "application/json-patch+json, application/merge-patch+json, \
             application/strategic-merge-patch+json, application/apply-patch+yaml, \
             application/apply-patch+cbor"
        }
        _ => "application/json, application/yaml, application/vnd.kubernetes.protobuf",
    };
    Status::unsupported_media_type(format!(
        "the body of the request was in an unknown format - accepted media types include: {list}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUILTIN: SupportedMedia = SupportedMedia { protobuf: true, tables: true, watch: false };
    const CUSTOM: SupportedMedia = SupportedMedia { protobuf: false, tables: true, watch: false };
    const WATCH: SupportedMedia = SupportedMedia { protobuf: true, tables: true, watch: true };

    fn check(supported: SupportedMedia, text: &str, want: &str) {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, text.parse().unwrap());
        let got = match accept(&headers, supported) {
            Ok(a) => {
                format!(
                    "{:?} {:?}{}",
                    a.format,
                    a.representation,
                    if a.beta { " beta" } else { "" }
                )
            }
            Err(status) => format!("{} {}", status.code, status.message),
        };
        assert_eq!(got, want, "{text}");
    }

    #[test]
    fn negotiates_accept_header() {
        let kubectl_get = "application/json;as=Table;v=v1;g=meta.k8s.io,\
                           application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
        let metadata = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;\
                        g=meta.k8s.io;v=v1,application/json;as=PartialObjectMetadataList;\
                        g=meta.k8s.io;v=v1,application/json";
        let client_go = "application/vnd.kubernetes.protobuf,application/json";
        let none = "406 only the following media types are accepted: application/json, \
                    application/yaml, application/vnd.kubernetes.protobuf";
        check(BUILTIN, "application/json", "Json Full");
        check(BUILTIN, "*/*", "Json Full");
        check(BUILTIN, "application/*", "Json Full");
        check(BUILTIN, "application/yaml", "Yaml Full");
        check(BUILTIN, client_go, "Protobuf Full");
        check(CUSTOM, client_go, "Json Full");
        check(CUSTOM, PROTOBUF, none);
        check(BUILTIN, kubectl_get, "Json Table");
        check(CUSTOM, kubectl_get, "Json Table");
        check(BUILTIN, "application/json;as=Table;v=v1beta1;g=meta.k8s.io", "Json Table beta");
        check(BUILTIN, "application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io", none);
        check(CUSTOM, metadata, "Protobuf Partial");
        check(BUILTIN, "application/json;as=Table;v=v2;g=meta.k8s.io", none);
        check(BUILTIN, "application/json;as=Widget;v=v1;g=meta.k8s.io,*/*", "Json Full");
        check(BUILTIN, "image/png", none);
        check(BUILTIN, "text/html, application/yaml;q=0.4, */*;q=0.8", "Json Full");
        check(BUILTIN, "application/yaml, application/json;q=0.5", "Yaml Full");
        check(BUILTIN, "application/json;q=0", none);
        check(WATCH, "application/json;stream=watch", "Json Full");
        check(WATCH, "application/vnd.kubernetes.protobuf;stream=watch", "Protobuf Full");
        check(BUILTIN, "application/json;stream=watch", none);
        check(
            WATCH,
            "application/yaml",
            "406 only the following media types are accepted: application/json;stream=watch, \
             application/vnd.kubernetes.protobuf;stream=watch",
        );
    }

    #[test]
    fn parses_content_type() {
        let check = |method: Method, text: &str, want: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(CONTENT_TYPE, text.parse().unwrap());
            let got = match content_type(&headers, method) {
                Ok(media) => format!("{media:?}"),
                Err(status) => format!("{} {}", status.code, status.reason.as_str()),
            };
            assert_eq!(got, want, "{text}");
        };
        check(Method::Post, "application/json", "Some(Json)");
        check(Method::Post, "application/json; charset=utf-8", "Some(Json)");
        check(Method::Put, "application/yaml", "Some(Yaml)");
        check(Method::Post, PROTOBUF, "Some(Protobuf)");
        check(Method::Post, "text/xml", "415 UnsupportedMediaType");
        check(Method::Post, "application/merge-patch+json", "415 UnsupportedMediaType");
        check(Method::Patch, "application/merge-patch+json", "Some(MergePatch)");
        check(Method::Patch, "application/apply-patch+yaml", "Some(ApplyPatch)");
        check(Method::Patch, "application/json", "415 UnsupportedMediaType");
        check(Method::Delete, "application/json", "Some(Json)");
        assert_eq!(content_type(&HeaderMap::new(), Method::Post), Ok(None));
        assert!(content_type(&HeaderMap::new(), Method::Patch).is_err());
    }

    #[test]
    fn detects_aggregated_discovery() {
        let check = |text: &str, want: bool| {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, text.parse().unwrap());
            assert_eq!(wants_aggregated(&headers), want, "{text}");
        };
        let v2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        let v2beta1 = "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";
        check("application/json", false);
        check(v2, true);
        check(&format!("{v2},{v2beta1},application/json"), true);
        check(&format!("{v2beta1},application/json"), false);
        check(&format!("application/json,{v2}"), false);
    }
}
