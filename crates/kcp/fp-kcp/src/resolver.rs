//! Resolves resources to their definitions. After the built-ins, there are three tiers: system CRDs
//! (served in every cluster), CRDs provided by a cluster's APIBindings, and the cluster's own CRDs.
//!
//! Follows kcp's `pkg/server/apiextensions.go`. An earlier tier shadows a later one. Built-ins
//! always take precedence here, whereas in kcp a CRD in the core group shadows the built-in with
//! the same name.
//!
//! Invariants:
//!
//! - The resolver is fed by informer observers, so it is never behind the informer.
//! - Identical definitions are shared, as are the views of clusters with the same bindings. A
//!   workspace only costs one entry in the `clusters` map.
//! - No slow work is done while holding the lock, because every request needs it.

mod cluster;
mod crd_names;
mod definitions;
mod local;
mod view;
mod watches;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fp_base::{ClusterName, ClusterScope, Gr, Identity};
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_schema::crd::names::Name;
use fp_verbs::{Resolution, Resolver};
use parking_lot::RwLock;
use tokio::sync::watch;

use self::cluster::Cluster;
use self::crd_names::{NameClaim, NameClaims};
use self::definitions::{Definition, Definitions, Origin};
use self::view::{BindingContent, ResourceView, ServedResources, Views, unavailable};
use self::watches::{DefinitionState, WatchSignals};
use crate::names::system;

/// The shard's [`Resolver`].
pub struct ShardResolver {
    builtins: Vec<Arc<ResourceInfo>>,
    state: RwLock<State>,
}

struct State {
    definitions: Definitions,
    /// The resources of the system CRDs, sorted by name.
    system: Vec<Arc<ResourceInfo>>,
    system_crds: HashMap<Arc<str>, Arc<Definition>>,
    /// CRDs of `system:bound-crds`, by name (the schema's uid).
    bound_crds: HashMap<Arc<str>, Arc<Definition>>,
    /// Every cluster that has a binding or a CRD.
    clusters: HashMap<ClusterName, Cluster>,
    views: Views,
    /// The clusters that have their own CRD for each resource. Used for partial metadata lists
    /// across all clusters.
    local: HashMap<Gr, BTreeMap<ClusterName, Arc<ResourceInfo>>>,
    /// The view for requests across all clusters, and for clusters without bindings.
    common: Arc<ResourceView>,
    watches: WatchSignals,
    claims: NameClaims,
}

impl ShardResolver {
    /// `builtins` must be in discovery order.
    pub fn new(builtins: Vec<Arc<ResourceInfo>>) -> Self {
        let common = Arc::new(ResourceView::common(&builtins, &[]));
        let state = State {
            definitions: Definitions::new(),
            system: Vec::new(),
            system_crds: HashMap::new(),
            bound_crds: HashMap::new(),
            clusters: HashMap::new(),
            views: Views::default(),
            local: HashMap::new(),
            common,
            watches: WatchSignals::default(),
            claims: NameClaims::default(),
        };
        Self { builtins, state: RwLock::new(state) }
    }

    /// Updates the resolver for a CustomResourceDefinition. `None` means that it was deleted.
    pub fn apply_crd(&self, key: &ObjectKey, entry: Option<&Entry>) {
        let crd = entry.map(|entry| (entry, entry.pick(Definition::FIELDS)));
        let definition =
            crd.as_ref().map(|(entry, fields)| Arc::new(Definition::read(entry, fields)));
        let claim = crd.as_ref().map(|(_, fields)| NameClaim::read(fields));
        let _compiled = definition
            .as_deref()
            .and_then(|d| self.precompile(d, Origin::Local { name: &key.name }));
        let state = &mut *self.state.write();
        // Bound CRDs are named after their schema's UID, so several can define the same resource.
        if key.cluster != ClusterName::system(system::BOUND_CRDS) {
            state.claims.set(key, claim);
        }
        if key.cluster == ClusterName::system(system::SYSTEM_CRDS) {
            put(&mut state.system_crds, &key.name, definition);
            state.rebuild_system(&self.builtins);
        } else if key.cluster == ClusterName::system(system::BOUND_CRDS) {
            // Within `system:bound-crds`, they are also served as ordinary CRDs.
            state.set_local(key, definition.as_deref());
            put(&mut state.bound_crds, &key.name, definition);
            state.rebuild_views(&self.builtins, Some(&key.name));
        } else {
            state.set_local(key, definition.as_deref());
        }
    }

