//! The get verb.

use fp_object::status::Status;

use crate::request::{Query, options};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::from_registry;

/// Returns a single object. This also serves the `status` subresource, which returns the whole
/// object.
pub async fn get(resolved: ResolvedRequest<'_>, query: &Query) -> Result<Response, Status> {
    let freshness = options::get_freshness(query)?;
    let found = resolved.surface.backend.get(resolved.info, &resolved.key(), freshness).await;
    let entry = found
        .map_err(|e| from_registry(&e, resolved.subject()))?
        .ok_or_else(|| Status::not_found(resolved.subject()))?;
    Ok(Response::Object { code: 200, view: resolved.view(entry).await? })
}
