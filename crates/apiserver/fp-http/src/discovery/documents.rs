//! Renders the discovery documents of a cluster.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::{ClusterScope, Gv};
use fp_object::json;
use fp_object::status::Status;
use fp_schema::crd::info::by_priority;
use fp_schema::{Origin, ResourceInfo, VersionInfo};
use fp_verbs::RequestContext;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// Identifies a discovery document.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum DocumentId {
    /// `/api` if `core` is set, otherwise `/apis`.
    Groups {
        core: bool,
        aggregated: bool,
    },
    Group(String),
    Resources(String, String),
}

/// The resources that a cluster serves.
pub struct ClusterApis {
    pub infos: Vec<Arc<ResourceInfo>>,
    scope: ClusterScope,
    /// Whether to imitate the separate discovery handler of kcp's virtual workspaces. That handler
    /// always lists `v1`, computes a different storage version hash, and has no aggregated form.
    is_virtual: bool,
}

/// Returns the discovery paths for the index at `/`. As in Go kcp, only built-in groups are
/// included.
pub fn paths(context: &RequestContext) -> Vec<String> {
    let Some(scope) = &context.cluster else { return Vec::new() };
    let apis = ClusterApis::new(context, scope);
    let mut out: Vec<String> = ["/api", "/apis", "/apis/"].map(str::to_owned).into();
    for group in apis.groups().iter().filter(|g| g.builtin) {
        let root =
            if group.name.is_empty() { "/api".into() } else { format!("/apis/{}", group.name) };
        out.extend(group.versions.iter().map(|v| format!("{root}/{v}")));
        if !group.name.is_empty() {
            out.push(root);
        }
    }
    out
}

/// An API group. The first entry in `versions` is the preferred version.
struct Group<'a> {
    name: &'a str,
    versions: Vec<&'a str>,
    /// Whether the group has a built-in resource. Go kcp only lists the server's address for such
    /// groups.
    builtin: bool,
}

impl ClusterApis {
    pub fn new(context: &RequestContext, scope: &ClusterScope) -> Self {
        let resolver = &context.surface.resolver;
        Self {
            infos: resolver.list(scope),
            scope: scope.clone(),
            is_virtual: resolver.is_virtual(),
        }
    }

    pub fn render(&self, id: &DocumentId, address: &str) -> Result<Vec<u8>, Status> {
        let address = [ServerAddress { client_cidr: "0.0.0.0/0", server_address: address }];
        match id {
            DocumentId::Groups { core, aggregated: true } => Ok(self.aggregated(*core)),
            DocumentId::Groups { core: true, .. } => {
                let core = self.groups().into_iter().find(|g| g.name.is_empty());
                let versions = core.map_or_else(
                    || Vec::from_iter(self.is_virtual.then_some("v1")),
                    |g| g.versions,
                );
                Ok(json::to_vec(&ApiVersions {
                    kind: "APIVersions",
                    versions,
                    addresses: &address,
                }))
            }
            DocumentId::Groups { .. } => {
                let groups = self.groups();
                let groups = groups.iter().filter(|g| !g.name.is_empty());
                let groups: Vec<_> = groups.map(|g| ApiGroup::new(g, &address)).collect();
                let list = ApiGroupList { kind: "APIGroupList", api_version: "v1", groups };
                Ok(json::to_vec(&list))
            }
            DocumentId::Group(name) => {
                let groups = self.groups();
                let group =
                    groups.iter().find(|g| g.name == name).ok_or_else(Status::no_such_resource)?;
                let mut group = ApiGroup::new(group, &address);
                (group.kind, group.api_version) = (Some("APIGroup"), Some("v1"));
                Ok(json::to_vec(&group))
            }
            DocumentId::Resources(group, version) => self.resources(group, version),
        }
    }

