//! How a write changes field ownership: the rules of `structured-merge-diff/merge`.

mod prune;

use std::borrow::Cow;
use std::collections::BTreeMap;

use fp_object::Object;
use fp_object::meta::Meta;
use fp_schema::merge::Schema;

use crate::conflict::Conflicts;
use crate::managed::{ManagedFields, Manager, OwnedFields};
use crate::set::Set;
use crate::typed::{self, Comparison};
use crate::value;

/// A failure to convert an object to another version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConvertError(pub String);

/// Converts an object to the given apiVersion.
pub type Converter<'a> = &'a dyn Fn(&Object, &str) -> Result<Object, ConvertError>;

/// Updates field ownership for writes to one resource or subresource.
#[derive(Clone, Copy)]
pub struct Updater<'a> {
    /// The apiVersion of the request, such as `v1` or `example.dev/v1`.
    pub api_version: &'a str,
    /// Returns the merge schema for an apiVersion. `None` means that the version no longer exists,
    /// and its managers are dropped.
    pub schema: &'a dyn Fn(&str) -> Option<&'a Schema>,
    pub convert: Converter<'a>,
    /// The fields that this resource or subresource cannot change, by apiVersion. A write never
    /// takes ownership of them.
    pub reset: &'a [(String, Set)],
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Conversion to another version failed, or its result does not match the schema.
    #[error("{0}")]
    Convert(String),
    #[error("no corresponding type for {0}")]
    NoVersion(String),
    #[error("{0}")]
    Conflicts(Conflicts),
}

/// A converted object and the schema for its version.
type VersionedObject<'a, 'o> = (&'a Schema, Cow<'o, Object>);

