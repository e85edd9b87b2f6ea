//! Accepting connections and carrying them to the live slot.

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

use crate::copy::{End, both_ways};
use crate::limits::{self, Limits};
use crate::pipes::Pipes;
use crate::slots::SlotName;

/// What connections share, and what is read of them.
pub struct Relay {
    /// Where new connections go.
    pub live: watch::Sender<Option<Arc<Target>>>,
    pub limits: Limits,
    pub n_accepted: AtomicU64,
    /// Connections that no slot took.
    pub n_refused: AtomicU64,
    pub started: Instant,
    /// The last period of [`limits::REFUSAL_LOG_SECS`] in which a refusal was logged.
    logged_period: AtomicU64,
    /// Who is told of a live slot that refuses, and may make another live.
    alarm: Option<mpsc::Sender<SlotName>>,
    all: Arc<Gauge>,
    /// One permit for each connection, and for the next one that is waited for.
    permits: Arc<Semaphore>,
    pipes: Arc<Pipes>,
}

/// An address of a slot.
pub struct Target {
    pub slot: SlotName,
    pub address: SocketAddr,
    pub gauge: Arc<Gauge>,
}

/// The connections of one slot.
#[derive(Default)]
pub struct Gauge {
    n_open: AtomicU32,
    reset: watch::Sender<()>,
    close: watch::Sender<()>,
}

impl Relay {
    pub fn new(limits: Limits, alarm: Option<mpsc::Sender<SlotName>>) -> Arc<Self> {
        Arc::new(Self {
            live: watch::Sender::new(None),
            limits,
            n_accepted: AtomicU64::new(0),
            n_refused: AtomicU64::new(0),
            started: Instant::now(),
            logged_period: AtomicU64::new(0),
            alarm,
            all: Arc::default(),
            permits: Arc::new(Semaphore::new(limits.connections as usize)),
            pipes: Pipes::new(limits.pipes),
        })
    }

    pub fn n_open(&self) -> u32 {
        self.all.n_open()
    }

    /// Waits until no connection is left. Nothing may accept any more.
    pub async fn drained(&self) {
        // The semaphore is never closed.
        let _ = self.permits.acquire_many(self.limits.connections).await;
    }

    /// Accepts until told to stop. Where the limit is reached new connections wait in the kernel's
    /// queue.
    pub async fn accept(self: Arc<Self>, listener: TcpListener, mut stop: watch::Receiver<bool>) {
        loop {
            let accepted = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                accepted = self.next(&listener) => accepted,
            };
            match accepted {
                // The permit counts the task: who waits for all permits has joined all tasks.
                Some((client, permit)) => drop(tokio::spawn(self.clone().carry(client, permit))),
                None => tokio::time::sleep(limits::ACCEPT_PAUSE).await,
            }
        }
    }

    /// A connection, or `None` where the kernel could not give one (no descriptor, no memory).
    async fn next(&self, listener: &TcpListener) -> Option<(TcpStream, OwnedSemaphorePermit)> {
        let permit = self.permits.clone().acquire_owned().await.ok()?;
        loop {
            match listener.accept().await {
                Ok((client, _)) => return Some((client, permit)),
                // The client went away while it waited.
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "accept a connection");
                    return None;
                }
            }
        }
    }

    async fn carry(self: Arc<Self>, mut client: TcpStream, _permit: OwnedSemaphorePermit) {
        self.n_accepted.fetch_add(1, Ordering::Relaxed);
        let _counted = Counted::new(&self.all);
        let Some((mut server, counted)) = self.connect().await else {
            self.count_refusal();
            reset_when_closed(&client);
            return;
        };
        let mut told = counted.0.reset.subscribe();
        let mut close = counted.0.close.subscribe();
        let end = tokio::select! {
            end = both_ways(&mut client, &mut server, &self.pipes, close.changed()) => end,
            _ = told.changed() => End::Died,
        };
        if end == End::Died {
            reset_when_closed(&client);
            reset_when_closed(&server);
        }
        // The sockets close before the connection counts as gone.
        drop((client, server));
        drop(counted);
    }

    /// A connection to the live slot; when another becomes live meanwhile, to that one.
    async fn connect(&self) -> Option<(TcpStream, Counted)> {
        let mut live = self.live.subscribe();
        for _ in 0..limits::CONNECT_TRIES {
            let target = live.borrow_and_update().clone()?;
            let counted = Counted::new(&target.gauge);
            let dialled = tokio::select! {
                biased;
                dialled = timeout(limits::CONNECT_TIMEOUT, dial(target.address)) => dialled,
                _ = live.changed() => continue,
            };
            match dialled {
                Ok(Ok(server)) => return Some((server, counted)),
                Ok(Err(error)) => {
                    tracing::debug!(slot = %target.slot, %error, "connect to a slot");
                    if error.kind() == io::ErrorKind::ConnectionRefused {
                        drop(counted);
                        self.await_other(&target.slot, &live).await;
                    }
                }
                Err(_) => tracing::debug!(slot = %target.slot, "a slot does not accept"),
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
        let why = match &*self.live.borrow() {
            Some(live) => format!("slot {} does not accept them at {}", live.slot, live.address),
            None => "no slot is live".to_owned(),
        };
        tracing::warn!(refused, "refusing connections: {why}; `ferroplane roll` starts a new slot");
    }

    /// Tells that a slot is dead, and waits for another to become live, not for long.
    async fn await_other(&self, dead: &SlotName, live: &watch::Receiver<Option<Arc<Target>>>) {
        let Some(alarm) = &self.alarm else { return };
        // Where there is no room, somebody has told already.
        let _ = alarm.try_send(dead.clone());
        let _ = timeout(limits::FAIL_OVER_WAIT, live.clone().changed()).await;
    }
}

impl Gauge {
    pub fn n_open(&self) -> u32 {
        self.n_open.load(Ordering::Relaxed)
    }

    /// Closes each connection that is open now, at its next pause between requests.
    pub fn close(&self) {
        self.close.send_replace(());
    }

    /// Resets the connections that are open now; later ones are not touched.
    pub fn reset(&self) {
        self.reset.send_replace(());
    }
}

/// A connection that its slot's gauge counts.
struct Counted(Arc<Gauge>);

impl Counted {
    fn new(gauge: &Arc<Gauge>) -> Self {
        gauge.n_open.fetch_add(1, Ordering::Relaxed);
        Self(gauge.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.n_open.fetch_sub(1, Ordering::Relaxed);
    }
}

pub async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let server = TcpStream::connect(address).await?;
    // A port of the ephemeral range that nobody listens on can be drawn as the source port too:
    // the socket is then connected to itself.
    if server.local_addr()? == server.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    sockopt::set_tcp_nodelay(&server, true)?;
    keep_alive(&server)?;
    Ok(server)
}

/// Accepted sockets inherit these from the listening one.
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

/// What is not yet sent is thrown away and the peer sees a reset, not an end.
fn reset_when_closed(socket: &TcpStream) {
    // It fails only on what is no socket.
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}
