//! Determines which API groups need an object to be replicated to other shards.

use fp_kcp::names::{self, group};
use fp_object::meta::Meta;
use fp_object::{Object, Value};

fn contains_any(rule: &Value, key: &str, any: &[&str]) -> bool {
    let list = rule.get(key).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).any(|x| any.contains(&x))
}

fn any_rule(role: &Object, predicate: impl Fn(&Value) -> bool) -> bool {
    role.get("rules").and_then(Value::as_array).into_iter().flatten().any(predicate)
}

/// Returns whether a role allows binding an export or accessing its content.
fn allows_bind(role: &Object) -> bool {
    any_rule(role, |r| {
        contains_any(r, "apiGroups", &[group::APIS, "*"])
            && ((contains_any(r, "resources", &["apiexports", "*"])
                && contains_any(r, "verbs", &["bind", "*"]))
                || contains_any(r, "resources", &["apiexports/content", "*"]))
    })
}

/// Returns whether a role allows using a workspace type.
fn allows_use(role: &Object) -> bool {
    any_rule(role, |r| {
        contains_any(r, "apiGroups", &[group::TENANCY, "*"])
            && contains_any(r, "resources", &["workspacetypes", "*"])
            && contains_any(r, "verbs", &["use", "initialize", "terminate", "*"])
    })
}

/// Returns whether a role allows access to a workspace.
fn allows_access(role: &Object) -> bool {
    any_rule(role, |r| {
        contains_any(r, "nonResourceURLs", &["/", "*", "/*"])
            && contains_any(r, "verbs", &["access", "*"])
    })
}

/// Returns whether a binding has a subject of a maximal permission policy.
pub fn is_policy_binding(binding: &Object) -> bool {
    let subjects = binding.get("subjects").and_then(Value::as_array);
    subjects.into_iter().flatten().any(|s| {
        let text = |key: &str| s.get(key).and_then(Value::as_str).unwrap_or("");
        text("name").starts_with(names::groups::BINDING_PREFIX)
            && ["User", "Group"].contains(&text("kind"))
            && text("apiGroup") == group::RBAC
    })
}

/// The permissions of a role that are relevant to other shards.
#[derive(Clone, Copy, Default)]
pub struct Grants {
    allows_bind: bool,
    allows_use: bool,
    allows_access: bool,
}

impl Grants {
    pub fn of(role: &Object) -> Self {
        Self {
            allows_bind: allows_bind(role),
            allows_use: allows_use(role),
            allows_access: allows_access(role),
        }
    }

    fn groups(self, cluster_groups: &[String]) -> Vec<&'static str> {
        let mut out = Vec::new();
        if self.allows_bind {
            out.push(group::APIS);
        }
        if self.allows_access && !cluster_groups.is_empty() {
            out.push(group::CORE);
        }
        if self.allows_use {
            out.push(group::TENANCY);
        }
        out
    }
}

/// Returns the groups that need a role. `has_policy_binding` checks whether a maximal permission
/// policy uses the role. `cluster_groups` lists the groups for which its cluster is replicated.
pub fn role_groups(
    role: Grants,
    has_policy_binding: impl FnOnce() -> bool,
    cluster_groups: &[String],
) -> Vec<&'static str> {
    let mut out = role.groups(cluster_groups);
    if !role.allows_bind && has_policy_binding() {
        out.insert(0, group::APIS);
    }
    out
}

/// Returns the groups that need a binding. `role` holds the grants of the referenced ClusterRole.
pub fn binding_groups(
    binding: &Object,
    role: Option<Grants>,
    cluster_groups: &[String],
) -> Vec<&'static str> {
    let by_role = binding.text(&["roleRef", "kind"]) == Some("ClusterRole");
    let role = role.filter(|_| by_role).unwrap_or_default();
    role_groups(role, || is_policy_binding(binding), cluster_groups)
}

/// Sets the annotation to `groups`, preserving any groups that these controllers do not manage.
pub fn annotate(object: &mut Object, groups: &[&str]) {
    const MANAGED_GROUPS: [&str; 3] = [group::APIS, group::CORE, group::TENANCY];
    let old = object.annotation(names::REPLICATE).unwrap_or("").to_owned();
    let mut all: Vec<&str> =
        old.split(',').filter(|g| !g.is_empty() && !MANAGED_GROUPS.contains(g)).collect();
    all.extend(groups);
    all.sort_unstable();
    let new = all.join(",");
    if new == old {
        return;
    }
    if new.is_empty() {
        object.remove_at(&["metadata", "annotations", names::REPLICATE]);
    } else {
        object.set_annotation(names::REPLICATE, &new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn object(value: Value) -> Object {
        value.as_object().cloned().unwrap_or_default()
    }

    #[test]
    fn roles_and_bindings() {
        let admin = object(json!({"rules": [
            {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]},
            {"nonResourceURLs": ["*"], "verbs": ["*"]},
        ]}));
        let binding = object(json!({"roleRef": {"kind": "ClusterRole"}, "subjects": []}));
        assert_eq!(
            binding_groups(&binding, Some(Grants::of(&admin)), &[]),
            ["apis.kcp.io", "tenancy.kcp.io"]
        );
        let replicated = ["apis.kcp.io".to_owned()];
        let all = ["apis.kcp.io", "core.kcp.io", "tenancy.kcp.io"];
        assert_eq!(binding_groups(&binding, Some(Grants::of(&admin)), &replicated), all);
        let policy = object(json!({"roleRef": {"kind": "ClusterRole"}, "subjects": [{
            "kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": "apis.kcp.io:binding:system:authenticated",
        }]}));
        let plain =
            object(json!({"rules": [{"apiGroups": ["a"], "resources": ["b"], "verbs": ["get"]}]}));
        let plain = Grants::of(&plain);
        assert_eq!(role_groups(plain, || is_policy_binding(&policy), &[]), ["apis.kcp.io"]);
        assert!(role_groups(plain, || false, &replicated).is_empty());
    }

    #[test]
    fn annotate_preserves_unmanaged_groups() {
        let mut o =
            object(json!({"metadata": {"annotations": {names::REPLICATE: "core.kcp.io,x.io"}}}));
        annotate(&mut o, &["apis.kcp.io"]);
        assert_eq!(o.annotation(names::REPLICATE), Some("apis.kcp.io,x.io"));
        annotate(&mut o, &[]);
        assert_eq!(o.annotation(names::REPLICATE), Some("x.io"));
    }
}
