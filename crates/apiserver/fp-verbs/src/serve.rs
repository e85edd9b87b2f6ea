//! Resolves an authorized request and dispatches it to its verb.

use std::sync::Arc;

use fp_base::ClusterScope;
use fp_base::url::ResourcePath;
use fp_object::status::{Status, StatusSubject};
use fp_schema::{Origin, ResourceInfo, Subresource, VersionInfo};

use crate::context::{Authorized, RequestContext};
use crate::limits::memory::MemoryReservation;
use crate::read::{get, list, watch};
use crate::report::audit;
use crate::request::{Action, Request, Verb};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::no_such_method;
use crate::write::namespace::is_namespace;
use crate::write::update::{self, parse_subresource};
use crate::write::{create, delete, patch};
use crate::{reviews, scale, token_request};

/// Serves a resource request. Warnings are added to the context, even if the request fails.
pub async fn serve(
    context: &mut RequestContext,
    reservation: &MemoryReservation,
    _: Authorized,
) -> Result<Response, Status> {
    check_wildcard(context)?;
    let info = context.resource()?;
    audit::record_request(context, &info);
    let mut warnings = Vec::new();
    let mut result = route(context, info, reservation, &mut warnings).await;
    context.warnings.append(&mut warnings);
    audit::record_response(context, &mut result, reservation).await;
    result
}

/// Only lists and watches may span all clusters.
fn check_wildcard(context: &RequestContext) -> Result<(), Status> {
    match (&context.action, &context.cluster) {
        (Action::Resource { verb, path, .. }, Some(ClusterScope::All))
            if !verb.is_collection_read() =>
        {
            let name = path.name.as_deref().unwrap_or("");
            let subject = StatusSubject { group: &path.group, resource: &path.resource, name };
            let mut status = Status::method_not_allowed(subject, verb.as_str());
            status.message.push_str(" in the `*` logical cluster");
            Err(status)
        }
        _ => Ok(()),
    }
}

async fn route(
    context: &RequestContext,
    info: Arc<ResourceInfo>,
    reservation: &MemoryReservation,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let (&Action::Resource { verb, ref path, .. }, Some(scope)) =
        (&context.action, &context.cluster)
    else {
        return Err(Status::no_such_resource());
    };
    let (surface, request) = (&*context.surface, &context.request);
    let name = path.name.as_deref().unwrap_or("");
    surface.pool.compile(scope, &info).await?;
    let custom = info.strategy.is_none();
    let mixed = scope.one().is_none()
        && request.partial
        && !surface.resolver.is_virtual()
        && path.identity.is_none()
        && custom
        && !matches!(info.origin, Origin::System { .. });
    let version = resolve_version(&info, &path.version, mixed)?;
    let namespace = resolve_namespace(&info, path, verb)?;
    let sub = resolve_subresource(&info, version, path.subresource.as_deref().unwrap_or(""), name)?;
    let resolved = ResolvedRequest {
        surface,
        user: context.acting_user(),
        authorized_user: &context.user,
        reservation: Some(reservation),
        scope,
        info: &info,
        version,
        namespace,
        name,
        sub,
        mixed,
    };
    warnings.extend(resolved.deprecation_warning());
    dispatch(resolved, verb, request, warnings).await
}

/// Resolves the API version in the URL. A mixed read accepts any version, because its definitions
/// can serve different versions.
fn resolve_version<'a>(
    info: &'a ResourceInfo,
    name: &str,
    mixed: bool,
) -> Result<&'a VersionInfo, Status> {
    match info.version(name) {
        Some(version) if version.served => Ok(version),
        _ if mixed => Ok(info.storage_version()),
        _ => Err(Status::no_such_resource()),
    }
}

/// Returns the namespace in the URL after checking it against the resource's scope.
fn resolve_namespace<'a>(
    info: &ResourceInfo,
    path: &'a ResourcePath,
    verb: Verb,
) -> Result<&'a str, Status> {
    let namespace = path.namespace.as_deref();
    // `namespaces/x` only counts as a request within namespace x for authorization.
    if is_namespace(info) && (namespace.is_none() || namespace == path.name.as_deref()) {
        return Ok("");
    }
    match namespace {
        Some(_) if !info.namespaced() => Err(Status::no_such_resource()),
        None if info.namespaced() && !verb.is_collection_read() => Err(Status::no_such_resource()),
        namespace => Ok(namespace.unwrap_or("")),
    }
}

fn resolve_subresource(
    info: &ResourceInfo,
    version: &VersionInfo,
    name: &str,
    object: &str,
) -> Result<Subresource, Status> {
    let known = info.strategy.map_or(&[][..], |s| s.subresources);
    let found = parse_subresource(name, known).filter(|sub| match sub {
        Subresource::Status => version.status,
        Subresource::Scale => version.scale.is_some(),
        Subresource::MainAndStatus => false,
        Subresource::Main | Subresource::Other(_) => true,
    });
    match found {
        Some(sub) => Ok(sub),
        None if info.strategy.is_none() => {
            Err(Status::not_found(crate::status::subject(info, object)))
        }
        None => Err(Status::no_such_resource()),
    }
}

async fn dispatch(
    resolved: ResolvedRequest<'_>,
    verb: Verb,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let has_name = !resolved.name.is_empty();
    let query = &request.query;
    match resolved.sub {
        Subresource::Main | Subresource::MainAndStatus => {}
        Subresource::Scale => {
            return match verb {
                Verb::Get if has_name => scale::get(resolved, query).await,
                Verb::Update if has_name => scale::update(resolved, request, warnings).await,
                Verb::Patch if has_name => scale::patch(resolved, request, warnings).await,
                _ => Err(Status::method_not_allowed(resolved.subject(), verb.as_str())),
            };
        }
        Subresource::Other("token") => {
            return match verb {
                Verb::Create => token_request::create(resolved, request, warnings).await,
                _ => Err(no_such_method(resolved.info, resolved.name)),
            };
        }
        Subresource::Other("finalize") if verb != Verb::Update => {
            return Err(no_such_method(resolved.info, resolved.name));
        }
        Subresource::Status | Subresource::Other(_) => {
            if !has_name || !matches!(verb, Verb::Get | Verb::Update | Verb::Patch) {
                return Err(Status::method_not_allowed(resolved.subject(), verb.as_str()));
            }
        }
    }
    // A terminating CRD advertises fewer verbs, but clients must still be able to remove finalizers
    // from its objects.
    let is_served = resolved.info.terminating || resolved.info.verbs.contains(&verb.as_str());
    if resolved.sub == Subresource::Main && !is_served {
        return Err(Status::method_not_allowed(resolved.subject(), verb.as_str()));
    }
    match verb {
        Verb::Get => get::get(resolved, query).await,
        Verb::List => list::list(resolved, query, warnings).await.map(Response::List),
        Verb::Watch => watch::watch(resolved, query).await,
        Verb::Create if has_name => Err(no_such_method(resolved.info, resolved.name)),
        Verb::Create if resolved.info.strategy.is_some_and(|s| s.never_stored) => {
            reviews::create(resolved, request, warnings).await
        }
        Verb::Create => create::create(resolved, request, warnings).await,
        Verb::Update | Verb::Patch if !has_name => {
            Err(no_such_method(resolved.info, resolved.name))
        }
        Verb::Update => update::update(resolved, request, warnings).await,
        Verb::Patch => patch::patch(resolved, request, warnings).await,
        Verb::Delete => delete::delete(resolved, request, warnings).await,
        Verb::DeleteCollection => delete::collection(resolved, request, warnings).await,
    }
}