    fn groups(&self) -> Vec<Group<'_>> {
        let mut groups: Vec<Group<'_>> = Vec::new();
        let mut index_by_name = HashMap::new();
        for info in &self.infos {
            let name = &*info.gr.group;
            let served = info.versions.iter().filter(|v| v.served).map(|v| &*v.name);
            let index = *index_by_name.entry(name).or_insert_with(|| {
                groups.push(Group { name, versions: Vec::new(), builtin: false });
                groups.len() - 1
            });
            let group = &mut groups[index];
            group.builtin |= info.is_builtin();
            for version in served {
                if !group.versions.contains(&version) {
                    group.versions.push(version);
                }
            }
        }
        groups.retain(|g| !g.versions.is_empty());
        for group in &mut groups {
            group.versions.sort_by(|a, b| by_priority(a, b));
        }
        groups
    }

    fn resources(&self, group: &str, version: &str) -> Result<Vec<u8>, Status> {
        let mut resources = Vec::new();
        let mut is_served = false;
        for info in self.infos.iter().filter(|i| &*i.gr.group == group) {
            let Some(version_info) = info.version(version).filter(|v| v.served) else { continue };
            is_served = true;
            resources.push(ApiResource {
                name: info.gr.resource.to_string(),
                singular_name: &info.singular,
                namespaced: info.namespaced(),
                group: None,
                version: None,
                kind: &info.kind,
                verbs: Some(info.verbs.clone()),
                short_names: &info.short_names,
                categories: &info.categories,
                storage_version_hash: storage_version_hash(info, self),
            });
            let is_listed =
                |sub: &SubResource<'_>| !self.is_virtual || matches!(sub.name, "status" | "scale");
            let is_read_only = info.verbs.contains(&"list") && !info.verbs.contains(&"update");
            let has_verbs = !(self.is_virtual && is_read_only);
            for sub in subresources(info, version_info).into_iter().filter(is_listed) {
                resources.push(ApiResource {
                    name: format!("{}/{}", info.gr.resource, sub.name),
                    singular_name: "",
                    namespaced: info.namespaced(),
                    group: sub.gv.map(|(group, _)| group),
                    version: sub.gv.map(|(_, version)| version),
                    kind: sub.kind,
                    verbs: has_verbs.then_some(sub.verbs),
                    short_names: &[],
                    categories: &[],
                    storage_version_hash: None,
                });
            }
        }
        if !is_served {
            return Err(Status::no_such_resource());
        }
        Ok(resource_list(group, version, resources))
    }

    /// Renders the aggregated document (`apidiscovery.k8s.io/v2`).
    fn aggregated(&self, core: bool) -> Vec<u8> {
        let mut items = Vec::new();
        for group in self.groups().iter().filter(|g| g.name.is_empty() == core) {
            let versions = group.versions.iter().map(|version| {
                let infos = self.infos.iter().filter(|i| &*i.gr.group == group.name);
                let resources: Vec<_> = infos
                    .filter_map(|info| Some((info, info.version(version).filter(|v| v.served)?)))
                    .map(|(info, version_info)| aggregated_resource(info, version_info))
                    .collect();
                serde_json::json!({"version": version, "resources": resources, "freshness": "Current"})
            });
            let versions: Vec<_> = versions.collect();
            // The core group's name is empty, so Go omits it.
            let metadata = match group.name {
                "" => serde_json::json!({}),
                name => serde_json::json!({ "name": name }),
            };
            items.push(serde_json::json!({"metadata": metadata, "versions": versions}));
        }
        json::to_vec(&serde_json::json!({"kind": "APIGroupDiscoveryList",
            "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {}, "items": items}))
    }
}

fn aggregated_resource(info: &ResourceInfo, version: &VersionInfo) -> fp_object::Value {
    let kind = |group: &str, version: &str, kind: &str| serde_json::json!({"group": group, "version": version, "kind": kind});
    let mut out = serde_json::json!({
        "resource": &*info.gr.resource,
        "responseKind": kind(&info.gr.group, &version.name, &info.kind),
        "scope": if info.namespaced() { "Namespaced" } else { "Cluster" },
        "singularResource": &*info.singular,
        "verbs": info.verbs,
    });
    if !info.short_names.is_empty() {
        out["shortNames"] = info.short_names.clone().into();
    }
    if !info.categories.is_empty() {
        out["categories"] = info.categories.clone().into();
    }
    let subs: Vec<_> = subresources(info, version)
        .into_iter()
        .map(|sub| {
            let (group, version) = sub.gv.unwrap_or((&info.gr.group, &version.name));
            serde_json::json!({"subresource": sub.name,
                "responseKind": kind(group, version, sub.kind), "verbs": sub.verbs})
        })
        .collect();
    if !subs.is_empty() {
        out["subresources"] = subs.into();
    }
    out
}

pub fn resource_list(group: &str, version: &str, resources: Vec<ApiResource<'_>>) -> Vec<u8> {
    json::to_vec(&ApiResourceList {
        kind: "APIResourceList",
        // Go omits `apiVersion` for the core group.
        api_version: (!group.is_empty()).then_some("v1"),
        group_version: &Gv::new(group, version).to_string(),
        resources,
    })
}

/// A subresource as listed in discovery. `gv` is set if its kind belongs to a different group.
struct SubResource<'a> {
    name: &'a str,
    kind: &'a str,
    gv: Option<(&'static str, &'static str)>,
    verbs: Vec<&'static str>,
}

fn subresources<'a>(info: &'a ResourceInfo, version: &'a VersionInfo) -> Vec<SubResource<'a>> {
    let same_kind = |name: &'a str, verbs: &[&'static str]| SubResource {
        name,
        kind: &info.kind,
        gv: None,
        verbs: verbs.to_vec(),
    };
    let all = ["get", "patch", "update"];
    let mut out: Vec<SubResource<'a>> = Vec::new();
    if version.status {
        out.push(same_kind("status", &all));
    }
    if version.scale.is_some() {
        let gv = Some(("autoscaling", "v1"));
        out.push(SubResource { name: "scale", kind: "Scale", gv, verbs: all.to_vec() });
    }
    for name in info.strategy.map_or(&[][..], |s| s.subresources) {
        out.push(match *name {
            "token" => SubResource {
                name,
                kind: "TokenRequest",
                gv: Some(("authentication.k8s.io", "v1")),
                verbs: vec!["create"],
            },
            "finalize" => same_kind(name, &["update"]),
            name => same_kind(name, &all),
        });
    }
    if info.is_builtin() {
        // Go sorts the subresources of built-in resources by path, but not those of CRDs.
        out.sort_by_key(|s| s.name);
    }
    out
}

