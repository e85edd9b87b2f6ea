//! The task that owns the slot table. Only this task changes the table, the slot file and the live
//! slot, and it handles one command at a time. It also shuts the front down.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

use crate::control::server::{Command, SocketOffer};
use crate::control::{
    ConnectionStats, ControlError, ErrorCode, FrontStatus, Request, SlotSpec, SlotStatus,
};
use crate::relay::{ConnectionTracker, LiveSlot, Relay, dial};
use crate::slots::{Slot, SlotName, SlotTable};
use crate::takeover::Sockets;
use crate::{limits, slot_file, state_dir};

/// The connection tracker of each slot.
pub type Trackers = BTreeMap<SlotName, Arc<ConnectionTracker>>;

/// The state and resources of a running front.
pub struct FrontState {
    pub dir: PathBuf,
    pub table: SlotTable,
    pub trackers: Trackers,
    pub relay: Arc<Relay>,
    pub sockets: Sockets,
    pub listen: SocketAddr,
    pub requested_connections: u32,
    /// Receives the name of the live slot when it refuses a connection. `None` if automatic
    /// failover is disabled.
    pub slot_down_rx: Option<mpsc::Receiver<SlotName>>,
    pub drain: Duration,
    /// The accept loops for the public and control sockets. They exit when `halt` is set.
    pub tasks: [JoinHandle<()>; 2],
    pub halt: watch::Sender<bool>,
}

pub struct SlotOwner {
    state: FrontState,
    /// The draining slots, each with an optional deadline for resetting its remaining connections.
    drains: BTreeMap<SlotName, Option<Instant>>,
}

/// Routes new connections to the live slot of the table loaded at startup.
pub fn publish_initial(relay: &Relay, table: &SlotTable) -> Trackers {
    let mut trackers = Trackers::new();
    publish(relay, table, &mut trackers);
    trackers
}

fn publish(relay: &Relay, table: &SlotTable, trackers: &mut Trackers) {
    for slot in table.slots().keys() {
        trackers.entry(slot.clone()).or_default();
    }
    let target = table.active().and_then(|slot| {
        let address = table.slots().get(slot)?.address;
        Some((slot, address, trackers.get(slot)?.clone()))
    });
    relay.live.send_if_modified(|live| {
        let same = match (&target, live.as_ref()) {
            (Some((slot, address, _)), Some(current)) => {
                current.slot == **slot && current.address == *address
            }
            (None, None) => true,
            _ => false,
        };
        if !same {
            *live = target.map(|(slot, address, tracker)| {
                Arc::new(LiveSlot { slot: slot.clone(), address, tracker })
            });
        }
        !same
    });
}

impl SlotOwner {
    pub fn new(state: FrontState) -> Self {
        Self { state, drains: BTreeMap::new() }
    }

