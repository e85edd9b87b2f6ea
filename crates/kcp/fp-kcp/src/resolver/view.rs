//! Views of the resources that a cluster serves, excluding its own CRDs. Clusters with the same
//! bindings share a view.

use std::collections::hash_map::{DefaultHasher, HashMap};
use std::collections::{BTreeSet, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use fp_base::{ClusterName, Gr, Identity, Segment};
use fp_informer::Entry;
use fp_object::json;
use fp_schema::ResourceInfo;
use fp_verbs::Resolution;
use parking_lot::RwLock;

use super::definitions::{Definition, Definitions, Origin};
use crate::api::{ApiBindingSpec, ApiBindingStatus};

/// The resources that a binding provides. Equal values share one allocation.
#[derive(PartialEq, Eq, Hash, Debug)]
pub struct BindingContent {
    /// The export's cluster at the time it was bound, and its name.
    pub(super) export: (Option<ClusterName>, Arc<str>),
    deleting: bool,
    pub(super) resources: Vec<BoundRef>,
}

#[derive(PartialEq, Eq, Hash, Debug)]
pub(super) struct BoundRef {
    gr: Gr,
    /// Name of the bound CRD.
    uid: Arc<str>,
    schema_name: Arc<str>,
    pub(super) identity: Identity,
    /// Whether the objects are stored through the CRD rather than by another server.
    stored: bool,
}

impl BoundRef {
    fn origin(&self, terminating: bool) -> Origin<'_> {
        let Self { uid, schema_name, identity, .. } = self;
        Origin::Bound { name: uid, schema_name, identity, terminating }
    }

    pub(super) fn is(&self, group: &str, resource: &str) -> bool {
        *self.gr.group == *group && *self.gr.resource == *resource
    }
}

impl BindingContent {
    /// Returns the name and origin of the bound CRD for each stored resource.
    pub fn stored(&self) -> impl Iterator<Item = (&Arc<str>, Origin<'_>)> {
        let stored = self.resources.iter().filter(|r| r.stored);
        stored.map(|r| (&r.uid, r.origin(self.deleting)))
    }

    pub fn read(entry: &Entry) -> Self {
        let spec: ApiBindingSpec = json::read_member(&entry.json, "spec").unwrap_or_default();
        let status: ApiBindingStatus = json::read_member(&entry.json, "status").unwrap_or_default();
        let export = spec.reference.export.unwrap_or_default();
        let resources = status.bound_resources.into_iter().filter_map(|r| {
            Some(BoundRef {
                gr: Gr::new(&r.group, &r.resource),
                identity: r.schema.identity()?,
                uid: r.schema.uid.into(),
                schema_name: r.schema.name.into(),
                stored: !r.storage_versions.is_empty(),
            })
        });
        Self {
            export: (ClusterName::parse(&status.api_export_cluster_name).ok(), export.name.into()),
            deleting: entry.deleting,
            resources: resources.collect(),
        }
    }
}

/// The bindings that a view is built from. They are interned, so they are compared by address.
pub struct ViewKey(pub(super) Vec<Arc<BindingContent>>);

impl ViewKey {
    fn addresses(&self) -> impl Iterator<Item = *const BindingContent> {
        self.0.iter().map(Arc::as_ptr)
    }

    /// Returns whether this key contains all bindings of `smaller`.
    fn extends(&self, smaller: &Self) -> bool {
        let mut own = self.addresses();
        smaller.addresses().all(|expected| own.any(|address| address == expected))
    }
}

impl PartialEq for ViewKey {
    fn eq(&self, other: &Self) -> bool {
        self.addresses().eq(other.addresses())
    }
}

impl Eq for ViewKey {}

impl Hash for ViewKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.addresses().for_each(|a| a.hash(state));
    }
}

/// A view that is updated in place when one of its definitions changes.
pub struct SharedView {
    pub(super) key: Arc<ViewKey>,
    pub(super) view: RwLock<Arc<ResourceView>>,
}

/// All views and binding contents that clusters use.
#[derive(Default)]
pub struct Views {
    by_key: HashMap<Arc<ViewKey>, Arc<SharedView>>,
    contents: HashSet<Arc<BindingContent>>,
    /// The view that a cluster used before its latest binding was added. It is retained because the
    /// next new cluster is likely to need it.
    retained: Option<Arc<SharedView>>,
}

