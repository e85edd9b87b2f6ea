//! Paths to clusters: `root:acme:team-a` is found by walking from the cluster `root` through the
//! Workspaces `acme` and `team-a`.
//!
//! Rules: kcp `pkg/index`.
//! Invariants: only Workspaces stored under the identity of root's own `tenancy.kcp.io` export
//! count; a tenant's export of the same group makes no paths. A Workspace leads only to the cluster
//! that belongs to it.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Identity, Segment};
use fp_informer::{Entry, ObjectKey};
use fp_object::meta::Meta;
use fp_verbs::{Directory, Located};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::api::{self, Phase, WorkspaceSpec};
use crate::clusters::{Clusters, Facts, OwningWorkspace};
use crate::{hash, names};

/// How deep workspaces may nest. More is a circle.
const PATH_SEGMENTS_MAX: usize = 100;

/// The shard's [`Directory`].
pub struct Paths {
    clusters: Arc<Clusters>,
    state: RwLock<State>,
}

type Parents = HashMap<ClusterName, HashMap<Arc<str>, Leaf>>;

#[derive(Default)]
struct State {
    /// `status.identityHash` of root's `tenancy.kcp.io` export.
    tenancy: Option<Segment>,
    /// Identity, then parent cluster, then name.
    workspaces: HashMap<Segment, Parents>,
}

