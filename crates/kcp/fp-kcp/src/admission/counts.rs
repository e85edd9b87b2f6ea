//! Counts the objects and bytes in each workspace.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fp_base::{ClusterName, Gr};
use fp_informer::{Change, ChangeKind, Entry};
use parking_lot::Mutex;

use crate::directory::Paths;
use crate::names::group;

const TENANTS_AGE_MAX: Duration = Duration::from_secs(1);

/// How many objects there are, and how much they take.
#[derive(Default)]
pub struct ObjectCounts {
    counts: Mutex<Counts>,
    /// The sizes by top-level workspace, and when they were added up. Only kept when nearly full.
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
    /// Without events, which go by themselves.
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

    pub(super) fn of(&self, cluster: &ClusterName) -> u64 {
        self.counts.lock().clusters.get(cluster).map_or(0, |count| count.n_objects)
    }

    /// Why nothing can be added to a cluster.
    pub fn refusal(&self, cluster: &ClusterName, paths: &Paths) -> Option<String> {
        let (of_cluster, of_all) = {
            let counts = self.counts.lock();
            (counts.clusters.get(cluster).map_or(0, |count| count.n_bytes), counts.n_bytes)
        };
        let refusal = self.limits.refusal(of_cluster, of_all);
        if refusal.is_some() || !self.limits.is_nearly_full(of_all) {
            return refusal;
        }
        let tenant = tenant_of(cluster, paths)?;
        self.limits.is_large_tenant(self.of_tenant(&tenant, paths)).then(|| format!(
            "the server is nearly full, and {tenant} with the workspaces below it takes more than a tenth of it: \
             delete some objects, or ask an administrator of the server to raise --max-total-mib"
        ))
    }

    fn of_tenant(&self, tenant: &str, paths: &Paths) -> u64 {
        let (added_up, tenants) = &mut *self.tenants.lock();
        if added_up.is_none_or(|at| at.elapsed() > TENANTS_AGE_MAX) {
            let clusters = self.counts.lock().clusters.clone();
            tenants.clear();
            for (cluster, count) in clusters {
                *tenants.entry(tenant_of(&cluster, paths).unwrap_or_default()).or_default() +=
                    count.n_bytes;
            }
            *added_up = Some(Instant::now());
        }
        tenants.get(tenant).copied().unwrap_or(0)
    }
}

/// The path of the top-level workspace that a cluster is in, such as `root:acme`.
fn tenant_of(cluster: &ClusterName, paths: &Paths) -> Option<String> {
    Some(paths.path(cluster)?.split(':').take(2).collect::<Vec<_>>().join(":"))
}

/// The JSON of an object, and an estimate of what indexes keep of a large one.
fn size(gr: &Gr, entry: &Entry) -> u64 {
    const SMALL_BYTES: usize = 4 << 10;
    const BYTES_PER_OWNER: usize = 400;
    const BYTES_PER_RBAC_STRING: usize = 32;
    let mut bytes = entry.json.len();
    let count = |text| String::from_utf8_lossy(&entry.json).matches(text).count();
    if bytes > SMALL_BYTES && entry.mentions("\"ownerReferences\"") {
        bytes += BYTES_PER_OWNER * count("\"uid\":");
    }
    if bytes > SMALL_BYTES && *gr.group == *group::RBAC {
        bytes += BYTES_PER_RBAC_STRING * count("\"") / 2;
    }
    bytes as u64
}

pub(super) fn is_event(of: &str, resource: &str) -> bool {
    resource == "events" && matches!(of, "" | "events.k8s.io")
}

/// In bytes of JSON.
#[derive(Clone, Copy, Debug)]
pub struct SizeLimits {
    pub of_workspace: u64,
    pub of_all: u64,
}

impl Default for SizeLimits {
    fn default() -> Self {
        Self { of_workspace: u64::MAX, of_all: u64::MAX }
    }
}

impl SizeLimits {
    /// The last fifth of the total is kept for tenants who use little, because a tenant can create any
    /// number of workspaces.
    pub fn is_nearly_full(&self, of_all: u64) -> bool {
        of_all >= self.of_all / 5 * 4
    }

    /// Whether a top-level workspace, with all below it, is too large to use the last fifth.
    pub fn is_large_tenant(&self, bytes: u64) -> bool {
        bytes > self.of_all / 10
    }

    /// Why nothing can be added to a workspace of this size.
    pub fn refusal(&self, of_workspace: u64, of_all: u64) -> Option<String> {
        let mib = |bytes: u64| bytes >> 20;
        if of_workspace >= self.of_workspace {
            return Some(format!(
                "the objects of this workspace take {} MiB, and may take {} MiB: delete some, or ask an \
                 administrator of the server to raise --max-workspace-mib",
                mib(of_workspace),
                mib(self.of_workspace)
            ));
        }
        (of_all >= self.of_all).then(|| {
            format!(
                "the objects of all workspaces take {} MiB, and may take {} MiB: delete some, or ask an \
                 administrator of the server to raise --max-total-mib",
                mib(of_all),
                mib(self.of_all)
            )
        })
    }
}
