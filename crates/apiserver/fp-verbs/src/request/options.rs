//! Parses and validates request options from the query or from a delete's body. The rules and error
//! messages match Kubernetes.
//!
//! Sources: apimachinery's `runtime/conversion.go`, `apis/meta/v1/validation/validation.go`,
//! `apis/meta/internalversion/validation/validation.go`.

use fp_base::Revision;
use fp_object::field::{BadValue, ErrorType, FieldError};
use fp_object::names::field_manager_errors;
use fp_object::status::Status;
use fp_object::{Object, Value};
use fp_registry::Freshness;

use crate::request::{Query, query_flag, query_param};
use crate::status::IGNORE_READ_ERRORS;

/// The API group of the option kinds, as shown in 422 errors.
const META_GROUP: &str = "meta.k8s.io";

/// Parses an integer parameter. Errors match Go's `strconv`.
fn parse_int(query: &Query, name: &str) -> Result<Option<i64>, Status> {
    let Some(text) = query_param(query, name) else { return Ok(None) };
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let well_formed = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    text.parse().map(Some).map_err(|_| {
        let reason = if well_formed { "value out of range" } else { "invalid syntax" };
        Status::bad_request(format!("strconv.ParseInt: parsing {text:?}: {reason}"))
    })
}

/// Determines how unknown and duplicate fields are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldValidation {
    Ignore,
    Warn,
    Strict,
}

/// The options of create, update and patch.
#[derive(Clone, Copy, Debug)]
pub struct WriteOptions {
    pub dry_run: bool,
    pub fields: FieldValidation,
    /// Lets an apply take ownership of fields from other managers.
    pub force: bool,
}

/// The type of write, which determines the options that are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    Create,
    Update,
    Patch,
    /// A server-side apply patch.
    Apply,
}

impl WriteOptions {
    pub fn parse(query: &Query, kind: WriteKind) -> Result<Self, Status> {
        let mut errors = Vec::new();
        let manager = query_param(query, "fieldManager").unwrap_or("");
        if kind == WriteKind::Apply && manager.is_empty() {
            errors.push(FieldError::required("fieldManager", "is required for apply patch"));
        }
        if kind == WriteKind::Patch && query_param(query, "force").is_some() {
            errors.push(FieldError::forbidden("force", "may not be specified for non-apply patch"));
        }
        errors.extend(field_manager_errors(manager, "fieldManager"));
        let dry_run: Vec<&str> =
            query.iter().filter(|(k, _)| k == "dryRun").map(|(_, v)| v.as_str()).collect();
        check_dry_run(&dry_run, &mut errors);
        let fields = match query_param(query, "fieldValidation").unwrap_or("") {
            "" | "Warn" => FieldValidation::Warn,
            "Ignore" => FieldValidation::Ignore,
            "Strict" => FieldValidation::Strict,
            other => {
                errors.push(FieldError::not_supported(
                    "fieldValidation",
                    other,
                    &["", "Ignore", "Strict", "Warn"],
                ));
                FieldValidation::Warn
            }
        };
        let name = match kind {
            WriteKind::Create => "CreateOptions",
            WriteKind::Update => "UpdateOptions",
            WriteKind::Patch | WriteKind::Apply => "PatchOptions",
        };
        check_errors(name, &errors)?;
        let force = query_flag(query, "force").unwrap_or(false);
        Ok(Self { dry_run: !dry_run.is_empty(), fields, force })
    }
}

fn check_errors(kind: &str, errors: &[FieldError]) -> Result<(), Status> {
    if errors.is_empty() { Ok(()) } else { Err(Status::invalid(META_GROUP, kind, "", errors)) }
}

fn check_dry_run(values: &[&str], errors: &mut Vec<FieldError>) {
    if values.iter().any(|v| *v != "All") {
        let bad: Vec<Value> = values.iter().map(|v| Value::from(*v)).collect();
        errors.push(FieldError::not_supported("dryRun", Value::Array(bad), &["All"]));
    }
}

