//! Maintains `metadata.managedFields` during writes.
//!
//! Sources: apiserver's `endpoints/handlers/create.go` (manager names) and
//! `endpoints/handlers/fieldmanager/equality.go`. The strategies define which fields each
//! subresource resets.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;

use fp_apply::updater::Updater;
use fp_apply::{ConvertError, FieldManager, Set, managed};
use fp_go::time;
use fp_object::meta::Meta;
use fp_object::names::FIELD_MANAGER_MAX;
use fp_object::status::{Cause, Details, Reason, Status};
use fp_object::{Object, Value, proto};
use fp_schema::merge::Schema;
use fp_schema::{ResourceInfo, Subresource, VersionInfo};

use crate::conversion;
use crate::request::{Request, query_param};
use crate::resolved_request::ResolvedRequest;

/// The maximum number of webhook conversions for the managed fields of one write. This matches the
/// maximum number of versions.
const CONVERSIONS_MAX: usize = 100;

/// Determines how a write is recorded in the managed fields.
pub enum Author {
    /// Changes are attributed to this manager. The name is empty if it is unknown.
    Manager(String),
    /// Server-side apply has already updated the managed fields.
    Applied,
}

impl Default for Author {
    fn default() -> Self {
        Self::Manager(String::new())
    }
}

impl Author {
    pub fn from_request(request: &Request) -> Self {
        Self::Manager(manager(request))
    }
}

/// Returns the `fieldManager` parameter, falling back to the user agent's name.
pub fn manager(request: &Request) -> String {
    match query_param(&request.query, "fieldManager") {
        None | Some("") => manager_from_user_agent(&request.user_agent),
        Some(manager) => manager.to_owned(),
    }
}

/// Derives a manager name from the part of the user agent before the version.
fn manager_from_user_agent(user_agent: &str) -> String {
    let name = user_agent.split('/').next().unwrap_or("");
    let mut out = String::new();
    for c in name.chars().filter(|c| fp_go::is_print(*c)) {
        if out.len() + c.len_utf8() > FIELD_MANAGER_MAX {
            break;
        }
        out.push(c);
    }
    out
}

/// Records the author's changes in the managed fields of `object`. `old` is `None` for a new
/// object.
pub async fn record_update(
    resolved: ResolvedRequest<'_>,
    author: &Author,
    old: Option<&Object>,
    object: &mut Object,
) {
    let Author::Manager(manager) = author else { return };
    let live = live_or_empty(resolved, old);
    let sub = match resolved.sub {
        // Only custom resources with a status subresource need two entries. Creating a built-in
        // does not write its status, and without the subresource the status is an ordinary field.
        Subresource::MainAndStatus
            if resolved.info.strategy.is_some() || !resolved.version.status =>
        {
            Subresource::Main
        }
        sub => sub,
    };
    if sub != Subresource::MainAndStatus {
        return update(resolved, sub, &live, object, manager).await;
    }
    // Record this as an update of the main resource followed by a status update.
    let status = object.remove("status");
    if let Some(old) = live.get("status") {
        object.insert("status".into(), old.clone());
    }
    update(resolved, Subresource::Main, &live, object, manager).await;
    if status.as_ref() == live.get("status") {
        return;
    }
    let without_new_status = object.clone();
    match status {
        Some(status) => drop(object.insert("status".into(), status)),
        None => drop(object.remove("status")),
    }
    update(resolved, Subresource::Status, &without_new_status, object, manager).await;
}

async fn update(
    resolved: ResolvedRequest<'_>,
    sub: Subresource,
    live: &Object,
    object: &mut Object,
    manager: &str,
) {
    // The closure may run more than once. It only modifies `managedFields`, so that is all it has
    // to restore.
    let sent = object.at(&["metadata", "managedFields"]).cloned();
    let record_update = |fields: FieldManager<'_>| {
        match &sent {
            Some(sent) => object.set_meta("managedFields", sent.clone()),
            None => drop(object.remove_at(&["metadata", "managedFields"])),
        }
        fields.update(live, object, manager);
    };
    with_field_manager(resolved, sub, record_update).await;
}

/// Merges an applied configuration into the object. The result has not been normalized yet.
pub async fn apply(
    resolved: ResolvedRequest<'_>,
    old: Option<&Object>,
    config: &Object,
    manager: &str,
    force: bool,
) -> Result<Object, Status> {
    let live = live_or_empty(resolved, old);
    let applied = |fields: FieldManager<'_>| fields.apply(&live, config, manager, force);
    with_field_manager(resolved, resolved.sub, applied).await.map_err(apply_error_status)
}

