//! Compares each cluster's plain and aggregated discovery, formatted as one line per group, list
//! and resource.
//!
//! Order is ignored, because Go kcp lists CRD groups and resources in random order. A unit test in
//! fp-http covers the order of the built-in ones.

use it::Server;
use serde_json::Value;

use super::normalize::Normalizer;
use super::{CLUSTERS, diff_lines, get, read_golden_file};

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

pub fn differences(server: &Server, normalizer: &Normalizer) -> Vec<String> {
    let golden = read_golden_file("discovery.txt");
    let golden: Vec<(&str, &str)> =
        golden.lines().filter_map(|line| line.split_once(' ')).collect();
    let diff_cluster = |(digit, cluster): (usize, &&'static str)| {
        let digit = digit.to_string();
        let expected = golden.iter().filter(|(clusters, _)| clusters.contains(&digit));
        let expected: Vec<String> = expected.map(|(_, line)| (*line).to_owned()).collect();
        let expected_aggregated =
            expected.iter().filter_map(|line| to_aggregated_line(line)).collect();
        let cluster_name = normalizer.cluster(cluster);
        let actual = plain_discovery(server, &cluster_name)
            .iter()
            .map(|line| normalizer.text(line))
            .collect();
        let mut out = diff_lines(&format!("discovery {cluster}"), actual, expected);
        out.extend(diff_lines(
            &format!("aggregated {cluster}"),
            aggregated_discovery(server, &cluster_name),
            expected_aggregated,
        ));
        out
    };
    CLUSTERS.iter().enumerate().flat_map(diff_cluster).collect()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().filter(|text| !text.is_empty()).unwrap_or("-")
}

/// Joins a list of strings with commas. For a list of objects, joins their `key` fields.
fn join_list(list: &Value, key: &str) -> String {
    let items = list.as_array().into_iter().flatten();
    let texts: Vec<&str> = items.filter_map(|i| i.as_str().or_else(|| i[key].as_str())).collect();
    if texts.is_empty() { "-".into() } else { texts.join(",") }
}

fn plain_discovery(server: &Server, cluster: &str) -> Vec<String> {
    let mut out = Vec::new();
    let mut versions = vec!["v1".to_owned()];
    let groups = get(server, cluster, "/apis");
    for group in groups["groups"].as_array().expect("groups") {
        let line = group_line(group);
        let group_document = get(server, cluster, &format!("/apis/{}", text(group, "name")));
        assert_eq!(
            (group_line(&group_document), text(&group_document, "kind")),
            (line.clone(), "APIGroup")
        );
        out.push(line);
        let listed = group["versions"].as_array().expect("versions").iter();
        versions.extend(listed.map(|v| text(v, "groupVersion").to_owned()));
    }
    for version in versions {
        let root = if version.contains('/') { "apis" } else { "api" };
        let list = get(server, cluster, &format!("/{root}/{version}"));
        let (version, kind) = (text(&list, "groupVersion"), text(&list, "kind"));
        out.push(format!("list {version} {} {kind}", text(&list, "apiVersion")));
        let resources = list["resources"].as_array().expect("resources");
        out.extend(resources.iter().map(|resource| plain_line(version, resource)));
    }
    out
}

fn group_line(group: &Value) -> String {
    let addresses = group["serverAddressByClientCIDRs"].as_array().into_iter().flatten();
    let addresses: Vec<String> = addresses
        .map(|a| format!("{}={}", text(a, "clientCIDR"), text(a, "serverAddress")))
        .collect();
    format!(
        "group {} {} {} {}",
        text(group, "name"),
        text(&group["preferredVersion"], "groupVersion"),
        join_list(&group["versions"], "groupVersion"),
        if addresses.is_empty() { "-".into() } else { addresses.join(",") },
    )
}

fn plain_line(version: &str, resource: &Value) -> String {
    let hash = match (version, text(resource, "storageVersionHash")) {
        // A CRD's hash depends on its random cluster name.
        ("stable.example.dev/v1", hash) if hash != "-" => "<hash>",
        (_, hash) => hash,
    };
    let scope = if resource["namespaced"] == true { "namespaced" } else { "cluster" };
    let kind_group_version = format!("{}/{}", text(resource, "group"), text(resource, "version"));
    let names = [text(resource, "name"), text(resource, "kind"), text(resource, "singularName")];
    format!("{} hash={hash}", line(version, names, scope, &kind_group_version, resource))
}

/// Formats the resource fields that both discovery formats have. `from` provides the fields that
/// have the same name in both.
fn line(
    version: &str,
    names: [&str; 3],
    scope: &str,
    kind_group_version: &str,
    from: &Value,
) -> String {
    let list = |key: &str| join_list(&from[key], "");
    format!(
        "{version} {} {scope} {kind_group_version} {} short={} categories={}",
        names.join(" "),
        list("verbs"),
        list("shortNames"),
        list("categories"),
    )
}

/// Converts a line of plain discovery to the aggregated format, which has no addresses, hashes or
/// lists.
fn to_aggregated_line(line: &str) -> Option<String> {
    let drop_last_field = |line: &str| line.rsplit_once(' ').map(|(head, _)| head.to_owned());
    if line.starts_with("list ") { None } else { drop_last_field(line) }
}

fn aggregated_discovery(server: &Server, cluster: &str) -> Vec<String> {
    let token = server.token("shard-admin");
    let mut out = Vec::new();
    for root in ["/api", "/apis"] {
        let path = format!("/clusters/{cluster}{root}");
        let response = server.request("GET", &path, Some(&token), &[("Accept", AGGREGATED)], b"");
        let response = response.expect("a response");
        assert_eq!(response.header("content-type"), Some(AGGREGATED));
        for group in response.json()["items"].as_array().expect("items") {
            aggregated_group(group, &mut out);
        }
    }
    out
}

fn aggregated_group(group: &Value, out: &mut Vec<String>) {
    let name = text(&group["metadata"], "name");
    let full = |version: &Value| match name {
        "-" => text(version, "version").to_owned(),
        name => format!("{name}/{}", text(version, "version")),
    };
    let versions = group["versions"].as_array().expect("versions");
    if name != "-" {
        let names: Vec<String> = versions.iter().map(full).collect();
        out.push(format!("group {name} {} {}", names[0], names.join(",")));
    }
    for version in versions {
        assert_eq!(text(version, "freshness"), "Current");
        let gv = full(version);
        for resource in version["resources"].as_array().expect("resources") {
            let scope = text(resource, "scope").to_lowercase();
            let path = text(resource, "resource");
            let names = [path, text(&resource["responseKind"], "kind")];
            let names = [names[0], names[1], text(resource, "singularResource")];
            out.push(line(
                &gv,
                names,
                &scope,
                &kind_group_version(&gv, &resource["responseKind"]),
                resource,
            ));
            for sub in resource["subresources"].as_array().into_iter().flatten() {
                let path = format!("{path}/{}", text(sub, "subresource"));
                let names = [&path, text(&sub["responseKind"], "kind"), "-"];
                out.push(line(
                    &gv,
                    names,
                    &scope,
                    &kind_group_version(&gv, &sub["responseKind"]),
                    sub,
                ));
            }
        }
    }
}

/// Returns the kind's group and version if they differ from the resource's, and `-/-` otherwise.
fn kind_group_version(gv: &str, kind: &Value) -> String {
    let (group, version) = (text(kind, "group"), text(kind, "version"));
    let own = if group == "-" { version.to_owned() } else { format!("{group}/{version}") };
    if own == gv { "-/-".into() } else { format!("{group}/{version}") }
}
