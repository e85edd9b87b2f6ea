//! An index of the APIExports, by location and by identity.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use fp_base::{ClusterName, Gr, Identity, Revision, Segment};
use fp_informer::{Entry, ObjectKey, Table, TableId};
use fp_object::json;
use fp_object::meta::Meta;
use fp_schema::ResourceInfo;
use parking_lot::{Mutex, RwLock};

use crate::api::{self, ApiExportSpec};
use crate::claim_labels::LabelKeys;
use crate::claims::{self, Verbs};
use crate::hash;
use crate::resolver::ShardResolver;

/// The parts of an APIExport that requests depend on.
pub struct Export {
    pub cluster: ClusterName,
    pub name: Arc<str>,
    /// The value of the export label on its bindings.
    pub label: Arc<str>,
    pub label_keys: LabelKeys,
    pub identity: Option<Identity>,
    /// Whether the export has a maximal permission policy.
    pub has_policy: bool,
    /// The schema name of each resource that this server stores.
    pub schemas: BTreeMap<Gr, Arc<str>>,
    pub claims: BTreeMap<Gr, RequestedClaim>,
    definitions: Mutex<HashMap<Gr, CachedDefinition>>,
}

/// A claim that an export asks its consumers to accept.
#[derive(PartialEq)]
pub struct RequestedClaim {
    pub table: TableId,
    pub verbs: Verbs,
}

#[derive(Clone)]
struct CachedDefinition {
    schema_revision: Revision,
    schema_uid: Arc<str>,
    /// `None` if the schema is invalid.
    info: Option<Arc<ResourceInfo>>,
    is_from_bound_crd: bool,
}

impl Export {
    fn read(entry: &Entry) -> Self {
        let ObjectKey { cluster, name, .. } = entry.key.clone();
        let object = entry.pick(&[&["spec"], &["status", "identityHash"]]);
        let spec: ApiExportSpec = api::parse_field(&object, "spec");
        let stored = spec.resources.iter().filter(|resource| resource.is_crd());
        let mut claims = BTreeMap::new();
        for claim in &spec.permission_claims {
            let Some(table) = claims::claimed_table(claim) else { continue };
            let first = claims
                .entry(table.gr.clone())
                .or_insert(RequestedClaim { table: table.clone(), verbs: Verbs::default() });
            // A resource can only be served under one identity, so the first one wins.
            if first.table == table {
                first.verbs = first.verbs.with(&claim.verbs);
            }
        }
        let label = hash::export_label(&cluster, &name);
        Self {
            label_keys: LabelKeys::new(&label),
            label: label.into(),
            cluster,
            name,
            identity: object.text(&["status", "identityHash"]).and_then(Identity::parse),
            has_policy: spec.maximal_permission_policy.is_some_and(|policy| policy.local.is_some()),
            schemas: stored
                .map(|r| (Gr::new(&r.group, &r.name), r.schema.as_str().into()))
                .collect(),
            claims,
            definitions: Mutex::default(),
        }
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        (&self.identity, self.has_policy, &self.schemas, &self.claims)
            == (&other.identity, other.has_policy, &other.schemas, &other.claims)
    }

    /// Returns whether the export claims a verb on a resource.
    pub fn claims_verb(&self, gr: &Gr, verb: &str) -> bool {
        self.claims.get(gr).is_some_and(|claim| claim.verbs.contains(verb))
    }

    /// Returns whether the export defines the objects in a table.
    pub fn defines(&self, table: &TableId) -> bool {
        matches!(&table.segment, Segment::Identity(identity) if self.identity.as_ref() == Some(identity))
            && self.schemas.contains_key(&table.gr)
    }

