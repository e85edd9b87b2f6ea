//! watch: a registry's changes as the events of one request.
//!
//! Invariants: a bookmark names a revision only when everything up to it has been handed out; an
//! object that leaves the selection is DELETED, one that enters is ADDED (apiserver's
//! `storage/cacher/cache_watcher.go`).

use std::time::Duration;

use fp_base::Revision;
use fp_object::status::Status;
use fp_registry::{Error, Freshness, Step, Watch, WatchFrom};
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use super::lens::Lens;
use super::select::Selection;
use crate::limits::memory::{OBJECT_FACTOR, Share};
use crate::request::Query;
use crate::request::options::ListOptions;
use crate::response::{Response, WatchAnswer, WatchEvents};
use crate::status::{from_registry, too_new, watch_expired};
use crate::target::Target;
use crate::view::WatchEvent;

/// Steps up to this size do not count as large requests.
const UNPAID_BYTES_MAX: usize = 64 << 10;
/// What a watch takes that reads changes from the store: a batch and a change, old and new.
const BEHIND_BYTES: usize = 2 * (fp_store::BATCH_BYTES_MAX + (2 << 20));
/// A byte of a selector, parsed.
const SELECTOR_FACTOR: usize = 80;
/// The longest that a watch may ask for: a moment that is further away cannot be told.
const TIMEOUT_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// How often a watch that allows it gets a bookmark.
const BOOKMARK_EVERY: Duration = Duration::from_secs(60);
/// A watch that names no `timeoutSeconds` ends after this long, up to twice as long
/// (`--min-request-timeout`).
const TIMEOUT_LEAST: Duration = Duration::from_secs(1800);

pub async fn watch(target: Target<'_>, query: &Query) -> Result<Response, Status> {
    let options = ListOptions::parse(query, true)?;
    let selector_bytes = SELECTOR_FACTOR * (options.labels.len() + options.fields.len());
    // The request context and its audit record live as long as the watch. A tenant chooses the size of
    // an impersonated user.
    let impersonated = Some(target.user).filter(|user| user.impersonator.is_some());
    let user_bytes =
        impersonated.map_or(0, |user| user.name.len() + user.uid.len() + user.attribute_bytes());
    let context_bytes = 2 * (user_bytes + target.namespace.len());
    let lasting = match target.share {
        Some(share) => Some(share.of_watch(selector_bytes + context_bytes).await?),
        None => None,
    };
    let selection = Selection::parse(target.info, target.version, options.labels, options.fields)?;
    let gone = target.surface.directory.ends(target.scope, &target.info.gr);
    let changed = target.surface.resolver.ends(target.scope, target.info);
    let begun = begin(selection.narrow(target), &options).await;
    let source = match begun {
        Ok(watch) => Source::Running(watch),
        // Once a request is well-formed and allowed, what fails is an ERROR event: clients expect
        // it in the stream, whether it happens at the start or later.
        Err(status) => Source::Failed(Some(status)),
    };
    let now = Instant::now();
    let timeout = options
        .timeout_secs
        .map_or_else(timeout, |secs| Duration::from_secs(secs).min(TIMEOUT_MAX));
    let lens = Lens::new(target, selection);
    let events = Stream {
        source,
        asked: options.revision.unwrap_or_default(),
        lens,
        bookmarks: options.bookmarks,
        initial: options.initial_events == Some(true),
        unsent: false,
        share: target.share.map(Share::of_events),
        _lasting: lasting,
        next_bookmark: now + BOOKMARK_EVERY,
        deadline: now + timeout,
        gone,
        changed,
    };
    Ok(Response::Watch(WatchAnswer {
        info: target.info.clone(),
        version: target.version.name.clone(),
        events: Box::new(events),
    }))
}

/// Spread out, so that watches that began together do not end together.
fn timeout() -> Duration {
    TIMEOUT_LEAST.mul_f64(1.0 + fastrand::f64())
}

async fn begin(target: Target<'_>, options: &ListOptions<'_>) -> Result<Box<dyn Watch>, Status> {
    let backend = &target.surface.backend;
    let failed = |e: Error| match e {
        Error::Compacted { asked, oldest } => watch_expired(asked.0, oldest.0),
        Error::TooNew { asked, newest } => too_new(asked.0, newest.0),
        other => from_registry(&other, target.about()),
    };
    let from = match (options.initial_events, options.revision) {
        (Some(true), None) => WatchFrom::Start { fresh: true },
        (Some(true), Some(Revision::ZERO)) => WatchFrom::Start { fresh: false },
        (Some(true), Some(at)) => {
            backend.revision(Freshness::AtLeast(at)).await.map_err(failed)?;
            WatchFrom::Start { fresh: false }
        }
        (_, None) => WatchFrom::After(backend.revision(Freshness::Newest).await.map_err(failed)?),
        (_, Some(Revision::ZERO)) => {
            WatchFrom::After(backend.revision(Freshness::Any).await.map_err(failed)?)
        }
        (_, Some(at)) => WatchFrom::After(at),
    };
    backend.watch(target.place(), from).await.map_err(failed)
}

