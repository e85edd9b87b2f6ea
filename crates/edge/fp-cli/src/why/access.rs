//! Explains a denial by repeating the server's checks in order: access to the workspace, RBAC,
//! and the maximal permission policy of an APIExport.

use anyhow::Result;
use fp_base::ClusterPath;
use serde_json::{Value, json};

use super::inquiry::{
    Inquiry, binding_of, export_of, has_lost_export, items, namespace_flag, text, texts,
};
use super::objects;
use super::report::{Finding, quote};
use crate::binding;
use crate::client::{Client, Error};
use crate::discovery::ResourceType;

const REQUIRED_GROUPS: &str = "authorization.kcp.io/required-groups";
const EXPORT_GONE: &str = "Its APIExport is gone, so users can only read and delete objects, and remove their finalizers.";
const ACCESS_ROLE: &str = "system:kcp:workspace:access";
const BUILTIN_ROLES: [&str; 4] = ["cluster-admin", "admin", "edit", "view"];
const POLICY_PREFIX: &str = "apis.kcp.io:binding:";

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub workspace: &'a ClusterPath,
    pub verb: &'a str,
    pub kind: &'a ResourceType,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl Request<'_> {
    /// Returns the resource as `kubectl create role` expects it.
    fn resource(&self) -> String {
        with_subresource(&self.kind.name(), self.subresource)
    }

    fn describe(&self) -> String {
        let Self { workspace, verb, name, namespace, .. } = self;
        let name = if name.is_empty() { String::new() } else { format!(" {name}") };
        let scope =
            if namespace.is_empty() { String::new() } else { format!("namespace {namespace} of ") };
        format!("{verb} {}{name} in {scope}{workspace}", self.resource())
    }
}

/// Explains whether the caller, or the given user with these groups, may make a request.
pub fn explain(
    inquiry: &Inquiry<'_>,
    other: Option<(&str, &[&str])>,
    request: &Request<'_>,
) -> Result<Finding> {
    let here = request.workspace;
    let impersonating = other.map(|(user, groups)| inquiry.client.impersonating(user, groups));
    let client = impersonating.as_ref().unwrap_or(inquiry.client);
    let action = request.describe();
    let info = match (who_am_i(client, here), other) {
        (Err(error), Some((user, groups)))
            if error.is_forbidden() && !error.to_string().contains("impersonate") =>
        {
            let groups = [groups, &["system:authenticated"]].concat();
            let cause = match request.verb {
                "bind" | "use" => outsider_denial(inquiry, user, &groups, request)?,
                _ => Some(
                    no_access(inquiry, here, user, &groups)
                        .because(empty_bindings(inquiry, user, &groups, request)),
                ),
            };
            let may = if cause.is_some() { "may not" } else { "may" };
            return Ok(Finding::note(format!("{user} {may} {action}.")).because(cause));
        }
        (Err(error), None) if error.is_forbidden() => return explain_locked_out(inquiry, here),
        (info, _) => info?,
    };
    let user = text(&info["username"]);
    // The server treats a namespace as being inside itself.
    let is_namespace = request.kind.is("", "namespaces");
    let scope = if is_namespace { request.name } else { request.namespace };
    let attributes = json!({
        "verb": request.verb, "group": request.kind.group, "resource": request.kind.plural,
        "subresource": request.subresource, "namespace": scope, "name": request.name,
    });
    let spec = json!({"resourceAttributes": attributes});
    let verdict = review(client, here, "authorization", "SelfSubjectAccessReview", spec)?;
    if verdict["allowed"] == true {
        // Admission also restricts updates once the export is gone.
        let is_update = matches!(request.verb, "update" | "patch");
        let orphaned = is_update.then(|| binding_of(inquiry, here, request.kind)).flatten();
        let caveat = orphaned.filter(has_lost_export).map(|_| Finding::problem(EXPORT_GONE));
        return Ok(Finding::note(format!("{user} may {action}.")).because(caveat));
    }
    let namespace = if request.namespace.is_empty() { "default" } else { request.namespace };
    let spec = json!({"namespace": namespace});
    let rules = review(client, here, "authorization", "SelfSubjectRulesReview", spec)?;
    let verbs = allowed_verbs(items(&rules["resourceRules"]), request);
    let has_role = verbs.contains(&request.verb) || verbs.contains(&"*");
    let cause =
        has_role.then(|| export_denial(inquiry, user, request)).flatten().unwrap_or_else(|| {
            let groups = texts(&info["groups"]);
            no_role(inquiry, user, request, if has_role { &[] } else { &verbs })
                .because(empty_bindings(inquiry, user, &groups, request))
                .because([groups_note(&groups, other.is_some())])
        });
    Ok(Finding::problem(format!("{user} may not {action}.")).because([cause]))
}

