//! Sets of field paths, stored as a trie. Each node holds the paths that end there (`members`) and
//! the subtrees for longer paths (`children`).
//!
//! Invariant: `members` and `children` are sorted by element and contain no duplicates.

mod fields_v1;

use crate::element::Element;

pub use fields_v1::Error;

/// The maximum depth of a set. It is lower than the limit for objects, because managed fields are
/// nested inside the object and must not push it over that limit.
pub const DEPTH_MAX: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Set {
    pub(crate) members: Vec<Element>,
    pub(crate) children: Vec<(Element, Set)>,
}

fn find<T>(list: &[T], element: &Element, key: impl Fn(&T) -> &Element) -> Result<usize, usize> {
    list.binary_search_by(|item| key(item).cmp(element))
}

impl Set {
    /// Builds a set from paths.
    pub fn from_paths<'a>(paths: impl IntoIterator<Item = &'a [Element]>) -> Self {
        let mut set = Self::default();
        paths.into_iter().for_each(|path| set.insert(path));
        set
    }

    /// Builds a set with a single path of field names.
    pub fn field(names: &[&str]) -> Self {
        let path: Vec<Element> = names.iter().map(|name| Element::field(name)).collect();
        Self::from_paths([path.as_slice()])
    }

    /// Adds a path. The empty path is ignored.
    pub fn insert(&mut self, path: &[Element]) {
        let Some((first, rest)) = path.split_first() else { return };
        if rest.is_empty() {
            if let Err(index) = find(&self.members, first, |m| m) {
                self.members.insert(index, first.clone());
            }
            return;
        }
        let index = match find(&self.children, first, |(e, _)| e) {
            Ok(index) => index,
            Err(index) => {
                self.children.insert(index, (first.clone(), Self::default()));
                index
            }
        };
        self.children[index].1.insert(rest);
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.children.iter().all(|(_, set)| set.is_empty())
    }

    pub fn has_member(&self, element: &Element) -> bool {
        find(&self.members, element, |m| m).is_ok()
    }

    /// Returns the subtree under `element`.
    pub fn child(&self, element: &Element) -> Option<&Self> {
        let index = find(&self.children, element, |(e, _)| e).ok()?;
        Some(&self.children[index].1)
    }

    pub fn has(&self, path: &[Element]) -> bool {
        match path {
            [] => false,
            [last] => self.has_member(last),
            [first, rest @ ..] => self.child(first).is_some_and(|set| set.has(rest)),
        }
    }

    /// Returns the length of the longest path.
    pub fn depth(&self) -> usize {
        let nested = self.children.iter().map(|(_, set)| set.depth()).max().unwrap_or(0);
        if nested > 0 { nested + 1 } else { usize::from(!self.members.is_empty()) }
    }

    /// Calls `f` with every path.
    pub fn for_each_path(&self, f: &mut dyn FnMut(&[Element])) {
        self.for_each_with_prefix(&mut Vec::new(), f);
    }

    fn for_each_with_prefix(&self, prefix: &mut Vec<Element>, f: &mut dyn FnMut(&[Element])) {
        for member in &self.members {
            prefix.push(member.clone());
            f(prefix);
            prefix.pop();
        }
        for (element, set) in &self.children {
            prefix.push(element.clone());
            set.for_each_with_prefix(prefix, f);
            prefix.pop();
        }
    }

    /// Returns whether every path is also in `other`.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.members.iter().all(|member| other.has_member(member))
            && self.children.iter().all(|(element, set)| {
                other.child(element).map_or_else(|| set.is_empty(), |o| set.is_subset(o))
            })
    }

    /// Returns the union of all sets. This takes O(n log n) in the number of paths, regardless of
    /// the number of sets.
    pub fn union(sets: impl IntoIterator<Item = Self>) -> Self {
        let mut sets = sets.into_iter().filter(|set| !set.is_empty());
        let mut out = sets.next().unwrap_or_default();
        let n_before = out.members.len() + out.children.len();
        for set in sets {
            out.members.extend(set.members);
            out.children.extend(set.children);
        }
        if out.members.len() + out.children.len() == n_before {
            return out;
        }
        out.members.sort();
        out.members.dedup();
        out.children.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut all = std::mem::take(&mut out.children).into_iter().peekable();
        while let Some((element, set)) = all.next() {
            let mut same = vec![set];
            while let Some((_, set)) = all.next_if(|(next, _)| *next == element) {
                same.push(set);
            }
            let set = if same.len() == 1 { same.remove(0) } else { Self::union(same) };
            out.children.push((element, set));
        }
        out
    }

    /// Returns the paths that are in both sets.
    pub fn intersection(&self, other: &Self) -> Self {
        let members = self.members.iter().filter(|m| other.has_member(m)).cloned().collect();
        let mut children = Vec::new();
        for (element, set) in &self.children {
            if let Some(other_child) = other.child(element) {
                let both = set.intersection(other_child);
                if !both.is_empty() {
                    children.push((element.clone(), both));
                }
            }
        }
        Self { members, children }
    }

    /// Removes the paths in `other`. If `recursive` is set, also removes their descendants.
    fn remove(&mut self, other: &Self, recursive: bool) {
        if other.members.is_empty() && other.children.is_empty() {
            return;
        }
        self.members.retain(|member| !other.has_member(member));
        self.children.retain_mut(|(element, set)| {
            if recursive && other.has_member(element) {
                return false;
            }
            match other.child(element) {
                None => true,
                Some(other_child) => {
                    set.remove(other_child, recursive);
                    !set.is_empty()
                }
            }
        });
    }

    pub fn difference(mut self, other: &Self) -> Self {
        self.remove(other, false);
        self
    }

    pub fn recursive_difference(mut self, other: &Self) -> Self {
        self.remove(other, true);
        self
    }
}

#[cfg(test)]
mod tests;
