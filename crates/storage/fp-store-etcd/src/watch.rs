//! A watch on an etcd stream. If the stream breaks, the watch resumes after the last delivered
//! revision.
//!
//! The watch requests progress as soon as this process sees a revision that the watch has not
//! reached, because readers may be waiting for the informer to catch up. etcd only responds once it
//! has sent all events, so the request is repeated until a response arrives.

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

use self::assemble::{Assembler, AssemblerOutput};
use crate::call_error::{CallError, code};
use crate::client::Stream;
use crate::rows;
use crate::shared::Shared;

const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// How long to wait for the events of a new revision before requesting progress.
const PROGRESS_GRACE: Duration = Duration::from_millis(5);
/// The interval between repeated progress requests.
const PROGRESS_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The initial delay before reconnecting. It doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);

pub(crate) struct EtcdWatcher {
    shared: Arc<Shared>,
    key: Bytes,
    range_end: Bytes,
    stream: Option<Stream>,
    assembler: Assembler,
    /// All events up to this revision have been delivered.
    progress: Revision,
    newest: watch::Receiver<Revision>,
    closing: watch::Receiver<bool>,
    next_progress_request: Instant,
    /// The delay before the next reconnect. Reset whenever a batch arrives.
    retry_delay: Duration,
}

impl EtcdWatcher {
    /// Starts watching `prefix` at revision `from`.
    pub(crate) async fn start(
        shared: Arc<Shared>,
        prefix: &str,
        from: Revision,
    ) -> Result<Self, Error> {
        shared.check_open()?;
        let compacted = shared.compacted().await?;
        // Zero means from the beginning.
        let from = from.max(Revision(1));
        if from <= compacted {
            return Err(Error::Compacted { requested: from, oldest: compacted.next() });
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
            next_progress_request: Instant::now(),
            retry_delay: RETRY_MIN,
            shared,
        };
        watcher.connect().await.map_err(CallError::into_read_error)?;
        Ok(watcher)
    }

    /// Opens the stream and waits for the server to confirm the watch.
    async fn connect(&mut self) -> Result<(), CallError> {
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
        let created = stream.next_with_timeout::<WatchResponse>().await?;
        let created = created.ok_or_else(|| {
            CallError::NoResponse("the server closed the watch immediately".into())
        })?;
        if created.canceled && created.compact_revision == 0 {
            let message = created.cancel_reason;
            return Err(CallError::Rejected { code: code::PERMISSION_DENIED, message });
        }
        self.shared.accept_header(created.header)?;
        self.assembler = Assembler::new(self.shared.txn_takes_one_revision);
        self.stream = Some(stream);
        self.next_progress_request = Instant::now() + PROGRESS_GRACE;
        Ok(())
    }

    /// Waits for the retry delay, then tries to resume the watch.
    async fn reconnect(&mut self) -> Result<(), Error> {
        self.shared.check_open()?;
        let wait = self.retry_delay;
        self.retry_delay = (wait * 2).min(RETRY_MAX);
        tokio::select! {
            () = sleep(wait) => {}
            _ = self.closing.changed() => return Err(Error::closed()),
        }
        match self.connect().await {
            Ok(()) => Ok(()),
            Err(cause) if cause.is_transient() => {
                let error = cause.to_string();
                tracing::warn!(
                    error,
                    after = self.progress.0,
                    "cannot resume the etcd watch, retrying"
                );
                Ok(())
            }
            Err(cause) => Err(cause.into_read_error()),
        }
    }

    async fn compacted_error(&self, at: Revision) -> Error {
        let requested = self.progress.next();
        let known = if at > Revision::ZERO { Ok(at) } else { self.shared.compacted().await };
        match known {
            Ok(compacted) => Error::Compacted { requested, oldest: compacted.next() },
            Err(error) => error,
        }
    }
}

#[async_trait]
impl Watcher for EtcdWatcher {
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            self.shared.check_open()?;
            let Some(stream) = &mut self.stream else {
                self.reconnect().await?;
                continue;
            };
            let behind = *self.newest.borrow_and_update() > self.progress;
            let response = tokio::select! {
                response = stream.next::<WatchResponse>() => response,
                _ = self.closing.changed() => continue,
                () = sleep_until(self.next_progress_request), if behind => {
                    stream.try_send(&WatchRequest { kind: Some(WatchKind::Progress(Empty {})) });
                    self.next_progress_request = Instant::now() + PROGRESS_RETRY_INTERVAL;
                    continue;
                }
                _ = self.newest.changed(), if !behind => {
                    self.next_progress_request = self.next_progress_request.max(Instant::now() + PROGRESS_GRACE);
                    continue;
                }
            };
            let reason = match response {
                Ok(Some(response)) => match self.assembler.push(response, &mut self.progress) {
                    AssemblerOutput::Nothing => continue,
                    AssemblerOutput::Batch(batch) => {
                        self.retry_delay = RETRY_MIN;
                        self.next_progress_request =
                            self.next_progress_request.max(Instant::now() + PROGRESS_GRACE);
                        self.shared.record_revision(batch.progress);
                        return Ok(batch);
                    }
                    AssemblerOutput::Compacted(at) => return Err(self.compacted_error(at).await),
                    AssemblerOutput::Canceled(why) => why,
                },
                Ok(None) => "the server closed the stream".into(),
                Err(cause) => cause.to_string(),
            };
            tracing::info!(reason, after = self.progress.0, "etcd watch was interrupted");
            self.stream = None;
        }
    }
}
