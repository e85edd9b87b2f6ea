//! Resolves workspace paths to clusters. `root:acme:team-a` is resolved by starting at the cluster
//! `root` and following the Workspaces `acme` and `team-a`.
//!
//! Follows kcp's `pkg/index`.
//!
//! Invariants: only Workspaces stored under the identity of root's `tenancy.kcp.io` export are
//! used, so a tenant's export of the same group cannot create paths. A Workspace only resolves to a
//! cluster that it owns.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Identity, Segment};
use fp_informer::{Entry, ObjectKey};
use fp_object::meta::Meta;
use fp_verbs::{ClusterLocation, Directory};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::api::{self, Phase, WorkspaceSpec};
use crate::clusters::{ClusterInfo, Clusters, OwningWorkspace};
use crate::{hash, names};

/// The maximum nesting depth of workspaces. Anything deeper is assumed to be a cycle.
const PATH_SEGMENTS_MAX: usize = 100;

/// The shard's [`Directory`].
pub struct Paths {
    clusters: Arc<Clusters>,
    state: RwLock<State>,
}

type Parents = HashMap<ClusterName, HashMap<Arc<str>, WorkspaceTarget>>;

#[derive(Default)]
struct State {
    /// `status.identityHash` of root's `tenancy.kcp.io` export.
    tenancy: Option<Segment>,
    /// Workspaces by identity, parent cluster and name.
    workspaces: HashMap<Segment, Parents>,
}

/// The destination that a Workspace resolves to.
enum WorkspaceTarget {
    Cluster {
        name: ClusterName,
        /// The UID of the Workspace.
        uid: Box<str>,
        phase: Phase,
    },
    Mount(Box<str>),
    Unavailable,
}

impl Paths {
    pub fn new(clusters: Arc<Clusters>) -> Self {
        Self { clusters, state: RwLock::default() }
    }

    pub fn clusters(&self) -> &Clusters {
        &self.clusters
    }

    /// Updates the index for a Workspace stored under `identity`. `None` means that it was deleted.
    pub fn apply_workspace(&self, identity: &Segment, key: &ObjectKey, entry: Option<&Entry>) {
        let target = entry.and_then(|e| workspace_target(&e.pick(TARGET_FIELDS)));
        let state = &mut *self.state.write();
        if let Some(target) = target {
            let parents = state.workspaces.entry(identity.clone()).or_default();
            parents.entry(key.cluster.clone()).or_default().insert(key.name.clone(), target);
            return;
        }
        let Some(parents) = state.workspaces.get_mut(identity) else { return };
        if let Some(children) = parents.get_mut(&key.cluster) {
            children.remove(&key.name);
            if children.is_empty() {
                parents.remove(&key.cluster);
            }
        }
        if parents.is_empty() {
            state.workspaces.remove(identity);
        }
    }

    /// Records the identity of root's `tenancy.kcp.io` export. Other exports are ignored.
    pub fn apply_export(&self, key: &ObjectKey, entry: Option<&Entry>) {
        if key.cluster != ClusterName::root() || &*key.name != names::group::TENANCY {
            return;
        }
        let object = entry.map(Entry::object);
        self.state.write().tenancy = object
            .and_then(|o| o.text(&["status", "identityHash"]).and_then(Identity::parse))
            .map(Segment::Identity);
    }

    /// Returns the storage identity of Workspaces, if root's export has one yet.
    pub fn tenancy_identity(&self) -> Option<Segment> {
        self.state.read().tenancy.clone()
    }

    /// Resolves a path or name to an existing cluster on this server. Unavailable workspaces are
    /// resolved too, because their objects are still valid.
    pub fn find(&self, path: &str) -> Option<ClusterName> {
        let path = ClusterPath::parse(path).ok()?;
        match path.as_name() {
            Some(name) => self.clusters.get(&name).map(|_| name),
            None => self.walk(&path, true)?.ok(),
        }
    }

    /// Builds a cluster's path from its ancestor Workspaces. Returns `None` if the cluster does not
    /// exist.
    ///
    /// The path annotation of the topmost cluster is only used if it resolves back to that cluster,
    /// as it does for home workspaces, which have no Workspace object. Otherwise the path starts
    /// with the cluster's name.
    pub fn path(&self, cluster: &ClusterName) -> Option<String> {
        let mut top = cluster.clone();
        let mut info = self.clusters.get(cluster)?;
        let mut names = Vec::new();
        while let Some(owner) = self.owner(&top, &info)
            && let Some(parent) = self.clusters.get(&owner.cluster)
            && names.len() < PATH_SEGMENTS_MAX
        {
            names.push(owner.name.clone());
            (top, info) = (owner.cluster.clone(), parent);
        }
        let claimed = info.claimed_path.as_deref();
        let claimed = claimed.filter(|path| self.find(path).as_ref() == Some(&top));
        let mut path = claimed.unwrap_or(top.as_str()).to_owned();
        for name in names.iter().rev() {
            path.push(':');
            path.push_str(name);
        }
        Some(path)
    }

