//! The `apiexport` virtual workspace. An API provider uses it to reach its consumers' objects, in
//! one cluster or in all of them.
//!
//! | Resource    | Visible objects                                               |
//! |-------------|---------------------------------------------------------------|
//! | exported    | all that are stored under the export's identity               |
//! | claimed     | those that a currently accepted claim selects for this verb   |
//! | APIBindings | the export's own, which are read-only unless they are claimed |
//!
//! Source: kcp's `pkg/virtual/apiexport`.

mod admission;
mod claimed;
mod gate;
mod request;
mod resolver;

use std::sync::Arc;

use fp_admission::rbac_escalation;
use fp_base::{Gr, Segment};
use fp_informer::{Informer, TableId};
use fp_kcp::indexes::{Indexes, system_table};
use fp_kcp::names::group;
use fp_verbs::Surface;
use fp_verbs::surface::DeriveSurface;

use self::admission::WithinClaims;
use self::claimed::ClaimedObjects;
use self::request::{Access, ProviderRequest, Shared};
use self::resolver::ExportResolver;
use crate::filtered::{FilteredBackend, Search};

/// Creates the virtual workspace. Its key is `<cluster>/<name>` of an APIExport.
pub fn workspace(shard: Arc<Surface>, informer: &Informer, indexes: &Indexes) -> DeriveSurface {
    let shared = Arc::new(Shared {
        authorizer: shard.authorizer.clone(),
        indexes: indexes.clone(),
        schemas: system_table(informer, group::APIS, "apiresourceschemas"),
        service_accounts: informer
            .table(&TableId { gr: Gr::new("", "serviceaccounts"), segment: Segment::Builtin }),
    });
    Box::new(move |virtual_request| {
        let request = Arc::new(ProviderRequest::new(shared.clone(), virtual_request));
        let mut surface =
            Surface { resolver: Arc::new(ExportResolver(request.clone())), ..(*shard).clone() };
        if let (Some(export), Some(Access::Claimed(table)), Some(verb)) =
            (&request.export, &request.access, virtual_request.action.verb())
        {
            restrict(
                &mut surface,
                ClaimedObjects {
                    shared: shared.clone(),
                    export: export.clone(),
                    table: table.clone(),
                    verb,
                },
            );
        }
        surface.gate =
            Some(Arc::new(move |attributes| Box::pin(gate::decide(request.clone(), attributes))));
        surface
    })
}

/// Restricts a surface's reads and writes to the claimed objects.
fn restrict(surface: &mut Surface, objects: ClaimedObjects) {
    let (consumers, export) =
        (objects.shared.indexes.consumers.clone(), objects.export.label.clone());
    let search = Search::Within(Box::new(move || consumers.clusters_bound_to(&export)));
    let objects = Arc::new(objects);
    surface.backend = Arc::new(FilteredBackend {
        inner: surface.backend.clone(),
        filter: objects.clone(),
        search,
    });
    // A provider has no roles in the workspace. As in kcp, a claim on RBAC lets it grant any
    // permission.
    surface.admission.0.retain(|plugin| plugin.name() != rbac_escalation::PLUGIN);
    surface.admission.0.insert(0, Arc::new(WithinClaims(objects)));
}
