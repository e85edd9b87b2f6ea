//! Decides whether to keep, update or delete a dependent.

use std::collections::HashSet;
use std::sync::LazyLock;

use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::object_meta::owners;
use fp_object::{Object, Value};
use fp_verbs::request::options::Propagation;
use memchr::memmem::Finder;

/// The finalizer that keeps an owner until its dependents have been orphaned.
pub const ORPHAN: &str = "orphan";
/// The finalizer that keeps an owner until its blocking dependents have been deleted.
pub const FOREGROUND: &str = "foregroundDeletion";

/// An entry of `metadata.ownerReferences`.
#[derive(Clone, Debug, PartialEq)]
pub struct OwnerReference {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    /// Whether the dependent blocks this owner's deletion (`blockOwnerDeletion`).
    pub blocks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerState {
    Present,
    /// The owner is terminating and waiting for its dependents.
    Waiting,
    /// Like `Waiting`, but the owner's delay has not elapsed. This state alone never causes a
    /// write.
    WaitingDelayed,
    Gone,
    /// The cluster does not serve the owner's kind, or the reference is invalid.
    Unknown,
}

#[derive(Debug, PartialEq)]
pub enum Verdict {
    Keep,
    /// Remove the references to these owners. Another owner keeps the object alive.
    RemoveOwners(HashSet<String>),
    Delete(Propagation),
}

/// Returns whether an object may have owner references, without parsing it.
pub fn may_have_owners(json: &[u8]) -> bool {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"ownerReferences\""));
    FINDER.find(json).is_some()
}

