//! The garbage collector (`kubernetes/pkg/controller/garbagecollector`). Deletes objects whose
//! owners no longer exist, and implements the `foregroundDeletion` and `orphan` finalizers.
//!
//! A single collector serves all clusters. Its index ([`owners`]) only tracks objects that have
//! owner references or one of those finalizers. A queue key consists of a cluster and an object
//! UID. As in Kubernetes, an ownership cycle is only broken if the collector itself deletes one of
//! its members.

pub mod owners;
pub(crate) mod plan;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::Gvr;
use fp_informer::{Entry, ObjectKey};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, json};
use fp_runtime::{Error, Next, Reconciler};
use fp_schema::ResourceInfo;
use fp_verbs::local::{ObjectRef, Preconditions};
use fp_verbs::request::options::Propagation;

use self::owners::ObjectLocation;
use self::plan::{FOREGROUND, ORPHAN, OwnerState, Verdict, has_gc_finalizer, verdict};
use crate::content;
use crate::context::{CollectionRef, ControllerContext};
use crate::routes::Controller;

/// The number of object bytes to process before yielding the thread to other tasks.
const BATCH_BYTES: usize = 256 << 10;

pub const CONTROLLER: Controller = Controller {
    name: "garbage-collector",
    routes: &[],
    watch: Some(|context, table, change| context.owners.apply(table, change)),
    build: |context| Arc::new(Collector(context)),
};

struct Collector(Arc<ControllerContext>);

/// An object and its resource.
struct ResolvedObject {
    info: Arc<ResourceInfo>,
    entry: Arc<Entry>,
}

impl ResolvedObject {
    fn target(&self) -> CollectionRef {
        let Self { info, entry } = self;
        CollectionRef {
            cluster: entry.key.cluster.clone(),
            gvr: Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource),
            namespace: entry.key.namespace.to_string(),
        }
    }
}

/// Returns the key of a dependent's owner. Returns `None` if a cluster-scoped object refers to a
/// namespaced owner, which is invalid and has no effect.
fn key_of_owner(
    dependent: &ResolvedObject,
    info: &ResourceInfo,
    reference: &plan::OwnerReference,
) -> Option<ObjectKey> {
    let ObjectKey { cluster, namespace, .. } = &dependent.entry.key;
    let namespace = match (info.namespaced(), namespace.is_empty()) {
        (true, true) => return None,
        (true, false) => namespace.clone(),
        (false, _) => "".into(),
    };
    Some(ObjectKey { cluster: cluster.clone(), namespace, name: reference.name.as_str().into() })
}

fn matches_uid(entry: &Entry, reference: &plan::OwnerReference) -> bool {
    json::scan_meta(&entry.json).is_ok_and(|scanned| scanned.uid == reference.uid)
}

#[async_trait]
impl Reconciler for Collector {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let (cluster, uid) = (&object_key.cluster, &*object_key.name);
        let owners = &self.0.owners;
        if !owners.is_complete() {
            return Ok(Next::After(content::RETRY_DELAY / 10));
        }
        let cluster_resources =
            ServedResources { context: &self.0, served: self.0.served_resources(cluster) };
        let resolve_all = |locations: Vec<Arc<ObjectLocation>>| -> Vec<ResolvedObject> {
            locations.iter().filter_map(|location| cluster_resources.resolve(location)).collect()
        };
        let dependent = owners
            .location_of(cluster, uid)
            .and_then(|location| cluster_resources.resolve(&location));
        if let Some(dependent) = dependent.filter(|found| !found.entry.deleting) {
            self.process_dependent(&cluster_resources, &dependent).await?;
        }
        // Skip objects that are already terminating, because ownership may be cyclic.
        let not_terminating = |mut all: Vec<ResolvedObject>| {
            all.retain(|found| !found.entry.deleting);
            all
        };
        if owners.is_gone(cluster, uid) {
            let all = not_terminating(resolve_all(owners.dependents(cluster, uid)));
            self.for_each_batched(&all, |dependent| {
                self.process_dependent(&cluster_resources, dependent)
            })
            .await?;
            owners.forget(cluster, uid);
            return Ok(Next::Done);
        }
        let Some((location, wait)) = owners.terminating(cluster, uid) else {
            return Ok(Next::Done);
        };
        if !wait.is_zero() {
            return Ok(Next::After(wait));
        }
        let Some(owner) = cluster_resources.resolve(&location).filter(|found| found.entry.deleting)
        else {
            return Ok(Next::Done);
        };
        let object = owner.entry.object();
        let finalizers = object.finalizers();
        if finalizers.contains(&ORPHAN) {
            let (all, uids) =
                (resolve_all(owners.dependents(cluster, uid)), [uid.to_owned()].into());
            self.for_each_batched(&all, |dependent| self.remove_owners(dependent, &uids)).await?;
            self.remove_finalizer(&owner, ORPHAN).await?;
        } else if finalizers.contains(&FOREGROUND) {
            let blocking = resolve_all(owners.blocking(cluster, uid));
            if blocking.is_empty() {
                self.remove_finalizer(&owner, FOREGROUND).await?;
                return Ok(Next::Done);
            }
            let not_terminating = not_terminating(blocking);
            self.for_each_batched(&not_terminating, |dependent| {
                self.process_dependent(&cluster_resources, dependent)
            })
            .await?;
            // Removing a dependent requeues its owner. This retry covers dependents that could not
            // be processed.
            return Ok(Next::After(content::RETRY_DELAY * 30));
        }
        Ok(Next::Done)
    }
}

