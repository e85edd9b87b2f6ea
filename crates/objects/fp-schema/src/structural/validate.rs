//! The value validations of a schema, as kube-openapi's validator does them: the same errors in the
//! same words and order (`kube-openapi/pkg/validation/validate`), where Go walks a map in the order
//! of its keys.
//!
//! Under `anyOf` and `oneOf` the errors of the alternative that matched most checks are shown, so
//! checks are counted exactly as there.
//!
//! On update what is wrong with a value that is as it was is passed over: a schema that has become
//! stricter binds changes only (apiextensions `validation/ratcheting.go`).

pub(crate) mod choices;
pub(crate) mod correlate;
pub(crate) mod format;
pub(crate) mod lists;
mod number;

use std::borrow::Cow;
use std::sync::Arc;

use fp_go::{Budget, quote};
use fp_object::field::{Bad, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use self::choices::Choices;
use self::correlate::{Before, Items};
use super::node::{Additional, Checks, Node};
use super::types::Types;
pub use super::value::same;
use super::value::{Number, ValueRef, is_json_integer};

pub fn validate(
    object: &Object,
    old: Option<&Object>,
    root: &Node,
    budget: &Budget,
) -> Vec<FieldError> {
    let mut found = Found::new(budget);
    let before = old.map(|old| Before::root(old, root));
    found.object_value(ValueRef::Object(object), root, &Path::Root, before);
    found.finish(None)
}

/// Validates a part of an object; the errors are located below `prefix`.
pub fn validate_at(
    prefix: &str,
    value: &Value,
    before: Option<Before<'_>>,
    node: &Node,
    budget: &Budget,
) -> Vec<FieldError> {
    let mut found = Found::new(budget);
    found.ratcheted(value, node, &Path::Root, before);
    found.finish(Some(prefix))
}

/// An error before its path is settled. `name` is the validator's path; composite errors have none.
struct Raw {
    kind: ErrorType,
    name: Option<String>,
    bad: Bad,
    /// The field error's detail.
    detail: Arc<str>,
    /// What makes two errors the same: where and what.
    message: (String, Arc<str>),
}

impl Raw {
    /// An error whose detail is its message.
    fn told(kind: ErrorType, name: Option<String>, bad: Bad, message: String) -> Self {
        let message: Arc<str> = message.into();
        Self { kind, name, bad, detail: message.clone(), message: whole(message) }
    }

    fn located(self, prefix: Option<&str>) -> FieldError {
        let field = match (prefix, self.name.filter(|n| !n.is_empty())) {
            (None, None) => "<nil>".to_owned(),
            (None, Some(name)) => name,
            (Some(prefix), None) => prefix.to_owned(),
            (Some(prefix), Some(name)) => format!("{prefix}.{name}"),
        };
        FieldError { kind: self.kind, field, bad: self.bad, detail: self.detail.to_string() }
    }
}

/// How many errors are reported, and how many bytes of them before the last one. An object can have
/// an error for each value, and each error can name every value of a long enumeration.
const ERRORS_MAX: usize = 1000;
const ERROR_BYTES_MAX: usize = 64 << 10;
/// Checking a value, apart from its pattern and its `enum`.
const STEPS_OF_VALUE: u64 = 10;
/// Making an error.
const STEPS_OF_ERROR: u64 = 50;
/// So many bytes of a text are read or copied in one step.
const BYTES_PER_STEP: usize = 32;

/// Errors and the number of checks that were made.
struct Found<'b> {
    errors: Vec<Raw>,
    n_bytes: usize,
    matches: u32,
    errors_max: usize,
    budget: &'b Budget,
}

impl<'b> Found<'b> {
    fn new(budget: &'b Budget) -> Self {
        Self { errors: Vec::new(), n_bytes: 0, matches: 0, errors_max: ERRORS_MAX, budget }
    }

    /// The errors. What was not checked because the budget is spent is one, too.
    fn finish(self, prefix: Option<&str>) -> Vec<FieldError> {
        let mut errors: Vec<_> = self.errors.into_iter().map(|e| e.located(prefix)).collect();
        if self.budget.is_spent() {
            let why = "takes too much work to validate: use fewer values, or a simpler schema";
            errors.push(FieldError::invalid(Path::Root, "", why));
        }
        errors
    }

    /// Whether to stop.
    fn is_full(&self) -> bool {
        self.errors.len() >= self.errors_max
            || self.n_bytes >= ERROR_BYTES_MAX
            || self.budget.is_spent()
    }

