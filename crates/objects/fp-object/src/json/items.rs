//! Collects array items during parsing.

use crate::Value;

pub const VALUE_BYTES: usize = 32;

/// The number of items per chunk (512 KiB).
const CHUNK_LEN: usize = 16 << 10;

/// An array that grows in chunks. A doubling `Vec` frees its old buffers, but the allocator may
/// hold on to them for a while, which could double the memory used by a body.
#[derive(Default)]
pub(crate) struct ArrayBuilder {
    full_chunks: Vec<Vec<Value>>,
    last_chunk: Vec<Value>,
}

impl ArrayBuilder {
    /// Appends an item and returns the number of newly reserved bytes.
    ///
    /// Capacity starts at one rather than `Vec`'s four, because most lists are short and a body
    /// could consist entirely of single-item lists.
    pub(crate) fn push(&mut self, value: Value) -> usize {
        let len = self.last_chunk.len();
        let mut reserved = 0;
        if len == CHUNK_LEN {
            reserved = CHUNK_LEN;
            let next = Vec::with_capacity(CHUNK_LEN);
            self.full_chunks.push(std::mem::replace(&mut self.last_chunk, next));
        } else if len == self.last_chunk.capacity() {
            reserved = len.max(1);
            self.last_chunk.reserve_exact(reserved);
        }
        self.last_chunk.push(value);
        reserved * VALUE_BYTES
    }

    pub(crate) fn len(&self) -> usize {
        self.full_chunks.len() * CHUNK_LEN + self.last_chunk.len()
    }

    pub(crate) fn into_value(self) -> Value {
        if self.full_chunks.is_empty() {
            return Value::Array(self.last_chunk);
        }
        let mut all = Vec::with_capacity(self.len());
        self.full_chunks.into_iter().chain([self.last_chunk]).for_each(|chunk| all.extend(chunk));
        Value::Array(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preserves_order_and_length() {
        for n in [0, 1, CHUNK_LEN - 1, CHUNK_LEN, CHUNK_LEN + 1, 2 * CHUNK_LEN, 3 * CHUNK_LEN + 7] {
            let mut items = ArrayBuilder::default();
            let reserved: usize = (0..n).map(|i| items.push(i.into())).sum();
            assert_eq!(items.len(), n);
            assert!(reserved >= n * VALUE_BYTES && reserved <= 2 * n * VALUE_BYTES, "{n}");
            assert_eq!(items.into_value(), (0..n).map(Value::from).collect::<Value>(), "{n}");
        }
    }
}
