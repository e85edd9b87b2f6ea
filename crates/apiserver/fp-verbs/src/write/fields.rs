//! Managed fields of a write: who makes it, and what is noted of it.
//!
//! Sources: apiserver's `endpoints/handlers/create.go` (whose name a manager bears),
//! `endpoints/handlers/fieldmanager/equality.go`; which fields a part resets is the strategies' to
//! say.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;

use fp_apply::updater::Kind;
use fp_apply::{ConvertError, FieldManager, Set, managed};
use fp_go::time;
use fp_object::meta::Meta;
use fp_object::names::FIELD_MANAGER_MAX;
use fp_object::status::{Cause, Details, Reason, Status};
use fp_object::{Object, Value, proto};
use fp_schema::merge::Schema;
use fp_schema::{ResourceInfo, Sub, VersionInfo};

use crate::conversion;
use crate::request::{Request, first};
use crate::target::Target;

/// What a webhook is asked at most for the managers of one write: as many as there may be versions.
const CONVERSIONS_MAX: usize = 100;

/// Who makes a write.
pub enum Author {
    /// By name; empty: unknown.
    Manager(String),
    /// The object comes with its managed fields: it has been applied.
    Applied,
}

impl Default for Author {
    fn default() -> Self {
        Self::Manager(String::new())
    }
}

impl Author {
    pub fn of(request: &Request) -> Self {
        Self::Manager(manager(request))
    }
}

/// Who the query names, or the client's program.
pub fn manager(request: &Request) -> String {
    match first(&request.query, "fieldManager") {
        None | Some("") => program(&request.user_agent),
        Some(manager) => manager.to_owned(),
    }
}

/// What a user agent calls itself, up to its version.
fn program(user_agent: &str) -> String {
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

/// Notes in an object that is about to be written what the author changes by it. `old` is `None`
/// for a new object.
pub async fn note(target: Target<'_>, author: &Author, old: Option<&Object>, object: &mut Object) {
    let Author::Manager(manager) = author else { return };
    let live = live(target, old);
    let sub = match target.sub {
        // A built-in's status is not written by its create, and one that is no part of its own goes
        // with the rest.
        Sub::Whole if target.info.strategy.is_some() || !target.version.status => Sub::Main,
        sub => sub,
    };
    if sub != Sub::Whole {
        return update(target, sub, &live, object, manager).await;
    }
    // Two parts in one write: as if the status had been written right after the rest.
    let status = object.remove("status");
    if let Some(old) = live.get("status") {
        object.insert("status".into(), old.clone());
    }
    update(target, Sub::Main, &live, object, manager).await;
    if status.as_ref() == live.get("status") {
        return;
    }
    let rest = object.clone();
    match status {
        Some(status) => drop(object.insert("status".into(), status)),
        None => drop(object.remove("status")),
    }
    update(target, Sub::Status, &rest, object, manager).await;
}

async fn update(target: Target<'_>, sub: Sub, live: &Object, object: &mut Object, manager: &str) {
    // Nothing else of the object changes, so that this is all that a second run needs back.
    let sent = object.at(&["metadata", "managedFields"]).cloned();
    let note = |fields: FieldManager<'_>| {
        match &sent {
            Some(sent) => object.set_meta("managedFields", sent.clone()),
            None => drop(object.remove_at(&["metadata", "managedFields"])),
        }
        fields.update(live, object, manager);
    };
    with(target, sub, note).await;
}

/// The object with a configuration applied, before it gets its kind's form.
pub async fn apply(
    target: Target<'_>,
    old: Option<&Object>,
    config: &Object,
    manager: &str,
    force: bool,
) -> Result<Object, Status> {
    let live = live(target, old);
    let applied = |fields: FieldManager<'_>| fields.apply(&live, config, manager, force);
    with(target, target.sub, applied).await.map_err(refused)
}

/// Which error of an apply is which `Status`.
pub fn refused(error: fp_apply::Error) -> Status {
    match error {
        fp_apply::Error::BadRequest(why) => Status::bad_request(why),
        fp_apply::Error::Internal(why) => Status::new(500, Reason::Unknown, why),
        fp_apply::Error::Conflicts(conflicts) => {
            let cause =
                |(message, field)| Cause { reason: "FieldManagerConflict".into(), message, field };
            let causes = conflicts.causes().map(cause).collect();
            Status::new(409, Reason::Conflict, conflicts.to_string())
                .with_details(Details { causes, ..Details::default() })
        }
    }
}

/// A write that leaves all but the times of its managed fields as it was leaves the times too.
pub fn keep_times(object: &mut Object, old: &Object) {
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

/// The object that a write starts from.
fn live<'a>(target: Target<'_>, old: Option<&'a Object>) -> Cow<'a, Object> {
    old.map_or_else(|| Cow::Owned(empty(target)), Cow::Borrowed)
}

/// What a create starts from: Kubernetes' empty object of the kind.
fn empty(target: Target<'_>) -> Object {
    let mut object = Object::new();
    object.insert("kind".into(), Value::from(&*target.info.kind));
    object.insert("apiVersion".into(), target.info.api_version(&target.version.name).into());
    match target.info.proto {
        Some(message) => proto::conform(message, &object, &mut Vec::new()).unwrap_or(object),
        None => object,
    }
}

/// The version of an apiVersion of the kind's group.
fn version_of<'a>(info: &'a ResourceInfo, api_version: &str) -> Option<&'a VersionInfo> {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    (group == &*info.gr.group).then(|| info.version(version)).flatten()
}

