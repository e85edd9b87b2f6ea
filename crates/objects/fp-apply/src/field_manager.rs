//! The field manager. It implements Kubernetes' chain of managers (`managedfields/internal`) as two
//! methods, `update` and `apply`.

use std::sync::LazyLock;

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::merge::Schema;

use crate::conflict::Conflicts;
use crate::managed::{self, ManagedFields, Manager, OwnedFields};
use crate::set::{self, Set};
use crate::updater::{self, Updater};
use crate::{cap, last_applied, typed};

/// The manager that takes ownership of the existing fields on the first apply to an object without
/// managed fields.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";
/// The manager name of `kubectl apply --server-side`. It gets special handling to ease migration
/// from client-side apply.
const KUBECTL: &str = "kubectl";

/// The fields that no manager can own (`stripmeta.go`).
static STRIPPED: LazyLock<Set> = LazyLock::new(|| {
    const METADATA_FIELDS: [&str; 9] = [
        "name",
        "namespace",
        "creationTimestamp",
        "selfLink",
        "uid",
        "clusterName",
        "generation",
        "managedFields",
        "resourceVersion",
    ];
    let metadata_fields = METADATA_FIELDS.map(|name| Set::field(&["metadata", name]));
    let roots = ["apiVersion", "kind", "metadata"].map(|name| Set::field(&[name]));
    Set::union(metadata_fields.into_iter().chain(roots))
});

/// The reason an apply was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Maps to HTTP 400.
    #[error("{0}")]
    BadRequest(String),
    /// Maps to HTTP 409.
    #[error("{0}")]
    Conflicts(Conflicts),
    /// Maps to HTTP 500. This includes a configuration that does not match the schema.
    #[error("{0}")]
    Internal(String),
}

/// The field manager for one version of a resource or subresource.
#[derive(Clone, Copy)]
pub struct FieldManager<'a> {
    pub updater: Updater<'a>,
    /// The kind, such as `ConfigMap`.
    pub kind_name: &'a str,
    /// Empty for the main resource.
    pub subresource: &'a str,
    /// Returns an empty object of this kind, which is the baseline for a create.
    pub empty: &'a dyn Fn() -> Object,
    /// The current time in RFC 3339 format.
    pub now: &'a str,
}

/// Returns whether the object is already stored, as opposed to being created.
fn exists(object: &Object) -> bool {
    !object.uid().is_empty()
}

