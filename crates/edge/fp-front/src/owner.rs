//! The task that owns the slots: it alone changes the table, its file and what is live, one command
//! after the other, and it ends the front.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

use crate::control::server::{Command, Offer};
use crate::control::{Code, Connections, Fault, Request, SlotFacts, SlotStatus, Status};
use crate::relay::{Gauge, Relay, Target, dial};
use crate::slots::{Slot, SlotName, SlotTable};
use crate::takeover::Sockets;
use crate::{folder, limits, slot_file};

/// The connections of each slot.
pub type Gauges = BTreeMap<SlotName, Arc<Gauge>>;

/// What a front is made of once it accepts.
pub struct Parts {
    pub folder: PathBuf,
    pub table: SlotTable,
    pub gauges: Gauges,
    pub relay: Arc<Relay>,
    pub sockets: Sockets,
    pub listen: SocketAddr,
    pub connections_wanted: u32,
    /// Slots that were live and refused a connection; `None` where the standby waits to be asked
    /// for.
    pub alarms: Option<mpsc::Receiver<SlotName>>,
    pub drain: Duration,
    /// Those that accept connections and controllers; they end when `halt` says so.
    pub tasks: [JoinHandle<()>; 2],
    pub halt: watch::Sender<bool>,
}

pub struct Owner {
    parts: Parts,
    /// Slots that are drained, and when what is left of their connections is reset.
    drains: BTreeMap<SlotName, Option<Instant>>,
}

/// Sends new connections where a table that was read says.
pub fn publish_first(relay: &Relay, table: &SlotTable) -> Gauges {
    let mut gauges = Gauges::new();
    publish(relay, table, &mut gauges);
    gauges
}

fn publish(relay: &Relay, table: &SlotTable, gauges: &mut Gauges) {
    for slot in table.slots().keys() {
        gauges.entry(slot.clone()).or_default();
    }
    let target = table.active().and_then(|slot| {
        let address = table.slots().get(slot)?.address;
        Some((slot, address, gauges.get(slot)?.clone()))
    });
    relay.live.send_if_modified(|live| {
        let same = match (&target, live.as_ref()) {
            (Some((slot, address, _)), Some(at)) => at.slot == **slot && at.address == *address,
            (None, None) => true,
            _ => false,
        };
        if !same {
            *live = target.map(|(slot, address, gauge)| {
                Arc::new(Target { slot: slot.clone(), address, gauge })
            });
        }
        !same
    });
}

impl Owner {
    pub fn new(parts: Parts) -> Self {
        Self { parts, drains: BTreeMap::new() }
    }

