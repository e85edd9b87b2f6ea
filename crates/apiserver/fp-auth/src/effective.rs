//! Computes a caller's effective identities in a cluster, taking scopes, warrants and foreign
//! service accounts into account.
//!
//! Follows `pkg/registry/rbac/validation/kcp.go` in kcp's Kubernetes fork. A malformed warrant is
//! ignored, and a malformed scope makes the caller anonymous.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use fp_base::ClusterName;

use crate::{ANONYMOUS, AUTHENTICATED, UNAUTHENTICATED, User};

/// The extra that holds JSON-encoded users whose permissions are added to the caller's.
pub const WARRANT: &str = "authorization.kcp.io/warrant";
/// The extra that restricts the caller to certain clusters, as in `cluster:a,cluster:b`. Multiple
/// values are intersected.
pub const SCOPES: &str = "authentication.kcp.io/scopes";
/// The extra that names an identity's home cluster.
pub const CLUSTER_NAME: &str = "authentication.kcp.io/cluster-name";

/// The maximum nesting depth of warrants. Deeper warrants are ignored.
const WARRANT_DEPTH_MAX: usize = 8;
/// The maximum number of effective identities per caller.
const IDENTITIES_MAX: usize = 64;

/// The prefix of a service account's name in its own cluster.
pub const SERVICE_ACCOUNT: &str = "system:serviceaccount:";
/// The group of all service accounts.
pub const SERVICE_ACCOUNTS: &str = "system:serviceaccounts";

#[derive(serde::Deserialize, serde::Serialize, Default)]
#[serde(default)]
struct Warrant {
    #[serde(skip_serializing_if = "String::is_empty")]
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    extra: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    uid: String,
}

impl From<Warrant> for User {
    fn from(w: Warrant) -> Self {
        User { name: w.user, uid: w.uid, groups: w.groups, extra: w.extra, ..User::default() }
    }
}

fn extra<'a>(user: &'a User, key: &str) -> &'a [String] {
    user.extra.get(key).map(Vec::as_slice).unwrap_or_default()
}

pub fn is_service_account(user: &User) -> bool {
    user.name.starts_with(SERVICE_ACCOUNT)
}

/// Returns the groups of a service account in `namespace`.
pub fn service_account_groups(namespace: &str) -> Vec<String> {
    vec![SERVICE_ACCOUNTS.into(), format!("{SERVICE_ACCOUNTS}:{namespace}")]
}

/// Returns the cluster that a service account belongs to, or whose issuer has logged a user in.
pub fn home(user: &User) -> Option<&str> {
    match extra(user, CLUSTER_NAME) {
        [home] => Some(home),
        _ => None,
    }
}

/// Returns whether a tenant may have chosen the user's name and groups.
pub fn is_chosen_by_tenant(user: &User) -> bool {
    home(user).is_some() || user.impersonator.is_some()
}

/// Records the cluster that vouches for a user, and limits the user's name and groups to it.
pub fn confine(user: &mut User, cluster: &ClusterName) {
    user.extra.insert(CLUSTER_NAME.into(), vec![cluster.to_string()]);
    user.extra.insert(SCOPES.into(), vec![format!("cluster:{cluster}")]);
}

/// Returns the name by which other clusters refer to a service account of the cluster `home`, or
/// `None` if `name` is not a service account.
pub fn global_name(name: &str, home: &str) -> Option<String> {
    Some(["system:kcp:serviceaccount:", home, ":", name.strip_prefix(SERVICE_ACCOUNT)?].concat())
}

/// Returns whether a service account belongs to another cluster. An account without a home cluster
/// counts as local.
fn is_foreign(user: &User, cluster: &str) -> bool {
    match extra(user, CLUSTER_NAME) {
        [] => false,
        [one] => one != cluster,
        _ => true,
    }
}

/// Returns whether the user's identity is valid in `cluster`.
pub fn in_scope(user: &User, cluster: &str) -> bool {
    if is_service_account(user) && is_foreign(user, cluster) {
        return false;
    }
    let includes_cluster =
        |scopes: &String| scopes.split(',').any(|s| s.strip_prefix("cluster:") == Some(cluster));
    extra(user, SCOPES).iter().all(includes_cluster)
}

