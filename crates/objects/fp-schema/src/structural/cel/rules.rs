//! Evaluates `x-kubernetes-validations` rules with the same messages, cost budget and old-value
//! correlation as Kubernetes (`apiextensions/apiserver/schema/cel/validation.go`).

mod ratchet;

use std::borrow::Cow;
use std::time::{Duration, Instant};

use fp_cel::decl::DeclKind;
use fp_cel::limits::{COST_BUDGET, Limits};
use fp_cel::value::{Map, read};
use fp_cel::{Decl, EvalError, Program, Val};
use fp_go::Budget;
use fp_go::regexp::Patterns;
use fp_object::field::{BadValue, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use self::ratchet::{Comparison, OldListIndex};
use crate::structural::node::{Node, Rule, RuleSet};
use crate::structural::types::Types;

/// Ends work that the budgets fail to count. They normally stop a rule within a second.
const TIME_MAX: Duration = Duration::from_secs(20);

/// The maximum length of a `messageExpression` result, in bytes.
const MESSAGE_BYTES_MAX: usize = 5 * 1024;
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// Signals that no further rules should be evaluated.
struct StopEvaluation;

struct Runner<'e> {
    errors: &'e mut Vec<FieldError>,
    /// Rule violations in values that the update did not change.
    warnings: &'e mut Vec<FieldError>,
    cost_left: u64,
    patterns: Patterns,
    deadline: Instant,
}

/// Evaluates all rules and appends violations to `errors`, or to `warnings` if ratcheting allows
/// them.
///
/// `errors` must already contain the schema validation errors, because some of them prevent rules
/// from running.
pub fn validate(
    object: &Object,
    old: Option<&Object>,
    root: &Node,
    budget: &Budget,
    errors: &mut Vec<FieldError>,
    warnings: &mut Vec<FieldError>,
) {
    let blocking = |e: &FieldError| {
        use ErrorType::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        matches!(e.kind, NotSupported | Required | TooLong | TooMany | TypeInvalid)
    };
    if errors.iter().any(blocking) {
        let detail = "some validation rules were not checked because the object was invalid; \
                   correct the existing errors to complete validation";
        errors.push(FieldError::invalid(Path::Root, Value::Null, detail));
        return;
    }
    let mut runner = Runner {
        errors,
        warnings,
        cost_left: COST_BUDGET,
        patterns: Patterns::new(budget),
        deadline: Instant::now() + TIME_MAX,
    };
    let comparison = Comparison::for_root(object, old, root);
    let _ = runner.visit_root(object, old, root, &comparison);
}

/// Converts an object to a CEL value of the declared type.
fn object_val<'a>(object: &'a Object, decl: &'a Decl) -> Result<Val<'a>, EvalError> {
    match &decl.kind {
        DeclKind::Object(decl) => Ok(Val::Map(Map::Object { members: object, decl })),
        DeclKind::Map(decl) => Ok(Val::Map(Map::Stored { members: object, decl })),
        _ => Err(EvalError::no_such_overload()),
    }
}

