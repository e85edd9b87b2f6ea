//! RBAC: roles and bindings of every cluster, indexed from the informer, and who may do what.
//!
//! A workspace costs its bindings here, parsed; equal strings and rule lists are not shared, since
//! a fresh workspace has one binding.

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
pub enum Kind {
    Role,
    ClusterRole,
    RoleBinding,
    ClusterRoleBinding,
}

impl Kind {
    /// By resource name, `roles`, ...
    pub fn of(resource: &str) -> Option<Self> {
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
    /// Namespace (empty: the binding's own) and name.
    ServiceAccount(Box<str>, Box<str>),
}

#[derive(Debug)]
struct Binding {
    name: Arc<str>,
    subjects: Box<[Subject]>,
    /// What it costs to compare the subjects with one user.
    steps: usize,
    cluster_role: bool,
    role: Box<str>,
}

type RuleList = Arc<[PolicyRule]>;

/// Objects by name. A clone costs nothing: requests search one while another changes.
type ByName<T> = RedBlackTreeMapSync<Arc<str>, T>;

#[derive(Clone, Default)]
struct ClusterRbac {
    cluster_roles: ByName<RuleList>,
    cluster_bindings: ByName<Arc<Binding>>,
    /// By namespace.
    roles: ByName<ByName<RuleList>>,
    bindings: ByName<ByName<Arc<Binding>>>,
    /// Built on first use, and dropped by every change.
    flat: OnceLock<Box<[FlatBinding]>>,
}

/// A ClusterRoleBinding of a system cluster. Every request searches those twice.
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

/// The index. Written by an informer observer, so that it is never behind what a reader sees.
#[derive(Default)]
pub struct Rbac {
    /// Readers release the lock before they search a cluster's part, because tenants can make it
    /// large.
    clusters: RwLock<HashMap<ClusterName, Arc<ClusterRbac>>>,
}

/// How many verbs, resources and other strings the result of [`Rbac::rules`] has at most. A role
/// can have 30,000 rules, and a user any number of roles.
const RULE_TEXTS_MAX: usize = 100_000;
/// How many subjects, and strings of rules, one visit reads. Bindings after that grant nothing.
const STEPS_MAX: usize = 1_000_000;
/// After this many steps, a role is visited once, however often it is bound.
const STEPS_REPEATED_MAX: usize = 1000;
const SERVICE_ACCOUNT_BIT: u128 = 1 << 127;
const NAME_BYTES_PER_STEP: usize = 32;
/// Users with more groups than this get a set to look them up in.
const GROUPS_SEARCHED_MAX: usize = 32;

/// Whose bindings count and where their ClusterRoles are looked up, in order.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub bindings: &'a ClusterName,
    pub roles: &'a [&'a ClusterName],
}

impl Rbac {
    /// Takes in an object of one of the four kinds; `None` is a delete.
    pub fn apply(&self, kind: Kind, key: &ObjectKey, entry: Option<&Entry>) {
        // Tenants can make these large, and every request needs the lock.
        let object = entry.map(Entry::object);
        let (rules, binding) = match kind {
            Kind::ClusterRole | Kind::Role => (object.as_ref().map(rule_list), None),
            _ => (None, object.and_then(|object| binding(key.name.clone(), &object)).map(Arc::new)),
        };
        let mut clusters = self.clusters.write();
        let cluster = Arc::make_mut(clusters.entry(key.cluster.clone()).or_default());
        cluster.flat.take();
        match kind {
            Kind::ClusterRole => set(&mut cluster.cluster_roles, &key.name, rules),
            Kind::Role => set_below(&mut cluster.roles, key, rules),
            Kind::ClusterRoleBinding => set(&mut cluster.cluster_bindings, &key.name, binding),
            Kind::RoleBinding => set_below(&mut cluster.bindings, key, binding),
        }
        if cluster.is_empty() {
            clusters.remove(&key.cluster);
        }
    }

