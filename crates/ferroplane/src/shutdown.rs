//! Graceful shutdown after SIGTERM, designed so that clients that can switch to another server see
//! no errors.
//!
//! The sequence follows kube-apiserver (`server/genericapiserver.go`), with two differences: a
//! leader steps down at the start, and idle HTTP/1 connections can be left for their clients to
//! close.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_audit::Auditor;
use fp_http::Server;
use fp_net::ServerHandle;
use fp_store::Store;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::leadership::Leadership;
use crate::options::shutdown::ShutdownOptions;

/// With `--shutdown-send-retry-after`, the time that connections get to close after in-flight
/// requests have finished.
const FINAL_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for closing the store after a fatal error.
const CLOSE_MAX: Duration = Duration::from_secs(5);

const AUDIT_FLUSH_MAX: Duration = Duration::from_secs(10);

/// The timeout for running reconciles to finish.
const CONTROLLERS_STOP_MAX: Duration = Duration::from_secs(30);

/// The components of a running server that must be shut down.
pub struct RunningServer {
    pub serving: ServerHandle,
    pub server: Arc<Server>,
    pub leadership: Leadership,
    pub pump: JoinHandle<()>,
    pub store: Arc<dyn Store>,
    pub auditor: Option<Arc<Auditor>>,
    /// The periodic tasks: the usage log, and the reloading of keys.
    pub housekeeping: [JoinHandle<()>; 2],
}

impl RunningServer {
    /// Waits until an essential component stops, and returns a description of the failure.
    pub async fn wait_for_failure(&mut self) -> String {
        tokio::select! {
            reason = self.store.stopped() => format!("the store has stopped: {reason}"),
            _ = &mut self.pump => "the task that watches the store has stopped".into(),
            () = self.serving.stopped() => "the listener has stopped".into(),
            () = self.leadership.wait_for_exit() => "the controllers have stopped".into(),
        }
    }

    /// Shuts down after a fatal error, without draining. The supervisor restarts the process, which
    /// restores service sooner than a graceful shutdown would.
    pub async fn abort(self, reason: String) -> anyhow::Error {
        let _ = timeout(CLOSE_MAX, self.store.close()).await;
        flush(self.auditor).await;
        anyhow::Error::msg(reason)
    }

    /// Shuts down gracefully: reports not ready, stops accepting requests, drains connections and
    /// closes the store.
    pub async fn shut_down(mut self, options: ShutdownOptions) {
        info!("shutting down");
        self.server.begin_drain();
        stop_leading(self.leadership, options.delay).await;
        if options.send_retry_after {
            self.server.reject_new_requests();
            self.server.end_watches(options.watch_grace);
            let _ = timeout(options.in_flight_max(), self.server.wait_until_idle()).await;
        }
        self.serving.start_shutdown(options.idle_connections).await;
        self.server.end_watches(options.watch_grace);
        let drain_timeout = match options.send_retry_after {
            true => FINAL_DRAIN_TIMEOUT,
            false => options.in_flight_max(),
        };
        let drained = self.serving.drain(drain_timeout + options.idle_connections).await;
        if drained.n_aborted > 0 {
            warn!(
                connections = drained.n_aborted as u64,
                "closed connections that did not drain in time"
            );
        }
        self.pump.abort();
        self.store.close().await;
        self.housekeeping.iter().for_each(JoinHandle::abort);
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

/// Waits for the shutdown delay and stops the controllers.
///
/// With leader election, another server takes over as soon as the lease is released, so the
/// controllers stop immediately. Otherwise there is no successor, so they keep running during the
/// delay, while requests are still served.
async fn stop_leading(leadership: Leadership, delay: Duration) {
    let uses_election = leadership.uses_election();
    let stop = async {
        if timeout(CONTROLLERS_STOP_MAX, leadership.stop()).await.is_err() {
            warn!("the controllers did not stop in time");
        }
    };
    if uses_election {
        tokio::join!(stop, sleep(delay));
    } else {
        sleep(delay).await;
        stop.await;
    }
}

/// Returns a channel that receives a message on the first SIGTERM or SIGINT. A second signal exits
/// the process immediately.
pub fn stop_signals() -> Result<tokio::sync::mpsc::Receiver<()>> {
    let mut term = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let (send, receive) = tokio::sync::mpsc::channel(1);
    tokio::spawn(async move {
        let mut next_signal = async || {
            tokio::select! {
                _ = term.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        next_signal().await;
        let _ = send.try_send(());
        next_signal().await;
        std::process::exit(1);
    });
    Ok(receive)
}
