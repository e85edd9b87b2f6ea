//! Indexes the RBAC roles and bindings of all clusters and evaluates requests against them.
//!
//! The index holds a parsed copy of each workspace's roles and bindings. Equal strings and rule
//! lists are not deduplicated, because a new workspace only has one binding.

mod bindings;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use parking_lot::RwLock;

use self::bindings::{Binding, Bindings, ByName, set, set_nested};
use crate::{Attributes, PolicyRule, User, rules};

/// The kinds of `rbac.authorization.k8s.io`, each with or without a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RbacKind {
    Role,
    Binding,
}

impl RbacKind {
    /// Returns the kind for a resource name such as `roles`.
    pub fn from_resource(resource: &str) -> Option<Self> {
        match resource {
            "roles" | "clusterroles" => Some(Self::Role),
            "rolebindings" | "clusterrolebindings" => Some(Self::Binding),
            _ => None,
        }
    }
}

type RuleList = Arc<[PolicyRule]>;

/// Both maps are keyed by namespace, which is empty for ClusterRoles and ClusterRoleBindings.
#[derive(Clone, Default)]
struct ClusterRbac {
    roles: ByName<ByName<RuleList>>,
    bindings: ByName<Bindings>,
}

impl ClusterRbac {
    fn role(&self, namespace: &str, name: &str) -> Option<&RuleList> {
        self.roles.get(namespace)?.get(name)
    }
}

/// The RBAC index. An informer observer updates it, so it never lags behind the objects that
/// clients can read.
#[derive(Default)]
pub struct Rbac {
    /// Readers release the lock before they search a cluster's roles and bindings, because tenants
    /// can create many.
    clusters: RwLock<HashMap<ClusterName, Arc<ClusterRbac>>>,
}

/// The maximum number of verbs, resources and other strings that [`Rbac::rules`] returns. A role
/// can have 30,000 rules, and a user can have any number of roles.
const RULE_STRINGS_MAX: usize = 100_000;
/// The maximum number of bindings and rule strings that [`Rbac::visit`] examines. Bindings beyond
/// this limit grant nothing.
const STEPS_MAX: usize = 1_000_000;
/// The steps that finding the role of a binding counts as.
const BINDING_STEPS: usize = 4;
/// After this many steps, roles that are bound repeatedly are only visited once.
const DEDUP_AFTER_STEPS: usize = 1000;

/// The cluster whose bindings apply, and the clusters to search, in order, for the ClusterRoles
/// that they reference.
#[derive(Clone, Copy)]
pub struct RuleSources<'a> {
    pub bindings: &'a ClusterName,
    pub roles: &'a [&'a ClusterName],
}

impl Rbac {
    /// Adds or updates an RBAC object, or removes it if `entry` is `None`. Only the informer calls
    /// this, one change at a time.
    pub fn apply(&self, kind: RbacKind, key: &ObjectKey, entry: Option<&Entry>) {
        // Update a copy. Tenants can make these objects large, and every request needs the lock.
        let old = self.clusters.read().get(&key.cluster).cloned().unwrap_or_default();
        let mut cluster = ClusterRbac::clone(&old);
        let (ObjectKey { namespace, name, .. }, object) = (key, entry.map(Entry::object));
        match kind {
            RbacKind::Role => {
                set_nested(&mut cluster.roles, namespace, name, object.as_ref().map(parse_rules));
            }
            RbacKind::Binding => {
                let binding = object.and_then(|object| Binding::parse(namespace, name, &object));
                let mut bindings = cluster.bindings.get(namespace).cloned().unwrap_or_default();
                bindings.set(name, binding.map(Arc::new));
                set(&mut cluster.bindings, namespace, Some(bindings).filter(|b| !b.is_empty()));
            }
        }
        if cluster.roles.is_empty() && cluster.bindings.is_empty() {
            self.clusters.write().remove(&key.cluster);
        } else {
            self.clusters.write().insert(key.cluster.clone(), Arc::new(cluster));
        }
    }