/// Clients use this hash to detect a change of the storage version. For a CRD, kcp hashes
/// `<cluster>/<group>/<version>/<version>/<kind>`.
fn storage_version_hash(info: &ResourceInfo, apis: &ClusterApis) -> Option<String> {
    let (group, kind) = (&info.gr.group, &info.kind);
    let version = &info.storage_version().name;
    let cluster = match (&info.origin, &apis.scope) {
        _ if apis.is_virtual => {
            return Some(hash(&format!("/{group}/{version}/{kind}")));
        }
        (Origin::Builtin, _) => return fp_builtin::storage_version_hash(info),
        (Origin::System { .. }, _) => "system:system-crds",
        (Origin::Bound { .. }, _) => "system:bound-crds",
        (Origin::Crd { .. }, ClusterScope::One(name)) => name.as_str(),
        (Origin::Crd { .. }, ClusterScope::All) => "",
    };
    let gv = Gv::new(group, version);
    Some(hash(&format!("{cluster}/{gv}/{version}/{kind}")))
}

fn hash(text: &str) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(&Sha256::digest(text.as_bytes())[..8])
}

#[derive(Serialize)]
struct ServerAddress<'a> {
    #[serde(rename = "clientCIDR")]
    client_cidr: &'a str,
    #[serde(rename = "serverAddress")]
    server_address: &'a str,
}

#[derive(Serialize)]
struct ApiVersions<'a> {
    kind: &'static str,
    versions: Vec<&'a str>,
    #[serde(rename = "serverAddressByClientCIDRs")]
    addresses: &'a [ServerAddress<'a>],
}

#[derive(Serialize)]
struct ApiGroupList<'a> {
    kind: &'static str,
    #[serde(rename = "apiVersion")]
    api_version: &'static str,
    groups: Vec<ApiGroup<'a>>,
}