/// Calls `f` with the field manager of a part of the target's kind. It cannot wait for a
/// conversion webhook, so if it needs one, it is called again with the webhook's answer.
async fn with<T: Send>(
    target: Target<'_>,
    sub: Sub,
    mut f: impl FnMut(FieldManager<'_>) -> T + Send,
) -> T {
    let now = time::now();
    let mut known = Vec::new();
    loop {
        let (found, lacking) = with_known(target, sub, &now, &known, &mut f);
        let Some(lacking) = lacking else { return found };
        known.push(lacking.answered(target).await);
    }
}

/// An object that a webhook has converted, and what to.
struct Known {
    object: Object,
    to: String,
    converted: Result<Object, ConvertError>,
}

/// An object that a webhook must convert.
struct Lacking {
    object: Object,
    to: String,
}

impl Lacking {
    async fn answered(self, target: Target<'_>) -> Known {
        let Self { object, to } = self;
        let version = version_of(target.info, &to).expect("it was looked up before");
        let outbound = &target.surface.outbound;
        let converted = conversion::one(outbound, target.info, object.clone(), version).await;
        Known { object, to, converted: converted.map_err(|s| ConvertError(s.message)) }
    }
}

/// One call of `f`, and what it lacked; then what it found is of no use.
fn with_known<T>(
    target: Target<'_>,
    sub: Sub,
    now: &str,
    known: &[Known],
    f: &mut impl FnMut(FieldManager<'_>) -> T,
) -> (T, Option<Lacking>) {
    let lacking = RefCell::new(None);
    let info: &ResourceInfo = target.info;
    let api_version = info.api_version(&target.version.name);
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
        if let Some(known) = known.iter().find(|k| k.to == to && k.object == *object) {
            return known.converted.clone();
        }
        if known.len() >= CONVERSIONS_MAX {
            return Err(ConvertError("its managers need too many conversions".into()));
        }
        let outbound = &target.surface.outbound;
        match conversion::at_once(outbound, info, object.clone(), version) {
            Some(converted) => converted.map_err(|s| ConvertError(s.message)),
            None => {
                let question = Lacking { object: object.clone(), to: to.to_owned() };
                lacking.borrow_mut().get_or_insert(question);
                Err(ConvertError("a webhook is asked".into()))
            }
        }
    };
    let found = f(FieldManager {
        kind: Kind {
            api_version: &api_version,
            schema: &schema,
            convert: &convert,
            reset: &reset(info, target.version, sub),
        },
        kind_name: &info.kind,
        subresource: name(sub),
        empty: &|| empty(target),
        now,
    });
    (found, lacking.into_inner())
}

fn name(sub: Sub) -> &'static str {
    match sub {
        Sub::Main | Sub::Whole => "",
        Sub::Status => "status",
        Sub::Scale => "scale",
        Sub::Other(name) => name,
    }
}

/// The fields that a write of the part does not change, by apiVersion.
fn reset(info: &ResourceInfo, version: &VersionInfo, sub: Sub) -> Vec<(String, Set)> {
    let set = |paths: &[&[&str]]| Set::union(paths.iter().map(|path| Set::field(path)));
    if let Some(strategy) = info.strategy {
        let paths = (strategy.reset_fields)(sub);
        let api_version = info.api_version(&version.name);
        return if paths.is_empty() { Vec::new() } else { vec![(api_version, set(paths))] };
    }
    match sub {
        Sub::Main | Sub::Whole if version.status => {
            vec![(info.api_version(&version.name), set(&[&["status"]]))]
        }
        Sub::Status => {
            let of =
                |v: &VersionInfo| (info.api_version(&v.name), set(&[&["metadata"], &["spec"]]));
            info.versions.iter().filter(|v| v.status).map(of).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_program_is_called_by_its_name() {
        for (agent, want) in [
            ("kubectl/v1.36.0 (linux/amd64)", "kubectl"),
            ("", ""),
            ("a\u{7}b c", "ab c"),
            (&"x".repeat(200), &"x".repeat(128)),
        ] {
            assert_eq!(program(agent), want);
        }
    }

    #[test]
    fn times_alone_are_no_change() {
        let object = |time: &str, x: i64| {
            let entry = json!({"manager": "m", "time": time});
            let value = json!({"metadata": {"managedFields": [entry]}, "spec": {"x": x}});
            value.as_object().unwrap().clone()
        };
        for (mut new, want) in [(object("b", 1), "a"), (object("b", 2), "b"), (object("a", 1), "a")]
        {
            keep_times(&mut new, &object("a", 1));
            assert_eq!(managed::entries(&new).unwrap()[0]["time"], want);
        }
    }
}
