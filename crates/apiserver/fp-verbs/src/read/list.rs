//! The list verb and its result.

use std::sync::{Arc, Weak};

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_object::status::Status;
use fp_registry::{Backend, Error, Freshness, ListQuery, Page};
use fp_schema::ResourceInfo;

use super::continue_token::ContinueToken;
use super::projection::Projection;
use super::select::Selection;
use crate::report::metrics;
use crate::request::Query;
use crate::request::options::ListOptions;
use crate::resolved_request::ResolvedRequest;
use crate::status::{from_registry, subject};
use crate::view::{ObjectBody, ObjectView};

const CONTINUE_EXPIRED: &str = "The provided continue parameter is too old \
    to display a consistent list result. You can start a new list without \
    the continue parameter, or use the continue token in this response to \
    retrieve the remainder of the results. Continuing with the provided \
    token results in an inconsistent list - objects that were created, \
    modified, or deleted between the time the first chunk was returned \
    and now may show up in the list.";

/// The maximum number of unreadable objects listed in a warning.
const WARNING_NAMES_MAX: usize = 10;

/// `metadata` of a list.
#[derive(Clone, Debug, Default)]
pub struct ListMeta {
    pub resource_version: String,
    pub continue_token: Option<String>,
    pub remaining: Option<u64>,
}

/// The result of a list. Its objects are read lazily as they are sent.
pub struct List {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub meta: ListMeta,
    pub items: Items,
    /// Whether items include `apiVersion` and `kind`. Go omits them from built-in lists, except in
    /// virtual workspaces.
    pub has_typed_items: bool,
}

impl List {
    /// `revision` is the one at which the objects were read.
    pub(crate) fn new(
        resolved: ResolvedRequest<'_>,
        revision: Revision,
        meta: ListMeta,
        source: ItemSource,
    ) -> Self {
        let backend = resolved.surface.backend.clone();
        let items = Items { source, n_read: 0, backend, revision };
        let has_typed_items = !resolved.info.is_builtin() || resolved.surface.resolver.is_virtual();
        Self {
            info: resolved.info.clone(),
            version: resolved.version.name.clone(),
            meta,
            items,
            has_typed_items,
        }
    }
}

/// A cursor over a list's objects. A clone continues from the same position.
#[derive(Clone)]
pub struct Items {
    source: ItemSource,
    n_read: usize,
    backend: Arc<dyn Backend>,
    revision: Revision,
}

#[derive(Clone)]
pub(crate) enum ItemSource {
    Stored(Arc<Projection>, Arc<Vec<Arc<Entry>>>),
    Ready(Arc<Vec<ObjectView>>),
    /// See [`Items::downgrade`].
    Weak(Arc<Projection>, Arc<[WeakEntry]>),
}

/// An object that the list does not keep in memory.
pub(crate) struct WeakEntry {
    key: ObjectKey,
    json_len: usize,
    entry: Weak<Entry>,
}

impl Items {
    /// Switches to weak references, so that a slow client does not pin the objects in memory. If an
    /// object changes before it is sent, its old state is read from the store's history.
    pub fn downgrade(&mut self) {
        let ItemSource::Stored(projection, entries) = &self.source else { return };
        // The objects of a mixed list come from several tables, so a key does not identify them.
        if !projection.mixed {
            let weak = entries.iter().map(|entry| WeakEntry {
                key: entry.key.clone(),
                json_len: entry.json.len(),
                entry: Arc::downgrade(entry),
            });
            self.source = ItemSource::Weak(projection.clone(), weak.collect());
        }
    }

    async fn read(&self, projection: &Projection, weak: &WeakEntry) -> Result<Arc<Entry>, Status> {
        if let Some(entry) = weak.entry.upgrade() {
            return Ok(entry);
        }
        let freshness = Freshness::Exact(self.revision);
        let subject = subject(&projection.info, &weak.key.name);
        let found = self.backend.get(&projection.info, &weak.key, freshness).await;
        found
            .map_err(|error| from_registry(&error, subject))?
            .ok_or_else(|| Status::not_found(subject))
    }

    /// Returns the next batch of about `target_bytes` of JSON and its actual size, or `None` at the
    /// end. The batch can be empty if its objects no longer match the selector after webhook
    /// conversion.
    pub async fn next(
        &mut self,
        target_bytes: usize,
    ) -> Result<Option<(Vec<ObjectView>, usize)>, Status> {
        let start = self.n_read;
        let mut bytes = 0;
        while bytes < target_bytes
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
            ItemSource::Stored(projection, entries) => {
                projection.select_views(entries[range].to_vec()).await?
            }
            ItemSource::Ready(views) => views[range].to_vec(),
            ItemSource::Weak(projection, all) => {
                let mut entries = Vec::with_capacity(range.len());
                for weak in &all[range] {
                    entries.push(self.read(projection, weak).await?);
                }
                projection.select_views(entries).await?
            }
        };
        Ok(Some((views, bytes)))
    }

    /// Returns the JSON size of the remaining objects, or `None` if it exceeds `max`.
    pub fn remaining_bytes_up_to(&self, max: usize) -> Option<usize> {
        let mut bytes = 0;
        for index in self.n_read.. {
            match self.len_of(index) {
                Some(len) if bytes + len <= max => bytes += len,
                Some(_) => return None,
                None => break,
            }
        }
        Some(bytes)
    }

    fn len_of(&self, index: usize) -> Option<usize> {
        // Add one byte for the separating comma.
        let len = match &self.source {
            ItemSource::Stored(_, entries) => entries.get(index)?.json.len(),
            ItemSource::Weak(_, all) => all.get(index)?.json_len,
            ItemSource::Ready(views) => match &views.get(index)?.body {
                ObjectBody::Entry(entry) => entry.json.len(),
                ObjectBody::Object(object) => fp_object::json::encoded_len(&**object),
            },
        };
        Some(len + 1)
    }
}

