//! Starts the watch caches of a Go kcp before clients arrive.
//!
//! Go kcp starts a custom resource's cache on the first request for it, and cannot watch from an
//! earlier revision. Informers that move over from the old slot would get a 429 and then relist.

use std::collections::HashSet;
use std::time::Instant;

use serde_json::Value;

use super::{Error, Prober, SHARD_ADMIN};
use crate::limits;

/// Small pages, because a CRD can take 1.5 MiB.
const CRDS: &str = "apiextensions.k8s.io/v1/customresourcedefinitions?limit=2";
const BINDINGS: &str = "apis.kcp.io/v1alpha2/apibindings?limit=200";

impl Prober {
    /// Lists each custom resource once. Returns false if the time ran out first.
    pub fn start_watch_caches(&self) -> Result<bool, Error> {
        let (token, start) = (self.token(SHARD_ADMIN)?, Instant::now());
        let mut seen = HashSet::new();
        for list in [CRDS, BINDINGS] {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = self
                    .client
                    .get(&format!("/clusters/*/apis/{list}&continue={after}"), Some(&token))?;
                for (uid, path) in array(&page["items"]).iter().flat_map(resources) {
                    if start.elapsed() > limits::WATCH_CACHES_TIMEOUT {
                        return Ok(false);
                    }
                    if seen.insert(uid.to_owned()) {
                        // Even a 429 starts the cache.
                        let _ = self.quick_client.get(&path, Some(&token));
                    }
                }
                next =
                    page["metadata"]["continue"].as_str().filter(|t| !t.is_empty()).map(Into::into);
            }
        }
        Ok(true)
    }
}

/// Returns the definition UID and list path of each resource that a CRD or APIBinding provides.
fn resources(object: &Value) -> Vec<(&str, String)> {
    let cluster = text(&object["metadata"]["annotations"]["kcp.io/cluster"]);
    let path = |parts: [&Value; 3]| {
        format!("/clusters/{cluster}/apis/{}?limit=1", parts.map(text).join("/"))
    };
    let mut found = Vec::new();
    let spec = &object["spec"];
    if let Some(version) = array(&spec["versions"]).iter().find(|version| version["served"] == true)
    {
        let parts = [&spec["group"], &version["name"], &spec["names"]["plural"]];
        found.push((text(&object["metadata"]["uid"]), path(parts)));
    }
    for bound in array(&object["status"]["boundResources"]) {
        let parts = [&bound["group"], &bound["storageVersions"][0], &bound["resource"]];
        found.push((text(&bound["schema"]["UID"]), path(parts)));
    }
    found
}

fn array(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
