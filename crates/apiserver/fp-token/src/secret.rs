//! Reads the data of a Secret.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_object::Object;
use fp_object::meta::Meta;

/// Returns a value of `data`, or an empty string if it is missing or not text.
pub fn text(secret: &Object, key: &str) -> String {
    let bytes = secret.text(&["data", key]).and_then(|encoded| STANDARD.decode(encoded).ok());
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default()
}
