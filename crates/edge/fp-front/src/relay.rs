//! Accepts connections and forwards them to the live slot.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::copy::{CopyOutcome, copy_bidirectional};
use crate::limits::{self, Limits};
use crate::pipes::PipePool;
use crate::slots::SlotName;

/// The state and counters that all connections share.
pub struct Relay {
    /// Where new connections go.
    pub live: watch::Sender<Option<Arc<LiveSlot>>>,
    pub limits: Limits,
    pub n_accepted: AtomicU64,
    /// The number of connections that were reset because no slot was reachable.
    pub n_refused: AtomicU64,
    pub started: Instant,
    /// The last period of [`limits::REFUSAL_LOG_SECS`] in which a refusal was logged.
    logged_period: AtomicU64,
    /// Notifies the slot owner when the live slot refuses a connection. `None` if failover is
    /// disabled.
    slot_down_tx: Option<mpsc::Sender<SlotName>>,
    all: Arc<ConnectionTracker>,
    /// Each open connection holds one permit, and so does the pending `accept`.
    permits: Arc<Semaphore>,
    pipes: Arc<PipePool>,
}

/// The slot that new connections are forwarded to.
pub struct LiveSlot {
    pub slot: SlotName,
    pub address: SocketAddr,
    pub tracker: Arc<ConnectionTracker>,
}

/// Counts a slot's open connections and signals them to close or reset.
#[derive(Default)]
pub struct ConnectionTracker {
    n_open: AtomicU32,
    reset: watch::Sender<()>,
    close: watch::Sender<()>,
}

impl Relay {
    pub fn new(limits: Limits, slot_down_tx: Option<mpsc::Sender<SlotName>>) -> Arc<Self> {
        Arc::new(Self {
            live: watch::Sender::new(None),
            limits,
            n_accepted: AtomicU64::new(0),
            n_refused: AtomicU64::new(0),
            started: Instant::now(),
            logged_period: AtomicU64::new(0),
            slot_down_tx,
            all: Arc::default(),
            permits: Arc::new(Semaphore::new(limits.connections as usize)),
            pipes: PipePool::new(limits.pipes),
        })
    }

    pub fn n_open(&self) -> u32 {
        self.all.n_open()
    }

    /// Waits until all connections have closed. The accept loop must already be stopped.
    pub async fn drained(&self) {
        // The semaphore is never closed.
        let _ = self.permits.acquire_many(self.limits.connections).await;
    }

