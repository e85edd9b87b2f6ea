//! One pass over a cluster's objects, divided into short steps.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use fp_base::{ClusterName, Gvr};
use fp_go::time;
use fp_informer::{Entry, ObjectKey, TableId};
use fp_kcp::names::group;
use fp_kcp::{claim_labels, claims};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_runtime::Error;
use fp_schema::ResourceInfo;
use fp_verbs::local::ObjectRef;
use futures_util::future::join_all;

use super::plan::{self, Unfinished, UnfinishedTables};
use crate::action;
use crate::context::ControllerContext;

/// The size of a step. Other tenants' writes wait behind its commit, but smaller commits write more
/// pages per object, and so cause more of SQLite's checkpoints.
const BATCH_OBJECTS_MAX: usize = 16;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Claims on more objects than this are reported as in progress before the work starts.
const UNANNOUNCED_OBJECTS_MAX: usize = 16;

/// The references are weak, because a change to an object or binding causes another pass if needed.
enum Step {
    /// Reports which of a binding's claims will take a while.
    Announce(Weak<Entry>),
    Label(Arc<ResourceInfo>, Vec<Weak<Entry>>),
    /// Reports which of a binding's claims are applied.
    Report(Weak<Entry>),
}

#[derive(Default)]
pub struct Pass {
    steps: VecDeque<Step>,
    large: BTreeSet<TableId>,
    failed: UnfinishedTables,
    error: Option<Status>,
}

pub fn may_have_claims(binding: &Arc<Entry>) -> bool {
    binding.json_contains("\"Accepted\"") || binding.json_contains("\"appliedPermissionClaims\"")
}

impl Pass {
    pub fn new(context: &ControllerContext, cluster: &ClusterName) -> Self {
        let mut pass = Self::default();
        let mut bindings =
            context.in_cluster(&context.system_table(group::APIS, "apibindings"), cluster);
        bindings.retain(|binding| !binding.deleting && may_have_claims(binding));
        pass.steps.extend(bindings.iter().map(Arc::downgrade).map(Step::Announce));
        for info in context
            .served_resources(cluster)
            .iter()
            .filter(|info| fp_builtin::stored_as(info).is_none())
        {
            let entries = context.in_cluster(&context.table_of(info), cluster);
            if entries.len() > UNANNOUNCED_OBJECTS_MAX {
                pass.large.insert(claims::table_of(info));
            }
            let batches = entries
                .chunks(BATCH_OBJECTS_MAX)
                .flat_map(split_if_large)
                .map(|batch| batch.iter().map(Arc::downgrade).collect());
            pass.steps.extend(batches.map(|batch| Step::Label(info.clone(), batch)));
        }
        pass.steps.extend(bindings.iter().map(Arc::downgrade).map(Step::Report));
        pass
    }

    /// Runs the next step. Returns false if there is none.
    pub async fn step(&mut self, context: &ControllerContext) -> bool {
        let plan = match self.steps.pop_front() {
            None => return false,
            Some(Step::Label(info, batch)) => {
                self.label(context, &info, &batch).await;
                None
            }
            Some(Step::Announce(binding)) => binding.upgrade().map(|binding| {
                plan::announce(&binding.key.cluster, &binding.object(), &self.large, &time::now())
            }),
            Some(Step::Report(binding)) => binding.upgrade().map(|binding| {
                plan::report(&binding.key.cluster, &binding.object(), &self.failed, &time::now())
            }),
        };
        if let Err(error) = action::run(context, plan.unwrap_or_default()).await {
            self.error.get_or_insert(error);
        }
        true
    }

    /// Returns the first error of the pass.
    pub fn finish(self) -> Result<(), Error> {
        self.error.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn label(
        &mut self,
        context: &ControllerContext,
        info: &ResourceInfo,
        batch: &[Weak<Entry>],
    ) {
        let entries: Vec<_> = batch.iter().filter_map(Weak::upgrade).collect();
        let outcomes =
            join_all(entries.iter().map(|entry| label_if_stale(context, info, entry))).await;
        for (entry, outcome) in entries.iter().zip(outcomes) {
            let Err(error) = outcome else { continue };
            // The provider can read the condition, and may not be allowed to know the object's name.
            let message = format!(
                "cannot label all {} (HTTP {}); an object or the workspace may be at its size limit",
                info.gr, error.code
            );
            tracing::debug!(key = %entry.key, %error, "cannot update claim labels");
            self.failed.entry(claims::table_of(info)).or_insert(Unfinished::Failed(message));
            self.error.get_or_insert(error);
        }
    }
}

fn split_if_large(batch: &[Arc<Entry>]) -> impl Iterator<Item = &[Arc<Entry>]> {
    let largest = batch.iter().map(|entry| entry.bytes()).max().unwrap_or(1);
    batch.chunks((BATCH_BYTES_MAX / largest).max(1))
}

async fn label_if_stale(
    context: &ControllerContext,
    info: &ResourceInfo,
    entry: &Entry,
) -> Result<(), Status> {
    let ObjectKey { cluster, namespace, name } = &entry.key;
    let claims = || context.consumers.claims_on(cluster, &claims::table_of(info));
    if !claim_labels::is_stale(&info.gr, &claims(), entry) {
        return Ok(());
    }
    let gvr = &Gvr::new(&info.gr.group, &info.storage_version().name, &info.gr.resource);
    let set_labels = |object: &mut _| claim_labels::set(&info.gr, &claims(), object);
    let (object_ref, metadata) = (ObjectRef { cluster, gvr, namespace, name }, entry.metadata());
    // Most objects need no write, so keep its large future out of this one.
    Box::pin(context.client.rewrite_metadata(
        object_ref,
        metadata.uid(),
        entry.revision.next(),
        set_labels,
    ))
    .await
}
