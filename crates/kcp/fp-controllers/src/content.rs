//! Deletes all objects of a resource in a cluster or namespace, and reports what remains.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fp_base::{ClusterName, Gvr};
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use fp_verbs::write::delete::DeleteOutcome;
use futures_util::future::join_all;

use crate::context::{CollectionRef, ControllerContext, timestamp_secs, unix_secs};
use crate::garbage::plan::has_gc_finalizer;

/// The delay before checking again for remaining objects.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of objects of a resource to delete in one reconcile. Shutdown waits for
/// running reconciles.
const DELETES_MAX: usize = 32 * CONCURRENT_WRITES;
/// The maximum number of finalizers listed in a condition.
const FINALIZERS_MAX: usize = 10;
/// How long a deletion must be blocked before it is reported in a condition.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// The number of writes issued concurrently, so that they can share store commits.
pub const CONCURRENT_WRITES: usize = 64;

/// A summary of the objects that remain after a reconcile.
#[derive(Clone, Debug, Default)]
pub struct RemainingContent {
    /// The number of remaining objects per `resource.group`.
    resources: BTreeMap<String, usize>,
    /// The number of remaining objects per finalizer.
    pub(crate) finalizers: BTreeMap<String, usize>,
    /// The earliest deletion timestamp of a remaining object, in Unix seconds.
    since: Option<i64>,
    /// The error from the first failed delete.
    error: Option<Status>,
    /// Whether the reconcile deleted anything. Deletion is only complete once a reconcile finds
    /// nothing.
    pub has_deleted: bool,
}

impl RemainingContent {
    pub fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    pub fn has_finalizers(&self) -> bool {
        !self.finalizers.is_empty()
    }

    /// Returns whether a delete has failed, or an object has been terminating for long enough to
    /// report what blocks it.
    pub fn is_overdue(&self, now: &str) -> bool {
        self.error.is_some()
            || self
                .since
                .is_some_and(|since| unix_secs(now) - since >= REPORT_DELAY.as_secs() as i64)
    }

    /// Returns an error if a delete failed, so that the reconcile is logged and retried.
    pub fn check(self) -> Result<Self, Status> {
        match self.error {
            Some(error) => Err(error),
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
            self.record_deletion_time(timestamp_secs(&object, "deletionTimestamp"));
        }
    }

    /// Records an object that could not be deleted. A conflict does not count as an error, and the
    /// next reconcile retries it.
    pub fn add_failure(&mut self, info: &ResourceInfo, entry: &Entry, error: Status) {
        self.add(info, entry);
        if error.code != 409 {
            self.error.get_or_insert(error);
        }
    }

    fn record_deletion_time(&mut self, since: i64) {
        self.since = Some(self.since.map_or(since, |first| first.min(since)));
    }

    pub fn merge(&mut self, other: Self) {
        for (key, count) in other.resources {
            *self.resources.entry(key).or_default() += count;
        }
        for (key, count) in other.finalizers {
            *self.finalizers.entry(key).or_default() += count;
        }
        other.since.into_iter().for_each(|since| self.record_deletion_time(since));
        self.error = self.error.take().or(other.error);
        self.has_deleted |= other.has_deleted;
    }

    /// Describes what remains in a workspace, and why.
    pub fn message(&self) -> String {
        let parts =
            [self.resources_message(), self.finalizers_message("workspace"), self.error_message()];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    /// Lists the remaining resources in Kubernetes' wording. Returns `None` if there are none.
    pub fn resources_message(&self) -> Option<String> {
        let list = |(resource, count): (&String, &usize)| {
            format!("{resource} has {count} resource instances")
        };
        let all: Vec<String> = self.resources.iter().map(list).collect();
        (!all.is_empty()).then(|| format!("Some resources are remaining: {}", all.join(", ")))
    }

    /// Lists the remaining finalizers. `container` is "namespace" or "workspace".
    pub fn finalizers_message(&self, container: &str) -> Option<String> {
        let list = |(finalizer, count): (&String, &usize)| {
            format!("{finalizer} in {count} resource instances")
        };
        let all: Vec<String> = self.finalizers.iter().map(list).collect();
        (!all.is_empty()).then(|| {
            format!("Some content in the {container} has finalizers remaining: {}", all.join(", "))
        })
    }

    pub fn error_message(&self) -> Option<String> {
        self.error.as_ref().map(|error| format!("Failed to delete: {}", error.message))
    }
}

/// Deletes an object unless it is already terminating. Returns the object if finalizers block its
/// removal.
pub async fn delete_one(
    context: &ControllerContext,
    target: &CollectionRef,
    entry: &Entry,
) -> Result<Option<Object>, Status> {
    let object = entry.object();
    if entry.deleting && !has_gc_finalizer(entry) {
        return Ok(Some(object));
    }
    match context.delete(target, &entry.key.name, object.uid()).await {
        Ok(outcome) => Ok(outcome.into_remaining()),
        Err(error) if error.code == 404 => Ok(None),
        Err(error) => Err(error),
    }
}

/// Deletes every object of a resource in a cluster or namespace, continuing past failures.
///
/// Objects that are already terminating are left to their finalizers. They do not wait for the
/// garbage collector, though, because their owners and dependents are being deleted too.
pub async fn delete_all(
    context: &ControllerContext,
    info: &Arc<ResourceInfo>,
    cluster: &ClusterName,
    namespace: Option<&str>,
) -> Result<RemainingContent, Status> {
    let mut remaining = RemainingContent::default();
    if !info.verbs.contains(&"delete") {
        return Ok(remaining);
    }
    let table = context.table_of(info);
    let entries = match namespace {
        Some(namespace) => context.in_namespace(&table, cluster, namespace),
        None => context.in_cluster(&table, cluster),
    };
    let gvr = Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
    let (to_delete, terminating): (Vec<_>, Vec<_>) =
        entries.iter().partition(|entry| !entry.deleting || has_gc_finalizer(entry));
    terminating.into_iter().for_each(|entry| remaining.add(info, entry));
    let (to_delete, later) = to_delete.split_at(to_delete.len().min(DELETES_MAX));
    if !later.is_empty() {
        *remaining.resources.entry(info.gr.to_string()).or_default() += later.len();
    }
    for batch in to_delete.chunks(CONCURRENT_WRITES) {
        let deletes = batch.iter().map(|entry| {
            let target = CollectionRef {
                cluster: cluster.clone(),
                gvr: gvr.clone(),
                namespace: entry.key.namespace.to_string(),
            };
            async move { context.delete(&target, &entry.key.name, entry.object().uid()).await }
        });
        for (entry, outcome) in batch.iter().zip(join_all(deletes).await) {
            remaining.has_deleted |= outcome.is_ok();
            match outcome {
                Ok(DeleteOutcome::Removed(_)) => {}
                Ok(DeleteOutcome::Terminating(_)) => remaining.add(info, entry),
                Err(error) if error.code == 404 => {}
                Err(error) => remaining.add_failure(info, entry, error),
            }
        }
    }
    Ok(remaining)
}
