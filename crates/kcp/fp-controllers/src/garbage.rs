//! Garbage: objects whose owners are gone go too; a delete waits for an owner's dependents
//! (`foregroundDeletion`) or leaves them behind (`orphan`)
//! (`kubernetes/pkg/controller/garbagecollector`).
//!
//! One collector for all clusters. Its index ([`owners`]) holds what names an owner, and nothing
//! else; a key is the uid of an owner in its cluster. As in Kubernetes, a cycle of owners is only
//! broken if the collector itself deletes one of them.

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
use fp_verbs::local::{At, Preconditions};
use fp_verbs::request::options::Propagation;

use self::owners::Place;
use self::plan::{FOREGROUND, ORPHAN, Owner, Verdict, verdict, waits};
use crate::content;
use crate::routes::Controller;
use crate::world::{Target, World};

/// How many bytes of objects one step looks at: it holds a thread that also answers requests.
const BYTES_AT_ONCE: usize = 256 << 10;

pub const CONTROLLER: Controller = Controller {
    name: "garbage-collector",
    routes: &[],
    watch: Some(|world, table, change| world.owners.apply(table, change)),
    make: |world| Arc::new(Collector(world)),
};

struct Collector(Arc<World>);

/// An object and what defines it.
struct Found {
    info: Arc<ResourceInfo>,
    entry: Arc<Entry>,
}

impl Found {
    fn target(&self) -> Target {
        let Self { info, entry } = self;
        Target {
            cluster: entry.key.cluster.clone(),
            gvr: Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource),
            namespace: entry.key.namespace.to_string(),
        }
    }
}

/// Where the owner of a dependent is. `None`: an object without a namespace cannot be owned by one
/// that has a namespace, and nothing follows from such a reference.
fn key_of_owner(
    dependent: &Found,
    info: &ResourceInfo,
    reference: &plan::Reference,
) -> Option<ObjectKey> {
    let ObjectKey { cluster, namespace, .. } = &dependent.entry.key;
    let namespace = match (info.namespaced(), namespace.is_empty()) {
        (true, true) => return None,
        (true, false) => namespace.clone(),
        (false, _) => "".into(),
    };
    Some(ObjectKey { cluster: cluster.clone(), namespace, name: reference.name.as_str().into() })
}

fn is_meant(entry: &Entry, reference: &plan::Reference) -> bool {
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

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let (cluster, uid) = (&at.cluster, &*at.name);
        let owners = &self.0.owners;
        if !owners.is_complete() {
            return Ok(Next::After(content::RETRY / 10));
        }
        let kinds = Kinds { world: &self.0, served: self.0.served(cluster) };
        let found = |places: Vec<Arc<Place>>| -> Vec<Found> {
            places.iter().filter_map(|place| kinds.found(place)).collect()
        };
        let dependent = owners.place_of(cluster, uid).and_then(|place| kinds.found(&place));
        if let Some(dependent) = dependent.filter(|found| !found.entry.deleting) {
            self.settle(&kinds, &dependent).await?;
        }
        // What is being deleted already needs nothing more: objects may own each other in circles.
        let undecided = |mut all: Vec<Found>| {
            all.retain(|found| !found.entry.deleting);
            all
        };
        if owners.is_gone(cluster, uid) {
            let all = undecided(found(owners.dependents(cluster, uid)));
            self.each(&all, |dependent| self.settle(&kinds, dependent)).await?;
            owners.forget(cluster, uid);
            return Ok(Next::Done);
        }
        let Some((place, wait)) = owners.leaving(cluster, uid) else { return Ok(Next::Done) };
        if !wait.is_zero() {
            return Ok(Next::After(wait));
        }
        let Some(owner) = kinds.found(&place).filter(|found| found.entry.deleting) else {
            return Ok(Next::Done);
        };
        let object = owner.entry.object();
        let finalizers = object.finalizers();
        if finalizers.contains(&ORPHAN) {
            let (all, uids) = (found(owners.dependents(cluster, uid)), [uid.to_owned()].into());
            self.each(&all, |dependent| self.let_go(dependent, &uids)).await?;
            self.release(&owner, ORPHAN).await?;
        } else if finalizers.contains(&FOREGROUND) {
            let blocking = found(owners.blocking(cluster, uid));
            if blocking.is_empty() {
                self.release(&owner, FOREGROUND).await?;
                return Ok(Next::Done);
            }
            let undecided = undecided(blocking);
            self.each(&undecided, |dependent| self.settle(&kinds, dependent)).await?;
            // The end of each dependent wakes the owner; this is for one that could not be settled.
            return Ok(Next::After(content::RETRY * 30));
        }
        Ok(Next::Done)
    }
}

