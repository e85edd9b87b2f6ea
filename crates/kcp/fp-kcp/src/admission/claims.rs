//! Computes the claim labels of every object that is written, and limits the cost of doing so.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value, json};

use super::errors::forbidden;
use crate::consumers::Consumers;
use crate::names::group;
use crate::{claim_labels, claims, conversion};

/// The maximum JSON size of the claims of one export or binding.
const CLAIMS_BYTES_MAX: usize = 32 << 10;
/// The maximum number of accepted claims in a workspace. Every write there checks them.
const ACCEPTED_MAX: usize = 1000;

pub struct PermissionClaims(pub Arc<Consumers>);

#[async_trait]
impl Plugin for PermissionClaims {
    fn name(&self) -> &'static str {
        "apis.kcp.io/PermissionClaims"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        let table = claims::table_of(attributes.info);
        claim_labels::set(&table.gr, &self.0.claims_on(attributes.cluster, &table), object);
        Ok(())
    }

    /// Enforces the limits. An object that already exceeds them can still shrink.
    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        if !attributes.is(group::APIS, "apibindings") && !attributes.is(group::APIS, "apiexports") {
            return Ok(());
        }
        let (old, new) = (spec_claims(attributes, attributes.old), spec_claims(attributes, object));
        let reject = |message| {
            Err(forbidden(
                attributes,
                object,
                FieldError::forbidden("spec.permissionClaims", message),
            ))
        };
        if json::encoded_len(&new) > CLAIMS_BYTES_MAX.max(json::encoded_len(&old)) {
            return reject(format!("must not be larger than {CLAIMS_BYTES_MAX} bytes"));
        }
        let n_accepted = |list: &Value| {
            list.as_array()
                .into_iter()
                .flatten()
                .filter(|claim| claim["state"] == "Accepted")
                .count()
        };
        let others = self.0.claims(attributes.cluster, |claim| &*claim.binding != attributes.name);
        if n_accepted(&new) > n_accepted(&old) && others.len() + n_accepted(&new) > ACCEPTED_MAX {
            return reject(format!("a workspace can accept at most {ACCEPTED_MAX} claims"));
        }
        Ok(())
    }
}

fn spec_claims(attributes: &Attributes<'_>, object: Option<&Object>) -> Value {
    let stored = object.map(|object| conversion::as_stored(attributes, object));
    stored.and_then(|stored| stored.at(&["spec", "permissionClaims"]).cloned()).unwrap_or_default()
}
