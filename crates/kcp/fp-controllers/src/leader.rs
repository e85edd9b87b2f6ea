//! Leader election, which chooses the one server of a shard that runs the controllers. It follows
//! client-go, using a Lease in `system:admin`, and adds an epoch that guards all of the leader's
//! writes.
//!
//! The Lease is renewed continuously. The epoch is a second Lease that is only written when
//! leadership changes. The leader's writes are conditional on the epoch being unchanged, so a
//! leader that was paused and replaced cannot write when it resumes, even if it has not noticed
//! yet.

pub mod plan;

use std::sync::Arc;
use std::time::Duration;

use fp_base::{ClusterName, Gr, Gvr, Revision, Segment};
use fp_go::time;
use fp_informer::{Change, ChangeKind, Informer, ObjectKey, Observer, TableId};
use fp_kcp::names::system;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_verbs::LocalClient;
use fp_verbs::local::ObjectRef;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::context::gvr;
use plan::{CandidateAction, LeaderAction};
pub use plan::{Config, LossReason};

const GROUP: &str = "coordination.k8s.io";
const RESOURCE: &str = "leases";

/// The latest version of the Lease, the time this process first saw it, and the epoch's revision.
#[derive(Clone)]
struct ObservedLease {
    lease: Option<Arc<Object>>,
    at: Instant,
    epoch: Option<Revision>,
}

/// This server's participation in the leader election.
pub struct Election {
    config: Config,
    client: LocalClient,
    cluster: ClusterName,
    gvr: Gvr,
    informer: Arc<Informer>,
    follower: u64,
    observed: watch::Receiver<ObservedLease>,
}

/// A period during which this server is the leader.
pub struct Term {
    /// The Lease as this leader last wrote it.
    lease: Object,
    epoch: Revision,
    /// The time at which the last successful write of the Lease was started.
    renewed: Instant,
    tried: Instant,
}

impl Election {
    /// Starts observing the Lease through the informer. `client` must not be guarded by an epoch.
    pub fn new(config: Config, client: LocalClient, informer: Arc<Informer>) -> Self {
        let cluster = ClusterName::system(system::ADMIN);
        let key = |name: &str| ObjectKey {
            cluster: cluster.clone(),
            namespace: config.namespace.as_str().into(),
            name: name.into(),
        };
        let (key, epoch_key) = (key(&config.name), key(&config.epoch_name()));
        let (send, observed) =
            watch::channel(ObservedLease { lease: None, at: Instant::now(), epoch: None });
        let table = TableId { gr: Gr::new(GROUP, RESOURCE), segment: Segment::Builtin };
        let leases = informer.table(&table);
        let observe: Observer = Arc::new(move |id: &TableId, change: &Change| {
            if *id != table {
                return;
            }
            let entry = (change.kind != ChangeKind::Deleted).then_some(&change.entry);
            if change.entry.key == key {
                let lease = entry.map(|e| Arc::new(e.object()));
                send.send_modify(|observed| {
                    (observed.lease, observed.at) = (lease, Instant::now())
                });
            } else if change.entry.key == epoch_key {
                send.send_modify(|observed| observed.epoch = entry.map(|e| e.revision));
            }
        });
        let follower = informer.follow(observe.clone());
        informer.visit(&leases, None, usize::MAX, |change| observe(leases.id(), change));
        let gvr = Gvr::new(GROUP, "v1", RESOURCE);
        Self { config, client, cluster, gvr, informer, follower, observed }
    }

    pub fn identity(&self) -> &str {
        &self.config.identity
    }

    /// Waits until this server is the leader, or returns `None` when `stop` completes. A write in
    /// progress is not cancelled, because it could still commit after [`Election::release`].
    pub async fn win(&self, stop: impl Future) -> Option<Term> {
        let mut stop = std::pin::pin!(stop);
        let mut observed = self.observed.clone();
        let mut last_holder = String::new();
        loop {
            let current = observed.borrow_and_update().clone();
            let lease = current.lease.as_deref();
            let holder = lease.map(plan::holder).unwrap_or_default();
            if holder != last_holder {
                last_holder = holder.to_owned();
                if !last_holder.is_empty() && last_holder != self.config.identity {
                    info!(leader = %last_holder, "leader is someone else");
                }
            }
            let delay = match plan::candidate_action(&self.config, lease, current.at.elapsed()) {
                CandidateAction::Wait(remaining) => remaining,
                CandidateAction::Acquire => match self.acquire(lease).await {
                    Ok(term) => return Some(term),
                    Err(status) if status.code == 409 => {
                        debug!(%status, "another server acquired the lease first");
                        self.config.retry_period
                    }
                    Err(status) => {
                        warn!(%status, "cannot acquire the lease");
                        self.config.retry_period
                    }
                },
            };
            tokio::select! {
                // The sender lives as long as the election.
                _ = observed.changed() => {}
                () = sleep(delay) => {}
                _ = &mut stop => return None,
            }
        }
    }

