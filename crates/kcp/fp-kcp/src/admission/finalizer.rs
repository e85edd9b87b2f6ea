//! Enforces a finalizer that every object of a resource must have and only the server may remove.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::errors::forbidden;

pub struct Finalizer {
    pub plugin: &'static str,
    pub group: &'static str,
    pub resource: &'static str,
    pub finalizer: &'static str,
}

impl Finalizer {
    fn is_set_on(&self, object: &Object) -> bool {
        object.finalizers().contains(&self.finalizer)
    }
}

#[async_trait]
impl Plugin for Finalizer {
    fn name(&self) -> &'static str {
        self.plugin
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !attributes.is(self.group, self.resource) || self.is_set_on(object) {
            return Ok(());
        }
        // Users who clear the finalizers of an object that is being deleted only remove their own.
        let had = attributes.old.is_some_and(|old| self.is_set_on(old));
        if !object.is_deleting() || (had && !attributes.user.is_master()) {
            object.add_finalizer(self.finalizer);
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.is(self.group, self.resource)) else {
            return Ok(());
        };
        let name = self.finalizer;
        let must_have = match attributes.operation {
            Operation::Create => true,
            Operation::Update => !object.is_deleting(),
            _ => false,
        };
        if must_have && !self.is_set_on(object) {
            let message = format!("finalizer {name} is required");
            return Err(forbidden(attributes, Some(object), message));
        }
        Ok(())
    }
}
