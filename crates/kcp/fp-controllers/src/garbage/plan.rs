//! What becomes of a dependent.

use std::collections::HashSet;
use std::sync::LazyLock;

use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::object_meta::owners;
use fp_object::{Object, Value};
use fp_verbs::request::options::Propagation;
use memchr::memmem::Finder;

/// Keeps an owner until its dependents have been let go.
pub const ORPHAN: &str = "orphan";
/// Keeps an owner until the dependents that block it are gone.
pub const FOREGROUND: &str = "foregroundDeletion";

/// One of an object's owners, as it names it.
#[derive(Clone, Debug, PartialEq)]
pub struct Reference {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    /// The object blocks this owner's deletion (`blockOwnerDeletion`).
    pub blocks: bool,
}

/// What is known of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Solid,
    /// It is being deleted, and waits for its dependents.
    Waits,
    /// Like `Waits`, but its grace period is not over. It does not cause a write on its own.
    WaitsSoon,
    Gone,
    /// Nobody serves its kind here: nothing may be concluded.
    Unknown,
}

#[derive(Debug, PartialEq)]
pub enum Verdict {
    Keep,
    /// These owners are to be taken out: another keeps the object.
    LetGo(HashSet<String>),
    Delete(Propagation),
}

/// Whether a body may have owners, without parsing it.
pub fn may_name_owners(json: &[u8]) -> bool {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"ownerReferences\""));
    FINDER.find(json).is_some()
}

/// Whether a body may have a finalizer of the collector.
pub fn may_wait(json: &[u8]) -> bool {
    static FINDERS: LazyLock<[Finder<'static>; 2]> =
        LazyLock::new(|| [Finder::new("\"orphan\""), Finder::new("\"foregroundDeletion\"")]);
    FINDERS.iter().any(|finder| finder.find(json).is_some())
}

pub fn references(object: &Object) -> Vec<Reference> {
    let text = |of: &Value, key: &str| of[key].as_str().unwrap_or("").to_owned();
    let reference = |of: &Value| Reference {
        api_version: text(of, "apiVersion"),
        kind: text(of, "kind"),
        name: text(of, "name"),
        uid: text(of, "uid"),
        blocks: of["blockOwnerDeletion"] == true,
    };
    owners(object).iter().map(reference).collect()
}

/// `owners` by their uids; `has_dependents`: the object owns others itself.
pub fn verdict(object: &Object, owners: &[(String, Owner)], has_dependents: bool) -> Verdict {
    let finalizers = object.finalizers();
    let is = |state: Owner| owners.iter().any(|(_, o)| *o == state);
    if is(Owner::Unknown) || !(is(Owner::Waits) || is(Owner::Gone)) {
        return Verdict::Keep;
    }
    // On its way already; one that waits for its own dependents is seen as an owner.
    if object.is_deleting() {
        return Verdict::Keep;
    }
    if is(Owner::Solid) {
        let lost = owners.iter().filter(|(_, o)| *o != Owner::Solid);
        return Verdict::LetGo(lost.map(|(uid, _)| uid.clone()).collect());
    }
    Verdict::Delete(if is(Owner::Waits) && has_dependents {
        Propagation::Foreground
    } else if finalizers.contains(&ORPHAN) {
        Propagation::Orphan
    } else if finalizers.contains(&FOREGROUND) {
        Propagation::Foreground
    } else {
        Propagation::Background
    })
}

/// Lets the owners of an object go without waiting for it.
pub fn unblock_owners(object: &mut Object) {
    let mut references = owners(object).to_vec();
    for blocks in references.iter_mut().filter_map(|r| r.get_mut("blockOwnerDeletion")) {
        *blocks = false.into();
    }
    object.set_meta("ownerReferences", references);
}

pub fn without_owners(object: &mut Object, uids: &HashSet<String>) {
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

/// Whether an object has a finalizer of the collector.
pub fn waits(entry: &Entry) -> bool {
    let has =
        |object: &Object| object.finalizers().iter().any(|f| [ORPHAN, FOREGROUND].contains(f));
    may_wait(&entry.json) && has(&entry.metadata())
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
        use Owner::{Gone, Solid, Unknown, Waits, WaitsSoon};
        use Propagation::{Background, Foreground, Orphan};
        let plain = object(json!({}));
        let of = |object: &Object, owners: &[Owner], has: bool| {
            let owners: Vec<(String, Owner)> =
                owners.iter().enumerate().map(|(i, o)| (format!("u{i}"), *o)).collect();
            verdict(object, &owners, has)
        };
        assert_eq!(of(&plain, &[], false), Verdict::Keep);
        assert_eq!(of(&plain, &[Solid], false), Verdict::Keep);
        assert_eq!(of(&plain, &[Gone, Unknown], false), Verdict::Keep);
        assert_eq!(of(&plain, &[Gone], false), Verdict::Delete(Background));
        assert_eq!(of(&plain, &[Gone, Gone], true), Verdict::Delete(Background));
        assert_eq!(of(&plain, &[Waits], false), Verdict::Delete(Background));
        assert_eq!(of(&plain, &[Waits], true), Verdict::Delete(Foreground));
        let lost = Verdict::LetGo(["u0".into(), "u2".into()].into());
        assert_eq!(of(&plain, &[Gone, Solid, Waits], true), lost);
        // Owners that are about to go are let go in the same write, but cause none.
        assert_eq!(of(&plain, &[WaitsSoon, Solid, Waits], true), lost);
        assert_eq!(of(&plain, &[WaitsSoon, Solid], true), Verdict::Keep);
        assert_eq!(of(&plain, &[WaitsSoon], true), Verdict::Keep);
        assert_eq!(of(&plain, &[WaitsSoon, Gone], false), Verdict::Delete(Background));
        let deleting = object(json!({"deletionTimestamp": "t"}));
        assert_eq!(of(&deleting, &[Gone], false), Verdict::Keep);
        let asked = object(json!({"finalizers": [ORPHAN]}));
        assert_eq!(of(&asked, &[Gone], false), Verdict::Delete(Orphan));
        let asked = object(json!({"finalizers": [FOREGROUND]}));
        assert_eq!(of(&asked, &[Gone], false), Verdict::Delete(Foreground));
    }

    #[test]
    fn owners_that_wait() {
        let mut dependent = object(json!({"finalizers": ["a", ORPHAN], "ownerReferences": [
            {"uid": "x", "blockOwnerDeletion": true}, {"uid": "y"},
        ]}));
        let blocks: Vec<bool> = references(&dependent).iter().map(|r| r.blocks).collect();
        assert_eq!(blocks, [true, false]);
        without_owners(&mut dependent, &["x".to_owned()].into());
        assert_eq!(references(&dependent).len(), 1);
        without_owners(&mut dependent, &["y".to_owned()].into());
        dependent.remove_finalizer(ORPHAN);
        assert_eq!(Value::Object(dependent), json!({"metadata": {"finalizers": ["a"]}}));
        assert!(may_name_owners(br#"{"ownerReferences":[]}"#) && !may_name_owners(b"{}"));
        assert!(
            may_wait(br#"["orphan"]"#)
                && may_wait(br#"["foregroundDeletion"]"#)
                && !may_wait(b"[]")
        );
    }
}
