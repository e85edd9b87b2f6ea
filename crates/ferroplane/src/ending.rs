//! The end of a server, from SIGTERM on, so that a client which can go elsewhere notices nothing.
//!
//! The order is kube-apiserver's (`server/genericapiserver.go`). Ours are two things: a leader
//! stops at the beginning, and idle HTTP/1 connections may be left to their clients to close.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_audit::Auditor;
use fp_http::Server;
use fp_net::Serving;
use fp_store::Store;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::leading::Leading;
use crate::options::shutdown::Ending;

/// With `--shutdown-send-retry-after`, how long connections have at the end, when nothing is in
/// flight any more.
const LAST: Duration = Duration::from_secs(2);

/// How long the store may take to close when the process ends because something is broken.
const CLOSE_MAX: Duration = Duration::from_secs(5);

const AUDIT_FLUSH_MAX: Duration = Duration::from_secs(10);

/// How long the controllers may take to finish what they are doing.
const CONTROLLERS_END_MAX: Duration = Duration::from_secs(30);

/// What runs, in the order in which it ends.
pub struct Running {
    pub serving: Serving,
    pub server: Arc<Server>,
    pub leading: Leading,
    pub pump: JoinHandle<()>,
    pub store: Arc<dyn Store>,
    pub auditor: Option<Arc<Auditor>>,
    pub usage_log: JoinHandle<()>,
}

impl Running {
    /// Waits until a part has ended without which nothing else can work, and says which and why.
    pub async fn broken(&mut self) -> String {
        tokio::select! {
            why = self.store.ended() => format!("the store has ended: {why}"),
            _ = &mut self.pump => "the task that follows the store has ended".into(),
            () = self.serving.ended() => "the listener has ended".into(),
            () = self.leading.ended() => "the controllers have ended".into(),
        }
    }

    /// The end of a server of which a part is broken: whoever started the process starts it again,
    /// and clients are served sooner than if they were told to leave first.
    pub async fn give_up(self, why: String) -> anyhow::Error {
        let _ = timeout(CLOSE_MAX, self.store.close()).await;
        flush(self.auditor).await;
        anyhow::Error::msg(why)
    }

    /// Not ready, then no new requests, then what runs, last the store.
    pub async fn end(mut self, ending: Ending) {
        info!("shutting down");
        self.server.begin_drain();
        stop_leading(self.leading, ending.delay).await;
        if ending.send_retry_after {
            self.server.refuse_requests();
            self.server.end_watches(ending.watch_grace);
            let _ = timeout(ending.in_flight_max(), self.server.quiet()).await;
        }
        self.serving.leave(ending.idle_connections).await;
        self.server.end_watches(ending.watch_grace);
        let most = match ending.send_retry_after {
            true => LAST,
            false => ending.in_flight_max(),
        };
        let cut = self.serving.drain(most + ending.idle_connections).await;
        if cut.n_cut > 0 {
            warn!(connections = cut.n_cut as u64, "connections were cut");
        }
        self.pump.abort();
        self.store.close().await;
        self.usage_log.abort();
        flush(self.auditor).await;
        info!("stopped");
    }
}

async fn flush(auditor: Option<Arc<Auditor>>) {
    if let Some(auditor) = auditor
        && timeout(AUDIT_FLUSH_MAX, auditor.flush()).await.is_err()
    {
        warn!("the last audit events could not be delivered");
    }
}

/// Waits for the delay, and ends the controllers.
///
/// Where servers stand for leader, another waits already: it leads from the moment this one gives
/// the lease back, so that is done at once, and not after the delay in which requests are still
/// served. Without an election nobody takes over, and the controllers work as long as there are
/// requests.
async fn stop_leading(leading: Leading, delay: Duration) {
    let is_elected = leading.is_elected();
    let stop = async {
        if timeout(CONTROLLERS_END_MAX, leading.stop()).await.is_err() {
            warn!("the controllers do not end");
        }
    };
    if is_elected {
        tokio::join!(stop, sleep(delay));
    } else {
        sleep(delay).await;
        stop.await;
    }
}

/// One message, at the first SIGTERM or SIGINT; the second one ends the process at once.
pub fn stop_signals() -> Result<tokio::sync::mpsc::Receiver<()>> {
    let mut term = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let (send, receive) = tokio::sync::mpsc::channel(1);
    tokio::spawn(async move {
        let mut either = async || {
            tokio::select! {
                _ = term.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        either().await;
        let _ = send.try_send(());
        either().await;
        std::process::exit(1);
    });
    Ok(receive)
}
