//! Validates values against a schema, with the same messages and error order as
//! `kube-openapi/pkg/validation/validate`. Maps are visited in key order.
//!
//! For `anyOf` and `oneOf`, the reported errors come from the alternative that passed the most
//! checks, so we count checks exactly as kube-openapi does.
//!
//! On update, errors in unchanged values are ignored, so a stricter schema only affects changed
//! values (apiextensions `validation/ratcheting.go`).

pub(crate) mod correlate;
pub(crate) mod enum_values;
pub(crate) mod format;
pub(crate) mod lists;
mod number;

use std::borrow::Cow;
use std::sync::Arc;

use fp_go::{Budget, quote};
use fp_object::field::{BadValue, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use self::correlate::{OldItems, OldValue};
use self::enum_values::EnumValues;
use super::node::{Additional, Checks, Node};
use super::types::Types;
pub use super::value::values_equal;
use super::value::{Number, ValueRef, is_json_integer};

pub fn validate(
    object: &Object,
    old: Option<&Object>,
    root: &Node,
    budget: &Budget,
) -> Vec<FieldError> {
    let mut validator = Validator::new(budget);
    let old_value = old.map(|old| OldValue::root(old, root));
    validator.check_non_null(ValueRef::Object(object), root, &Path::Root, old_value);
    validator.finish(None)
}

/// Validates part of an object, prepending `prefix` to the error paths.
pub fn validate_at(
    prefix: &str,
    value: &Value,
    old_value: Option<OldValue<'_>>,
    node: &Node,
    budget: &Budget,
) -> Vec<FieldError> {
    let mut validator = Validator::new(budget);
    validator.check_ratcheted(value, node, &Path::Root, old_value);
    validator.finish(Some(prefix))
}

/// An error whose path has not been prefixed yet. `name` is the relative path, or `None` for
/// composite errors.
struct PendingError {
    kind: ErrorType,
    name: Option<String>,
    bad_value: BadValue,
    /// The field error's detail.
    detail: Arc<str>,
    /// The message used to deduplicate errors, split into a prefix and a shareable remainder.
    message: (String, Arc<str>),
}

impl PendingError {
    /// Creates an error that uses `message` as its detail.
    fn from_message(
        kind: ErrorType,
        name: Option<String>,
        bad_value: BadValue,
        message: String,
    ) -> Self {
        let message: Arc<str> = message.into();
        Self { kind, name, bad_value, detail: message.clone(), message: unprefixed(message) }
    }

    fn into_field_error(self, prefix: Option<&str>) -> FieldError {
        let field = match (prefix, self.name.filter(|n| !n.is_empty())) {
            (None, None) => "<nil>".to_owned(),
            (None, Some(name)) => name,
            (Some(prefix), None) => prefix.to_owned(),
            (Some(prefix), Some(name)) => format!("{prefix}.{name}"),
        };
        FieldError {
            kind: self.kind,
            field,
            bad_value: self.bad_value,
            detail: self.detail.to_string(),
        }
    }
}

/// Limits on the number and total size of reported errors. The last error may overshoot the size
/// limit. Without them, every value could produce an error that lists a whole large `enum`.
const ERRORS_MAX: usize = 1000;
const ERROR_BYTES_MAX: usize = 64 << 10;
/// The cost of checking one value, excluding its `pattern` and `enum`.
const STEPS_PER_VALUE: u64 = 10;
/// The cost of creating an error.
const STEPS_PER_ERROR: u64 = 50;
/// The number of string bytes that can be read or copied per step.
const BYTES_PER_STEP: usize = 32;

/// Validates values, collecting errors and counting checks.
struct Validator<'b> {
    errors: Vec<PendingError>,
    n_bytes: usize,
    matches: u32,
    errors_max: usize,
    budget: &'b Budget,
}

impl<'b> Validator<'b> {
    fn new(budget: &'b Budget) -> Self {
        Self { errors: Vec::new(), n_bytes: 0, matches: 0, errors_max: ERRORS_MAX, budget }
    }