/// `metav1.DeleteOptions`.
#[derive(Clone, Debug, Default)]
pub struct DeleteOptions {
    pub dry_run: bool,
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    pub grace_secs: Option<i64>,
    /// The propagation policy. If `None`, the object's finalizers decide, and the default is
    /// `Background`.
    pub propagation: Option<Propagation>,
    /// Deletes an unreadable object, regardless of anything that depends on it.
    pub ignore_read_errors: bool,
}

/// Determines what happens to the dependents of a deleted object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    /// Dependents are deleted after the owner.
    Background,
    /// Dependents are deleted before the owner.
    Foreground,
    /// Dependents are not deleted.
    Orphan,
}

impl DeleteOptions {
    /// Parses the options of a delete without a body.
    pub fn from_query(query: &Query) -> Result<Self, Status> {
        let dry_run: Vec<&str> =
            query.iter().filter(|(k, _)| k == "dryRun").map(|(_, v)| v.as_str()).collect();
        let grace_secs = parse_int(query, "gracePeriodSeconds")?;
        let mut options = Self::validate_and_build(
            &dry_run,
            query_flag(query, "orphanDependents"),
            query_param(query, "propagationPolicy"),
        )?;
        options.grace_secs = grace_secs;
        options.ignore_read_errors = query_flag(query, IGNORE_READ_ERRORS).unwrap_or(false);
        options.validate_ignore_read_errors()
    }

    /// Parses a decoded `DeleteOptions` object, ignoring its API group.
    pub fn from_object(object: &Object) -> Result<Self, Status> {
        match object.get("kind").and_then(Value::as_str) {
            None | Some("" | "DeleteOptions") => {}
            Some(_) => {
                return Err(Status::bad_request(
                    "decoded object cannot be converted to DeleteOptions",
                ));
            }
        }
        let type_error =
            |field: &str| Status::bad_request(format!("DeleteOptions: {field} has the wrong type"));
        let text = |value: Option<&Value>, field: &str| match value {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(s)) => Ok(Some(s.clone())),
            Some(_) => Err(type_error(field)),
        };
        let dry_run: Vec<&str> = match object.get("dryRun") {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Array(items)) => items
                .iter()
                .map(|v| v.as_str().ok_or_else(|| type_error("dryRun")))
                .collect::<Result<_, _>>()?,
            Some(_) => return Err(type_error("dryRun")),
        };
        let orphan = match object.get("orphanDependents") {
            None | Some(Value::Null) => None,
            Some(v) => Some(v.as_bool().ok_or_else(|| type_error("orphanDependents"))?),
        };
        let policy = text(object.get("propagationPolicy"), "propagationPolicy")?;
        let mut options = Self::validate_and_build(&dry_run, orphan, policy.as_deref())?;
        options.grace_secs = match object.get("gracePeriodSeconds") {
            None | Some(Value::Null) => None,
            Some(v) => Some(v.as_i64().ok_or_else(|| type_error("gracePeriodSeconds"))?),
        };
        if let Some(preconditions) = object.get("preconditions").filter(|v| !v.is_null()) {
            let map = preconditions.as_object().ok_or_else(|| type_error("preconditions"))?;
            options.uid = text(map.get("uid"), "preconditions.uid")?;
            options.resource_version =
                text(map.get("resourceVersion"), "preconditions.resourceVersion")?;
        }
        options.ignore_read_errors = match object.get(IGNORE_READ_ERRORS) {
            None | Some(Value::Null) => false,
            Some(v) => v.as_bool().ok_or_else(|| type_error(IGNORE_READ_ERRORS))?,
        };
        options.validate_ignore_read_errors()
    }

    /// Rejects `ignore_read_errors` in combination with any other option (apimachinery's
    /// `ValidateIgnoreStoreReadError`).
    fn validate_ignore_read_errors(self) -> Result<Self, Status> {
        let others = [
            (self.dry_run, "dryRun"),
            (self.propagation.is_some(), "propagationPolicy"),
            (self.grace_secs.is_some(), "gracePeriodSeconds"),
            (self.uid.is_some() || self.resource_version.is_some(), "preconditions"),
        ];
        let given = others.iter().filter(|(is_given, _)| self.ignore_read_errors && *is_given);
        let error = |(_, field): &(bool, &str)| {
            let reason = format!("cannot be set together with .{field}");
            FieldError::invalid(IGNORE_READ_ERRORS, true, reason)
        };
        check_errors("DeleteOptions", &given.map(error).collect::<Vec<_>>())?;
        Ok(self)
    }

    fn validate_and_build(
        dry_run: &[&str],
        orphan: Option<bool>,
        policy: Option<&str>,
    ) -> Result<Self, Status> {
        let mut errors = Vec::new();
        if let (Some(_), Some(policy)) = (orphan, policy) {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            errors.push(FieldError::invalid("propagationPolicy", policy, detail));
        }
        if let Some(other) =
            policy.filter(|p| !matches!(*p, "Foreground" | "Background" | "Orphan"))
        {
            let supported = ["Foreground", "Background", "Orphan", "nil"];
            errors.push(FieldError::not_supported("propagationPolicy", other, &supported));
        }
        check_dry_run(dry_run, &mut errors);
        check_errors("DeleteOptions", &errors)?;
        let propagation = match (orphan, policy) {
            (Some(true), _) | (None, Some("Orphan")) => Some(Propagation::Orphan),
            (None, Some("Foreground")) => Some(Propagation::Foreground),
            (Some(false), _) | (None, Some(_)) => Some(Propagation::Background),
            (None, None) => None,
        };
        Ok(Self { dry_run: !dry_run.is_empty(), propagation, ..Self::default() })
    }
}

