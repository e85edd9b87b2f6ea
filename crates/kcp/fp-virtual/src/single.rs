//! A resolver that serves one resource.

use std::sync::Arc;

use fp_base::ClusterScope;
use fp_schema::ResourceInfo;
use fp_verbs::{Resolution, Resolver, Surface};
use tokio::sync::watch;

/// The served resource, or `None` until bootstrap has defined it.
pub struct SingleResource(Option<Arc<ResourceInfo>>);

impl SingleResource {
    /// Serves one of the shard's system resources with these verbs.
    pub fn new(shard: &Surface, group: &str, resource: &str, verbs: Vec<&'static str>) -> Self {
        let info = shard.resolver.resolve(&ClusterScope::All, group, resource, None, false).found();
        Self(info.map(|info| with_verbs(&info, verbs)))
    }
}

pub const READ_VERBS: [&str; 3] = ["get", "list", "watch"];

/// Returns a copy of a definition that has other verbs.
pub fn with_verbs(info: &ResourceInfo, verbs: Vec<&'static str>) -> Arc<ResourceInfo> {
    // OpenAPI documents are cached by this hash, and they depend on the verbs.
    let content_hash = info.content_hash.wrapping_add(verbs.len() as u64);
    Arc::new(ResourceInfo { verbs, content_hash, ..info.clone() })
}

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

    fn is_virtual(&self) -> bool {
        true
    }
}