    /// Returns the errors, adding one if the budget ran out before validation finished.
    fn finish(self, prefix: Option<&str>) -> Vec<FieldError> {
        let mut errors: Vec<_> =
            self.errors.into_iter().map(|e| e.into_field_error(prefix)).collect();
        if self.budget.is_exhausted() {
            let detail = "takes too much work to validate: use fewer values, or a simpler schema";
            errors.push(FieldError::invalid(Path::Root, "", detail));
        }
        errors
    }

    /// Returns whether an error limit has been reached or the budget is exhausted.
    fn should_stop(&self) -> bool {
        self.errors.len() >= self.errors_max
            || self.n_bytes >= ERROR_BYTES_MAX
            || self.budget.is_exhausted()
    }

    fn add(&mut self, error: PendingError) {
        // Deduplication compares the new error with all previous ones.
        let _ = self.budget.charge(STEPS_PER_ERROR + 2 * self.errors.len() as u64);
        if !self.should_stop() && !self.errors.iter().any(|e| e.message == error.message) {
            self.n_bytes += error.message.0.len() + error.message.1.len();
            self.errors.push(error);
        }
    }

    fn merge(&mut self, other: Self) {
        self.matches += other.matches;
        other.errors.into_iter().for_each(|e| self.add(e));
    }

    /// Adds an error of the form `spec.x in body <text>`.
    fn fail(&mut self, kind: ErrorType, path: &Path<'_>, bad_value: BadValue, text: &str) {
        let name = format_path(path);
        let message = format!("{name} in body {text}");
        self.add(PendingError::from_message(kind, Some(name), bad_value, message));
    }

    /// Adds an error that has no field path because its message already includes one.
    fn fail_without_path(&mut self, message: String) {
        self.add(PendingError::from_message(
            ErrorType::Invalid,
            None,
            BadValue::Value("".into()),
            message,
        ));
    }

    /// Validates a value, discarding the errors if it is unchanged.
    fn check_ratcheted(
        &mut self,
        value: &Value,
        node: &Node,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        if self.should_stop() {
            return;
        }
        let Some(old) = old_value else { return self.check_value(value, node, path, None) };
        let mut validator = Validator::new(self.budget);
        validator.check_value(value, node, path, old_value);
        if !validator.errors.is_empty() && old.equals(value) {
            validator.errors.clear();
        }
        self.merge(validator);
    }

    pub(super) fn check_value(
        &mut self,
        value: &Value,
        node: &Node,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        if value.is_null() {
            if !node.types.is_empty() && !node.nullable {
                self.type_error(path, &node.types.names(), "null");
            } else {
                self.matches += 1;
            }
            if let Some(checks) = &node.checks {
                self.check_enum(ValueRef::Value(value), &checks.enum_values, path);
            }
            return;
        }
        self.check_non_null(ValueRef::Value(value), node, path, old_value);
    }

    fn check_non_null(
        &mut self,
        value: ValueRef<'_>,
        node: &Node,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        if self.budget.charge(STEPS_PER_VALUE).is_err() {
            return;
        }
        if !node.types.is_empty() || node.format.is_some() {
            self.check_type(value, node, path);
            self.matches += 1;
        }
        let checks = node.checks.as_deref();
        if let Some(checks) = checks {
            self.check_junctors(value, checks, path, old_value);
        }
        // kube-openapi counts one match for the junctors' result and one for running them.
        self.matches += 2;
        match value {
            ValueRef::Value(Value::String(text)) => {
                if let Some(checks) = checks {
                    self.check_string(text, checks, path);
                }
                self.matches += 1;
                if let Some(format) = &node.format {
                    let _ = self.budget.charge(text.len() as u64);
                    if !format.is_valid(text) {
                        let detail = format!("must be of type {}: {}", format.name, quote(text));
                        self.fail(
                            ErrorType::TypeInvalid,
                            path,
                            BadValue::Value(text.as_str().into()),
                            &detail,
                        );
                    }
                    self.matches += 1;
                }
            }
            ValueRef::Value(number @ Value::Number(_)) => {
                let number = Number::of(number).expect("a JSON number is an integer or a float");
                self.check_number(number, node, path);
                self.matches += 2;
            }
            ValueRef::Value(Value::Array(list)) => {
                self.check_array(list, node, path, old_value);
                self.matches += 2;
            }
            _ => {}
        }
        if let Some(checks) = checks {
            self.check_enum(value, &checks.enum_values, path);
        }
        self.matches += 1;
        if let Some(object) = value.as_object() {
            self.check_object(object, node, path, old_value);
            self.matches += 1;
        }
        self.matches += 1;
    }