    /// Serves commands until it is stopped or has handed over, then ends the front.
    pub async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        mut stop: watch::Receiver<bool>,
    ) -> Ended {
        let ended = loop {
            let due = self.drains.values().flatten().min().copied();
            let alarm = async {
                match &mut self.parts.alarms {
                    Some(alarms) => alarms.recv().await,
                    None => None,
                }
            };
            let command = tokio::select! {
                biased;
                // Without anybody left who could stop it, a front serves on.
                Ok(_) = stop.wait_for(|stop| *stop) => break Ended::Stopped,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.reset_due();
                    continue;
                }
                Some(command) = commands.recv() => command,
                Some(slot) = alarm => Command::Dead { slot },
                else => break Ended::Stopped,
            };
            match command {
                Command::Do { request, reply } => {
                    let outcome = self.apply(request).await;
                    // A controller that went away does not take back what it asked for.
                    let _ = reply.send(outcome.map(|()| self.status()));
                }
                Command::Dead { slot } => self.fail_over(&slot).await,
                Command::Take { reply } => {
                    if self.hand_over(reply).await {
                        break Ended::HandedOver;
                    }
                }
            }
        };
        // Reply to pending requests that this front has shut down.
        drop(commands);
        self.end(ended).await
    }

    async fn apply(&mut self, request: Request) -> Result<(), Fault> {
        match request {
            Request::Status {} => Ok(()),
            // A front comes to this only by `Command::Take`.
            Request::Take {} => Err(Fault::new(Code::Malformed, "take is no change")),
            Request::Set(SlotFacts { slot, address, kind, binary, store, invocation_id }) => {
                if address == self.parts.listen {
                    // Every connection would come back as a new one, until there are no more.
                    let message = format!("{address} is the front's own address");
                    return Err(Fault::new(Code::Invalid, message));
                }
                let facts = Slot { kind, address, binary, store, invocation_id };
                self.change(self.parts.table.with_slot(&slot, facts)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Flip { slot } => {
                self.change(self.parts.table.with_active(&slot)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Standby { slot } => {
                self.change(self.parts.table.with_standby(&slot)?).await?;
                self.drains.remove(&slot);
                Ok(())
            }
            Request::Close { slot } => {
                self.change(self.parts.table.without_standby(&slot)?).await?;
                self.parts.gauges.get(&slot).into_iter().for_each(|gauge| gauge.close());
                Ok(())
            }
            Request::Drain { slot, deadline_secs } => {
                self.change(self.parts.table.without_standby(&slot)?).await?;
                let deadline = deadline_secs.map(|secs| {
                    let wait = Duration::from_secs(secs.into()).min(limits::DRAIN_DEADLINE_MAX);
                    Instant::now() + wait
                });
                self.drains.insert(slot, deadline);
                Ok(())
            }
        }
    }

    /// The file first: after a crash at any point new connections go where the file says, and no
    /// connection has gone where it does not.
    async fn change(&mut self, table: SlotTable) -> Result<(), Fault> {
        if table == self.parts.table {
            return Ok(());
        }
        let folder = self.parts.folder.clone();
        let (written, table) = tokio::task::spawn_blocking(move || {
            let written = slot_file::write(&folder, &table);
            (written, table)
        })
        .await
        .map_err(|e| Fault::new(Code::SlotFile, e.to_string()))?;
        if let Err(error) = written {
            let cause = std::error::Error::source(&error).map(|e| format!(": {e}"));
            tracing::error!(%error, cause, "the slots stay as they are");
            let message = format!("{error}{}", cause.unwrap_or_default());
            return Err(Fault::new(Code::SlotFile, message));
        }
        let before = self.parts.table.active().cloned();
        self.parts.table = table;
        publish(&self.parts.relay, &self.parts.table, &mut self.parts.gauges);
        if before.as_ref() != self.parts.table.active() {
            let live = self.parts.table.active().map_or("none", SlotName::as_str);
            tracing::info!(live, generation = self.parts.table.generation(), "flipped");
        }
        Ok(())
    }

    /// Makes the standby live in place of a slot that refuses connections, if it accepts them.
    async fn fail_over(&mut self, dead: &SlotName) {
        let Some((standby, address)) = self.parts.table.instead_of(dead) else { return };
        let standby = standby.clone();
        if !matches!(timeout(limits::FAIL_OVER_TIMEOUT, dial(address)).await, Ok(Ok(_))) {
            tracing::debug!(%dead, %standby, "the live slot refuses, and so does the standby");
            return;
        }
        let changed = match self.parts.table.with_active(&standby) {
            Ok(table) => self.change(table).await.map_err(|fault| fault.message),
            Err(refused) => Err(refused.to_string()),
        };
        match changed {
            Ok(()) => tracing::warn!(%dead, live = %standby, "the live slot refused: failed over"),
            Err(error) => tracing::error!(%dead, %standby, error, "fail over"),
        }
    }

    fn reset_due(&mut self) {
        let now = Instant::now();
        for (slot, deadline) in &mut self.drains {
            if deadline.is_some_and(|at| at <= now) {
                *deadline = None;
                if let Some(gauge) = self.parts.gauges.get(slot) {
                    tracing::info!(%slot, open = gauge.n_open(), "reset what is left of a slot");
                    gauge.reset();
                }
            }
        }
    }

    fn status(&self) -> Status {
        let Parts { table, relay, .. } = &self.parts;
        let slots = table.slots().iter().map(|(name, slot)| {
            let status = SlotStatus {
                address: slot.address,
                kind: slot.kind,
                binary: slot.binary.clone(),
                store: slot.store.clone(),
                invocation_id: slot.invocation_id.clone(),
                open: self.parts.gauges.get(name).map_or(0, |gauge| gauge.n_open()),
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
        Status {
            listen: self.parts.listen,
            live: table.active().cloned(),
            standby: table.standby().cloned(),
            fail_over: self.parts.alarms.is_some(),
            generation: table.generation(),
            uptime_seconds: relay.started.elapsed().as_secs(),
            connections: Connections {
                open: relay.n_open(),
                limit: relay.limits.connections,
                wanted: self.parts.connections_wanted,
                file_descriptors: relay.limits.descriptors,
                accepted: relay.n_accepted.load(Ordering::Relaxed),
                refused: relay.n_refused.load(Ordering::Relaxed),
            },
            slots: slots.collect(),
        }
    }

    /// Gives the sockets to a new front; true when that serves and this one accepts no more.
    async fn hand_over(&mut self, reply: oneshot::Sender<Offer>) -> bool {
        let sockets = match self.parts.sockets.try_clone() {
            Ok(sockets) => sockets,
            Err(error) => {
                tracing::warn!(%error, "copy the sockets for a new front");
                return false;
            }
        };
        let (taken, was_taken) = oneshot::channel();
        let (stopped, is_stopped) = oneshot::channel();
        let offer = Offer { sockets, status: self.status(), taken, stopped: is_stopped };
        // The wait is limited by the one who speaks with the new front.
        if reply.send(offer).is_err() || was_taken.await.is_err() {
            return false;
        }
        self.halt().await;
        let open = self.parts.relay.n_open();
        tracing::info!(open, "another front has taken over");
        let _ = stopped.send(());
        true
    }

    /// Ends the tasks that accept.
    async fn halt(&mut self) {
        self.parts.halt.send_replace(true);
        for task in &mut self.parts.tasks {
            if !task.is_finished()
                && let Err(error) = task.await
            {
                tracing::error!(%error, "a task of the front ended badly");
            }
        }
    }

    /// Closes the sockets, so that a new front can have them, and waits for the connections.
    async fn end(mut self, ended: Ended) -> Ended {
        self.halt().await;
        if ended == Ended::Stopped {
            // Somebody may have removed it already.
            let _ = std::fs::remove_file(folder::socket_path(&self.parts.folder));
        }
        let Parts { sockets, relay, gauges, drain, .. } = self.parts;
        drop(sockets);
        if timeout(drain, relay.drained()).await.is_err() {
            tracing::info!(open = relay.n_open(), "reset the connections that are left");
            gauges.values().for_each(|gauge| gauge.reset());
            let _ = timeout(limits::RESET_TIMEOUT, relay.drained()).await;
        }
        ended
    }
}

/// Why a front has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It was told to.
    Stopped,
    /// Another front has its sockets.
    HandedOver,
}