    /// Accepts connections until `stop` is set. At the connection limit, new connections wait in
    /// the kernel's accept queue.
    pub async fn accept(self: Arc<Self>, listener: TcpListener, mut stop: watch::Receiver<bool>) {
        loop {
            let accepted = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                accepted = self.accept_next(&listener) => accepted,
            };
            match accepted {
                // The task holds a permit, so `drained` can wait for it without a join handle.
                Some((client, permit)) => drop(tokio::spawn(self.clone().forward(client, permit))),
                None => tokio::time::sleep(limits::ACCEPT_RETRY_DELAY).await,
            }
        }
    }

    /// Accepts the next connection. Returns `None` if `accept` fails, for example when descriptors
    /// or memory run out.
    async fn accept_next(
        &self,
        listener: &TcpListener,
    ) -> Option<(TcpStream, OwnedSemaphorePermit)> {
        let permit = self.permits.clone().acquire_owned().await.ok()?;
        loop {
            match listener.accept().await {
                Ok((client, _)) => return Some((client, permit)),
                // The client disconnected while it was in the accept queue.
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    return None;
                }
            }
        }
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream, _permit: OwnedSemaphorePermit) {
        self.n_accepted.fetch_add(1, Ordering::Relaxed);
        let _tracked = TrackedConnection::new(&self.all);
        let Some((mut server, tracked)) = self.connect().await else {
            self.count_refusal();
            reset_on_close(&client);
            return;
        };
        let mut reset = tracked.0.reset.subscribe();
        let mut close = tracked.0.close.subscribe();
        let end = tokio::select! {
            end = copy_bidirectional(&mut client, &mut server, &self.pipes, close.changed()) => end,
            _ = reset.changed() => CopyOutcome::Failed,
        };
        if end == CopyOutcome::Failed {
            reset_on_close(&client);
            reset_on_close(&server);
        }
        // Close the sockets before decrementing the count.
        drop((client, server));
        drop(tracked);
    }

    /// Connects to the live slot. Starts over if another slot becomes live in the meantime.
    async fn connect(&self) -> Option<(TcpStream, TrackedConnection)> {
        let mut live = self.live.subscribe();
        for _ in 0..limits::CONNECT_TRIES {
            let target = live.borrow_and_update().clone()?;
            let tracked = TrackedConnection::new(&target.tracker);
            let dialled = tokio::select! {
                biased;
                dialled = timeout(limits::CONNECT_TIMEOUT, dial(target.address)) => dialled,
                _ = live.changed() => continue,
            };
            match dialled {
                Ok(Ok(server)) => return Some((server, tracked)),
                Ok(Err(error)) => {
                    tracing::debug!(slot = %target.slot, %error, "cannot connect to the slot");
                    if error.kind() == io::ErrorKind::ConnectionRefused {
                        drop(tracked);
                        self.wait_for_failover(&target.slot, &live).await;
                    }
                }
                Err(_) => tracing::debug!(slot = %target.slot, "timed out connecting to the slot"),
            }
            if !live.has_changed().unwrap_or(false) {
                break;
            }
        }
        None
    }

    fn count_refusal(&self) {
        let refused = self.n_refused.fetch_add(1, Ordering::Relaxed) + 1;
        let period = 1 + self.started.elapsed().as_secs() / limits::REFUSAL_LOG_SECS;
        if self.logged_period.fetch_max(period, Ordering::Relaxed) >= period {
            return;
        }
        let reason = match &*self.live.borrow() {
            Some(live) => format!("slot {} is unreachable at {}", live.slot, live.address),
            None => "no slot is live".to_owned(),
        };
        tracing::warn!(
            refused,
            "refusing connections: {reason}; run `ferroplane roll` to start a new slot"
        );
    }

    /// Reports that the live slot is down, and waits briefly for a failover.
    async fn wait_for_failover(
        &self,
        dead: &SlotName,
        live: &watch::Receiver<Option<Arc<LiveSlot>>>,
    ) {
        let Some(slot_down_tx) = &self.slot_down_tx else { return };
        // If the channel is full, another connection has already reported it.
        let _ = slot_down_tx.try_send(dead.clone());
        let _ = timeout(limits::FAIL_OVER_WAIT, live.clone().changed()).await;
    }
}

impl ConnectionTracker {
    pub fn n_open(&self) -> u32 {
        self.n_open.load(Ordering::Relaxed)
    }

    /// Closes each connection that is open now, at its next pause between requests.
    pub fn close(&self) {
        self.close.send_replace(());
    }

    /// Resets the currently open connections. Later connections are not affected.
    pub fn reset(&self) {
        self.reset.send_replace(());
    }
}

/// Counts a connection as open until it is dropped.
struct TrackedConnection(Arc<ConnectionTracker>);

impl TrackedConnection {
    fn new(tracker: &Arc<ConnectionTracker>) -> Self {
        tracker.n_open.fetch_add(1, Ordering::Relaxed);
        Self(tracker.clone())
    }
}

impl Drop for TrackedConnection {
    fn drop(&mut self) {
        self.0.n_open.fetch_sub(1, Ordering::Relaxed);
    }
}

pub async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let server = TcpStream::connect(address).await?;
    // If nothing listens on a port in the ephemeral range, the kernel may pick the same port as the
    // source port. The socket is then connected to itself.
    if server.local_addr()? == server.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    sockopt::set_tcp_nodelay(&server, true)?;
    keep_alive(&server)?;
    Ok(server)
}

/// Sets the socket options that accepted sockets inherit from the listener.
pub fn prepare_listener(listener: impl AsFd + Copy) -> io::Result<()> {
    sockopt::set_tcp_nodelay(listener, true)?;
    sockopt::set_tcp_user_timeout(listener, limits::UNREAD_MILLIS_MAX)?;
    keep_alive(listener)
}

fn keep_alive(socket: impl AsFd + Copy) -> io::Result<()> {
    sockopt::set_tcp_keepidle(socket, limits::KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, limits::KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(socket, limits::KEEPALIVE_PROBES)?;
    Ok(sockopt::set_socket_keepalive(socket, true)?)
}

/// Makes closing the socket discard unsent data and send RST instead of FIN.
fn reset_on_close(socket: &TcpStream) {
    // This can only fail if the descriptor is not a socket.
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}