    /// Returns the reason why the request is allowed, or `None` if no rule allows it. `users` are
    /// the caller's [effective identities](crate::effective::users).
    pub fn allowed_by(
        &self,
        sources: RuleSources<'_>,
        users: &[Cow<'_, User>],
        request: &Attributes<'_>,
    ) -> Option<String> {
        let binding = self.find(sources, users, request)?;
        Some(["RBAC: allowed by ", &binding.describe()].concat())
    }

    /// Like [`Rbac::allowed_by`], without the cost of describing the binding.
    pub fn allows(
        &self,
        sources: RuleSources<'_>,
        users: &[Cow<'_, User>],
        request: &Attributes<'_>,
    ) -> bool {
        self.find(sources, users, request).is_some()
    }

    /// Returns the rules that apply to `users`, and whether they fit into [`RULE_STRINGS_MAX`].
    /// Bindings beyond [`STEPS_MAX`] grant nothing, so their rules are not listed.
    pub fn rules(
        &self,
        sources: RuleSources<'_>,
        users: &[Cow<'_, User>],
        namespace: &str,
    ) -> (Vec<PolicyRule>, bool) {
        let mut by_binding = BTreeMap::new();
        self.visit(sources, users, namespace, |binding, rules| {
            by_binding.insert((binding.namespace.clone(), binding.name.clone()), rules.clone());
            false
        });
        let mut n_strings = 0;
        let fitting = by_binding.values().flat_map(|rules| rules.iter()).take_while(|rule| {
            n_strings += rules::n_strings(rule);
            n_strings <= RULE_STRINGS_MAX
        });
        (fitting.cloned().collect(), n_strings <= RULE_STRINGS_MAX)
    }

    /// Returns the rules of a ClusterRole, searching `clusters` in order.
    pub fn cluster_role(&self, clusters: &[&ClusterName], name: &str) -> Option<Arc<[PolicyRule]>> {
        clusters.iter().find_map(|cluster| self.role(cluster, "", name))
    }

    pub fn role(
        &self,
        cluster: &ClusterName,
        namespace: &str,
        name: &str,
    ) -> Option<Arc<[PolicyRule]>> {
        self.clusters.read().get(cluster)?.role(namespace, name).cloned()
    }

    fn find(
        &self,
        sources: RuleSources<'_>,
        users: &[Cow<'_, User>],
        request: &Attributes<'_>,
    ) -> Option<Arc<Binding>> {
        self.visit(sources, users, request.namespace, |_, rules| {
            rules.iter().any(|rule| rules::allows(rule, request))
        })
    }

    /// Calls `is_match` with each binding of `users` and the rules of its role. Returns the first
    /// binding that matches within [`STEPS_MAX`].
    fn visit(
        &self,
        sources: RuleSources<'_>,
        users: &[Cow<'_, User>],
        namespace: &str,
        mut is_match: impl FnMut(&Binding, &RuleList) -> bool,
    ) -> Option<Arc<Binding>> {
        let (local, roles): (_, Vec<Arc<ClusterRbac>>) = {
            let clusters = self.clusters.read();
            let roles = sources.roles.iter().filter_map(|cluster| clusters.get(*cluster).cloned());
            (clusters.get(sources.bindings)?.clone(), roles.collect())
        };
        let namespaces = ["", namespace].into_iter().take(if namespace.is_empty() { 1 } else { 2 });
        let matching = namespaces
            .filter_map(|namespace| local.bindings.get(namespace))
            .flat_map(|bindings| users.iter().flat_map(|user| bindings.matching(user)));
        let (mut seen, mut steps) = (HashSet::new(), 0);
        for binding in matching {
            steps += BINDING_STEPS;
            if steps > STEPS_MAX {
                return None;
            }
            let rules = match (binding.refers_to_cluster_role, &*binding.namespace) {
                (true, _) => roles.iter().find_map(|cluster| cluster.role("", &binding.role)),
                (false, "") => None,
                (false, namespace) => local.role(namespace, &binding.role),
            };
            let Some(rules) = rules else { continue };
            if steps > DEDUP_AFTER_STEPS && !seen.insert(Arc::as_ptr(rules)) {
                continue;
            }
            if is_match(binding, rules) {
                return Some(binding.clone());
            }
            steps += rules.iter().map(rules::n_strings).sum::<usize>();
        }
        None
    }
}

fn parse_rules(role: &Object) -> RuleList {
    let rules = role.get("rules").cloned().unwrap_or_default();
    serde_json::from_value::<Vec<PolicyRule>>(rules).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use fp_base::{ClusterScope, Revision};

    fn put(rbac: &Rbac, cluster: &str, namespace: &str, resource: &str, name: &str, body: &str) {
        let key = ObjectKey {
            cluster: ClusterName::parse(cluster).unwrap(),
            namespace: namespace.into(),
            name: name.into(),
        };
        let entry = Entry::new(
            key.clone(),
            Revision(1),
            body.as_bytes().to_vec().into(),
            Box::default(),
            false,
        );
        rbac.apply(RbacKind::from_resource(resource).unwrap(), &key, Some(&entry));
    }

    fn fixture() -> Rbac {
        let rbac = Rbac::default();
        let reader = r#"{"rules":[{"verbs":["get"],"apiGroups":[""],"resources":["configmaps"]}]}"#;
        put(
            &rbac,
            "system:admin",
            "",
            "clusterroles",
            "cluster-admin",
            r#"{"rules":[{"verbs":["*"],"apiGroups":["*"],"resources":["*"]},{"verbs":["*"],"nonResourceURLs":["*"]}]}"#,
        );
        put(
            &rbac,
            "one",
            "",
            "clusterrolebindings",
            "workspace-admin",
            r#"{"roleRef":{"kind":"ClusterRole","name":"cluster-admin"},"subjects":[{"kind":"User","name":"alice"}]}"#,
        );
        put(&rbac, "one", "ns", "roles", "reader", reader);
        put(
            &rbac,
            "one",
            "ns",
            "rolebindings",
            "robot",
            r#"{"roleRef":{"kind":"Role","name":"reader"},"subjects":[{"kind":"ServiceAccount","name":"robot"},{"kind":"Group","name":"devs"}]}"#,
        );
        rbac
    }

    fn check(rbac: &Rbac, user: &User, cluster: &str, verb: &str, namespace: &str, want: &str) {
        let (local, admin) = (ClusterName::parse(cluster).unwrap(), ClusterName::system("admin"));
        let scope = ClusterScope::One(local.clone());
        let request = Attributes {
            namespace,
            ..Attributes::for_resource(user, Some(&scope), verb, ["", "v1", "configmaps"])
        };
        let sources = RuleSources { bindings: &local, roles: &[&local, &admin] };
        let users = [Cow::Borrowed(user)];
        assert_eq!(rbac.allowed_by(sources, &users, &request).unwrap_or_default(), want);
    }

    #[test]
    fn allows_only_bound_subjects() {
        let rbac = fixture();
        let alice = User::new("alice", &["system:authenticated"]);
        let admin = r#"RBAC: allowed by ClusterRoleBinding "workspace-admin" of ClusterRole "cluster-admin""#;
        check(&rbac, &alice, "one", "delete", "ns", admin);
        check(&rbac, &alice, "two", "delete", "ns", "");
        let robot = User::new("system:serviceaccount:ns:robot", &[]);
        let reads = r#"RBAC: allowed by RoleBinding "robot/ns" of Role "reader""#;
        check(&rbac, &robot, "one", "get", "ns", reads);
        check(&rbac, &robot, "one", "get", "other", "");
        check(&rbac, &robot, "one", "list", "ns", "");
        check(&rbac, &User::new("bob", &["devs"]), "one", "get", "ns", reads);
    }

    #[test]
    fn update_removes_old_subjects() {
        let rbac = fixture();
        let body = r#"{"roleRef":{"kind":"Role","name":"reader"},"subjects":[{"kind":"User","name":"devs"}]}"#;
        put(&rbac, "one", "ns", "rolebindings", "robot", body);
        check(&rbac, &User::new("bob", &["devs"]), "one", "get", "ns", "");
        check(&rbac, &User::new("system:serviceaccount:ns:robot", &[]), "one", "get", "ns", "");
        let reads = r#"RBAC: allowed by RoleBinding "robot/ns" of Role "reader""#;
        check(&rbac, &User::new("devs", &[]), "one", "get", "ns", reads);
    }

    #[test]
    #[ignore = "a measurement: make auth-load"]
    fn decides_quickly_among_10_000_bindings() {
        let (rbac, local) = (fixture(), ClusterName::parse("one").unwrap());
        for n in 0..10_000 {
            let (namespace, resource) =
                [("", "clusterrolebindings"), ("ns", "rolebindings")][n % 2];
            let role = serde_json::json!({"rules": [{"verbs": ["get"], "apiGroups": [""], "resources": [format!("r{n}")]}]});
            put(&rbac, "one", "", "clusterroles", &format!("role-{n}"), &role.to_string());
            let binding = serde_json::json!({
                "roleRef": {"kind": "ClusterRole", "name": format!("role-{n}")},
                "subjects": [{"kind": "User", "name": format!("user-{n}")}, {"kind": "Group", "name": format!("team-{}", n % 500)}],
            });
            put(&rbac, "one", namespace, resource, &format!("binding-{n}"), &binding.to_string());
        }
        let decide = |n: usize| {
            let teams = [n, n + 1, n + 2].map(|n| format!("team-{}", n % 500));
            let users = [Cow::Owned(User::new(
                &format!("user-{n}"),
                &teams.each_ref().map(|team| &**team),
            ))];
            let (verb, resource) = (["get", "delete"][n % 2], format!("r{n}"));
            let request = Attributes {
                namespace: "ns",
                ..Attributes::for_resource(&users[0], None, verb, ["", "v1", &resource])
            };
            let started = std::time::Instant::now();
            let reason = rbac.allowed_by(
                RuleSources { bindings: &local, roles: &[&local] },
                &users,
                &request,
            );
            assert_eq!(reason.is_some(), verb == "get");
            started.elapsed()
        };
        let mut times: Vec<_> = (0..10_000).map(decide).collect();
        times.sort();
        println!("RBAC decision: p50 {:?}, p99 {:?}", times[5000], times[9900]);
        assert!(times[9900].as_micros() < 100);
    }

    #[test]
    fn removes_empty_clusters() {
        let rbac = fixture();
        for (cluster, namespace, resource, name) in [
            ("system:admin", "", "clusterroles", "cluster-admin"),
            ("one", "", "clusterrolebindings", "workspace-admin"),
            ("one", "ns", "roles", "reader"),
            ("one", "ns", "rolebindings", "robot"),
        ] {
            let cluster = ClusterName::parse(cluster).unwrap();
            let key = ObjectKey { cluster, namespace: namespace.into(), name: name.into() };
            rbac.apply(RbacKind::from_resource(resource).unwrap(), &key, None);
        }
        assert!(rbac.clusters.read().is_empty());
    }
}
