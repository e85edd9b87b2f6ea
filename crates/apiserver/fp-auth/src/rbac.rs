//! Indexes the RBAC roles and bindings of all clusters and evaluates requests against them.
//!
//! The index holds a parsed copy of each workspace's roles and bindings. Equal strings and rule
//! lists are not deduplicated, because a new workspace only has one binding.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use fp_base::ClusterName;
use fp_informer::{Entry, ObjectKey};
use fp_object::{Object, Value};
use parking_lot::RwLock;
use rpds::RedBlackTreeMapSync;

use crate::effective;
use crate::{Attributes, PolicyRule, User, rules};

/// The four kinds of `rbac.authorization.k8s.io`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RbacKind {
    Role,
    ClusterRole,
    RoleBinding,
    ClusterRoleBinding,
}

impl RbacKind {
    /// Returns the kind for a resource name such as `roles`.
    pub fn from_resource(resource: &str) -> Option<Self> {
        Some(match resource {
            "roles" => Self::Role,
            "clusterroles" => Self::ClusterRole,
            "rolebindings" => Self::RoleBinding,
            "clusterrolebindings" => Self::ClusterRoleBinding,
            _ => return None,
        })
    }
}

#[derive(Debug)]
enum Subject {
    User(Box<str>),
    Group(Box<str>),
    /// The namespace and name. An empty namespace means the binding's namespace.
    ServiceAccount(Box<str>, Box<str>),
}

#[derive(Debug)]
struct Binding {
    name: Arc<str>,
    subjects: Box<[Subject]>,
    /// The cost of matching the subjects against one user.
    steps: usize,
    refers_to_cluster_role: bool,
    role: Box<str>,
}

type RuleList = Arc<[PolicyRule]>;

/// A persistent map keyed by name. Clones are cheap, so requests can search a snapshot while the
/// index is updated.
type ByName<T> = RedBlackTreeMapSync<Arc<str>, T>;

#[derive(Clone, Default)]
struct ClusterRbac {
    cluster_roles: ByName<RuleList>,
    cluster_bindings: ByName<Arc<Binding>>,
    /// Keyed by namespace, then by name.
    roles: ByName<ByName<RuleList>>,
    bindings: ByName<ByName<Arc<Binding>>>,
    /// Built on first use, and dropped by every change.
    flat: OnceLock<Box<[FlatBinding]>>,
}

/// A ClusterRoleBinding in a system cluster, preprocessed because every request searches these
/// bindings twice.
#[derive(Clone)]
struct FlatBinding {
    /// The [`name_bit`] of each subject, which rules out most bindings without comparing strings.
    subject_bits: u128,
    binding: Arc<Binding>,
    rules: Option<RuleList>,
}

impl ClusterRbac {
    fn flat(&self) -> &[FlatBinding] {
        let bit = |subject: &Subject| match subject {
            Subject::User(name) | Subject::Group(name) => name_bit(name),
            Subject::ServiceAccount(..) => SERVICE_ACCOUNT_BIT,
        };
        let flatten = |binding: &Arc<Binding>| FlatBinding {
            subject_bits: binding.subjects.iter().fold(0, |bits, subject| bits | bit(subject)),
            binding: binding.clone(),
            rules: self.cluster_roles.get(&*binding.role).cloned(),
        };
        self.flat.get_or_init(|| self.cluster_bindings.values().map(flatten).collect())
    }

    fn is_empty(&self) -> bool {
        self.cluster_roles.is_empty()
            && self.roles.is_empty()
            && self.cluster_bindings.is_empty()
            && self.bindings.is_empty()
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
/// The maximum number of subjects and rule strings that [`Rbac::visit`] examines. Bindings beyond
/// this limit grant nothing.
const STEPS_MAX: usize = 1_000_000;
/// After this many steps, roles that are bound repeatedly are only visited once.
const DEDUP_AFTER_STEPS: usize = 1000;
const SERVICE_ACCOUNT_BIT: u128 = 1 << 127;
const NAME_BYTES_PER_STEP: usize = 32;
/// Above this many groups, we use a hash set instead of a linear search.
const LINEAR_SEARCH_GROUPS_MAX: usize = 32;

/// The cluster whose bindings apply, and the clusters to search, in order, for the ClusterRoles
/// that they reference.
#[derive(Clone, Copy)]
pub struct RuleSources<'a> {
    pub bindings: &'a ClusterName,
    pub roles: &'a [&'a ClusterName],
}