impl Views {
    pub fn has_binding(&self, content: &BindingContent) -> bool {
        self.contents.contains(content)
    }

    pub fn share_binding(&mut self, content: BindingContent) -> Arc<BindingContent> {
        if let Some(shared) = self.contents.get(&content) {
            return shared.clone();
        }
        let content = Arc::new(content);
        self.contents.insert(content.clone());
        content
    }

    pub(super) fn get_or_build(
        &mut self,
        key: ViewKey,
        build: &mut dyn FnMut(&ViewKey) -> ResourceView,
    ) -> Arc<SharedView> {
        if let Some(shared_view) = self.by_key.get(&key) {
            return shared_view.clone();
        }
        let key = Arc::new(key);
        let shared_view =
            Arc::new(SharedView { view: RwLock::new(Arc::new(build(&key))), key: key.clone() });
        self.by_key.insert(key, shared_view.clone());
        shared_view
    }

    /// Records that a cluster has switched from `old` to `new`.
    pub(super) fn record_switch(&mut self, old: Arc<SharedView>, new: Option<&SharedView>) {
        let has_grown = new.is_some_and(|new| new.key.extends(&old.key));
        let retained = std::mem::replace(&mut self.retained, has_grown.then(|| old.clone()));
        self.release(old);
        if let Some(retained) = retained {
            self.release(retained);
        }
    }

    /// Drops a view if no cluster uses it, along with the binding contents that only it used.
    fn release(&mut self, shared_view: Arc<SharedView>) {
        if Arc::strong_count(&shared_view) > 2 {
            return;
        }
        self.by_key.remove(&shared_view.key);
        for content in &shared_view.key.0 {
            if Arc::strong_count(content) == 2 {
                self.contents.remove(content);
            }
        }
    }

    /// Rebuilds the views that use the bound CRD `using`, or all views if it is `None`.
    pub fn rebuild(&self, using: Option<&str>, build: &mut dyn FnMut(&ViewKey) -> ResourceView) {
        for shared_view in self.by_key.values() {
            let uses = |uid: &str| {
                shared_view.key.0.iter().flat_map(|b| &b.resources).any(|r| &*r.uid == uid)
            };
            if using.is_none_or(uses) {
                *shared_view.view.write() = Arc::new(build(&shared_view.key));
            }
        }
    }

    /// Returns the bound CRD name and schema name for a resource with this identity, from any
    /// binding.
    pub fn bound(&self, gr: &Gr, identity: &Identity) -> Option<(Arc<str>, Arc<str>)> {
        let all = self.contents.iter().flat_map(|c| &c.resources);
        let matching = all.filter(|r| r.gr == *gr && r.identity == *identity && r.stored);
        matching.map(|r| (r.uid.clone(), r.schema_name.clone())).min()
    }

    pub fn uses(&self, bound_crd: &str) -> bool {
        self.contents.iter().flat_map(|c| &c.resources).any(|r| &*r.uid == bound_crd)
    }

    /// Returns an identity under which some cluster binds the resource.
    pub fn identity_of(&self, gr: &Gr) -> Option<Identity> {
        let all = self.contents.iter().flat_map(|c| &c.resources);
        all.filter(|r| r.gr == *gr && r.stored).map(|r| r.identity.clone()).min()
    }

    #[cfg(test)]
    pub fn sizes(&self) -> (usize, usize) {
        (self.by_key.len(), self.contents.len())
    }
}

/// The resources served by all clusters with the same bindings, excluding their own CRDs.
pub struct ResourceView {
    pub served: Arc<ServedResources>,
    /// Sorted by group and resource. If there are duplicates, the first takes precedence.
    index: Box<[(Gr, IndexedResource)]>,
}

/// The resources that discovery lists.
pub struct ServedResources {
    /// In discovery order.
    pub infos: Box<[Arc<ResourceInfo>]>,
    pub fingerprint: u64,
}

impl ServedResources {
    pub(super) fn new(infos: Vec<Arc<ResourceInfo>>) -> Arc<Self> {
        let mut hasher = DefaultHasher::new();
        for info in &infos {
            (info.content_hash, info.terminating, &info.gr).hash(&mut hasher);
        }
        Arc::new(Self { infos: infos.into(), fingerprint: hasher.finish() })
    }

