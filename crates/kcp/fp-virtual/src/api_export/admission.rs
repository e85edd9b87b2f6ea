//! Keeps the objects that a provider writes within its claims.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_base::ClusterScope;
use fp_kcp::admission::forbidden;
use fp_kcp::api::{ApiBindingSpec, PermissionClaim};
use fp_kcp::claims::{self, AcceptedClaim};
use fp_kcp::conversion;
use fp_kcp::names::{self, group};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::selector::Operator;
use fp_object::status::Status;
use fp_token::service_account::{NAME_ANNOTATION, SECRET_KEY, SECRET_TYPE};
use fp_verbs::request::Verb;

use super::claimed::ClaimedObjects;

pub struct WithinClaims(pub Arc<ClaimedObjects>);

#[async_trait]
impl Plugin for WithinClaims {
    fn name(&self) -> &'static str {
        "virtual.kcp.io/WithinClaims"
    }

    /// Adds the claim's `matchLabels`, so that a provider does not have to know them.
    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        let claims = self.claims(attributes);
        let Some(claim) = claims.first().filter(|_| !selects(&claims, object)) else {
            return Ok(());
        };
        for requirement in claim.selector.requirements() {
            let (Operator::Equals, [value]) = (requirement.operator(), requirement.values()) else {
                continue;
            };
            let key = requirement.key();
            if object.label(key).is_some_and(|given| given != value) {
                return Err(forbidden(
                    attributes,
                    Some(object),
                    format!("protected label {key} must have value {value}"),
                ));
            }
            object.set_label(key, value);
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        if !object
            .or(attributes.old)
            .is_some_and(|object| selects(&self.claims(attributes), object))
        {
            return Err(forbidden(attributes, object, "object does not match required labels"));
        }
        match object {
            Some(binding) if claims::is_bindings(&attributes.info.gr) => {
                self.check_claims_unchanged(attributes, binding).await
            }
            Some(secret) if attributes.is("", "secrets") => {
                self.check_token_secret(attributes, secret)
            }
            _ => Ok(()),
        }
    }
}

impl WithinClaims {
    fn claims(&self, attributes: &Attributes<'_>) -> Vec<Arc<AcceptedClaim>> {
        // An update or a patch can create an object.
        let verb =
            if attributes.operation == Operation::Create { Verb::Create } else { self.0.verb };
        self.0.claims(attributes.cluster, verb)
    }

    /// Stops a provider with a claim on Secrets from obtaining the token of any service account. The
    /// server fills in a token Secret that has none, so the account must be claimed too.
    fn check_token_secret(
        &self,
        attributes: &Attributes<'_>,
        secret: &Object,
    ) -> Result<(), Status> {
        let has_token = secret.text(&["data", SECRET_KEY]).is_some_and(|token| !token.is_empty());
        if secret.text(&["type"]) != Some(SECRET_TYPE) || has_token {
            return Ok(());
        }
        let ClaimedObjects { shared, export, .. } = &*self.0;
        let name = secret.annotation(NAME_ANNOTATION).unwrap_or_default();
        let account = shared.service_accounts.get(&fp_registry::key(
            attributes.cluster,
            attributes.namespace,
            name,
        ));
        // `create` alone gives no control over the accounts that the consumer already has.
        let is_claimed = |verb| {
            let claims =
                shared.claims(attributes.cluster, export, shared.service_accounts.id(), verb);
            let mut selectors = claims.iter().map(|claim| &claim.selector);
            account
                .as_ref()
                .is_some_and(|account| selectors.any(|one| one.matches(&account.labels)))
        };
        if is_claimed("create") && (is_claimed("update") || is_claimed("patch")) {
            return Ok(());
        }
        let message = "a token Secret requires an accepted claim for the verbs \"create\" and \"update\" that selects its existing ServiceAccount";
        Err(forbidden(attributes, Some(secret), message))
    }

    /// Stops a provider with a claim on APIBindings from changing claims. It could otherwise take
    /// the whole workspace, or copy its claims to another binding to survive a revocation.
    async fn check_claims_unchanged(
        &self,
        attributes: &Attributes<'_>,
        binding: &Object,
    ) -> Result<(), Status> {
        let shared = &self.0.shared;
        let old = attributes
            .old
            .filter(|old| old.label(names::EXPORT_LABEL) == binding.label(names::EXPORT_LABEL));
        let before = old.and_then(|old| spec_claims(attributes, old)).unwrap_or_default();
        if spec_claims(attributes, binding) == Some(before) {
            return Ok(());
        }
        // A caller who may create bindings in the workspace itself gains nothing here.
        let scope = ClusterScope::One(attributes.cluster.clone());
        let direct = fp_auth::Attributes::for_resource(
            attributes.user,
            Some(&scope),
            "create",
            [group::APIS, attributes.version, "apibindings"],
        );
        if shared.authorizer.authorize(&direct).await.allowed() {
            return Ok(());
        }
        let message = "only the users of this workspace can change permission claims";
        Err(forbidden(attributes, Some(binding), message))
    }
}

fn selects(claims: &[Arc<AcceptedClaim>], object: &Object) -> bool {
    claims.iter().any(|claim| claim.selector.matches_object(object))
}

/// Returns `None` if the claims are malformed.
fn spec_claims(attributes: &Attributes<'_>, binding: &Object) -> Option<Vec<PermissionClaim>> {
    let spec: ApiBindingSpec =
        serde_json::from_value(conversion::as_stored(attributes, binding).get("spec")?.clone())
            .ok()?;
    Some(spec.permission_claims)
}
