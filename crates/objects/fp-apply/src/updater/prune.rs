//! Prunes the fields that a manager applied before but now omits, unless another manager owns them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use fp_object::Object;
use fp_schema::merge::Schema;

use super::{Error, Updater};
use crate::managed::{ManagedFields, Manager, OwnedFields};
use crate::set::Set;
use crate::typed;

impl Updater<'_> {
    /// Prunes `merged`. `managed` contains the fields that the manager applies now, and `last` the
    /// fields that it applied before.
    pub(super) fn prune(
        &self,
        merged: Object,
        managed: &ManagedFields,
        manager: &Manager,
        last: OwnedFields,
    ) -> Result<Object, Error> {
        // There is nothing to prune if all previous fields are applied again. Skip this shortcut if
        // other versions are involved, because converting to them may report errors.
        let one_version = managed.managers.values().all(|s| s.api_version == last.api_version);
        let all_reapplied = one_version
            && managed
                .managers
                .get(manager)
                .is_some_and(|current| last.set.is_subset(&current.set));
        if last.set.is_empty() || all_reapplied {
            return Ok(merged);
        }
        let version = last.api_version.as_str();
        const MERGED: &str =
            "failed to prune fields: failed to convert merged object to last applied version: ";
        const DANGLING: &str = "failed to prune fields: failed add back dangling items: \
                                failed to convert pruned object to last applied version: ";
        let Some((schema, full)) = self.convert_to(&merged, version, MERGED)? else {
            return Ok(merged);
        };
        let to_remove = typed::with_named_parents(schema, &last.set);
        let pruned = typed::remove(schema, full.clone().into_owned(), &to_remove);
        let pruned = self.add_back_owned(&full, pruned, version, managed)?;
        let pruned = match self.convert_to(&pruned, version, DANGLING)? {
            Some((_, pruned)) => add_back_dangling(schema, &full, &pruned, &to_remove),
            None => full.into_owned(),
        };
        match self.convert_to(&pruned, self.api_version, "failed to prune fields: ")? {
            Some((_, pruned)) => Ok(pruned.into_owned()),
            None => Err(Error::NoVersion(self.api_version.into())),
        }
    }

    /// Restores the pruned fields that any manager owns. Handles one version at a time, starting
    /// with `pruned_version`.
    fn add_back_owned(
        &self,
        merged: &Object,
        pruned: Object,
        pruned_version: &str,
        managed: &ManagedFields,
    ) -> Result<Object, Error> {
        let mut sets: BTreeMap<&str, Vec<Set>> = BTreeMap::new();
        for owned in managed.managers.values() {
            sets.entry(&owned.api_version).or_default().push(owned.set.clone());
        }
        let first = sets.remove_entry(pruned_version);
        let mut merged = Cow::Borrowed(merged);
        let mut pruned = pruned;
        for (version, sets) in first.into_iter().chain(sets) {
            let at_version = |label: &str| {
                format!(
                    "failed to prune fields: failed add back owned items: failed to convert {label} object at version {version}: "
                )
            };
            let (Some((schema, full)), Some((_, rest))) = (
                self.convert_to(&merged, version, &at_version("merged"))?,
                self.convert_to(&pruned, version, &at_version("pruned"))?,
            ) else {
                continue;
            };
            let managed = typed::with_named_parents(schema, &Set::union(sets));
            let kept = typed::with_named_parents(schema, &typed::field_set(schema, &rest));
            let all = typed::with_named_parents(schema, &typed::field_set(schema, &full));
            let to_remove = all.difference(&Set::union([kept, managed]));
            let full = full.into_owned();
            pruned = typed::remove(schema, full.clone(), &to_remove);
            merged = Cow::Owned(full);
        }
        Ok(pruned)
    }
}

/// Limits pruning to the fields that were previously applied. Fields that were added along with
/// them, such as defaults, are restored.
fn add_back_dangling(schema: &Schema, merged: &Object, pruned: &Object, last: &Set) -> Object {
    let kept = typed::with_named_parents(schema, &typed::field_set(schema, pruned));
    let all = typed::with_named_parents(schema, &typed::field_set(schema, merged));
    let to_remove = all.difference(&kept).intersection(last);
    typed::remove(schema, merged.clone(), &to_remove)
}
