//! Finds the resources that a workspace serves.

use fp_base::ClusterPath;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::binding::{API_BINDINGS, API_EXPORTS};
use crate::client::{Client, Error, Resource};
use crate::session::LOGICAL_CLUSTERS;

/// The maximum number of versions to read per group. Each takes a request.
const VERSIONS_MAX: usize = 5;
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':').remove(b'~');

/// A resource in its preferred version.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResourceType {
    pub group: String,
    version: String,
    #[serde(rename = "name")]
    pub plural: String,
    pub kind: String,
    pub namespaced: bool,
    pub verbs: Vec<String>,
    short_names: Vec<String>,
}

impl ResourceType {
    fn cluster_scoped(Resource(group, version, plural): Resource, kind: &str) -> Self {
        let (group, version, plural) = (group.into(), version.into(), plural.into());
        Self { group, version, plural, kind: kind.into(), ..Self::default() }
    }

    pub fn api_bindings() -> Self {
        Self::cluster_scoped(API_BINDINGS, "APIBinding")
    }

    pub fn api_exports() -> Self {
        Self::cluster_scoped(API_EXPORTS, "APIExport")
    }

    pub fn schemas() -> Self {
        let resource = Resource("apis.kcp.io", "v1alpha1", "apiresourceschemas");
        Self::cluster_scoped(resource, "APIResourceSchema")
    }

    pub fn logical_clusters() -> Self {
        Self::cluster_scoped(LOGICAL_CLUSTERS, "LogicalCluster")
    }

    pub fn crds() -> Self {
        let resource = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions");
        Self::cluster_scoped(resource, "CustomResourceDefinition")
    }

    /// Describes an RBAC resource well enough to build its URLs.
    pub fn rbac(plural: &'static str) -> Self {
        Self::cluster_scoped(Resource("rbac.authorization.k8s.io", "v1", plural), "")
    }

    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.group == group && self.plural == plural
    }

    pub fn is_listable(&self) -> bool {
        self.verbs.iter().any(|verb| verb == "list")
    }

    /// Returns `<plural>.<group>`.
    pub fn name(&self) -> String {
        let dot = if self.group.is_empty() { "" } else { "." };
        format!("{}{dot}{}", self.plural, self.group)
    }

    /// Returns the URL path of an object, or of a list if `name` is empty.
    pub fn path(&self, namespace: &str, name: &str) -> String {
        let mut path = group_path(&self.group, &self.version);
        let scope = if namespace.is_empty() { "" } else { "namespaces" };
        for segment in [scope, namespace, &self.plural, name].iter().filter(|s| !s.is_empty()) {
            path.push('/');
            path.extend(utf8_percent_encode(segment, ESCAPED));
        }
        path
    }
}

/// Lists the resources of a workspace. Skips groups that disappear in the meantime.
pub fn types(client: &Client, workspace: &ClusterPath) -> Result<Vec<ResourceType>, Error> {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "camelCase", default)]
    struct Document {
        name: String,
        version: String,
        groups: Vec<Document>,
        versions: Vec<Document>,
        resources: Vec<ResourceType>,
    }
    let all: Document = client.send_json(workspace, "/apis", None)?;
    // The preferred version comes first, but may lack some of the group's resources.
    let versions = all
        .groups
        .iter()
        .flat_map(|g| g.versions.iter().take(VERSIONS_MAX).map(|v| (&*g.name, &*v.version)));
    let mut types: Vec<ResourceType> = Vec::new();
    for (group, version) in [("", "v1")].into_iter().chain(versions) {
        let list: Document = match client.send_json(workspace, &group_path(group, version), None) {
            Err(error) if error.is_not_found() => continue,
            list => list?,
        };
        for kind in list.resources {
            if !kind.plural.contains('/') && !types.iter().any(|t| t.is(group, &kind.plural)) {
                types.push(ResourceType { group: group.into(), version: version.into(), ..kind });
            }
        }
    }
    Ok(types)
}

/// Finds a resource by its plural, kind or short name, optionally followed by `.<group>`.
pub fn find<'a>(types: &'a [ResourceType], text: &str) -> Option<&'a ResourceType> {
    let text = text.to_lowercase();
    let (name, group) = text.split_once('.').map_or((&*text, None), |(n, g)| (n, Some(g)));
    types.iter().find(|t| {
        let is_named = t.plural == name
            || t.kind.eq_ignore_ascii_case(name)
            || t.short_names.iter().any(|short| short == name);
        is_named && group.is_none_or(|group| t.group == group)
    })
}

fn group_path(group: &str, version: &str) -> String {
    if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") }
}
