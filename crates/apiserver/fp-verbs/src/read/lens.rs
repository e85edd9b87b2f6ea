//! How one list or watch sees the stored objects: which are selected, and in which version.

use std::sync::Arc;

use fp_informer::Entry;
use fp_object::Object;
use fp_object::status::Status;
use fp_registry::{Change, ChangeKind};
use fp_schema::ResourceInfo;

use super::select::Selection;
use crate::outbound::Outbound;
use crate::surface::Converted;
use crate::target::{Target, mixed_view};
use crate::view::{self, Content, View, WatchEvent};

/// The request's way of looking.
pub struct Lens {
    pub info: Arc<ResourceInfo>,
    pub outbound: Outbound,
    pub converted: Arc<Converted>,
    pub version: Arc<str>,
    pub mixed: bool,
    pub selection: Selection,
}

impl Lens {
    pub fn new(target: Target<'_>, selection: Selection) -> Self {
        Self {
            info: target.info.clone(),
            outbound: target.surface.outbound.clone(),
            converted: target.surface.converted.clone(),
            version: target.version.name.clone(),
            mixed: target.mixed,
            selection,
        }
    }

    /// The event of a change; `None`: it is not selected.
    pub async fn event(&self, change: &Change) -> Result<Option<WatchEvent>, Status> {
        let entry = &change.entry;
        let was = match (&change.old, change.kind) {
            (_, ChangeKind::Deleted) => self.selects(entry).await?,
            (Some(old), _) => self.selects(old).await?,
            (None, ChangeKind::Modified) => self.selects(entry).await?,
            (None, ChangeKind::Added) => false,
        };
        let is = change.kind != ChangeKind::Deleted && self.selects(entry).await?;
        Ok(match (was, is) {
            (false, false) => None,
            (false, true) => Some(WatchEvent::Added(self.view(entry.clone()).await?)),
            (true, true) => Some(WatchEvent::Modified(self.view(entry.clone()).await?)),
            (true, false) if change.kind == ChangeKind::Deleted => {
                Some(WatchEvent::Deleted(self.view(entry.clone()).await?))
            }
            // It left the selection: its last selected state, at the revision of the change.
            (true, false) => {
                let old = change.old.as_ref().expect("it was selected, so there was one");
                let object = self.object(old).await?;
                let object = view::with_revision(object, entry.revision);
                Some(WatchEvent::Deleted(view::of_object(&self.info, self.version(), object)))
            }
        })
    }

    async fn selects(&self, entry: &Entry) -> Result<bool, Status> {
        if self.selection.is_empty() {
            return Ok(true);
        }
        let may_be = self.selection.matches(entry);
        if !may_be || !self.selection.needs_calls() {
            return Ok(may_be);
        }
        Ok(self.selection.decides(entry, &self.object(entry).await?))
    }

    async fn object(&self, entry: &Entry) -> Result<Object, Status> {
        view::in_version(&self.outbound, &self.info, self.version(), entry).await
    }

    fn version(&self) -> &fp_schema::VersionInfo {
        self.info.version(&self.version).unwrap_or_else(|| self.info.storage_version())
    }

    async fn view(&self, entry: Arc<Entry>) -> Result<View, Status> {
        let views = self.views(vec![entry]).await?;
        Ok(views.into_iter().next().expect("as many come back as were given"))
    }

    async fn views(&self, entries: Vec<Arc<Entry>>) -> Result<Vec<View>, Status> {
        let (info, version) = (&self.info, self.version());
        if self.mixed {
            return Ok(entries.iter().map(|entry| mixed_view(info, version, entry)).collect());
        }
        view::of_entries(&self.outbound, Some(&self.converted), info, version, entries).await
    }

    /// The views of those entries that are selected for sure, after [`Selection::matches`] has
    /// chosen them.
    pub async fn selected(&self, entries: Vec<Arc<Entry>>) -> Result<Vec<View>, Status> {
        if !self.selection.needs_calls() {
            return self.views(entries).await;
        }
        let views = self.views(entries.clone()).await?;
        let pairs = entries.iter().zip(views);
        let is_selected = |(entry, view): &(&Arc<Entry>, View)| match &view.content {
            Content::Entry(entry) => self.selection.decides(entry, &entry.object()),
            Content::Object(object) => self.selection.decides(entry, object),
        };
        Ok(pairs.filter(is_selected).map(|(_, view)| view).collect())
    }
}
