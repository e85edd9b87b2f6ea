//! Limits the memory used by requests, both in total and per user.
//!
//! Every request holds one of its user's response permits until its response has been sent. A large
//! request also reserves memory before it reads its body, parses an object or encodes its response.
//! If no memory is available, the request waits and eventually fails with a 429. Slow clients
//! exhaust their own user's limit before they affect other users.
//!
//! Large requests also tend to use a lot of CPU time. See [`steps`].

mod steps;

use std::borrow::Cow;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use fp_auth::{User, effective};
use fp_base::ClusterName;
use fp_object::status::Status;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::task::yield_now;

use self::steps::{LONG_WORK_BYTES, StepScheduler};
use super::pool::fraction_of_cores;

/// The maximum memory that all requests together can reserve.
const TOTAL_BYTES: usize = 192 << 20;
/// The limits for the service accounts and own users of all workspaces of one tenant. A tenant can
/// create many workspaces, and each counts as a user.
const TENANT_BYTES: usize = TOTAL_BYTES / 2;
const TENANT_WATCHES: usize = 100_000;
/// The maximum memory that one user's requests can reserve.
pub const USER_BYTES: usize = 24 << 20;
/// The maximum memory for one user's requests that hold no response permit. See
/// [`MemoryLimiter::try_reserve_overhead`].
const USER_OVERHEAD_BYTES: usize = 32 << 20;
/// Allocations up to this size need no reservation.
pub const UNCOUNTED_BYTES: usize = 16 << 10;
/// The maximum number of in-flight requests per user. Another [`USER_WAITING_MAX`] may wait for a
/// permit. A watch releases its permit once it has started.
const USER_RESPONSE_PERMITS: usize = 1_000;
const USER_WAITING_MAX: usize = 1_000;
/// The maximum number of watches per user. Each watch adds a small cost to every write in its
/// scope.
const USER_WATCHES: usize = 10_000;
/// The memory needed to modify an object, as a multiple of its JSON size. This covers the JSON and
/// the parsed old and new values.
pub const OBJECT_FACTOR: usize = 3;
/// How long a request waits for a permit or for memory.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between attempts in [`MemoryReservation::reserve_with_retry`].
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The number of bytes per semaphore permit.
const UNIT_BYTES: usize = 1 << 10;

/// Enforces the memory limits of one server.
pub struct MemoryLimiter {
    global: Arc<Semaphore>,
    /// Limits the number of concurrent long steps.
    long_steps: Semaphore,
    users: Mutex<HashMap<String, Arc<UserLimits>>>,
    tenants: Mutex<HashMap<String, Arc<TenantLimits>>>,
    workspace_path: Box<WorkspacePath>,
}

type WorkspacePath = dyn Fn(&ClusterName) -> Option<String> + Send + Sync;

struct TenantLimits {
    bytes: Arc<Semaphore>,
    watches: Arc<Semaphore>,
}

/// The limits shared by one user's requests.
struct UserLimits {
    response_permits: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    /// The number of requests waiting for a response permit.
    n_waiting: AtomicUsize,
    bytes: Arc<Semaphore>,
    overhead_bytes: Arc<Semaphore>,
    history: Semaphore,
    steps: StepScheduler,
    tenant: OnceLock<Arc<TenantLimits>>,
}

impl Default for MemoryLimiter {
    fn default() -> Self {
        Self::new(|_| None)
    }
}

impl MemoryLimiter {
    pub fn new(
        workspace_path: impl Fn(&ClusterName) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self {
            global: Arc::new(Semaphore::new(TOTAL_BYTES / UNIT_BYTES)),
            long_steps: Semaphore::new(fraction_of_cores(2)),
            users: Mutex::default(),
            tenants: Mutex::default(),
            workspace_path: Box::new(workspace_path),
        }
    }

