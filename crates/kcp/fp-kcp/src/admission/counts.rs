//! Counts the objects and bytes in each workspace.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fp_base::{ClusterName, Gr};
use fp_informer::{Change, ChangeKind, Entry};
use parking_lot::Mutex;

use crate::directory::Paths;
use crate::names::group;

const TENANTS_AGE_MAX: Duration = Duration::from_secs(1);

/// The number and total size of the objects in each cluster.
#[derive(Default)]
pub struct ObjectCounts {
    counts: Mutex<Counts>,
    /// The total size per top-level workspace, and when it was computed. Only used when the server
    /// is nearly full.
    tenants: Mutex<(Option<Instant>, HashMap<String, u64>)>,
    limits: SizeLimits,
}

#[derive(Default)]
struct Counts {
    clusters: HashMap<ClusterName, Count>,
    n_bytes: u64,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Count {
    /// Excludes events, which expire automatically.
    n_objects: u64,
    /// See [`size`].
    n_bytes: u64,
}

impl ObjectCounts {
    pub fn new(limits: SizeLimits) -> Self {
        Self { counts: Mutex::default(), tenants: Mutex::default(), limits }
    }

    pub fn apply(&self, gr: &Gr, change: &Change) {
        let is_counted = !is_event(&gr.group, &gr.resource);
        let size = |entry: &Entry| size(gr, entry);
        let added = if change.kind == ChangeKind::Deleted { 0 } else { size(&change.entry) };
        let removed = change.old.as_deref().map_or(0, size);
        let counts = &mut *self.counts.lock();
        counts.n_bytes = counts.n_bytes + added - removed;
        let cluster = &change.entry.key.cluster;
        let count = counts.clusters.entry(cluster.clone()).or_default();
        count.n_bytes = count.n_bytes + added - removed;
        match change.kind {
            ChangeKind::Added => count.n_objects += u64::from(is_counted),
            ChangeKind::Modified => {}
            ChangeKind::Deleted => count.n_objects -= u64::from(is_counted),
        }
        if *count == Count::default() {
            counts.clusters.remove(cluster);
        }
    }

    pub(super) fn object_count(&self, cluster: &ClusterName) -> u64 {
        self.counts.lock().clusters.get(cluster).map_or(0, |count| count.n_objects)
    }

    /// Returns an error message if a size limit prevents adding data to a cluster.
    pub fn limit_error(&self, cluster: &ClusterName, paths: &Paths) -> Option<String> {
        let (cluster_bytes, total_bytes) = {
            let counts = self.counts.lock();
            (counts.clusters.get(cluster).map_or(0, |count| count.n_bytes), counts.n_bytes)
        };
        let limit_error = self.limits.limit_error(cluster_bytes, total_bytes);
        if limit_error.is_some() || !self.limits.is_nearly_full(total_bytes) {
            return limit_error;
        }
        let tenant = tenant_of(cluster, paths)?;
        self.limits.is_large_tenant(self.tenant_bytes(&tenant, paths)).then(|| {
            format!(
                "the server is nearly full, and {tenant} and its descendants use more than a tenth \
             of its capacity: delete some objects, or ask an administrator of the server to \
             raise --max-total-mib"
            )
        })
    }

    fn tenant_bytes(&self, tenant: &str, paths: &Paths) -> u64 {
        let (computed_at, tenants) = &mut *self.tenants.lock();
        if computed_at.is_none_or(|at| at.elapsed() > TENANTS_AGE_MAX) {
            let clusters = self.counts.lock().clusters.clone();
            tenants.clear();
            for (cluster, count) in clusters {
                *tenants.entry(tenant_of(&cluster, paths).unwrap_or_default()).or_default() +=
                    count.n_bytes;
            }
            *computed_at = Some(Instant::now());
        }
        tenants.get(tenant).copied().unwrap_or(0)
    }
}

/// Returns the path of the top-level workspace that contains a cluster, such as `root:acme`. All
/// home workspaces count as one tenant, because users get them without a grant.
fn tenant_of(cluster: &ClusterName, paths: &Paths) -> Option<String> {
    let path = paths.path(cluster)?;
    let is_home = !cluster.is_system() && path.split(':').next() != Some("root");
    Some(if is_home { "user:*" } else { fp_base::top_level_path(&path) }.to_owned())
}

/// Returns the JSON size of an object. For a large object, adds an estimate of the memory used by
/// indexes.
fn size(gr: &Gr, entry: &Entry) -> u64 {
    const SMALL_BYTES: usize = 4 << 10;
    const BYTES_PER_OWNER: usize = 400;
    const BYTES_PER_RBAC_STRING: usize = 32;
    let mut bytes = entry.json.len();
    let count = |text| String::from_utf8_lossy(&entry.json).matches(text).count();
    if bytes > SMALL_BYTES && entry.json_contains("\"ownerReferences\"") {
        bytes += BYTES_PER_OWNER * count("\"uid\":");
    }
    if bytes > SMALL_BYTES && *gr.group == *group::RBAC {
        bytes += BYTES_PER_RBAC_STRING * count("\"") / 2;
    }
    bytes as u64
}

pub(super) fn is_event(api_group: &str, resource: &str) -> bool {
    resource == "events" && matches!(api_group, "" | "events.k8s.io")
}

/// The size limits, in bytes of JSON.
#[derive(Clone, Copy, Debug)]
pub struct SizeLimits {
    pub workspace_bytes: u64,
    pub total_bytes: u64,
}

impl Default for SizeLimits {
    fn default() -> Self {
        Self { workspace_bytes: u64::MAX, total_bytes: u64::MAX }
    }
}

impl SizeLimits {
    /// Returns whether at most a fifth of the capacity is left. That part is reserved for small
    /// tenants, because one tenant can create any number of workspaces.
    pub fn is_nearly_full(&self, total_bytes: u64) -> bool {
        total_bytes >= self.total_bytes / 5 * 4
    }

    /// Returns whether a top-level workspace and its descendants are too large to use the reserved
    /// capacity.
    pub fn is_large_tenant(&self, bytes: u64) -> bool {
        bytes > self.total_bytes / 10
    }

    /// Returns an error message if the workspace or the server has reached its limit.
    pub fn limit_error(&self, workspace_bytes: u64, total_bytes: u64) -> Option<String> {
        let mib = |bytes: u64| bytes >> 20;
        if workspace_bytes >= self.workspace_bytes {
            return Some(format!(
                "the objects in this workspace use {} MiB, and the limit is {} MiB: delete \
                 some, or ask an administrator of the server to raise --max-workspace-mib",
                mib(workspace_bytes),
                mib(self.workspace_bytes)
            ));
        }
        (total_bytes >= self.total_bytes).then(|| {
            format!(
                "the objects in all workspaces use {} MiB, and the limit is {} MiB: delete \
                 some, or ask an administrator of the server to raise --max-total-mib",
                mib(total_bytes),
                mib(self.total_bytes)
            )
        })
    }
}
