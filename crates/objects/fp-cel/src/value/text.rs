//! Formats values the way Go does.

use fp_go::display_float;

pub use super::time::{format_duration, format_timestamp};
use super::{Map, Val};

impl Val<'_> {
    /// Formats a scalar like Go's `%v`. Other values are represented by their type name.
    pub fn to_go_string(&self) -> String {
        match self {
            Self::Null => "null".into(),
            Self::Bool(b) => b.to_string(),
            Self::Int(n) => n.to_string(),
            Self::Uint(n) => n.to_string(),
            Self::Double(d) => format_double(*d),
            Self::String(s) => s.to_string(),
            Self::Duration(nanos) => format_duration(*nanos),
            Self::Timestamp(at) => format_timestamp(*at),
            Self::Map(Map::Owned(_)) | Self::List(_) => format!("<{}>", self.ty().name()),
            _ => self.ty().name().to_owned(),
        }
    }
}

/// Formats a double like Go's `%g`: the shortest digits that round-trip, in scientific notation if
/// the exponent is below -4 or above 5.
pub fn format_double(d: f64) -> String {
    if d.is_nan() {
        return "NaN".into();
    }
    if d.is_infinite() {
        return if d > 0.0 { "+Inf" } else { "-Inf" }.into();
    }
    display_float(d)
}