    /// Waits for one of the user's response permits, and returns an empty reservation that holds
    /// it.
    ///
    /// # Errors
    /// 429 if too many requests are waiting or the wait times out.
    pub async fn admit(self: &Arc<Self>, user: &User) -> Result<MemoryReservation, Status> {
        let reservation = self.new_reservation(user);
        let response_permits = reservation.user_limits.response_permits.clone();
        let permit = match response_permits.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                let _waiting = WaitingGuard::begin(&reservation.user_limits.n_waiting)
                    .ok_or_else(too_many_requests)?;
                let permit =
                    tokio::time::timeout(ACQUIRE_TIMEOUT, response_permits.acquire_owned()).await;
                permit.map_err(|_| too_many_requests())?.map_err(Status::internal)?
            }
        };
        reservation.held.lock().permit = Some(permit);
        Ok(reservation)
    }

    /// Creates an empty reservation without a response permit.
    pub fn new_reservation(self: &Arc<Self>, user: &User) -> MemoryReservation {
        let user_limits = self.user_limits(&payer(user));
        if let Some(home) = effective::home(user) {
            user_limits.tenant.get_or_init(|| self.tenant_limits(home));
        }
        MemoryReservation { memory: self.clone(), user_limits, held: Arc::default() }
    }

    fn tenant_limits(&self, cluster: &str) -> Arc<TenantLimits> {
        let path = ClusterName::parse(cluster).ok().and_then(|name| (self.workspace_path)(&name));
        let tenant = fp_base::top_level_path(path.as_deref().unwrap_or(cluster));
        let mut tenants = self.tenants.lock();
        if tenants.len() == tenants.capacity() {
            tenants.retain(|_, tenant| Arc::strong_count(tenant) > 1);
        }
        let new = || {
            let [bytes, watches] =
                [TENANT_BYTES / UNIT_BYTES, TENANT_WATCHES].map(|n| Arc::new(Semaphore::new(n)));
            Arc::new(TenantLimits { bytes, watches })
        };
        tenants.entry(tenant.to_owned()).or_insert_with(new).clone()
    }

    /// Reserves memory for a request that has no response permit, for example for an unread error
    /// response. Never waits, because a waiting request uses memory too.
    pub fn try_reserve_overhead(&self, payer: &str, bytes: usize) -> Option<OverheadPermit> {
        let user_limits = self.user_limits(payer);
        let bytes = u32::try_from(bytes + UNCOUNTED_BYTES).ok()?;
        let permit = user_limits.overhead_bytes.clone().try_acquire_many_owned(bytes).ok()?;
        Some(OverheadPermit { _permit: permit, _user_limits: user_limits })
    }

    fn user_limits(&self, name: &str) -> Arc<UserLimits> {
        let mut users = self.users.lock();
        if let Some(existing) = users.get(name) {
            return existing.clone();
        }
        if users.len() == users.capacity() {
            // Remove users without active requests.
            users.retain(|_, user| Arc::strong_count(user) > 1);
        }
        let new = Arc::new(UserLimits {
            response_permits: Arc::new(Semaphore::new(USER_RESPONSE_PERMITS)),
            watches: Arc::new(Semaphore::new(USER_WATCHES)),
            n_waiting: AtomicUsize::new(0),
            bytes: Arc::new(Semaphore::new(USER_BYTES / UNIT_BYTES)),
            overhead_bytes: Arc::new(Semaphore::new(USER_OVERHEAD_BYTES)),
            history: Semaphore::new(1),
            steps: StepScheduler::default(),
            tenant: OnceLock::new(),
        });
        users.insert(name.to_owned(), new.clone());
        new
    }

    /// Acquires `n` units from the limits of the user, the tenant and the server, in that order.
    async fn acquire_units(&self, user: &UserLimits, n: u32) -> Option<MemoryPermits> {
        let acquire = |limit: &Arc<Semaphore>| {
            let limit = limit.clone();
            async move {
                match limit.clone().try_acquire_many_owned(n) {
                    Ok(permit) => Some(permit),
                    Err(_) => limit.acquire_many_owned(n).await.ok(),
                }
            }
        };
        let all = async {
            let user_permit = acquire(&user.bytes).await?;
            let tenant_permit = match user.tenant.get() {
                Some(tenant) => Some(acquire(&tenant.bytes).await?),
                None => None,
            };
            Some(MemoryPermits {
                user_permit,
                tenant_permit,
                global_permit: acquire(&self.global).await?,
            })
        };
        tokio::time::timeout(ACQUIRE_TIMEOUT, all).await.ok().flatten()
    }
}

/// Returns the name of the account that a user's requests are charged to.
///
/// A workspace's service accounts are charged together, and so are the users of its own issuers.
/// Its owner can create any number of them, under names that other people have too.
pub fn payer(user: &User) -> Cow<'_, str> {
    match effective::home(user) {
        Some(cluster) if effective::is_service_account(user) => {
            ["system:serviceaccounts of ", cluster].concat().into()
        }
        Some(cluster) => ["system:users of ", cluster].concat().into(),
        None => user.name.as_str().into(),
    }
}

/// Counts a request as waiting for a permit until it is dropped.
struct WaitingGuard<'a>(&'a AtomicUsize);

impl<'a> WaitingGuard<'a> {
    /// Returns `None` if too many requests are already waiting.
    fn begin(counter: &'a AtomicUsize) -> Option<Self> {
        let waiting = Self(counter);
        (counter.fetch_add(1, Ordering::Relaxed) < USER_WAITING_MAX).then_some(waiting)
    }
}

impl Drop for WaitingGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The permits held by a request.
#[derive(Default)]
struct HeldPermits {
    permit: Option<OwnedSemaphorePermit>,
    _tenant_watch: Option<OwnedSemaphorePermit>,
    units: Option<MemoryPermits>,
}

impl HeldPermits {
    fn bytes(&self) -> usize {
        self.units.as_ref().map_or(0, |units| units.global_permit.num_permits()) * UNIT_BYTES
    }
}

struct MemoryPermits {
    user_permit: OwnedSemaphorePermit,
    tenant_permit: Option<OwnedSemaphorePermit>,
    global_permit: OwnedSemaphorePermit,
}

/// A request's reserved memory and response permit. Both are released when the last clone is
/// dropped.
#[derive(Clone)]
pub struct MemoryReservation {
    memory: Arc<MemoryLimiter>,
    user_limits: Arc<UserLimits>,
    held: Arc<Mutex<HeldPermits>>,
}