    /// Adds a type error, with the actual type as the bad value.
    fn type_error(&mut self, path: &Path<'_>, expected: &str, actual: &str) {
        let text = format!("must be of type {expected}: {}", quote(actual));
        self.fail(ErrorType::TypeInvalid, path, BadValue::Value(actual.into()), &text);
    }

    fn check_type(&mut self, value: ValueRef<'_>, node: &Node, path: &Path<'_>) {
        let (actual, actual_format, is_text_or_list) = match value {
            ValueRef::Object(_) | ValueRef::Value(Value::Object(_)) => (Types::OBJECT, "", false),
            ValueRef::Value(Value::Array(_)) => (Types::ARRAY, "", true),
            ValueRef::Value(Value::String(_)) => (Types::STRING, "", true),
            ValueRef::Value(Value::Bool(_) | Value::Null) => (Types::BOOLEAN, "", false),
            ValueRef::Value(number @ Value::Number(_)) => match Number::of(number) {
                Some(Number::Int(_)) => (Types::INTEGER, "int64", false),
                _ => (Types::NUMBER, "float64", false),
            },
        };
        let float = match value {
            ValueRef::Value(v) if actual == Types::NUMBER => v.as_f64(),
            _ => None,
        };
        let is_whole_float = node.types.has(Types::INTEGER) && float.is_some_and(is_json_integer);
        let int_for_float = actual == Types::INTEGER && node.types.has(Types::NUMBER);
        let fits = node.types.has(actual) || is_whole_float || int_for_float;
        if let Some(format) = &node.format {
            if !is_text_or_list && !fits && actual_format != &*format.name {
                return self.type_error(path, &format.name, actual_format);
            }
            // Like Kubernetes, accept a list where a formatted string is expected.
            if is_text_or_list && !node.types.has(Types::NUMBER) && !node.types.has(Types::INTEGER)
            {
                self.matches += 1;
                return;
            }
        }
        if fits {
            self.matches += 1;
        } else {
            self.type_error(path, &node.types.names(), &actual.names());
        }
    }

