//! Brings the claim labels of existing objects up to date, and reports which claims are applied.
//!
//! Admission labels every object that is written, so there is only work here after claims change.
//! It is done slowly, because a workspace can have many objects and no access check waits for it.

mod pass;
mod plan;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_informer::{Change, ChangeKind, ObjectKey, TableId};
use fp_kcp::names::{self};
use fp_kcp::{claim_labels, claims};
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;

use self::pass::{Pass, may_have_claims};
use crate::context::{ControllerContext, key};
use crate::routes::Controller;

pub const CONTROLLER: Controller = Controller {
    name: "kcp-permissionclaimlabel",
    routes: &[],
    watch: Some(keys_for_change),
    build: |context| Arc::new(ClaimLabels { context, passes: Mutex::default() }),
};

/// How long a reconcile keeps working before it lets other clusters have a turn.
const TURN: Duration = Duration::from_millis(250);
/// How long a reconcile works before it pauses.
const BURST: Duration = Duration::from_millis(1);
/// The same for the start of a pass, so that a small workspace is done without a pause.
const FIRST_BURST: Duration = Duration::from_millis(10);
/// The length of a pause, as a multiple of the time worked.
const PAUSE_FACTOR: u32 = 11;
/// The maximum number of claims that an object is checked against while the informer waits.
const INLINE_CLAIMS_MAX: usize = 32;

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
        claims.len() > INLINE_CLAIMS_MAX || claim_labels::is_stale(&table.gr, &claims, entry)
    };
    let has_work = (claims::is_bindings(&table.gr)
        && change.old.iter().chain([entry]).any(may_have_claims))
        || (change.kind != ChangeKind::Deleted && may_be_stale());
    if !has_work {
        return Vec::new();
    }
    context.stale_labels.lock().insert(entry.key.cluster.clone());
    vec![key(&entry.key.cluster, names::LOGICAL_CLUSTER)]
}

struct ClaimLabels {
    context: Arc<ControllerContext>,
    /// The passes that have used up their turn.
    passes: Mutex<HashMap<ClusterName, Pass>>,
}

#[async_trait]
impl Reconciler for ClaimLabels {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let (context, cluster) = (&*self.context, &object_key.cluster);
        let started = Instant::now();
        let interrupted = self.passes.lock().remove(cluster);
        if context.paths.is_being_emptied(cluster) {
            context.stale_labels.lock().remove(cluster);
            return Ok(Next::Done);
        }
        let mut burst = if interrupted.is_some() { BURST } else { FIRST_BURST };
        let mut pass = interrupted.unwrap_or_else(|| {
            context.stale_labels.lock().remove(cluster);
            Pass::new(context, cluster)
        });
        let mut resumed = started;
        while pass.step(context).await {
            if resumed.elapsed() < burst {
                continue;
            }
            tokio::time::sleep((resumed.elapsed() * PAUSE_FACTOR).min(TURN)).await;
            (resumed, burst) = (Instant::now(), BURST);
            if resumed - started > TURN {
                self.passes.lock().insert(cluster.clone(), pass);
                return Ok(Next::After(BURST));
            }
        }
        if context.stale_labels.lock().contains(cluster) {
            return Ok(Next::After(BURST));
        }
        pass.finish().map(|()| Next::Done)
    }
}
