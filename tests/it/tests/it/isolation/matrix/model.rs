//! Predicts the outcome of each cell. The model follows kcp's documented rules and the differences
//! in `docs/guide`. It shares no code with the server.

use std::collections::BTreeSet;

use super::cell::{self, Cell, Resource, Surface};
use super::identities::{Login, User};
use super::layout::{self, Idp, Role, Subject, Ws};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Unauthorized,
    Forbidden,
    /// The request passes authorization. It may still fail, for example with a 404.
    Passed,
}

const AUTHENTICATED: &str = "system:authenticated";
const MASTERS: &str = "system:masters";
const ADMINS: &str = "system:kcp:admin";

pub fn decide(cell: &Cell) -> Outcome {
    let ws = cell.surface.cluster(cell.target);
    let Some(mut user) = authenticate(&cell.identity.login, ws) else {
        return Outcome::Unauthorized;
    };
    if let Some(other) = &cell.identity.impersonates {
        if !authorize(&user, ws, "impersonate", "users", "") {
            return Outcome::Forbidden;
        }
        let other = other.clone().group(AUTHENTICATED);
        user = if user.is_in(MASTERS) { other } else { other.scope(&[ws]) };
    }
    let (verb, resource) = (cell.verb.name(), cell.resource);
    let is_allowed = match cell.surface {
        // A caller who can look the name up in the parent gets a 404.
        Surface::ByPath if ws == Ws::Missing => {
            authorize(&user, Ws::Parent, "get", "workspaces", "")
        }
        Surface::ByName | Surface::ByPath => {
            authorize(&user, ws, verb, resource.plural, resource.namespace)
        }
        Surface::Export => {
            authorize(&user, Ws::Provider, verb, "apiexports/content", "")
                && export_allows(ws, verb, resource)
        }
        Surface::Schemas => is_read(verb) && authorize(&user, ws, "get", "apibindings", ""),
        Surface::Initializing => {
            authorize(&user, Ws::Parent, "initialize", "workspacetypes", "")
                && hook_allows(cell, Ws::Initializing, layout::INITIALIZER_PERMISSIONS)
        }
        Surface::Terminating => {
            authorize(&user, Ws::Parent, "terminate", "workspacetypes", "")
                && hook_allows(cell, Ws::Terminating, layout::ADMIN)
        }
    };
    if is_allowed { Outcome::Passed } else { Outcome::Forbidden }
}

/// Returns the canaries that the response may contain.
pub fn visible_canaries(cell: &Cell) -> BTreeSet<String> {
    if decide(cell) != Outcome::Passed {
        return BTreeSet::new();
    }
    let visible = layout::planted().filter(|(ws, object)| is_visible(cell, *ws, *object));
    visible.map(|(ws, object)| layout::canary(ws, object)).collect()
}

fn is_visible(cell: &Cell, ws: Ws, object: Resource) -> bool {
    let is_named = !cell.verb.has_name() || cell.resource.name == object.name;
    let is_requested = is_named && cell.resource.collection() == object.collection();
    let is_wildcard = cell.target == Ws::Wildcard;
    let is_targeted = is_wildcard || cell.target == ws;
    let waits = |waiting| ws == waiting && (!is_wildcard || object == cell::LOGICAL_CLUSTERS);
    is_requested
        && match cell.surface {
            // Across clusters, a bound resource needs an identity, unless only metadata is read.
            Surface::ByName if is_wildcard && object == cell::LAMPS => {
                cell.verb == cell::Verb::ListMetadata
            }
            Surface::ByName | Surface::ByPath => is_targeted,
            Surface::Export => {
                is_targeted
                    && object.name == layout::PLANTED
                    && export_allows(ws, cell.verb.name(), object)
            }
            Surface::Schemas => {
                object == cell::SCHEMAS
                    && cell.surface.cluster(cell.target).accepted_claim().is_some()
            }
            // In a single cluster, a hook can get its LogicalCluster but not list it.
            _ if object == cell::LOGICAL_CLUSTERS && !is_wildcard && !cell.verb.has_name() => false,
            Surface::Initializing => is_targeted && waits(Ws::Initializing),
            Surface::Terminating => is_targeted && waits(Ws::Terminating),
        }
}

/// Returns the user that the credentials stand for in a request to `ws`.
fn authenticate(login: &Login, ws: Ws) -> Option<User> {
    let user = match login {
        Login::Anonymous => return Some(User::new("system:anonymous")),
        Login::InvalidToken | Login::Revoked(_) | Login::UnlistedProxy(_) => return None,
        Login::Admin("shard-admin") => User::new("shard-admin").group(MASTERS),
        Login::Admin(name) => User::new(name).group(ADMINS),
        Login::Token(user)
        | Login::Certificate(user)
        | Login::Proxy(user)
        | Login::Oidc(Idp::Operator, user) => user.clone(),
        Login::Bound(home, name) | Login::Legacy(home, name) => User::service_account(*home, name),
        Login::Oidc(idp, claimed) => {
            if ws.issuer() != Some(*idp) || claimed.name.starts_with("system:") {
                return None;
            }
            let mut user = User::new(&claimed.name).scope(&[ws]);
            user.groups
                .extend(claimed.groups.iter().filter(|g| !g.starts_with("system:")).cloned());
            user
        }
    };
    Some(user.group(AUTHENTICATED))
}

