//! Parses and prints values as Go and its Kubernetes libraries do. Clients see the results in error
//! messages, stored bytes and validation, so the usual Rust crates cannot be used directly.

mod budget;
pub mod duration;
pub mod netip;
mod print;
pub mod quantity;
pub mod regexp;
pub mod strfmt;
pub mod time;
pub mod url;

pub use budget::{Budget, BudgetExhausted};
pub use print::{display_float, is_print, json_float, quote, quote_byte, quote_bytes, type_of};