    fn check_junctors(
        &mut self,
        value: ValueRef<'_>,
        checks: &Checks,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        let budget = self.budget;
        let run_up_to = |errors_max, node: &Node| {
            let mut validator = Validator { errors_max, ..Validator::new(budget) };
            match value {
                ValueRef::Value(value) => validator.check_value(value, node, path, old_value),
                object @ ValueRef::Object(_) => {
                    validator.check_non_null(object, node, path, old_value)
                }
            }
            validator
        };
        let run = |node: &Node| run_up_to(ERRORS_MAX, node);
        let quoted_path = || quote(&format_path(path));
        if !checks.any_of.is_empty() {
            let (n_valid, best) = check_alternatives(&checks.any_of, &run, true);
            if n_valid == 0 {
                self.fail_without_path(format!(
                    "{} must validate at least one schema (anyOf)",
                    quoted_path()
                ));
            }
            best.into_iter().for_each(|result| self.merge(result));
        }
        if !checks.one_of.is_empty() {
            let (n_valid, best) = check_alternatives(&checks.one_of, &run, false);
            if n_valid != 1 {
                let detail = match n_valid {
                    0 => Cow::Borrowed("Found none valid"),
                    n => format!("Found {n} valid alternatives").into(),
                };
                self.fail_without_path(format!(
                    "{} must validate one and only one schema (oneOf). {detail}",
                    quoted_path()
                ));
            }
            if n_valid < 2 {
                best.into_iter().for_each(|result| self.merge(result));
            }
        }
        if !checks.all_of.is_empty() {
            let mut n_valid = 0;
            for node in &checks.all_of {
                let result = run(node);
                n_valid += usize::from(result.errors.is_empty());
                self.merge(result);
            }
            if n_valid != checks.all_of.len() {
                let detail = if n_valid == 0 { ". None validated" } else { "" };
                self.fail_without_path(format!(
                    "{} must validate all the schemas (allOf){detail}",
                    quoted_path()
                ));
            }
        }
        if checks.not.as_deref().is_some_and(|node| run_up_to(1, node).errors.is_empty()) {
            self.fail_without_path(format!("{} must not validate the schema (not)", quoted_path()));
        }
    }

    /// Checks the length and then the pattern, stopping at the first failure.
    fn check_string(&mut self, text: &str, checks: &Checks, path: &Path<'_>) {
        if self.budget.charge((text.len() / BYTES_PER_STEP) as u64).is_err() {
            return;
        }
        let bad_value = || BadValue::Value(text.into());
        let length = if checks.max_length.is_some() || checks.min_length.is_some() {
            text.chars().count() as i64
        } else {
            0
        };
        if let Some(max) = checks.max_length.filter(|max| length > *max) {
            let name = format_path(path);
            let message = format!("{name} in body should be at most {max} chars long");
            let detail = FieldError::too_long("", usize::try_from(max).unwrap_or(0)).detail;
            self.add(PendingError {
                kind: ErrorType::TooLong,
                name: Some(name),
                bad_value: BadValue::Omit,
                detail: detail.into(),
                message: unprefixed(message.into()),
            });
        } else if let Some(min) = checks.min_length.filter(|min| length < *min) {
            self.fail(
                ErrorType::Invalid,
                path,
                bad_value(),
                &format!("should be at least {min} chars long"),
            );
        } else if let Some(pattern) = &checks.pattern
            && let Ok(false) = pattern.regex.is_match(text, self.budget)
        {
            self.fail(
                ErrorType::Invalid,
                path,
                bad_value(),
                &format!("should match '{}'", pattern.text),
            );
        }
    }