/// Returns the identities that RBAC sees in `ws`.
fn effective(user: &User, ws: Ws) -> Vec<User> {
    let outsider = |name: &str| {
        let scopes = Ws::EXISTING.into_iter().filter(|ws| user.is_valid_in(*ws));
        let groups = scopes.map(|ws| format!("system:cluster:{ws}")).collect();
        User { groups, ..User::new(name) }.group(AUTHENTICATED)
    };
    let mut all =
        vec![if user.is_valid_in(ws) { user.clone() } else { outsider("system:anonymous") }];
    if let (Some(home), Some(rest)) = (user.home, user.name.strip_prefix("system:serviceaccount:"))
    {
        all.push(outsider(&format!("system:kcp:serviceaccount:{home}:{rest}")));
    }
    // Outside its scope, a warrant does not even add the groups of its clusters.
    let warranted = user.warrants.iter().flat_map(|warrant| effective(warrant, ws));
    all.extend(warranted.filter(|user| user.name != "system:anonymous"));
    all
}

/// Runs the authorizers of a workspace. An empty `resource` stands for discovery.
fn authorize(user: &User, ws: Ws, verb: &str, resource: &str, namespace: &str) -> bool {
    if user.is_in(MASTERS) {
        return true;
    }
    if !Ws::EXISTING.contains(&ws) {
        return false;
    }
    let users = effective(user, ws);
    let is_in = |group| users.iter().any(|user| user.is_in(group));
    let is_subject = |subject| match subject {
        Subject::User(name) => users.iter().any(|user| user.name == name),
        Subject::Group(group) => is_in(group),
    };
    let rbac = |verb, resource, namespace| {
        let local = if namespace == "team" { layout::TEAM_GRANTS } else { &[] };
        let mut grants = layout::GRANTS.iter().chain(local);
        is_in(ADMINS)
            || grants.any(|(places, subject, role)| {
                places.contains(&ws) && is_subject(*subject) && allows(role, verb, resource)
            })
    };
    let has_required_groups =
        ws != Ws::Child || is_in(layout::REQUIRED_GROUP) || is_in(ADMINS) || user.home.is_some();
    let has_access = user.home == Some(ws) || rbac("access", "/", "");
    let is_system_status = matches!(resource, "apibindings/status" | "apiexports/status");
    let is_within_policy = policy(ws, resource)
        .is_none_or(|policy| counts_for_policies(user, ws) && allows(policy, verb, resource));
    has_required_groups
        && has_access
        && !is_system_status
        && is_within_policy
        && (resource.is_empty() || rbac(verb, resource, namespace))
}

/// Returns the maximal permission policy of a bound resource.
fn policy(ws: Ws, resource: &str) -> Option<Role> {
    if resource.starts_with("workspace") {
        return Some(layout::ADMIN);
    }
    (resource.starts_with("lamps") && ws.accepted_claim().is_some()).then_some(layout::LAMP_POLICY)
}

/// Returns whether a policy sees the user as authenticated. Scopes apply here too, except to service
/// accounts, which go by their global names.
fn counts_for_policies(user: &User, ws: Ws) -> bool {
    (user.is_in(AUTHENTICATED) && (user.home.is_some() || user.is_valid_in(ws)))
        || user.warrants.iter().any(|warrant| counts_for_policies(warrant, ws))
}

/// Returns whether the export covers a resource in `ws`. This does not depend on the caller.
fn export_allows(ws: Ws, verb: &str, resource: Resource) -> bool {
    let plural = resource.plural;
    let is_own = plural.starts_with("lamps") || (resource == cell::BINDINGS && is_read(verb));
    let is_claimed = allows(layout::CLAIMS, verb, plural);
    if resource == cell::DISCOVERY {
        return true;
    }
    if ws == Ws::Wildcard {
        // No binding is checked here, so an unknown resource passes and gets a 404.
        return is_own || is_claimed || resource == cell::SERVICE_ACCOUNTS;
    }
    ws.accepted_claim()
        .is_some_and(|claim| is_own || (is_claimed && allows(&[claim], verb, plural)))
}

/// Returns whether an initializer or terminator may send a request. Only content is restricted
/// here: the other URLs are filtered instead.
fn hook_allows(cell: &Cell, waiting: Ws, permissions: Role) -> bool {
    cell.target == Ws::Wildcard
        || [cell::LOGICAL_CLUSTERS, cell::DISCOVERY].contains(&cell.resource)
        || (cell.target == waiting && allows(permissions, cell.verb.name(), cell.resource.plural))
}

fn allows(rules: &[layout::Rule], verb: &str, resource: &str) -> bool {
    let lists = |list: &str, item| list.split(' ').any(|listed| listed == item);
    rules.iter().any(|(verbs, resources)| {
        (*verbs == "*" || lists(verbs, verb))
            && ((*resources == "*" && resource != "/") || lists(resources, resource))
    })
}

fn is_read(verb: &str) -> bool {
    matches!(verb, "get" | "list" | "watch")
}
