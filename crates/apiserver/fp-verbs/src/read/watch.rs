//! The watch verb, which turns registry changes into watch events.
//!
//! Invariants (as in apiserver's `storage/cacher/cache_watcher.go`):
//! - A bookmark is only sent after all events up to its revision.
//! - An object that stops matching the selectors is reported as DELETED, and an object that starts
//!   matching is reported as ADDED.

use std::time::Duration;

use fp_auth::User;
use fp_auth::effective::is_chosen_by_tenant;
use fp_base::Revision;
use fp_object::status::Status;
use fp_registry::{Error, Freshness, Watch, WatchFrom, WatchItem};
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use super::projection::Projection;
use super::select::Selection;
use crate::limits::memory::{MemoryReservation, OBJECT_FACTOR};
use crate::request::Query;
use crate::request::options::ListOptions;
use crate::resolved_request::ResolvedRequest;
use crate::response::{Response, WatchEvents, WatchResponse};
use crate::status::{from_registry, too_new, watch_expired};
use crate::view::WatchEvent;

/// Batches up to this size need no memory reservation.
const UNRESERVED_BYTES_MAX: usize = 64 << 10;
/// The memory reserved while a watch reads from the store's log. It covers the old and new objects
/// of one batch plus one change.
const LOG_READ_BYTES: usize = 2 * (fp_store::BATCH_BYTES_MAX + (2 << 20));
/// The memory used by a parsed selector, as a multiple of its length.
const SELECTOR_FACTOR: usize = 80;
/// The maximum timeout. A much larger value could overflow `Instant`.
const TIMEOUT_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// The interval between bookmarks, if the client has enabled them.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// A watch without `timeoutSeconds` lasts between one and two times this long
/// (`--min-request-timeout`).
const DEFAULT_TIMEOUT_MIN: Duration = Duration::from_secs(1800);

pub async fn watch(resolved: ResolvedRequest<'_>, query: &Query) -> Result<Response, Status> {
    let options = ListOptions::parse(query, true)?;
    let selector_bytes = SELECTOR_FACTOR * (options.labels.len() + options.fields.len());
    // The request context and its audit record live as long as the watch. A tenant chooses the size of
    // an impersonated user, and of its own issuer's users.
    let users = std::iter::successors(Some(resolved.user), |user| user.impersonator.as_deref());
    let user_bytes: usize =
        users.filter(|user| is_chosen_by_tenant(user)).map(User::memory_bytes).sum();
    let context_bytes = 2 * (user_bytes + resolved.namespace.len());
    let watch_reservation = match resolved.reservation {
        Some(reservation) => Some(reservation.for_watch(selector_bytes + context_bytes).await?),
        None => None,
    };
    let selection =
        Selection::parse(resolved.info, resolved.version, options.labels, options.fields)?;
    let cluster_closed =
        resolved.surface.directory.watch_stop_signal(resolved.scope, &resolved.info.gr);
    let resolver_closed =
        resolved.surface.resolver.watch_stop_signal(resolved.scope, resolved.info);
    let started = start_watch(selection.narrow(resolved), &options).await;
    let source = match started {
        Ok(watch) => WatchSource::Running(watch),
        // Once a request is valid and authorized, failures are sent as ERROR events. Clients expect
        // them in the stream even if they happen at the start.
        Err(status) => WatchSource::Finished(Some(status)),
    };
    let now = Instant::now();
    let timeout = options
        .timeout_secs
        .map_or_else(jittered_timeout, |secs| Duration::from_secs(secs).min(TIMEOUT_MAX));
    let projection = Projection::new(resolved, selection);
    let events = EventStream {
        source,
        last_revision: options.revision.unwrap_or_default(),
        projection,
        bookmarks: options.bookmarks,
        is_sending_initial: options.initial_events == Some(true),
        has_unsent_events: false,
        reservation: resolved.reservation.map(MemoryReservation::for_events),
        _watch_reservation: watch_reservation,
        next_bookmark: now + BOOKMARK_INTERVAL,
        deadline: now + timeout,
        cluster_closed,
        resolver_closed,
    };
    Ok(Response::Watch(WatchResponse {
        info: resolved.info.clone(),
        version: resolved.version.name.clone(),
        events: Box::new(events),
    }))
}

/// Returns a random timeout, so that watches that start together do not end together.
fn jittered_timeout() -> Duration {
    DEFAULT_TIMEOUT_MIN.mul_f64(1.0 + fastrand::f64())
}

async fn start_watch(
    resolved: ResolvedRequest<'_>,
    options: &ListOptions<'_>,
) -> Result<Box<dyn Watch>, Status> {
    let backend = &resolved.surface.backend;
    let to_status = |e: Error| match e {
        Error::Compacted { requested, oldest } => watch_expired(requested.0, oldest.0),
        Error::TooNew { requested, newest } => too_new(requested.0, newest.0),
        other => from_registry(&other, resolved.subject()),
    };
    let from = match (options.initial_events, options.revision) {
        (Some(true), None) => WatchFrom::Start { fresh: true },
        (Some(true), Some(Revision::ZERO)) => WatchFrom::Start { fresh: false },
        (Some(true), Some(at)) => {
            backend.revision(Freshness::AtLeast(at)).await.map_err(to_status)?;
            WatchFrom::Start { fresh: false }
        }
        (_, None) => {
            WatchFrom::After(backend.revision(Freshness::Newest).await.map_err(to_status)?)
        }
        (_, Some(Revision::ZERO)) => {
            WatchFrom::After(backend.revision(Freshness::Any).await.map_err(to_status)?)
        }
        (_, Some(at)) => WatchFrom::After(at),
    };
    backend.watch(resolved.collection(), from).await.map_err(to_status)
}

