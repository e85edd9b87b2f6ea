//! The memory that requests may take: one limit for all large ones, and limits for each user.
//!
//! Every request takes one of its user's slots until its response has been sent. A large request
//! also asks for its share before it needs the memory: for its body, for the object that it
//! changes, for its response. If there is none left, the request waits, and gets 429 after a while.
//! Users who send or read slowly use up their own share first.
//!
//! Large requests also take long: see [`steps`].

mod steps;

use std::borrow::Cow;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fp_auth::{User, effective};
use fp_object::status::Status;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::task::yield_now;

use self::steps::{LONG_WORK_BYTES, StepTimes};
use super::pool::part_of_cores;

/// What large requests take together.
const TOTAL_BYTES: usize = 192 << 20;
/// What those of one user take.
pub const USER_BYTES: usize = 24 << 20;
/// What one user's requests may hold while they have no slot: see [`Memory::spare`].
const USER_SPARE_BYTES: usize = 32 << 20;
/// Pieces up to this size are not counted.
pub const FREE_BYTES: usize = 16 << 10;
/// How many requests of one user may be in progress, and how many more may wait for a slot. A watch
/// no longer counts once it has begun.
const USER_SLOTS: usize = 1_000;
const USER_WAITING_MAX: usize = 1_000;
/// How many watches one user may have: each costs a little with every write that it could see.
const USER_WATCHES: usize = 10_000;
/// An object takes its JSON and the values parsed from it, old and new.
pub const OBJECT_FACTOR: usize = 3;
/// How long a request waits for a slot, and for memory.
const WAIT: Duration = Duration::from_secs(10);
/// Before a request that cannot be refused asks again.
const PAUSE: Duration = Duration::from_secs(1);

/// Semaphores count in this unit.
const UNIT_BYTES: usize = 1 << 10;

/// The memory of one server's requests.
pub struct Memory {
    all: Arc<Semaphore>,
    /// How many long steps run at once.
    long_steps: Semaphore,
    users: Mutex<HashMap<String, Arc<OfUser>>>,
}

/// What the requests of one user share.
struct OfUser {
    slots: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    /// Requests that wait for a slot.
    n_waiting: AtomicUsize,
    bytes: Arc<Semaphore>,
    spare_bytes: Arc<Semaphore>,
    history: Semaphore,
    steps: StepTimes,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            all: Arc::new(Semaphore::new(TOTAL_BYTES / UNIT_BYTES)),
            long_steps: Semaphore::new(part_of_cores(2)),
            users: Mutex::default(),
        }
    }
}

impl Memory {
    /// Waits for one of the user's slots. Returns the request's share, which holds the slot.
    ///
    /// # Errors
    /// 429 if no slot becomes free for a while.
    pub async fn enter(self: &Arc<Self>, user: &User) -> Result<Share, Status> {
        let share = self.share(user);
        let slots = share.of_user.slots.clone();
        let slot = match slots.clone().try_acquire_owned() {
            Ok(slot) => slot,
            Err(_) => {
                let _waiting = Waiting::begin(&share.of_user.n_waiting).ok_or_else(crowded)?;
                let slot = tokio::time::timeout(WAIT, slots.acquire_owned()).await;
                slot.map_err(|_| crowded())?.map_err(Status::internal)?
            }
        };
        share.held.lock().slot = Some(slot);
        Ok(share)
    }

    /// The share of a request that takes no slot. It holds nothing yet.
    pub fn share(self: &Arc<Self>, user: &User) -> Share {
        Share { memory: self.clone(), of_user: self.of_user(&payer(user)), held: Arc::default() }
    }

    /// Memory for a request without a slot, such as a refusal that has not been read. It never waits,
    /// because waiting takes memory too.
    pub fn spare(&self, payer: &str, bytes: usize) -> Option<Spare> {
        let of_user = self.of_user(payer);
        let bytes = u32::try_from(bytes + FREE_BYTES).ok()?;
        let permit = of_user.spare_bytes.clone().try_acquire_many_owned(bytes).ok()?;
        Some(Spare { _permit: permit, _of_user: of_user })
    }

    fn of_user(&self, name: &str) -> Arc<OfUser> {
        let mut users = self.users.lock();
        if let Some(known) = users.get(name) {
            return known.clone();
        }
        if users.len() == users.capacity() {
            // Forget users without requests.
            users.retain(|_, user| Arc::strong_count(user) > 1);
        }
        let new = Arc::new(OfUser {
            slots: Arc::new(Semaphore::new(USER_SLOTS)),
            watches: Arc::new(Semaphore::new(USER_WATCHES)),
            n_waiting: AtomicUsize::new(0),
            bytes: Arc::new(Semaphore::new(USER_BYTES / UNIT_BYTES)),
            spare_bytes: Arc::new(Semaphore::new(USER_SPARE_BYTES)),
            history: Semaphore::new(1),
            steps: StepTimes::default(),
        });
        users.insert(name.to_owned(), new.clone());
        new
    }

