//! One request that is allowed: resolution, then its verb.

use std::sync::Arc;

use fp_base::ClusterScope;
use fp_base::url::ResourcePath;
use fp_object::status::{About, Status};
use fp_schema::{Origin, ResourceInfo, Sub, VersionInfo};

use crate::context::{Authorized, RequestContext};
use crate::limits::memory::Share;
use crate::read::{get, list, watch};
use crate::report::audited;
use crate::request::{Action, Request, Verb};
use crate::response::Response;
use crate::status::no_such_method;
use crate::target::Target;
use crate::write::namespace::is_namespace;
use crate::write::update::{self, sub_of};
use crate::write::{create, delete, patch};
use crate::{reviews, scale};

/// Serves a resource request. Warnings are added to the context, even if the request fails.
pub async fn serve(
    context: &mut RequestContext,
    share: &Share,
    _: Authorized,
) -> Result<Response, Status> {
    check_wildcard(context)?;
    let info = context.resource()?;
    audited::record_request(context, &info);
    let mut warnings = Vec::new();
    let mut result = route(context, info, share, &mut warnings).await;
    context.warnings.append(&mut warnings);
    audited::record_response(context, &mut result, share).await;
    result
}

/// Only lists and watches may span all clusters.
fn check_wildcard(context: &RequestContext) -> Result<(), Status> {
    match (&context.action, &context.cluster) {
        (Action::Resource { verb, path, .. }, Some(ClusterScope::All))
            if !verb.is_collection_read() =>
        {
            let name = path.name.as_deref().unwrap_or("");
            let about = About { group: &path.group, resource: &path.resource, name };
            let mut status = Status::method_not_allowed(about, verb.as_str());
            status.message.push_str(" in the `*` logical cluster");
            Err(status)
        }
        _ => Ok(()),
    }
}

async fn route(
    context: &RequestContext,
    info: Arc<ResourceInfo>,
    share: &Share,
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
        && path.identity.is_none()
        && custom
        && !matches!(info.origin, Origin::System { .. });
    let version = version(&info, &path.version, mixed)?;
    let namespace = namespace(&info, path, verb)?;
    let sub = sub(&info, version, path.subresource.as_deref().unwrap_or(""), name)?;
    let target = Target {
        surface,
        user: context.acting_user(),
        share: Some(share),
        scope,
        info: &info,
        version,
        namespace,
        name,
        sub,
        mixed,
    };
    warnings.extend(target.deprecation());
    dispatch(target, verb, request, warnings).await
}

/// The version of the URL. A metadata read across clusters is content with any: definitions differ.
fn version<'a>(info: &'a ResourceInfo, name: &str, mixed: bool) -> Result<&'a VersionInfo, Status> {
    match info.version(name) {
        Some(version) if version.served => Ok(version),
        _ if mixed => Ok(info.storage_version()),
        _ => Err(Status::no_such_resource()),
    }
}

/// The namespace of the URL, which must fit the resource's scope.
fn namespace<'a>(
    info: &ResourceInfo,
    path: &'a ResourcePath,
    verb: Verb,
) -> Result<&'a str, Status> {
    let namespace = path.namespace.as_deref();
    // `namespaces/x` is a request within namespace x for authorization only.
    if is_namespace(info) && (namespace.is_none() || namespace == path.name.as_deref()) {
        return Ok("");
    }
    match namespace {
        Some(_) if !info.namespaced() => Err(Status::no_such_resource()),
        None if info.namespaced() && !verb.is_collection_read() => Err(Status::no_such_resource()),
        namespace => Ok(namespace.unwrap_or("")),
    }
}

fn sub(
    info: &ResourceInfo,
    version: &VersionInfo,
    name: &str,
    object: &str,
) -> Result<Sub, Status> {
    let known = info.strategy.map_or(&[][..], |s| s.subresources);
    let found = sub_of(name, known).filter(|sub| match sub {
        Sub::Status => version.status,
        Sub::Scale => version.scale.is_some(),
        Sub::Whole => false,
        Sub::Main | Sub::Other(_) => true,
    });
    match found {
        Some(sub) => Ok(sub),
        None if info.strategy.is_none() => {
            Err(Status::not_found(crate::status::about(info, object)))
        }
        None => Err(Status::no_such_resource()),
    }
}

async fn dispatch(
    target: Target<'_>,
    verb: Verb,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let named = !target.name.is_empty();
    let query = &request.query;
    match target.sub {
        Sub::Main | Sub::Whole => {}
        Sub::Scale => {
            return match verb {
                Verb::Get if named => scale::get(target, query).await,
                Verb::Update if named => scale::update(target, request, warnings).await,
                Verb::Patch if named => scale::patch(target, request, warnings).await,
                _ => Err(Status::method_not_allowed(target.about(), verb.as_str())),
            };
        }
        Sub::Other("token") => {
            return match verb {
                Verb::Create => Err(Status::not_implemented("serviceaccounts/token")),
                _ => Err(no_such_method(target.info, target.name)),
            };
        }
        Sub::Other("finalize") if verb != Verb::Update => {
            return Err(no_such_method(target.info, target.name));
        }
        Sub::Status | Sub::Other(_) => {
            if !named || !matches!(verb, Verb::Get | Verb::Update | Verb::Patch) {
                return Err(Status::method_not_allowed(target.about(), verb.as_str()));
            }
        }
    }
    // A custom resource whose definition is going shows fewer verbs, but its objects' finalizers
    // must still be taken away.
    let is_served = target.info.terminating || target.info.verbs.contains(&verb.as_str());
    if target.sub == Sub::Main && !is_served {
        return Err(Status::method_not_allowed(target.about(), verb.as_str()));
    }
    match verb {
        Verb::Get => get::get(target, query).await,
        Verb::List => list::list(target, query, warnings).await.map(Response::List),
        Verb::Watch => watch::watch(target, query).await,
        Verb::Create if named => Err(no_such_method(target.info, target.name)),
        Verb::Create if target.info.strategy.is_some_and(|s| s.virtual_only) => {
            reviews::create(target, request, warnings).await
        }
        Verb::Create => create::create(target, request, warnings).await,
        Verb::Update | Verb::Patch if !named => Err(no_such_method(target.info, target.name)),
        Verb::Update => update::update(target, request, warnings).await,
        Verb::Patch => patch::patch(target, request, warnings).await,
        Verb::Delete => delete::delete(target, request, warnings).await,
        Verb::DeleteCollection => delete::collection(target, request, warnings).await,
    }
}
