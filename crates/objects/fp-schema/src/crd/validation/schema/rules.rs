//! Validates the CEL rules of a schema (`x-kubernetes-validations`): their fields, compile errors
//! and estimated costs.

use fp_object::field::{BadValue, ErrorType, FieldError, Path};
use fp_object::{Object, Value};

use super::{Context, CostLimit, SchemaValidator};
use crate::crd::field_path::{ArrayNotation, resolve_field_path};
use crate::crd::validation::costs;
use crate::structural::cel::expressions::max_cardinality;
use crate::structural::node::Rule;

const REASONS: [&str; 4] =
    ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];

impl SchemaValidator {
    /// Validates the rules of one schema node. Compile errors and costs are only checked if the
    /// error count is still `n_errors_before`, its value before this node was visited.
    pub(super) fn check_rules(
        &mut self,
        schema: &Object,
        context: Context<'_>,
        n_errors_before: usize,
        path: &Path<'_>,
    ) {
        let list = schema.get("x-kubernetes-validations").and_then(Value::as_array);
        let Some(list) = list.filter(|l| !l.is_empty()) else { return };
        let parent = path.child("x-kubernetes-validations");
        for (i, rule) in list.iter().enumerate() {
            self.check_rule_fields(rule, schema, &parent.index(i));
        }
        let Some(node) = context.node.filter(|_| self.errors.len() == n_errors_before) else {
            return;
        };
        let Some(set) = &node.rules else { return };
        let Some(decl) = &set.decl else {
            let detail = "internal error: failed to construct type information for \
                       x-kubernetes-validations rules: unable to convert structural schema to CEL \
                       declarations";
            self.cel_errors.push(FieldError::internal(parent, detail));
            return;
        };
        let max_runs = context.cardinality.bound_or(max_cardinality(decl));
        for (i, (rule, compiled)) in list.iter().zip(&set.list).enumerate() {
            self.check_compiled_rule(rule, compiled, max_runs, context, &parent.index(i));
        }
    }

    /// Reports compile errors, excessive cost and misuse of `oldSelf` for a rule that runs up to
    /// `max_runs` times.
    fn check_compiled_rule(
        &mut self,
        rule: &Value,
        compiled: &Rule,
        max_runs: u64,
        context: Context<'_>,
        path: &Path<'_>,
    ) {
        let bad_value = || BadValue::Text(costs::format_rule(rule));
        let invalid = |key: &str, detail: &str| FieldError {
            kind: ErrorType::Invalid,
            field: path.child(key).to_string(),
            bad_value: bad_value(),
            detail: detail.to_owned(),
        };
        match &compiled.program {
            Some(Ok(program)) => {
                let cost = program.cost().max.saturating_mul(max_runs);
                self.check_cost("estimated rule cost", cost, path.child("rule"));
            }
            Some(Err(detail)) => self.cel_errors.push(invalid("rule", detail)),
            None => {}
        }
        match &compiled.message_program {
            Some(Ok(program)) => {
                let cost = program.cost().max;
                self.check_cost(
                    "estimated messageExpression cost",
                    cost,
                    path.child("messageExpression"),
                );
            }
            Some(Err(detail)) => self.cel_errors.push(invalid("messageExpression", detail)),
            None => {}
        }
        if compiled.uses_old_self() {
            if let Some(within) = context.uncorrelated {
                let detail =
                    "oldSelf cannot be used on the uncorrelatable portion of the schema within";
                let text = rule["rule"].as_str().unwrap_or("");
                let detail = format!("{detail} {within}");
                self.cel_errors.push(FieldError::invalid(path.child("rule"), text, detail));
            }
        } else if let Some(optional) = rule.get("optionalOldSelf").and_then(Value::as_bool) {
            let detail = "may not be set if oldSelf is not used in rule";
            self.cel_errors.push(FieldError::invalid(
                path.child("optionalOldSelf"),
                optional,
                detail,
            ));
        }
    }

    fn check_cost(&mut self, name: &str, cost: u64, path: Path<'_>) {
        if self.cost_limit == CostLimit::Enforce && cost > costs::PER_EXPRESSION_MAX {
            let detail = costs::exceeded_message(name, cost, costs::PER_EXPRESSION_MAX);
            self.cel_errors.push(FieldError::forbidden(path, detail));
        }
        self.total_cost.add(&path, cost);
    }

    fn check_rule_fields(&mut self, rule: &Value, schema: &Object, path: &Path<'_>) {
        let text = |key: &str| rule[key].as_str().unwrap_or("");
        let (body, message) = (text("rule").trim(), text("message").trim());
        let has_line_break = |text: &str| text.contains(['\n', '\r']);
        let invalid =
            |key: &str, detail: &str| FieldError::invalid(path.child(key), text(key), detail);
        if body.is_empty() {
            self.errors.push(FieldError::required(path.child("rule"), "rule is not specified"));
        } else if message.is_empty() && !text("message").is_empty() {
            self.errors.push(invalid("message", "must be non-empty if specified"));
        } else if has_line_break(message) {
            self.errors.push(invalid("message", "must not contain line breaks"));
        } else if has_line_break(body) && message.is_empty() {
            let detail = "message must be specified if rule contains line breaks";
            self.errors.push(FieldError::required(path.child("message"), detail));
        }
        if !text("messageExpression").is_empty() && text("messageExpression").trim().is_empty() {
            let detail = "messageExpression must be non-empty if specified";
            self.errors.push(FieldError::required(path.child("messageExpression"), detail));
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
        if has_line_break(field) {
            self.errors.push(invalid("fieldPath", "must not contain line breaks"));
        }
        if resolve_field_path(field, &Value::Object(schema.clone()), ArrayNotation::Allowed)
            .is_err()
        {
            self.errors.push(invalid("fieldPath", "must be a valid path"));
        }
    }
}
