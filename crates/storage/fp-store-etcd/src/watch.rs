//! A watch: one stream of etcd's, taken up again from what has been delivered when it breaks.
//!
//! Progress is asked for as soon as the process has learnt of a revision that the watch has not
//! reached: whoever waits for memory to be as new as the store waits for that. etcd answers only
//! when the watch has been told everything, so the question is put again until the answer comes.

pub(crate) mod assemble;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{Empty, WatchCreateRequest, WatchKind, WatchRequest, WatchResponse};
use fp_store::{Batch, Error, Watcher, prefix_end};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::assemble::{Assembler, Step};
use crate::client::Stream;
use crate::fault::{Fault, code};
use crate::rows;
use crate::shared::Shared;

const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// How long the events of a new revision are waited for before progress is asked for.
const PROGRESS_GRACE: Duration = Duration::from_millis(5);
/// How often it is asked for again.
const PROGRESS_AGAIN: Duration = Duration::from_millis(100);
/// How long a broken watch waits before it dials again, at first and at most.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);

pub(crate) struct EtcdWatcher {
    shared: Arc<Shared>,
    key: Bytes,
    range_end: Bytes,
    stream: Option<Stream>,
    assembler: Assembler,
    /// Everything up to here has been delivered.
    progress: Revision,
    newest: watch::Receiver<Revision>,
    closing: watch::Receiver<bool>,
    ask_at: Instant,
    /// Since the stream was last whole.
    retry: Duration,
}

impl EtcdWatcher {
    /// Starts the watch of a prefix from `from` on.
    pub(crate) async fn start(
        shared: Arc<Shared>,
        prefix: &str,
        from: Revision,
    ) -> Result<Self, Error> {
        shared.open()?;
        let compacted = shared.compacted().await?;
        // Zero is from the beginning.
        let from = from.max(Revision(1));
        if from <= compacted {
            return Err(Error::Compacted { asked: from, oldest: compacted.next() });
        }
        let (key, range_end) = rows::bounds(prefix, prefix_end(prefix).as_deref());
        let mut watcher = Self {
            key,
            range_end,
            stream: None,
            assembler: Assembler::new(shared.txn_takes_one_revision),
            progress: Revision(from.0 - 1),
            newest: shared.newest.subscribe(),
            closing: shared.closing.subscribe(),
            ask_at: Instant::now(),
            retry: RETRY_MIN,
            shared,
        };
        watcher.connect().await.map_err(Fault::of_read)?;
        Ok(watcher)
    }

    /// Opens the stream, up to the server's word that the watch is made.
    async fn connect(&mut self) -> Result<(), Fault> {
        let create = WatchCreateRequest {
            key: self.key.clone(),
            range_end: self.range_end.clone(),
            start_revision: self.progress.next().0,
            progress_notify: true,
            prev_kv: true,
            fragment: true,
            ..Default::default()
        };
        let request = WatchRequest { kind: Some(WatchKind::Create(create)) };
        let mut stream = self.shared.client.stream(WATCH, &request).await?;
        let created = stream.next_in_time::<WatchResponse>().await?;
        let created = created.ok_or_else(|| Fault::Lost("the watch ended at once".into()))?;
        if created.canceled && created.compact_revision == 0 {
            let message = created.cancel_reason;
            return Err(Fault::Refused { code: code::PERMISSION_DENIED, message });
        }
        self.shared.seen(created.header)?;
        self.assembler = Assembler::new(self.shared.txn_takes_one_revision);
        self.stream = Some(stream);
        self.ask_at = Instant::now() + PROGRESS_GRACE;
        Ok(())
    }

    /// Takes a broken watch up again.
    async fn reconnect(&mut self) -> Result<(), Error> {
        self.shared.open()?;
        let wait = self.retry;
        self.retry = (wait * 2).min(RETRY_MAX);
        tokio::select! {
            () = sleep(wait) => {}
            _ = self.closing.changed() => return Err(Error::closed()),
        }
        match self.connect().await {
            Ok(()) => Ok(()),
            Err(fault) if fault.passes() => {
                let error = fault.to_string();
                tracing::warn!(error, after = self.progress.0, "watch of etcd: trying again");
                Ok(())
            }
            Err(fault) => Err(fault.of_read()),
        }
    }

    async fn compacted(&self, at: Revision) -> Error {
        let asked = self.progress.next();
        let known = if at > Revision::ZERO { Ok(at) } else { self.shared.compacted().await };
        match known {
            Ok(compacted) => Error::Compacted { asked, oldest: compacted.next() },
            Err(error) => error,
        }
    }
}

#[async_trait]
impl Watcher for EtcdWatcher {
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            self.shared.open()?;
            let Some(stream) = &mut self.stream else {
                self.reconnect().await?;
                continue;
            };
            let behind = *self.newest.borrow_and_update() > self.progress;
            let response = tokio::select! {
                response = stream.next::<WatchResponse>() => response,
                _ = self.closing.changed() => continue,
                () = sleep_until(self.ask_at), if behind => {
                    stream.ask(&WatchRequest { kind: Some(WatchKind::Progress(Empty {})) });
                    self.ask_at = Instant::now() + PROGRESS_AGAIN;
                    continue;
                }
                _ = self.newest.changed(), if !behind => {
                    self.ask_at = self.ask_at.max(Instant::now() + PROGRESS_GRACE);
                    continue;
                }
            };
            let broken = match response {
                Ok(Some(response)) => match self.assembler.push(response, &mut self.progress) {
                    Step::Nothing => continue,
                    Step::Batch(batch) => {
                        self.retry = RETRY_MIN;
                        self.ask_at = self.ask_at.max(Instant::now() + PROGRESS_GRACE);
                        self.shared.note(batch.progress);
                        return Ok(batch);
                    }
                    Step::Compacted(at) => return Err(self.compacted(at).await),
                    Step::Ended(why) => why,
                },
                Ok(None) => "the server ended it".into(),
                Err(fault) => fault.to_string(),
            };
            tracing::info!(why = broken, after = self.progress.0, "watch of etcd has broken");
            self.stream = None;
        }
    }
}