    /// Waits for `n` units of a user's share, then of everybody's.
    async fn take(&self, user: &OfUser, n: u32) -> Option<Units> {
        if let Ok(of_user) = user.bytes.clone().try_acquire_many_owned(n)
            && let Ok(of_all) = self.all.clone().try_acquire_many_owned(n)
        {
            return Some(Units { of_user, of_all });
        }
        let both = async {
            let of_user = user.bytes.clone().acquire_many_owned(n).await.ok()?;
            let of_all = self.all.clone().acquire_many_owned(n).await.ok()?;
            Some(Units { of_user, of_all })
        };
        tokio::time::timeout(WAIT, both).await.ok().flatten()
    }
}

/// Names the share that pays for the user's requests. All service accounts of a workspace have one
/// share, because its owner can create any number, and other workspaces use the same names.
pub fn payer(user: &User) -> Cow<'_, str> {
    match user.extra.get(effective::CLUSTER_NAME).map(Vec::as_slice) {
        Some([cluster]) if effective::is_service_account(user) => {
            format!("system:serviceaccounts of {cluster}").into()
        }
        _ => user.name.as_str().into(),
    }
}

/// Counts a request that waits for a slot.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    /// `None` if too many wait already.
    fn begin(counter: &'a AtomicUsize) -> Option<Self> {
        let waiting = Self(counter);
        (counter.fetch_add(1, Ordering::Relaxed) < USER_WAITING_MAX).then_some(waiting)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What a request holds.
#[derive(Default)]
struct Held {
    slot: Option<OwnedSemaphorePermit>,
    units: Option<Units>,
}

impl Held {
    fn bytes(&self) -> usize {
        self.units.as_ref().map_or(0, |units| units.of_all.num_permits()) * UNIT_BYTES
    }
}

struct Units {
    of_user: OwnedSemaphorePermit,
    of_all: OwnedSemaphorePermit,
}

/// What one request holds, until its last copy is dropped.
#[derive(Clone)]
pub struct Share {
    memory: Arc<Memory>,
    of_user: Arc<OfUser>,
    held: Arc<Mutex<Held>>,
}

impl Share {
    /// Does the work of the request in steps. A step that may take long leaves the other tasks of
    /// its thread to another thread. Few such steps run at once, so that other requests find a
    /// core.
    pub async fn work<T>(&self, work: Pin<&mut impl Future<Output = T>>) -> T {
        self.of_user.steps.work(&self.memory.long_steps, || self.held.lock().bytes(), work).await
    }

    fn works_long(&self) -> bool {
        self.of_user.steps.works_long(self.held.lock().bytes())
    }

    /// Makes sure that the request holds at least `bytes`.
    ///
    /// # Errors
    /// 429 when there is no memory for a while.
    pub async fn cover(&self, bytes: usize) -> Result<(), Status> {
        if bytes <= FREE_BYTES {
            return Ok(());
        }
        let held = self.held.lock().bytes();
        // What is larger than a share takes all of it.
        let missing = bytes.min(USER_BYTES).saturating_sub(held) / UNIT_BYTES;
        if missing == 0 {
            return Ok(());
        }
        let taken = self.memory.take(&self.of_user, missing as u32).await.ok_or_else(full)?;
        match &mut self.held.lock().units {
            Some(units) => {
                units.of_user.merge(taken.of_user);
                units.of_all.merge(taken.of_all);
            }
            units @ None => *units = Some(taken),
        }
        if held < LONG_WORK_BYTES && self.works_long() {
            // Start a new step, which [`Share::work`] treats as a long one.
            yield_now().await;
        }
        Ok(())
    }

    /// The same for a request that cannot be refused any more, and waits for as long as it must.
    pub async fn cover_later(&self, bytes: usize) {
        while self.cover(bytes).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Waits for the user's turn to list at an old revision, whose size is not known in advance.
    ///
    /// It must not take the user's whole share instead: requests that hold a part and need more would
    /// queue behind it, and neither could go on.
    pub(crate) async fn history_turn(&self) -> Result<SemaphorePermit<'_>, Status> {
        let turn = tokio::time::timeout(WAIT, self.of_user.history.acquire()).await;
        let turn = turn.map_err(|_| full())?.map_err(Status::internal)?;
        self.cover(USER_BYTES / 3).await?;
        Ok(turn)
    }

    /// The share of the events of a watch: it has no slot, and holds no memory yet.
    pub fn of_events(&self) -> Self {
        Self { held: Arc::default(), ..self.clone() }
    }

    /// What a watch holds until it ends: one of the user's watches, and memory for its selectors.
    ///
    /// # Errors
    /// 429 if the user has too many watches, or no memory becomes free for a while.
    pub async fn of_watch(&self, bytes: usize) -> Result<Self, Status> {
        let share = self.of_events();
        let slot =
            self.of_user.watches.clone().try_acquire_owned().map_err(|_| watched_enough())?;
        share.held.lock().slot = Some(slot);
        share.cover(bytes).await?;
        Ok(share)
    }

    /// Gives back the memory that the request holds.
    pub fn release(&self) {
        self.held.lock().units.take();
    }

    /// The bytes of a response, which keep what the request holds until they have been sent.
    pub fn until_sent(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Sent { bytes, _by: self })
    }
}