/// Explains why the caller cannot use a workspace at all.
pub fn explain_locked_out(inquiry: &Inquiry<'_>, here: &ClusterPath) -> Result<Finding> {
    let clusters = ResourceType::logical_clusters();
    // An inactive workspace still serves its LogicalCluster.
    if inquiry.get(here, &clusters.path("", "cluster")).is_ok() {
        return Ok(objects::by_name(inquiry, here, &clusters, "", "cluster"));
    }
    let info = who_am_i(inquiry.client, &ClusterPath::parse("root").expect("a valid path"))?;
    let user = text(&info["username"]);
    let text = "Either the workspace does not exist, or the user has no access to it.";
    let cause = Finding::problem(text).because([groups_note(&texts(&info["groups"]), false)]);
    let denied = Finding::problem(format!("{user} may not use {here}."));
    Ok(denied.because([grant_access(inquiry, here, cause, user)]))
}

/// Explains whether the caller can bind an export in the current workspace. A dry run gives the
/// answer, because binding does not require access to the provider's workspace.
pub fn explain_bind(inquiry: &Inquiry<'_>, provider: &ClusterPath, name: &str) -> Finding {
    let (here, exports) = (inquiry.current.path(), ResourceType::api_exports());
    let mut object = binding::object("", provider, name, &[]);
    object["metadata"] = json!({"generateName": "why-"});
    let path = format!("{}?dryRun=All", ResourceType::api_bindings().path("", ""));
    let export = objects::by_name(inquiry, provider, &exports, "", name);
    let Err(error) = inquiry.client.send_json::<Value>(here, &path, Some(&object)) else {
        let allowed = Finding::note(format!("You may bind {provider}:{name} in {here}."));
        return allowed.because(export.is_problem.then_some(export));
    };
    // The message starts with the name of the trial binding, which would only confuse.
    let message = error.to_string();
    let reason = message.split_once(" is forbidden: ").map_or(&*message, |(_, reason)| reason);
    let mut cause = Finding::problem(format!("The server says: {reason}"));
    if let Ok(info) = who_am_i(inquiry.client, here)
        && reason.contains("permission to bind")
        && !export.is_problem
    {
        let request = Request {
            workspace: provider,
            verb: "bind",
            kind: &exports,
            subresource: "",
            namespace: "",
            name,
        };
        let commands = grant(inquiry, text(&info["username"]), &request);
        cause = cause.suggest(
            format!("If the export exists, an admin of {provider} can allow it with"),
            commands,
        );
    }
    Finding::problem(format!("You may not bind {provider}:{name} in {here}."))
        .because([cause])
        .because(export.is_problem.then_some(export))
}

fn no_access(inquiry: &Inquiry<'_>, here: &ClusterPath, user: &str, groups: &[&str]) -> Finding {
    let path = ResourceType::logical_clusters().path("", "cluster");
    let cluster = inquiry.get(here, &path).unwrap_or_default();
    let required = text(&cluster["metadata"]["annotations"][REQUIRED_GROUPS]);
    let is_member = |group| groups.contains(&group);
    if !required.is_empty() && !required.split(';').any(|all| all.split(',').all(is_member)) {
        let text =
            format!("The workspace requires the groups {required}. Add groups with --as-group.");
        return Finding::problem(text);
    }
    let bindings = inquiry.list(here, &ResourceType::rbac("clusterrolebindings"), "");
    let granting = bindings.iter().filter(|binding| binding["roleRef"]["name"] == ACCESS_ROLE);
    let subjects = granting.flat_map(|binding| items(&binding["subjects"]));
    let invited: Vec<&str> =
        subjects.filter(|s| s["kind"] == "Group").map(|s| text(&s["name"])).collect();
    let invited = (!invited.is_empty())
        .then(|| Finding::note(format!("These groups have access: {}.", invited.join(", "))));
    let denied = Finding::problem("The user has no access to the workspace.");
    grant_access(
        inquiry,
        here,
        denied
            .because([groups_note(groups, true).suggest(
                "To check the bindings for a misspelled name",
                inquiry.kubectl(here, &["get", "clusterrolebindings", "-o", "wide"]),
            )])
            .because(invited),
        user,
    )
}

fn groups_note(groups: &[&str], are_from_flags: bool) -> Finding {
    let hint = if are_from_flags { " Add more with --as-group." } else { "" };
    Finding::note(format!("The user's groups are {}.{hint}", groups.join(", ")))
}

/// Lists the bindings that name the user or one of its groups.
fn bindings_of(all: &[Value], user: &str, groups: &[&str]) -> Vec<Value> {
    let is_user = |subject: &Value| match text(&subject["kind"]) {
        "User" => subject["name"] == user,
        "Group" => groups.contains(&text(&subject["name"])),
        _ => false,
    };
    all.iter().filter(|binding| items(&binding["subjects"]).iter().any(is_user)).cloned().collect()
}

