//! Resolves the resources that an export defines or claims.
//!
//! Invariant: a resource only resolves to a definition of the table that the gate has checked.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use fp_base::{ClusterScope, Gr, Segment};
use fp_kcp::claims;
use fp_kcp::export_watches::WatchKey;
use fp_kcp::exports::Export;
use fp_schema::ResourceInfo;
use fp_verbs::{Resolution, Resolver};
use tokio::sync::watch;

use super::request::{Access, ProviderRequest};
use crate::single::{READ_VERBS, with_verbs};

pub struct ExportResolver(pub Arc<ProviderRequest>);

impl ExportResolver {
    /// Returns the cluster's own definition or, if it has none, the export's.
    fn find(&self, scope: &ClusterScope, group: &str, resource: &str) -> Option<Arc<ResourceInfo>> {
        let (export, shared) = (self.0.export.as_ref()?, &self.0.shared);
        let access = Access::of(export, &claims::stored_gr(group, resource))?;
        let (table, resolver) = (access.table(), &shared.indexes.resolver);
        let definition =
            |export: &Arc<Export>| export.definition(&table.gr, &shared.schemas, resolver);
        let info = match (resolver.resolve(scope, group, resource, None, false).found(), &access) {
            (Some(info), _) => info,
            // A cluster that has not bound a claimed resource has no such objects, and gets none.
            (None, _) if !self.0.is_read => return None,
            (None, Access::Exported(_)) => definition(export)?,
            (None, Access::Claimed(_)) => {
                shared.indexes.exports.defining(table).iter().find_map(definition)?
            }
        };
        (claims::table_of(&info) == *table).then_some(info)
    }
}

impl Resolver for ExportResolver {
    fn resolve(
        &self,
        scope: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        _: bool,
    ) -> Resolution {
        let has_identity = |info: &Arc<ResourceInfo>| {
            identity.is_none_or(|requested| matches!(&info.segment, Segment::Identity(own) if own.as_str() == requested))
        };
        self.find(scope, group, resource)
            .filter(has_identity)
            .map_or(Resolution::Unknown, Resolution::Found)
    }

    /// Discovery is the same for every cluster, so it reveals nothing about any of them.
    fn list(&self, _: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        let Some(export) = &self.0.export else { return Vec::new() };
        let common = self.0.shared.indexes.resolver.list(&ClusterScope::All);
        let candidates: BTreeSet<&Gr> = export
            .schemas
            .keys()
            .chain(export.claims.keys())
            .chain(common.iter().map(|info| &info.gr))
            .collect();
        let infos = candidates
            .into_iter()
            .filter_map(|gr| self.find(&ClusterScope::All, &gr.group, &gr.resource));
        let is_read_only = |gr: &Gr| claims::is_bindings(gr) && !export.claims.contains_key(gr);
        infos
            .map(
                |info| {
                    if is_read_only(&info.gr) { with_verbs(&info, READ_VERBS.into()) } else { info }
                },
            )
            .collect()
    }

    fn fingerprint(&self, scope: &ClusterScope) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.list(scope).iter().for_each(|info| (&info.gr, info.content_hash).hash(&mut hasher));
        hasher.finish()
    }

    fn watch_stop_signal(
        &self,
        scope: &ClusterScope,
        info: &ResourceInfo,
    ) -> Option<watch::Receiver<bool>> {
        let (export, indexes) = (self.0.export.as_ref()?, &self.0.shared.indexes);
        if scope.one().is_some() && matches!(self.0.access, Some(Access::Exported(_))) {
            return indexes.resolver.watch_stop_signal(scope, info);
        }
        let key = WatchKey {
            export: export.label.clone(),
            scope: scope.clone(),
            table: claims::table_of(info),
        };
        let signal = indexes.consumers.watches.subscribe(key);
        // The export may have changed before the subscription.
        let is_current =
            self.0.current_export().is_some_and(|current| Arc::ptr_eq(&current, export));
        Some(if is_current { signal } else { watch::channel(true).1 })
    }

    fn is_virtual(&self) -> bool {
        true
    }
}
