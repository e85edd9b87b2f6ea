//! The export and the resource that a provider's request addresses.

use std::sync::Arc;

use fp_auth::Authorizer;
use fp_base::{ClusterName, Gr, Segment};
use fp_informer::{Table, TableId};
use fp_kcp::claims::{self, AcceptedClaim};
use fp_kcp::exports::Export;
use fp_kcp::indexes::Indexes;
use fp_verbs::request::Action;
use fp_verbs::surface::VirtualRequest;

/// State shared by all requests.
pub struct Shared {
    pub authorizer: Arc<dyn Authorizer>,
    pub indexes: Indexes,
    /// The APIResourceSchemas.
    pub schemas: Arc<Table>,
    pub service_accounts: Arc<Table>,
}

impl Shared {
    /// Returns the claims through which a cluster currently allows an export to use a verb.
    pub fn claims(
        &self,
        cluster: &ClusterName,
        export: &Export,
        table: &TableId,
        verb: &str,
    ) -> Vec<Arc<AcceptedClaim>> {
        let mut claims = self
            .indexes
            .consumers
            .claims(cluster, |claim| claim.export == export.label && claim.table == *table);
        claims.retain(|claim| claim.verbs.contains(verb) && export.claims_verb(&table.gr, verb));
        claims
    }
}

/// The reason why an export's virtual workspace serves a table.
#[derive(PartialEq)]
pub enum Access {
    Exported(TableId),
    /// APIBindings are always served in this way, even without a claim.
    Claimed(TableId),
}

impl Access {
    pub fn of(export: &Export, gr: &Gr) -> Option<Self> {
        let table = |segment| TableId { gr: gr.clone(), segment };
        if claims::is_bindings(gr) {
            Some(Self::Claimed(table(Segment::CustomResources)))
        } else if export.schemas.contains_key(gr) {
            Some(Self::Exported(table(Segment::Identity(export.identity.clone()?))))
        } else {
            export.claims.get(gr).map(|claim| Self::Claimed(claim.table.clone()))
        }
    }

    pub fn table(&self) -> &TableId {
        let (Self::Exported(table) | Self::Claimed(table)) = self;
        table
    }
}

pub struct ProviderRequest {
    pub shared: Arc<Shared>,
    /// The export's cluster. `None` if the URL is malformed.
    pub export_cluster: Option<ClusterName>,
    pub export_name: String,
    /// The export at the start of the request.
    pub export: Option<Arc<Export>>,
    /// `None` if the request is not for a resource that the export serves.
    pub access: Option<Access>,
    pub is_read: bool,
}

impl ProviderRequest {
    pub fn new(shared: Arc<Shared>, request: &VirtualRequest<'_>) -> Self {
        let (cluster, name) = request.key.split_once('/').unwrap_or_default();
        let export_cluster = ClusterName::parse(cluster).ok();
        let export =
            export_cluster.as_ref().and_then(|cluster| shared.indexes.exports.get(cluster, name));
        let access = match (&export, request.action) {
            (Some(export), Action::Resource { path, .. }) => {
                Access::of(export, &claims::stored_gr(&path.group, &path.resource))
            }
            _ => None,
        };
        Self {
            shared,
            export_cluster,
            export_name: name.to_owned(),
            export,
            access,
            is_read: request.action.is_read(),
        }
    }

    pub fn current_export(&self) -> Option<Arc<Export>> {
        self.shared.indexes.exports.get(self.export_cluster.as_ref()?, &self.export_name)
    }
}
