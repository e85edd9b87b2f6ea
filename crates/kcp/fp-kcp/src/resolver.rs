//! The three tiers of resource definitions: system CRDs (every cluster has them), CRDs that a
//! cluster's APIBindings bring, and the cluster's own CRDs; around them the built-ins.
//!
//! Rules: kcp `pkg/server/apiextensions.go`. An earlier tier shadows a later one, and
//! built-ins come first. In kcp, a CRD in the core group shadows the built-in of its name.
//!
//! Invariants: fed by informer observers, so never behind what a reader of the informer sees;
//! definitions are shared by content, and views by all clusters with the same bindings: a workspace
//! costs one entry of the `clusters` map. Nothing that may take long happens under the lock, which
//! every request needs.

mod claims;
mod cluster;
mod definitions;
mod ends;
mod local;
mod view;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fp_base::{ClusterName, ClusterScope, Gr, Identity};
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_schema::crd::names::Name;
use fp_verbs::{Resolved, Resolver};
use parking_lot::RwLock;
use tokio::sync::watch;

use self::claims::{Claim, Claims};
use self::cluster::Cluster;
use self::definitions::{Definition, Definitions, Origin};
use self::ends::{Ends, Now};
use self::view::{BindingContent, Served, View, Views, unavailable};
use crate::names::system;

/// The shard's [`Resolver`].
pub struct Tiers {
    builtins: Vec<Arc<ResourceInfo>>,
    state: RwLock<State>,
}

struct State {
    definitions: Definitions,
    /// By name; what every cluster serves.
    system: Vec<Arc<ResourceInfo>>,
    system_crds: HashMap<Arc<str>, Arc<Definition>>,
    /// CRDs of `system:bound-crds`, by name (the schema's uid).
    bound_crds: HashMap<Arc<str>, Arc<Definition>>,
    /// Every cluster that has a binding or a CRD.
    clusters: HashMap<ClusterName, Cluster>,
    views: Views,
    /// Which clusters have a CRD of a resource: for partial lists over all.
    local: HashMap<Gr, BTreeMap<ClusterName, Arc<ResourceInfo>>>,
    /// What a request over all clusters sees; also a cluster without anything of its own.
    common: Arc<View>,
    ends: Ends,
    claims: Claims,
}

impl Tiers {
    /// `builtins` in discovery order.
    pub fn new(builtins: Vec<Arc<ResourceInfo>>) -> Self {
        let common = Arc::new(View::common(&builtins, &[]));
        let state = State {
            definitions: Definitions::new(),
            system: Vec::new(),
            system_crds: HashMap::new(),
            bound_crds: HashMap::new(),
            clusters: HashMap::new(),
            views: Views::default(),
            local: HashMap::new(),
            common,
            ends: Ends::default(),
            claims: Claims::default(),
        };
        Self { builtins, state: RwLock::new(state) }
    }

    /// Takes in a CustomResourceDefinition; `None` is a delete.
    pub fn apply_crd(&self, key: &ObjectKey, entry: Option<&Entry>) {
        let crd = entry.map(|entry| (entry, entry.pick(Definition::FROM)));
        let definition =
            crd.as_ref().map(|(entry, facts)| Arc::new(Definition::read(entry, facts)));
        let claim = crd.as_ref().map(|(_, facts)| Claim::read(facts));
        let _compiled =
            definition.as_deref().and_then(|d| self.compiled(d, Origin::Local { name: &key.name }));
        let state = &mut *self.state.write();
        // Bound CRDs of one resource may stand side by side: each is named by its schema's uid.
        if key.cluster != ClusterName::system(system::BOUND_CRDS) {
            state.claims.set(key, claim);
        }
        if key.cluster == ClusterName::system(system::SYSTEM_CRDS) {
            put(&mut state.system_crds, &key.name, definition);
            state.rebuild_system(&self.builtins);
        } else if key.cluster == ClusterName::system(system::BOUND_CRDS) {
            // There they are also CRDs like any other.
            state.set_local(key, definition.as_deref());
            put(&mut state.bound_crds, &key.name, definition);
            state.rebuild_views(&self.builtins, Some(&key.name));
        } else {
            state.set_local(key, definition.as_deref());
        }
    }

    /// Takes in an APIBinding; `None` is a delete.
    pub fn apply_binding(&self, key: &ObjectKey, entry: Option<&Entry>) {
        let content = entry.map(BindingContent::read);
        let _compiled = content.as_ref().map(|content| self.compiled_for(content));
        let state = &mut *self.state.write();
        let content = content.map(|c| state.views.share_binding(c));
        let cluster = state.clusters.entry(key.cluster.clone()).or_default();
        if cluster.set_binding(&key.name, content) {
            state.rebuild_cluster(&self.builtins, &key.cluster);
        } else if cluster.is_empty() {
            state.clusters.remove(&key.cluster);
        }
    }

