//! The `Watch` call: one gRPC stream that multiplexes many watches.
//!
//! A task per watch converts the store's batches into events. The stream's own task sends them, so
//! the progress that it records never runs ahead of the events sent. The response to a progress
//! request is delayed until every watch on the stream has reached the revision that was the head
//! when the request arrived. This keeps progress in order with events, as in etcd since 3.4.25.
//!
//! Invariants:
//! - Two bounded queues hold all data for a slow client. A watch that falls behind catches up from
//!   the store's log.
//! - A response never splits a transaction, unless the client enabled fragments.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Error, EventKind, Row, Store, Watcher};
use prost::Message;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::bounds::Bounds;
use crate::compact_key::key_value;
use crate::grpc::{MESSAGE_BYTES_MAX, Messages, Sink, frame};
use crate::member::{Stopped, header};
use crate::proto::{
    self, EventType, FilterType, KeyValue, WatchCreateRequest, WatchKind, WatchRequest,
    WatchResponse,
};
use crate::status::{self, GrpcStatus};

/// The maximum number of watches per stream.
const WATCHES_MAX: usize = 20_000;
/// The maximum number of queued batches per stream, across all its watches.
const BATCHES_MAX: usize = 8;
/// The maximum number of pending progress requests. Further requests are merged into the last one.
const PROGRESS_REQUESTS_MAX: usize = 16;
/// The watch id in responses that apply to all watches or to none.
const NO_WATCH: i64 = -1;

pub struct Stream {
    pub store: Arc<dyn Store>,
    pub messages: Messages,
    pub sink: Sink,
    pub stopped: watch::Receiver<Stopped>,
    pub progress_interval: Duration,
}

struct Watch {
    task: JoinHandle<()>,
    /// All events up to this revision have been sent.
    progress: Revision,
    progress_notify: bool,
    fragment: bool,
    /// Whether anything was sent since the last round of progress notifications.
    sent_recently: bool,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

enum WatchUpdate {
    Events { id: i64, events: Vec<proto::Event>, progress: Revision },
    Failed { id: i64, error: Error },
}

/// The watches and pending progress requests of a stream.
#[derive(Default)]
struct Watches {
    by_id: BTreeMap<i64, Watch>,
    next_id: i64,
    /// The head at the time of each pending progress request, oldest first.
    progress_requests: VecDeque<Revision>,
}

/// The client has disconnected.
struct Disconnected;

impl Stream {
    /// Serves the stream until the client closes it or sends an invalid message, or the server
    /// stops.
    pub async fn run(mut self) {
        let ended = self.serve().await;
        if let Ok(Some(status)) = ended {
            // The client may have disconnected.
            let _ = self.sink.send(Err(status)).await;
        }
    }