/// Parses the resourceVersion of a read. Returns `None` if it is empty.
pub fn parse_revision(text: &str) -> Result<Option<Revision>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    let digits = text.bytes().all(|b| b.is_ascii_digit());
    match text.parse::<i64>() {
        Ok(n) if digits => Ok(Some(Revision(n))),
        _ => {
            let reason = if digits { "value out of range" } else { "invalid syntax" };
            let error = FieldError {
                kind: ErrorType::Invalid,
                field: "resourceVersion".into(),
                bad_value: BadValue::Value(text.into()),
                detail: format!("strconv.ParseUint: parsing {text:?}: {reason}"),
            };
            Err(Status::bad_request(format!("invalid resource version: {error}")))
        }
    }
}

/// Returns the freshness that a get requires.
pub fn get_freshness(query: &Query) -> Result<Freshness, Status> {
    Ok(match parse_revision(query_param(query, "resourceVersion").unwrap_or(""))? {
        None => Freshness::Newest,
        Some(Revision::ZERO) => Freshness::Any,
        Some(value) => Freshness::AtLeast(value),
    })
}

/// The options of list, watch and deletecollection. The selectors have not been parsed yet.
#[derive(Clone, Debug)]
pub struct ListOptions<'a> {
    pub labels: &'a str,
    pub fields: &'a str,
    pub limit: usize,
    pub continue_token: &'a str,
    /// The requested `resourceVersion`, or `None` if it is empty.
    pub revision: Option<Revision>,
    /// Whether to read exactly at `revision`. As in Kubernetes, a limit implies this unless
    /// `resourceVersionMatch` is set.
    pub exact: bool,
    pub timeout_secs: Option<u64>,
    pub bookmarks: bool,
    /// Whether a watch starts with the existing objects. By Kubernetes' legacy rule, this defaults
    /// to true if the resourceVersion is empty or `0`.
    pub initial_events: Option<bool>,
}

impl<'a> ListOptions<'a> {
    pub fn parse(query: &'a Query, watch: bool) -> Result<Self, Status> {
        let text = query_param(query, "resourceVersion").unwrap_or("");
        let matching = query_param(query, "resourceVersionMatch").unwrap_or("");
        let continue_token = query_param(query, "continue").unwrap_or("");
        let limit = parse_int(query, "limit")?.unwrap_or(0);
        let timeout = parse_int(query, "timeoutSeconds")?;
        let mut initial_events = query_flag(query, "sendInitialEvents");
        if watch && initial_events.is_none() && matching.is_empty() && matches!(text, "" | "0") {
            initial_events = Some(true);
        } else if watch {
            check_errors("ListOptions", &watch_errors(matching, initial_events, continue_token))?;
        } else {
            check_errors(
                "ListOptions",
                &list_errors(text, matching, initial_events, continue_token),
            )?;
        }
        Ok(Self {
            labels: query_param(query, "labelSelector").unwrap_or(""),
            fields: query_param(query, "fieldSelector").unwrap_or(""),
            limit: usize::try_from(limit).unwrap_or(0),
            continue_token,
            revision: parse_revision(text)?,
            exact: matching == "Exact" || (matching.is_empty() && limit > 0),
            timeout_secs: timeout.and_then(|t| u64::try_from(t).ok()).filter(|t| *t > 0),
            bookmarks: query_flag(query, "allowWatchBookmarks").unwrap_or(false),
            initial_events,
        })
    }