impl Rbac {
    /// Adds or updates an RBAC object, or removes it if `entry` is `None`.
    pub fn apply(&self, kind: RbacKind, key: &ObjectKey, entry: Option<&Entry>) {
        // Parse before locking. Tenants can make these objects large, and every request needs the
        // lock.
        let object = entry.map(Entry::object);
        let (rules, binding) = match kind {
            RbacKind::ClusterRole | RbacKind::Role => (object.as_ref().map(parse_rules), None),
            _ => (
                None,
                object.and_then(|object| parse_binding(key.name.clone(), &object)).map(Arc::new),
            ),
        };
        let mut clusters = self.clusters.write();
        let cluster = Arc::make_mut(clusters.entry(key.cluster.clone()).or_default());
        cluster.flat.take();
        match kind {
            RbacKind::ClusterRole => set(&mut cluster.cluster_roles, &key.name, rules),
            RbacKind::Role => set_namespaced(&mut cluster.roles, key, rules),
            RbacKind::ClusterRoleBinding => set(&mut cluster.cluster_bindings, &key.name, binding),
            RbacKind::RoleBinding => set_namespaced(&mut cluster.bindings, key, binding),
        }
        if cluster.is_empty() {
            clusters.remove(&key.cluster);
        }
    }

    /// Calls `visit` for every rule that applies to `user` until it returns false or the search
    /// exceeds [`STEPS_MAX`]. The first argument of `visit` lazily describes the binding.
    pub fn visit(
        &self,
        sources: RuleSources<'_>,
        user: &User,
        request_cluster: &ClusterName,
        namespace: &str,
        visit: &mut dyn FnMut(&dyn Fn() -> String, &PolicyRule) -> bool,
    ) {
        let (local, roles): (_, Vec<Arc<ClusterRbac>>) = {
            let clusters = self.clusters.read();
            let Some(local) = clusters.get(sources.bindings) else { return };
            let roles = sources.roles.iter().filter_map(|cluster| clusters.get(*cluster).cloned());
            (local.clone(), roles.collect())
        };
        let cluster_role = |name: &str| roles.iter().find_map(|c| c.cluster_roles.get(name));
        let users = effective::users(user, request_cluster);
        let groups = users.iter().flat_map(|user| &user.groups).map(String::as_str);
        let many_groups: Option<HashSet<&str>> =
            (groups.clone().nth(LINEAR_SEARCH_GROUPS_MAX).is_some()).then(|| groups.collect());
        let namespaced = local.bindings.get(namespace).into_iter().flat_map(|all| all.values());
        let is_flat = sources.bindings.is_system() && sources.roles == [sources.bindings];
        let user_bits = users.iter().fold(0, |bits, user| bits | user_bits(user));
        let flat = if is_flat { local.flat() } else { &[] }
            .iter()
            .filter(|flat| flat.subject_bits & user_bits != 0);
        let tree = (!is_flat).then(|| local.cluster_bindings.values()).into_iter().flatten();
        let all = flat
            .map(|flat| (&flat.binding, "", flat.rules.as_ref()))
            .chain(tree.map(|binding| (binding, "", None)))
            .chain(namespaced.map(|binding| (binding, namespace, None)));
        let (mut seen, mut steps) = (HashSet::new(), 0);
        for (binding, namespace, known_rules) in all {
            steps += binding.steps * users.len();
            if steps > STEPS_MAX {
                return;
            }
            let matches_user = |subject: &Subject| match (subject, &many_groups) {
                (Subject::Group(name), Some(groups)) => groups.contains(&**name),
                _ => users.iter().any(|user| applies(subject, user, namespace)),
            };
            if !binding.subjects.iter().any(matches_user) {
                continue;
            }
            let rules = if binding.refers_to_cluster_role {
                known_rules.or_else(|| cluster_role(&binding.role))
            } else {
                local.roles.get(namespace).and_then(|roles| roles.get(&*binding.role))
            };
            if steps > DEDUP_AFTER_STEPS
                && rules.is_some_and(|rules| !seen.insert(Arc::as_ptr(rules)))
            {
                continue;
            }
            let describe = || describe(binding, namespace);
            for rule in rules.map(|r| r.iter()).into_iter().flatten() {
                steps += rules::n_strings(rule);
                if !visit(&describe, rule) {
                    return;
                }
            }
        }
    }

    /// Returns the reason why the request is allowed, or `None` if no rule allows it.
    pub fn allowed_by(
        &self,
        sources: RuleSources<'_>,
        request_cluster: &ClusterName,
        request: &Attributes<'_>,
    ) -> Option<String> {
        let mut reason = None;
        self.visit(
            sources,
            request.user,
            request_cluster,
            request.namespace,
            &mut |describe, rule| {
                if rules::allows(rule, request) {
                    reason = Some(["RBAC: allowed by ", &describe()].concat());
                }
                reason.is_none()
            },
        );
        reason
    }

    /// Like [`Rbac::allowed_by`], without the cost of describing the binding.
    pub fn allows(
        &self,
        sources: RuleSources<'_>,
        request_cluster: &ClusterName,
        request: &Attributes<'_>,
    ) -> bool {
        let mut is_allowed = false;
        self.visit(sources, request.user, request_cluster, request.namespace, &mut |_, rule| {
            is_allowed |= rules::allows(rule, request);
            !is_allowed
        });
        is_allowed
    }