enum WatchSource {
    Running(Box<dyn Watch>),
    /// The watch has ended. Holds an error if one still has to be sent.
    Finished(Option<Status>),
}

struct EventStream {
    source: WatchSource,
    last_revision: Revision,
    projection: Projection,
    /// Accounts for the events that are being sent to the client.
    reservation: Option<MemoryReservation>,
    /// See [`MemoryReservation::for_watch`].
    _watch_reservation: Option<MemoryReservation>,
    bookmarks: bool,
    /// The initial objects are not complete yet.
    is_sending_initial: bool,
    /// Items have been taken from `source`, but their events have not been returned. If `next` is
    /// cancelled at that point, a bookmark would skip them.
    has_unsent_events: bool,
    next_bookmark: Instant,
    deadline: Instant,
    /// The watch closes when this signal or `resolver_closed` becomes true.
    cluster_closed: Option<Receiver<bool>>,
    resolver_closed: Option<Receiver<bool>>,
}

/// The reason why the watch woke up.
enum WakeReason {
    Items(Result<Vec<WatchItem>, Error>),
    Bookmark,
    Close,
}

#[async_trait::async_trait]
impl WatchEvents for EventStream {
    async fn next(&mut self) -> Option<Vec<WatchEvent>> {
        // By now, nearly all of the previous batch has been sent.
        self.reservation.iter().for_each(MemoryReservation::release);
        loop {
            let reason = match &mut self.source {
                WatchSource::Finished(status) => {
                    return status.take().map(|s| vec![WatchEvent::Error(s)]);
                }
                WatchSource::Running(watch) => {
                    let wake_at = if self.bookmarks {
                        self.next_bookmark.min(self.deadline)
                    } else {
                        self.deadline
                    };
                    let next = async {
                        if let Some(reservation) =
                            self.reservation.as_ref().filter(|_| watch.is_behind())
                        {
                            reservation.reserve_with_retry(LOG_READ_BYTES).await;
                        }
                        watch.next().await
                    };
                    tokio::select! {
                        biased;
                        () = wait_for_signal(&mut self.cluster_closed) => WakeReason::Close,
                        items = next => WakeReason::Items(items),
                        // Deliver pending events before closing because of a definition change.
                        () = wait_for_signal(&mut self.resolver_closed) => WakeReason::Close,
                        () = tokio::time::sleep_until(wake_at) => {
                            if Instant::now() >= self.deadline { WakeReason::Close } else { WakeReason::Bookmark }
                        }
                    }
                }
            };
            let events = match reason {
                WakeReason::Items(Ok(items)) => {
                    self.has_unsent_events = true;
                    let events = self.build_events(items).await;
                    self.has_unsent_events = false;
                    events
                }
                WakeReason::Items(Err(error)) => {
                    self.source = WatchSource::Finished(None);
                    vec![WatchEvent::Error(self.error_status(&error))]
                }
                WakeReason::Bookmark => self.bookmark().into_iter().collect(),
                WakeReason::Close => {
                    let last: Vec<WatchEvent> = self.bookmark().into_iter().collect();
                    self.source = WatchSource::Finished(None);
                    last
                }
            };
            if !events.is_empty() {
                return Some(events);
            }
        }
    }

    /// Returns a bookmark if they are enabled and the initial objects are complete.
    fn bookmark(&mut self) -> Option<WatchEvent> {
        self.next_bookmark = Instant::now() + BOOKMARK_INTERVAL;
        let WatchSource::Running(watch) = &mut self.source else { return None };
        if !self.bookmarks || self.is_sending_initial || self.has_unsent_events {
            return None;
        }
        let revision = watch.progress();
        self.last_revision = self.last_revision.max(revision);
        (revision > Revision::ZERO)
            .then_some(WatchEvent::Bookmark { revision, initial_events_end: false })
    }
}

/// Waits until the signal becomes true. Never returns if there is no signal.
async fn wait_for_signal(receiver: &mut Option<Receiver<bool>>) {
    if let Some(receiver) = receiver
        && receiver.wait_for(|is_set| *is_set).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

impl EventStream {
    fn error_status(&self, error: &Error) -> Status {
        match error {
            Error::Compacted { oldest, .. } => watch_expired(self.last_revision.0, oldest.0),
            Error::TooNew { requested, newest } => too_new(requested.0, newest.0),
            other => from_registry(other, crate::status::subject(&self.projection.info, "")),
        }
    }

    async fn build_events(&mut self, items: Vec<WatchItem>) -> Vec<WatchEvent> {
        let mut events = Vec::with_capacity(items.len());
        let bytes: usize = items.iter().map(WatchItem::bytes).sum();
        if let Some(reservation) =
            self.reservation.as_ref().filter(|_| bytes > UNRESERVED_BYTES_MAX)
        {
            reservation.reserve_with_retry(OBJECT_FACTOR * bytes).await;
        }
        for item in items {
            match item {
                WatchItem::Change(change) => {
                    self.last_revision = self.last_revision.max(change.entry.revision);
                    match self.projection.event(&change).await {
                        Ok(event) => events.extend(event),
                        Err(status) => {
                            self.source = WatchSource::Finished(None);
                            events.push(WatchEvent::Error(status));
                            return events;
                        }
                    }
                }
                WatchItem::Synced(revision) => {
                    self.last_revision = self.last_revision.max(revision);
                    if std::mem::take(&mut self.is_sending_initial) && self.bookmarks {
                        events.push(WatchEvent::Bookmark { revision, initial_events_end: true });
                    }
                }
            }
        }
        events
    }
}
