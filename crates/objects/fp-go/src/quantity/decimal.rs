//! Arbitrary-precision decimal numbers.

use std::cmp::Ordering;

/// The smallest supported exponent (nano). Any further precision is rounded away from zero.
pub(super) const MIN_EXPONENT: i32 = -9;

/// The maximum number of digits in a sum. This rejects inputs such as `1e999999999 + 1`.
const SUM_DIGITS_MAX: usize = 10_000;

/// `digits * 10^exponent`. `digits` has no leading or trailing zeros, and is empty for zero.
#[derive(Clone, Debug)]
pub(super) struct Decimal {
    pub is_negative: bool,
    pub digits: Vec<u8>,
    pub exponent: i32,
}

impl Decimal {
    pub fn new(is_negative: bool, digits: &str, exponent: i32) -> Self {
        let mut out =
            Self { is_negative, digits: digits.bytes().map(|b| b - b'0').collect(), exponent };
        out.normalize();
        out
    }

    fn normalize(&mut self) {
        while self.digits.last() == Some(&0) {
            self.digits.pop();
            self.exponent = self.exponent.saturating_add(1);
        }
        let zeros = self.digits.iter().take_while(|d| **d == 0).count();
        self.digits.drain(..zeros);
        if self.digits.is_empty() {
            (self.is_negative, self.exponent) = (false, 0);
        }
    }

    pub fn multiply(&mut self, factor: u32) {
        let mut carry = 0;
        for digit in self.digits.iter_mut().rev() {
            let product = u32::from(*digit) * factor + carry;
            *digit = (product % 10) as u8;
            carry = product / 10;
        }
        let mut head = Vec::new();
        while carry > 0 {
            head.push((carry % 10) as u8);
            carry /= 10;
        }
        self.digits.splice(0..0, head.into_iter().rev());
        self.normalize();
    }

    /// Rounds away from zero to nine decimal places.
    pub fn round_up(&mut self) {
        if self.digits.is_empty() || self.exponent >= MIN_EXPONENT {
            return;
        }
        // There are no trailing zeros, so the truncated part is always non-zero.
        let n_truncated = MIN_EXPONENT.abs_diff(self.exponent) as usize;
        self.digits.truncate(self.digits.len().saturating_sub(n_truncated));
        self.exponent = MIN_EXPONENT;
        let mut index = self.digits.len();
        loop {
            if index == 0 {
                self.digits.insert(0, 1);
                break;
            }
            index -= 1;
            if self.digits[index] < 9 {
                self.digits[index] += 1;
                break;
            }
            self.digits[index] = 0;
        }
        self.normalize();
    }

    /// Clamps the magnitude to `i64::MAX`, the limit for binary amounts. Returns whether the value
    /// changed.
    pub fn clamp_to_i64(&mut self) -> bool {
        let max = Self::new(self.is_negative, "9223372036854775807", 0);
        let is_over = self.cmp_magnitude(&max) == Ordering::Greater;
        if is_over {
            *self = max;
        }
        is_over
    }

    /// Returns the digits of the absolute value, most significant first. Returns `None` if it is
    /// not an integer or is too long.
    pub fn integer_digits(&self) -> Option<Vec<u8>> {
        let n_zeros = usize::try_from(self.exponent).ok().filter(|n| *n <= SUM_DIGITS_MAX)?;
        let zeros = std::iter::repeat_n(0, n_zeros);
        Some(self.digits.iter().copied().chain(zeros).collect())
    }

    /// Compares absolute values.
    pub fn cmp_magnitude(&self, other: &Self) -> Ordering {
        match (self.digits.is_empty(), other.digits.is_empty()) {
            (false, false) => {}
            (a, b) => return b.cmp(&a),
        }
        let magnitude = |d: &Self| i64::from(d.exponent) + d.digits.len() as i64;
        magnitude(self).cmp(&magnitude(other)).then_with(|| self.digits.cmp(&other.digits))
    }