    fn add(&mut self, raw: Raw) {
        // It is compared with all others.
        let _ = self.budget.take(STEPS_OF_ERROR + 2 * self.errors.len() as u64);
        if !self.is_full() && !self.errors.iter().any(|e| e.message == raw.message) {
            self.n_bytes += raw.message.0.len() + raw.message.1.len();
            self.errors.push(raw);
        }
    }

    fn merge(&mut self, other: Self) {
        self.matches += other.matches;
        other.errors.into_iter().for_each(|e| self.add(e));
    }

    /// An error whose detail is its message: `spec.x in body should ...`.
    fn fail(&mut self, kind: ErrorType, path: &Path<'_>, bad: Bad, text: &str) {
        let name = shown(path);
        let message = format!("{name} in body {text}");
        self.add(Raw::told(kind, Some(name), bad, message));
    }

    /// An error without a place of its own: the path is in its text.
    fn plain(&mut self, message: String) {
        self.add(Raw::told(ErrorType::Invalid, None, Bad::Value("".into()), message));
    }

    /// Validates a value, whose errors count only if it is not what it was.
    fn ratcheted(
        &mut self,
        value: &Value,
        node: &Node,
        path: &Path<'_>,
        before: Option<Before<'_>>,
    ) {
        if self.is_full() {
            return;
        }
        let Some(old) = before else { return self.value(value, node, path, None) };
        let mut found = Found::new(self.budget);
        found.value(value, node, path, before);
        if !found.errors.is_empty() && old.equals(value) {
            found.errors.clear();
        }
        self.merge(found);
    }

    pub(super) fn value(
        &mut self,
        value: &Value,
        node: &Node,
        path: &Path<'_>,
        before: Option<Before<'_>>,
    ) {
        if value.is_null() {
            if !node.types.is_empty() && !node.nullable {
                self.type_error(path, &node.types.names(), "null");
            } else {
                self.matches += 1;
            }
            if let Some(checks) = &node.checks {
                self.choices(ValueRef::Value(value), &checks.choices, path);
            }
            return;
        }
        self.object_value(ValueRef::Value(value), node, path, before);
    }

    fn object_value(
        &mut self,
        value: ValueRef<'_>,
        node: &Node,
        path: &Path<'_>,
        before: Option<Before<'_>>,
    ) {
        if self.budget.take(STEPS_OF_VALUE).is_err() {
            return;
        }
        if !node.types.is_empty() || node.format.is_some() {
            self.types(value, node, path);
            self.matches += 1;
        }
        let checks = node.checks.as_deref();
        if let Some(checks) = checks {
            self.junctors(value, checks, path, before);
        }
        // One for the junctors' own result, one for having run them.
        self.matches += 2;
        match value {
            ValueRef::Value(Value::String(text)) => {
                if let Some(checks) = checks {
                    self.string(text, checks, path);
                }
                self.matches += 1;
                if let Some(format) = &node.format {
                    let _ = self.budget.take(text.len() as u64);
                    if !format.holds(text) {
                        let why = format!("must be of type {}: {}", format.name, quote(text));
                        self.fail(
                            ErrorType::TypeInvalid,
                            path,
                            Bad::Value(text.as_str().into()),
                            &why,
                        );
                    }
                    self.matches += 1;
                }
            }
            ValueRef::Value(number @ Value::Number(_)) => {
                let number = Number::of(number).expect("a JSON number is an integer or a float");
                self.number(number, node, path);
                self.matches += 2;
            }
            ValueRef::Value(Value::Array(list)) => {
                self.array(list, node, path, before);
                self.matches += 2;
            }
            _ => {}
        }
        if let Some(checks) = checks {
            self.choices(value, &checks.choices, path);
        }
        self.matches += 1;
        if let Some(object) = value.object() {
            self.object(object, node, path, before);
            self.matches += 1;
        }
        self.matches += 1;
    }

    /// The bad value of a type error is the type that was found.
    fn type_error(&mut self, path: &Path<'_>, wanted: &str, found: &str) {
        let text = format!("must be of type {wanted}: {}", quote(found));
        self.fail(ErrorType::TypeInvalid, path, Bad::Value(found.into()), &text);
    }

