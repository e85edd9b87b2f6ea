//! Derives strategic merge patch rules from a structural schema.

use fp_object::patch::PatchSchema;

use super::node::{ListType, Node};

/// Builds the patch schema for `node`. Lists of type `map` merge by their first key, sets merge by
/// value, and atomic lists are replaced. Subtrees without mergeable lists are omitted.
pub(super) fn build(node: &Node) -> PatchSchema {
    let merge_key = match &node.list {
        ListType::Map(keys) => keys.first().cloned(),
        ListType::Set => Some(Box::default()),
        ListType::Atomic => None,
    };
    // For a list, `fields` describes its items.
    let node = node.items.as_deref().unwrap_or(node);
    let non_empty = |node: &Node| Some(build(node)).filter(|s| !s.is_empty());
    PatchSchema {
        merge_key,
        fields: node
            .properties
            .iter()
            .filter_map(|(name, node)| Some((name.clone(), non_empty(node)?)))
            .collect(),
        additional: node.additional.schema().and_then(non_empty).map(Box::new),
    }
}
