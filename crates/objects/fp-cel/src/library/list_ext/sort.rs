//! Sorts a list by a parallel list of keys.

use std::cmp::Ordering;

use crate::error::EvalError;
use crate::value::{List, Val, compare};

/// Sorts `items` by the corresponding `keys`. The sort is stable, whereas Go's is only stable for
/// up to twelve items.
pub fn by_keys<'a>(items: &List<'a>, keys: &List<'a>) -> Result<Val<'a>, EvalError> {
    if items.len() != keys.len() {
        return Err(EvalError::new(format!(
            "@sortByAssociatedKeys() expected a list of the same size as the associated keys list, \
             but got {} and {} elements respectively",
            items.len(),
            keys.len(),
        )));
    }
    let keys = keys.to_vec()?;
    let Some(first) = keys.first() else { return Ok(Val::List(items.clone())) };
    let is_ordered = compare(first, first).is_ok() || matches!(first, Val::Double(_));
    if !is_ordered {
        return Err(EvalError::new("list elements must be comparable"));
    }
    let kind = std::mem::discriminant(first);
    if keys.iter().any(|key| std::mem::discriminant(key) != kind) {
        return Err(EvalError::new("list elements must have the same type"));
    }
    let order = merge_sort(keys.len(), |a, b| compare(&keys[a], &keys[b]) == Ok(Ordering::Less));
    let sorted: Result<_, _> = order.into_iter().map(|i| items.get(i)).collect();
    Ok(Val::list(sorted?))
}

/// Returns the indices `0..n` in stable sorted order. Unlike the standard library's sort, this
/// tolerates a comparison that is not a total order, such as on doubles that include NaN.
fn merge_sort(n: usize, is_less: impl Fn(usize, usize) -> bool) -> Vec<usize> {
    let mut from: Vec<usize> = (0..n).collect();
    let mut to = Vec::with_capacity(n);
    let mut width = 1;
    while width < n {
        for pair in from.chunks(2 * width) {
            let (mut left, mut right) = pair.split_at(width.min(pair.len()));
            while let ([a, left_rest @ ..], [b, right_rest @ ..]) = (left, right) {
                if is_less(*b, *a) {
                    to.push(*b);
                    right = right_rest;
                } else {
                    to.push(*a);
                    left = left_rest;
                }
            }
            to.extend_from_slice(left);
            to.extend_from_slice(right);
        }
        std::mem::swap(&mut from, &mut to);
        to.clear();
        width *= 2;
    }
    from
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_stably() {
        let keys = [3, 1, 2, 1, 3, 0, 2];
        let order = merge_sort(keys.len(), |a, b| keys[a] < keys[b]);
        assert_eq!(order, [5, 1, 3, 2, 6, 0, 4]);
        assert!(merge_sort(0, |_, _| true).is_empty());
        assert_eq!(merge_sort(3, |_, _| true).len(), 3);
    }
}
