//! Watchers: each goes on where its last stream ended.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fp_base::Revision;
use fp_store::{Batch, Error, Watcher};
use tokio::time::{Instant, sleep, timeout};

use super::traffic::{PATIENCE, PREFIX, Traffic};
use crate::dice::Dice;
use crate::model::{Answer, Request, show_event};
use crate::servers::our_event;

/// How often somebody who waits for an event looks whether it is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How a stream ended.
enum Ended {
    Compacted,
    Away,
    Left,
}

struct Follower {
    traffic: Arc<Traffic>,
    dice: Dice,
    prefix: String,
    /// Where the next stream begins.
    from: i64,
    /// Whether it rests and leaves.
    is_restless: bool,
}

/// Watches everything, and is always there.
pub(super) async fn witness(traffic: Arc<Traffic>) {
    let dice = traffic.dice.split(3_000);
    let prefix = traffic.profile.scope().to_owned();
    let follower = Follower { traffic, dice, prefix, from: 1, is_restless: false };
    follower.run(0).await;
}

pub(super) async fn watcher(traffic: Arc<Traffic>, n: u64) {
    let mut dice = traffic.dice.split(4_000 + n);
    let prefix = *dice.pick(&[traffic.profile.scope(), PREFIX, PREFIX, "/k/3"]);
    let follower =
        Follower { traffic, dice, prefix: prefix.to_owned(), from: 1, is_restless: true };
    follower.run(n as usize).await;
}

/// A stream of all that is left of history, up to `head`.
pub(super) async fn read_all(traffic: &Arc<Traffic>, server: usize, head: i64) {
    let Some(Answer::Revision(compacted)) = traffic.servers.call(server, &Request::Compacted).await
    else {
        return;
    };
    let recorder = &traffic.servers.recorder;
    let Some(store) = traffic.servers.store(server) else { return };
    let scope = traffic.profile.scope();
    let shown = if scope.is_empty() { "-" } else { scope };
    let id = recorder.begin("watch", format_args!("{shown} from {}", compacted + 1));
    let Ok(mut watcher) = store.watch(scope, Revision(compacted + 1)).await else {
        return recorder.then("end", id, "unavailable");
    };
    let mut progress = compacted;
    while progress < head {
        match timeout(PATIENCE, watcher.next()).await {
            Ok(Ok(batch)) => {
                progress = batch.progress.0;
                recorder.then("told", id, told(&batch));
            }
            Ok(Err(_)) => return recorder.then("end", id, "unavailable"),
            Err(_) => return recorder.then("end", id, "silent"),
        }
    }
    recorder.then("end", id, "left");
}

fn told(batch: &Batch) -> String {
    let mut line = batch.progress.0.to_string();
    for event in &batch.events {
        line.push(' ');
        line.push_str(&show_event(&our_event(event)));
    }
    line
}

impl Follower {
    async fn run(mut self, first_server: usize) {
        let n_servers = self.traffic.servers.len();
        let mut server = first_server % n_servers;
        while !self.traffic.is_over() {
            match self.stream(server).await {
                Ended::Left => {}
                Ended::Compacted => self.after_compaction(server).await,
                Ended::Away => sleep(Duration::from_millis(10)).await,
            }
            // Through another server next: what one has told, the other goes on from.
            server = self.dice.below(n_servers as u64) as usize;
        }
    }

    async fn after_compaction(&mut self, server: usize) {
        let answer = self.traffic.servers.call(server, &Request::Compacted).await;
        if let Some(Answer::Revision(compacted)) = answer {
            self.from = compacted + 1;
        }
    }

    async fn stream(&mut self, server: usize) -> Ended {
        let Some(store) = self.traffic.servers.store(server) else { return Ended::Away };
        let traffic = self.traffic.clone();
        let recorder = &traffic.servers.recorder;
        let prefix = if self.prefix.is_empty() { "-" } else { &self.prefix };
        let id = recorder.begin("watch", format_args!("{prefix} from {}", self.from));
        let opened = timeout(PATIENCE, store.watch(&self.prefix, Revision(self.from))).await;
        let ended = match opened {
            Ok(Ok(watcher)) => self.follow(watcher, id, server).await,
            Ok(Err(Error::Compacted { .. })) => Ended::Compacted,
            _ => Ended::Away,
        };
        let word = match ended {
            Ended::Compacted => "compacted",
            Ended::Away => "unavailable",
            Ended::Left => "left",
        };
        recorder.then("end", id, word);
        ended
    }

    async fn follow(&mut self, mut watcher: Box<dyn Watcher>, id: u64, server: usize) -> Ended {
        let traffic = self.traffic.clone();
        let n_batches = if self.is_restless { self.dice.between(5, 60) } else { u64::MAX };
        let mut n = 0;
        // Events may come without end, from another process, so that `next` never gets to look.
        while n < n_batches && !traffic.is_over() {
            let Some(next) = self.next(&mut watcher, server).await else { return Ended::Left };
            match next {
                Ok(batch) => {
                    traffic.servers.recorder.then("told", id, told(&batch));
                    self.heard(&batch);
                    n += 1;
                }
                Err(Error::Compacted { .. }) => return Ended::Compacted,
                Err(_) => return Ended::Away,
            }
            if self.is_restless && self.dice.one_in(8) {
                let rest_ms = *self.dice.pick(&[1, 5, 20, 100]);
                sleep(Duration::from_millis(rest_ms)).await;
            }
        }
        Ended::Left
    }

    /// The next batch; `None` when all is over, or the server has been taken away.
    async fn next(
        &mut self,
        watcher: &mut Box<dyn Watcher>,
        server: usize,
    ) -> Option<Result<Batch, Error>> {
        let mut next = watcher.next();
        let since = Instant::now();
        loop {
            match timeout(LOOK_EVERY, &mut next).await {
                Ok(next) => return Some(next),
                Err(_) if self.traffic.is_over() => return None,
                Err(_) if self.traffic.servers.store(server).is_none() => return None,
                // A stream that says nothing for long is asked for anew.
                Err(_) if self.is_restless && since.elapsed() > 20 * LOOK_EVERY => return None,
                Err(_) => {}
            }
        }
    }

    fn heard(&mut self, batch: &Batch) {
        let progress = batch.progress.0;
        if !self.is_restless {
            self.traffic.witnessed.store(progress, Ordering::Relaxed);
        }
        // From the last event or from the progress: both are right.
        let last = batch.events.last().map(|event| event.row.revision.0);
        self.from = match last {
            Some(last) if self.dice.one_in(2) => last + 1,
            _ => progress + 1,
        };
    }
}