    /// Updates the resolver for an APIBinding. `None` means that it was deleted.
    pub fn apply_binding(&self, key: &ObjectKey, entry: Option<&Entry>) {
        let content = entry.map(BindingContent::read);
        let _compiled = content.as_ref().map(|content| self.precompile_binding(content));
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
    fn precompile(&self, definition: &Definition, origin: Origin<'_>) -> Option<Arc<ResourceInfo>> {
        let key = definition.key(origin)?;
        let cached = self.state.read().definitions.find(&key);
        if cached.is_some() {
            return cached;
        }
        let info = Arc::new(definition.compile(origin)?);
        self.state.write().definitions.insert(key, &info);
        Some(info)
    }

    /// Precompiles the definitions of a binding, unless an identical binding already exists.
    fn precompile_binding(&self, content: &BindingContent) -> Vec<Arc<ResourceInfo>> {
        if self.state.read().views.has_binding(content) {
            return Vec::new();
        }
        let compile = |(uid, origin)| {
            let definition = self.state.read().bound_crds.get(uid).cloned()?;
            self.precompile(&definition, origin)
        };
        content.stored().filter_map(compile).collect()
    }

    /// Returns the definition of a schema's bound CRD, if it has one that is in service.
    pub fn bound_definition(
        &self,
        uid: &Arc<str>,
        schema_name: &Arc<str>,
        identity: &Identity,
    ) -> Option<Arc<ResourceInfo>> {
        let definition = self.state.read().bound_crds.get(uid).cloned()?;
        let origin = Origin::Bound { name: uid, schema_name, identity, terminating: false };
        self.precompile(&definition, origin).filter(|info| !info.terminating)
    }

    /// Returns whether any binding uses a bound CRD.
    pub fn is_bound_crd_used(&self, name: &str) -> bool {
        self.state.read().views.uses(name)
    }

    /// Returns the cluster (if known) and name of the export that provides a resource in `cluster`.
    pub fn bound_export(
        &self,
        cluster: &ClusterName,
        group: &str,
        resource: &str,
    ) -> Option<(Option<ClusterName>, Arc<str>)> {
        self.state.read().clusters.get(cluster)?.bound_export(group, resource)
    }

    /// Returns the name of the binding that provides a resource in `cluster`.
    pub fn binding_of(
        &self,
        cluster: &ClusterName,
        group: &str,
        resource: &str,
    ) -> Option<Arc<str>> {
        self.state.read().clusters.get(cluster)?.binding_of(group, resource)
    }

    /// Returns the requested names that are held by other CRDs in the same cluster and group.
    pub fn names_taken(&self, crd: &ObjectKey, requested: &Object) -> Vec<Name> {
        self.state.read().claims.taken(crd, requested)
    }

    /// Returns one waiting CRD for each name that has become free. `same_group_as` restricts the
    /// result to that CRD's group.
    pub fn crds_waiting_for_free_names(
        &self,
        cluster: &ClusterName,
        same_group_as: Option<&ObjectKey>,
    ) -> BTreeSet<Arc<str>> {
        self.state.read().claims.next_in_line(cluster, same_group_as)
    }

    /// Returns the resources that discovery lists for a scope.
    fn served(&self, scope: &ClusterScope) -> Arc<ServedResources> {
        let (view, cache, crds) = {
            let state = self.state.read();
            let cluster = scope.one().and_then(|name| state.clusters.get(name));
            let view = state.view(cluster);
            let Some(local) = cluster.map(|c| &c.local).filter(|local| !local.is_empty()) else {
                return view.served.clone();
            };
            match &*local.discovery_cache().lock() {
                Some((cached_view, served)) if Arc::ptr_eq(cached_view, &view) => {
                    return served.clone();
                }
                _ => (view, local.discovery_cache().clone(), local.infos()),
            }
        };
        let served = view.served.with_crds(&crds);
        *cache.lock() = Some((view, served.clone()));
        served
    }

    /// Resolves a bound or cluster-local resource for a request across all clusters.
    fn resolve_all(&self, gr: &Gr, identity: Option<&str>, partial: bool) -> Resolution {
        let state = &mut *self.state.write();
        if let Some(identity) = identity {
            let Some(identity) = Identity::parse(identity) else { return Resolution::Unknown };
            return state.bound_by_identity(gr, &identity);
        }
        if !partial {
            return Resolution::Unknown;
        }
        if let Some((_, info)) = state.local.get(gr).and_then(BTreeMap::first_key_value) {
            return Resolution::Found(info.clone());
        }
        match state.views.identity_of(gr) {
            Some(identity) => state.bound_by_identity(gr, &identity),
            None => Resolution::Unknown,
        }
    }
}

impl State {
    /// Returns the view of everything that a cluster serves except its own CRDs.
    fn view(&self, cluster: Option<&Cluster>) -> Arc<ResourceView> {
        cluster.and_then(Cluster::view).unwrap_or_else(|| self.common.clone())
    }