    /// Compiles a definition without holding the lock, which every request needs. As long as the
    /// caller keeps the result, lookups under the lock find it.
    fn compiled(&self, definition: &Definition, origin: Origin<'_>) -> Option<Arc<ResourceInfo>> {
        let key = definition.key(origin)?;
        let known = self.state.read().definitions.find(&key);
        if known.is_some() {
            return known;
        }
        let info = Arc::new(definition.compile(origin)?);
        self.state.write().definitions.keep(key, &info);
        Some(info)
    }

    /// The same for all that a binding brings, unless another one brings the same.
    fn compiled_for(&self, content: &BindingContent) -> Vec<Arc<ResourceInfo>> {
        if self.state.read().views.has_binding(content) {
            return Vec::new();
        }
        let compile = |(uid, origin)| {
            let definition = self.state.read().bound_crds.get(uid).cloned()?;
            self.compiled(&definition, origin)
        };
        content.stored().filter_map(compile).collect()
    }

    /// The export (its cluster, if it is known, and name) through which a cluster has a resource.
    pub fn bound_export(
        &self,
        cluster: &ClusterName,
        group: &str,
        resource: &str,
    ) -> Option<(Option<ClusterName>, Arc<str>)> {
        self.state.read().clusters.get(cluster)?.bound_export(group, resource)
    }

    /// The binding that brings a resource to a cluster.
    pub fn binding_of(
        &self,
        cluster: &ClusterName,
        group: &str,
        resource: &str,
    ) -> Option<Arc<str>> {
        self.state.read().clusters.get(cluster)?.binding_of(group, resource)
    }

    /// Of the names that a CRD asks for, those that other CRDs of its cluster and group have.
    pub fn names_taken(&self, crd: &ObjectKey, asked: &Object) -> Vec<Name> {
        self.state.read().claims.taken(crd, asked)
    }

    /// The CRDs that may get a name that no CRD has, one for each name. `of`: only those of the
    /// group of this CRD.
    pub fn next_for_names(
        &self,
        cluster: &ClusterName,
        of: Option<&ObjectKey>,
    ) -> BTreeSet<Arc<str>> {
        self.state.read().claims.next_in_line(cluster, of)
    }

    /// What discovery shows of a cluster, or of all.
    fn served(&self, scope: &ClusterScope) -> Arc<Served> {
        let (view, listed, crds) = {
            let state = self.state.read();
            let cluster = scope.one().and_then(|name| state.clusters.get(name));
            let view = state.view(cluster);
            let Some(local) = cluster.map(|c| &c.local).filter(|local| !local.is_empty()) else {
                return view.served.clone();
            };
            match &*local.listed().lock() {
                Some((of, served)) if Arc::ptr_eq(of, &view) => return served.clone(),
                _ => (view, local.listed().clone(), local.infos()),
            }
        };
        let served = view.served.with(&crds);
        *listed.lock() = Some((view, served.clone()));
        served
    }

    /// Tiers beyond the system CRDs, for all clusters at once.
    fn resolve_all(&self, gr: &Gr, identity: Option<&str>, partial: bool) -> Resolved {
        let state = &mut *self.state.write();
        if let Some(identity) = identity {
            let Some(identity) = Identity::parse(identity) else { return Resolved::Unknown };
            return state.bound_by_identity(gr, &identity);
        }
        if !partial {
            return Resolved::Unknown;
        }
        if let Some((_, info)) = state.local.get(gr).and_then(BTreeMap::first_key_value) {
            return Resolved::Found(info.clone());
        }
        match state.views.identity_of(gr) {
            Some(identity) => state.bound_by_identity(gr, &identity),
            None => Resolved::Unknown,
        }
    }
}

impl State {
    /// The tiers before a cluster's own CRDs.
    fn view(&self, cluster: Option<&Cluster>) -> Arc<View> {
        cluster.and_then(Cluster::view).unwrap_or_else(|| self.common.clone())
    }

    /// What a cluster, or all at once, has under a name.
    fn find(
        &self,
        cluster: Option<&ClusterName>,
        group: &str,
        resource: &str,
        identity: Option<&str>,
    ) -> Option<Resolved> {
        let cluster = cluster.and_then(|name| self.clusters.get(name));
        self.view(cluster).find(group, resource, identity).or_else(|| {
            let local = &cluster.filter(|_| identity.is_none())?.local;
            local.get(group, resource).cloned().map(Resolved::Found)
        })
    }