    /// Visits every rule that applies to `user`, with the binding's description, until `visit`
    /// answers false.
    pub fn visit(
        &self,
        sources: Sources<'_>,
        user: &User,
        at: &ClusterName,
        namespace: &str,
        visit: &mut dyn FnMut(&dyn Fn() -> String, &PolicyRule) -> bool,
    ) {
        let (own, roles): (_, Vec<Arc<ClusterRbac>>) = {
            let clusters = self.clusters.read();
            let Some(own) = clusters.get(sources.bindings) else { return };
            let roles = sources.roles.iter().filter_map(|cluster| clusters.get(*cluster).cloned());
            (own.clone(), roles.collect())
        };
        let cluster_role = |name: &str| roles.iter().find_map(|c| c.cluster_roles.get(name));
        let users = effective::users(user, at);
        let groups = users.iter().flat_map(|user| &user.groups).map(String::as_str);
        let many_groups: Option<HashSet<&str>> =
            (groups.clone().nth(GROUPS_SEARCHED_MAX).is_some()).then(|| groups.collect());
        let namespaced = own.bindings.get(namespace).into_iter().flat_map(|all| all.values());
        let is_flat = sources.bindings.is_system() && sources.roles == [sources.bindings];
        let user_bits = users.iter().fold(0, |bits, user| bits | user_bits(user));
        let flat = if is_flat { own.flat() } else { &[] }
            .iter()
            .filter(|flat| flat.subject_bits & user_bits != 0);
        let tree = (!is_flat).then(|| own.cluster_bindings.values()).into_iter().flatten();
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
            let fits = |subject: &Subject| match (subject, &many_groups) {
                (Subject::Group(name), Some(groups)) => groups.contains(&**name),
                _ => users.iter().any(|user| applies(subject, user, namespace)),
            };
            if !binding.subjects.iter().any(fits) {
                continue;
            }
            let rules = if binding.cluster_role {
                known_rules.or_else(|| cluster_role(&binding.role))
            } else {
                own.roles.get(namespace).and_then(|roles| roles.get(&*binding.role))
            };
            if steps > STEPS_REPEATED_MAX
                && rules.is_some_and(|rules| !seen.insert(Arc::as_ptr(rules)))
            {
                continue;
            }
            let describe = || describe(binding, namespace);
            for rule in rules.map(|r| r.iter()).into_iter().flatten() {
                steps += rules::n_texts(rule);
                if !visit(&describe, rule) {
                    return;
                }
            }
        }
    }

    /// Why the request is allowed, or `None`.
    pub fn allowed_by(
        &self,
        sources: Sources<'_>,
        at: &ClusterName,
        asked: &Attributes<'_>,
    ) -> Option<String> {
        let mut reason = None;
        self.visit(sources, asked.user, at, asked.namespace, &mut |describe, rule| {
            if rules::allows(rule, asked) {
                reason = Some(["RBAC: allowed by ", &describe()].concat());
            }
            reason.is_none()
        });
        reason
    }

    /// Like [`Rbac::allowed_by`], without the cost of describing the binding.
    pub fn allows(&self, sources: Sources<'_>, at: &ClusterName, asked: &Attributes<'_>) -> bool {
        let mut is_allowed = false;
        self.visit(sources, asked.user, at, asked.namespace, &mut |_, rule| {
            is_allowed |= rules::allows(rule, asked);
            !is_allowed
        });
        is_allowed
    }

    /// The rules that apply to `user`, and whether these are all.
    pub fn rules(
        &self,
        sources: Sources<'_>,
        user: &User,
        at: &ClusterName,
        namespace: &str,
    ) -> (Vec<PolicyRule>, bool) {
        let (mut out, mut n_texts) = (Vec::new(), 0);
        self.visit(sources, user, at, namespace, &mut |_, rule| {
            n_texts += rules::n_texts(rule);
            if n_texts <= RULE_TEXTS_MAX {
                out.push(rule.clone());
            }
            n_texts <= RULE_TEXTS_MAX
        });
        (out, n_texts <= RULE_TEXTS_MAX)
    }

    /// The rules of a ClusterRole, looked up in `clusters` in order.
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

fn set_below<T>(all: &mut ByName<ByName<T>>, key: &ObjectKey, value: Option<T>) {
    let mut below = all.get(&key.namespace).cloned().unwrap_or_default();
    set(&mut below, &key.name, value);
    set(all, &key.namespace, Some(below).filter(|below| !below.is_empty()));
}

fn rule_list(role: &Object) -> RuleList {
    let rules = role.get("rules").cloned().unwrap_or_default();
    serde_json::from_value::<Vec<PolicyRule>>(rules).unwrap_or_default().into()
}

fn binding(name: Arc<str>, object: &Object) -> Option<Binding> {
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
        cluster_role: text(role, "kind") == "ClusterRole",
        role: text(role, "name").into(),
    })
}

/// A very cheap hash of a user or group name, as one bit.
fn name_bit(name: &str) -> u128 {
    1 << ((name.len() * 31 + usize::from(name.bytes().next_back().unwrap_or(0))) % 127)
}

/// The bits of all subjects that can match a user.
fn user_bits(user: &User) -> u128 {
    let of_kind = if effective::is_service_account(user) { SERVICE_ACCOUNT_BIT } else { 0 };
    user.groups.iter().fold(of_kind | name_bit(&user.name), |bits, group| bits | name_bit(group))
}

fn applies(subject: &Subject, user: &User, namespace: &str) -> bool {
    match subject {
        Subject::User(name) => user.name == **name,
        Subject::Group(name) => user.in_group(name),
        Subject::ServiceAccount(of, name) => {
            let of = if of.is_empty() { namespace } else { of };
            let parts =
                user.name.strip_prefix("system:serviceaccount:").and_then(|r| r.split_once(':'));
            !of.is_empty() && parts == Some((of, name))
        }
    }
}

fn describe(binding: &Binding, namespace: &str) -> String {
    let role = if binding.cluster_role { "ClusterRole" } else { "Role" };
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
        rbac.apply(Kind::of(resource).unwrap(), &key, Some(&entry));
    }

    fn world() -> Rbac {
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
        let (own, admin) = (ClusterName::parse(cluster).unwrap(), ClusterName::system("admin"));
        let scope = ClusterScope::One(own.clone());
        let asked = Attributes {
            namespace,
            ..Attributes::for_resource(user, Some(&scope), verb, ["", "v1", "configmaps"])
        };
        let sources = Sources { bindings: &own, roles: &[&own, &admin] };
        assert_eq!(rbac.allowed_by(sources, &own, &asked).unwrap_or_default(), want);
    }

    #[test]
    fn bindings() {
        let rbac = world();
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
    fn deletes_leave_nothing() {
        let rbac = world();
        for (cluster, namespace, resource, name) in [
            ("system:admin", "", "clusterroles", "cluster-admin"),
            ("one", "", "clusterrolebindings", "workspace-admin"),
            ("one", "ns", "roles", "reader"),
            ("one", "ns", "rolebindings", "robot"),
        ] {
            let cluster = ClusterName::parse(cluster).unwrap();
            let key = ObjectKey { cluster, namespace: namespace.into(), name: name.into() };
            rbac.apply(Kind::of(resource).unwrap(), &key, None);
        }
        assert!(rbac.clusters.read().is_empty());
    }
}