pub(crate) async fn list(
    resolved: ResolvedRequest<'_>,
    query: &Query,
    warnings: &mut Vec<String>,
) -> Result<List, Status> {
    let options = ListOptions::parse(query, false)?;
    let selection =
        Selection::parse(resolved.info, resolved.version, options.labels, options.fields)?;
    let projection = Projection::new(resolved, selection);
    let (page, meta) = read_page(resolved, &options, &projection.selection).await?;
    warnings.extend(unreadable_warning(resolved.info, &page.unreadable));
    let source = ItemSource::Stored(Arc::new(projection), Arc::new(page.entries));
    Ok(List::new(resolved, page.revision, meta, source))
}

/// Builds a warning about unreadable objects. Kubernetes fails the whole list instead, which lets
/// one bad row break every client that lists the resource.
fn unreadable_warning(info: &ResourceInfo, unreadable: &[ObjectKey]) -> Option<String> {
    let name = |key: &ObjectKey| match &*key.namespace {
        "" => format!("{:?}", &*key.name),
        namespace => format!("\"{namespace}/{}\"", key.name),
    };
    let mut names: Vec<_> = unreadable.iter().take(WARNING_NAMES_MAX).map(name).collect();
    if unreadable.len() > WARNING_NAMES_MAX {
        names.push(format!("and {} more", unreadable.len() - WARNING_NAMES_MAX));
    }
    let resource = &info.gr.resource;
    (!names.is_empty()).then(|| {
        format!("{resource} that cannot be read are not in this list: {}", names.join(", "))
    })
}

/// Reads one page of the objects selected by a list or deletecollection, along with the list
/// metadata.
pub(crate) async fn read_page(
    resolved: ResolvedRequest<'_>,
    options: &ListOptions<'_>,
    selection: &Selection,
) -> Result<(Page, ListMeta), Status> {
    let collection = selection.narrow(resolved).collection();
    let token = match options.continue_token {
        "" => None,
        _ if options.revision.is_some_and(|r| r != Revision::ZERO) => {
            return Err(Status::bad_request(
                "specifying resource version is not allowed when using continue",
            ));
        }
        text => Some(ContinueToken::decode(
            text,
            resolved.scope,
            resolved.info.namespaced(),
            collection.namespace,
        )?),
    };
    let freshness = match &token {
        None => options.freshness(),
        Some(token) => token.revision.map_or(Freshness::Newest, Freshness::Exact),
    };
    let reads_history = resolved.surface.backend.reads_history(&collection, freshness);
    if !reads_history {
        metrics::count_cached_list(resolved.info);
    }
    let _guard = match resolved.reservation.filter(|_| reads_history) {
        Some(reservation) => Some(reservation.acquire_history_permit().await?),
        None => None,
    };
    let filter = |entry: &Entry| selection.matches(entry);
    let query = ListQuery {
        freshness,
        start_after: token.as_ref().map(|t| &t.after),
        // Kubernetes' watch cache ignores the limit at resourceVersion 0.
        limit: if freshness == Freshness::Any { 0 } else { options.limit },
        filter: if selection.is_empty() { None } else { Some(&filter) },
    };
    let page = resolved.surface.backend.list(collection, query).await.map_err(|error| {
        match (error, &token) {
            (Error::Compacted { .. }, Some(token)) => {
                let mut status = Status::expired(CONTINUE_EXPIRED);
                status.continue_token =
                    Some(ContinueToken { revision: None, after: token.after.clone() }.encode());
                status
            }
            (error, _) => from_registry(&error, resolved.subject()),
        }
    })?;
    let meta = build_meta(&page, selection);
    Ok((page, meta))
}

fn build_meta(page: &Page, selection: &Selection) -> ListMeta {
    let continue_token = page.entries.last().filter(|_| page.more).map(|last| {
        ContinueToken { revision: Some(page.revision), after: last.key.clone() }.encode()
    });
    ListMeta {
        resource_version: page.revision.to_string(),
        remaining: page.remaining.filter(|_| selection.is_empty() && continue_token.is_some()),
        continue_token,
    }
}