/// Reading the owners of one dependent.
#[derive(Default)]
struct Reading {
    /// Memory may be behind the store, so the first owner that is missing there is read from the
    /// store. That brings memory up to date for the others.
    has_refreshed_memory: bool,
    /// How much has been read since the last pause.
    n_bytes: usize,
}

impl Reading {
    /// Lets others use the thread now and then.
    async fn pause(&mut self, n_bytes: usize) {
        self.n_bytes += n_bytes;
        if self.n_bytes > BYTES_AT_ONCE {
            self.n_bytes = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// What a cluster serves, looked up once in a pass.
struct Kinds<'a> {
    world: &'a World,
    served: Vec<Arc<ResourceInfo>>,
}

impl Kinds<'_> {
    fn found(&self, place: &Place) -> Option<Found> {
        let entry = self.world.informer.table(&place.table).get(&place.key)?;
        let is_its = |info: &&Arc<ResourceInfo>| {
            info.gr == place.table.gr && self.world.table_of(info).id() == &place.table
        };
        let info = self.served.iter().find(is_its)?.clone();
        Some(Found { info, entry })
    }

    /// The resource that an owner reference means.
    fn of_owner(&self, api_version: &str, kind: &str) -> Option<&Arc<ResourceInfo>> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        self.served.iter().find(|info| {
            *info.kind == *kind && *info.gr.group == *group && info.version(version).is_some()
        })
    }
}

impl Collector {
    /// Does the same with many, some of them at once: their writes share commits of the store. The
    /// first refusal is answered, after all have been tried.
    async fn each<'a, F>(
        &self,
        all: &'a [Found],
        action: impl Fn(&'a Found) -> F,
    ) -> Result<(), Status>
    where
        F: Future<Output = Result<(), Status>>,
    {
        let mut outcome = Ok(());
        let mut left = all;
        while !left.is_empty() {
            let mut n_bytes = 0;
            let is_small = |found: &&Found| {
                n_bytes += found.entry.json.len();
                n_bytes <= BYTES_AT_ONCE
            };
            let n_small = left.iter().take(content::WRITES_AT_ONCE).take_while(is_small).count();
            let (some, rest) = left.split_at(n_small.max(1));
            let done = futures_util::future::join_all(some.iter().map(&action)).await;
            outcome = done.into_iter().fold(outcome, Result::and);
            left = rest;
            tokio::task::yield_now().await;
        }
        outcome
    }

