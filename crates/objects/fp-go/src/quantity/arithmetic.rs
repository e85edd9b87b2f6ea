//! Quantity arithmetic that matches Go.
//!
//! Go stores an amount as a scaled `int64` if possible and as a decimal otherwise. The difference
//! is observable, because only the former converts to an integer.

use super::decimal::{Decimal, Error};
use super::{Notation, Quantity, Repr};

impl Quantity {
    /// Creates a quantity from an integer, using the same notation as Kubernetes' CEL library.
    pub fn from_i64(value: i64) -> Self {
        Self::from_scaled_int(value, 0, Notation::Exponent)
    }

    fn from_scaled_int(value: i64, scale: i32, notation: Notation) -> Self {
        let amount = Decimal::new(value < 0, &value.unsigned_abs().to_string(), scale);
        Self { amount, notation, text: None, repr: Repr::Int { value, scale } }
    }

    /// Returns the value as an integer if Go's representation allows the conversion.
    pub fn as_i64(&self) -> Option<i64> {
        match self.repr {
            Repr::Int { value, scale } => scale_up(value, u32::try_from(scale).ok()?),
            Repr::Dec { .. } => None,
        }
    }

    /// Converts to a float, rounding twice as Go does.
    pub fn approximate_f64(&self) -> f64 {
        let (base, exponent) = match self.repr {
            Repr::Int { value, scale } => (value as f64, scale),
            Repr::Dec { scale } => (self.amount.to_f64(scale), scale.saturating_neg()),
        };
        if exponent == 0 { base } else { base * pow10(exponent) }
    }

    /// Returns the sum. It uses the notation of `self`, or of `other` if `self` is zero.
    pub fn plus(&self, other: &Self) -> Result<Self, Error> {
        let notation = if self.signum() == 0 { other.notation } else { self.notation };
        if let (Repr::Int { value: a, scale: a_scale }, Repr::Int { value: b, scale: b_scale }) =
            (self.repr, other.repr)
            && let Some((value, scale)) = add_ints((a, a_scale), (b, b_scale))
        {
            return Ok(Self::from_scaled_int(value, scale, notation));
        }
        let amount = self.amount.plus(&other.amount)?;
        let repr = Repr::Dec { scale: self.repr.decimals().max(other.repr.decimals()) };
        Ok(Self { amount, notation, text: None, repr })
    }

    pub fn minus(&self, other: &Self) -> Result<Self, Error> {
        let mut negative = other.clone();
        if !negative.amount.digits.is_empty() {
            negative.amount.is_negative = !negative.amount.is_negative;
        }
        negative.repr = match other.repr {
            Repr::Int { value, scale } => match value.checked_neg() {
                Some(value) => Repr::Int { value, scale },
                None => Repr::Dec { scale: other.repr.decimals() },
            },
            dec => dec,
        };
        self.plus(&negative)
    }
}

/// Adds two scaled integers at the smaller scale. Returns `None` on overflow.
fn add_ints((a, a_scale): (i64, i32), (b, b_scale): (i64, i32)) -> Option<(i64, i32)> {
    if b == 0 {
        return Some((a, a_scale));
    }
    if a == 0 {
        return Some((b, b_scale));
    }
    let scale = a_scale.min(b_scale);
    let a = scale_up(a, a_scale.abs_diff(scale))?;
    let b = scale_up(b, b_scale.abs_diff(scale))?;
    Some((a.checked_add(b)?, scale))
}

fn scale_up(value: i64, by: u32) -> Option<i64> {
    if value == 0 {
        return Some(0);
    }
    value.checked_mul(10_i64.checked_pow(by)?)
}

/// Equivalent to Go's `math.Pow10`, which multiplies two rounded powers.
fn pow10(n: i32) -> f64 {
    let power = |n: u32| format!("1e{n}").parse::<f64>().expect("a power of ten is a number");
    let size = n.unsigned_abs();
    match n {
        0..=308 => power(size / 32 * 32) * power(size % 32),
        -323..=-1 => {
            let high = size / 32 * 32;
            let high = format!("1e-{high}").parse::<f64>().expect("a power of ten is a number");
            high / power(size % 32)
        }
        309.. => f64::INFINITY,
        _ => 0.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn q(text: &str) -> Quantity {
        Quantity::parse(text).expect("a quantity")
    }

    #[test]
    fn adds_and_subtracts_like_go() {
        for (a, b, sum, difference) in [
            ("1", "2", "3", "-1"),
            ("50k", "20", "50020", "49980"),
            ("0", "1Ki", "1Ki", "-1Ki"),
            ("1Ki", "1", "1025", "1023"),
            ("1.5Gi", "512Mi", "2Gi", "1Gi"),
            ("8Ei", "8Ei", "18446744073709551614", "0"),
            ("4Ei", "12Ei", "13835058055282163711", "-4611686018427387903"),
            ("1Gi", "1e24", "953674316406251024Mi", "-953674316406248976Mi"),
            ("100m", "1", "1100m", "-900m"),
            ("-5", "5", "0", "-10"),
            ("9223372036854775807", "1", "9223372036854775808", "9223372036854775806"),
            ("1e100", "1e90", "10000000001e90", "9999999999e90"),
            ("999", "1", "1k", "998"),
            ("1e999999999", "1", "too long", "too long"),
        ] {
            let print = |r: Result<Quantity, Error>| r.map_or("too long".into(), |q| q.to_string());
            assert_eq!(print(q(a).plus(&q(b))), sum, "{a} + {b}");
            assert_eq!(print(q(a).minus(&q(b))), difference, "{a} - {b}");
        }
    }

    #[test]
    fn converts_to_numbers_like_go() {
        for (text, int, float) in [
            ("0", Some(0), 0.0),
            ("50", Some(50), 50.0),
            ("50k", Some(50_000), 50_000.0),
            ("50.703k", Some(50_703), 50_703.0),
            ("1.5Gi", None, 1_610_612_736.0),
            ("1Gi", Some(1 << 30), 1_073_741_824.0),
            ("0.3", None, 0.300_000_000_000_000_04),
            ("1500m", None, 1.5),
            ("9999999999999999999999999999999999999G", None, 1.000_000_000_000_000_1e46),
            ("1e400", None, f64::INFINITY),
            ("-7", Some(-7), -7.0),
            ("e85", Some(0), 0.0),
        ] {
            assert_eq!((q(text).as_i64(), q(text).approximate_f64()), (int, float), "{text}");
        }
    }
}