    async fn acquire(&self, old: Option<&Object>) -> Result<Term, Status> {
        let started = Instant::now();
        let lease = plan::acquired(&self.config, old, &time::now_micro());
        let lease = self.write(&self.client, lease, old.is_some()).await?;
        // Guard the write with the Lease, so that a server paused here cannot overwrite its
        // successor's epoch.
        let guarded =
            self.client.while_unchanged(self.lease_ref(&self.config.name), revision(&lease))?;
        let name = self.config.epoch_name();
        let old = match self.client.get_object(self.lease_ref(&name)).await {
            Ok(epoch) => Some(epoch),
            Err(status) if status.code == 404 => None,
            Err(status) => return Err(status),
        };
        let epoch = plan::epoch(&self.config, old.as_ref(), &lease);
        let epoch = self.write(&guarded, epoch, old.is_some()).await?;
        let epoch = revision(&epoch);
        info!(identity = self.identity(), %epoch, "started leading");
        Ok(Term { lease, epoch, renewed: started, tried: started })
    }

    async fn write(
        &self,
        client: &LocalClient,
        lease: Object,
        exists: bool,
    ) -> Result<Object, Status> {
        if exists {
            return client.update(&self.cluster, &self.gvr, lease).await;
        }
        match client.create(&self.cluster, &self.gvr, lease.clone()).await {
            // An empty store has no namespace yet, because bootstrap only runs once there is a
            // leader.
            Err(status) if status.code == 404 => {
                let namespace = json!({"metadata": {"name": self.config.namespace}});
                let namespace = namespace.as_object().cloned().unwrap_or_default();
                let created = client.create(&self.cluster, &gvr::namespaces(), namespace).await;
                if let Some(error) = created.err().filter(|status| status.code != 409) {
                    return Err(error);
                }
                client.create(&self.cluster, &self.gvr, lease).await
            }
            outcome => outcome,
        }
    }

    /// Returns a client whose writes are rejected once the term is over.
    pub fn guarded_client(&self, term: &Term, client: &LocalClient) -> Result<LocalClient, Status> {
        client.while_unchanged(self.lease_ref(&self.config.epoch_name()), term.epoch)
    }

    /// Renews the Lease until it is lost.
    pub async fn hold(&self, term: &mut Term) -> LossReason {
        let mut observed = self.observed.clone();
        loop {
            let current = observed.borrow_and_update().clone();
            let (renewed, tried) = (term.renewed.elapsed(), term.tried.elapsed());
            let (lease, is_epoch_current) =
                (current.lease.as_deref(), current.epoch == Some(term.epoch));
            match plan::leader_action(&self.config, lease, is_epoch_current, renewed, tried) {
                LeaderAction::Lost(loss) => return loss,
                LeaderAction::Renew => self.renew(term).await,
                LeaderAction::Wait(remaining) => tokio::select! {
                    _ = observed.changed() => {}
                    () = sleep(remaining) => {}
                },
            }
        }
    }

    /// Makes one attempt to renew the Lease. Gives up at the renew deadline, in case the store is
    /// unavailable.
    async fn renew(&self, term: &mut Term) {
        let started = Instant::now();
        term.tried = started;
        let remaining = self.config.renew_deadline.saturating_sub(term.renewed.elapsed());
        let lease = plan::renewed(&term.lease, &time::now_micro());
        match timeout(remaining, self.client.update(&self.cluster, &self.gvr, lease)).await {
            Ok(Ok(lease)) => {
                term.lease = lease;
                term.renewed = started;
            }
            // The Lease was modified. If another server now holds it, the informer will report
            // that. Otherwise, base the next attempt on the latest version.
            Ok(Err(status)) if status.code == 409 => {
                debug!(%status, "cannot renew the lease");
                let newest = self.client.get_object(self.lease_ref(&self.config.name));
                if let Ok(Ok(newest)) = timeout(remaining, newest).await
                    && plan::holder(&newest) == self.config.identity
                {
                    term.lease = newest;
                }
            }
            Ok(Err(status)) => warn!(%status, "cannot renew the lease"),
            Err(_) => warn!("timed out renewing the lease"),
        }
    }

    /// Releases the Lease if this server holds it, so that another server can take over
    /// immediately. Call this after the controllers have stopped.
    pub async fn release(&self) {
        match timeout(self.config.renew_deadline, self.try_release()).await {
            Ok(Ok(())) => {}
            Ok(Err(status)) => warn!(%status, "cannot release the lease"),
            Err(_) => warn!("timed out releasing the lease"),
        }
    }

    async fn try_release(&self) -> Result<(), Status> {
        loop {
            let lease = match self.client.get_object(self.lease_ref(&self.config.name)).await {
                Ok(lease) if plan::holder(&lease) == self.config.identity => lease,
                Err(status) if status.code != 404 => return Err(status),
                _ => return Ok(()),
            };
            let lease = plan::released(&lease, &time::now_micro());
            match self.client.update(&self.cluster, &self.gvr, lease).await {
                // A renewal that was cancelled by the shutdown committed anyway. Retry.
                Err(status) if status.code == 409 => {}
                written => return written.map(|_| info!("released the lease")),
            }
        }
    }

    /// Returns the delay before retrying a failed attempt.
    pub fn retry_period(&self) -> Duration {
        self.config.retry_period
    }

    fn lease_ref<'a>(&'a self, name: &'a str) -> ObjectRef<'a> {
        ObjectRef {
            cluster: &self.cluster,
            gvr: &self.gvr,
            namespace: &self.config.namespace,
            name,
        }
    }
}

impl Drop for Election {
    fn drop(&mut self) {
        self.informer.unfollow(self.follower);
    }
}

/// Parses the resource version, which every stored object has.
fn revision(object: &Object) -> Revision {
    Revision(object.resource_version().parse().unwrap_or_default())
}