    fn rebuild_system(&mut self, builtins: &[Arc<ResourceInfo>]) {
        let mut names: Vec<&Arc<str>> = self.system_crds.keys().collect();
        names.sort();
        self.system = names
            .into_iter()
            .filter_map(|name| {
                self.definitions.info(&self.system_crds[name], Origin::System { name })
            })
            .collect();
        self.common = Arc::new(View::common(builtins, &self.system));
        self.rebuild_views(builtins, None);
    }

    /// Renews every view, or those that use one bound CRD.
    fn rebuild_views(&mut self, builtins: &[Arc<ResourceInfo>], using: Option<&str>) {
        let Self { definitions, system, bound_crds, views, .. } = self;
        views
            .rebuild(using, &mut |key| View::build(builtins, system, bound_crds, definitions, key));
        for cluster in self.ends.clusters() {
            self.end_outdated(&cluster);
        }
    }

    /// Ends the watches of what the cluster no longer defines as it did.
    fn end_outdated(&mut self, cluster: &ClusterName) {
        let mut ends = std::mem::take(&mut self.ends);
        ends.compare(cluster, |gr| match self.find(Some(cluster), &gr.group, &gr.resource, None) {
            Some(Resolved::Found(info)) if info.terminating => Now::Terminating,
            Some(Resolved::Found(info)) => Now::Defined(info.content_hash),
            _ => Now::Gone,
        });
        self.ends = ends;
    }

    fn rebuild_cluster(&mut self, builtins: &[Arc<ResourceInfo>], name: &ClusterName) {
        let Self { definitions, system, bound_crds, views, clusters, .. } = self;
        let Some(cluster) = clusters.get_mut(name) else { return };
        cluster
            .renew(views, &mut |key| View::build(builtins, system, bound_crds, definitions, key));
        if cluster.is_empty() {
            clusters.remove(name);
        }
        self.end_outdated(name);
    }

    /// Sets or removes a cluster's own CRD. One that is not established is not served.
    fn set_local(&mut self, key: &ObjectKey, definition: Option<&Definition>) {
        let origin = Origin::Local { name: &key.name };
        let info = definition.and_then(|d| self.definitions.info(d, origin));
        let cluster = self.clusters.entry(key.cluster.clone()).or_default();
        let old = cluster.local.set(&key.name, info.clone());
        if cluster.is_empty() {
            self.clusters.remove(&key.cluster);
        }
        self.end_outdated(&key.cluster);
        if key.cluster == ClusterName::system(system::BOUND_CRDS) {
            return;
        }
        if let Some(old) = old
            && let Some(clusters) = self.local.get_mut(&old.gr)
        {
            clusters.remove(&key.cluster);
            if clusters.is_empty() {
                self.local.remove(&old.gr);
            }
        }
        if let Some(info) = info {
            self.local.entry(info.gr.clone()).or_default().insert(key.cluster.clone(), info);
        }
    }

    fn bound_by_identity(&mut self, gr: &Gr, identity: &Identity) -> Resolved {
        let Some((uid, schema_name)) = self.views.bound(gr, identity) else {
            return Resolved::Unknown;
        };
        let definition = self.bound_crds.get(&uid);
        let origin =
            Origin::Bound { name: &uid, schema_name: &schema_name, identity, terminating: false };
        match definition.and_then(|d| self.definitions.info(d, origin)) {
            Some(info) => Resolved::Found(info),
            None => Resolved::Unavailable(unavailable(gr)),
        }
    }
}

impl Resolver for Tiers {
    fn resolve(
        &self,
        scope: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        partial: bool,
    ) -> Resolved {
        let found = self.state.read().find(scope.one(), group, resource, identity);
        if let Some(found) = found {
            return found;
        }
        match scope {
            ClusterScope::One(_) => Resolved::Unknown,
            ClusterScope::All => self.resolve_all(&Gr::new(group, resource), identity, partial),
        }
    }

    fn list(&self, scope: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        self.served(scope).infos.to_vec()
    }

    fn fingerprint(&self, scope: &ClusterScope) -> u64 {
        self.served(scope).fingerprint
    }

    fn ends(&self, scope: &ClusterScope, info: &ResourceInfo) -> Option<watch::Receiver<bool>> {
        let cluster = scope.one().filter(|_| info.strategy.is_none())?;
        let state = &mut *self.state.write();
        let receiver = state.ends.of(cluster, &info.gr, info.content_hash);
        // It may have changed since it was looked up.
        state.end_outdated(cluster);
        Some(receiver)
    }
}

fn put<V>(map: &mut HashMap<Arc<str>, V>, key: &Arc<str>, value: Option<V>) {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    };
}

#[cfg(test)]
mod tests;
