//! list, and its answer.

use std::sync::{Arc, Weak};

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_object::status::Status;
use fp_registry::{Backend, Error, Freshness, ListQuery, Page};
use fp_schema::ResourceInfo;

use super::lens::Lens;
use super::select::Selection;
use super::token::Token;
use crate::request::Query;
use crate::request::options::ListOptions;
use crate::status::{about, from_registry};
use crate::target::Target;
use crate::view::{Content, View};

const CONTINUE_EXPIRED: &str = "The provided continue parameter is too old \
    to display a consistent list result. You can start a new list without \
    the continue parameter, or use the continue token in this response to \
    retrieve the remainder of the results. Continuing with the provided \
    token results in an inconsistent list - objects that were created, \
    modified, or deleted between the time the first chunk was returned \
    and now may show up in the list.";

/// How many unreadable objects a warning names.
const NAMED_MAX: usize = 10;

/// `metadata` of a list.
#[derive(Clone, Debug, Default)]
pub struct ListMeta {
    pub resource_version: String,
    pub continue_token: Option<String>,
    pub remaining: Option<u64>,
}

/// The answer of a list. Its objects are read while they are sent.
pub struct List {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub meta: ListMeta,
    pub items: Items,
}

impl List {
    /// `revision` is the one at which the objects were read.
    pub(crate) fn new(
        target: Target<'_>,
        revision: Revision,
        meta: ListMeta,
        source: Source,
    ) -> Self {
        let backend = target.surface.backend.clone();
        let items = Items { source, n_read: 0, backend, revision };
        Self { info: target.info.clone(), version: target.version.name.clone(), meta, items }
    }
}

/// A list's objects in order, of which some have been read. A clone starts where this one is.
#[derive(Clone)]
pub struct Items {
    source: Source,
    n_read: usize,
    backend: Arc<dyn Backend>,
    revision: Revision,
}

#[derive(Clone)]
pub(crate) enum Source {
    Stored(Arc<Lens>, Arc<Vec<Arc<Entry>>>),
    Ready(Arc<Vec<View>>),
    /// See [`Items::let_go`].
    Loose(Arc<Lens>, Arc<[Loose]>),
}

/// An object that the list does not keep in memory.
pub(crate) struct Loose {
    key: ObjectKey,
    json_len: usize,
    entry: Weak<Entry>,
}

impl Items {
    /// Stops keeping the objects in memory, for a client that may read slowly. If an object changes
    /// before it is sent, its old state is read from the store's history.
    pub fn let_go(&mut self) {
        let Source::Stored(lens, entries) = &self.source else { return };
        // The objects of a mixed list come from several tables, so a key does not identify them.
        if !lens.mixed {
            let loose = entries.iter().map(|entry| Loose {
                key: entry.key.clone(),
                json_len: entry.json.len(),
                entry: Arc::downgrade(entry),
            });
            self.source = Source::Loose(lens.clone(), loose.collect());
        }
    }

    async fn read(&self, lens: &Lens, loose: &Loose) -> Result<Arc<Entry>, Status> {
        if let Some(entry) = loose.entry.upgrade() {
            return Ok(entry);
        }
        let at = Freshness::Exact(self.revision);
        let about = about(&lens.info, &loose.key.name);
        let found = self.backend.get(&lens.info, &loose.key, at).await;
        found.map_err(|error| from_registry(&error, about))?.ok_or_else(|| Status::not_found(about))
    }

    /// The next objects, until they have `wanted` bytes of JSON, and how many they have; `None`
    /// after the last one. A webhook may be asked for them, and may leave none.
    pub async fn next(&mut self, wanted: usize) -> Result<Option<(Vec<View>, usize)>, Status> {
        let start = self.n_read;
        let mut bytes = 0;
        while bytes < wanted
            && let Some(len) = self.len_of(self.n_read)
        {
            self.n_read += 1;
            bytes += len;
        }
        let range = start..self.n_read;
        if range.is_empty() {
            return Ok(None);
        }
        let views = match &self.source {
            Source::Stored(lens, entries) => lens.selected(entries[range].to_vec()).await?,
            Source::Ready(views) => views[range].to_vec(),
            Source::Loose(lens, all) => {
                let mut entries = Vec::with_capacity(range.len());
                for loose in &all[range] {
                    entries.push(self.read(lens, loose).await?);
                }
                lens.selected(entries).await?
            }
        };
        Ok(Some((views, bytes)))
    }