    /// Returns the definition of an exported resource, even if no cluster binds it. `schemas` holds
    /// the APIResourceSchemas.
    pub fn definition(
        &self,
        gr: &Gr,
        schemas: &Table,
        resolver: &ShardResolver,
    ) -> Option<Arc<ResourceInfo>> {
        let (name, identity) = (self.schemas.get(gr)?, self.identity.as_ref()?);
        let schema = schemas.get(&ObjectKey {
            cluster: self.cluster.clone(),
            namespace: Arc::default(),
            name: name.clone(),
        })?;
        let cached = self
            .definitions
            .lock()
            .get(gr)
            .filter(|cached| cached.schema_revision == schema.revision)
            .cloned();
        let schema_uid = match &cached {
            Some(cached) if cached.is_from_bound_crd => return cached.info.clone(),
            Some(cached) => cached.schema_uid.clone(),
            None => {
                json::scan_meta(&schema.json).map(|meta| Arc::from(&*meta.uid)).unwrap_or_default()
            }
        };
        // Share the consumers' definition as soon as there is one.
        let bound = resolver.bound_definition(&schema_uid, name, identity);
        let is_from_bound_crd = bound.is_some();
        let compile = || crate::bound::definition(&schema.object(), identity).map(Arc::new);
        let info = bound
            .or_else(|| cached.map_or_else(compile, |cached| cached.info))
            .filter(|info| info.gr == *gr);
        let cached = CachedDefinition {
            schema_revision: schema.revision,
            schema_uid,
            info: info.clone(),
            is_from_bound_crd,
        };
        self.definitions.lock().insert(gr.clone(), cached);
        info
    }
}

#[derive(Default)]
pub struct Exports(RwLock<State>);

type ByLocation = BTreeMap<(ClusterName, Arc<str>), Arc<Export>>;

#[derive(Default)]
struct State {
    all: ByLocation,
    by_identity: HashMap<Identity, ByLocation>,
}

impl Exports {
    /// Updates the index for an APIExport. `None` means that it was deleted. Returns the previous
    /// state if it no longer applies.
    pub fn apply(&self, key: &ObjectKey, entry: Option<&Entry>) -> Option<Arc<Export>> {
        let new = entry.map(|entry| Arc::new(Export::read(entry)));
        let location = (key.cluster.clone(), key.name.clone());
        let state = &mut *self.0.write();
        if new
            .as_ref()
            .zip(state.all.get(&location))
            .is_some_and(|(new, old)| new.is_equivalent(old))
        {
            return None;
        }
        let old = state.all.remove(&location);
        if let Some(identity) = old.as_ref().and_then(|old| old.identity.as_ref())
            && let Some(exports) = state.by_identity.get_mut(identity)
        {
            exports.remove(&location);
            if exports.is_empty() {
                state.by_identity.remove(identity);
            }
        }
        if let Some(new) = new {
            if let Some(identity) = new.identity.clone() {
                state
                    .by_identity
                    .entry(identity)
                    .or_default()
                    .insert(location.clone(), new.clone());
            }
            state.all.insert(location, new);
        }
        old
    }

    pub fn get(&self, cluster: &ClusterName, name: &str) -> Option<Arc<Export>> {
        self.0.read().all.get(&(cluster.clone(), name.into())).cloned()
    }

    /// Returns the exports that define the objects in a table. There are several if they share an
    /// identity.
    pub fn defining(&self, table: &TableId) -> Vec<Arc<Export>> {
        let Segment::Identity(identity) = &table.segment else { return Vec::new() };
        let state = self.0.read();
        let exports = state.by_identity.get(identity).into_iter().flat_map(BTreeMap::values);
        exports.filter(|export| export.defines(table)).cloned().collect()
    }

    /// Returns the tables that an APIResourceSchema defines.
    pub fn tables_of_schema(&self, schema: &ObjectKey) -> HashSet<TableId> {
        // A schema is named `<prefix>.<resource>.<group>`.
        let mut parts = schema.name.splitn(3, '.').skip(1);
        let resource = parts.next().unwrap_or_default();
        let gr =
            Gr::new(parts.next().filter(|group| *group != "core").unwrap_or_default(), resource);
        let state = self.0.read();
        let exports =
            state.all.range((schema.cluster.clone(), Arc::default())..).map(|(_, export)| export);
        exports
            .take_while(|export| export.cluster == schema.cluster)
            .filter(|export| export.schemas.get(&gr) == Some(&schema.name))
            .filter_map(|export| export.identity.clone())
            .map(|identity| TableId { gr: gr.clone(), segment: Segment::Identity(identity) })
            .collect()
    }
}