enum Source {
    Running(Box<dyn Watch>),
    /// The error to hand out; `None` when that is done.
    Failed(Option<Status>),
}

struct Stream {
    source: Source,
    asked: Revision,
    lens: Lens,
    /// Pays for the events that are on their way to the client.
    share: Option<Share>,
    /// See [`Share::of_watch`].
    _lasting: Option<Share>,
    bookmarks: bool,
    /// The initial objects are not complete yet.
    initial: bool,
    /// Steps have been taken from `source`, but their events have not been returned. If the caller
    /// stopped waiting for them, it must not get a bookmark.
    unsent: bool,
    next_bookmark: Instant,
    deadline: Instant,
    /// Its cluster has gone, or its resource is defined otherwise.
    gone: Option<Receiver<bool>>,
    changed: Option<Receiver<bool>>,
}

/// Why a wait ended.
enum Woken {
    Steps(Result<Vec<Step>, Error>),
    Bookmark,
    Over,
}

#[async_trait::async_trait]
impl WatchEvents for Stream {
    async fn next(&mut self) -> Option<Vec<WatchEvent>> {
        // What was returned before has been sent, or all but a little.
        self.share.iter().for_each(Share::release);
        loop {
            let woken = match &mut self.source {
                Source::Failed(status) => return status.take().map(|s| vec![WatchEvent::Error(s)]),
                Source::Running(watch) => {
                    let wake_at = if self.bookmarks {
                        self.next_bookmark.min(self.deadline)
                    } else {
                        self.deadline
                    };
                    let next = async {
                        if let Some(share) = self.share.as_ref().filter(|_| watch.is_behind()) {
                            share.cover_later(BEHIND_BYTES).await;
                        }
                        watch.next().await
                    };
                    tokio::select! {
                        biased;
                        () = turned(&mut self.gone) => Woken::Over,
                        steps = next => Woken::Steps(steps),
                        // What was to be seen by the old definition is seen first.
                        () = turned(&mut self.changed) => Woken::Over,
                        () = tokio::time::sleep_until(wake_at) => {
                            if Instant::now() >= self.deadline { Woken::Over } else { Woken::Bookmark }
                        }
                    }
                }
            };
            let events = match woken {
                Woken::Steps(Ok(steps)) => {
                    self.unsent = true;
                    let events = self.events(steps).await;
                    self.unsent = false;
                    events
                }
                Woken::Steps(Err(error)) => {
                    self.source = Source::Failed(None);
                    vec![WatchEvent::Error(self.status(&error))]
                }
                Woken::Bookmark => self.bookmark().into_iter().collect(),
                Woken::Over => {
                    let last: Vec<WatchEvent> = self.bookmark().into_iter().collect();
                    self.source = Source::Failed(None);
                    last
                }
            };
            if !events.is_empty() {
                return Some(events);
            }
        }
    }

    /// A bookmark, if the watch wants one; none before the initial objects are complete.
    fn bookmark(&mut self) -> Option<WatchEvent> {
        self.next_bookmark = Instant::now() + BOOKMARK_EVERY;
        let Source::Running(watch) = &mut self.source else { return None };
        if !self.bookmarks || self.initial || self.unsent {
            return None;
        }
        let revision = watch.progress();
        self.asked = self.asked.max(revision);
        (revision > Revision::ZERO)
            .then_some(WatchEvent::Bookmark { revision, initial_events_end: false })
    }
}

/// Ends when it has turned true; never, when there is nothing to wait for.
async fn turned(receiver: &mut Option<Receiver<bool>>) {
    if let Some(receiver) = receiver
        && receiver.wait_for(|turned| *turned).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

impl Stream {
    fn status(&self, error: &Error) -> Status {
        match error {
            Error::Compacted { oldest, .. } => watch_expired(self.asked.0, oldest.0),
            Error::TooNew { asked, newest } => too_new(asked.0, newest.0),
            other => from_registry(other, crate::status::about(&self.lens.info, "")),
        }
    }

    async fn events(&mut self, steps: Vec<Step>) -> Vec<WatchEvent> {
        let mut events = Vec::with_capacity(steps.len());
        let bytes: usize = steps.iter().map(Step::bytes).sum();
        if let Some(share) = self.share.as_ref().filter(|_| bytes > UNPAID_BYTES_MAX) {
            share.cover_later(OBJECT_FACTOR * bytes).await;
        }
        for step in steps {
            match step {
                Step::Change(change) => {
                    self.asked = self.asked.max(change.entry.revision);
                    match self.lens.event(&change).await {
                        Ok(event) => events.extend(event),
                        Err(status) => {
                            self.source = Source::Failed(None);
                            events.push(WatchEvent::Error(status));
                            return events;
                        }
                    }
                }
                Step::Synced(revision) => {
                    self.asked = self.asked.max(revision);
                    if std::mem::take(&mut self.initial) && self.bookmarks {
                        events.push(WatchEvent::Bookmark { revision, initial_events_end: true });
                    }
                }
            }
        }
        events
    }
}
