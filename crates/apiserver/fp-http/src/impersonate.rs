//! Impersonation.
//!
//! Impersonation is stricter than in kcp, whose list of reserved groups has grown with each
//! security advisory. We reserve names that start with `system:` or `apis.kcp.io:` and extras that
//! contain `kcp.io`, unless they give the caller nothing new.
//!
//! Sources: apiserver's `endpoints/filters/impersonation`, kcp's
//! `pkg/server/filters/impersonation.go`.

use std::collections::BTreeMap;
use std::sync::Arc;

use fp_auth::effective::{
    CLUSTER_NAME, SCOPES, SERVICE_ACCOUNT, WARRANT, parse_warrant, service_account_groups,
};
use fp_auth::{AUTHENTICATED, Attributes, Authorizer, UNAUTHENTICATED, User, is_reserved_name};
use fp_base::ClusterScope;
use fp_base::well_known::{ADMIN_GROUP, DOMAIN};
use fp_object::status::{Status, StatusSubject};
use fp_verbs::authorize::forbidden;
use http::HeaderMap;

/// The maximum number of `Impersonate-*` headers. Each requires an authorization check.
const IMPERSONATE_HEADERS_MAX: usize = 128;

const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";

/// The contents of the `Impersonate-*` headers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ImpersonationRequest {
    user: String,
    groups: Vec<String>,
    uid: String,
    extra: BTreeMap<String, Vec<String>>,
}

/// Authorizes an impersonation request and returns the impersonated user.
pub async fn impersonate(
    authorizer: &dyn Authorizer,
    requested: ImpersonationRequest,
    caller: Arc<User>,
    scope: Option<&ClusterScope>,
) -> Result<Arc<User>, Status> {
    if !caller.is_master() && requests_reserved_identity(&caller, &requested, scope) {
        let subject = StatusSubject { group: "", resource: "", name: "" };
        return Err(Status::forbidden(subject, "impersonation is not allowed for the requestor"));
    }
    let account =
        requested.user.strip_prefix(SERVICE_ACCOUNT).and_then(|rest| rest.split_once(':'));
    let account = account.filter(|(namespace, name)| {
        !namespace.is_empty() && !name.is_empty() && !name.contains(':')
    });
    let check = |group, version, resource, subresource, namespace, name| {
        authorize_impersonation(
            authorizer,
            &caller,
            scope,
            [group, version, resource, subresource, namespace, name],
        )
    };
    match account {
        Some((namespace, name)) => {
            check("", "v1", "serviceaccounts", "", namespace, name).await?;
        }
        None => check("", "", "users", "", "", requested.user.as_str()).await?,
    }
    let warrants = requested.extra.get(WARRANT).into_iter().flatten();
    let warranted: Vec<User> = warrants.filter_map(|text| parse_warrant(text)).collect();
    for user in &warranted {
        check("", "", "users", "", "", user.name.as_str()).await?;
    }
    for group in &requested.groups {
        check("", "", "groups", "", "", group.as_str()).await?;
    }
    for (key, values) in &requested.extra {
        for value in values {
            check("authentication.k8s.io", "v1", "userextras", key.as_str(), "", value).await?;
        }
    }
    if !requested.uid.is_empty() {
        check("authentication.k8s.io", "v1", "uids", "", "", requested.uid.as_str()).await?;
    }
    let implied = account.map_or_else(Vec::new, |(namespace, _)| service_account_groups(namespace));
    Ok(Arc::new(build_impersonated_user(requested, implied, &caller, scope)))
}

/// Builds the impersonated user. `implied` holds a service account's groups, which are used if the
/// request lists no groups.
fn build_impersonated_user(
    requested: ImpersonationRequest,
    implied: Vec<String>,
    caller: &Arc<User>,
    scope: Option<&ClusterScope>,
) -> User {
    let mut groups = if requested.groups.is_empty() { implied } else { requested.groups };
    let has = |groups: &[String], name: &str| groups.iter().any(|g| g == name);
    if requested.user == fp_auth::ANONYMOUS {
        if !has(&groups, UNAUTHENTICATED) {
            groups.push(UNAUTHENTICATED.into());
        }
    } else if !has(&groups, AUTHENTICATED) && !has(&groups, UNAUTHENTICATED) {
        groups.push(AUTHENTICATED.into());
    }
    let mut extra = requested.extra;
    if !caller.is_master() {
        // Restrict the impersonated user to the cluster in which the impersonation was authorized.
        let cluster = match scope {
            Some(ClusterScope::One(name)) => name.as_str(),
            Some(ClusterScope::All) | None => "",
        };
        extra.entry(SCOPES.into()).or_default().push(format!("cluster:{cluster}"));
    }
    let impersonator = (!caller.is_master()).then(|| caller.clone());
    User {
        name: requested.user,
        uid: requested.uid,
        groups,
        extra,
        impersonator,
        attested_in: None,
    }
}

