//! Filters stored objects and converts them to the requested version for a list or watch.

use std::sync::Arc;

use fp_informer::Entry;
use fp_object::Object;
use fp_object::status::Status;
use fp_registry::{Change, ChangeKind};
use fp_schema::ResourceInfo;

use super::select::Selection;
use crate::resolved_request::{ResolvedRequest, mixed_view};
use crate::surface::ConversionCache;
use crate::view::{self, ObjectBody, ObjectView, WatchEvent};
use crate::webhook_client::WebhookClient;

/// The selectors and API version of a list or watch.
pub struct Projection {
    pub info: Arc<ResourceInfo>,
    pub webhook_client: WebhookClient,
    pub conversion_cache: Arc<ConversionCache>,
    pub version: Arc<str>,
    pub mixed: bool,
    pub selection: Selection,
}

impl Projection {
    pub fn new(resolved: ResolvedRequest<'_>, selection: Selection) -> Self {
        Self {
            info: resolved.info.clone(),
            webhook_client: resolved.surface.webhook_client.clone(),
            conversion_cache: resolved.surface.conversion_cache.clone(),
            version: resolved.version.name.clone(),
            mixed: resolved.mixed,
            selection,
        }
    }

    /// Converts a change into a watch event. Returns `None` if neither the old nor the new object
    /// is selected.
    pub async fn event(&self, change: &Change) -> Result<Option<WatchEvent>, Status> {
        let entry = &change.entry;
        let was_selected = match (&change.old, change.kind) {
            (Some(old), _) => self.selects(old).await?,
            (None, ChangeKind::Modified | ChangeKind::Deleted) => self.selects(entry).await?,
            (None, ChangeKind::Added) => false,
        };
        let is_selected = change.kind != ChangeKind::Deleted && self.selects(entry).await?;
        Ok(match (was_selected, is_selected) {
            (false, false) => None,
            (false, true) => Some(WatchEvent::Added(self.view(entry.clone()).await?)),
            (true, true) => Some(WatchEvent::Modified(self.view(entry.clone()).await?)),
            (true, false) if change.kind == ChangeKind::Deleted => {
                Some(WatchEvent::Deleted(self.view(entry.clone()).await?))
            }
            // The object no longer matches. Send its last matching state with the revision of the
            // change.
            (true, false) => {
                let old =
                    change.old.as_ref().expect("a previously selected object has an old state");
                let object = self.object(old).await?;
                let object = view::with_revision(object, entry.revision);
                Some(WatchEvent::Deleted(view::from_object(&self.info, self.version(), object)))
            }
        })
    }

    async fn selects(&self, entry: &Entry) -> Result<bool, Status> {
        if self.selection.is_empty() {
            return Ok(true);
        }
        let may_match = self.selection.matches(entry);
        if !may_match || !self.selection.needs_webhook() {
            return Ok(may_match);
        }
        Ok(self.selection.matches_converted(entry, &self.object(entry).await?))
    }

    async fn object(&self, entry: &Entry) -> Result<Object, Status> {
        view::in_version(&self.webhook_client, &self.info, self.version(), entry).await
    }

    fn version(&self) -> &fp_schema::VersionInfo {
        self.info.version(&self.version).unwrap_or_else(|| self.info.storage_version())
    }

    async fn view(&self, entry: Arc<Entry>) -> Result<ObjectView, Status> {
        let views = self.views(vec![entry]).await?;
        Ok(views.into_iter().next().expect("there is one view per entry"))
    }

    async fn views(&self, entries: Vec<Arc<Entry>>) -> Result<Vec<ObjectView>, Status> {
        let (info, version) = (&self.info, self.version());
        if self.mixed {
            return Ok(entries.iter().map(|entry| mixed_view(info, version, entry)).collect());
        }
        view::from_entries(
            &self.webhook_client,
            Some(&self.conversion_cache),
            info,
            version,
            entries,
        )
        .await
    }

    /// Converts entries that have passed [`Selection::matches`], and drops those that turn out not
    /// to match after conversion.
    pub async fn select_views(&self, entries: Vec<Arc<Entry>>) -> Result<Vec<ObjectView>, Status> {
        if !self.selection.needs_webhook() {
            return self.views(entries).await;
        }
        let views = self.views(entries.clone()).await?;
        let pairs = entries.iter().zip(views);
        let is_selected = |(entry, view): &(&Arc<Entry>, ObjectView)| match &view.body {
            ObjectBody::Entry(entry) => self.selection.matches_converted(entry, &entry.object()),
            ObjectBody::Object(object) => self.selection.matches_converted(entry, object),
        };
        Ok(pairs.filter(is_selected).map(|(_, view)| view).collect())
    }
}
