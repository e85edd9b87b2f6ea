//! Decodes a request body into an object. This checks the media type and kind, handles unknown and
//! duplicate fields, and applies pruning and defaults.
//!
//! Sources: apiserver's `endpoints/handlers/{create,rest}.go`, apiextensions'
//! `apiserver/customresource_handler.go`.

use bytes::Bytes;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value, json as text, proto, yaml};
use fp_schema::{ResourceInfo, VersionInfo};
use serde_json::json;

use super::Media;
use super::options::FieldValidation;
use crate::write::crd;

/// The number of body bytes quoted in an error (`summarizeData`).
const SUMMARY_BYTES: usize = 30;

/// The media types accepted by create and update, as Kubernetes lists them.
const BUILTIN_MEDIA: &str =
    "application/json, application/yaml, application/vnd.kubernetes.protobuf";
const CUSTOM_MEDIA: &str = "application/json, application/yaml";

/// A parsed body whose kind has not been checked yet.
struct ParsedBody {
    object: Object,
    /// The strict decoding errors for duplicate fields.
    strict_errors: Vec<String>,
}

/// The resource and version that a body must match.
#[derive(Clone, Copy)]
pub struct ExpectedType<'a> {
    pub info: &'a ResourceInfo,
    pub version: &'a VersionInfo,
}

impl ExpectedType<'_> {
    fn api_version(&self) -> String {
        self.info.api_version(&self.version.name)
    }
}

/// Decodes the body of a create or update. If `fields` is `Warn`, unknown and duplicate fields are
/// added to `warnings`.
pub fn decode(
    expected: ExpectedType<'_>,
    media: Option<Media>,
    body: &Bytes,
    fields: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<Object, Status> {
    let kind = &expected.info.kind;
    let is_crd = crd::is_crd(expected.info);
    if is_crd {
        crd::check_body(body)?;
    }
    let parsed = read(expected.info, media, body)?;
    let ParsedBody { mut object, mut strict_errors } = parsed;
    if is_crd {
        crd::check_size(&object)?;
    }
    check_kind(expected, &mut object, body)?;
    let body_kind = object.kind().to_owned();
    let report = fields != FieldValidation::Ignore;
    let version = &expected.version.name;
    let decode_error = |reason: &dyn std::fmt::Display| {
        Status::bad_request(format!(
            "{body_kind} in version {version:?} cannot be handled as a {kind}: {reason}"
        ))
    };
    strict_errors.extend(normalize(expected, &mut object, report).map_err(|e| decode_error(&e))?);
    match fields {
        FieldValidation::Ignore => {}
        FieldValidation::Warn => warnings.append(&mut strict_errors),
        FieldValidation::Strict if strict_errors.is_empty() => {}
        FieldValidation::Strict => return Err(decode_error(&text::strict_message(&strict_errors))),
    }
    Ok(object)
}

fn read(info: &ResourceInfo, media: Option<Media>, body: &Bytes) -> Result<ParsedBody, Status> {
    let unrecognized = |reason: &dyn std::fmt::Display| {
        let kind = &info.kind;
        Status::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): {reason} ({})",
            summary(body)
        ))
    };
    match media {
        None | Some(Media::Json) => {
            let decoded = text::decode(body).map_err(|e| {
                unrecognized(&format_args!("couldn't get version/kind; json parse error: {e}"))
            })?;
            Ok(ParsedBody { object: decoded.object, strict_errors: decoded.strict_errors })
        }
        Some(Media::Yaml) => {
            let decoded = yaml::decode(body).map_err(|e| unrecognized(&e))?;
            Ok(ParsedBody { object: decoded.object, strict_errors: decoded.strict_errors })
        }
        Some(Media::Protobuf) if info.proto.is_some() => Ok(ParsedBody {
            object: read_protobuf(info, body).map_err(|e| unrecognized(&e))?,
            strict_errors: Vec::new(),
        }),
        Some(_) => {
            let accepted = if info.proto.is_some() { BUILTIN_MEDIA } else { CUSTOM_MEDIA };
            Err(Status::unsupported_media_type(format!(
                "the body of the request was in an unknown format - accepted media types include: {accepted}"
            )))
        }
    }
}

pub fn read_protobuf(info: &ResourceInfo, body: &Bytes) -> Result<Object, proto::Error> {
    let message = info.proto.expect("the caller checks for protobuf support");
    let envelope = proto::unwrap(body)?;
    let mut object = proto::decode_body(message, envelope.raw)?;
    object.insert("kind".into(), envelope.kind.into());
    object.insert("apiVersion".into(), envelope.api_version.into());
    Ok(object)
}

