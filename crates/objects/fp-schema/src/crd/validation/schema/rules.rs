//! The rules of a schema (`x-kubernetes-validations`): their members, and what compiling them
//! shows.

use fp_object::field::{Bad, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use super::{Context, Costs, Walk};
use crate::crd::field_path::{Arrays, valid_field_path};
use crate::crd::validation::costs;
use crate::structural::cel::expressions::max_cardinality;
use crate::structural::node::Rule;

const REASONS: [&str; 4] =
    ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];

impl Walk {
    /// `before`: how many errors there were before this schema; with new ones, rules are not
    /// judged.
    pub(super) fn validations(
        &mut self,
        schema: &Object,
        context: Context<'_>,
        before: usize,
        path: &Path<'_>,
    ) {
        let list = schema.get("x-kubernetes-validations").and_then(Value::as_array);
        let Some(list) = list.filter(|l| !l.is_empty()) else { return };
        let up = path.child("x-kubernetes-validations");
        for (i, rule) in list.iter().enumerate() {
            self.rule_text(rule, schema, &up.index(i));
        }
        let Some(node) = context.node.filter(|_| self.errors.len() == before) else { return };
        let Some(set) = &node.rules else { return };
        let Some(decl) = &set.decl else {
            let why = "internal error: failed to construct type information for \
                       x-kubernetes-validations rules: unable to convert structural schema to CEL \
                       declarations";
            self.cel.push(FieldError::internal(up, why));
            return;
        };
        let times = context.cardinality.times(max_cardinality(decl));
        for (i, (rule, compiled)) in list.iter().zip(&set.list).enumerate() {
            self.compiled(rule, compiled, times, context, &up.index(i));
        }
    }

    /// What compiling a rule has shown; it is run `times` times at most.
    fn compiled(
        &mut self,
        rule: &Value,
        compiled: &Rule,
        times: u64,
        context: Context<'_>,
        path: &Path<'_>,
    ) {
        let shown = || Bad::Text(costs::show_rule(rule));
        let invalid = |key: &str, why: &str| FieldError {
            kind: ErrorType::Invalid,
            field: path.child(key).to_string(),
            bad: shown(),
            detail: why.to_owned(),
        };
        match &compiled.program {
            Some(Ok(program)) => {
                let cost = program.cost().max.saturating_mul(times);
                self.cost("estimated rule cost", cost, path.child("rule"));
            }
            Some(Err(why)) => self.cel.push(invalid("rule", why)),
            None => {}
        }
        match &compiled.message_program {
            Some(Ok(program)) => {
                let cost = program.cost().max;
                self.cost(
                    "estimated messageExpression cost",
                    cost,
                    path.child("messageExpression"),
                );
            }
            Some(Err(why)) => self.cel.push(invalid("messageExpression", why)),
            None => {}
        }
        if compiled.uses_old_self() {
            if let Some(within) = context.uncorrelated {
                let why =
                    "oldSelf cannot be used on the uncorrelatable portion of the schema within";
                let text = rule["rule"].as_str().unwrap_or("");
                let why = format!("{why} {within}");
                self.cel.push(FieldError::invalid(path.child("rule"), text, why));
            }
        } else if let Some(optional) = rule.get("optionalOldSelf").and_then(Value::as_bool) {
            let why = "may not be set if oldSelf is not used in rule";
            self.cel.push(FieldError::invalid(path.child("optionalOldSelf"), optional, why));
        }
    }

    fn cost(&mut self, name: &str, cost: u64, path: Path<'_>) {
        if self.costs == Costs::Judged && cost > costs::PER_EXPRESSION_MAX {
            let why = costs::exceeded(name, cost, costs::PER_EXPRESSION_MAX);
            self.cel.push(FieldError::forbidden(path, why));
        }
        self.total.add(&path, cost);
    }

    fn rule_text(&mut self, rule: &Value, schema: &Object, path: &Path<'_>) {
        let text = |key: &str| rule[key].as_str().unwrap_or("");
        let (body, message) = (text("rule").trim(), text("message").trim());
        let breaks = |text: &str| text.contains(['\n', '\r']);
        let invalid = |key: &str, why: &str| FieldError::invalid(path.child(key), text(key), why);
        if body.is_empty() {
            self.errors.push(FieldError::required(path.child("rule"), "rule is not specified"));
        } else if message.is_empty() && !text("message").is_empty() {
            self.errors.push(invalid("message", "must be non-empty if specified"));
        } else if breaks(message) {
            self.errors.push(invalid("message", "must not contain line breaks"));
        } else if breaks(body) && message.is_empty() {
            let why = "message must be specified if rule contains line breaks";
            self.errors.push(FieldError::required(path.child("message"), why));
        }
        if !text("messageExpression").is_empty() && text("messageExpression").trim().is_empty() {
            let why = "messageExpression must be non-empty if specified";
            self.errors.push(FieldError::required(path.child("messageExpression"), why));
        }
        if let Some(reason) = rule["reason"].as_str().filter(|r| !REASONS.contains(r)) {
            self.errors.push(FieldError::not_supported(path.child("reason"), reason, &REASONS));
        }
        let field = text("fieldPath");
        if field.is_empty() {
            return;
        }
        if field.trim().is_empty() {
            self.errors.push(invalid("fieldPath", "must be non-empty if specified"));
        }
        if breaks(field) {
            self.errors.push(invalid("fieldPath", "must not contain line breaks"));
        }
        if valid_field_path(field, &Value::Object(schema.clone()), Arrays::Allowed).is_err() {
            self.errors.push(invalid("fieldPath", "must be a valid path"));
        }
    }
}