    /// Does with a dependent what its owners make of it.
    async fn settle(&self, kinds: &Kinds<'_>, dependent: &Found) -> Result<(), Status> {
        let object = dependent.entry.object();
        let references = plan::references(&object);
        let cluster = &dependent.entry.key.cluster;
        let known = self.0.owners.known(cluster, &references);
        let mut resources: HashMap<(&str, &str), Option<&Arc<ResourceInfo>>> = HashMap::new();
        let mut owners = Vec::with_capacity(references.len());
        let mut reading = Reading::default();
        for (reference, known) in references.iter().zip(known) {
            let kind = (reference.api_version.as_str(), reference.kind.as_str());
            let info = resources.entry(kind).or_insert_with(|| kinds.of_owner(kind.0, kind.1));
            let at = info.and_then(|info| Some((info, key_of_owner(dependent, info, reference)?)));
            let state = match (at, known) {
                // The owner's definition may have been deleted together with it.
                (None, _) if info.is_none() && self.0.owners.is_gone(cluster, &reference.uid) => {
                    Owner::Gone
                }
                (None, _) => Owner::Unknown,
                (Some((info, key)), Some((place, owner)))
                    if place.table.gr == info.gr && place.key == key =>
                {
                    owner
                }
                (Some((info, key)), _) => self.owner(info, key, reference, &mut reading).await?,
            };
            owners.push((reference.uid.clone(), state));
        }
        let uid = object.uid();
        let has_dependents = self.0.owners.has_dependents(cluster, uid);
        match verdict(&object, &owners, has_dependents) {
            Verdict::Keep => Ok(()),
            Verdict::LetGo(gone) => self.let_go(dependent, &gone).await,
            // Breaks a possible cycle, as Kubernetes does. The write causes another pass.
            Verdict::Delete(Propagation::Foreground)
                if references.iter().any(|reference| reference.blocks)
                    && self.has_waiting_dependent(kinds, dependent, uid) =>
            {
                self.change(dependent, plan::unblock_owners).await
            }
            Verdict::Delete(propagation) => {
                let target = dependent.target();
                let at = At {
                    cluster: &target.cluster,
                    gvr: &target.gvr,
                    namespace: &target.namespace,
                    name: &dependent.entry.key.name,
                };
                // Only the object that was looked at: it may have found another owner.
                let preconditions = Preconditions {
                    uid: Some(uid.to_owned()),
                    resource_version: Some(dependent.entry.revision.to_string()),
                };
                let deleted = self.0.client.delete_with(at, preconditions, Some(propagation)).await;
                match deleted {
                    Err(status) if status.code != 404 => Err(status),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Whether an object is blocked by a dependent that waits for dependents of its own.
    fn has_waiting_dependent(&self, kinds: &Kinds<'_>, owner: &Found, uid: &str) -> bool {
        let blocking = self.0.owners.blocking(&owner.entry.key.cluster, uid);
        let mut found = blocking.iter().filter_map(|place| kinds.found(place));
        found.any(|found| found.entry.deleting && waits(&found.entry))
    }

    /// Whether an owner exists that neither has owners nor waits for its dependents.
    async fn owner(
        &self,
        info: &Arc<ResourceInfo>,
        key: ObjectKey,
        reference: &plan::Reference,
        reading: &mut Reading,
    ) -> Result<Owner, Status> {
        if let Some(entry) = self.0.table_of(info).get(&key) {
            reading.pause(entry.json.len()).await;
            if is_meant(&entry, reference) {
                return Ok(Owner::Solid);
            }
        }
        // Fail if an owner exists but cannot be read.
        let gvr = Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
        let ObjectKey { cluster, namespace, name } = &key;
        let at = At { cluster, gvr: &gvr, namespace, name };
        let found = match reading.has_refreshed_memory {
            true => self.0.client.get_known(at).await,
            false => self.0.client.get(at).await,
        };
        let exists = match found {
            Ok(entry) => is_meant(&entry, reference),
            Err(status) if status.code == 404 => false,
            Err(status) => return Err(status),
        };
        reading.has_refreshed_memory = true;
        Ok(if exists { Owner::Solid } else { Owner::Gone })
    }

    /// Takes owners out of a dependent.
    async fn let_go(&self, dependent: &Found, uids: &HashSet<String>) -> Result<(), Status> {
        let change = |object: &mut Object| plan::without_owners(object, uids);
        self.change(dependent, change).await
    }

    async fn release(&self, owner: &Found, finalizer: &str) -> Result<(), Status> {
        self.change(owner, |object| object.remove_finalizer(finalizer)).await
    }

    async fn change(
        &self,
        found: &Found,
        change: impl Fn(&mut Object) + Send + Sync,
    ) -> Result<(), Status> {
        let (target, name) = (found.target(), &found.entry.key.name);
        let Target { cluster, gvr, namespace } = &target;
        let at = At { cluster, gvr, namespace, name };
        self.0.client.change_metadata(at, found.entry.object().uid(), change).await
    }
}
