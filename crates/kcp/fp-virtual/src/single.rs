//! A resolver that serves one resource.

use std::sync::Arc;

use fp_base::ClusterScope;
use fp_schema::ResourceInfo;
use fp_verbs::{Resolution, Resolver};
use tokio::sync::watch;

/// The served resource, or `None` until bootstrap has defined it.
pub struct SingleResource(pub Option<Arc<ResourceInfo>>);

impl Resolver for SingleResource {
    fn resolve(
        &self,
        _: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        _: bool,
    ) -> Resolution {
        match &self.0 {
            Some(info)
                if (&*info.gr.group, &*info.gr.resource, identity) == (group, resource, None) =>
            {
                Resolution::Found(info.clone())
            }
            Some(_) => Resolution::Unknown,
            None => Resolution::Unavailable("the server is still starting".into()),
        }
    }

    fn list(&self, _: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        self.0.iter().cloned().collect()
    }

    fn fingerprint(&self, _: &ClusterScope) -> u64 {
        self.0.as_ref().map_or(0, |info| info.content_hash)
    }

    fn watch_stop_signal(
        &self,
        _: &ClusterScope,
        _: &ResourceInfo,
    ) -> Option<watch::Receiver<bool>> {
        None
    }

    fn has_virtual_discovery(&self) -> bool {
        true
    }
}