/// Converts an apply error into a `Status`.
pub fn apply_error_status(error: fp_apply::Error) -> Status {
    match error {
        fp_apply::Error::BadRequest(reason) => Status::bad_request(reason),
        fp_apply::Error::Internal(reason) => Status::new(500, Reason::Unknown, reason),
        fp_apply::Error::Conflicts(conflicts) => {
            let cause =
                |(message, field)| Cause { reason: "FieldManagerConflict".into(), message, field };
            let causes = conflicts.causes().map(cause).collect();
            Status::new(409, Reason::Conflict, conflicts.to_string())
                .with_details(Details { causes, ..Details::default() })
        }
    }
}

/// Restores the old timestamps in the managed fields if nothing else has changed.
pub fn preserve_timestamps(object: &mut Object, old: &Object) {
    let (Some(new), Some(before)) = (managed::entries(object), managed::entries(old)) else {
        return;
    };
    let same = |a: &Value, b: &Value| {
        let members = |value: &Value| value.as_object().map_or(0, Object::len);
        let is_in = |(key, value): (&String, &Value)| key == "time" || b.get(key) == Some(value);
        members(a) == members(b) && a.as_object().is_some_and(|map| map.iter().all(is_in))
    };
    if new == before
        || new.len() != before.len()
        || !new.iter().zip(before).all(|(a, b)| same(a, b))
    {
        return;
    }
    let (new, before) = (Value::from(new.clone()), Value::from(before.clone()));
    object.set_meta("managedFields", before);
    if object != old {
        object.set_meta("managedFields", new);
    }
}

/// Returns the existing object, or an empty one for a create.
fn live_or_empty<'a>(resolved: ResolvedRequest<'_>, old: Option<&'a Object>) -> Cow<'a, Object> {
    old.map_or_else(|| Cow::Owned(empty_object(resolved)), Cow::Borrowed)
}

/// Builds the zero value of the kind, as Kubernetes would.
fn empty_object(resolved: ResolvedRequest<'_>) -> Object {
    let mut object = Object::new();
    object.insert("kind".into(), Value::from(&*resolved.info.kind));
    object.insert("apiVersion".into(), resolved.info.api_version(&resolved.version.name).into());
    match resolved.info.proto {
        Some(message) => proto::conform(message, &object, &mut Vec::new()).unwrap_or(object),
        None => object,
    }
}

/// Looks up an `apiVersion` among the resource's versions.
fn version_of<'a>(info: &'a ResourceInfo, api_version: &str) -> Option<&'a VersionInfo> {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    (group == &*info.gr.group).then(|| info.version(version)).flatten()
}