    /// Returns the exact sum, or an error if it would have too many digits.
    pub fn plus(&self, other: &Self) -> Result<Self, Error> {
        if self.digits.is_empty() || other.digits.is_empty() {
            return Ok(if self.digits.is_empty() { other.clone() } else { self.clone() });
        }
        let exponent = self.exponent.min(other.exponent);
        let (a, b) = (self.aligned_digits(exponent)?, other.aligned_digits(exponent)?);
        if self.is_negative == other.is_negative {
            return Ok(Self::from_reversed_digits(self.is_negative, add(a, &b), exponent));
        }
        let (is_negative, digits) = match self.cmp_magnitude(other) {
            Ordering::Less => (other.is_negative, subtract(b, &a)),
            _ => (self.is_negative, subtract(a, &b)),
        };
        Ok(Self::from_reversed_digits(is_negative, digits, exponent))
    }

    /// Returns the digits rescaled to a smaller exponent, least significant first.
    fn aligned_digits(&self, exponent: i32) -> Result<Vec<u8>, Error> {
        let n_zeros = self.exponent.abs_diff(exponent) as usize;
        if n_zeros.saturating_add(self.digits.len()) > SUM_DIGITS_MAX {
            return Err(Error::TooLong);
        }
        let zeros = std::iter::repeat_n(0, n_zeros);
        Ok(zeros.chain(self.digits.iter().rev().copied()).collect())
    }

    fn from_reversed_digits(is_negative: bool, mut digits: Vec<u8>, exponent: i32) -> Self {
        digits.reverse();
        let mut out = Self { is_negative, digits, exponent };
        out.normalize();
        out
    }

    /// Returns the float nearest to `self * 10^scale`.
    pub fn to_f64(&self, scale: i32) -> f64 {
        let mut text = String::with_capacity(self.digits.len() + 16);
        text.push_str(if self.is_negative { "-0" } else { "0" });
        text.extend(self.digits.iter().map(|d| char::from(b'0' + d)));
        let exponent = i64::from(self.exponent) + i64::from(scale);
        text.push_str(&format!("e{exponent}"));
        text.parse().expect("digits and an exponent are a number")
    }
}

/// Adds two numbers whose digits are stored least significant first.
fn add(mut a: Vec<u8>, b: &[u8]) -> Vec<u8> {
    if a.len() < b.len() {
        a.resize(b.len(), 0);
    }
    let mut carry = 0;
    for (i, digit) in a.iter_mut().enumerate() {
        let sum = *digit + b.get(i).copied().unwrap_or(0) + carry;
        (*digit, carry) = (sum % 10, sum / 10);
    }
    if carry > 0 {
        a.push(carry);
    }
    a
}

/// Subtracts `b` from `a`, which must not be smaller. Digits are stored least significant first.
fn subtract(mut a: Vec<u8>, b: &[u8]) -> Vec<u8> {
    let mut borrow = 0;
    for (i, digit) in a.iter_mut().enumerate() {
        let subtrahend = b.get(i).copied().unwrap_or(0) + borrow;
        borrow = u8::from(*digit < subtrahend);
        *digit = *digit + 10 * borrow - subtrahend;
    }
    a
}

/// Divides a number whose digits are stored most significant first. Returns `None` if there is a
/// remainder.
pub(super) fn divide_by_1024(digits: &[u8]) -> Option<Vec<u8>> {
    let mut remainder = 0_u32;
    let mut quotient = Vec::with_capacity(digits.len());
    for digit in digits {
        remainder = remainder * 10 + u32::from(*digit);
        let next = remainder / 1024;
        if next > 0 || !quotient.is_empty() {
            quotient.push(next as u8);
        }
        remainder %= 1024;
    }
    (remainder == 0).then_some(quotient)
}

/// A quantity error. The messages match Go's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
    )]
    Format,
    #[error("unable to parse quantity's suffix")]
    Suffix,
    #[error("unable to parse numeric part of quantity")]
    Numeric,
    /// Go has no such error and would compute with gigabytes of digits instead.
    #[error("quantity has too many digits")]
    TooLong,
}