/// Checks the kind and apiVersion. They are optional for built-in resources and required for custom
/// resources.
fn check_kind(expected: ExpectedType<'_>, object: &mut Object, body: &Bytes) -> Result<(), Status> {
    let kind = &expected.info.kind;
    let builtin = expected.info.strategy.is_some();
    for field in ["kind", "apiVersion"] {
        if object.get(field).is_some_and(|v| !v.is_string() && !v.is_null()) {
            let reason =
                format!("couldn't get version/kind; json parse error: {field} is not a string");
            let summary = summary(body);
            return Err(Status::bad_request(format!(
                "the object provided is unrecognized (must be of type {kind}): {reason} ({summary})"
            )));
        }
    }
    if object.kind().is_empty() {
        if !builtin {
            let text = String::from_utf8_lossy(body);
            let summary = summary(body);
            return Err(Status::bad_request(format!(
                "the object provided is unrecognized (must be of type {kind}): Object 'Kind' is missing in '{text}' ({summary})"
            )));
        }
        object.insert("kind".into(), Value::from(&**kind));
    }
    let want = expected.api_version();
    if object.api_version().is_empty() && builtin {
        object.insert("apiVersion".into(), want.clone().into());
    }
    check_api_version(expected, object)?;
    if builtin && object.kind() != &**kind {
        let (got, version) = (object.kind(), &expected.version.name);
        return Err(Status::bad_request(format!(
            "{got} in version {version:?} cannot be handled as a {kind}: no kind {got:?} is registered for version {want:?} here"
        )));
    }
    Ok(())
}

/// Checks that the body's API version matches the URL.
pub fn check_api_version(expected: ExpectedType<'_>, object: &Object) -> Result<(), Status> {
    let (got, want) = (object.api_version(), expected.api_version());
    if got == want {
        return Ok(());
    }
    Err(Status::bad_request(format!(
        "the API version in the data ({got}) does not match the expected API version ({want})"
    )))
}

/// Type-checks an object, prunes unknown fields and applies defaults.
///
/// Returns a message for each unknown field, which may be skipped unless `report` is set. A type
/// mismatch results in Go's error message.
pub fn normalize(
    expected: ExpectedType<'_>,
    object: &mut Object,
    report: bool,
) -> Result<Vec<String>, String> {
    let info = expected.info;
    let mut unknown = Vec::new();
    match (info.strategy, &expected.version.schema) {
        (Some(strategy), _) => {
            if let Some(message) = info.proto {
                let resets_managers = object.at(&["metadata", "managedFields"]) == Some(&json!([]));
                *object =
                    proto::conform(message, object, &mut unknown).map_err(|e| e.to_string())?;
                // Preserve an empty list, which is a request to reset the managed fields.
                if resets_managers {
                    object.set_meta("managedFields", json!([]));
                }
            }
            (strategy.default)(object);
        }
        (None, Some(schema)) => {
            unknown = schema.decode(object, report, false).map_err(|e| e.to_string())?;
            schema.apply_defaults(object)?;
        }
        (None, None) => {}
    }
    Ok(unknown.into_iter().map(|path| format!("unknown field {path:?}")).collect())
}

/// Returns the start of a body for use in an error message.
pub fn summary(body: &[u8]) -> String {
    let start = &body[..body.len().min(SUMMARY_BYTES)];
    let dots = if body.len() > SUMMARY_BYTES { " ..." } else { "" };
    match body.first() {
        None => "<empty>".into(),
        Some(b'{') => format!("{}{dots}", String::from_utf8_lossy(start)),
        Some(_) => {
            let hex: String = hex::encode(start);
            format!("{hex}{dots}")
        }
    }
}

/// Parses a JSON or YAML body whose kind is not a resource, such as a Scale.
pub fn read_plain(media: Option<Media>, body: &Bytes, kind: &str) -> Result<Object, Status> {
    let unrecognized = |reason: &dyn std::fmt::Display| {
        let summary = summary(body);
        Status::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): {reason} ({summary})"
        ))
    };
    match media {
        None | Some(Media::Json) => Ok(text::decode(body).map_err(|e| unrecognized(&e))?.object),
        Some(Media::Yaml) => Ok(yaml::decode(body).map_err(|e| unrecognized(&e))?.object),
        Some(_) => Err(Status::unsupported_media_type(format!(
            "the body of the request was in an unknown format - accepted media types include: {CUSTOM_MEDIA}"
        ))),
    }
}

/// Decodes protobuf `DeleteOptions`.
pub fn delete_options(body: &Bytes) -> Result<Object, Status> {
    let bad = |e: proto::Error| Status::bad_request(e.to_string());
    let envelope = proto::unwrap(body).map_err(bad)?;
    let mut object =
        proto::decode_body(&fp_builtin::tables::meta::DELETE_OPTIONS, envelope.raw).map_err(bad)?;
    object.insert("kind".into(), envelope.kind.into());
    Ok(object)
}