    fn check_array(
        &mut self,
        list: &[Value],
        node: &Node,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        if let Some(items) = &node.items {
            let old = old_value.and_then(OldValue::items);
            for (i, item) in list.iter().enumerate() {
                let old_value = old.as_ref().and_then(|old: &OldItems<'_>| old.find(item));
                self.check_ratcheted(item, items, &path.index(i), old_value);
            }
        }
        let Some(checks) = &node.checks else { return };
        let size = list.len() as i64;
        if let Some(min) = checks.min_items.filter(|min| size < *min) {
            self.fail(
                ErrorType::Invalid,
                path,
                BadValue::Value(size.into()),
                &format!("should have at least {min} items"),
            );
        }
        if let Some(max) = checks.max_items.filter(|max| size > *max) {
            self.too_many(path, list.len(), max, "items");
        }
    }

    fn too_many(&mut self, path: &Path<'_>, actual: usize, max: i64, noun: &str) {
        let name = format_path(path);
        let message = format!("{name} in body should have at most {max} {noun}");
        let FieldError { kind, bad_value, detail, .. } =
            FieldError::too_many("", actual, usize::try_from(max).unwrap_or(0));
        let (detail, message) = (detail.into(), unprefixed(message.into()));
        self.add(PendingError { kind, name: Some(name), bad_value, detail, message });
    }

    pub(super) fn check_object(
        &mut self,
        object: &Object,
        node: &Node,
        path: &Path<'_>,
        old_value: Option<OldValue<'_>>,
    ) {
        let member = |name: &str| old_value.and_then(|old_value| old_value.member(name));
        let checks = node.checks.as_deref();
        let size = object.len() as i64;
        if let Some(min) = checks.and_then(|c| c.min_properties).filter(|min| size < *min) {
            let text = format!("should have at least {min} properties");
            self.fail(ErrorType::Invalid, path, BadValue::Value(size.into()), &text);
        }
        if let Some(max) = checks.and_then(|c| c.max_properties).filter(|max| size > *max) {
            self.too_many(path, object.len(), max, "properties");
        }
        match &node.additional {
            Additional::Forbidden => {
                for key in object.keys().filter(|k| node.property(k).is_none()) {
                    let name = format_path(path);
                    let message = format!("{name}.{key} in body is a forbidden property");
                    let bad_value = BadValue::Value(key.as_str().into());
                    self.add(PendingError::from_message(
                        ErrorType::Invalid,
                        Some(name),
                        bad_value,
                        message,
                    ));
                }
            }
            Additional::Schema(child) => {
                for (key, value) in object {
                    if node.property(key).is_none() {
                        self.check_ratcheted(value, child, &path.child(key), member(key));
                    }
                }
            }
            Additional::None | Additional::Any => {}
        }
        // Iterate over the object, which is usually smaller than its schema.
        for (key, value) in object {
            if let Some(child) = node.property(key) {
                self.check_ratcheted(value, child, &path.child(key), member(key));
            }
        }
        let Some(checks) = checks else { return };
        let _ = self.budget.charge(checks.required.len() as u64);
        for key in checks.required.iter().filter(|k| !object.contains_key(&***k)) {
            if self.should_stop() {
                break;
            }
            let name = format_path(&path.child(key));
            let message = format!("{name} in body is required");
            self.add(PendingError {
                kind: ErrorType::Required,
                name: Some(name),
                bad_value: BadValue::Omit,
                detail: Arc::default(),
                message: unprefixed(message.into()),
            });
        }
    }

    fn check_enum(&mut self, value: ValueRef<'_>, enum_values: &EnumValues, path: &Path<'_>) {
        if enum_values.list.is_empty() {
            return;
        }
        if enum_values.contains(value, self.budget) != Ok(false) {
            return;
        }
        let name = format_path(path);
        let messages = enum_values.messages();
        self.add(PendingError {
            kind: ErrorType::NotSupported,
            bad_value: BadValue::Value(value.to_value()),
            detail: messages.detail.clone(),
            message: (format!("{name} in body "), messages.message.clone()),
            name: Some(name),
        });
    }
}

/// Returns a deduplication key with an empty prefix.
fn unprefixed(message: Arc<str>) -> (String, Arc<str>) {
    (String::new(), message)
}

/// Returns the number of valid alternatives and the result to report, which is the first valid one
/// or else the one that passed the most checks.
fn check_alternatives<'b>(
    nodes: &[Node],
    run: &dyn Fn(&Node) -> Validator<'b>,
    stop_at_first: bool,
) -> (usize, Option<Validator<'b>>) {
    let mut n_valid = 0;
    let mut best: Option<Validator<'b>> = None;
    for node in nodes {
        let result = run(node);
        if result.errors.is_empty() {
            n_valid += 1;
            if n_valid == 1 {
                best = Some(result);
            }
            if stop_at_first {
                break;
            }
        } else if n_valid == 0 && best.as_ref().is_none_or(|s| result.matches > s.matches) {
            best = Some(result);
        }
    }
    (n_valid, best)
}

/// Formats a path like kube-openapi, where the root is an empty string.
fn format_path(path: &Path<'_>) -> String {
    if matches!(path, Path::Root) { String::new() } else { path.to_string() }
}