    fn types(&mut self, value: ValueRef<'_>, node: &Node, path: &Path<'_>) {
        let (found, found_format, is_text_or_list) = match value {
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
            ValueRef::Value(v) if found == Types::NUMBER => v.as_f64(),
            _ => None,
        };
        let whole = node.types.has(Types::INTEGER) && float.is_some_and(is_json_integer);
        let int_for_float = found == Types::INTEGER && node.types.has(Types::NUMBER);
        let fits = node.types.has(found) || whole || int_for_float;
        if let Some(format) = &node.format {
            if !is_text_or_list && !fits && found_format != &*format.name {
                return self.type_error(path, &format.name, found_format);
            }
            // A list passes where a formatted string is asked for, as in Kubernetes.
            if is_text_or_list && !node.types.has(Types::NUMBER) && !node.types.has(Types::INTEGER)
            {
                self.matches += 1;
                return;
            }
        }
        if fits {
            self.matches += 1;
        } else {
            self.type_error(path, &node.types.names(), &found.names());
        }
    }

    fn junctors(
        &mut self,
        value: ValueRef<'_>,
        checks: &Checks,
        path: &Path<'_>,
        before: Option<Before<'_>>,
    ) {
        let budget = self.budget;
        let run_up_to = |errors_max, node: &Node| {
            let mut found = Found { errors_max, ..Found::new(budget) };
            match value {
                ValueRef::Value(value) => found.value(value, node, path, before),
                object @ ValueRef::Object(_) => found.object_value(object, node, path, before),
            }
            found
        };
        let run = |node: &Node| run_up_to(ERRORS_MAX, node);
        let named = || quote(&shown(path));
        if !checks.any_of.is_empty() {
            let (good, best) = alternatives(&checks.any_of, &run, true);
            if good == 0 {
                self.plain(format!("{} must validate at least one schema (anyOf)", named()));
            }
            best.into_iter().for_each(|found| self.merge(found));
        }
        if !checks.one_of.is_empty() {
            let (good, best) = alternatives(&checks.one_of, &run, false);
            if good != 1 {
                let why = match good {
                    0 => Cow::Borrowed("Found none valid"),
                    n => format!("Found {n} valid alternatives").into(),
                };
                self.plain(format!(
                    "{} must validate one and only one schema (oneOf). {why}",
                    named()
                ));
            }
            if good < 2 {
                best.into_iter().for_each(|found| self.merge(found));
            }
        }
        if !checks.all_of.is_empty() {
            let mut good = 0;
            for node in &checks.all_of {
                let found = run(node);
                good += usize::from(found.errors.is_empty());
                self.merge(found);
            }
            if good != checks.all_of.len() {
                let why = if good == 0 { ". None validated" } else { "" };
                self.plain(format!("{} must validate all the schemas (allOf){why}", named()));
            }
        }
        if checks.not.as_deref().is_some_and(|node| run_up_to(1, node).errors.is_empty()) {
            self.plain(format!("{} must not validate the schema (not)", named()));
        }
    }

    /// The first failure ends it: length, then pattern.
    fn string(&mut self, text: &str, checks: &Checks, path: &Path<'_>) {
        if self.budget.take((text.len() / BYTES_PER_STEP) as u64).is_err() {
            return;
        }
        let bad = || Bad::Value(text.into());
        let length = if checks.max_length.is_some() || checks.min_length.is_some() {
            text.chars().count() as i64
        } else {
            0
        };
        if let Some(max) = checks.max_length.filter(|max| length > *max) {
            let name = shown(path);
            let message = format!("{name} in body should be at most {max} chars long");
            let detail = FieldError::too_long("", usize::try_from(max).unwrap_or(0)).detail;
            self.add(Raw {
                kind: ErrorType::TooLong,
                name: Some(name),
                bad: Bad::Omit,
                detail: detail.into(),
                message: whole(message.into()),
            });
        } else if let Some(min) = checks.min_length.filter(|min| length < *min) {
            self.fail(
                ErrorType::Invalid,
                path,
                bad(),
                &format!("should be at least {min} chars long"),
            );
        } else if let Some(pattern) = &checks.pattern
            && let Ok(false) = pattern.regex.is_match(text, self.budget)
        {
            self.fail(ErrorType::Invalid, path, bad(), &format!("should match '{}'", pattern.text));
        }
    }