    /// Handles commands until the front is stopped or has handed over, then shuts it down.
    pub async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        mut stop: watch::Receiver<bool>,
    ) -> ExitReason {
        let reason = loop {
            let next_deadline = self.drains.values().flatten().min().copied();
            let slot_down = async {
                match &mut self.state.slot_down_rx {
                    Some(slot_down_rx) => slot_down_rx.recv().await,
                    None => None,
                }
            };
            let command = tokio::select! {
                biased;
                // If the handle was dropped, this branch is disabled and the front keeps serving.
                Ok(_) = stop.wait_for(|stop| *stop) => break ExitReason::Stopped,
                () = sleep_until(next_deadline.unwrap_or_else(Instant::now)), if next_deadline.is_some() => {
                    self.reset_expired_drains();
                    continue;
                }
                Some(command) = commands.recv() => command,
                Some(slot) = slot_down => Command::SlotDown { slot },
                else => break ExitReason::Stopped,
            };
            match command {
                Command::Apply { request, reply } => {
                    let outcome = self.apply(request).await;
                    // The change stays in effect even if the client has disconnected.
                    let _ = reply.send(outcome.map(|()| self.status()));
                }
                Command::SlotDown { slot } => self.fail_over(&slot).await,
                Command::Take { reply } => {
                    if self.hand_over(reply).await {
                        break ExitReason::HandedOver;
                    }
                }
            }
        };
        // This makes pending requests fail with "the front is shutting down".
        drop(commands);
        self.shut_down(reason).await
    }

    async fn apply(&mut self, request: Request) -> Result<(), ControlError> {
        match request {
            Request::Status {} => Ok(()),
            // The control server sends this request as `Command::Take` instead.
            Request::Take {} => {
                Err(ControlError::new(ErrorCode::Malformed, "unexpected take request"))
            }
            Request::Set(SlotSpec { slot, address, kind, binary, store, invocation_id }) => {
                if address == self.state.listen {
                    // The front would connect to itself in a loop until it reached the connection
                    // limit.
                    let message = format!("{address} is the front's own address");
                    return Err(ControlError::new(ErrorCode::Invalid, message));
                }
                let spec = Slot { kind, address, binary, store, invocation_id };
                self.commit_table(self.state.table.with_slot(&slot, spec)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Flip { slot } => {
                self.commit_table(self.state.table.with_active(&slot)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Standby { slot } => {
                self.commit_table(self.state.table.with_standby(&slot)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Close { slot } => {
                self.commit_table(self.state.table.without_standby(&slot)?).await?;
                self.state.trackers.get(&slot).into_iter().for_each(|tracker| tracker.close());
                Ok(())
            }
            Request::Drain { slot, deadline_secs } => {
                self.commit_table(self.state.table.without_standby(&slot)?).await?;
                let deadline = deadline_secs.map(|secs| {
                    let wait = Duration::from_secs(secs.into()).min(limits::DRAIN_DEADLINE_MAX);
                    Instant::now() + wait
                });
                self.drains.insert(slot, deadline);
                Ok(())
            }
        }
    }

    /// Replaces the slot table. The file is written before routing changes, so even after a crash,
    /// no connection has gone to a slot that the file never recorded as live.
    async fn commit_table(&mut self, table: SlotTable) -> Result<(), ControlError> {
        if table == self.state.table {
            return Ok(());
        }
        let dir = self.state.dir.clone();
        let (written, table) = tokio::task::spawn_blocking(move || {
            let written = slot_file::write(&dir, &table);
            (written, table)
        })
        .await
        .map_err(|e| ControlError::new(ErrorCode::SlotFile, e.to_string()))?;
        if let Err(error) = written {
            let cause = std::error::Error::source(&error).map(|e| format!(": {e}"));
            tracing::error!(%error, cause, "cannot write the slot file; the slots are unchanged");
            let message = format!("{error}{}", cause.unwrap_or_default());
            return Err(ControlError::new(ErrorCode::SlotFile, message));
        }
        let before = self.state.table.active().cloned();
        self.state.table = table;
        publish(&self.state.relay, &self.state.table, &mut self.state.trackers);
        if before.as_ref() != self.state.table.active() {
            let live = self.state.table.active().map_or("none", SlotName::as_str);
            tracing::info!(live, generation = self.state.table.generation(), "flipped");
        }
        Ok(())
    }

    /// Makes the standby live in place of `dead`, provided that the standby accepts connections.
    async fn fail_over(&mut self, dead: &SlotName) {
        let Some((standby, address)) = self.state.table.failover_for(dead) else { return };
        let standby = standby.clone();
        if !matches!(timeout(limits::FAIL_OVER_TIMEOUT, dial(address)).await, Ok(Ok(_))) {
            tracing::debug!(%dead, %standby, "neither the live slot nor the standby accepts connections");
            return;
        }
        let changed = match self.state.table.with_active(&standby) {
            Ok(table) => self.commit_table(table).await.map_err(|failure| failure.message),
            Err(rejection) => Err(rejection.to_string()),
        };
        match changed {
            Ok(()) => {
                tracing::warn!(%dead, live = %standby, "the live slot refused a connection; failed over to the standby")
            }
            Err(error) => tracing::error!(%dead, %standby, error, "failover failed"),
        }
    }

    fn reset_expired_drains(&mut self) {
        let now = Instant::now();
        for (slot, deadline) in &mut self.drains {
            if deadline.is_some_and(|at| at <= now) {
                *deadline = None;
                if let Some(tracker) = self.state.trackers.get(slot) {
                    tracing::info!(%slot, open = tracker.n_open(), "drain deadline reached; resetting the slot's remaining connections");
                    tracker.reset();
                }
            }
        }
    }

    fn status(&self) -> FrontStatus {
        let FrontState { table, relay, .. } = &self.state;
        let slots = table.slots().iter().map(|(name, slot)| {
            let status = SlotStatus {
                address: slot.address,
                kind: slot.kind,
                binary: slot.binary.clone(),
                store: slot.store.clone(),
                invocation_id: slot.invocation_id.clone(),
                open: self.state.trackers.get(name).map_or(0, |tracker| tracker.n_open()),
                draining: self.drains.contains_key(name),
                deadline_seconds: self
                    .drains
                    .get(name)
                    .copied()
                    .flatten()
                    .map(|at| at.saturating_duration_since(Instant::now()).as_secs()),
            };
            (name.clone(), status)
        });
        FrontStatus {
            listen: self.state.listen,
            live: table.active().cloned(),
            standby: table.standby().cloned(),
            fail_over: self.state.slot_down_rx.is_some(),
            generation: table.generation(),
            uptime_seconds: relay.started.elapsed().as_secs(),
            connections: ConnectionStats {
                open: relay.n_open(),
                limit: relay.limits.connections,
                wanted: self.state.requested_connections,
                file_descriptors: relay.limits.descriptors,
                accepted: relay.n_accepted.load(Ordering::Relaxed),
                refused: relay.n_refused.load(Ordering::Relaxed),
            },
            slots: slots.collect(),
        }
    }

    /// Offers the sockets to a new front. Returns true once the new front is serving and this one
    /// has stopped accepting.
    async fn hand_over(&mut self, reply: oneshot::Sender<SocketOffer>) -> bool {
        let sockets = match self.state.sockets.try_clone() {
            Ok(sockets) => sockets,
            Err(error) => {
                tracing::warn!(%error, "cannot duplicate the sockets for a new front");
                return false;
            }
        };
        let (taken, was_taken) = oneshot::channel();
        let (stopped, is_stopped) = oneshot::channel();
        let offer = SocketOffer { sockets, status: self.status(), taken, stopped: is_stopped };
        // The control server enforces a timeout on the handover, which bounds this wait.
        if reply.send(offer).is_err() || was_taken.await.is_err() {
            return false;
        }
        self.stop_accepting().await;
        let open = self.state.relay.n_open();
        tracing::info!(open, "another front has taken over");
        let _ = stopped.send(());
        true
    }

    /// Stops the accept loops and waits for them to exit.
    async fn stop_accepting(&mut self) {
        self.state.halt.send_replace(true);
        for task in &mut self.state.tasks {
            if !task.is_finished()
                && let Err(error) = task.await
            {
                tracing::error!(%error, "an accept task failed");
            }
        }
    }

    /// Closes the sockets so that a new front can bind them, then drains the open connections.
    async fn shut_down(mut self, reason: ExitReason) -> ExitReason {
        self.stop_accepting().await;
        if reason == ExitReason::Stopped {
            // The file may already have been removed.
            let _ = std::fs::remove_file(state_dir::socket_path(&self.state.dir));
        }
        let FrontState { sockets, relay, trackers, drain, .. } = self.state;
        drop(sockets);
        if timeout(drain, relay.drained()).await.is_err() {
            tracing::info!(open = relay.n_open(), "resetting the remaining connections");
            trackers.values().for_each(|tracker| tracker.reset());
            let _ = timeout(limits::RESET_TIMEOUT, relay.drained()).await;
        }
        reason
    }
}

/// The reason a front exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The caller stopped it.
    Stopped,
    /// Another front took over its sockets.
    HandedOver,
}