    /// Looks up a resource in a cluster, or in the common view if `cluster` is `None`.
    fn find(
        &self,
        cluster: Option<&ClusterName>,
        group: &str,
        resource: &str,
        identity: Option<&str>,
    ) -> Option<Resolution> {
        let cluster = cluster.and_then(|name| self.clusters.get(name));
        self.view(cluster).find(group, resource, identity).or_else(|| {
            let local = &cluster.filter(|_| identity.is_none())?.local;
            local.get(group, resource).cloned().map(Resolution::Found)
        })
    }

    fn rebuild_system(&mut self, builtins: &[Arc<ResourceInfo>]) {
        let mut names: Vec<&Arc<str>> = self.system_crds.keys().collect();
        names.sort();
        self.system = names
            .into_iter()
            .filter_map(|name| {
                self.definitions.get_or_compile(&self.system_crds[name], Origin::System { name })
            })
            .collect();
        self.common = Arc::new(ResourceView::common(builtins, &self.system));
        self.rebuild_views(builtins, None);
    }

    /// Rebuilds the views that use the bound CRD `using`, or all views if it is `None`.
    fn rebuild_views(&mut self, builtins: &[Arc<ResourceInfo>], using: Option<&str>) {
        let Self { definitions, system, bound_crds, views, .. } = self;
        views.rebuild(using, &mut |key| {
            ResourceView::build(builtins, system, bound_crds, definitions, key)
        });
        for cluster in self.watches.clusters() {
            self.close_outdated_watches(&cluster);
        }
    }

    /// Closes a cluster's watches of resources whose definition has changed.
    fn close_outdated_watches(&mut self, cluster: &ClusterName) {
        let mut watches = std::mem::take(&mut self.watches);
        watches.close_outdated(cluster, |gr| {
            match self.find(Some(cluster), &gr.group, &gr.resource, None) {
                Some(Resolution::Found(info)) if info.terminating => DefinitionState::Terminating,
                Some(Resolution::Found(info)) => DefinitionState::Defined(info.content_hash),
                _ => DefinitionState::Gone,
            }
        });
        self.watches = watches;
    }

    fn rebuild_cluster(&mut self, builtins: &[Arc<ResourceInfo>], name: &ClusterName) {
        let Self { definitions, system, bound_crds, views, clusters, .. } = self;
        let Some(cluster) = clusters.get_mut(name) else { return };
        cluster.refresh_view(views, &mut |key| {
            ResourceView::build(builtins, system, bound_crds, definitions, key)
        });
        if cluster.is_empty() {
            clusters.remove(name);
        }
        self.close_outdated_watches(name);
    }

    /// Sets or removes one of a cluster's own CRDs. Only established CRDs are served.
    fn set_local(&mut self, key: &ObjectKey, definition: Option<&Definition>) {
        let origin = Origin::Local { name: &key.name };
        let info = definition.and_then(|d| self.definitions.get_or_compile(d, origin));
        let cluster = self.clusters.entry(key.cluster.clone()).or_default();
        let old = cluster.local.set(&key.name, info.clone());
        if cluster.is_empty() {
            self.clusters.remove(&key.cluster);
        }
        self.close_outdated_watches(&key.cluster);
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

    fn bound_by_identity(&mut self, gr: &Gr, identity: &Identity) -> Resolution {
        let Some((uid, schema_name)) = self.views.bound(gr, identity) else {
            return Resolution::Unknown;
        };
        let definition = self.bound_crds.get(&uid);
        let origin =
            Origin::Bound { name: &uid, schema_name: &schema_name, identity, terminating: false };
        match definition.and_then(|d| self.definitions.get_or_compile(d, origin)) {
            Some(info) => Resolution::Found(info),
            None => Resolution::Unavailable(unavailable(gr)),
        }
    }
}

impl Resolver for ShardResolver {
    fn resolve(
        &self,
        scope: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        partial: bool,
    ) -> Resolution {
        let found = self.state.read().find(scope.one(), group, resource, identity);
        if let Some(found) = found {
            return found;
        }
        match scope {
            ClusterScope::One(_) => Resolution::Unknown,
            ClusterScope::All => self.resolve_all(&Gr::new(group, resource), identity, partial),
        }
    }

    fn list(&self, scope: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        self.served(scope).infos.to_vec()
    }

    fn fingerprint(&self, scope: &ClusterScope) -> u64 {
        self.served(scope).fingerprint
    }

    fn watch_stop_signal(
        &self,
        scope: &ClusterScope,
        info: &ResourceInfo,
    ) -> Option<watch::Receiver<bool>> {
        let cluster = scope.one().filter(|_| info.strategy.is_none())?;
        let state = &mut *self.state.write();
        let receiver = state.watches.subscribe(cluster, &info.gr, info.content_hash);
        // The definition may have changed since the caller resolved it.
        state.close_outdated_watches(cluster);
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
