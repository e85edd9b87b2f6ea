//! Fairness between flows. A flow is the requests of one user in one workspace.
//!
//! Seats limit how many requests are in progress. A request takes them from its flow, then from its
//! user, then from the server, so it waits behind its own flow first, and more workspaces do not
//! give a user more seats. Most requests finish too fast to fill the seats, so busy flows are also
//! slowed down by the time they use: see [`pacing`].
//!
//! Invariant: a user's first [`GUARANTEED_SEATS`] do not count against the server's, so a quiet user
//! never waits for other users.

mod metrics;
pub mod pacing;

use std::collections::HashMap;
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_object::status::Status;
use futures_util::future::select_all;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::pacing::{Budget, Pacer, Rate};
use super::memory;
use crate::context::RequestContext;
use crate::request::{Action, Verb, query_param};

pub const SEATS: usize = 600;
pub const FLOW_SEATS: usize = 100;
pub const FLOW_QUEUE: usize = 1_000;
pub const QUEUE_WAIT: Duration = Duration::from_secs(10);
pub const FLOW_CPU_PERCENT: usize = 10;
pub const ADMIN_SEATS: usize = 20;

/// A user's limits are this many times those of a flow.
const USER_FACTOR: usize = 2;
const GUARANTEED_SEATS: usize = 4 * WIDTH_MAX;
/// The maximum number of seats for a single request.
const WIDTH_MAX: usize = 4;
const ITEMS_PER_SEAT: usize = 250;
const BODY_BYTES_PER_SEAT: usize = 256 << 10;
const ADMIN_GROUPS: [&str; 2] = ["system:masters", fp_base::well_known::ADMIN_GROUP];

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub seats: usize,
    /// Seats beyond `seats` that only administrators get.
    pub admin_seats: usize,
    pub flow_seats: usize,
    /// How many requests of one flow may wait, and for how long.
    pub flow_queue: usize,
    pub queue_wait: Duration,
    /// The share of all cores that one flow gets while quiet flows are active.
    pub flow_cpu_percent: usize,
}

pub struct Fairness {
    limits: Limits,
    seats: Arc<Semaphore>,
    admin_seats: Arc<Semaphore>,
    hasher: RandomState,
    flows: Accounts,
    users: Accounts,
}

/// The seats held by a request while it is in progress.
pub struct Seats {
    _permits: [OwnedSemaphorePermit; 3],
    _accounts: [Arc<Account>; 2],
}

/// The accounts of active flows or users, keyed by the hash of their name.
struct Accounts {
    seats: usize,
    queue: usize,
    rate: Arc<Rate>,
    active: Mutex<HashMap<u64, Arc<Account>>>,
}

struct Account {
    seats: Arc<Semaphore>,
    /// Seats that a user can take without using the server's shared seats.
    guaranteed: Arc<Semaphore>,
    queue: Semaphore,
    budget: Arc<Budget>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            seats: SEATS,
            admin_seats: ADMIN_SEATS,
            flow_seats: FLOW_SEATS,
            flow_queue: FLOW_QUEUE,
            queue_wait: QUEUE_WAIT,
            flow_cpu_percent: FLOW_CPU_PERCENT,
        }
    }
}

impl Fairness {
    pub fn new(limits: Limits) -> Self {
        let n_cores = std::thread::available_parallelism().map_or(1, usize::from);
        let accounts = |factor: usize| Accounts {
            seats: factor * limits.flow_seats,
            queue: factor * limits.flow_queue,
            rate: Rate::new((factor * n_cores * limits.flow_cpu_percent) as f64 / 100.0),
            active: Mutex::default(),
        };
        metrics::register();
        Self {
            limits,
            seats: Arc::new(Semaphore::new(limits.seats)),
            admin_seats: Arc::new(Semaphore::new(limits.admin_seats)),
            hasher: RandomState::new(),
            flows: accounts(1),
            users: accounts(USER_FACTOR),
        }
    }