    /// Returns the freshness for a list without a continue token.
    pub fn freshness(&self) -> Freshness {
        match self.revision {
            None => Freshness::Newest,
            Some(Revision::ZERO) => Freshness::Any,
            Some(value) if self.exact => Freshness::Exact(value),
            Some(value) => Freshness::AtLeast(value),
        }
    }
}

fn list_errors(text: &str, matching: &str, initial: Option<bool>, token: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let field = "resourceVersionMatch";
    if !matching.is_empty() {
        if text.is_empty() {
            errors.push(FieldError::forbidden(
                field,
                "resourceVersionMatch is forbidden unless resourceVersion is provided",
            ));
        }
        if !token.is_empty() {
            errors.push(FieldError::forbidden(
                field,
                "resourceVersionMatch is forbidden when continue is provided",
            ));
        }
        if !matches!(matching, "Exact" | "NotOlderThan") {
            errors.push(FieldError::not_supported(field, matching, &["Exact", "NotOlderThan", ""]));
        }
        if matching == "Exact" && text == "0" {
            let detail = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
            errors.push(FieldError::forbidden(field, detail));
        }
    }
    if initial.is_some() {
        errors.push(FieldError::forbidden(
            "sendInitialEvents",
            "sendInitialEvents is forbidden for list",
        ));
    }
    errors
}

