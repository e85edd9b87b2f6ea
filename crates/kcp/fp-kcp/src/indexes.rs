//! This crate's in-memory indexes, and the informer observers that feed them.

use std::sync::Arc;

use fp_auth::rbac::{self, Rbac};
use fp_base::{Gr, Segment};
use fp_informer::{Change, ChangeKind, Informer, Table, TableId};
use fp_schema::ResourceInfo;

use crate::admission::TypeLookup;
use crate::admission::counts::{ObjectCounts, SizeLimits};
use crate::api::WorkspaceTypeSpec;
use crate::authorizer::WorkspaceAuthorizer;
use crate::clusters::Clusters;
use crate::consumers::Consumers;
use crate::directory::Paths;
use crate::exports::Exports;
use crate::issuers::{AuthenticationSpec, IssuerLookup};
use crate::named::{NamedIndex, NamedObject};
use crate::names::group;
use crate::resolver::ShardResolver;

/// Returns the table of a system CRD.
pub fn system_table(informer: &Informer, group: &str, resource: &str) -> Arc<Table> {
    informer.table(&TableId { gr: Gr::new(group, resource), segment: Segment::CustomResources })
}

/// The indexes of a shard.
#[derive(Clone)]
pub struct Indexes {
    pub clusters: Arc<Clusters>,
    pub objects: Arc<ObjectCounts>,
    /// The `Directory`.
    pub paths: Arc<Paths>,
    /// The `Resolver`.
    pub resolver: Arc<ShardResolver>,
    pub types: Arc<NamedIndex<WorkspaceTypeSpec>>,
    pub authentication: Arc<NamedIndex<AuthenticationSpec>>,
    pub exports: Arc<Exports>,
    pub consumers: Arc<Consumers>,
    pub rbac: Arc<Rbac>,
}

impl Indexes {
    /// `builtins` must be in discovery order.
    pub fn new(builtins: Vec<Arc<ResourceInfo>>, sizes: SizeLimits) -> Self {
        let clusters = Arc::new(Clusters::default());
        Self {
            paths: Arc::new(Paths::new(clusters.clone())),
            clusters,
            objects: Arc::new(ObjectCounts::new(sizes)),
            resolver: Arc::new(ShardResolver::new(builtins)),
            types: Arc::new(NamedIndex::new(WorkspaceTypeSpec::read)),
            authentication: Arc::new(NamedIndex::new(AuthenticationSpec::read)),
            exports: Arc::default(),
            consumers: Arc::default(),
            rbac: Arc::default(),
        }
    }

    /// Subscribes the indexes to the informer.
    pub fn observe(&self, informer: &Informer) {
        // Count objects in a separate observer. An observer that panics is called again with the
        // same change, which must not be counted twice.
        let objects = self.objects.clone();
        informer.observe(None, Arc::new(move |table, change| objects.apply(&table.gr, change)));
        let indexes = self.clone();
        informer.observe(None, Arc::new(move |table, change| indexes.apply(table, change)));
    }

    /// Applies a change to all indexes except the object counts.
    pub fn apply(&self, table: &TableId, change: &Change) {
        let key = &change.entry.key;
        let entry = (change.kind != ChangeKind::Deleted).then_some(&*change.entry);
        let system = table.segment == Segment::CustomResources;
        match (&*table.gr.group, &*table.gr.resource) {
            (group::APIEXTENSIONS, "customresourcedefinitions") => {
                self.resolver.apply_crd(key, entry)
            }
            (group::APIS, "apibindings") if system => {
                self.consumers.apply(change);
                self.resolver.apply_binding(key, entry);
            }
            (group::APIS, "apiresourceschemas") if system && entry.is_none() => {
                let tables = self.exports.tables_of_schema(key);
                self.consumers.watches.close_matching(|watch| tables.contains(&watch.table));
            }
            (group::APIS, "apiexports") if system => {
                self.paths.apply_export(key, entry);
                if let Some(old) = self.exports.apply(key, entry) {
                    self.consumers.watches.close_matching(|watch| {
                        watch.export == old.label || old.defines(&watch.table)
                    });
                }
            }
            (group::CORE, "logicalclusters") if system => self.clusters.apply(key, entry),
            (group::TENANCY, "workspaces") => {
                self.paths.apply_workspace(&table.segment, key, entry)
            }
            (group::TENANCY, "workspacetypes") => self.types.apply(&table.segment, key, entry),
            (group::TENANCY, "workspaceauthenticationconfigurations") => {
                self.authentication.apply(&table.segment, key, entry)
            }
            (group::RBAC, resource) if table.segment == Segment::Builtin => {
                if let Some(kind) = rbac::RbacKind::from_resource(resource) {
                    self.rbac.apply(kind, key, entry);
                }
            }
            _ => {}
        }
    }

    /// Returns a function that finds a WorkspaceType by path (or cluster name) and name. It only
    /// sees types stored under the identity of root's export.
    pub fn type_lookup(&self) -> TypeLookup {
        let (types, paths) = (self.types.clone(), self.paths.clone());
        Arc::new(move |path, name| {
            let found = types.get(&paths.tenancy_identity()?, &paths.find(path)?, name)?;
            let path = paths.path(&found.cluster)?;
            if found.path == path {
                return Some(found);
            }
            // Older versions stored whatever path the workspace claimed.
            Some(Arc::new(NamedObject { path, ..(*found).clone() }))
        })
    }

    pub fn issuer_lookup(&self) -> IssuerLookup {
        let (paths, types) = (self.paths.clone(), self.types.clone());
        IssuerLookup { paths, types, configurations: self.authentication.clone() }
    }

    /// Returns the authorizer for all users except `system:masters`.
    pub fn authorizer(&self) -> WorkspaceAuthorizer {
        WorkspaceAuthorizer {
            paths: self.paths.clone(),
            rbac: self.rbac.clone(),
            resolver: self.resolver.clone(),
            exports: self.exports.clone(),
        }
    }
}
