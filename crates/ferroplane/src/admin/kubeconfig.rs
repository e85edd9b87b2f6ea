//! The contents of `admin.kubeconfig`.
//!
//! It has the same clusters, users and contexts as kcp's. kcp discards everything else on every
//! start, which moves the user to `root` without notice. We keep what the user has added.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

pub const SHARD_ADMIN: &str = "shard-admin";
pub const KCP_ADMIN: &str = "kcp-admin";
pub const USER: &str = "user";

const CA: &str = "certificate-authority-data";

/// Returns the tokens in a kubeconfig, by user name.
pub fn tokens(config: &Value) -> BTreeMap<String, String> {
    let pair = |user: &Value| {
        Some((user["name"].as_str()?.to_owned(), user["user"]["token"].as_str()?.to_owned()))
    };
    entries(config, "users").iter().filter_map(pair).collect()
}

/// Builds the kubeconfig for the given user names and tokens, and adds the user's part of `old`.
pub fn build(base_url: &str, ca_pem: &[u8], tokens: &[(&str, &str)], old: &Value) -> Value {
    let ca = STANDARD.encode(ca_pem);
    let cluster = |name: &str, path: &str| json!({"name": name, "cluster": {CA: ca, "server": format!("{base_url}{path}")}});
    let context = |name: &str, cluster: &str, user: &str| {
        let mut context = json!({"cluster": cluster, "user": user});
        if let Some(namespace) = find(old, "contexts", name)["context"].get("namespace") {
            context["namespace"] = namespace.clone();
        }
        json!({"name": name, "context": context})
    };
    let mut clusters = vec![
        cluster("base", ""),
        cluster("root", "/clusters/root"),
        cluster("system:admin", "/clusters/system:admin"),
    ];
    let mut contexts = vec![
        context("base", "base", KCP_ADMIN),
        context("root", "root", KCP_ADMIN),
        context("shard-base", "base", SHARD_ADMIN),
        context("system:admin", "system:admin", SHARD_ADMIN),
    ];
    if tokens.iter().any(|(name, _)| *name == USER) {
        contexts.push(context(USER, "root", USER));
    }
    let user = |(name, token): &(&str, &str)| json!({"name": name, "user": {"token": token}});
    let mut users = tokens.iter().map(user).collect();

    let old_base_url = find(old, "clusters", "base")["cluster"]["server"].as_str();
    for entry in keep_others(&mut clusters, entries(old, "clusters")) {
        let path =
            old_base_url.and_then(|old| entry["cluster"]["server"].as_str()?.strip_prefix(old));
        if let Some(path) = path.filter(|path| path.is_empty() || path.starts_with('/')) {
            // This entry points to this server, whose address or certificate may have changed.
            entry["cluster"]["server"] = format!("{base_url}{path}").into();
            if let Some(old_ca) = entry["cluster"].get_mut(CA) {
                *old_ca = ca.as_str().into();
            }
        }
    }
    keep_others(&mut contexts, entries(old, "contexts"));
    keep_others(&mut users, entries(old, "users"));
    let current = old["current-context"].as_str();
    let current = current.filter(|name| contexts.iter().any(|context| context["name"] == *name));
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "preferences": {},
        "clusters": clusters,
        "contexts": contexts,
        "current-context": current.unwrap_or("root"),
        "users": users,
    })
}

/// Appends the old entries whose names are not in `new`, and returns the appended part.
fn keep_others<'a>(new: &'a mut Vec<Value>, old: &[Value]) -> &'a mut [Value] {
    let n_own = new.len();
    for entry in old {
        if !new.iter().any(|own| own["name"] == entry["name"]) {
            new.push(entry.clone());
        }
    }
    &mut new[n_own..]
}

fn entries<'a>(config: &'a Value, section: &str) -> &'a [Value] {
    config[section].as_array().map(Vec::as_slice).unwrap_or_default()
}

fn find<'a>(config: &'a Value, section: &str, name: &str) -> &'a Value {
    entries(config, section).iter().find(|entry| entry["name"] == name).unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_current_workspace_at_a_new_address() {
        let mut old = build("https://old:1", b"old", &[(KCP_ADMIN, "a")], &Value::Null);
        let mut add = |section: &str, entry| old[section].as_array_mut().unwrap().push(entry);
        let cluster = |name, url| json!({"name": name, "cluster": {"server": url, CA: "b2xk"}});
        add("clusters", cluster("here", "https://old:1/clusters/root:acme"));
        add("clusters", cluster("elsewhere", "https://old:12/clusters/root"));
        add("contexts", json!({"name": "here", "context": {"cluster": "here"}}));
        old["current-context"] = "here".into();

        let new = build("https://new:2", b"new", &[(KCP_ADMIN, "b")], &old);
        assert_eq!(new["current-context"], "here");
        let moved = json!({"server": "https://new:2/clusters/root:acme", CA: "bmV3"});
        assert_eq!(find(&new, "clusters", "here")["cluster"], moved);
        assert_eq!(find(&new, "clusters", "elsewhere"), find(&old, "clusters", "elsewhere"));
        assert_eq!(tokens(&new), [(KCP_ADMIN.into(), "b".into())].into());

        old["current-context"] = "gone".into();
        assert_eq!(build("https://new:2", b"new", &[], &old)["current-context"], "root");
    }
}