/// Finds the user's bindings whose role does not exist, which is usually a typo.
fn empty_bindings(
    inquiry: &Inquiry<'_>,
    user: &str,
    groups: &[&str],
    request: &Request<'_>,
) -> Vec<Finding> {
    let Request { workspace, namespace, .. } = *request;
    let mut all = inquiry.list(workspace, &ResourceType::rbac("clusterrolebindings"), "");
    if !namespace.is_empty() {
        all.extend(inquiry.list(workspace, &ResourceType::rbac("rolebindings"), namespace));
    }
    let describe = |binding: &Value| {
        let [kind, role] = ["kind", "name"].map(|field| text(&binding["roleRef"][field]));
        let (plural, scope) =
            if kind == "Role" { ("roles", namespace) } else { ("clusterroles", "") };
        // Built-in roles are not stored in the workspace.
        let is_builtin = scope.is_empty()
            && (BUILTIN_ROLES.contains(&role)
                || role == ACCESS_ROLE
                || (role.starts_with("system:") && !role.starts_with("system:kcp:work")));
        let path = ResourceType::rbac(plural).path(scope, role);
        let is_missing = !is_builtin
            && inquiry.take_budget()
            && inquiry.get(workspace, &path).is_err_and(|e| e.is_not_found());
        let [name, own_namespace] = ["name", "namespace"].map(|f| text(&binding["metadata"][f]));
        let resource = if own_namespace.is_empty() { "clusterrolebinding" } else { "rolebinding" };
        is_missing.then(|| {
            Finding::problem(format!(
                "The binding {name} refers to the {kind} {role}, which does not exist."
            ))
            .suggest(
                format!("Delete the binding {name}, and create it again with the right role"),
                inquiry.kubectl(
                    workspace,
                    &["delete", &format!("{resource}/{name}"), &namespace_flag(own_namespace)],
                ),
            )
        })
    };
    bindings_of(&all, user, groups).iter().filter_map(describe).collect()
}

/// Checks `bind` or `use` for a user without access to the workspace. Those verbs only need a role,
/// but no review reports that, so this reads the roles itself.
fn outsider_denial(
    inquiry: &Inquiry<'_>,
    user: &str,
    groups: &[&str],
    request: &Request<'_>,
) -> Result<Option<Finding>> {
    let list = |plural| inquiry.get(request.workspace, &ResourceType::rbac(plural).path("", ""));
    let (bindings, roles) = (list("clusterrolebindings")?, list("clusterroles")?);
    let own = bindings_of(items(&bindings["items"]), user, groups);
    let names: Vec<&str> = own.iter().map(|binding| text(&binding["roleRef"]["name"])).collect();
    let roles = items(&roles["items"])
        .iter()
        .filter(|role| names.contains(&text(&role["metadata"]["name"])));
    let verbs: Vec<&str> =
        roles.flat_map(|role| allowed_verbs(items(&role["rules"]), request)).collect();
    let is_allowed = verbs.contains(&request.verb) || verbs.contains(&"*");
    Ok((!is_allowed).then(|| no_role(inquiry, user, request, &verbs)))
}

fn grant_access(
    inquiry: &Inquiry<'_>,
    here: &ClusterPath,
    finding: Finding,
    user: &str,
) -> Finding {
    let (name, subject) = (object_name(&[user, "access"]), format!("--user={user}"));
    let role = &format!("--clusterrole={ACCESS_ROLE}");
    let command = inquiry.kubectl(here, &["create", "clusterrolebinding", &name, role, &subject]);
    finding.suggest(format!("An admin of {here} can grant access with"), command)
}

fn no_role(inquiry: &Inquiry<'_>, user: &str, request: &Request<'_>, verbs: &[&str]) -> Finding {
    let here = request.workspace;
    let text = match verbs {
        [] => "None of the user's roles allows it.".to_owned(),
        verbs => format!("The user's roles only allow {}.", verbs.join(", ")),
    };
    let commands = grant(inquiry, user, request);
    Finding::problem(text).suggest(format!("An admin of {here} can allow it with"), commands)
}

/// Explains a denial despite a role. Returns `None` if no APIExport can be the cause.
fn export_denial(inquiry: &Inquiry<'_>, user: &str, request: &Request<'_>) -> Option<Finding> {
    let here = request.workspace;
    if request.kind.group == "apis.kcp.io" && request.subresource == "status" {
        return Some(Finding::problem("Only the server may access this status."));
    }
    let binding = binding_of(inquiry, here, request.kind)?;
    let (provider, name) = export_of(&binding, here);
    let export = objects::by_name(inquiry, &provider, &ResourceType::api_exports(), "", name);
    if has_lost_export(&binding) {
        return Some(Finding::problem(EXPORT_GONE).because([export]));
    }
    let text = format!(
        "A role allows it, but the maximal permission policy of the APIExport {provider}:{name} does not."
    );
    let everywhere = Request { workspace: &provider, namespace: "", ..*request };
    let commands = grant(inquiry, &format!("{POLICY_PREFIX}{user}"), &everywhere);
    Some(
        Finding::problem(text)
            .suggest(format!("An admin of {provider} can allow it with"), commands),
    )
}