async fn authorize_impersonation(
    authorizer: &dyn Authorizer,
    user: &User,
    cluster: Option<&ClusterScope>,
    [group, version, resource, subresource, namespace, name]: [&str; 6],
) -> Result<(), Status> {
    let attributes = Attributes {
        subresource,
        namespace,
        name,
        ..Attributes::for_resource(user, cluster, "impersonate", [group, version, resource])
    };
    let verdict = authorizer.authorize(&attributes).await;
    // Yield, because one request can trigger many checks.
    tokio::task::yield_now().await;
    if verdict.allowed() { Ok(()) } else { Err(forbidden(&attributes, &verdict)) }
}

/// Returns whether the request includes a user, group or extra that only `system:masters` may
/// impersonate. Callers may always use their own name and groups.
fn requests_reserved_identity(
    caller: &User,
    requested: &ImpersonationRequest,
    scope: Option<&ClusterScope>,
) -> bool {
    let is_admin = caller.in_group(ADMIN_GROUP) && !caller.extra.contains_key(SCOPES);
    let is_reserved_extra = |(key, values): (&String, &Vec<String>)| {
        let is_allowed =
            is_confined(key, values, scope) || (is_admin && is_open_to_admin(caller, key, values));
        key.contains(DOMAIN) && !is_allowed
    };
    has_reserved_name(caller, &requested.user, &requested.groups)
        || requested.extra.iter().any(is_reserved_extra)
}

fn has_reserved_name(caller: &User, name: &str, groups: &[String]) -> bool {
    let is_reserved_group = |name: &String| {
        let is_unrestricted = name == "system:serviceaccounts"
            || name.starts_with("system:serviceaccounts:")
            || name == UNAUTHENTICATED;
        is_reserved_name(name) && !is_unrestricted && !caller.in_group(name)
    };
    let is_reserved_user = is_reserved_name(name)
        && !name.starts_with(SERVICE_ACCOUNT)
        && name != fp_auth::ANONYMOUS
        && name != caller.name;
    is_reserved_user || groups.iter().any(is_reserved_group)
}

/// Returns whether an administrator of all workspaces may impersonate one of kcp's extras. Such a
/// caller gains nothing from another cluster's identities, but must not gain reserved groups.
fn is_open_to_admin(caller: &User, key: &str, values: &[String]) -> bool {
    let is_plain = |user: User| {
        !user.name.is_empty()
            && user.extra.is_empty()
            && !has_reserved_name(caller, &user.name, &user.groups)
    };
    match key {
        SCOPES | CLUSTER_NAME => true,
        WARRANT => values.iter().all(|text| parse_warrant(text).is_some_and(is_plain)),
        _ => false,
    }
}

/// Returns whether one of kcp's extras only grants what a plain impersonation in the request's
/// cluster could: that cluster as the scope, or a warrant for an ordinary user with that scope.
fn is_confined(key: &str, values: &[String], scope: Option<&ClusterScope>) -> bool {
    let Some(cluster) = scope.and_then(ClusterScope::one) else { return false };
    let own_scope = [format!("cluster:{cluster}")];
    let is_ordinary = |user: User| {
        !is_reserved_name(&user.name)
            && user.groups.is_empty()
            && user.uid.is_empty()
            && user.extra == [(SCOPES.to_owned(), own_scope.to_vec())].into()
    };
    match key {
        SCOPES => values == own_scope,
        WARRANT => values.iter().all(|text| parse_warrant(text).is_some_and(is_ordinary)),
        _ => false,
    }
}

pub fn parse_impersonation(headers: &HeaderMap) -> Result<Option<ImpersonationRequest>, Status> {
    let mut requested = ImpersonationRequest::default();
    let mut n_headers = 0;
    for (name, value) in headers {
        let Some(rest) = name.as_str().strip_prefix("impersonate-") else { continue };
        let text = String::from_utf8_lossy(value.as_bytes()).into_owned();
        n_headers += 1;
        match name.as_str() {
            USER if requested.user.is_empty() => requested.user = text,
            GROUP => requested.groups.push(text),
            UID if requested.uid.is_empty() => requested.uid = text,
            _ if name.as_str().starts_with(EXTRA) => {
                let key = decode_key(&rest["extra-".len()..]);
                requested.extra.entry(key).or_default().push(text);
            }
            _ => {}
        }
    }
    if n_headers > IMPERSONATE_HEADERS_MAX {
        return Err(Status::bad_request(format!(
            "a request may have at most {IMPERSONATE_HEADERS_MAX} Impersonate headers, got {n_headers}"
        )));
    }
    if requested.user.is_empty() {
        if requested == ImpersonationRequest::default() {
            return Ok(None);
        }
        return Err(Status::bad_request(
            "requested groups, uid or extra without impersonating a user",
        ));
    }
    Ok(Some(requested))
}

/// Percent-decodes the key of an extra. Returns it unchanged if the encoding is invalid.
pub fn decode_key(encoded: &str) -> String {
    // Later checks assume lowercase keys, so escapes must not smuggle in uppercase letters.
    fp_base::url::percent_decode(encoded)
        .map_or_else(|| encoded.to_owned(), |key| key.to_ascii_lowercase())
}