    fn array(&mut self, list: &[Value], node: &Node, path: &Path<'_>, before: Option<Before<'_>>) {
        if let Some(items) = &node.items {
            let old = before.and_then(Before::items);
            for (i, item) in list.iter().enumerate() {
                let before = old.as_ref().and_then(|old: &Items<'_>| old.before(item));
                self.ratcheted(item, items, &path.index(i), before);
            }
        }
        let Some(checks) = &node.checks else { return };
        let size = list.len() as i64;
        if let Some(min) = checks.min_items.filter(|min| size < *min) {
            self.fail(
                ErrorType::Invalid,
                path,
                Bad::Value(size.into()),
                &format!("should have at least {min} items"),
            );
        }
        if let Some(max) = checks.max_items.filter(|max| size > *max) {
            self.too_many(path, list.len(), max, "items");
        }
    }

    fn too_many(&mut self, path: &Path<'_>, actual: usize, max: i64, what: &str) {
        let name = shown(path);
        let message = format!("{name} in body should have at most {max} {what}");
        let FieldError { kind, bad, detail, .. } =
            FieldError::too_many("", actual, usize::try_from(max).unwrap_or(0));
        let (detail, message) = (detail.into(), whole(message.into()));
        self.add(Raw { kind, name: Some(name), bad, detail, message });
    }

    pub(super) fn object(
        &mut self,
        object: &Object,
        node: &Node,
        path: &Path<'_>,
        before: Option<Before<'_>>,
    ) {
        let member = |name: &str| before.and_then(|before| before.member(name));
        let checks = node.checks.as_deref();
        let size = object.len() as i64;
        if let Some(min) = checks.and_then(|c| c.min_properties).filter(|min| size < *min) {
            let text = format!("should have at least {min} properties");
            self.fail(ErrorType::Invalid, path, Bad::Value(size.into()), &text);
        }
        if let Some(max) = checks.and_then(|c| c.max_properties).filter(|max| size > *max) {
            self.too_many(path, object.len(), max, "properties");
        }
        match &node.additional {
            Additional::Forbidden => {
                for key in object.keys().filter(|k| node.property(k).is_none()) {
                    let name = shown(path);
                    let message = format!("{name}.{key} in body is a forbidden property");
                    let bad = Bad::Value(key.as_str().into());
                    self.add(Raw::told(ErrorType::Invalid, Some(name), bad, message));
                }
            }
            Additional::Schema(child) => {
                for (key, value) in object {
                    if node.property(key).is_none() {
                        self.ratcheted(value, child, &path.child(key), member(key));
                    }
                }
            }
            Additional::None | Additional::Any => {}
        }
        // Walk the shorter side: objects are usually smaller than their schemas.
        for (key, value) in object {
            if let Some(child) = node.property(key) {
                self.ratcheted(value, child, &path.child(key), member(key));
            }
        }
        let Some(checks) = checks else { return };
        let _ = self.budget.take(checks.required.len() as u64);
        for key in checks.required.iter().filter(|k| !object.contains_key(&***k)) {
            if self.is_full() {
                break;
            }
            let name = shown(&path.child(key));
            let message = format!("{name} in body is required");
            self.add(Raw {
                kind: ErrorType::Required,
                name: Some(name),
                bad: Bad::Omit,
                detail: Arc::default(),
                message: whole(message.into()),
            });
        }
    }

    /// `enum`
    fn choices(&mut self, value: ValueRef<'_>, choices: &Choices, path: &Path<'_>) {
        if choices.list.is_empty() {
            return;
        }
        if choices.has(value, self.budget) != Ok(false) {
            return;
        }
        let name = shown(path);
        let shown = choices.shown();
        self.add(Raw {
            kind: ErrorType::NotSupported,
            bad: Bad::Value(value.to_value()),
            detail: shown.detail.clone(),
            message: (format!("{name} in body "), shown.message.clone()),
            name: Some(name),
        });
    }
}

/// A message of one part.
fn whole(message: Arc<str>) -> (String, Arc<str>) {
    (String::new(), message)
}

/// How many alternatives hold, and what is to be shown: the first that holds, or else the one with
/// the most checks. `any` stops at the first that holds.
fn alternatives<'b>(
    nodes: &[Node],
    run: &dyn Fn(&Node) -> Found<'b>,
    any: bool,
) -> (usize, Option<Found<'b>>) {
    let mut good = 0;
    let mut shown: Option<Found<'b>> = None;
    for node in nodes {
        let found = run(node);
        if found.errors.is_empty() {
            good += 1;
            if good == 1 {
                shown = Some(found);
            }
            if any {
                break;
            }
        } else if good == 0 && shown.as_ref().is_none_or(|s| found.matches > s.matches) {
            shown = Some(found);
        }
    }
    (good, shown)
}

/// The validator's path: empty at the root.
fn shown(path: &Path<'_>) -> String {
    if matches!(path, Path::Root) { String::new() } else { path.to_string() }
}