/// Returns the commands that allow exactly this request.
fn grant(inquiry: &Inquiry<'_>, user: &str, request: &Request<'_>) -> String {
    let Request { workspace: at, verb, kind, subresource, namespace, .. } = *request;
    // RBAC cannot restrict `create` to a name.
    let only = if verb == "create" && subresource.is_empty() { "" } else { request.name };
    let role = object_name(&[user, verb, &kind.name(), subresource, only]);
    let mut rule = json!({
        "apiGroups": [kind.group], "resources": [with_subresource(&kind.plural, subresource)], "verbs": [verb],
    });
    if !only.is_empty() {
        rule["resourceNames"] = json!([only]);
    }
    let role_kind = if namespace.is_empty() { "ClusterRole" } else { "Role" };
    let (role_resource, namespace) = (role_kind.to_lowercase(), namespace_flag(namespace));
    // `kubectl create role` rejects kcp's verbs, and resources that the workspace does not serve.
    let is_plain = at == inquiry.current.path() && kind.verbs.iter().any(|known| known == verb);
    let create_role = if is_plain {
        let (verb, resource) =
            (format!("--verb={verb}"), format!("--resource={}", request.resource()));
        let only = if only.is_empty() { String::new() } else { format!("--resource-name={only}") };
        inquiry.kubectl(at, &["create", &role_resource, &role, &verb, &resource, &only, &namespace])
    } else {
        let object = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": role_kind,
            "metadata": {"name": role}, "rules": [rule],
        });
        let create = inquiry.kubectl(at, &["create", "-f", "-", &namespace]);
        format!("echo {} | {create}", quote(&object.to_string()))
    };
    // If a role with this name exists, it may allow something else, so it must not be bound.
    let (binding, name) = (format!("{role_resource}binding"), role.clone());
    let (role, user) = (format!("--{role_resource}={role}"), format!("--user={user}"));
    format!(
        "{create_role} &&\n{}",
        inquiry.kubectl(at, &["create", &binding, &name, &role, &user, &namespace])
    )
}

/// Returns the verbs that the rules allow on the request's object.
fn allowed_verbs<'a>(rules: &'a [Value], request: &Request<'_>) -> Vec<&'a str> {
    let has = |list: &Value, wanted: &str| texts(list).iter().any(|v| *v == "*" || *v == wanted);
    let resource = with_subresource(&request.kind.plural, request.subresource);
    let matching = rules.iter().filter(|rule| {
        let names = texts(&rule["resourceNames"]);
        has(&rule["apiGroups"], &request.kind.group)
            && has(&rule["resources"], &resource)
            && (names.is_empty() || names.contains(&request.name))
    });
    let mut verbs: Vec<&str> = matching.flat_map(|rule| texts(&rule["verbs"])).collect();
    verbs.sort_unstable();
    verbs.dedup();
    verbs
}

fn with_subresource(resource: &str, subresource: &str) -> String {
    if subresource.is_empty() { resource.to_owned() } else { format!("{resource}/{subresource}") }
}

/// Joins words to a name that is valid for a role or a binding.
fn object_name(words: &[&str]) -> String {
    let parts = words.iter().flat_map(|word| word.split(|c: char| !c.is_ascii_alphanumeric()));
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-")
}

fn who_am_i(client: &Client, workspace: &ClusterPath) -> Result<Value, Error> {
    let status = review(client, workspace, "authentication", "SelfSubjectReview", Value::Null)?;
    let mut info = status["userInfo"].clone();
    // Outside its own workspace, a service account's plain name refers to a namesake.
    let home = text(&info["extra"]["authentication.kcp.io/cluster-name"][0]);
    if let Some(account) = text(&info["username"]).strip_prefix("system:serviceaccount:")
        && !home.is_empty()
    {
        info["username"] = format!("system:kcp:serviceaccount:{home}:{account}").into();
    }
    Ok(info)
}

/// Creates a review in the API group `<group>.k8s.io`, and returns its status.
fn review(
    client: &Client,
    at: &ClusterPath,
    group: &str,
    kind: &str,
    spec: Value,
) -> Result<Value, Error> {
    let api_version = format!("{group}.k8s.io/v1");
    let path = format!("/apis/{api_version}/{}s", kind.to_lowercase());
    let mut object = json!({"apiVersion": api_version, "kind": kind});
    if !spec.is_null() {
        object["spec"] = spec;
    }
    Ok(client.send_json::<Value>(at, &path, Some(&object))?["status"].take())
}
