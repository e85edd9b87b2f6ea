//! A request that has been authorized and resolved to a resource.

use std::sync::Arc;

use fp_auth::User;
use fp_base::well_known::ORIGINAL_API_VERSION;
use fp_base::{ClusterName, ClusterScope};
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_registry::Collection;
use fp_schema::{ResourceInfo, Subresource, VersionInfo};

use crate::limits::memory::{self, MemoryReservation};
use crate::status;
use crate::surface::Surface;
use crate::view::{self, ObjectView};

/// The user of a request and the object or collection that it targets.
#[derive(Clone, Copy)]
pub struct ResolvedRequest<'a> {
    pub surface: &'a Surface,
    pub user: &'a User,
    /// The user that was authorized. It differs from `user` if a gate has chosen another one.
    pub authorized_user: &'a User,
    /// `None` for the server's internal requests.
    pub reservation: Option<&'a MemoryReservation>,
    pub scope: &'a ClusterScope,
    pub info: &'a Arc<ResourceInfo>,
    pub version: &'a VersionInfo,
    /// Empty for a cluster-scoped resource or for all namespaces.
    pub namespace: &'a str,
    /// Empty for a request on the collection.
    pub name: &'a str,
    pub sub: Subresource,
    /// Whether this is a metadata read across all clusters, which covers all definitions of a
    /// custom resource.
    pub mixed: bool,
}

impl<'a> ResolvedRequest<'a> {
    pub fn subject(&self) -> StatusSubject<'a> {
        status::subject(self.info, self.name)
    }

    /// Returns the request's cluster. Panics for a request across all clusters, which can only be a
    /// list or a watch.
    pub fn cluster(&self) -> &'a ClusterName {
        self.scope.one().expect("`serve` only lets lists and watches span all clusters")
    }

    pub fn key(&self) -> ObjectKey {
        fp_registry::key(self.cluster(), self.namespace, self.name)
    }

    pub fn collection(&self) -> Collection<'a> {
        let namespace = (!self.namespace.is_empty()).then_some(self.namespace);
        Collection {
            info: self.info,
            scope: self.scope,
            clusters: None,
            namespace,
            mixed: self.mixed,
        }
    }

    /// Converts an entry to the request's version for the response.
    pub async fn view(&self, entry: Arc<Entry>) -> Result<ObjectView, Status> {
        self.reserve(entry.json.len()).await?;
        let webhook_client = &self.surface.webhook_client;
        let views =
            view::from_entries(webhook_client, None, self.info, self.version, vec![entry]).await?;
        Ok(views.into_iter().next().expect("there is one view per entry"))
    }

    pub async fn reserve(&self, bytes: usize) -> Result<(), Status> {
        match self.reservation {
            Some(reservation) => reservation.reserve(bytes).await,
            None => Ok(()),
        }
    }

    /// Reserves enough memory to parse and modify the entry.
    pub async fn reserve_for_object(&self, entry: &Entry) -> Result<(), Status> {
        self.reserve(memory::OBJECT_FACTOR * entry.json.len()).await
    }

    /// Parses an entry and converts it to the request's version, so that a write can modify it.
    pub async fn object(&self, entry: &Entry) -> Result<Object, Status> {
        self.reserve_for_object(entry).await?;
        view::in_version(&self.surface.webhook_client, self.info, self.version, entry).await
    }

    /// Returns the warning for a deprecated version. This is the definition's custom warning or
    /// Kubernetes' default (`defaultDeprecationWarning`).
    pub fn deprecation_warning(&self) -> Option<String> {
        let custom = self.version.deprecated.as_ref()?;
        if !custom.is_empty() {
            return Some(custom.clone());
        }
        let (group, kind, name) = (&self.info.gr.group, &self.info.kind, &self.version.name);
        let newer = self.info.versions.iter().take_while(|v| v.name != *name);
        let replacement =
            newer.filter(|v| v.served && v.deprecated.is_none()).map(|v| &v.name).next();
        let hint = replacement.map(|v| format!("; use {group}/{v} {kind}")).unwrap_or_default();
        Some(format!("{group}/{name} {kind} is deprecated{hint}"))
    }
}

/// Builds the view for a [`ResolvedRequest::mixed`] read. The object is not converted, and is
/// annotated with its stored apiVersion.
pub fn mixed_view(info: &Arc<ResourceInfo>, version: &VersionInfo, entry: &Entry) -> ObjectView {
    let mut object = entry.object();
    let original = object.api_version().to_owned();
    object.set_annotation(ORIGINAL_API_VERSION, &original);
    view::from_object(info, version, object)
}
