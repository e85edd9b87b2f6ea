//! A queue that serves keys round-robin, so that a key with many items cannot starve the others.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// A round-robin queue. Items with the same key are popped in FIFO order.
#[derive(Debug)]
pub struct FairQueue<K, T> {
    /// The queued items of each key. Empty queues are removed.
    by_key: HashMap<K, VecDeque<T>>,
    /// The keys that have items, in the order in which they will be served.
    key_order: VecDeque<K>,
    len: usize,
}

impl<K, T> Default for FairQueue<K, T> {
    fn default() -> Self {
        Self { by_key: HashMap::new(), key_order: VecDeque::new(), len: 0 }
    }
}

impl<K: Clone + Eq + Hash, T> FairQueue<K, T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn len_of(&self, key: &K) -> usize {
        self.by_key.get(key).map_or(0, VecDeque::len)
    }

    /// Shrinks the allocations to fit `capacity` keys, if possible.
    pub fn shrink_to(&mut self, capacity: usize) {
        self.by_key.shrink_to(capacity);
        self.key_order.shrink_to(capacity);
    }

    pub fn push(&mut self, key: &K, item: T) {
        self.len += 1;
        match self.by_key.get_mut(key) {
            Some(items) => items.push_back(item),
            None => {
                self.by_key.insert(key.clone(), [item].into());
                self.key_order.push_back(key.clone());
            }
        }
    }

    pub fn pop(&mut self) -> Option<T> {
        self.pop_matching(|_| true)
    }

    /// Removes and returns the next item whose key satisfies `predicate`.
    pub fn pop_matching(&mut self, predicate: impl Fn(&K) -> bool) -> Option<T> {
        let index = self.key_order.iter().position(predicate)?;
        let key = self.key_order.remove(index)?;
        let items = self.by_key.get_mut(&key)?;
        let item = items.pop_front();
        if items.is_empty() {
            self.by_key.remove(&key);
        } else {
            self.key_order.push_back(key);
        }
        self.len -= 1;
        item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pops_keys_round_robin() {
        let mut queue = FairQueue::default();
        for (key, item) in ["a1", "a2", "a3", "b4", "c5", "b6"].map(|text| text.split_at(1)) {
            queue.push(&key, item);
        }
        assert_eq!((queue.len(), queue.len_of(&"a"), queue.len_of(&"x")), (6, 3, 0));
        assert_eq!(queue.pop_matching(|key| *key == "b"), Some("4"));
        assert_eq!(queue.pop_matching(|key| *key == "x"), None);
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(rest, ["1", "5", "6", "2", "3"]);
        assert!(queue.is_empty() && queue.by_key.is_empty() && queue.key_order.is_empty());
    }
}
