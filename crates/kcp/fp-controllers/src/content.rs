//! Deleting everything of a resource in one place, and telling what is left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fp_base::{ClusterName, Gvr};
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use fp_verbs::write::delete::Gone;
use futures_util::future::join_all;

use crate::garbage::plan::waits;
use crate::world::{Target, World, seconds, since_secs};

/// How soon to look again when something is left.
pub const RETRY: Duration = Duration::from_secs(1);
/// How many objects of a resource one pass deletes. Shutdown waits for running passes.
const DELETES_MAX: usize = 32 * WRITES_AT_ONCE;
/// How many finalizers a condition names.
const FINALIZERS_MAX: usize = 10;
/// Waiting for less than this is not worth a write.
const PATIENCE: Duration = Duration::from_secs(2);
/// How many writes are under way at once: they share commits of the store.
pub const WRITES_AT_ONCE: usize = 64;

/// What is left after a pass.
#[derive(Clone, Debug, Default)]
pub struct Remaining {
    /// `resource.group` to how many are left.
    resources: BTreeMap<String, usize>,
    /// Finalizer to how many objects it holds.
    pub(crate) finalizers: BTreeMap<String, usize>,
    /// The earliest deletion timestamp among them, in seconds since 1970.
    since: Option<i64>,
    /// The first delete that was refused.
    refusal: Option<Status>,
    /// Whether the pass deleted anything. Deletion is complete after a pass that found nothing.
    pub has_deleted: bool,
}

impl Remaining {
    pub fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    pub fn has_finalizers(&self) -> bool {
        !self.finalizers.is_empty()
    }

    /// Whether an object has been waiting long enough to report what holds it.
    pub fn waits_long(&self, now: &str) -> bool {
        self.since.is_some_and(|since| seconds(now) - since >= PATIENCE.as_secs() as i64)
    }

    /// Fails if a delete was refused, so that the pass is logged and retried.
    pub fn check(self) -> Result<Self, Status> {
        match self.refusal {
            Some(refusal) => Err(refusal),
            None => Ok(self),
        }
    }

    pub fn add(&mut self, info: &ResourceInfo, entry: &Entry) {
        *self.resources.entry(info.gr.to_string()).or_default() += 1;
        let object = entry.metadata();
        for finalizer in object.finalizers() {
            if self.finalizers.len() < FINALIZERS_MAX || self.finalizers.contains_key(finalizer) {
                *self.finalizers.entry(finalizer.to_owned()).or_default() += 1;
            }
        }
        if entry.deleting {
            self.wait_since(since_secs(&object, "deletionTimestamp"));
        }
    }

    /// Notes an object whose deletion failed. After a conflict, the next pass tries again.
    pub fn refuse(&mut self, info: &ResourceInfo, entry: &Entry, refused: Status) {
        self.add(info, entry);
        if refused.code != 409 {
            self.refusal.get_or_insert(refused);
        }
    }

    fn wait_since(&mut self, since: i64) {
        self.since = Some(self.since.map_or(since, |first| first.min(since)));
    }

    pub fn merge(&mut self, other: Self) {
        for (key, count) in other.resources {
            *self.resources.entry(key).or_default() += count;
        }
        for (key, count) in other.finalizers {
            *self.finalizers.entry(key).or_default() += count;
        }
        other.since.into_iter().for_each(|since| self.wait_since(since));
        self.refusal = self.refusal.take().or(other.refusal);
        self.has_deleted |= other.has_deleted;
    }

    /// What is left in a workspace, and why.
    pub fn message(&self) -> String {
        let parts = [
            self.resources_message(),
            self.finalizers_message("workspace"),
            self.refusal_message(),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    /// As Kubernetes words it; `None` when nothing is left.
    pub fn resources_message(&self) -> Option<String> {
        let list = |(resource, count): (&String, &usize)| {
            format!("{resource} has {count} resource instances")
        };
        let all: Vec<String> = self.resources.iter().map(list).collect();
        (!all.is_empty()).then(|| format!("Some resources are remaining: {}", all.join(", ")))
    }

    /// `place` is what is being emptied.
    pub fn finalizers_message(&self, place: &str) -> Option<String> {
        let list = |(finalizer, count): (&String, &usize)| {
            format!("{finalizer} in {count} resource instances")
        };
        let all: Vec<String> = self.finalizers.iter().map(list).collect();
        (!all.is_empty()).then(|| {
            format!("Some content in the {place} has finalizers remaining: {}", all.join(", "))
        })
    }

    pub fn refusal_message(&self) -> Option<String> {
        self.refusal.as_ref().map(|refusal| format!("Failed to delete: {}", refusal.message))
    }
}

/// Deletes an object, if that has not been done yet. Returns it while finalizers hold it.
pub async fn delete_one(
    world: &World,
    target: &Target,
    entry: &Entry,
) -> Result<Option<Object>, Status> {
    let object = entry.object();
    if entry.deleting && !waits(entry) {
        return Ok(Some(object));
    }
    match world.delete(target, &entry.key.name, object.uid()).await {
        Ok(gone) => Ok(gone.left()),
        Err(refused) if refused.code == 404 => Ok(None),
        Err(refused) => Err(refused),
    }
}

/// Deletes every object of a resource in a cluster (and namespace). Those already being deleted are
/// left to their finalizers, but wait for no owners or dependents, which go too. If a delete is
/// refused, the others are still made.
pub async fn delete_all(
    world: &World,
    info: &Arc<ResourceInfo>,
    cluster: &ClusterName,
    namespace: Option<&str>,
) -> Result<Remaining, Status> {
    let mut left = Remaining::default();
    if !info.verbs.contains(&"delete") {
        return Ok(left);
    }
    let table = world.table_of(info);
    let entries = match namespace {
        Some(namespace) => world.in_namespace(&table, cluster, namespace),
        None => world.in_cluster(&table, cluster),
    };
    let gvr = Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
    let (due, held): (Vec<_>, Vec<_>) =
        entries.iter().partition(|entry| !entry.deleting || waits(entry));
    held.into_iter().for_each(|entry| left.add(info, entry));
    let (due, later) = due.split_at(due.len().min(DELETES_MAX));
    if !later.is_empty() {
        *left.resources.entry(info.gr.to_string()).or_default() += later.len();
    }
    for some in due.chunks(WRITES_AT_ONCE) {
        let deletes = some.iter().map(|entry| {
            let target = Target {
                cluster: cluster.clone(),
                gvr: gvr.clone(),
                namespace: entry.key.namespace.to_string(),
            };
            async move { world.delete(&target, &entry.key.name, entry.object().uid()).await }
        });
        for (entry, outcome) in some.iter().zip(join_all(deletes).await) {
            left.has_deleted |= outcome.is_ok();
            match outcome {
                Ok(Gone::Removed(_)) => {}
                Ok(Gone::Waits(_)) => left.add(info, entry),
                Err(refused) if refused.code == 404 => {}
                Err(refused) => left.refuse(info, entry, refused),
            }
        }
    }
    Ok(left)
}
