//! Runs the rules of `x-kubernetes-validations` with Kubernetes' words, budget and correlation of
//! old values (`apiextensions/apiserver/schema/cel/validation.go`).

mod ratchet;

use std::borrow::Cow;

use fp_cel::decl::Kind;
use fp_cel::limits::{COST_BUDGET, Limits};
use fp_cel::value::{Map, read};
use fp_cel::{Decl, EvalError, Program, Val};
use fp_go::Budget;
use fp_go::regexp::Patterns;
use fp_object::field::{Bad, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use self::ratchet::{Old, Same};
use crate::structural::node::{Node, Rule, RuleSet};
use crate::structural::types::Types;

/// The longest text that `messageExpression` may give, in bytes.
const MESSAGE_BYTES_MAX: usize = 5 * 1024;
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// No further rule is run.
struct Spent;

struct Runner<'e> {
    errors: &'e mut Vec<FieldError>,
    /// Broken rules over what the update leaves as it was.
    kept: &'e mut Vec<FieldError>,
    left: u64,
    patterns: Patterns,
}

/// `errors` holds what the schema itself found: some of it forbids to run rules at all.
/// `kept` gets the broken rules that an update may leave broken.
pub fn validate(
    object: &Object,
    old: Option<&Object>,
    root: &Node,
    budget: &Budget,
    errors: &mut Vec<FieldError>,
    kept: &mut Vec<FieldError>,
) {
    let blocking = |e: &FieldError| {
        use ErrorType::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        matches!(e.kind, NotSupported | Required | TooLong | TooMany | TypeInvalid)
    };
    if errors.iter().any(blocking) {
        let why = "some validation rules were not checked because the object was invalid; \
                   correct the existing errors to complete validation";
        errors.push(FieldError::invalid(Path::Root, Value::Null, why));
        return;
    }
    let mut runner = Runner { errors, kept, left: COST_BUDGET, patterns: Patterns::new(budget) };
    let same = Same::of_objects(object, old, root);
    let _ = runner.root(object, old, root, &same);
}

/// The value of an object as its declaration reads it.
fn object_val<'a>(object: &'a Object, decl: &'a Decl) -> Result<Val<'a>, EvalError> {
    match &decl.kind {
        Kind::Object(decl) => Ok(Val::Map(Map::Object { members: object, decl })),
        Kind::Map(decl) => Ok(Val::Map(Map::Stored { members: object, decl })),
        _ => Err(EvalError::no_such_overload()),
    }
}

