//! What all clusters with the same bindings serve: every tier but their own CRDs.

use std::collections::hash_map::{DefaultHasher, HashMap};
use std::collections::{BTreeSet, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use fp_base::{ClusterName, Gr, Identity, Segment};
use fp_informer::Entry;
use fp_object::json;
use fp_schema::ResourceInfo;
use fp_verbs::Resolved;
use parking_lot::RwLock;

use super::definitions::{Definition, Definitions, Origin};
use crate::api::{ApiBindingSpec, ApiBindingStatus};

/// What a binding brings. Equal contents are one allocation.
#[derive(PartialEq, Eq, Hash, Debug)]
pub struct BindingContent {
    /// Where the export was when it was bound, and its name.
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
    /// Objects live in the CRD, not with another server.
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
    /// The bound CRDs of its resources, by name, and what they are wanted for.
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

/// What a view is made of. Contents are shared, so identity is equality.
pub struct ViewKey(pub(super) Vec<Arc<BindingContent>>);

impl ViewKey {
    fn addresses(&self) -> impl Iterator<Item = *const BindingContent> {
        self.0.iter().map(Arc::as_ptr)
    }

    /// Whether it has everything that `smaller` has.
    fn extends(&self, smaller: &Self) -> bool {
        let mut own = self.addresses();
        smaller.addresses().all(|wanted| own.any(|address| address == wanted))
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

/// A view that changes in place when a definition it uses does.
pub struct SharedView {
    pub(super) key: Arc<ViewKey>,
    pub(super) view: RwLock<Arc<View>>,
}

/// All views and binding contents that clusters use.
#[derive(Default)]
pub struct Views {
    slots: HashMap<Arc<ViewKey>, Arc<SharedView>>,
    contents: HashSet<Arc<BindingContent>>,
    /// The view that a cluster had before its latest binding. New clusters soon need the same one.
    outgrown: Option<Arc<SharedView>>,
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

    pub(super) fn slot(
        &mut self,
        key: ViewKey,
        build: &mut dyn FnMut(&ViewKey) -> View,
    ) -> Arc<SharedView> {
        if let Some(slot) = self.slots.get(&key) {
            return slot.clone();
        }
        let key = Arc::new(key);
        let slot =
            Arc::new(SharedView { view: RwLock::new(Arc::new(build(&key))), key: key.clone() });
        self.slots.insert(key, slot.clone());
        slot
    }

    /// Notes that a cluster has left `old` for `new`.
    pub(super) fn left(&mut self, old: Arc<SharedView>, new: Option<&SharedView>) {
        let has_grown = new.is_some_and(|new| new.key.extends(&old.key));
        let outgrown = std::mem::replace(&mut self.outgrown, has_grown.then(|| old.clone()));
        self.release(old);
        if let Some(outgrown) = outgrown {
            self.release(outgrown);
        }
    }

    /// Drops a slot that no cluster uses any more, and the contents that only it used.
    fn release(&mut self, slot: Arc<SharedView>) {
        if Arc::strong_count(&slot) > 2 {
            return;
        }
        self.slots.remove(&slot.key);
        for content in &slot.key.0 {
            if Arc::strong_count(content) == 2 {
                self.contents.remove(content);
            }
        }
    }

    /// Renews the views that use the bound CRD `using`, or all.
    pub fn rebuild(&self, using: Option<&str>, build: &mut dyn FnMut(&ViewKey) -> View) {
        for slot in self.slots.values() {
            let uses =
                |uid: &str| slot.key.0.iter().flat_map(|b| &b.resources).any(|r| &*r.uid == uid);
            if using.is_none_or(uses) {
                *slot.view.write() = Arc::new(build(&slot.key));
            }
        }
    }

    /// The bound CRD (name and schema) of a resource with this identity, of any binding.
    pub fn bound(&self, gr: &Gr, identity: &Identity) -> Option<(Arc<str>, Arc<str>)> {
        let all = self.contents.iter().flat_map(|c| &c.resources);
        let fitting = all.filter(|r| r.gr == *gr && r.identity == *identity && r.stored);
        fitting.map(|r| (r.uid.clone(), r.schema_name.clone())).min()
    }

    /// An identity under which the resource is bound somewhere.
    pub fn identity_of(&self, gr: &Gr) -> Option<Identity> {
        let all = self.contents.iter().flat_map(|c| &c.resources);
        all.filter(|r| r.gr == *gr && r.stored).map(|r| r.identity.clone()).min()
    }

    #[cfg(test)]
    pub fn sizes(&self) -> (usize, usize) {
        (self.slots.len(), self.contents.len())
    }
}

/// What one cluster (and every cluster with the same bindings) serves besides its own CRDs.
pub struct View {
    pub served: Arc<Served>,
    /// Sorted by group and resource; of several with one name the first counts.
    index: Box<[(Gr, Found)]>,
}

/// What discovery shows.
pub struct Served {
    /// In discovery order.
    pub infos: Box<[Arc<ResourceInfo>]>,
    pub fingerprint: u64,
}

impl Served {
    pub(super) fn new(infos: Vec<Arc<ResourceInfo>>) -> Arc<Self> {
        let mut hasher = DefaultHasher::new();
        for info in &infos {
            (info.content_hash, info.terminating, &info.gr).hash(&mut hasher);
        }
        Arc::new(Self { infos: infos.into(), fingerprint: hasher.finish() })
    }

    /// The same with a cluster's own CRDs, unless an earlier tier shadows them.
    pub fn with(&self, crds: &[Arc<ResourceInfo>]) -> Arc<Self> {
        let mut seen: HashSet<&Gr> = self.infos.iter().map(|info| &info.gr).collect();
        let own = crds.iter().filter(|info| seen.insert(&info.gr));
        Self::new(self.infos.iter().chain(own).cloned().collect())
    }
}

pub(super) enum Found {
    Found(Arc<ResourceInfo>),
    /// A bound resource whose CRD is not there (or that another server has).
    Missing(Identity),
}

impl View {
    /// Makes the view of a key out of the tiers.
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
                let info = definition.and_then(|d| definitions.info(d, r.origin(content.deleting)));
                let found = match info {
                    Some(info) => Found::Found(info),
                    None => Found::Missing(r.identity.clone()),
                };
                bound.push((r.gr.clone(), found));
            }
        }
        Self::assemble(builtins, system, bound)
    }

    /// A cluster with nothing of its own.
    pub fn common(builtins: &[Arc<ResourceInfo>], system: &[Arc<ResourceInfo>]) -> Self {
        Self::assemble(builtins, system, Vec::new())
    }

    fn assemble(
        builtins: &[Arc<ResourceInfo>],
        system: &[Arc<ResourceInfo>],
        bound: Vec<(Gr, Found)>,
    ) -> Self {
        let found = |i: &Arc<ResourceInfo>| (i.gr.clone(), Found::Found(i.clone()));
        // Built-ins come first. Otherwise an API provider could define `secrets` and receive a
        // workspace's Secrets.
        let mut index: Vec<(Gr, Found)> = builtins.iter().map(found).collect();
        index.extend(system.iter().map(found));
        index.extend(bound);

        let mut seen = BTreeSet::new();
        let first = |(gr, found): &(Gr, Found)| match found {
            Found::Found(info) => seen.insert(gr.clone()).then(|| info.clone()),
            Found::Missing(_) => None,
        };
        let winners: Vec<Arc<ResourceInfo>> = index.iter().filter_map(first).collect();
        // Discovery: built-ins in their own order, then the tiers.
        let (mut served, tiers): (Vec<_>, Vec<_>) =
            winners.into_iter().partition(|i| i.is_builtin());
        let place = |i: &Arc<ResourceInfo>| builtins.iter().position(|b| Arc::ptr_eq(b, i));
        served.sort_by_key(place);
        served.extend(tiers);

        index.sort_by(|a, b| a.0.cmp(&b.0));
        Self { served: Served::new(served), index: index.into() }
    }

    /// The definition of a resource; an identity is asked of bound ones only.
    pub fn find(&self, group: &str, resource: &str, identity: Option<&str>) -> Option<Resolved> {
        let start =
            self.index.partition_point(|(gr, _)| (&*gr.group, &*gr.resource) < (group, resource));
        let same = self.index[start..]
            .iter()
            .take_while(|(gr, _)| (&*gr.group, &*gr.resource) == (group, resource));
        let fits = |of: &Identity| identity.is_none_or(|asked| asked == of.as_str());
        same.into_iter().find_map(|(gr, found)| match found {
            Found::Found(info) => match &info.segment {
                Segment::Identity(of) if !fits(of) => None,
                _ => Some(Resolved::Found(info.clone())),
            },
            Found::Missing(of) => fits(of).then(|| Resolved::Unavailable(unavailable(gr))),
        })
    }
}

/// kcp's words for a bound resource whose CRD is not there.
pub(super) fn unavailable(gr: &Gr) -> String {
    let group = if gr.group.is_empty() { "core" } else { &gr.group };
    format!("{}.{group} is currently unavailable", gr.resource)
}