impl Runner<'_> {
    fn visit_root(
        &mut self,
        object: &Object,
        old: Option<&Object>,
        root: &Node,
        comparison: &Comparison<'_>,
    ) -> Result<(), StopEvaluation> {
        if let Some(set) = &root.rules {
            let subject = Subject { node: root, path: &Path::Root, value: None, comparison };
            match &set.decl {
                None => self.report_missing_decl(&subject),
                Some(decl) => {
                    let val = object_val(object, decl);
                    let old = old.map(|old| object_val(old, decl));
                    self.run_rules(set, val, old, &subject)?;
                }
            }
        }
        self.visit_members(object, old, root, &Path::Root, comparison)
    }

    fn visit_value(
        &mut self,
        value: &Value,
        old: Option<&Value>,
        node: &Node,
        path: &Path<'_>,
        comparison: &Comparison<'_>,
    ) -> Result<(), StopEvaluation> {
        if !node.has_rules || value.is_null() {
            return Ok(());
        }
        // Treat a null old value as missing.
        let old = old.filter(|o| !o.is_null());
        if let Some(set) = &node.rules {
            let subject = Subject { node, path, value: Some(value), comparison };
            match &set.decl {
                None => self.report_missing_decl(&subject),
                Some(decl) => {
                    let old = old.map(|old| read(old, decl));
                    self.run_rules(set, read(value, decl), old, &subject)?;
                }
            }
        }
        match value {
            Value::Array(list) => {
                let Some(items) = &node.items else { return Ok(()) };
                let before = OldListIndex::build(old.and_then(Value::as_array), &node.list);
                for (i, item) in list.iter().enumerate() {
                    let before = before.find(item);
                    let comparison = comparison.child(item, before, items);
                    self.visit_value(item, before, items, &path.index(i), &comparison)?;
                }
                Ok(())
            }
            Value::Object(map) => {
                self.visit_members(map, old.and_then(Value::as_object), node, path, comparison)
            }
            _ => Ok(()),
        }
    }

    fn visit_members(
        &mut self,
        map: &Object,
        old: Option<&Object>,
        node: &Node,
        path: &Path<'_>,
        comparison: &Comparison<'_>,
    ) -> Result<(), StopEvaluation> {
        let before = |key: &str| old.and_then(|o| o.get(key));
        if let Some(child) = node.additional.schema().filter(|child| child.has_rules) {
            for (key, item) in map {
                let comparison = comparison.child(item, before(key), child);
                self.visit_value(item, before(key), child, &path.key(key), &comparison)?;
            }
        }
        for (key, item) in map {
            if let Some(child) = node.property(key).filter(|child| child.has_rules) {
                let comparison = comparison.child(item, before(key), child);
                self.visit_value(item, before(key), child, &path.child(key), &comparison)?;
            }
        }
        Ok(())
    }

    fn report_missing_decl(&mut self, subject: &Subject<'_>) {
        let detail = "rule compiler initialization error: failed to convert to declType for CEL \
                   validation rules";
        self.errors.push(subject.invalid(detail));
    }

    fn run_rules<'a>(
        &mut self,
        set: &'a RuleSet,
        val: Result<Val<'a>, EvalError>,
        old: Option<Result<Val<'a>, EvalError>>,
        subject: &Subject<'_>,
    ) -> Result<(), StopEvaluation> {
        for rule in &set.list {
            if self.cost_left == 0 {
                self.errors.push(subject.invalid(OUT_OF_BUDGET));
                return Err(StopEvaluation);
            }
            let program = match &rule.program {
                None => continue,
                Some(Err(detail)) => {
                    self.errors.push(subject.invalid(format!("rule compile error: {detail}")));
                    continue;
                }
                Some(Ok(program)) => program,
            };
            if rule.uses_old_self() && old.is_none() && !rule.optional_old_self {
                continue;
            }
            let old = match (&old, rule.optional_old_self) {
                (None, _) => Ok(Val::Optional(None)),
                (Some(old), true) => old.clone().map(Val::some),
                (Some(old), false) => old.clone(),
            };
            let values = val.clone().and_then(|val| Ok([val, old?]));
            let (out, cost) = match &values {
                Ok(values) => self.eval(program, values),
                Err(error) => (Err(error.clone()), 1),
            };
            if cost > self.cost_left {
                self.errors.push(subject.invalid(OUT_OF_BUDGET));
                return Err(StopEvaluation);
            }
            self.cost_left -= cost;
            let result = match out {
                Ok(result) => result,
                Err(error) => {
                    self.report_eval_error(rule, &error, subject)?;
                    continue;
                }
            };
            if let (Val::Bool(false), Ok(values)) = (result, &values) {
                self.report_violation(rule, values, subject)?;
            }
        }
        Ok(())
    }

    fn eval<'a>(
        &self,
        program: &'a Program,
        values: &'a [Val<'a>; 2],
    ) -> (Result<Val<'a>, EvalError>, u64) {
        program.eval(
            values,
            &Limits { deadline: Some(self.deadline), ..Limits::per_call(&self.patterns) },
        )
    }

    /// Reports a rule that could not be evaluated.
    fn report_eval_error(
        &mut self,
        rule: &Rule,
        error: &EvalError,
        subject: &Subject<'_>,
    ) -> Result<(), StopEvaluation> {
        let label = rule_label(rule);
        let detail = match error {
            EvalError::CostLimit => format!(
                "'{error}': no further validation rules will be run due to call cost exceeds limit \
                 for rule: {label}"
            ),
            EvalError::Value(text) if text.starts_with("no such overload") => format!(
                "'{error}': call arguments did not match a supported operator, function or macro \
                 signature for rule: {label}"
            ),
            _ => format!("{error} evaluating rule: {label}"),
        };
        self.errors.push(subject.invalid(detail));
        if error.is_fatal() { Err(StopEvaluation) } else { Ok(()) }
    }

    /// Reports a rule that evaluated to false. This is only a warning if the value is unchanged and
    /// the rule does not use `oldSelf`.
    fn report_violation<'a>(
        &mut self,
        rule: &'a Rule,
        values: &'a [Val<'a>; 2],
        subject: &Subject<'_>,
    ) -> Result<(), StopEvaluation> {
        let field_path = match (&*rule.field_path, subject.path) {
            ("", _) => subject.path.to_string(),
            (field, Path::Root) => field.to_owned(),
            (field, _) => format!("{}.{field}", subject.path),
        };
        let (error, outcome) = match self.message(rule, values) {
            Ok(detail) => (violation_error(rule, field_path, detail.into_owned(), subject), Ok(())),
            Err(detail) => {
                let bad_value = BadValue::Value(subject.type_name().into());
                let kind = ErrorType::Invalid;
                (FieldError { kind, field: field_path, bad_value, detail }, Err(StopEvaluation))
            }
        };
        let is_ratcheted = !rule.uses_old_self() && subject.comparison.is_unchanged();
        if is_ratcheted {
            self.warnings.push(error)
        } else {
            self.errors.push(error)
        }
        outcome
    }

    /// Returns the message for a violated rule. An error stops validation.
    fn message<'a>(
        &mut self,
        rule: &'a Rule,
        values: &'a [Val<'a>; 2],
    ) -> Result<Cow<'a, str>, String> {
        let default = || match &*rule.message {
            "" => Cow::Owned(format!("failed rule: {}", rule.text)),
            message => Cow::Borrowed(message),
        };
        let Some(Ok(program)) = &rule.message_program else { return Ok(default()) };
        let (out, cost) = self.eval(program, values);
        if cost > self.cost_left {
            return Err("messageExpression evaluation failed due to running out of cost budget, \
                        no further validation rules will be run"
                .into());
        }
        let text = match out {
            Err(EvalError::CostLimit) => {
                let shown = fp_go::quote(&rule.message_expression);
                return Err(format!(
                    "no further validation rules will be run due to call cost exceeds limit for \
                     messageExpression: {shown}"
                ));
            }
            Ok(Val::String(text)) => text.trim().to_owned(),
            _ => String::new(),
        };
        self.cost_left -= cost;
        let usable = !text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n');
        Ok(if usable { Cow::Owned(text) } else { default() })
    }
}