    /// Waits for the request's seats, and until the budgets of its flow and its user cover it.
    ///
    /// # Errors
    /// 429 if the queue is full or the request has waited too long.
    pub async fn admit(
        &self,
        context: &mut RequestContext,
        pacer: &mut Pacer,
        body_bytes: usize,
    ) -> Result<Seats, Status> {
        // Leases have accounts of their own, so they never wait behind the user's other requests. A
        // full exemption would let tenants flood the server with them.
        let user_key =
            self.hasher.hash_one((memory::payer(context.payer()), is_lease(&context.action)));
        // Use the workspace name from the URL, so that a 429 does not reveal whether the workspace
        // exists.
        let flow_key = self.hasher.hash_one((user_key, &context.workspace));
        let (flow, user) = (self.flows.get(flow_key), self.users.get(user_key));
        let width =
            width(context, body_bytes).min(self.limits.flow_seats).min(self.limits.seats) as u32;
        // Any tenant can send lease and anonymous requests on top of its own, so they only get
        // guaranteed seats.
        let is_side_account =
            is_lease(&context.action) || context.caller.name == fp_auth::ANONYMOUS;
        pacer.set_budgets([flow.budget.clone(), user.budget.clone()]);
        // Leases, anonymous requests and metric scrapes do not trigger pacing of other flows.
        if !is_side_account && context.action.verb().is_some() {
            pacer.record_request(context.received);
        }

        let queues = [&flow.queue, &user.queue];
        let flow_seats = self.acquire_seats(&[&flow.seats], width, queues, context).await?;
        // A paced request waits here, where it only holds seats of its own flow.
        poll_fn(|cx| pacer.poll_ready(cx)).await;
        let user_seats = self.acquire_seats(&[&user.seats], width, queues, context).await?;
        let pools: &[_] = if is_side_account {
            &[&user.guaranteed]
        } else if ADMIN_GROUPS.iter().any(|group| context.payer().in_group(group)) {
            &[&user.guaranteed, &self.seats, &self.admin_seats]
        } else {
            &[&user.guaranteed, &self.seats]
        };
        let server_seats = self.acquire_seats(pools, width, queues, context).await?;
        Ok(Seats { _permits: [flow_seats, user_seats, server_seats], _accounts: [flow, user] })
    }

    /// Acquires seats from the first pool that has enough. While it waits, the request counts
    /// against both `queues`.
    async fn acquire_seats(
        &self,
        pools: &[&Arc<Semaphore>],
        width: u32,
        queues: [&Semaphore; 2],
        context: &mut RequestContext,
    ) -> Result<OwnedSemaphorePermit, Status> {
        for &pool in pools {
            if let Ok(free) = pool.clone().try_acquire_many_owned(width) {
                return Ok(free);
            }
        }
        let [Ok(_in_flow), Ok(_in_user)] = queues.map(Semaphore::try_acquire) else {
            return Err(reject(metrics::QUEUE_FULL));
        };
        let (started, _waiting) = (Instant::now(), metrics::QueuedGuard::begin());
        let max_wait = self.limits.queue_wait.saturating_sub(context.queued);
        let first =
            select_all(pools.iter().map(|&pool| Box::pin(pool.clone().acquire_many_owned(width))));
        let taken = tokio::time::timeout(max_wait, first).await;
        context.queued += started.elapsed();
        taken.ok().and_then(|(seats, ..)| seats.ok()).ok_or_else(|| reject(metrics::TIMED_OUT))
    }
}

impl Accounts {
    fn get(&self, key: u64) -> Arc<Account> {
        let mut active = self.active.lock();
        if let Some(existing) = active.get(&key) {
            return existing.clone();
        }
        if active.len() == active.capacity() {
            active
                .retain(|_, account| Arc::strong_count(account) > 1 || account.budget.is_in_use());
            // Leave spare capacity, so that the next insert does not trigger another sweep.
            let n_active = active.len();
            active.shrink_to(4 * n_active + 64);
            active.reserve(n_active + 64);
        }
        let account = Arc::new(Account {
            seats: Arc::new(Semaphore::new(self.seats)),
            guaranteed: Arc::new(Semaphore::new(GUARANTEED_SEATS)),
            queue: Semaphore::new(self.queue),
            budget: Budget::new(key, self.rate.clone()),
        });
        active.insert(key, account.clone());
        account
    }
}

/// Returns the number of seats that a request needs. The caller is not authorized yet, so this must
/// not depend on the workspace's contents.
fn width(context: &RequestContext, body_bytes: usize) -> usize {
    let extra = match &context.action {
        Action::Resource {
            verb: Verb::List | Verb::DeleteCollection, selected_name: None, ..
        } => {
            let query = &context.request.query;
            // The limit is ignored at resourceVersion 0.
            let limit = query_param(query, "limit")
                .filter(|_| query_param(query, "resourceVersion") != Some("0"));
            let limit = limit.and_then(|limit| limit.parse().ok()).filter(|limit| *limit > 0);
            limit.unwrap_or(usize::MAX) / ITEMS_PER_SEAT
        }
        _ => body_bytes / BODY_BYTES_PER_SEAT,
    };
    (1 + extra).min(WIDTH_MAX)
}

fn is_lease(action: &Action) -> bool {
    matches!(action, Action::Resource { verb: Verb::Get | Verb::Create | Verb::Update | Verb::Patch, path, .. }
        if path.resource == "leases" && path.group == "coordination.k8s.io")
}

fn reject(reason: &str) -> Status {
    metrics::REJECTED.with_label_values(&[reason]).inc();
    Status::too_many_requests(
        format!("too many requests are waiting ({reason}), please try again later"),
        1,
    )
}