    /// How much JSON is left to read, unless it is more than `max`.
    pub fn bytes_within(&self, max: usize) -> Option<usize> {
        let mut bytes = 0;
        for at in self.n_read.. {
            match self.len_of(at) {
                Some(len) if bytes + len <= max => bytes += len,
                Some(_) => return None,
                None => break,
            }
        }
        Some(bytes)
    }

    fn len_of(&self, at: usize) -> Option<usize> {
        // Every object takes some space in the answer, if only a comma.
        let len = match &self.source {
            Source::Stored(_, entries) => entries.get(at)?.json.len(),
            Source::Loose(_, all) => all.get(at)?.json_len,
            Source::Ready(views) => match &views.get(at)?.content {
                Content::Entry(entry) => entry.json.len(),
                Content::Object(object) => fp_object::json::length(&**object),
            },
        };
        Some(len + 1)
    }
}

pub(crate) async fn list(
    target: Target<'_>,
    query: &Query,
    warnings: &mut Vec<String>,
) -> Result<List, Status> {
    let options = ListOptions::parse(query, false)?;
    let selection = Selection::parse(target.info, target.version, options.labels, options.fields)?;
    let lens = Lens::new(target, selection);
    let (page, meta) = page(target, &options, &lens.selection).await?;
    warnings.extend(incomplete(target.info, &page.unreadable));
    let source = Source::Stored(Arc::new(lens), Arc::new(page.entries));
    Ok(List::new(target, page.revision, meta, source))
}

/// Kubernetes refuses such a list as a whole. Then one bad row would stop every client that lists.
fn incomplete(info: &ResourceInfo, unreadable: &[ObjectKey]) -> Option<String> {
    let name = |key: &ObjectKey| match &*key.namespace {
        "" => format!("{:?}", &*key.name),
        namespace => format!("\"{namespace}/{}\"", key.name),
    };
    let mut names: Vec<_> = unreadable.iter().take(NAMED_MAX).map(name).collect();
    if unreadable.len() > NAMED_MAX {
        names.push(format!("and {} more", unreadable.len() - NAMED_MAX));
    }
    let resource = &info.gr.resource;
    (!names.is_empty()).then(|| {
        format!("{resource} that cannot be read are not in this list: {}", names.join(", "))
    })
}

/// One page of what a list (or deletecollection) selects, and the list's metadata.
pub(crate) async fn page(
    target: Target<'_>,
    options: &ListOptions<'_>,
    selection: &Selection,
) -> Result<(Page, ListMeta), Status> {
    let place = selection.narrow(target).place();
    let token = match options.continue_token {
        "" => None,
        _ if options.revision.is_some_and(|r| r != Revision::ZERO) => {
            return Err(Status::bad_request(
                "specifying resource version is not allowed when using continue",
            ));
        }
        text => Some(Token::decode(text, target.scope, target.info.namespaced(), place.namespace)?),
    };
    let freshness = match &token {
        None => options.freshness(),
        Some(token) => token.revision.map_or(Freshness::Newest, Freshness::Exact),
    };
    let _turn =
        match target.share.filter(|_| target.surface.backend.reads_history(&place, freshness)) {
            Some(share) => Some(share.history_turn().await?),
            None => None,
        };
    let filter = |entry: &Entry| selection.matches(entry);
    let query = ListQuery {
        freshness,
        start_after: token.as_ref().map(|t| &t.after),
        // Kubernetes' cache ignores a limit when any state will do.
        limit: if freshness == Freshness::Any { 0 } else { options.limit },
        filter: if selection.is_empty() { None } else { Some(&filter) },
    };
    let page =
        target.surface.backend.list(place, query).await.map_err(|error| match (error, &token) {
            (Error::Compacted { .. }, Some(token)) => {
                let mut status = Status::expired(CONTINUE_EXPIRED);
                status.continue_token =
                    Some(Token { revision: None, after: token.after.clone() }.encode());
                status
            }
            (error, _) => from_registry(&error, target.about()),
        })?;
    let meta = meta(&page, selection);
    Ok((page, meta))
}

fn meta(page: &Page, selection: &Selection) -> ListMeta {
    let continue_token = page
        .entries
        .last()
        .filter(|_| page.more)
        .map(|last| Token { revision: Some(page.revision), after: last.key.clone() }.encode());
    ListMeta {
        resource_version: page.revision.to_string(),
        remaining: page.remaining.filter(|_| selection.is_empty() && continue_token.is_some()),
        continue_token,
    }
}