    /// Returns the rules that apply to `user`, and whether they fit into [`RULE_STRINGS_MAX`].
    /// Bindings beyond [`STEPS_MAX`] grant nothing, so their rules are not listed.
    pub fn rules(
        &self,
        sources: RuleSources<'_>,
        user: &User,
        request_cluster: &ClusterName,
        namespace: &str,
    ) -> (Vec<PolicyRule>, bool) {
        let (mut out, mut n_strings) = (Vec::new(), 0);
        self.visit(sources, user, request_cluster, namespace, &mut |_, rule| {
            n_strings += rules::n_strings(rule);
            if n_strings <= RULE_STRINGS_MAX {
                out.push(rule.clone());
            }
            n_strings <= RULE_STRINGS_MAX
        });
        (out, n_strings <= RULE_STRINGS_MAX)
    }

    /// Returns the rules of a ClusterRole, searching `clusters` in order.
    pub fn cluster_role(&self, clusters: &[&ClusterName], name: &str) -> Option<Arc<[PolicyRule]>> {
        let all = self.clusters.read();
        clusters.iter().find_map(|c| all.get(*c)?.cluster_roles.get(name)).cloned()
    }

    pub fn role(
        &self,
        cluster: &ClusterName,
        namespace: &str,
        name: &str,
    ) -> Option<Arc<[PolicyRule]>> {
        self.clusters.read().get(cluster)?.roles.get(namespace)?.get(name).cloned()
    }
}

fn set<T>(all: &mut ByName<T>, name: &Arc<str>, value: Option<T>) {
    match value {
        Some(value) => all.insert_mut(name.clone(), value),
        None => drop(all.remove_mut(name)),
    }
}

fn set_namespaced<T>(all: &mut ByName<ByName<T>>, key: &ObjectKey, value: Option<T>) {
    let mut in_namespace = all.get(&key.namespace).cloned().unwrap_or_default();
    set(&mut in_namespace, &key.name, value);
    set(all, &key.namespace, Some(in_namespace).filter(|in_namespace| !in_namespace.is_empty()));
}

fn parse_rules(role: &Object) -> RuleList {
    let rules = role.get("rules").cloned().unwrap_or_default();
    serde_json::from_value::<Vec<PolicyRule>>(rules).unwrap_or_default().into()
}

fn parse_binding(name: Arc<str>, object: &Object) -> Option<Binding> {
    let text =
        |value: &Value, key: &str| value.get(key).and_then(Value::as_str).unwrap_or("").to_owned();
    let role = object.get("roleRef")?;
    let subject = |s: &Value| {
        let name: Box<str> = text(s, "name").into();
        Some(match s.get("kind")?.as_str()? {
            "User" => Subject::User(name),
            "Group" => Subject::Group(name),
            "ServiceAccount" => Subject::ServiceAccount(text(s, "namespace").into(), name),
            _ => return None,
        })
    };
    let subjects = object.get("subjects").and_then(Value::as_array);
    let steps = |s: &Value| 1 + s["name"].as_str().map_or(0, str::len) / NAME_BYTES_PER_STEP;
    Some(Binding {
        steps: 1 + subjects.into_iter().flatten().map(steps).sum::<usize>(),
        name,
        subjects: subjects.map(|l| l.iter().filter_map(subject).collect()).unwrap_or_default(),
        refers_to_cluster_role: text(role, "kind") == "ClusterRole",
        role: text(role, "name").into(),
    })
}

/// Cheaply hashes a user or group name to a single bit.
fn name_bit(name: &str) -> u128 {
    1 << ((name.len() * 31 + usize::from(name.bytes().next_back().unwrap_or(0))) % 127)
}

/// Returns the bits of all subjects that can match a user.
fn user_bits(user: &User) -> u128 {
    let kind_bit = if effective::is_service_account(user) { SERVICE_ACCOUNT_BIT } else { 0 };
    user.groups.iter().fold(kind_bit | name_bit(&user.name), |bits, group| bits | name_bit(group))
}

fn applies(subject: &Subject, user: &User, namespace: &str) -> bool {
    match subject {
        Subject::User(name) => user.name == **name,
        Subject::Group(name) => user.in_group(name),
        Subject::ServiceAccount(account_namespace, name) => {
            let account_namespace =
                if account_namespace.is_empty() { namespace } else { account_namespace };
            let parts =
                user.name.strip_prefix("system:serviceaccount:").and_then(|r| r.split_once(':'));
            !account_namespace.is_empty() && parts == Some((account_namespace, name))
        }
    }
}

fn describe(binding: &Binding, namespace: &str) -> String {
    let role = if binding.refers_to_cluster_role { "ClusterRole" } else { "Role" };
    if namespace.is_empty() {
        // This runs for most requests, and `format!` would take several times as long.
        ["ClusterRoleBinding \"", &binding.name, "\" of ", role, " \"", &binding.role, "\""]
            .concat()
    } else {
        format!("RoleBinding \"{}/{namespace}\" of {role} {:?}", binding.name, &*binding.role)
    }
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
        assert_eq!(rbac.allowed_by(sources, &local, &request).unwrap_or_default(), want);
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