impl MemoryReservation {
    /// Runs a request's future. Before a step that may be long, the thread's other tasks are handed
    /// to another thread. Only a few long steps run concurrently, which leaves cores free for other
    /// requests.
    pub async fn run_steps<T>(&self, work: Pin<&mut impl Future<Output = T>>) -> T {
        self.user_limits
            .steps
            .run_steps(&self.memory.long_steps, || self.held.lock().bytes(), work)
            .await
    }

    fn expects_long_step(&self) -> bool {
        self.user_limits.steps.expects_long_step(self.held.lock().bytes())
    }

    /// Grows the reservation to at least `bytes`.
    ///
    /// # Errors
    /// 429 if the memory does not become available in time.
    pub async fn reserve(&self, bytes: usize) -> Result<(), Status> {
        if bytes <= UNCOUNTED_BYTES {
            return Ok(());
        }
        let held = self.held.lock().bytes();
        // Cap the reservation at the user's limit, so that even the largest request can run.
        let missing = bytes.min(USER_BYTES).saturating_sub(held) / UNIT_BYTES;
        if missing == 0 {
            return Ok(());
        }
        let taken = self
            .memory
            .acquire_units(&self.user_limits, missing as u32)
            .await
            .ok_or_else(exhausted_error)?;
        match &mut self.held.lock().units {
            Some(units) => {
                units.user_permit.merge(taken.user_permit);
                if let Some((held, more)) = units.tenant_permit.as_mut().zip(taken.tenant_permit) {
                    held.merge(more);
                }
                units.global_permit.merge(taken.global_permit);
            }
            units @ None => *units = Some(taken),
        }
        if held < LONG_WORK_BYTES && self.expects_long_step() {
            // Start a new step, which [`MemoryReservation::run_steps`] treats as a long one.
            yield_now().await;
        }
        Ok(())
    }

    /// Like [`MemoryReservation::reserve`], but waits indefinitely. Used once a response has
    /// started and can no longer be rejected.
    pub async fn reserve_with_retry(&self, bytes: usize) {
        while self.reserve(bytes).await.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Acquires the user's permit to list at an old revision. The size of such a list is not known
    /// in advance.
    ///
    /// Reserving all of the user's memory instead could deadlock, because requests that need to
    /// grow their reservations would queue behind this one.
    pub(crate) async fn acquire_history_permit(&self) -> Result<SemaphorePermit<'_>, Status> {
        let permit =
            tokio::time::timeout(ACQUIRE_TIMEOUT, self.user_limits.history.acquire()).await;
        let permit = permit.map_err(|_| exhausted_error())?.map_err(Status::internal)?;
        self.reserve(USER_BYTES / 3).await?;
        Ok(permit)
    }

    /// Creates an empty reservation for the events of a watch. It holds no response permit.
    pub fn for_events(&self) -> Self {
        Self { held: Arc::default(), ..self.clone() }
    }

    /// Creates the reservation that a watch holds for its lifetime: one of the user's watch
    /// permits, and `bytes` of memory for its selectors.
    ///
    /// # Errors
    /// 429 if the user has too many watches or the memory does not become available in time.
    pub async fn for_watch(&self, bytes: usize) -> Result<Self, Status> {
        let reservation = self.for_events();
        let take = |limit: &Arc<Semaphore>| {
            limit.clone().try_acquire_owned().map_err(|_| too_many_watches())
        };
        let permit = Some(take(&self.user_limits.watches)?);
        let tenant = self.user_limits.tenant.get();
        let tenant_watch = tenant.map(|tenant| take(&tenant.watches)).transpose()?;
        *reservation.held.lock() = HeldPermits { permit, _tenant_watch: tenant_watch, units: None };
        reservation.reserve(bytes).await?;
        Ok(reservation)
    }

    /// Releases the reserved memory but keeps the permit.
    pub fn release(&self) {
        self.held.lock().units.take();
    }

    /// Attaches the reservation to a response body, so that it is released once the body has been
    /// sent.
    pub fn hold_until_sent(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(GuardedBytes { bytes, _guard: self })
    }
}

/// See [`MemoryLimiter::try_reserve_overhead`].
pub struct OverheadPermit {
    _permit: OwnedSemaphorePermit,
    _user_limits: Arc<UserLimits>,
}

impl OverheadPermit {
    /// Holds the permit until the bytes have been sent.
    pub fn hold_until_sent(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(GuardedBytes { bytes, _guard: self })
    }
}

struct GuardedBytes<T> {
    bytes: Bytes,
    _guard: T,
}

impl<T> AsRef<[u8]> for GuardedBytes<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns the 429 error for an exhausted memory limit.
pub fn exhausted_error() -> Status {
    Status::too_many_requests("too many large requests are in progress, please try again later", 1)
}

fn too_many_watches() -> Status {
    Status::too_many_requests("you have too many watches, please end some and try again later", 10)
}

fn too_many_requests() -> Status {
    Status::too_many_requests(
        "too many of your requests are in progress, please try again later",
        1,
    )
}

#[cfg(test)]
mod tests;