    /// Returns the cluster that contains a cluster's WorkspaceType.
    pub fn type_cluster(&self, cluster: &ClusterName) -> Option<ClusterName> {
        let info = self.clusters.get(cluster)?;
        match &info.type_cluster {
            Some(recorded) => ClusterName::parse(recorded).ok(),
            None => self.find(&info.workspace_type.as_ref()?.path),
        }
    }

    /// Returns whether `cluster` is `ancestor` or one of the workspaces below it.
    pub fn is_within(&self, cluster: &ClusterName, ancestor: &ClusterName) -> bool {
        let parent =
            |child: &ClusterName| Some(self.owner(child, &*self.clusters.get(child)?)?.cluster);
        let lineage = std::iter::successors(Some(cluster.clone()), parent);
        lineage.take(PATH_SEGMENTS_MAX).any(|cluster| cluster == *ancestor)
    }

    /// Returns a cluster's owner, provided that the Workspace also refers back to the cluster.
    fn owner(&self, cluster: &ClusterName, info: &ClusterInfo) -> Option<OwningWorkspace> {
        let owner = info.owner.as_ref()?;
        let state = self.state.read();
        let workspaces = state.workspaces.get(state.tenancy.as_ref()?)?;
        let target = workspaces.get(&owner.cluster)?.get(&*owner.name)?;
        let is_confirmed = matches!(target, WorkspaceTarget::Cluster { name, uid, .. } if name == cluster && *uid == owner.uid);
        is_confirmed.then(|| owner.clone())
    }

    /// Returns the phase of every Workspace that has a cluster.
    pub fn workspace_phases(&self) -> Vec<Phase> {
        let state = self.state.read();
        let parents = state.tenancy.as_ref().and_then(|identity| state.workspaces.get(identity));
        let targets = parents.into_iter().flat_map(HashMap::values).flat_map(HashMap::values);
        let phase = |target: &WorkspaceTarget| match target {
            WorkspaceTarget::Cluster { phase, .. } => *phase,
            WorkspaceTarget::Mount(_) => Phase::Ready,
            WorkspaceTarget::Unavailable => Phase::Unavailable,
        };
        targets.map(phase).collect()
    }

    /// Returns whether a cluster's content is being deleted.
    pub fn is_being_emptied(&self, cluster: &ClusterName) -> bool {
        self.clusters.get(cluster).is_some_and(|info| info.phase == Phase::Deleting)
    }

    fn cluster(&self, name: ClusterName) -> ClusterLocation {
        let inactive = self.clusters.get(&name).is_some_and(|f| f.inactive);
        ClusterLocation::Cluster { inactive, name }
    }

    fn walk(
        &self,
        path: &ClusterPath,
        enter_unavailable: bool,
    ) -> Option<Result<ClusterName, ClusterLocation>> {
        let mut segments = path.segments();
        let first = segments.next()?;
        let mut cluster = match first {
            "user" => hash::home_cluster_name(segments.next()?)?,
            name => ClusterName::parse(name).ok()?,
        };
        self.clusters.get(&cluster)?;
        let state = self.state.read();
        let workspaces = state.tenancy.as_ref().and_then(|t| state.workspaces.get(t));
        let mut segments = segments.peekable();
        while let Some(segment) = segments.next() {
            match workspaces?.get(&cluster)?.get(segment)? {
                WorkspaceTarget::Cluster { phase: Phase::Scheduling, .. } => return None,
                WorkspaceTarget::Cluster { phase: Phase::Unavailable, .. }
                    if !enter_unavailable =>
                {
                    return Some(Err(ClusterLocation::Unavailable));
                }
                WorkspaceTarget::Cluster { name, uid, .. } => {
                    let info = self.clusters.get(name)?;
                    info.owner.as_ref().filter(|owner| owner.uid == *uid)?;
                    cluster = name.clone();
                }
                // The mounted server resolves the rest of the path.
                WorkspaceTarget::Mount(url) => {
                    let rest: String = segments.map(|s| format!(":{s}")).collect();
                    return Some(Err(ClusterLocation::Mount(format!("{url}{rest}"))));
                }
                WorkspaceTarget::Unavailable => return Some(Err(ClusterLocation::Unavailable)),
            }
        }
        Some(Ok(cluster))
    }
}

