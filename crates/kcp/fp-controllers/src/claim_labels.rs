//! Brings the claim labels of existing objects up to date, and reports which claims are applied.
//!
//! Admission labels every object that is written, so there is only work here after claims change.
//! It is done slowly, because a workspace can have many objects and no access check waits for it.

mod plan;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fp_base::{ClusterName, ClusterScope, Gvr};
use fp_go::time;
use fp_informer::{Change, ChangeKind, Entry, ObjectKey, Query, TableId};
use fp_kcp::claims;
use fp_kcp::names::{self, group};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_runtime::{Error, Next, Reconciler};
use fp_schema::ResourceInfo;
use fp_verbs::local::ObjectRef;
use futures_util::future::join_all;

use self::plan::{Progress, Unfinished};
use crate::action;
use crate::context::{ControllerContext, key};
use crate::routes::Controller;

pub const CONTROLLER: Controller = Controller {
    name: "kcp-permissionclaimlabel",
    routes: &[],
    watch: Some(keys_for_change),
    build: |context| Arc::new(ClaimLabels(context)),
};

/// The number of objects that are written concurrently. Other tenants' writes wait behind them.
const BATCH_OBJECTS_MAX: usize = 4;
/// The maximum number of objects of one resource that a reconcile looks for.
const FOUND_OBJECTS_MAX: usize = 512;
/// How long a reconcile keeps writing before it lets other clusters have a turn.
const TURN: Duration = Duration::from_millis(250);
/// The pause after each step, as a multiple of the time that the step took.
const PAUSE_FACTOR: u32 = 3;
/// The maximum product of claims and labels that is checked while the informer waits.
const INLINE_COST_MAX: usize = 1024;

/// Queues a cluster when its claims change, or when an object has the wrong labels. That happens if
/// its write was admitted before a claim changed, but committed afterwards.
fn keys_for_change(
    context: &ControllerContext,
    table: &TableId,
    change: &Change,
) -> Vec<ObjectKey> {
    let entry = &change.entry;
    let may_be_stale = || {
        let claims = context.consumers.claims_on(&entry.key.cluster, table);
        claims.len() * entry.labels.len() > INLINE_COST_MAX
            || !claims::has_current_labels(&table.gr, &claims, entry)
    };
    let has_work = (claims::is_bindings(&table.gr)
        && change.old.iter().chain([entry]).any(may_have_claims))
        || (change.kind != ChangeKind::Deleted && may_be_stale());
    Vec::from_iter(has_work.then(|| key(&entry.key.cluster, names::LOGICAL_CLUSTER)))
}

fn may_have_claims(binding: &Arc<Entry>) -> bool {
    binding.json_contains("\"Accepted\"") || binding.json_contains("\"appliedPermissionClaims\"")
}

struct ClaimLabels(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for ClaimLabels {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let (context, cluster) = (&self.0, &object_key.cluster);
        if context.paths.is_being_emptied(cluster) {
            return Ok(Next::Done);
        }
        // Read the bindings first. If they change during the work, their status update conflicts.
        let bindings =
            context.in_cluster(&context.system_table(group::APIS, "apibindings"), cluster);
        let deadline = Instant::now() + TURN;
        let mut progress = Progress::new();
        for info in context.served_resources(cluster) {
            if fp_builtin::stored_as(&info).is_none()
                && let Err(unfinished) = self.relabel(cluster, &info, deadline).await
            {
                progress.insert(claims::table_of(&info), unfinished);
            }
        }
        let bindings = bindings.iter().filter(|entry| !entry.deleting && may_have_claims(entry));
        let bindings: Vec<_> = bindings.map(|entry| entry.object()).collect();
        action::run(context, plan::plan(cluster, &bindings, &progress, &time::now())).await?;
        match progress.into_values().min() {
            None => Ok(Next::Done),
            Some(Unfinished::InProgress) => Ok(Next::After(Duration::from_millis(1))),
            Some(Unfinished::Failed(message)) => Err(Error::Other(message)),
        }
    }
}

impl ClaimLabels {
    /// Updates the labels of one resource's objects until the deadline.
    async fn relabel(
        &self,
        cluster: &ClusterName,
        info: &ResourceInfo,
        deadline: Instant,
    ) -> Result<(), Unfinished> {
        let (table, consumers) = (self.0.table_of(info), &self.0.consumers);
        let claims = consumers.claims_on(cluster, table.id());
        let revealed: Vec<_> =
            claims.iter().map(|claim| (claim, consumers.revealed_at(cluster, claim))).collect();
        let is_stale = |entry: &Entry| {
            !claims::has_current_labels(&info.gr, &claims, entry)
                || revealed.iter().any(|(claim, at)| {
                    entry.revision < *at && claim.selector.matches(&entry.labels)
                })
        };
        let scope = ClusterScope::One(cluster.clone());
        let query =
            Query { limit: FOUND_OBJECTS_MAX, filter: Some(&is_stale), ..Query::new(&scope, None) };
        let mut step_started = Instant::now();
        let stale = table.list(query);
        let (mut failure, mut has_written) = (None, false);
        for batch in stale.entries.chunks(BATCH_OBJECTS_MAX) {
            if has_written {
                tokio::time::sleep((step_started.elapsed() * PAUSE_FACTOR).min(TURN)).await;
                step_started = Instant::now();
                if step_started > deadline {
                    return Err(Unfinished::InProgress);
                }
            }
            let outcomes =
                join_all(batch.iter().map(|entry| self.write(info, table.id(), entry))).await;
            for (entry, outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    Ok(()) => has_written = true,
                    Err(error) => {
                        failure = Some(format!("cannot label {} {}: {error}", info.gr, entry.key))
                    }
                }
            }
        }
        if stale.more && has_written {
            return Err(Unfinished::InProgress);
        }
        failure.map_or(Ok(()), |message| Err(Unfinished::Failed(message)))
    }

    async fn write(
        &self,
        info: &ResourceInfo,
        table: &TableId,
        entry: &Entry,
    ) -> Result<(), Status> {
        let ObjectKey { cluster, namespace, name } = &entry.key;
        let gvr = &Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
        let set_labels = |object: &mut _| {
            claims::set_labels(&info.gr, &self.0.consumers.claims_on(cluster, table), object)
        };
        let object_ref = ObjectRef { cluster, gvr, namespace, name };
        self.0
            .client
            .rewrite_metadata(object_ref, entry.metadata().uid(), entry.revision.next(), set_labels)
            .await
    }
}