/// Returns a `system:cluster:<name>` group for each cluster in the intersection of the user's
/// scopes.
fn cluster_groups(user: &User) -> Vec<String> {
    let Some((first, rest)) = extra(user, SCOPES).split_first() else { return Vec::new() };
    let mut scopes: Vec<&str> = first.split(',').filter(|s| s.starts_with("cluster:")).collect();
    scopes.sort_unstable();
    scopes.dedup();
    for other in rest {
        let other: HashSet<&str> = other.split(',').collect();
        scopes.retain(|scope| other.contains(scope));
    }
    scopes.iter().map(|scope| format!("system:{scope}")).collect()
}

/// Returns the caller's effective identities in `cluster`. A role binding applies if it matches any
/// of them. Outside any cluster, no scope applies.
pub fn users<'a>(user: &'a User, cluster: Option<&ClusterName>) -> Vec<Cow<'a, User>> {
    if user.extra.is_empty() && !is_service_account(user) {
        return vec![Cow::Borrowed(user)];
    }
    let mut collector = IdentityCollector::default();
    collector.add(Cow::Borrowed(user), cluster.map_or("*", ClusterName::as_str), 0);
    if collector.authenticated {
        let mut groups = vec![AUTHENTICATED.to_owned()];
        groups.extend(cluster_groups(user));
        collector.users.push(Cow::Owned(User {
            name: ANONYMOUS.into(),
            groups,
            ..User::default()
        }));
    }
    if collector.unauthenticated {
        collector.users.push(Cow::Owned(User::new(ANONYMOUS, &[UNAUTHENTICATED])));
    }
    collector.users
}

#[derive(Default)]
struct IdentityCollector<'a> {
    users: Vec<Cow<'a, User>>,
    authenticated: bool,
    unauthenticated: bool,
}

impl<'a> IdentityCollector<'a> {
    fn add(&mut self, user: Cow<'a, User>, cluster: &str, depth: usize) {
        if depth > WARRANT_DEPTH_MAX || self.users.len() >= IDENTITIES_MAX {
            return;
        }
        let warrants: Vec<String> = extra(&user, WARRANT).to_vec();
        let global = global_service_account(&user);
        if in_scope(&user, cluster) {
            self.users.push(user);
        } else if user.in_group(AUTHENTICATED) {
            self.authenticated = true;
        } else {
            self.unauthenticated = true;
        }
        self.users.extend(global.map(Cow::Owned));
        for text in warrants {
            let Some(mut other) = parse_warrant(&text) else { continue };
            if is_service_account(&other) && extra(&other, CLUSTER_NAME).is_empty() {
                continue;
            }
            let more = cluster_groups(&other);
            other.groups.extend(more);
            self.add(Cow::Owned(other), cluster, depth + 1);
        }
    }
}

/// Returns the identity by which other clusters refer to a service account.
pub fn global_service_account(user: &User) -> Option<User> {
    let name = global_name(&user.name, home(user)?)?;
    let mut groups: Vec<String> =
        user.groups.iter().filter(|g| *g == AUTHENTICATED).cloned().collect();
    groups.extend(cluster_groups(user));
    Some(User { name, groups, extra: user.extra.clone(), ..User::default() })
}

/// Prefixes the user's name, groups and warrants, as required for evaluating a maximal permission
/// policy.
pub fn prefixed(user: &User, prefix: &str) -> User {
    prefixed_at_depth(user, prefix, 0)
}