#[derive(Serialize)]
struct ApiGroup<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    #[serde(rename = "apiVersion", skip_serializing_if = "Option::is_none")]
    api_version: Option<&'static str>,
    name: &'a str,
    versions: Vec<GroupVersion<'a>>,
    #[serde(rename = "preferredVersion")]
    preferred: GroupVersion<'a>,
    #[serde(rename = "serverAddressByClientCIDRs", skip_serializing_if = "Option::is_none")]
    addresses: Option<&'a [ServerAddress<'a>]>,
}

#[derive(Clone, Serialize)]
struct GroupVersion<'a> {
    #[serde(rename = "groupVersion")]
    group_version: String,
    version: &'a str,
}

impl<'a> ApiGroup<'a> {
    fn new(group: &Group<'a>, addresses: &'a [ServerAddress<'a>]) -> Self {
        let name = group.name;
        let versions: Vec<GroupVersion<'a>> = group
            .versions
            .iter()
            .map(|v| GroupVersion { group_version: Gv::new(name, v).to_string(), version: v })
            .collect();
        Self {
            kind: None,
            api_version: None,
            name,
            preferred: versions[0].clone(),
            versions,
            addresses: group.builtin.then_some(addresses),
        }
    }
}

#[derive(Serialize)]
struct ApiResourceList<'a> {
    kind: &'static str,
    #[serde(rename = "apiVersion", skip_serializing_if = "Option::is_none")]
    api_version: Option<&'static str>,
    #[serde(rename = "groupVersion")]
    group_version: &'a str,
    resources: Vec<ApiResource<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiResource<'a> {
    name: String,
    singular_name: &'a str,
    namespaced: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'a str>,
    kind: &'a str,
    verbs: Option<Vec<&'static str>>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    short_names: &'a [String],
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    categories: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    storage_version_hash: Option<String>,
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use fp_base::ClusterName;
    use fp_object::Value;

    use super::*;

    /// Compares against the output of Go kcp, with one resource per line.
    #[test]
    fn builtin_resources_match_kcp() {
        let scope = ClusterScope::One(ClusterName::root());
        let apis =
            ClusterApis { infos: fp_builtin::resources().to_vec(), scope, is_virtual: false };
        let mut out = String::new();
        for group in apis.groups() {
            assert!(group.builtin);
            let body = apis.resources(group.name, group.versions[0]).unwrap();
            let list: Value = serde_json::from_slice(&body).unwrap();
            let text = |v: &Value| match v.as_str() {
                None | Some("") => "-".to_owned(),
                Some(text) => text.to_owned(),
            };
            let words = |v: &Value| {
                let list: Vec<_> = v.as_array().into_iter().flatten().map(&text).collect();
                if list.is_empty() { "-".to_owned() } else { list.join(" ") }
            };
            let (gv, api_version) = (text(&list["groupVersion"]), text(&list["apiVersion"]));
            writeln!(out, "{gv} apiVersion={api_version}").unwrap();
            for r in list["resources"].as_array().unwrap() {
                let scope = if r["namespaced"] == true { "namespaced" } else { "cluster" };
                let other = match r["group"].as_str() {
                    Some(group) => format!(" {group}/{}", text(&r["version"])),
                    None => String::new(),
                };
                let (short, categories) = (words(&r["shortNames"]), words(&r["categories"]));
                writeln!(
                    out,
                    "  {} {} {scope}{other} {} [{}] short={short} categories={categories} hash={}",
                    text(&r["name"]),
                    text(&r["kind"]),
                    text(&r["singularName"]),
                    words(&r["verbs"]),
                    text(&r["storageVersionHash"]),
                )
                .unwrap();
            }
        }
        expect_test::expect_file!["builtins.txt"].assert_eq(&out);
    }

    #[test]
    fn system_crd_hash_matches_kcp() {
        // The hash that Go kcp gives apis.kcp.io/v1alpha2 APIExport.
        let got = hash("system:system-crds/apis.kcp.io/v1alpha2/v1alpha2/APIExport");
        assert_eq!(got, "NKCfL4yZ0MU=");
    }
}