/// The state used while looking up the owners of one dependent.
#[derive(Default)]
struct OwnerLookup {
    /// Whether a consistent read has been done. The informer may lag behind the store, so the first
    /// owner missing from it needs one. After that, the informer is up to date for the other
    /// owners.
    is_informer_synced: bool,
    /// The number of bytes read since the last yield.
    n_bytes: usize,
}

impl OwnerLookup {
    /// Counts bytes read, and periodically yields to other tasks.
    async fn maybe_yield(&mut self, n_bytes: usize) {
        self.n_bytes += n_bytes;
        if self.n_bytes > BATCH_BYTES {
            self.n_bytes = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// The resources that a cluster serves, looked up once per reconcile.
struct ServedResources<'a> {
    context: &'a ControllerContext,
    served: Vec<Arc<ResourceInfo>>,
}

impl ServedResources<'_> {
    fn resolve(&self, location: &ObjectLocation) -> Option<ResolvedObject> {
        let entry = self.context.informer.table(&location.table).get(&location.key)?;
        let owns_table = |info: &&Arc<ResourceInfo>| {
            info.gr == location.table.gr && self.context.table_of(info).id() == &location.table
        };
        let info = self.served.iter().find(owns_table)?.clone();
        Some(ResolvedObject { info, entry })
    }

    /// Returns the resource that an owner reference points to.
    fn owner_resource(&self, api_version: &str, kind: &str) -> Option<&Arc<ResourceInfo>> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        self.served.iter().find(|info| {
            *info.kind == *kind && *info.gr.group == *group && info.version(version).is_some()
        })
    }
}

impl Collector {
    /// Runs `action` on all objects in concurrent batches, so that their writes share store
    /// commits. Tries every object, then returns the first error.
    async fn for_each_batched<'a, F>(
        &self,
        all: &'a [ResolvedObject],
        action: impl Fn(&'a ResolvedObject) -> F,
    ) -> Result<(), Status>
    where
        F: Future<Output = Result<(), Status>>,
    {
        let mut outcome = Ok(());
        let mut remaining = all;
        while !remaining.is_empty() {
            let mut n_bytes = 0;
            let fits_in_batch = |found: &&ResolvedObject| {
                n_bytes += found.entry.json.len();
                n_bytes <= BATCH_BYTES
            };
            let batch_len =
                remaining.iter().take(content::CONCURRENT_WRITES).take_while(fits_in_batch).count();
            let (batch, rest) = remaining.split_at(batch_len.max(1));
            let done = futures_util::future::join_all(batch.iter().map(&action)).await;
            outcome = done.into_iter().fold(outcome, Result::and);
            remaining = rest;
            tokio::task::yield_now().await;
        }
        outcome
    }