/// Returns the text that identifies a rule in evaluation errors.
fn rule_label(rule: &Rule) -> &str {
    if rule.message.is_empty() { &rule.text } else { &rule.message }
}

/// The value that a node's rules are evaluated on, with its schema and path.
struct Subject<'s> {
    node: &'s Node,
    path: &'s Path<'s>,
    /// The value to show in errors. `None` at the root.
    value: Option<&'s Value>,
    comparison: &'s Comparison<'s>,
}

impl Subject<'_> {
    fn type_name(&self) -> String {
        let names = self.node.types.names();
        if names.contains(',') { String::new() } else { names }
    }

    fn invalid(&self, detail: impl Into<String>) -> FieldError {
        FieldError::invalid(self.path, self.type_name(), detail)
    }
}

fn violation_error(
    rule: &Rule,
    field: String,
    detail: String,
    subject: &Subject<'_>,
) -> FieldError {
    let types = subject.node.types;
    let bad_value = match subject.value {
        Some(value) if types != Types::OBJECT && types != Types::ARRAY => {
            BadValue::Value(value.clone())
        }
        _ => BadValue::Omit,
    };
    match rule.reason.as_deref() {
        Some("FieldValueForbidden") => FieldError::forbidden(field, detail),
        Some("FieldValueRequired") => FieldError::required(field, detail),
        Some("FieldValueDuplicate") => {
            FieldError { kind: ErrorType::Duplicate, field, bad_value, detail: String::new() }
        }
        _ => FieldError { kind: ErrorType::Invalid, field, bad_value, detail },
    }
}
