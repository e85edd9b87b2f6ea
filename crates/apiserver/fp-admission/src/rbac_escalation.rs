//! Prevents users from granting permissions that they do not hold.
//!
//! Writing a role requires the `escalate` verb or all of the role's permissions. Writing a binding
//! requires the `bind` verb or all permissions of the referenced role.
//!
//! Sources: Kubernetes' `registry/rbac/{escalation_check,helpers}.go`,
//! `registry/rbac/*/policybased/storage.go`, `registry/rbac/validation`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use fp_auth::{Attributes as AuthzAttributes, Authorizer, PolicyRule, rules};
use fp_base::{ClusterName, ClusterScope};
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value};

use crate::{Attributes, Operation, Plugin};

pub const PLUGIN: &str = "RBACEscalation";
const GROUP: &str = "rbac.authorization.k8s.io";

/// A role that a binding refers to.
#[derive(Clone, Copy, Debug)]
pub struct RoleRef<'a> {
    pub cluster: &'a ClusterName,
    /// The namespace of the binding. Empty for a ClusterRoleBinding.
    pub namespace: &'a str,
    /// `ClusterRole` or `Role`.
    pub kind: &'a str,
    pub name: &'a str,
}

/// Looks up the rules of a role as seen from its cluster. Returns `None` if the role does not
/// exist.
pub type RoleRules = Arc<dyn Fn(RoleRef<'_>) -> Option<Vec<PolicyRule>> + Send + Sync>;

pub struct RbacEscalation {
    pub authorizer: Arc<dyn Authorizer>,
    pub role_rules: RoleRules,
}

#[async_trait]
impl Plugin for RbacEscalation {
    fn name(&self) -> &'static str {
        PLUGIN
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let (Some(object), GROUP) = (object, &*attributes.info.gr.group) else { return Ok(()) };
        if attributes.user.is_master() || attributes.operation == Operation::Delete {
            return Ok(());
        }
        if attributes.old.is_some_and(|old| changes_only_gc_fields(object, old)) {
            return Ok(());
        }
        match &*attributes.info.gr.resource {
            "roles" | "clusterroles" => self.validate_role(attributes, object).await,
            "rolebindings" | "clusterrolebindings" => {
                self.validate_binding(attributes, object).await
            }
            _ => Ok(()),
        }
    }
}

impl RbacEscalation {
    async fn validate_role(
        &self,
        attributes: &Attributes<'_>,
        role: &Object,
    ) -> Result<(), Status> {
        let resource = &attributes.info.gr.resource;
        if self
            .is_allowed(attributes, "escalate", resource, attributes.namespace, role.name())
            .await
        {
            return Ok(());
        }
        self.confirm_no_escalation(attributes, role, &rules_of(role)).await?;
        let aggregates = |object: &Object| {
            let selectors =
                object.at(&["aggregationRule", "clusterRoleSelectors"]).and_then(Value::as_array);
            selectors.is_some_and(|list| !list.is_empty())
        };
        if aggregates(role) || attributes.old.is_some_and(aggregates) {
            // Aggregation can pull in any rule, so it requires all permissions.
            if self.confirm_no_escalation(attributes, role, &cluster_admin_rules()).await.is_err() {
                let reason = "must have cluster-admin privileges to use the aggregationRule";
                return Err(Status::forbidden(subject(attributes, role), reason));
            }
        }
        Ok(())
    }

    async fn validate_binding(
        &self,
        attributes: &Attributes<'_>,
        binding: &Object,
    ) -> Result<(), Status> {
        let kind = binding.text(&["roleRef", "kind"]).unwrap_or("");
        let name = binding.text(&["roleRef", "name"]).unwrap_or("");
        let resource = match kind {
            "ClusterRole" => "clusterroles",
            "Role" => "roles",
            _ => return Ok(()),
        };
        let namespace = attributes.namespace;
        if self.is_allowed(attributes, "bind", resource, namespace, name).await {
            return Ok(());
        }
        let found =
            (self.role_rules)(RoleRef { cluster: attributes.cluster, namespace, kind, name });
        let requested = found
            .ok_or_else(|| Status::not_found(StatusSubject { group: GROUP, resource, name }))?;
        self.confirm_no_escalation(attributes, binding, &requested).await
    }

