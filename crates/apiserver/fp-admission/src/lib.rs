//! The admission chain and the plugins that are independent of workspaces.
//!
//! This crate has no access to stores or transports. Plugins receive closures for reading and
//! writing when the server is wired up.

pub mod certificates;
pub mod namespace;
pub mod rbac_escalation;
#[cfg(test)]
mod testing;

use std::sync::Arc;

use async_trait::async_trait;
use fp_auth::User;
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::status::Status;
use fp_schema::{ResourceInfo, Subresource};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
}

/// Describes a write request to a plugin.
pub struct Attributes<'a> {
    pub user: &'a User,
    pub cluster: &'a ClusterName,
    pub info: &'a ResourceInfo,
    /// The API version of the request. All objects are in this version.
    pub version: &'a str,
    pub sub: Subresource,
    pub operation: Operation,
    pub namespace: &'a str,
    /// The object name. On a create with generateName, it is empty until the name has been
    /// generated.
    pub name: &'a str,
    pub dry_run: bool,
    /// The currently stored object. Set for updates and deletes.
    pub old: Option<&'a Object>,
}

impl Attributes<'_> {
    /// Returns whether the request is for the given group and resource.
    pub fn is(&self, group: &str, resource: &str) -> bool {
        &*self.info.gr.group == group && &*self.info.gr.resource == resource
    }
}

/// An admission plugin. All plugins mutate before any plugin validates. For a delete, `validate`
/// receives no object.
#[async_trait]
pub trait Plugin: Send + Sync + 'static {
    fn name(&self) -> &'static str;

    async fn mutate(
        &self,
        _attributes: &Attributes<'_>,
        _object: &mut Object,
    ) -> Result<(), Status> {
        Ok(())
    }

    async fn validate(
        &self,
        _attributes: &Attributes<'_>,
        _object: Option<&Object>,
    ) -> Result<(), Status> {
        Ok(())
    }
}

/// A list of plugins that run in order.
#[derive(Clone, Default)]
pub struct Chain(pub Vec<Arc<dyn Plugin>>);

impl Chain {
    pub async fn mutate(
        &self,
        attributes: &Attributes<'_>,
        object: &mut Object,
    ) -> Result<(), Status> {
        for plugin in &self.0 {
            plugin.mutate(attributes, object).await?;
        }
        Ok(())
    }

    pub async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        for plugin in &self.0 {
            plugin.validate(attributes, object).await?;
        }
        Ok(())
    }
}