/// The fields that [`workspace_target`] needs.
const TARGET_FIELDS: &[&[&str]] =
    &[&["metadata", "annotations"], &["metadata", "uid"], &["spec"], &["status", "phase"]];

fn workspace_target(workspace: &fp_object::Object) -> Option<WorkspaceTarget> {
    let spec: WorkspaceSpec = api::parse_field(workspace, "spec");
    let phase = Phase::of(workspace);
    match (phase, spec.mount) {
        (_, None) => Some(WorkspaceTarget::Cluster {
            name: api::assigned_cluster(workspace)?,
            uid: workspace.uid().into(),
            phase,
        }),
        (Phase::Scheduling, Some(_)) => None,
        (Phase::Unavailable, Some(_)) => Some(WorkspaceTarget::Unavailable),
        (_, Some(_)) => (!spec.url.is_empty()).then(|| WorkspaceTarget::Mount(spec.url.into())),
    }
}

fn is_logical_clusters(gr: &Gr) -> bool {
    *gr.group == *names::group::CORE && &*gr.resource == "logicalclusters"
}

impl Directory for Paths {
    fn workspace_resource(&self) -> Gvr {
        Gvr::new(names::group::TENANCY, "v1alpha1", "workspaces")
    }

    fn cluster_resource(&self) -> Gvr {
        Gvr::new(names::group::CORE, "v1alpha1", "logicalclusters")
    }

    fn locate(&self, path: &ClusterPath) -> ClusterLocation {
        if let Some(name) = path.as_name() {
            return self.cluster(name);
        }
        match self.walk(path, false) {
            Some(Ok(name)) => self.cluster(name),
            Some(Err(located)) => located,
            None => ClusterLocation::Unknown,
        }
    }

    fn workspace_path(&self, cluster: &ClusterName) -> Option<String> {
        self.path(cluster)
    }

    fn watch_stop_signal(&self, scope: &ClusterScope, gr: &Gr) -> Option<watch::Receiver<bool>> {
        // Watches of LogicalClusters stay open while a cluster is inactive or being deleted
        // (`pkg/server/filters/perclustercontext.go`).
        if is_logical_clusters(gr) {
            return None;
        }
        Some(match scope {
            ClusterScope::One(cluster) => self.clusters.closed_signal(cluster),
            ClusterScope::All => self.clusters.any_inactive(),
        })
    }