    async fn serve(&mut self) -> Result<Option<GrpcStatus>, Disconnected> {
        let (items, mut batches) = mpsc::channel(BATCHES_MAX);
        let mut watches = Watches::default();
        let mut rounds = tokio::time::interval(self.progress_interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        rounds.reset();
        loop {
            tokio::select! {
                _ = self.stopped.changed() => return Ok(Some(status::STOPPED)),
                () = self.sink.closed() => return Err(Disconnected),
                message = self.messages.next::<WatchRequest>() => match message {
                    Ok(Some(WatchRequest { kind })) => {
                        if let Some(status) = self.handle_request(kind, &mut watches, &items).await? {
                            return Ok(Some(status));
                        }
                    }
                    Ok(None) => return Ok(None),
                    Err(status) => return Ok(Some(status)),
                },
                Some(item) = batches.recv() => {
                    self.handle_update(item, &mut watches).await?;
                    self.respond_to_progress_requests(&mut watches).await?;
                }
                _ = rounds.tick() => self.notify_idle_watches(&mut watches).await?,
            }
        }
    }

    async fn handle_request(
        &mut self,
        kind: Option<WatchKind>,
        watches: &mut Watches,
        items: &mpsc::Sender<WatchUpdate>,
    ) -> Result<Option<GrpcStatus>, Disconnected> {
        match kind {
            Some(WatchKind::Create(request)) => {
                let head = match self.store.head().await {
                    Ok(head) => head,
                    Err(error) => return Ok(Some(error.into())),
                };
                self.create(request, head, watches, items).await?;
            }
            Some(WatchKind::Cancel(request)) => {
                if let Some(watch) = watches.by_id.remove(&request.watch_id) {
                    let (watch_id, canceled) = (request.watch_id, true);
                    let response = WatchResponse { watch_id, canceled, ..Default::default() };
                    self.send(watch.progress, response).await?;
                    self.respond_to_progress_requests(watches).await?;
                }
            }
            Some(WatchKind::Progress(_)) => {
                let head = match self.store.head().await {
                    Ok(head) => head,
                    Err(error) => return Ok(Some(error.into())),
                };
                if watches.progress_requests.len() == PROGRESS_REQUESTS_MAX {
                    watches.progress_requests.pop_back();
                }
                watches.progress_requests.push_back(head);
                self.respond_to_progress_requests(watches).await?;
            }
            None => {}
        }
        Ok(None)
    }

    async fn create(
        &mut self,
        request: WatchCreateRequest,
        head: Revision,
        watches: &mut Watches,
        items: &mpsc::Sender<WatchUpdate>,
    ) -> Result<(), Disconnected> {
        let accepted = watches.allocate_id(request.watch_id).and_then(|id| {
            // As in etcd, an empty key means the smallest possible key.
            let key = if request.key.is_empty() {
                Bytes::from_static(b"\0")
            } else {
                request.key.clone()
            };
            match Bounds::new(&key, &request.range_end) {
                Ok(bounds) if !bounds.is_empty() => Ok((id, bounds)),
                _ => Err("mvcc: watcher range is empty".to_owned()),
            }
        });
        let (id, bounds) = match accepted {
            Ok(accepted) => accepted,
            Err(cancel_reason) => {
                let rejected = WatchResponse {
                    watch_id: NO_WATCH,
                    created: true,
                    canceled: true,
                    cancel_reason,
                    ..Default::default()
                };
                return self.send(head, rejected).await;
            }
        };
        let created = WatchResponse { watch_id: id, created: true, ..Default::default() };
        self.send(head, created).await?;
        let from =
            if request.start_revision > 0 { Revision(request.start_revision) } else { head.next() };
        let watcher = match self.store.watch(bounds.prefix(), from).await {
            Ok(watcher) => watcher,
            Err(error) => return self.cancel(id, head, error).await,
        };
        let filter = Filter {
            bounds,
            puts: !request.filters.contains(&(FilterType::NoPut as i32)),
            deletes: !request.filters.contains(&(FilterType::NoDelete as i32)),
            prev_kv: request.prev_kv,
        };
        let task = tokio::spawn(follow(id, watcher, filter, items.clone()));
        let progress = Revision(from.0 - 1);
        let (progress_notify, fragment) = (request.progress_notify, request.fragment);
        let watch = Watch { task, progress, progress_notify, fragment, sent_recently: true };
        watches.by_id.insert(id, watch);
        Ok(())
    }

    async fn handle_update(
        &mut self,
        item: WatchUpdate,
        watches: &mut Watches,
    ) -> Result<(), Disconnected> {
        match item {
            WatchUpdate::Events { id, events, progress } => {
                // The watch may have been canceled while this batch was queued.
                let Some(watch) = watches.by_id.get_mut(&id) else { return Ok(()) };
                watch.progress = progress;
                if events.is_empty() {
                    return Ok(());
                }
                watch.sent_recently = true;
                let parts = match watch.fragment {
                    true => fragments(events),
                    false => vec![events],
                };
                let n_parts = parts.len();
                for (n, events) in parts.into_iter().enumerate() {
                    let fragment = n + 1 < n_parts;
                    let response =
                        WatchResponse { watch_id: id, events, fragment, ..Default::default() };
                    self.send(progress, response).await?;
                }
                Ok(())
            }
            WatchUpdate::Failed { id, error } => match watches.by_id.remove(&id) {
                Some(watch) => self.cancel(id, watch.progress, error).await,
                None => Ok(()),
            },
        }
    }

    /// Notifies the client that a watch failed. After a compaction, the response includes the
    /// oldest revision to resume from.
    async fn cancel(&mut self, id: i64, at: Revision, error: Error) -> Result<(), Disconnected> {
        let compact_revision = match &error {
            Error::Compacted { oldest, .. } => oldest.0,
            _ => 0,
        };
        let cancel_reason = GrpcStatus::from(error).message.into_owned();
        let response = WatchResponse {
            watch_id: id,
            canceled: true,
            compact_revision,
            cancel_reason,
            ..Default::default()
        };
        self.send(at, response).await
    }

    async fn respond_to_progress_requests(
        &mut self,
        watches: &mut Watches,
    ) -> Result<(), Disconnected> {
        // As in etcd, a stream without watches gets no response.
        let Some(min_progress) = watches.by_id.values().map(|watch| watch.progress).min() else {
            watches.progress_requests.clear();
            return Ok(());
        };
        while let Some(requested) =
            watches.progress_requests.pop_front_if(|requested| *requested <= min_progress)
        {
            let response = WatchResponse { watch_id: NO_WATCH, ..Default::default() };
            self.send(requested, response).await?;
        }
        Ok(())
    }

    /// Sends a progress notification to each idle watch that requested them.
    async fn notify_idle_watches(&mut self, watches: &mut Watches) -> Result<(), Disconnected> {
        for (id, watch) in &mut watches.by_id {
            let sent_recently = std::mem::replace(&mut watch.sent_recently, false);
            if watch.progress_notify && !sent_recently {
                let response = WatchResponse { watch_id: *id, ..Default::default() };
                let bytes =
                    frame(&WatchResponse { header: Some(header(watch.progress)), ..response });
                self.sink.send(Ok(bytes)).await.map_err(|_| Disconnected)?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, at: Revision, response: WatchResponse) -> Result<(), Disconnected> {
        let bytes = frame(&WatchResponse { header: Some(header(at)), ..response });
        self.sink.send(Ok(bytes)).await.map_err(|_| Disconnected)
    }
}

impl Watches {
    /// Returns the id for a new watch: `requested`, or the next free id if `requested` is 0.
    fn allocate_id(&mut self, requested: i64) -> Result<i64, String> {
        if self.by_id.len() >= WATCHES_MAX {
            return Err(status::TOO_MANY_REQUESTS.message.into_owned());
        }
        if requested != 0 {
            return match self.by_id.contains_key(&requested) {
                true => Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned()),
                false => Ok(requested),
            };
        }
        while self.by_id.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }
}

/// Selects and converts the events of a watch.
struct Filter {
    bounds: Bounds,
    puts: bool,
    deletes: bool,
    prev_kv: bool,
}

/// Forwards the batches of one watch until it fails or the task is aborted.
async fn follow(
    id: i64,
    mut watcher: Box<dyn Watcher>,
    filter: Filter,
    items: mpsc::Sender<WatchUpdate>,
) {
    loop {
        let item = match watcher.next().await {
            Ok(batch) => {
                let events = batch.events.into_iter().filter_map(|event| filter.apply(event));
                WatchUpdate::Events { id, events: events.collect(), progress: batch.progress }
            }
            Err(error) => WatchUpdate::Failed { id, error },
        };
        let ended = matches!(item, WatchUpdate::Failed { .. });
        if items.send(item).await.is_err() || ended {
            return;
        }
    }
}

impl Filter {
    fn apply(&self, event: fp_store::Event) -> Option<proto::Event> {
        let deleted = event.kind == EventKind::Deleted;
        let wanted = if deleted { self.deletes } else { self.puts };
        if !wanted || !self.bounds.contains(&event.row.key) {
            return None;
        }
        let previous = event.previous.filter(|_| self.prev_kv).map(|value| {
            key_value(Row { value, revision: event.previous_revision, ..event.row.clone() })
        });
        let kv = key_value(event.row);
        // A delete event contains only the key and the revision.
        let kv = match deleted {
            true => KeyValue { key: kv.key, mod_revision: kv.mod_revision, ..Default::default() },
            false => kv,
        };
        let kind = if deleted { EventType::Delete } else { EventType::Put };
        Some(proto::Event { r#type: kind as i32, kv: Some(kv), prev_kv: previous })
    }
}

/// Splits events into fragments that fit the client's message size limit.
fn fragments(events: Vec<proto::Event>) -> Vec<Vec<proto::Event>> {
    let mut parts = vec![Vec::new()];
    let mut n_bytes = 0;
    for event in events {
        let size = event.encoded_len();
        let part = parts.last_mut().expect("`parts` is never empty");
        if n_bytes + size > MESSAGE_BYTES_MAX && !part.is_empty() {
            parts.push(vec![event]);
            n_bytes = size;
        } else {
            part.push(event);
            n_bytes += size;
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fragments_keep_order_and_size() {
        let event = |n_bytes: usize| proto::Event {
            kv: Some(KeyValue { value: vec![0; n_bytes].into(), ..Default::default() }),
            ..Default::default()
        };
        let sizes = |sizes: &[usize]| {
            let parts = fragments(sizes.iter().map(|n| event(*n)).collect());
            let size = |event: &proto::Event| event.kv.as_ref().map_or(0, |kv| kv.value.len());
            parts.iter().map(|part| part.iter().map(size).collect()).collect::<Vec<Vec<_>>>()
        };
        let (half, most) = (MESSAGE_BYTES_MAX / 2, MESSAGE_BYTES_MAX);
        assert_eq!(sizes(&[]), [vec![0; 0]]);
        assert_eq!(sizes(&[1, 2]), [[1, 2]]);
        assert_eq!(sizes(&[half, half, 1]), [vec![half], vec![half, 1]]);
        assert_eq!(sizes(&[most, 1]), [[most], [1]]);
    }
}