/// Returns whether an object may have a garbage collection finalizer, without parsing it.
pub fn may_have_gc_finalizer(json: &[u8]) -> bool {
    static FINDERS: LazyLock<[Finder<'static>; 2]> =
        LazyLock::new(|| [Finder::new("\"orphan\""), Finder::new("\"foregroundDeletion\"")]);
    FINDERS.iter().any(|finder| finder.find(json).is_some())
}

pub fn references(object: &Object) -> Vec<OwnerReference> {
    let text = |value: &Value, key: &str| value[key].as_str().unwrap_or("").to_owned();
    let reference = |value: &Value| OwnerReference {
        api_version: text(value, "apiVersion"),
        kind: text(value, "kind"),
        name: text(value, "name"),
        uid: text(value, "uid"),
        blocks: value["blockOwnerDeletion"] == true,
    };
    owners(object).iter().map(reference).collect()
}

/// Decides what to do with `object`, given the UID and state of each owner and whether it has
/// dependents of its own.
pub fn verdict(object: &Object, owners: &[(String, OwnerState)], has_dependents: bool) -> Verdict {
    let finalizers = object.finalizers();
    let any_owner_is = |state: OwnerState| owners.iter().any(|(_, o)| *o == state);
    if any_owner_is(OwnerState::Unknown)
        || !(any_owner_is(OwnerState::Waiting) || any_owner_is(OwnerState::Gone))
    {
        return Verdict::Keep;
    }
    // Already terminating. If it is waiting for its own dependents, it is handled as an owner.
    if object.is_deleting() {
        return Verdict::Keep;
    }
    if any_owner_is(OwnerState::Present) {
        let removed = owners.iter().filter(|(_, o)| *o != OwnerState::Present);
        return Verdict::RemoveOwners(removed.map(|(uid, _)| uid.clone()).collect());
    }
    Verdict::Delete(if any_owner_is(OwnerState::Waiting) && has_dependents {
        Propagation::Foreground
    } else if finalizers.contains(&ORPHAN) {
        Propagation::Orphan
    } else if finalizers.contains(&FOREGROUND) {
        Propagation::Foreground
    } else {
        Propagation::Background
    })
}

/// Clears `blockOwnerDeletion`, so that the object's owners no longer wait for it.
pub fn unblock_owners(object: &mut Object) {
    let mut references = owners(object).to_vec();
    for blocks in references.iter_mut().filter_map(|r| r.get_mut("blockOwnerDeletion")) {
        *blocks = false.into();
    }
    object.set_meta("ownerReferences", references);
}

pub fn remove_owners(object: &mut Object, uids: &HashSet<String>) {
    let kept: Vec<Value> = owners(object)
        .iter()
        .filter(|o| o["uid"].as_str().is_none_or(|uid| !uids.contains(uid)))
        .cloned()
        .collect();
    if kept.is_empty() {
        object.remove_at(&["metadata", "ownerReferences"]);
    } else {
        object.set_meta("ownerReferences", kept);
    }
}

/// Returns whether an object has the `orphan` or `foregroundDeletion` finalizer.
pub fn has_gc_finalizer(entry: &Entry) -> bool {
    let has =
        |object: &Object| object.finalizers().iter().any(|f| [ORPHAN, FOREGROUND].contains(f));
    may_have_gc_finalizer(&entry.json) && has(&entry.metadata())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(metadata: Value) -> Object {
        json!({"metadata": metadata}).as_object().expect("an object").clone()
    }

    #[test]
    fn verdicts() {
        use OwnerState::{Gone, Present, Unknown, Waiting, WaitingDelayed};
        use Propagation::{Background, Foreground, Orphan};
        let plain = object(json!({}));
        let decide = |object: &Object, owners: &[OwnerState], has: bool| {
            let owners: Vec<(String, OwnerState)> =
                owners.iter().enumerate().map(|(i, o)| (format!("u{i}"), *o)).collect();
            verdict(object, &owners, has)
        };
        assert_eq!(decide(&plain, &[], false), Verdict::Keep);
        assert_eq!(decide(&plain, &[Present], false), Verdict::Keep);
        assert_eq!(decide(&plain, &[Gone, Unknown], false), Verdict::Keep);
        assert_eq!(decide(&plain, &[Gone], false), Verdict::Delete(Background));
        assert_eq!(decide(&plain, &[Gone, Gone], true), Verdict::Delete(Background));
        assert_eq!(decide(&plain, &[Waiting], false), Verdict::Delete(Background));
        assert_eq!(decide(&plain, &[Waiting], true), Verdict::Delete(Foreground));
        let removed = Verdict::RemoveOwners(["u0".into(), "u2".into()].into());
        assert_eq!(decide(&plain, &[Gone, Present, Waiting], true), removed);
        // Owners in `WaitingDelayed` are removed in the same write, but never cause one.
        assert_eq!(decide(&plain, &[WaitingDelayed, Present, Waiting], true), removed);
        assert_eq!(decide(&plain, &[WaitingDelayed, Present], true), Verdict::Keep);
        assert_eq!(decide(&plain, &[WaitingDelayed], true), Verdict::Keep);
        assert_eq!(decide(&plain, &[WaitingDelayed, Gone], false), Verdict::Delete(Background));
        let deleting = object(json!({"deletionTimestamp": "t"}));
        assert_eq!(decide(&deleting, &[Gone], false), Verdict::Keep);
        let with_finalizer = object(json!({"finalizers": [ORPHAN]}));
        assert_eq!(decide(&with_finalizer, &[Gone], false), Verdict::Delete(Orphan));
        let with_finalizer = object(json!({"finalizers": [FOREGROUND]}));
        assert_eq!(decide(&with_finalizer, &[Gone], false), Verdict::Delete(Foreground));
    }

    #[test]
    fn reads_and_removes_owner_references() {
        let mut dependent = object(json!({"finalizers": ["a", ORPHAN], "ownerReferences": [
            {"uid": "x", "blockOwnerDeletion": true}, {"uid": "y"},
        ]}));
        let blocks: Vec<bool> = references(&dependent).iter().map(|r| r.blocks).collect();
        assert_eq!(blocks, [true, false]);
        remove_owners(&mut dependent, &["x".to_owned()].into());
        assert_eq!(references(&dependent).len(), 1);
        remove_owners(&mut dependent, &["y".to_owned()].into());
        dependent.remove_finalizer(ORPHAN);
        assert_eq!(Value::Object(dependent), json!({"metadata": {"finalizers": ["a"]}}));
        assert!(may_have_owners(br#"{"ownerReferences":[]}"#) && !may_have_owners(b"{}"));
        assert!(
            may_have_gc_finalizer(br#"["orphan"]"#)
                && may_have_gc_finalizer(br#"["foregroundDeletion"]"#)
                && !may_have_gc_finalizer(b"[]")
        );
    }
}