/// See [`Memory::spare`].
pub struct Spare {
    _permit: OwnedSemaphorePermit,
    _of_user: Arc<OfUser>,
}

impl Spare {
    /// Keeps the memory until the bytes have been sent.
    pub fn until_sent(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Sent { bytes, _by: self })
    }
}

struct Sent<T> {
    bytes: Bytes,
    _by: T,
}

impl<T> AsRef<[u8]> for Sent<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The 429 error for an exhausted memory budget.
pub fn full() -> Status {
    Status::too_many_requests("too many large requests are in progress, please try again later", 1)
}

fn watched_enough() -> Status {
    Status::too_many_requests("you have too many watches, please end some and try again later", 10)
}

fn crowded() -> Status {
    Status::too_many_requests(
        "too many of your requests are in progress, please try again later",
        1,
    )
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::steps::{LONG_STEP, cpu_time};
    use super::*;

    fn user(name: &str) -> User {
        User::new(name, &[])
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_takes_no_more_than_their_part() {
        let memory = Arc::<Memory>::default();
        let of = |name: &str| memory.share(&user(name));
        let (first, second, small, other) = (of("alice"), of("alice"), of("alice"), of("bob"));
        first.cover(USER_BYTES).await.expect("nobody else is there");
        assert_eq!(
            second.cover(FREE_BYTES + UNIT_BYTES).await.expect_err("all is taken").code,
            429
        );
        small.cover(FREE_BYTES).await.expect("a small piece is free");
        other.cover(USER_BYTES).await.expect("another user has a part of their own");
        drop(first);
        second.cover(10 * USER_BYTES).await.expect("the largest request fits alone");
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_holds_its_share_until_it_is_sent() {
        let memory = Arc::<Memory>::default();
        let share = memory.share(&user("alice"));
        share.cover(1 << 20).await.expect("free");
        // Covered already.
        share.cover(1 << 20).await.expect("free");
        let answer = share.until_sent(Bytes::from_static(b"answer"));
        let left = || (TOTAL_BYTES / UNIT_BYTES - memory.all.available_permits()) * UNIT_BYTES;
        assert_eq!((&*answer, left()), (&b"answer"[..], 1 << 20));
        drop(answer);
        assert_eq!(left(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_has_so_many_slots() {
        let memory = Arc::<Memory>::default();
        let (alice, bob) = (user("alice"), user("bob"));
        let mut open = Vec::new();
        for _ in 0..USER_SLOTS {
            open.push(memory.enter(&alice).await.expect("a free slot"));
        }
        assert_eq!(memory.enter(&alice).await.err().expect("all are taken").code, 429);
        memory.enter(&bob).await.expect("another user has slots of their own");
        let response = open.pop().expect("there are many").until_sent(Bytes::from_static(b"ok"));
        assert_eq!(memory.enter(&alice).await.err().expect("it is not sent yet").code, 429);
        drop(response);
        memory.enter(&alice).await.expect("it has been sent");
    }

    /// Does a step that waits until another task has run on the one thread there is.
    async fn work_beside_others(share: Share) {
        let (began, begun) = tokio::sync::oneshot::channel();
        let (other, wait) = std::sync::mpsc::channel();
        let step = tokio::spawn(async move {
            let work = async move {
                began.send(()).expect("the test waits");
                wait.recv_timeout(Duration::from_secs(10))
            };
            share.work(pin!(work)).await
        });
        begun.await.expect("the step begins");
        tokio::spawn(async move { other.send(()) });
        step.await.expect("no panic").expect("the other task runs meanwhile");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_long_step_delays_no_other_task() {
        let memory = Arc::<Memory>::default();
        let large = memory.share(&User::new("alice", &[]));
        large.cover(LONG_WORK_BYTES).await.expect("free");
        work_beside_others(large).await;

        let small = memory.share(&User::new("bob", &[]));
        // The first step only raises a suspicion, which a measured one confirms.
        for _ in 0..1000 {
            if small.works_long() {
                break;
            }
            let busy = async {
                let end = cpu_time() + 2 * LONG_STEP;
                while cpu_time() < end {}
            };
            small.work(pin!(busy)).await;
        }
        work_beside_others(small).await;
    }
}