    fn allows_create(&self, cluster: &ClusterName, gr: &Gr) -> bool {
        match self.clusters.get(cluster) {
            Some(info) => info.phase != Phase::Deleting,
            // The first object in a cluster must be its LogicalCluster. The server's own clusters
            // always exist.
            None => {
                cluster.is_system() || *cluster == ClusterName::root() || is_logical_clusters(gr)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{entry, key};
    use serde_json::json;

    fn workspace(
        paths: &Paths,
        identity: &str,
        parent: &str,
        name: &str,
        phase: &str,
        spec: serde_json::Value,
    ) {
        let key = key(parent, "", name);
        let metadata = json!({"name": name, "uid": format!("{name}'s")});
        let object = json!({"metadata": metadata, "spec": spec, "status": {"phase": phase}});
        paths.apply_workspace(
            &crate::testing::identity(identity),
            &key,
            Some(&entry(&key, object)),
        );
    }

    fn locate(paths: &Paths, path: &str) -> String {
        match paths.locate(&ClusterPath::parse(path).unwrap()) {
            ClusterLocation::Cluster { name, .. } => name.to_string(),
            ClusterLocation::Mount(url) => url,
            ClusterLocation::Unavailable => "unavailable".into(),
            ClusterLocation::Unknown => "unknown".into(),
        }
    }

    #[test]
    fn inactivity_closes_watches_except_on_logical_clusters() {
        let clusters = Arc::new(Clusters::default());
        let object_key = key("c-acme", "", "cluster");
        let put = |annotations: serde_json::Value| {
            let object = json!({"metadata": {"name": "cluster", "annotations": annotations}});
            clusters.apply(&object_key, Some(&entry(&object_key, object)));
        };
        put(json!({}));
        let paths = Paths::new(clusters.clone());
        let one = |name: &str| ClusterScope::One(ClusterName::parse(name).unwrap());
        let scopes = [one("c-acme"), ClusterScope::All, one("c-other"), one("system:admin")];
        let watched = [Gr::new("", "configmaps"), Gr::new("core.kcp.io", "logicalclusters")];
        let subscribe = |gr: &Gr| scopes.clone().map(|scope| paths.watch_stop_signal(&scope, gr));
        let receivers = [subscribe(&watched[0]), subscribe(&watched[1])];
        put(json!({"core.kcp.io/inactive": "true"}));
        let ended = receivers.map(|all| all.map(|r| r.map(|r| *r.borrow())));
        let none = [None; 4];
        assert_eq!(ended, [[Some(true), Some(true), Some(false), Some(false)], none]);
    }

    #[test]
    fn paths() {
        let clusters = Arc::new(Clusters::default());
        for (name, parent, owner, claimed) in [
            ("root", "", "", ""),
            ("c-acme", "root", "acme", "root:acme"),
            ("c-team", "c-acme", "team-a", "root"),
            ("v1u4alow0iv9", "", "", "user:alice"),
            ("orphan", "root", "acme", "root"),
        ] {
            let key = key(name, "", "cluster");
            let owner = json!({"cluster": parent, "name": owner, "uid": format!("{owner}'s")});
            let metadata = json!({"annotations": {names::PATH: claimed}});
            let object = json!({"metadata": metadata, "spec": {"owner": owner}});
            clusters.apply(&key, Some(&entry(&key, object)));
        }
        let paths = Paths::new(clusters);
        let export = key("root", "", "tenancy.kcp.io");
        workspace(&paths, "id", "root", "acme", "Ready", json!({"cluster": "c-acme"}));
        assert_eq!(locate(&paths, "root:acme"), "unknown");
        paths.apply_export(
            &export,
            Some(&entry(
                &export,
                json!({"status": {"identityHash": crate::testing::identity("id").as_str()}}),
            )),
        );
        workspace(&paths, "id", "c-acme", "team-a", "Initializing", json!({"cluster": "c-team"}));
        workspace(&paths, "id", "c-acme", "new", "Scheduling", json!({"cluster": "c-team"}));
        workspace(&paths, "id", "c-acme", "lost", "Ready", json!({"cluster": "c-lost"}));
        workspace(&paths, "id", "c-acme", "sick", "Unavailable", json!({"cluster": "c-team"}));
        workspace(
            &paths,
            "id",
            "c-acme",
            "far",
            "Ready",
            json!({"mount": {"ref": {}}, "URL": "https://far/clusters/x"}),
        );
        workspace(&paths, "foreign", "c-acme", "trap", "Ready", json!({"cluster": "c-team"}));
        workspace(&paths, "id", "v1u4alow0iv9", "team-a", "Ready", json!({"cluster": "c-team"}));
        // Other Workspaces that claim a cluster they do not own.
        workspace(&paths, "id", "root", "thief", "Ready", json!({"cluster": "c-team"}));
        workspace(&paths, "id", "root", "usurper", "Ready", json!({"cluster": "root"}));
        for (path, want) in [
            ("root", "root"),
            ("no-such-name", "no-such-name"),
            ("system:admin", "system:admin"),
            ("root:acme", "c-acme"),
            ("root:acme:team-a", "c-team"),
            ("c-acme:team-a", "c-team"),
            ("root:acme:new", "unknown"),
            ("root:acme:lost", "unknown"),
            ("root:acme:sick", "unavailable"),
            ("root:acme:far", "https://far/clusters/x"),
            ("root:acme:far:deep", "https://far/clusters/x:deep"),
            ("root:acme:trap", "unknown"),
            ("root:nope", "unknown"),
            ("user:alice", "v1u4alow0iv9"),
            ("user:alice:team-a", "c-team"),
            ("root:thief", "unknown"),
            ("root:usurper", "unknown"),
        ] {
            assert_eq!(locate(&paths, path), want, "{path}");
        }
        for (cluster, want) in [
            ("root", Some("root")),
            ("c-acme", Some("root:acme")),
            ("c-team", Some("root:acme:team-a")),
            ("v1u4alow0iv9", Some("user:alice")),
            ("orphan", Some("orphan")),
            ("nowhere", None),
        ] {
            assert_eq!(paths.path(&ClusterName::parse(cluster).unwrap()).as_deref(), want);
        }
        paths.apply_workspace(&crate::testing::identity("id"), &key("root", "", "acme"), None);
        assert_eq!(locate(&paths, "root:acme:team-a"), "unknown");
    }
}
