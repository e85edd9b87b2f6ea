//! All that this crate keeps in memory, fed by one observer of the informer.

use std::sync::Arc;

use fp_auth::rbac::{self, Rbac};
use fp_base::Segment;
use fp_informer::{Change, ChangeKind, Informer, TableId};
use fp_object::Object;
use fp_schema::ResourceInfo;

use crate::admission::TypeLookup;
use crate::admission::counts::{ObjectCounts, SizeLimits};
use crate::api::{self, ApiExportSpec, WorkspaceTypeSpec};
use crate::authorizer::Workspaces;
use crate::clusters::Clusters;
use crate::directory::Paths;
use crate::named::{Named, NamedIndex};
use crate::names::group;
use crate::resolver::Tiers;

/// The indexes of a shard.
#[derive(Clone)]
pub struct Indexes {
    pub clusters: Arc<Clusters>,
    pub objects: Arc<ObjectCounts>,
    /// The `Directory`.
    pub paths: Arc<Paths>,
    /// The `Resolver`.
    pub tiers: Arc<Tiers>,
    pub types: Arc<NamedIndex<WorkspaceTypeSpec>>,
    pub exports: Arc<NamedIndex<ApiExportSpec>>,
    pub rbac: Arc<Rbac>,
}

fn spec<T: for<'a> serde::Deserialize<'a> + Default>(object: &Object) -> T {
    api::part(object, "spec")
}

impl Indexes {
    /// `builtins` in discovery order.
    pub fn new(builtins: Vec<Arc<ResourceInfo>>, sizes: SizeLimits) -> Self {
        let clusters = Arc::new(Clusters::default());
        Self {
            paths: Arc::new(Paths::new(clusters.clone())),
            clusters,
            objects: Arc::new(ObjectCounts::new(sizes)),
            tiers: Arc::new(Tiers::new(builtins)),
            types: Arc::new(NamedIndex::new(WorkspaceTypeSpec::read)),
            exports: Arc::new(NamedIndex::new(spec)),
            rbac: Arc::default(),
        }
    }

    /// Follows the informer from now on.
    pub fn observe(&self, informer: &Informer) {
        // An observer that panics is called again for the same change, which must be counted once.
        let objects = self.objects.clone();
        informer.observe(None, Arc::new(move |table, change| objects.apply(&table.gr, change)));
        let indexes = self.clone();
        informer.observe(None, Arc::new(move |table, change| indexes.apply(table, change)));
    }

    /// Takes in one change of any table, in all indexes but the count of objects.
    pub fn apply(&self, table: &TableId, change: &Change) {
        let key = &change.entry.key;
        let entry = (change.kind != ChangeKind::Deleted).then_some(&*change.entry);
        let system = table.segment == Segment::CustomResources;
        match (&*table.gr.group, &*table.gr.resource) {
            (group::APIEXTENSIONS, "customresourcedefinitions") => self.tiers.apply_crd(key, entry),
            (group::APIS, "apibindings") if system => self.tiers.apply_binding(key, entry),
            (group::APIS, "apiexports") if system => {
                self.paths.apply_export(key, entry);
                self.exports.apply(&table.segment, key, entry);
            }
            (group::CORE, "logicalclusters") if system => self.clusters.apply(key, entry),
            (group::TENANCY, "workspaces") => {
                self.paths.apply_workspace(&table.segment, key, entry)
            }
            (group::TENANCY, "workspacetypes") => self.types.apply(&table.segment, key, entry),
            (group::RBAC, resource) if table.segment == Segment::Builtin => {
                if let Some(kind) = rbac::Kind::of(resource) {
                    self.rbac.apply(kind, key, entry);
                }
            }
            _ => {}
        }
    }

    /// WorkspaceTypes of root's own export, by path (or cluster name) and name.
    pub fn type_lookup(&self) -> TypeLookup {
        let (types, paths) = (self.types.clone(), self.paths.clone());
        Arc::new(move |path, name| {
            let found = types.get(&paths.tenancy_identity()?, &paths.find(path)?, name)?;
            let path = paths.path(&found.cluster)?;
            if found.path == path {
                return Some(found);
            }
            // Older versions stored whatever path the workspace claimed.
            Some(Arc::new(Named { path, ..(*found).clone() }))
        })
    }

    /// The authorizer of everyone but `system:masters`.
    pub fn authorizer(&self) -> Workspaces {
        Workspaces {
            clusters: self.clusters.clone(),
            rbac: self.rbac.clone(),
            tiers: self.tiers.clone(),
            exports: self.exports.clone(),
        }
    }
}