impl Runner<'_> {
    fn root(
        &mut self,
        object: &Object,
        old: Option<&Object>,
        root: &Node,
        same: &Same<'_>,
    ) -> Result<(), Spent> {
        if let Some(set) = &root.rules {
            let subject = Subject { node: root, path: &Path::Root, shown: None, same };
            match &set.decl {
                None => self.unseen(&subject),
                Some(decl) => {
                    let val = object_val(object, decl);
                    let old = old.map(|old| object_val(old, decl));
                    self.rules(set, val, old, &subject)?;
                }
            }
        }
        self.members(object, old, root, &Path::Root, same)
    }

    fn walk(
        &mut self,
        value: &Value,
        old: Option<&Value>,
        node: &Node,
        path: &Path<'_>,
        same: &Same<'_>,
    ) -> Result<(), Spent> {
        if !node.has_rules || value.is_null() {
            return Ok(());
        }
        // A null old value is as good as none.
        let old = old.filter(|o| !o.is_null());
        if let Some(set) = &node.rules {
            let subject = Subject { node, path, shown: Some(value), same };
            match &set.decl {
                None => self.unseen(&subject),
                Some(decl) => {
                    let old = old.map(|old| read(old, decl));
                    self.rules(set, read(value, decl), old, &subject)?;
                }
            }
        }
        match value {
            Value::Array(list) => {
                let Some(items) = &node.items else { return Ok(()) };
                let before = Old::of(old.and_then(Value::as_array), &node.list);
                for (i, item) in list.iter().enumerate() {
                    let before = before.find(item);
                    let same = same.child(item, before, items);
                    self.walk(item, before, items, &path.index(i), &same)?;
                }
                Ok(())
            }
            Value::Object(map) => {
                self.members(map, old.and_then(Value::as_object), node, path, same)
            }
            _ => Ok(()),
        }
    }

    fn members(
        &mut self,
        map: &Object,
        old: Option<&Object>,
        node: &Node,
        path: &Path<'_>,
        same: &Same<'_>,
    ) -> Result<(), Spent> {
        let before = |key: &str| old.and_then(|o| o.get(key));
        if let Some(child) = node.additional.schema().filter(|child| child.has_rules) {
            for (key, item) in map {
                let same = same.child(item, before(key), child);
                self.walk(item, before(key), child, &path.key(key), &same)?;
            }
        }
        for (key, item) in map {
            if let Some(child) = node.property(key).filter(|child| child.has_rules) {
                let same = same.child(item, before(key), child);
                self.walk(item, before(key), child, &path.child(key), &same)?;
            }
        }
        Ok(())
    }

    fn unseen(&mut self, subject: &Subject<'_>) {
        let why = "rule compiler initialization error: failed to convert to declType for CEL \
                   validation rules";
        self.errors.push(subject.invalid(why));
    }

    fn rules<'a>(
        &mut self,
        set: &'a RuleSet,
        val: Result<Val<'a>, EvalError>,
        old: Option<Result<Val<'a>, EvalError>>,
        subject: &Subject<'_>,
    ) -> Result<(), Spent> {
        for rule in &set.list {
            if self.left == 0 {
                self.errors.push(subject.invalid(OUT_OF_BUDGET));
                return Err(Spent);
            }
            let program = match &rule.program {
                None => continue,
                Some(Err(why)) => {
                    self.errors.push(subject.invalid(format!("rule compile error: {why}")));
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
            if cost > self.left {
                self.errors.push(subject.invalid(OUT_OF_BUDGET));
                return Err(Spent);
            }
            self.left -= cost;
            let holds = match out {
                Ok(holds) => holds,
                Err(error) => {
                    self.failed(rule, &error, subject)?;
                    continue;
                }
            };
            if let (Val::Bool(false), Ok(values)) = (holds, &values) {
                self.broken(rule, values, subject)?;
            }
        }
        Ok(())
    }

    fn eval<'a>(
        &self,
        program: &'a Program,
        values: &'a [Val<'a>; 2],
    ) -> (Result<Val<'a>, EvalError>, u64) {
        program.eval(values, &Limits::per_call(&self.patterns))
    }

    /// Tells why a rule has no answer.
    fn failed(
        &mut self,
        rule: &Rule,
        error: &EvalError,
        subject: &Subject<'_>,
    ) -> Result<(), Spent> {
        let shown = shown(rule);
        let why = match error {
            EvalError::CostLimit => format!(
                "'{error}': no further validation rules will be run due to call cost exceeds limit \
                 for rule: {shown}"
            ),
            EvalError::Value(text) if text.starts_with("no such overload") => format!(
                "'{error}': call arguments did not match a supported operator, function or macro \
                 signature for rule: {shown}"
            ),
            _ => format!("{error} evaluating rule: {shown}"),
        };
        self.errors.push(subject.invalid(why));
        if error.is_final() { Err(Spent) } else { Ok(()) }
    }

    /// Tells of a rule that does not hold; of one that holds as little as before apart.
    fn broken<'a>(
        &mut self,
        rule: &'a Rule,
        values: &'a [Val<'a>; 2],
        subject: &Subject<'_>,
    ) -> Result<(), Spent> {
        let at = match (&*rule.field_path, subject.path) {
            ("", _) => subject.path.to_string(),
            (field, Path::Root) => field.to_owned(),
            (field, _) => format!("{}.{field}", subject.path),
        };
        let (error, outcome) = match self.message(rule, values) {
            Ok(detail) => (broken(rule, at, detail.into_owned(), subject), Ok(())),
            Err(why) => {
                let bad = Bad::Value(subject.type_name().into());
                let kind = ErrorType::Invalid;
                (FieldError { kind, field: at, bad, detail: why }, Err(Spent))
            }
        };
        let ratchets = !rule.uses_old_self() && subject.same.holds();
        if ratchets {
            self.kept.push(error)
        } else {
            self.errors.push(error)
        }
        outcome
    }

    /// The message of a broken rule; an error ends the validation.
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
        if cost > self.left {
            return Err("messageExpression evaluation failed due to running out of cost budget, \
                        no further validation rules will be run"
                .into());
        }
        let text = match out {
            Err(EvalError::CostLimit) => {
                let shown = fp_go::quote(&rule.message_text);
                return Err(format!(
                    "no further validation rules will be run due to call cost exceeds limit for \
                     messageExpression: {shown}"
                ));
            }
            Ok(Val::String(text)) => text.trim().to_owned(),
            _ => String::new(),
        };
        self.left -= cost;
        let usable = !text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n');
        Ok(if usable { Cow::Owned(text) } else { default() })
    }
}

/// A rule as errors of its evaluation name it.
fn shown(rule: &Rule) -> &str {
    if rule.message.is_empty() { &rule.text } else { &rule.message }
}

/// What the rules of a schema are run on.
struct Subject<'s> {
    node: &'s Node,
    path: &'s Path<'s>,
    /// The value, unless it is the whole object.
    shown: Option<&'s Value>,
    same: &'s Same<'s>,
}

impl Subject<'_> {
    fn type_name(&self) -> String {
        let names = self.node.types.names();
        if names.contains(',') { String::new() } else { names }
    }

    fn invalid(&self, why: impl Into<String>) -> FieldError {
        FieldError::invalid(self.path, self.type_name(), why)
    }
}

fn broken(rule: &Rule, field: String, detail: String, subject: &Subject<'_>) -> FieldError {
    let types = subject.node.types;
    let bad = match subject.shown {
        Some(value) if types != Types::OBJECT && types != Types::ARRAY => Bad::Value(value.clone()),
        _ => Bad::Omit,
    };
    match rule.reason.as_deref() {
        Some("FieldValueForbidden") => FieldError::forbidden(field, detail),
        Some("FieldValueRequired") => FieldError::required(field, detail),
        Some("FieldValueDuplicate") => {
            FieldError { kind: ErrorType::Duplicate, field, bad, detail: String::new() }
        }
        _ => FieldError { kind: ErrorType::Invalid, field, bad, detail },
    }
}
