//! The items of an array while it is read.

use crate::Value;

pub const VALUE_BYTES: usize = 32;

/// How many items stand together: half a MiB of them.
const CHUNK: usize = 16 << 10;

/// Grows by chunks. A `Vec` that doubles leaves its smaller selves behind, which an allocator may
/// hold for a while: they would cost as much again as all that a body's values may take.
#[derive(Default)]
pub(crate) struct Items {
    full: Vec<Vec<Value>>,
    last: Vec<Value>,
}

impl Items {
    /// Returns how many bytes were reserved for it. Room doubles from one item on, where a `Vec`
    /// begins with four: most lists are short, and a body may be nothing but lists of one.
    pub(crate) fn push(&mut self, value: Value) -> usize {
        let len = self.last.len();
        let mut reserved = 0;
        if len == CHUNK {
            reserved = CHUNK;
            let next = Vec::with_capacity(CHUNK);
            self.full.push(std::mem::replace(&mut self.last, next));
        } else if len == self.last.capacity() {
            reserved = len.max(1);
            self.last.reserve_exact(reserved);
        }
        self.last.push(value);
        reserved * VALUE_BYTES
    }

    pub(crate) fn len(&self) -> usize {
        self.full.len() * CHUNK + self.last.len()
    }

    pub(crate) fn into_value(self) -> Value {
        if self.full.is_empty() {
            return Value::Array(self.last);
        }
        let mut all = Vec::with_capacity(self.len());
        self.full.into_iter().chain([self.last]).for_each(|chunk| all.extend(chunk));
        Value::Array(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_number_are_kept() {
        for n in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 3 * CHUNK + 7] {
            let mut items = Items::default();
            let reserved: usize = (0..n).map(|i| items.push(i.into())).sum();
            assert_eq!(items.len(), n);
            assert!(reserved >= n * VALUE_BYTES && reserved <= 2 * n * VALUE_BYTES, "{n}");
            assert_eq!(items.into_value(), (0..n).map(Value::from).collect::<Value>(), "{n}");
        }
    }
}
