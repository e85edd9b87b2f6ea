//! Watchers that resume each new stream where their last one ended.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fp_base::Revision;
use fp_store::{Batch, Error, Watcher};
use tokio::time::{Instant, sleep, timeout};

use super::traffic::{PREFIX, TIMEOUT, Traffic};
use crate::model::{Request, Response, format_event};
use crate::rng::Rng;
use crate::servers::to_model_event;

/// How often a waiting watcher checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How a stream ended.
enum StreamOutcome {
    Compacted,
    Unavailable,
    Closed,
}

struct Follower {
    traffic: Arc<Traffic>,
    rng: Rng,
    prefix: String,
    /// The start revision of the next stream.
    from: i64,
    /// Whether this watcher randomly pauses and reconnects. Only the witness does not.
    is_intermittent: bool,
}

/// Watches all keys without pausing.
pub(super) async fn witness(traffic: Arc<Traffic>) {
    let rng = traffic.rng.split(3_000);
    let prefix = traffic.profile.scope().to_owned();
    let follower = Follower { traffic, rng, prefix, from: 1, is_intermittent: false };
    follower.run(0).await;
}

pub(super) async fn watcher(traffic: Arc<Traffic>, n: u64) {
    let mut rng = traffic.rng.split(4_000 + n);
    let prefix = *rng.pick(&[traffic.profile.scope(), PREFIX, PREFIX, "/k/3"]);
    let follower =
        Follower { traffic, rng, prefix: prefix.to_owned(), from: 1, is_intermittent: true };
    follower.run(n as usize).await;
}

/// Watches all uncompacted history up to `head`.
pub(super) async fn read_all(traffic: &Arc<Traffic>, server: usize, head: i64) {
    let Some(Response::Revision(compacted)) =
        traffic.servers.call(server, &Request::Compacted).await
    else {
        return;
    };
    let recorder = &traffic.servers.recorder;
    let Some(store) = traffic.servers.store(server) else { return };
    let scope = traffic.profile.scope();
    let prefix = if scope.is_empty() { "-" } else { scope };
    let id = recorder.begin("watch", format_args!("{prefix} from {}", compacted + 1));
    let Ok(mut watcher) = store.watch(scope, Revision(compacted + 1)).await else {
        return recorder.append("end", id, "unavailable");
    };
    let mut progress = compacted;
    while progress < head {
        match timeout(TIMEOUT, watcher.next()).await {
            Ok(Ok(batch)) => {
                progress = batch.progress.0;
                recorder.append("told", id, format_batch(&batch));
            }
            Ok(Err(_)) => return recorder.append("end", id, "unavailable"),
            Err(_) => return recorder.append("end", id, "silent"),
        }
    }
    recorder.append("end", id, "left");
}

fn format_batch(batch: &Batch) -> String {
    let mut line = batch.progress.0.to_string();
    for event in &batch.events {
        line.push(' ');
        line.push_str(&format_event(&to_model_event(event)));
    }
    line
}

impl Follower {
    async fn run(mut self, first_server: usize) {
        let n_servers = self.traffic.servers.len();
        let mut server = first_server % n_servers;
        while !self.traffic.watchers_should_stop() {
            match self.stream(server).await {
                StreamOutcome::Closed => {}
                StreamOutcome::Compacted => self.after_compaction(server).await,
                StreamOutcome::Unavailable => sleep(Duration::from_millis(10)).await,
            }
            // Pick a random server, since a watch must be resumable on any of them.
            server = self.rng.below(n_servers as u64) as usize;
        }
    }

    async fn after_compaction(&mut self, server: usize) {
        let response = self.traffic.servers.call(server, &Request::Compacted).await;
        if let Some(Response::Revision(compacted)) = response {
            self.from = compacted + 1;
        }
    }

    async fn stream(&mut self, server: usize) -> StreamOutcome {
        let Some(store) = self.traffic.servers.store(server) else {
            return StreamOutcome::Unavailable;
        };
        let traffic = self.traffic.clone();
        let recorder = &traffic.servers.recorder;
        let prefix = if self.prefix.is_empty() { "-" } else { &self.prefix };
        let id = recorder.begin("watch", format_args!("{prefix} from {}", self.from));
        let opened = timeout(TIMEOUT, store.watch(&self.prefix, Revision(self.from))).await;
        let outcome = match opened {
            Ok(Ok(watcher)) => self.follow(watcher, id, server).await,
            Ok(Err(Error::Compacted { .. })) => StreamOutcome::Compacted,
            _ => StreamOutcome::Unavailable,
        };
        let word = match outcome {
            StreamOutcome::Compacted => "compacted",
            StreamOutcome::Unavailable => "unavailable",
            StreamOutcome::Closed => "left",
        };
        recorder.append("end", id, word);
        outcome
    }

    async fn follow(
        &mut self,
        mut watcher: Box<dyn Watcher>,
        id: u64,
        server: usize,
    ) -> StreamOutcome {
        let traffic = self.traffic.clone();
        let n_batches = if self.is_intermittent { self.rng.between(5, 60) } else { u64::MAX };
        let mut n = 0;
        // Check the stop flag here too. If another process keeps writing, `next` never times out to
        // check it.
        while n < n_batches && !traffic.watchers_should_stop() {
            let Some(next) = self.next(&mut watcher, server).await else {
                return StreamOutcome::Closed;
            };
            match next {
                Ok(batch) => {
                    traffic.servers.recorder.append("told", id, format_batch(&batch));
                    self.advance(&batch);
                    n += 1;
                }
                Err(Error::Compacted { .. }) => return StreamOutcome::Compacted,
                Err(_) => return StreamOutcome::Unavailable,
            }
            if self.is_intermittent && self.rng.one_in(8) {
                let pause_ms = *self.rng.pick(&[1, 5, 20, 100]);
                sleep(Duration::from_millis(pause_ms)).await;
            }
        }
        StreamOutcome::Closed
    }

    /// Returns the next batch, or `None` if the run is over, the server is down, or it is time to
    /// reconnect.
    async fn next(
        &mut self,
        watcher: &mut Box<dyn Watcher>,
        server: usize,
    ) -> Option<Result<Batch, Error>> {
        let mut next = watcher.next();
        let since = Instant::now();
        loop {
            match timeout(POLL_INTERVAL, &mut next).await {
                Ok(next) => return Some(next),
                Err(_) if self.traffic.watchers_should_stop() => return None,
                Err(_) if self.traffic.servers.store(server).is_none() => return None,
                // Reconnect if the stream has been idle for a while.
                Err(_) if self.is_intermittent && since.elapsed() > 20 * POLL_INTERVAL => {
                    return None;
                }
                Err(_) => {}
            }
        }
    }

    fn advance(&mut self, batch: &Batch) {
        let progress = batch.progress.0;
        if !self.is_intermittent {
            self.traffic.witnessed.store(progress, Ordering::Relaxed);
        }
        // Resuming after the last event and after the progress are both valid.
        let last = batch.events.last().map(|event| event.row.revision.0);
        self.from = match last {
            Some(last) if self.rng.one_in(2) => last + 1,
            _ => progress + 1,
        };
    }
}