impl FieldManager<'_> {
    /// Records in `new` that `manager` owns the fields that differ from `live`. For a create,
    /// `live` is the empty object. If the fields cannot be determined, `new` is left without
    /// managed fields.
    pub fn update(&self, live: &Object, new: &mut Object, manager: &str) {
        let mut managed = self.decode_for_update(live, new);
        new.remove_at(&["metadata", "managedFields"]);
        // An update does not start tracking an existing object that has no managed fields.
        if managed.managers.is_empty() && exists(live) {
            return;
        }
        if self.record_update(live, new, &mut managed, manager).is_ok() {
            managed.encode_into(new);
        }
    }

    /// Returns the managed fields to start from. A client may replace them, or clear them by
    /// sending an empty list.
    fn decode_for_update(&self, live: &Object, new: &Object) -> ManagedFields {
        let live = || {
            let entries = managed::entries(live).map_or(&[][..], Vec::as_slice);
            ManagedFields::decode(entries).unwrap_or_default()
        };
        let Some(sent) = managed::entries(new).filter(|_| self.subresource.is_empty()) else {
            return live();
        };
        let is_reset = match sent.as_slice() {
            [] => true,
            [Value::Object(entry)] => entry.values().all(|v| v.is_null() || *v == ""),
            _ => false,
        };
        match ManagedFields::decode(sent) {
            _ if is_reset => ManagedFields::default(),
            Ok(managed) => managed,
            Err(_) => live(),
        }
    }

    fn record_update(
        &self,
        live: &Object,
        new: &Object,
        managed: &mut ManagedFields,
        manager: &str,
    ) -> Result<(), String> {
        let schema = self.updater.request_schema().map_err(|e| e.to_string())?;
        for (label, object) in [("new", new), ("live", live)] {
            typed::validate(schema, object, true).map_err(|reason| {
                format!(
                    "failed to convert {label} object ({}) to smd typed: {reason}",
                    describe(object)
                )
            })?;
        }
        let failed = |e| format!("failed to update ManagedFields ({}): {e}", describe(new));
        let set = self.updater.update(live, new, managed).map_err(failed)?;
        let set = set.difference(&STRIPPED);
        check_depth(&set)?;
        if !set.is_empty() {
            let manager = self.manager(manager, false);
            let before = managed.managers.remove(&manager).map(|owned| owned.set);
            let owned = OwnedFields {
                set: Set::union(before.into_iter().chain([set])),
                api_version: self.updater.api_version.into(),
                applied: false,
                time: Some(self.now.into()),
            };
            managed.managers.insert(manager, owned);
        }
        cap::cap_updaters(managed);
        Ok(())
    }

    fn manager(&self, name: &str, is_apply: bool) -> Manager {
        Manager {
            name: if name.is_empty() { "unknown".into() } else { name.into() },
            is_apply,
            api_version: if is_apply { String::new() } else { self.updater.api_version.into() },
            subresource: self.subresource.into(),
        }
    }

    /// Applies a configuration to the live object and returns the result. The caller is responsible
    /// for defaulting.
    pub fn apply(
        &self,
        live: &Object,
        config: &Object,
        manager: &str,
        force: bool,
    ) -> Result<Object, Error> {
        let entries = managed::entries(live).map_or(&[][..], Vec::as_slice);
        let managed = ManagedFields::decode(entries)
            .map_err(|e| Error::Internal(format!("failed to decode managed fields: {e}")))?;
        self.check_kind(config)?;
        let (mut object, managed) = match self.apply_once(live, config, &managed, manager, force) {
            Err(Error::Conflicts(conflicts)) if manager == KUBECTL => {
                let allowed = self.request_schema().ok().and_then(|schema| {
                    last_applied::unchanged_fields(schema, live, self.updater.api_version)
                });
                let remaining = match allowed {
                    None => conflicts,
                    Some(allowed) => last_applied::filter_conflicts(conflicts, &allowed),
                };
                if !remaining.0.is_empty() {
                    return Err(Error::Conflicts(remaining));
                }
                self.apply_once(live, config, &managed, manager, true)?
            }
            result => result?,
        };
        if manager == KUBECTL {
            last_applied::update_annotation(&mut object, config);
        }
        managed.encode_into(&mut object);
        Ok(object)
    }

    fn request_schema(&self) -> Result<&Schema, Error> {
        self.updater.request_schema().map_err(|e| Error::Internal(e.to_string()))
    }

    fn apply_once(
        &self,
        live: &Object,
        config: &Object,
        managed: &ManagedFields,
        manager: &str,
        force: bool,
    ) -> Result<(Object, ManagedFields), Error> {
        let mut managed = managed.clone();
        if managed.managers.is_empty() {
            self.record_update(&(self.empty)(), live, &mut managed, BEFORE_FIRST_APPLY).map_err(
                |e| Error::Internal(format!("failed to create manager for existing fields: {e}")),
            )?;
        }
        if config.at(&["metadata", "managedFields"]).is_some_and(Value::is_array) {
            return Err(Error::BadRequest("metadata.managedFields must be nil".into()));
        }
        let schema = self.request_schema()?;
        let invalid = |label: &str, object: &Object, reason: typed::ValidationErrors| {
            let description = describe(object);
            Error::Internal(format!(
                "failed to create typed {label} object ({description}): {reason}"
            ))
        };
        typed::validate(schema, config, false)
            .map_err(|reason| invalid("patch", config, reason))?;
        typed::validate(schema, live, true).map_err(|reason| invalid("live", live, reason))?;

        let manager = self.manager(manager, true);
        let result = self.updater.apply(live, config, &mut managed, &manager, force);
        let new = result.map_err(|error| match error {
            updater::Error::Conflicts(conflicts) => Error::Conflicts(conflicts),
            other => Error::Internal(other.to_string()),
        })?;
        if let Some(owned) = managed.managers.get_mut(&manager) {
            check_depth(&owned.set).map_err(Error::BadRequest)?;
            owned.set = std::mem::take(&mut owned.set).difference(&STRIPPED);
            if new.is_some() {
                owned.time = Some(self.now.into());
            }
        }
        managed
            .managers
            .retain(|other_manager, owned| *other_manager != manager || !owned.set.is_empty());
        Ok((new.unwrap_or_else(|| live.clone()), managed))
    }

    fn check_kind(&self, config: &Object) -> Result<(), Error> {
        if config.kind() == self.kind_name && config.api_version() == self.updater.api_version {
            return Ok(());
        }
        Err(Error::BadRequest(format!("invalid object type: {}", gvk(config))))
    }
}

fn check_depth(set: &Set) -> Result<(), String> {
    let reason = || format!("fields nest deeper than {} levels", set::DEPTH_MAX);
    if set.depth() > set::DEPTH_MAX { Err(reason()) } else { Ok(()) }
}

/// Formats an object as `namespace/name; group/version, Kind=X`.
fn describe(object: &Object) -> String {
    format!("{}/{}; {}", object.namespace(), object.name(), gvk(object))
}

/// Formats the object's type like Go's `GroupVersionKind.String`. All parts are empty if the
/// apiVersion is malformed.
fn gvk(object: &Object) -> String {
    let mut parts = object.api_version().split('/');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(group), Some(version), None) => format!("{group}/{version}, Kind={}", object.kind()),
        (Some(version), None, _) => format!("/{version}, Kind={}", object.kind()),
        _ => "/, Kind=".into(),
    }
}