fn watch_errors(matching: &str, initial: Option<bool>, token: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let field = "resourceVersionMatch";
    if initial.is_some() && matching != "NotOlderThan" {
        let detail = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan";
        errors.push(FieldError::forbidden(field, detail));
    }
    if !matching.is_empty() {
        if initial.is_none() {
            let detail =
                "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided";
            errors.push(FieldError::forbidden(field, detail));
        }
        if matching != "NotOlderThan" {
            errors.push(FieldError::not_supported(field, matching, &["NotOlderThan"]));
        }
        if !token.is_empty() {
            errors.push(FieldError::forbidden(
                field,
                "resourceVersionMatch is forbidden when continue is provided",
            ));
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn show<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
        match result {
            Ok(value) => format!("{value:?}"),
            Err(status) => format!("{} {}", status.code, status.message),
        }
    }

    fn list(query: &str, watch: bool) -> String {
        let pairs = fp_base::url::query_pairs(query);
        show(ListOptions::parse(&pairs, watch).map(|o| (o.freshness(), o.limit, o.initial_events)))
    }

    fn check(got: &[String], want: Expect) {
        want.assert_eq(&got.join("\n"));
    }

    #[test]
    fn a_limit_does_not_override_not_older_than() {
        let query = "resourceVersion=7&resourceVersionMatch=NotOlderThan&limit=5";
        assert_eq!(list(query, false), "(AtLeast(Revision(7)), 5, None)");
    }

    #[test]
    fn parses_list_options() {
        let queries = [
            "",
            "resourceVersion=0&limit=5",
            "resourceVersion=7",
            "resourceVersion=7&limit=5",
            "resourceVersion=7&resourceVersionMatch=Exact",
            "resourceVersionMatch=Exact",
            "resourceVersion=0&resourceVersionMatch=Exact",
            "resourceVersion=7&resourceVersionMatch=x",
            "sendInitialEvents=true",
            "limit=abc",
            "limit=99999999999999999999",
            "resourceVersion=abc",
            "resourceVersion=-1",
        ];
        check(
            &queries.map(|q| list(q, false)),
            expect![[r#"
            (Newest, 0, None)
            (Any, 5, None)
            (AtLeast(Revision(7)), 0, None)
            (Exact(Revision(7)), 5, None)
            (Exact(Revision(7)), 0, None)
            422 ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden unless resourceVersion is provided
            422 ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch "exact" is forbidden for resourceVersion "0"
            422 ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Unsupported value: "x": supported values: "Exact", "NotOlderThan", ""
            422 ListOptions.meta.k8s.io "" is invalid: sendInitialEvents: Forbidden: sendInitialEvents is forbidden for list
            400 strconv.ParseInt: parsing "abc": invalid syntax
            400 strconv.ParseInt: parsing "99999999999999999999": value out of range
            400 invalid resource version: resourceVersion: Invalid value: "abc": strconv.ParseUint: parsing "abc": invalid syntax
            400 invalid resource version: resourceVersion: Invalid value: "-1": strconv.ParseUint: parsing "-1": invalid syntax"#]],
        );
    }

    #[test]
    fn parses_watch_options() {
        let queries = [
            "",
            "resourceVersion=0",
            "resourceVersion=7",
            "sendInitialEvents=true",
            "sendInitialEvents=false&resourceVersionMatch=NotOlderThan",
            "resourceVersionMatch=Exact",
        ];
        check(
            &queries.map(|q| list(q, true)),
            expect![[r#"
            (Newest, 0, Some(true))
            (Any, 0, Some(true))
            (AtLeast(Revision(7)), 0, None)
            422 ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to NotOlderThan
            (Newest, 0, Some(false))
            422 ListOptions.meta.k8s.io "" is invalid: [resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided, resourceVersionMatch: Unsupported value: "Exact": supported values: "NotOlderThan"]"#]],
        );
    }

    #[test]
    fn parses_write_options() {
        let parse =
            |q: &str| show(WriteOptions::parse(&fp_base::url::query_pairs(q), WriteKind::Create));
        let queries = [
            "dryRun=All&fieldValidation=Strict&fieldManager=kubectl",
            "dryRun=All&dryRun=None",
            "fieldValidation=x",
            "fieldManager=a%09b",
        ];
        check(
            &queries.map(parse),
            expect![[r#"
                WriteOptions { dry_run: true, fields: Strict, force: false }
                422 CreateOptions.meta.k8s.io "" is invalid: dryRun: Unsupported value: ["All","None"]: supported values: "All"
                422 CreateOptions.meta.k8s.io "" is invalid: fieldValidation: Unsupported value: "x": supported values: "", "Ignore", "Strict", "Warn"
                422 CreateOptions.meta.k8s.io "" is invalid: fieldManager: Invalid value: "a\tb": invalid character U+0009 (at position 1)"#]],
        );
    }

    #[test]
    fn parses_delete_options() {
        let parse = |text: &str| {
            let object: Object = serde_json::from_str(text).expect("valid JSON");
            show(DeleteOptions::from_object(&object))
        };
        let bodies = [
            r#"{"kind":"DeleteOptions","preconditions":{"uid":"u","resourceVersion":"7"},"propagationPolicy":"Background"}"#,
            r#"{"propagationPolicy":"Foreground"}"#,
            r#"{"orphanDependents":true}"#,
            r#"{"orphanDependents":false,"propagationPolicy":"x"}"#,
            r#"{"kind":"ConfigMap"}"#,
        ];
        check(
            &bodies.map(parse),
            expect![[r#"
            DeleteOptions { dry_run: false, uid: Some("u"), resource_version: Some("7"), grace_secs: None, propagation: Some(Background), ignore_read_errors: false }
            DeleteOptions { dry_run: false, uid: None, resource_version: None, grace_secs: None, propagation: Some(Foreground), ignore_read_errors: false }
            DeleteOptions { dry_run: false, uid: None, resource_version: None, grace_secs: None, propagation: Some(Orphan), ignore_read_errors: false }
            422 DeleteOptions.meta.k8s.io "" is invalid: [propagationPolicy: Invalid value: "x": orphanDependents and deletionPropagation cannot be both set, propagationPolicy: Unsupported value: "x": supported values: "Foreground", "Background", "Orphan", "nil"]
            400 decoded object cannot be converted to DeleteOptions"#]],
        );
    }
}