    async fn is_allowed(
        &self,
        attributes: &Attributes<'_>,
        verb: &str,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> bool {
        let cluster = ClusterScope::One(attributes.cluster.clone());
        let request = AuthzAttributes {
            user: attributes.user,
            cluster: Some(&cluster),
            verb,
            group: GROUP,
            version: "*",
            resource,
            subresource: "",
            namespace,
            name,
            path: None,
            deep: false,
        };
        self.authorizer.authorize(&request).await.allowed()
    }

    /// Checks that the user holds all `requested` permissions. Otherwise, returns a 403 that lists
    /// the missing ones.
    async fn confirm_no_escalation(
        &self,
        attributes: &Attributes<'_>,
        object: &Object,
        requested: &[PolicyRule],
    ) -> Result<(), Status> {
        let cluster = ClusterScope::One(attributes.cluster.clone());
        let held = self.authorizer.rules(attributes.user, &cluster, attributes.namespace).await;
        let missing = rules::uncovered(&held.rules, requested);
        if missing.is_empty() {
            return Ok(());
        }
        let user = attributes.user;
        let described: BTreeSet<String> = compact(missing).iter().map(describe).collect();
        let described: Vec<String> = described.into_iter().collect();
        let mut reason = format!(
            "user {} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
            fp_go::quote(&user.name),
            quote_list(&user.groups),
            described.join("\n")
        );
        if let Some(incomplete) = held.incomplete {
            reason.push_str(&format!("; resolution errors: [{incomplete}]"));
        }
        Err(Status::forbidden(subject(attributes, object), reason))
    }
}

fn subject<'a>(attributes: &'a Attributes<'_>, object: &'a Object) -> StatusSubject<'a> {
    StatusSubject { group: GROUP, resource: &attributes.info.gr.resource, name: object.name() }
}

/// Parses the rules of a role. The role has passed validation, so no rules are lost to parse
/// errors.
fn rules_of(role: &Object) -> Vec<PolicyRule> {
    let rules = role.get("rules").filter(|v| !v.is_null());
    rules.and_then(|v| serde_json::from_value(v.clone()).ok()).unwrap_or_default()
}

fn cluster_admin_rules() -> [PolicyRule; 2] {
    let all = || vec!["*".to_owned()];
    [
        PolicyRule { verbs: all(), api_groups: all(), resources: all(), ..PolicyRule::default() },
        PolicyRule { verbs: all(), non_resource_urls: all(), ..PolicyRule::default() },
    ]
}

/// Returns whether an update only changes fields that the garbage collector modifies.
fn changes_only_gc_fields(object: &Object, old: &Object) -> bool {
    let mut object = object.clone();
    for field in ["finalizers", "managedFields", "ownerReferences", "selfLink"] {
        match old.at(&["metadata", field]) {
            Some(value) => object.set_meta(field, value.clone()),
            None => drop(object.remove_at(&["metadata", field])),
        }
    }
    object == *old
}

/// Joins rules that differ only by verb (`CompactRules`).
fn compact(rules: Vec<PolicyRule>) -> Vec<PolicyRule> {
    let mut out = Vec::new();
    let mut joined: BTreeMap<(String, String, Vec<String>), PolicyRule> = BTreeMap::new();
    for rule in rules {
        if rule.api_groups.len() != 1 || rule.resources.len() != 1 || rule.resource_names.len() > 1
        {
            out.push(rule);
            continue;
        }
        let key =
            (rule.api_groups[0].clone(), rule.resources[0].clone(), rule.resource_names.clone());
        match joined.get_mut(&key) {
            Some(found) => found.verbs.extend(rule.verbs),
            None => drop(joined.insert(key, rule)),
        }
    }
    out.extend(joined.into_values());
    out
}

/// Formats a list as `["a" "b"]`, like Go's `%q`.
fn quote_list(list: &[String]) -> String {
    let items: Vec<String> = list.iter().map(|s| fp_go::quote(s)).collect();
    format!("[{}]", items.join(" "))
}

