//! Validation of keys, prefixes and transactions, and other helpers shared by all backends.

use crate::{
    Compare, Error, KEY_BYTES_MAX, Key, LeaseId, Lifetime, Op, TXN_BYTES_MAX, TXN_OPS_MAX, Txn,
    VALUE_BYTES_MAX,
};

/// Checks that a key is not empty, contains no NUL and has at most [`KEY_BYTES_MAX`] bytes.
pub fn check_key(key: &str) -> Result<(), Error> {
    let good = !key.is_empty() && key.len() <= KEY_BYTES_MAX && !key.as_bytes().contains(&0);
    if good { Ok(()) } else { Err(Error::Key(shortened(key))) }
}

/// Checks that a prefix is empty or a valid key.
pub fn check_prefix(prefix: &str) -> Result<(), Error> {
    if prefix.is_empty() { Ok(()) } else { check_key(prefix) }
}

/// Returns the smallest string that sorts after all strings starting with `prefix`, if there is
/// one.
pub fn prefix_end(prefix: &str) -> Option<String> {
    let mut end = prefix.to_owned();
    while let Some(last) = end.pop() {
        // UTF-8 sorts in code point order. Skip the surrogates, which are not valid characters.
        let next = if last == '\u{d7ff}' { 0xe000 } else { u32::from(last) + 1 };
        if let Some(next) = char::from_u32(next) {
            end.push(next);
            return Some(end);
        }
    }
    None
}

impl Op {
    /// Returns the written key, or `None` for a lease operation.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Put { key, .. } | Self::Delete { key } => Some(key),
            Self::Grant { .. } | Self::Revoke { .. } => None,
        }
    }

    /// Returns the combined size of the key and the value.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Delete { key } => key.len(),
            Self::Grant { .. } | Self::Revoke { .. } => 0,
        }
    }

    /// Returns the lease that must exist for this operation to succeed.
    pub fn required_lease(&self) -> Option<LeaseId> {
        match self {
            Self::Put { lifetime: Lifetime::Lease(id), .. } => Some(*id),
            Self::Put { .. } | Self::Delete { .. } | Self::Grant { .. } | Self::Revoke { .. } => {
                None
            }
        }
    }
}

impl Compare {
    /// Returns the compared key, or `None` for a range or a lease.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Absent(key) | Self::At(key, _) => Some(key),
            Self::Unchanged { .. } | Self::Lease(..) => None,
        }
    }
}

impl Txn {
    /// Checks every key and value, and the transaction as a whole, against the limits.
    pub fn check(&self) -> Result<(), Error> {
        let compared = self.compares.iter().filter_map(Compare::key);
        for key in compared.chain(self.ops.iter().filter_map(Op::key)) {
            check_key(key)?;
        }
        for op in &self.ops {
            if let Op::Put { key, value, .. } = op
                && value.len() > VALUE_BYTES_MAX
            {
                let key = key.clone();
                return Err(Error::TooLarge { key, bytes: value.len(), max: VALUE_BYTES_MAX });
            }
        }
        let n_parts = self.compares.len() + self.ops.len();
        if n_parts > TXN_OPS_MAX || self.size_bytes() > TXN_BYTES_MAX {
            let reason = format!(
                "a transaction can have at most {TXN_OPS_MAX} compares and writes and \
                 {TXN_BYTES_MAX} bytes"
            );
            return Err(Error::Unavailable { reason, source: None });
        }
        Ok(())
    }

    /// Returns the total size of the written keys and values.
    pub fn size_bytes(&self) -> usize {
        self.ops.iter().map(Op::size_bytes).sum()
    }
}

/// Truncates an invalid key for an error message.
fn shortened(key: &str) -> String {
    const SHOWN_CHARS_MAX: usize = 80;
    key.chars().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_prefix_ends() {
        let cases = [
            ("/a/", Some("/a0")),
            ("/a", Some("/b")),
            ("", None),
            ("a\u{10ffff}", Some("b")),
            ("\u{10ffff}", None),
            ("\u{d7ff}", Some("\u{e000}")),
            ("\u{7f}", Some("\u{80}")),
        ];
        for (prefix, end) in cases {
            assert_eq!(prefix_end(prefix).as_deref(), end, "{prefix:?}");
        }
    }

    #[test]
    fn keys_have_limits() {
        for good in ["/", "a", "/registry/\u{e9}"] {
            check_key(good).expect(good);
        }
        for bad in ["", "a\0b", &"k".repeat(KEY_BYTES_MAX + 1)] {
            assert!(matches!(check_key(bad), Err(Error::Key(_))), "{bad:?}");
        }
    }
}