/// Where a Workspace leads.
enum Leaf {
    Cluster {
        name: ClusterName,
        /// The Workspace's own uid.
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

    /// Takes in a Workspace of the table with this identity; `None` is a delete.
    pub fn apply_workspace(&self, identity: &Segment, key: &ObjectKey, entry: Option<&Entry>) {
        let leaf = entry.and_then(|e| leaf(&e.pick(LEAF_FROM)));
        let state = &mut *self.state.write();
        if let Some(leaf) = leaf {
            let parents = state.workspaces.entry(identity.clone()).or_default();
            parents.entry(key.cluster.clone()).or_default().insert(key.name.clone(), leaf);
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

    /// Takes in an APIExport: which identity counts is read from root's.
    pub fn apply_export(&self, key: &ObjectKey, entry: Option<&Entry>) {
        if key.cluster != ClusterName::root() || &*key.name != names::group::TENANCY {
            return;
        }
        let object = entry.map(Entry::object);
        self.state.write().tenancy = object
            .and_then(|o| o.text(&["status", "identityHash"]).and_then(Identity::parse))
            .map(Segment::Identity);
    }

    /// The storage identity of Workspaces, once root's export has one.
    pub fn tenancy_identity(&self) -> Option<Segment> {
        self.state.read().tenancy.clone()
    }

    /// The cluster of a path or name, if it exists and is not another server's. What is stored in
    /// an unavailable workspace still counts.
    pub fn find(&self, path: &str) -> Option<ClusterName> {
        let path = ClusterPath::parse(path).ok()?;
        match path.as_name() {
            Some(name) => self.clusters.get(&name).map(|_| name),
            None => self.walk(&path, true)?.ok(),
        }
    }

    /// The path of a workspace, made of the Workspaces above it. `None` if it does not exist.
    ///
    /// What a cluster says about its own path counts only if the path leads there, as for home
    /// workspaces, which have no Workspace. Other clusters are called by their name.
    pub fn path(&self, cluster: &ClusterName) -> Option<String> {
        let mut top = cluster.clone();
        let mut facts = self.clusters.get(cluster)?;
        let mut names = Vec::new();
        while let Some(owner) = self.owner(&top, &facts)
            && let Some(above) = self.clusters.get(&owner.cluster)
            && names.len() < PATH_SEGMENTS_MAX
        {
            names.push(owner.name.clone());
            (top, facts) = (owner.cluster.clone(), above);
        }
        let claimed = facts.claimed_path.as_deref();
        let claimed = claimed.filter(|path| self.find(path).as_ref() == Some(&top));
        let mut path = claimed.unwrap_or(top.as_str()).to_owned();
        for name in names.iter().rev() {
            path.push(':');
            path.push_str(name);
        }
        Some(path)
    }

    /// The Workspace that a cluster names as its owner, if that agrees.
    fn owner(&self, cluster: &ClusterName, facts: &Facts) -> Option<OwningWorkspace> {
        let owner = facts.owner.as_ref()?;
        let state = self.state.read();
        let workspaces = state.workspaces.get(state.tenancy.as_ref()?)?;
        let leaf = workspaces.get(&owner.cluster)?.get(&*owner.name)?;
        let agrees =
            matches!(leaf, Leaf::Cluster { name, uid, .. } if name == cluster && *uid == owner.uid);
        agrees.then(|| owner.clone())
    }

    /// The phase of every Workspace that has a cluster.
    pub fn workspace_phases(&self) -> Vec<Phase> {
        let state = self.state.read();
        let parents = state.tenancy.as_ref().and_then(|identity| state.workspaces.get(identity));
        let leaves = parents.into_iter().flat_map(HashMap::values).flat_map(HashMap::values);
        let phase = |leaf: &Leaf| match leaf {
            Leaf::Cluster { phase, .. } => *phase,
            Leaf::Mount(_) => Phase::Ready,
            Leaf::Unavailable => Phase::Unavailable,
        };
        leaves.map(phase).collect()
    }

    /// Whether all content of a cluster is being deleted.
    pub fn is_being_emptied(&self, cluster: &ClusterName) -> bool {
        self.clusters.get(cluster).is_some_and(|facts| facts.phase == Phase::Deleting)
    }

    fn cluster(&self, name: ClusterName) -> Located {
        let inactive = self.clusters.get(&name).is_some_and(|f| f.inactive);
        Located::Cluster { inactive, name }
    }

    fn walk(
        &self,
        path: &ClusterPath,
        enter_unavailable: bool,
    ) -> Option<Result<ClusterName, Located>> {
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
                Leaf::Cluster { phase: Phase::Scheduling, .. } => return None,
                Leaf::Cluster { phase: Phase::Unavailable, .. } if !enter_unavailable => {
                    return Some(Err(Located::Unavailable));
                }
                Leaf::Cluster { name, uid, .. } => {
                    let facts = self.clusters.get(name)?;
                    facts.owner.as_ref().filter(|owner| owner.uid == *uid)?;
                    cluster = name.clone();
                }
                // Below a mount, the other server knows.
                Leaf::Mount(url) => {
                    let rest: String = segments.map(|s| format!(":{s}")).collect();
                    return Some(Err(Located::Mount(format!("{url}{rest}"))));
                }
                Leaf::Unavailable => return Some(Err(Located::Unavailable)),
            }
        }
        Some(Ok(cluster))
    }
}

/// The members that [`leaf`] looks at.
const LEAF_FROM: &[&[&str]] =
    &[&["metadata", "annotations"], &["metadata", "uid"], &["spec"], &["status", "phase"]];

fn leaf(workspace: &fp_object::Object) -> Option<Leaf> {
    let spec: WorkspaceSpec = api::part(workspace, "spec");
    let phase = Phase::of(workspace);
    match (phase, spec.mount) {
        (_, None) => Some(Leaf::Cluster {
            name: api::assigned_cluster(workspace)?,
            uid: workspace.uid().into(),
            phase,
        }),
        (Phase::Scheduling, Some(_)) => None,
        (Phase::Unavailable, Some(_)) => Some(Leaf::Unavailable),
        (_, Some(_)) => (!spec.url.is_empty()).then(|| Leaf::Mount(spec.url.into())),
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

    fn locate(&self, path: &ClusterPath) -> Located {
        if let Some(name) = path.as_name() {
            return self.cluster(name);
        }
        match self.walk(path, false) {
            Some(Ok(name)) => self.cluster(name),
            Some(Err(located)) => located,
            None => Located::Unknown,
        }
    }

    fn workspace_path(&self, cluster: &ClusterName) -> Option<String> {
        self.path(cluster)
    }

    fn ends(&self, scope: &ClusterScope, gr: &Gr) -> Option<watch::Receiver<bool>> {
        // A LogicalCluster is followed into and out of its end
        // (`pkg/server/filters/perclustercontext.go`).
        if is_logical_clusters(gr) {
            return None;
        }
        Some(match scope {
            ClusterScope::One(cluster) => self.clusters.gone(cluster),
            ClusterScope::All => self.clusters.some_inactive(),
        })
    }

    fn accepts(&self, cluster: &ClusterName, gr: &Gr) -> bool {
        match self.clusters.get(cluster) {
            Some(facts) => facts.phase != Phase::Deleting,
            // A cluster begins with its LogicalCluster. Those of the server itself never end.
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
            Located::Cluster { name, .. } => name.to_string(),
            Located::Mount(url) => url,
            Located::Unavailable => "unavailable".into(),
            Located::Unknown => "unknown".into(),
        }
    }

    #[test]
    fn inactivity_ends_watches_but_of_the_logical_cluster() {
        let clusters = Arc::new(Clusters::default());
        let at = key("c-acme", "", "cluster");
        let put = |annotations: serde_json::Value| {
            let object = json!({"metadata": {"name": "cluster", "annotations": annotations}});
            clusters.apply(&at, Some(&entry(&at, object)));
        };
        put(json!({}));
        let paths = Paths::new(clusters.clone());
        let one = |name: &str| ClusterScope::One(ClusterName::parse(name).unwrap());
        let scopes = [one("c-acme"), ClusterScope::All, one("c-other"), one("system:admin")];
        let watched = [Gr::new("", "configmaps"), Gr::new("core.kcp.io", "logicalclusters")];
        let asked = |gr: &Gr| scopes.clone().map(|scope| paths.ends(&scope, gr));
        let receivers = [asked(&watched[0]), asked(&watched[1])];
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
        // Workspaces of other names that claim the same cluster.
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