fn prefixed_at_depth(user: &User, prefix: &str, depth: usize) -> User {
    let global = home(user).and_then(|home| global_name(&user.name, home));
    if is_service_account(user) && global.is_none() {
        let group = if user.in_group(AUTHENTICATED) { AUTHENTICATED } else { UNAUTHENTICATED };
        return User::new(&format!("{prefix}{ANONYMOUS}"), &[&format!("{prefix}{group}")]);
    }
    let mut out = User {
        name: format!("{prefix}{}", global.as_ref().unwrap_or(&user.name)),
        uid: user.uid.clone(),
        groups: user.groups.iter().map(|g| format!("{prefix}{g}")).collect(),
        extra: user.extra.clone(),
        ..User::default()
    };
    if global.is_some() {
        // A service account's global name is valid in every cluster.
        out.extra.remove(SCOPES);
    }
    if let Some(warrants) = out.extra.remove(WARRANT)
        && depth < WARRANT_DEPTH_MAX
    {
        let prefix_warrant = |text: &String| {
            Some(warrant(prefixed_at_depth(&parse_warrant(text)?, prefix, depth + 1)))
        };
        out.extra.insert(WARRANT.into(), warrants.iter().filter_map(prefix_warrant).collect());
    }
    out
}

/// Decodes a [`WARRANT`] value.
pub fn parse_warrant(text: &str) -> Option<User> {
    serde_json::from_str::<Warrant>(text).ok().map(User::from)
}

/// Encodes a [`WARRANT`] value that grants the permissions of `user`.
pub fn warrant(user: User) -> String {
    let User { name, uid, groups, extra, .. } = user;
    serde_json::to_string(&Warrant { user: name, groups, extra, uid })
        .expect("strings always serialize")
}

/// Returns whether any of the caller's effective identities is in `group`.
pub fn in_group(user: &User, cluster: &ClusterName, group: &str) -> bool {
    users(user, Some(cluster)).iter().any(|u| u.in_group(group))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(user: &User, cluster: &str, want: &[&str]) {
        let cluster = ClusterName::parse(cluster).unwrap();
        let mut got: Vec<String> = users(user, Some(&cluster))
            .iter()
            .map(|u| format!("{} {}", u.name, u.groups.join("+")))
            .collect();
        got.sort();
        assert_eq!(got, want);
    }

    fn with(mut user: User, key: &str, values: &[&str]) -> User {
        user.extra.insert(key.into(), values.iter().map(|v| (*v).to_owned()).collect());
        user
    }

    #[test]
    fn out_of_scope_user_is_anonymous() {
        let alice = User::new("alice", &[AUTHENTICATED, "devs"]);
        check(&alice, "one", &["alice system:authenticated+devs"]);
        let scoped = with(alice.clone(), SCOPES, &["cluster:one,cluster:two", "cluster:one"]);
        check(&scoped, "one", &["alice system:authenticated+devs"]);
        check(&scoped, "two", &["system:anonymous system:authenticated+system:cluster:one"]);
        let broken = with(alice, SCOPES, &["one"]);
        check(&broken, "one", &["system:anonymous system:authenticated"]);
    }

    #[test]
    fn service_accounts_and_warrants() {
        let robot =
            User::new("system:serviceaccount:ns:robot", &[AUTHENTICATED, "system:serviceaccounts"]);
        let robot = with(robot, CLUSTER_NAME, &["one"]);
        check(
            &robot,
            "one",
            &[
                "system:kcp:serviceaccount:one:ns:robot system:authenticated",
                "system:serviceaccount:ns:robot system:authenticated+system:serviceaccounts",
            ],
        );
        check(
            &robot,
            "two",
            &[
                "system:anonymous system:authenticated",
                "system:kcp:serviceaccount:one:ns:robot system:authenticated",
            ],
        );
        let warranted = with(
            User::new("alice", &[]),
            WARRANT,
            &[
                r#"{"user":"bob","groups":["g"]}"#,
                "not json",
                r#"{"user":"system:serviceaccount:a:b"}"#,
            ],
        );
        check(&warranted, "two", &["alice ", "bob g"]);
    }

    #[test]
    fn prefixes_name_groups_and_warrants() {
        let user = with(User::new("alice", &["g"]), WARRANT, &[r#"{"user":"bob"}"#]);
        let user = prefixed(&user, "p:");
        assert_eq!((user.name.as_str(), user.groups[0].as_str()), ("p:alice", "p:g"));
        assert_eq!(user.extra[WARRANT], [r#"{"user":"p:bob"}"#]);
    }
}
