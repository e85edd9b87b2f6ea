//! Validates numbers against bounds, `multipleOf`, and the range of their type and format.

use fp_go::display_float;
use fp_object::Value;
use fp_object::field::{BadValue, ErrorType, Path};

use super::{PendingError, Validator, format_path};
use crate::structural::node::{Bound, Node};
use crate::structural::types::Types;
use crate::structural::value::{Number, is_json_integer};

impl Validator<'_> {
    pub fn check_number(&mut self, number: Number, node: &Node, path: &Path<'_>) {
        let range = NumberRange::of(node);
        self.check_range(&range, number, "Checked", path);
        let Some(checks) = &node.checks else { return };
        if let Some(factor) = checks.multiple_of {
            let fits = self.check_range(&range, Number::Float(factor), "MultipleOf", path);
            self.check_multiple_of(number, factor, fits, path);
        }
        if let Some(Bound { value, exclusive }) = checks.minimum {
            let fits = self.check_range(&range, Number::Float(value), "Minimum boundary", path);
            let relation = if exclusive { "greater than" } else { "greater than or equal to" };
            self.check_bound(number, value, fits, relation, path, |order| {
                order.is_gt() || (!exclusive && order.is_eq())
            });
        }
        if let Some(Bound { value, exclusive }) = checks.maximum {
            let fits = self.check_range(&range, Number::Float(value), "Maximum boundary", path);
            let relation = if exclusive { "less than" } else { "less than or equal to" };
            self.check_bound(number, value, fits, relation, path, |order| {
                order.is_lt() || (!exclusive && order.is_eq())
            });
        }
    }

    /// Checks a minimum or maximum. Like Kubernetes, truncates the bound when comparing it with an
    /// integer, provided that the bound fits the schema's type.
    fn check_bound(
        &mut self,
        number: Number,
        bound: f64,
        fits_type: bool,
        relation: &str,
        path: &Path<'_>,
        is_satisfied: impl Fn(std::cmp::Ordering) -> bool,
    ) {
        let (order, bound_text) = match number {
            Number::Int(n) if fits_type => {
                (Some(n.cmp(&(bound as i64))), (bound as i64).to_string())
            }
            other => (other.as_f64().partial_cmp(&bound), display_float(bound)),
        };
        if !order.is_some_and(is_satisfied) {
            let bad_value = if fits_type { number_value(number) } else { number.as_f64().into() };
            self.fail(
                ErrorType::Invalid,
                path,
                BadValue::Value(bad_value),
                &format!("should be {relation} {bound_text}"),
            );
        }
    }

    fn check_multiple_of(&mut self, number: Number, factor: f64, fits_type: bool, path: &Path<'_>) {
        let (positive, is_satisfied, text) = match number {
            Number::Int(n) if fits_type => {
                let factor = factor as i64;
                (factor > 0, factor > 0 && n % factor == 0, factor.to_string())
            }
            other => {
                let value = other.as_f64();
                let quotient = if factor < 1.0 { 1.0 / factor * value } else { value / factor };
                (factor > 0.0, is_json_integer(quotient), display_float(factor))
            }
        };
        if !positive {
            let name = format_path(path);
            let message = format!("factor MultipleOf declared for {name} must be positive: {text}");
            let bad_value = BadValue::Text(text);
            self.add(PendingError::from_message(
                ErrorType::Invalid,
                Some(name),
                bad_value,
                message,
            ));
        } else if !is_satisfied {
            let bad_value = if fits_type { number_value(number) } else { number.as_f64().into() };
            self.fail(
                ErrorType::Invalid,
                path,
                BadValue::Value(bad_value),
                &format!("should be a multiple of {text}"),
            );
        }
    }

    fn check_range(
        &mut self,
        range: &NumberRange,
        number: Number,
        label: &str,
        path: &Path<'_>,
    ) -> bool {
        let fits = range.fits(number);
        if !fits {
            let format = match range.format {
                "" => " (default format)".to_owned(),
                name => format!(" with format {name}"),
            };
            self.fail_without_path(format!(
                "{label} value must be of type {}{format} in {}",
                range.kind,
                format_path(path)
            ));
        }
        fits
    }
}

/// The type and format that determine the valid range of a number.
struct NumberRange {
    kind: &'static str,
    format: &'static str,
}

impl NumberRange {
    pub(crate) fn of(node: &Node) -> Self {
        let format = node.format.as_ref().map_or("", |f| &*f.name);
        let known =
            |names: [&'static str; 2]| names.into_iter().find(|n| *n == format).unwrap_or("");
        match node.types {
            Types::INTEGER => Self { kind: "integer", format: known(["int32", "int64"]) },
            Types::NUMBER => Self { kind: "number", format: known(["float", "double"]) },
            _ => Self { kind: "", format: "" },
        }
    }

    fn fits(&self, number: Number) -> bool {
        // 2^63, the smallest float that overflows an `i64`.
        const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;
        let whole =
            |f: f64| (f.fract() == 0.0 && (-I64_LIMIT..I64_LIMIT).contains(&f)).then_some(f as i64);
        let integer = match number {
            Number::Int(n) => Some(n),
            Number::Float(f) => whole(f),
        };
        match (self.kind, self.format) {
            ("integer", "int32") => integer.is_some_and(|n| i32::try_from(n).is_ok()),
            ("integer", _) => integer.is_some(),
            ("number", "float") => (number.as_f64() as f32).is_finite(),
            _ => true,
        }
    }
}

fn number_value(number: Number) -> Value {
    match number {
        Number::Int(n) => n.into(),
        Number::Float(f) => f.into(),
    }
}