    /// Returns a copy extended with a cluster's own CRDs, except those that an earlier tier
    /// shadows.
    pub fn with_crds(&self, crds: &[Arc<ResourceInfo>]) -> Arc<Self> {
        let mut seen: HashSet<&Gr> = self.infos.iter().map(|info| &info.gr).collect();
        let own = crds.iter().filter(|info| seen.insert(&info.gr));
        Self::new(self.infos.iter().chain(own).cloned().collect())
    }
}

pub(super) enum IndexedResource {
    Available(Arc<ResourceInfo>),
    /// A bound resource whose CRD is missing, or that is stored by another server.
    Missing(Identity),
}

impl ResourceView {
    /// Builds the view for a set of bindings.
    pub fn build(
        builtins: &[Arc<ResourceInfo>],
        system: &[Arc<ResourceInfo>],
        bound_crds: &HashMap<Arc<str>, Arc<Definition>>,
        definitions: &mut Definitions,
        key: &ViewKey,
    ) -> Self {
        let mut bound = Vec::new();
        for content in &key.0 {
            for r in &content.resources {
                let definition = bound_crds.get(&r.uid).filter(|_| r.stored);
                let info = definition
                    .and_then(|d| definitions.get_or_compile(d, r.origin(content.deleting)));
                let entry = match info {
                    Some(info) => IndexedResource::Available(info),
                    None => IndexedResource::Missing(r.identity.clone()),
                };
                bound.push((r.gr.clone(), entry));
            }
        }
        Self::assemble(builtins, system, bound)
    }

    /// Builds the view for a cluster without bindings.
    pub fn common(builtins: &[Arc<ResourceInfo>], system: &[Arc<ResourceInfo>]) -> Self {
        Self::assemble(builtins, system, Vec::new())
    }

    fn assemble(
        builtins: &[Arc<ResourceInfo>],
        system: &[Arc<ResourceInfo>],
        bound: Vec<(Gr, IndexedResource)>,
    ) -> Self {
        let entry = |i: &Arc<ResourceInfo>| (i.gr.clone(), IndexedResource::Available(i.clone()));
        // Built-ins come first. Otherwise an API provider could define `secrets` and receive a
        // workspace's Secrets.
        let mut index: Vec<(Gr, IndexedResource)> = builtins.iter().map(entry).collect();
        index.extend(system.iter().map(entry));
        index.extend(bound);

        let mut seen = BTreeSet::new();
        let first = |(gr, entry): &(Gr, IndexedResource)| match entry {
            IndexedResource::Available(info) => seen.insert(gr.clone()).then(|| info.clone()),
            IndexedResource::Missing(_) => None,
        };
        let winners: Vec<Arc<ResourceInfo>> = index.iter().filter_map(first).collect();
        // Discovery lists the built-ins in their original order, followed by the tiers.
        let (mut served, resolver): (Vec<_>, Vec<_>) =
            winners.into_iter().partition(|i| i.is_builtin());
        let position = |i: &Arc<ResourceInfo>| builtins.iter().position(|b| Arc::ptr_eq(b, i));
        served.sort_by_key(position);
        served.extend(resolver);

        index.sort_by(|a, b| a.0.cmp(&b.0));
        Self { served: ServedResources::new(served), index: index.into() }
    }

    /// Looks up a resource. `identity` is only checked for bound resources.
    pub fn find(&self, group: &str, resource: &str, identity: Option<&str>) -> Option<Resolution> {
        let start =
            self.index.partition_point(|(gr, _)| (&*gr.group, &*gr.resource) < (group, resource));
        let same = self.index[start..]
            .iter()
            .take_while(|(gr, _)| (&*gr.group, &*gr.resource) == (group, resource));
        let matches_identity = |bound_identity: &Identity| {
            identity.is_none_or(|requested| requested == bound_identity.as_str())
        };
        same.into_iter().find_map(|(gr, entry)| match entry {
            IndexedResource::Available(info) => match &info.segment {
                Segment::Identity(bound_identity) if !matches_identity(bound_identity) => None,
                _ => Some(Resolution::Found(info.clone())),
            },
            IndexedResource::Missing(bound_identity) => {
                matches_identity(bound_identity).then(|| Resolution::Unavailable(unavailable(gr)))
            }
        })
    }
}

/// Returns kcp's error message for a bound resource whose CRD is missing.
pub(super) fn unavailable(gr: &Gr) -> String {
    let group = if gr.group.is_empty() { "core" } else { &gr.group };
    format!("{}.{group} is currently unavailable", gr.resource)
}
