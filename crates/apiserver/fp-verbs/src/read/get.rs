//! The get verb.

use fp_base::ClusterName;
use fp_object::status::Status;
use fp_schema::Subresource;

use crate::request::{Query, options};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::from_registry;
use crate::surface::HOME;
use crate::view;

/// Returns a single object. This also serves the `status` subresource, which returns the whole
/// object.
pub async fn get(resolved: ResolvedRequest<'_>, query: &Query) -> Result<Response, Status> {
    let freshness = options::get_freshness(query)?;
    if let Some(get_home) = resolved.surface.home.as_ref().filter(|_| is_home(resolved)) {
        let home = get_home(resolved.user).await?;
        let view = view::from_object(resolved.info, resolved.version, home);
        return Ok(Response::Object { code: 200, view });
    }
    let found = resolved.surface.backend.get(resolved.info, &resolved.key(), freshness).await;
    let entry = found
        .map_err(|e| from_registry(&e, resolved.subject()))?
        .ok_or_else(|| Status::not_found(resolved.subject()))?;
    Ok(Response::Object { code: 200, view: resolved.view(entry).await? })
}

/// Returns whether a request is for the home workspace. Virtual workspaces do not serve it.
fn is_home(resolved: ResolvedRequest<'_>) -> bool {
    resolved.name == HOME
        && resolved.sub == Subresource::Main
        && resolved.surface.gate.is_none()
        && resolved.scope.one() == Some(&ClusterName::root())
        && resolved.info.gr == resolved.surface.directory.workspace_resource().gr()
}