impl<'a> Updater<'a> {
    /// Converts an object to `version`. Returns `None` if the version does not exist.
    fn convert_to<'o>(
        &self,
        object: &'o Object,
        version: &str,
        error_prefix: &str,
    ) -> Result<Option<VersionedObject<'a, 'o>>, Error> {
        let Some(schema) = (self.schema)(version) else { return Ok(None) };
        if object.api_version() == version {
            return Ok(Some((schema, Cow::Borrowed(object))));
        }
        let invalid =
            |reason: &dyn std::fmt::Display| Error::Convert(format!("{error_prefix}{reason}"));
        let object = (self.convert)(object, version).map_err(|e| invalid(&e))?;
        typed::validate(schema, &object, false).map_err(|e| invalid(&e))?;
        Ok(Some((schema, Cow::Owned(object))))
    }

    pub fn request_schema(&self) -> Result<&'a Schema, Error> {
        (self.schema)(self.api_version).ok_or_else(|| Error::NoVersion(self.api_version.into()))
    }

    fn reset_fields(&self, version: &str) -> Option<&'a Set> {
        self.reset.iter().find(|(reset_version, _)| reset_version == version).map(|(_, set)| set)
    }

    fn without_reset(&self, set: Set) -> Set {
        match self.reset_fields(self.api_version) {
            Some(reset) => set.recursive_difference(reset),
            None => set,
        }
    }

    /// Records an update by removing the changed fields from their previous managers. Returns the
    /// fields that the updating manager now owns.
    pub fn update(
        &self,
        live: &Object,
        new: &Object,
        managed: &mut ManagedFields,
    ) -> Result<Set, Error> {
        self.reconcile(live, managed)?;
        let changes = self.revoke_changed_fields(live, new, managed, None, true)?;
        Ok(self.without_reset(Set::union([changes.modified, changes.added])))
    }

    /// Merges a configuration into the live object, and prunes the fields that its manager applied
    /// before but now omits. Returns `None` if the object is unchanged.
    pub fn apply(
        &self,
        live: &Object,
        config: &Object,
        managed: &mut ManagedFields,
        manager: &Manager,
        force: bool,
    ) -> Result<Option<Object>, Error> {
        self.reconcile(live, managed)?;
        let schema = self.request_schema()?;
        let merged = typed::merge(schema, live, config);
        let set = self.without_reset(typed::field_set(schema, config));
        let last = managed.managers.remove(manager);
        let owned = OwnedFields {
            set,
            api_version: self.api_version.into(),
            applied: true,
            time: last.as_ref().and_then(|last| last.time.clone()),
        };
        managed.managers.insert(manager.clone(), owned);
        let new = match last {
            Some(last) => self.prune(merged, managed, manager, last)?,
            None => merged,
        };
        self.revoke_changed_fields(live, &new, managed, Some(manager), force)?;
        Ok((!value::equal_maps(live, &new)).then_some(new))
    }

    /// Removes changed and deleted fields from all managers except `applier`. Unless `force` is
    /// set, changing another manager's field is a conflict.
    fn revoke_changed_fields(
        &self,
        live: &Object,
        new: &Object,
        managed: &mut ManagedFields,
        applier: Option<&Manager>,
        force: bool,
    ) -> Result<Comparison, Error> {
        const OLD: &str = "failed to convert old object: ";
        const NEW: &str = "failed to convert new object: ";
        let compare = |version: &str| -> Result<Option<Comparison>, Error> {
            let (Some((schema, live)), Some((_, new))) =
                (self.convert_to(live, version, OLD)?, self.convert_to(new, version, NEW)?)
            else {
                return Ok(None);
            };
            let compared = typed::compare(schema, &live, &new);
            Ok(Some(match self.reset_fields(version) {
                Some(reset) => compared.exclude(reset),
                None => compared,
            }))
        };
        let request_changes =
            compare(self.api_version)?.ok_or_else(|| Error::NoVersion(self.api_version.into()))?;
        let mut versions = BTreeMap::from([(self.api_version.to_owned(), Some(request_changes))]);
        let mut conflicts = Conflicts::default();
        let mut lost: Vec<(Manager, Option<Set>)> = Vec::new();
        for (manager, owned) in &managed.managers {
            if Some(manager) == applier {
                continue;
            }
            if !versions.contains_key(&owned.api_version) {
                versions.insert(owned.api_version.clone(), compare(&owned.api_version)?);
            }
            let Some(Some(changes)) = versions.get(&owned.api_version) else {
                lost.push((manager.clone(), None));
                continue;
            };
            let taken = Set::union([
                owned.set.intersection(&changes.modified),
                owned.set.intersection(&changes.added),
            ]);
            if !taken.is_empty() {
                conflicts.add(manager, &taken);
            }
            let removed = owned.set.intersection(&changes.removed);
            if !taken.is_empty() || !removed.is_empty() {
                lost.push((manager.clone(), Some(Set::union([taken, removed]))));
            }
        }
        if !force && !conflicts.0.is_empty() {
            return Err(Error::Conflicts(conflicts));
        }
        for (manager, set) in lost {
            match (set, managed.managers.get_mut(&manager)) {
                (Some(set), Some(owned)) => {
                    owned.set = std::mem::take(&mut owned.set).difference(&set)
                }
                _ => drop(managed.managers.remove(&manager)),
            }
        }
        managed.managers.retain(|_, owned| !owned.set.is_empty());
        Ok(versions.remove(self.api_version).flatten().unwrap_or_default())
    }

    /// Adapts every manager's fields to the current schema, and drops managers whose version no
    /// longer exists.
    fn reconcile(&self, live: &Object, managed: &mut ManagedFields) -> Result<(), Error> {
        let mut schemas: BTreeMap<String, Option<&Schema>> = BTreeMap::new();
        for owned in managed.managers.values_mut() {
            let version = &owned.api_version;
            if !schemas.contains_key(version) {
                let schema = self.convert_to(live, version, "")?.map(|(schema, _)| schema);
                schemas.insert(version.clone(), schema);
            }
            if let Some(Some(schema)) = schemas.get(version)
                && let Some(set) = typed::reconcile(schema, &owned.set)
            {
                owned.set = set;
            }
        }
        let is_known = |version: &String| schemas.get(version).is_some_and(Option::is_some);
        managed.managers.retain(|_, owned| is_known(&owned.api_version));
        Ok(())
    }
}