/// Calls `f` with the field manager for a subresource.
///
/// `f` is synchronous and cannot wait for a conversion webhook. If it needs one, we call the
/// webhook and then run `f` again with the result.
async fn with_field_manager<T: Send>(
    resolved: ResolvedRequest<'_>,
    sub: Subresource,
    mut f: impl FnMut(FieldManager<'_>) -> T + Send,
) -> T {
    let now = time::now();
    let mut completed = Vec::new();
    loop {
        let (result, pending) = try_with_field_manager(resolved, sub, &now, &completed, &mut f);
        let Some(pending) = pending else { return result };
        completed.push(pending.call_webhook(resolved).await);
    }
}

/// The result of a webhook conversion, along with its inputs.
struct CompletedConversion {
    object: Object,
    to: String,
    converted: Result<Object, ConvertError>,
}

/// A conversion that requires a webhook call.
struct PendingConversion {
    object: Object,
    to: String,
}

impl PendingConversion {
    async fn call_webhook(self, resolved: ResolvedRequest<'_>) -> CompletedConversion {
        let Self { object, to } = self;
        let version = version_of(resolved.info, &to).expect("the version was checked earlier");
        let webhook_client = &resolved.surface.webhook_client;
        let converted =
            conversion::convert_one(webhook_client, resolved.info, object.clone(), version).await;
        CompletedConversion {
            object,
            to,
            converted: converted.map_err(|s| ConvertError(s.message)),
        }
    }
}

/// Calls `f` once. If this also returns a pending conversion, the result of `f` must be discarded.
fn try_with_field_manager<T>(
    resolved: ResolvedRequest<'_>,
    sub: Subresource,
    now: &str,
    completed: &[CompletedConversion],
    f: &mut impl FnMut(FieldManager<'_>) -> T,
) -> (T, Option<PendingConversion>) {
    let pending = RefCell::new(None);
    let info: &ResourceInfo = resolved.info;
    let api_version = info.api_version(&resolved.version.name);
    let builtin: Option<Arc<Schema>> = fp_builtin::merge::schema(info);
    let schema = |version: &str| {
        let version = version_of(info, version)?;
        let custom = version.merge_schema(&fp_builtin::merge::component).map(|arc| &**arc);
        custom.or(builtin.as_deref())
    };
    let convert = |object: &Object, to: &str| {
        let from = version_of(info, object.api_version());
        let (Some(from), Some(version)) = (from, version_of(info, to)) else {
            return Err(ConvertError(format!("there is no version {to} of {}", info.kind)));
        };
        if from.name == version.name {
            return Ok(object.clone());
        }
        if let Some(completed) = completed.iter().find(|k| k.to == to && k.object == *object) {
            return completed.converted.clone();
        }
        if completed.len() >= CONVERSIONS_MAX {
            return Err(ConvertError("the managed fields require too many conversions".into()));
        }
        let webhook_client = &resolved.surface.webhook_client;
        match conversion::try_convert_sync(webhook_client, info, object.clone(), version) {
            Some(converted) => converted.map_err(|s| ConvertError(s.message)),
            None => {
                let needed = PendingConversion { object: object.clone(), to: to.to_owned() };
                pending.borrow_mut().get_or_insert(needed);
                Err(ConvertError("waiting for the conversion webhook".into()))
            }
        }
    };
    let result = f(FieldManager {
        updater: Updater {
            api_version: &api_version,
            schema: &schema,
            convert: &convert,
            reset: &reset_fields(info, resolved.version, sub),
        },
        kind_name: &info.kind,
        subresource: subresource_name(sub),
        empty: &|| empty_object(resolved),
        now,
    });
    (result, pending.into_inner())
}

fn subresource_name(sub: Subresource) -> &'static str {
    match sub {
        Subresource::Main | Subresource::MainAndStatus => "",
        Subresource::Status => "status",
        Subresource::Scale => "scale",
        Subresource::Other(name) => name,
    }
}

/// Returns the fields that a write to the subresource ignores, for each apiVersion.
fn reset_fields(
    info: &ResourceInfo,
    version: &VersionInfo,
    sub: Subresource,
) -> Vec<(String, Set)> {
    let set = |paths: &[&[&str]]| Set::union(paths.iter().map(|path| Set::field(path)));
    if let Some(strategy) = info.strategy {
        let paths = (strategy.reset_fields)(sub);
        let api_version = info.api_version(&version.name);
        return if paths.is_empty() { Vec::new() } else { vec![(api_version, set(paths))] };
    }
    match sub {
        Subresource::Main | Subresource::MainAndStatus if version.status => {
            vec![(info.api_version(&version.name), set(&[&["status"]]))]
        }
        Subresource::Status => {
            let for_version =
                |v: &VersionInfo| (info.api_version(&v.name), set(&[&["metadata"], &["spec"]]));
            info.versions.iter().filter(|v| v.status).map(for_version).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn derives_manager_from_user_agent() {
        for (agent, want) in [
            ("kubectl/v1.36.0 (linux/amd64)", "kubectl"),
            ("", ""),
            ("a\u{7}b c", "ab c"),
            (&"x".repeat(200), &"x".repeat(128)),
        ] {
            assert_eq!(manager_from_user_agent(agent), want);
        }
    }

    #[test]
    fn ignores_timestamp_only_changes() {
        let object = |time: &str, x: i64| {
            let entry = json!({"manager": "m", "time": time});
            let value = json!({"metadata": {"managedFields": [entry]}, "spec": {"x": x}});
            value.as_object().unwrap().clone()
        };
        for (mut new, want) in [(object("b", 1), "a"), (object("b", 2), "b"), (object("a", 1), "a")]
        {
            preserve_timestamps(&mut new, &object("a", 1));
            assert_eq!(managed::entries(&new).unwrap()[0]["time"], want);
        }
    }
}