    /// Keeps, updates or deletes a dependent according to the state of its owners.
    async fn process_dependent(
        &self,
        cluster_resources: &ServedResources<'_>,
        dependent: &ResolvedObject,
    ) -> Result<(), Status> {
        let object = dependent.entry.object();
        let references = plan::references(&object);
        let cluster = &dependent.entry.key.cluster;
        let indexed = self.0.owners.owner_states(cluster, &references);
        let mut resources: HashMap<(&str, &str), Option<&Arc<ResourceInfo>>> = HashMap::new();
        let mut owners = Vec::with_capacity(references.len());
        let mut lookup = OwnerLookup::default();
        for (reference, indexed) in references.iter().zip(indexed) {
            let kind = (reference.api_version.as_str(), reference.kind.as_str());
            let info = resources
                .entry(kind)
                .or_insert_with(|| cluster_resources.owner_resource(kind.0, kind.1));
            let owner_key =
                info.and_then(|info| Some((info, key_of_owner(dependent, info, reference)?)));
            let state = match (owner_key, indexed) {
                // The owner's definition may have been deleted together with it.
                (None, _) if info.is_none() && self.0.owners.is_gone(cluster, &reference.uid) => {
                    OwnerState::Gone
                }
                (None, _) => OwnerState::Unknown,
                (Some((info, key)), Some((location, owner)))
                    if location.table.gr == info.gr && location.key == key =>
                {
                    owner
                }
                (Some((info, key)), _) => {
                    self.look_up_owner(info, key, reference, &mut lookup).await?
                }
            };
            owners.push((reference.uid.clone(), state));
        }
        let uid = object.uid();
        let has_dependents = self.0.owners.has_dependents(cluster, uid);
        match verdict(&object, &owners, has_dependents) {
            Verdict::Keep => Ok(()),
            Verdict::RemoveOwners(gone) => self.remove_owners(dependent, &gone).await,
            // Break a possible cycle, as Kubernetes does. The write triggers another reconcile.
            Verdict::Delete(Propagation::Foreground)
                if references.iter().any(|reference| reference.blocks)
                    && self.has_waiting_dependent(cluster_resources, dependent, uid) =>
            {
                self.update_metadata(dependent, plan::unblock_owners).await
            }
            Verdict::Delete(propagation) => {
                let target = dependent.target();
                let object_ref = ObjectRef {
                    cluster: &target.cluster,
                    gvr: &target.gvr,
                    namespace: &target.namespace,
                    name: &dependent.entry.key.name,
                };
                // Only delete the version that we examined. A newer one may have gained an owner.
                let preconditions = Preconditions {
                    uid: Some(uid.to_owned()),
                    resource_version: Some(dependent.entry.revision.to_string()),
                };
                let deleted =
                    self.0.client.delete_with(object_ref, preconditions, Some(propagation)).await;
                match deleted {
                    Err(status) if status.code != 404 => Err(status),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Returns whether an object is blocked by a dependent that is waiting for its own dependents.
    fn has_waiting_dependent(
        &self,
        cluster_resources: &ServedResources<'_>,
        owner: &ResolvedObject,
        uid: &str,
    ) -> bool {
        let blocking = self.0.owners.blocking(&owner.entry.key.cluster, uid);
        let mut found = blocking.iter().filter_map(|location| cluster_resources.resolve(location));
        found.any(|found| found.entry.deleting && has_gc_finalizer(&found.entry))
    }

    /// Checks whether an owner exists. Used for owners that are not in the index.
    async fn look_up_owner(
        &self,
        info: &Arc<ResourceInfo>,
        key: ObjectKey,
        reference: &plan::OwnerReference,
        lookup: &mut OwnerLookup,
    ) -> Result<OwnerState, Status> {
        if let Some(entry) = self.0.table_of(info).get(&key) {
            lookup.maybe_yield(entry.json.len()).await;
            if matches_uid(&entry, reference) {
                return Ok(OwnerState::Present);
            }
        }
        // Fail if an owner exists but cannot be read.
        let gvr = Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
        let ObjectKey { cluster, namespace, name } = &key;
        let object_ref = ObjectRef { cluster, gvr: &gvr, namespace, name };
        let found = match lookup.is_informer_synced {
            true => self.0.client.get_cached(object_ref).await,
            false => self.0.client.get(object_ref).await,
        };
        let exists = match found {
            Ok(entry) => matches_uid(&entry, reference),
            Err(status) if status.code == 404 => false,
            Err(status) => return Err(status),
        };
        lookup.is_informer_synced = true;
        Ok(if exists { OwnerState::Present } else { OwnerState::Gone })
    }

    /// Removes the references to the given owners from a dependent.
    async fn remove_owners(
        &self,
        dependent: &ResolvedObject,
        uids: &HashSet<String>,
    ) -> Result<(), Status> {
        let change = |object: &mut Object| plan::remove_owners(object, uids);
        self.update_metadata(dependent, change).await
    }

    async fn remove_finalizer(
        &self,
        owner: &ResolvedObject,
        finalizer: &str,
    ) -> Result<(), Status> {
        self.update_metadata(owner, |object| object.remove_finalizer(finalizer)).await
    }

    async fn update_metadata(
        &self,
        found: &ResolvedObject,
        change: impl Fn(&mut Object) + Send + Sync,
    ) -> Result<(), Status> {
        let (target, name) = (found.target(), &found.entry.key.name);
        let CollectionRef { cluster, gvr, namespace } = &target;
        let object_ref = ObjectRef { cluster, gvr, namespace, name };
        self.0.client.change_metadata(object_ref, found.entry.object().uid(), change).await
    }
}