/// Formats a rule as `{APIGroups:[""], Resources:["pods"], Verbs:["get"]}` (`CompactString`).
fn describe(rule: &PolicyRule) -> String {
    let parts: Vec<String> = [
        ("APIGroups", &rule.api_groups),
        ("Resources", &rule.resources),
        ("NonResourceURLs", &rule.non_resource_urls),
        ("ResourceNames", &rule.resource_names),
        ("Verbs", &rule.verbs),
    ]
    .into_iter()
    .filter(|(_, list)| !list.is_empty())
    .map(|(name, list)| format!("{name}:{}", quote_list(list)))
    .collect();
    format!("{{{}}}", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use fp_auth::{Rules, User, Verdict};
    use serde_json::json;

    use super::*;
    use crate::testing::{attributes, info, run};

    /// Lets the user get and list ConfigMaps and bind the ClusterRole `free`.
    struct LimitedAuthorizer;

    #[async_trait]
    impl Authorizer for LimitedAuthorizer {
        async fn authorize(&self, request: &AuthzAttributes<'_>) -> Verdict {
            match (request.verb, request.resource, request.name) {
                ("bind", "clusterroles", "free") => Verdict::allow(""),
                _ => Verdict::no_opinion(""),
            }
        }

        async fn rules(&self, _: &User, _: &ClusterScope, _: &str) -> Rules {
            Rules { rules: vec![rule("configmaps", &["get", "list"])], incomplete: None }
        }
    }

    fn rule(resource: &str, verbs: &[&str]) -> PolicyRule {
        PolicyRule {
            verbs: verbs.iter().map(|v| (*v).to_owned()).collect(),
            api_groups: vec![String::new()],
            resources: vec![resource.into()],
            ..PolicyRule::default()
        }
    }

    fn check(resource: &str, object: Value, want: Expect) {
        let plugin = RbacEscalation {
            authorizer: Arc::new(LimitedAuthorizer),
            role_rules: Arc::new(|role| {
                (role.name == "admin").then(|| vec![rule("secrets", &["get", "delete"])])
            }),
        };
        let info = info(GROUP, resource, false);
        let mut attributes = attributes(&info, Operation::Create, "", "x");
        let user = User::new("alice", &["a", "b"]);
        attributes.user = &user;
        let object = object.as_object().expect("test input is an object");
        let got = match run(plugin.validate(&attributes, Some(object))) {
            Ok(()) => "ok".to_owned(),
            Err(status) => format!("{} {}", status.code, status.message),
        };
        want.assert_eq(&got);
    }

    #[test]
    fn rejects_escalating_role() {
        let role = |resource: &str, verbs: Value| {
            json!({ "metadata": { "name": "x" },
                "rules": [{ "apiGroups": [""], "resources": [resource], "verbs": verbs }] })
        };
        check("clusterroles", role("configmaps", json!(["get"])), expect!["ok"]);
        check(
            "clusterroles",
            role("secrets", json!(["get", "list"])),
            expect![[r#"
                403 clusterroles.rbac.authorization.k8s.io "x" is forbidden: user "alice" (groups=["a" "b"]) is attempting to grant RBAC permissions not currently held:
                {APIGroups:[""], Resources:["secrets"], Verbs:["get" "list"]}"#]],
        );
        let aggregated = json!({ "metadata": { "name": "x" }, "aggregationRule": { "clusterRoleSelectors": [{}] } });
        check(
            "clusterroles",
            aggregated,
            expect![[
                r#"403 clusterroles.rbac.authorization.k8s.io "x" is forbidden: must have cluster-admin privileges to use the aggregationRule"#
            ]],
        );
    }

    #[test]
    fn rejects_escalating_binding() {
        let binding = |role: &str| {
            json!({ "metadata": { "name": "x" },
                "roleRef": { "apiGroup": GROUP, "kind": "ClusterRole", "name": role } })
        };
        check("clusterrolebindings", binding("free"), expect!["ok"]);
        check(
            "clusterrolebindings",
            binding("admin"),
            expect![[r#"
                403 clusterrolebindings.rbac.authorization.k8s.io "x" is forbidden: user "alice" (groups=["a" "b"]) is attempting to grant RBAC permissions not currently held:
                {APIGroups:[""], Resources:["secrets"], Verbs:["get" "delete"]}"#]],
        );
        check(
            "clusterrolebindings",
            binding("none"),
            expect![[r#"404 clusterroles.rbac.authorization.k8s.io "none" not found"#]],
        );
    }
}
