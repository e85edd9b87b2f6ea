//! Admission for CertificateSigningRequests. Records the requester, and checks who may approve and
//! sign requests for a signer.
//!
//! Sources: Kubernetes' `plugin/pkg/admission/certificates` and `pkg/certauthorization`.

use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_auth::{Authorizer, User};
use fp_base::ClusterScope;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_schema::Subresource;
use serde_json::json;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer;

use crate::{Attributes, Operation, Plugin};

const GROUP: &str = "certificates.k8s.io";
const RESOURCE: &str = "certificatesigningrequests";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

pub struct Certificates(pub Arc<dyn Authorizer>);

#[async_trait]
impl Plugin for Certificates {
    fn name(&self) -> &'static str {
        "Certificates"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if is_request(attributes) && attributes.operation == Operation::Create {
            let User { name, uid, groups, extra, .. } = attributes.user;
            let spec = object.map_mut(&["spec"]);
            let requester = [
                ("username", json!(name)),
                ("uid", json!(uid)),
                ("groups", json!(groups)),
                ("extra", json!(extra)),
            ];
            for (field, value) in requester {
                let is_empty = [json!(""), json!([]), json!({})].contains(&value);
                if is_empty {
                    spec.remove(field)
                } else {
                    spec.insert(field.into(), value)
                };
            }
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| is_request(attributes)) else { return Ok(()) };
        // An update cannot change the spec.
        let signer = object.text(&["spec", "signerName"]).unwrap_or_default();
        let changes = |field| {
            let path = ["status", field];
            attributes.old.is_none_or(|old| old.at(&path) != object.at(&path))
        };
        let verb = match attributes.sub {
            Subresource::Other("approval") => Some("approve"),
            Subresource::Status if changes("certificate") || changes("conditions") => Some("sign"),
            _ => None,
        };
        let reason = match verb {
            Some(verb) if !self.may_act_for(attributes, verb, signer).await => {
                format!("user not permitted to {verb} requests with signerName {signer:?}")
            }
            None if attributes.old.is_none()
                && signer == CLIENT_SIGNER
                && asks_for_masters(object) =>
            {
                format!("use of {CLIENT_SIGNER} signer with system:masters group is not allowed")
            }
            _ => return Ok(()),
        };
        Err(Status::forbidden(
            StatusSubject { group: GROUP, resource: RESOURCE, name: object.name() },
            reason,
        ))
    }
}

impl Certificates {
    /// Checks a verb on the signer, or on all signers of its domain.
    async fn may_act_for(&self, attributes: &Attributes<'_>, verb: &str, signer: &str) -> bool {
        let cluster = ClusterScope::One(attributes.cluster.clone());
        let wildcard = format!("{}/*", signer.split('/').next().unwrap_or_default());
        for name in [signer, &wildcard] {
            let resource = [GROUP, "*", "signers"];
            let request =
                fp_auth::Attributes::for_resource(attributes.user, Some(&cluster), verb, resource);
            if self.0.authorize(&fp_auth::Attributes { name, ..request }).await.allowed() {
                return true;
            }
        }
        false
    }
}

fn is_request(attributes: &Attributes<'_>) -> bool {
    attributes.is(GROUP, RESOURCE) && attributes.info.is_builtin()
}

/// Returns whether the requested subject includes the organization `system:masters`. A name in an
/// encoding that we cannot read counts as such, because a signer may be able to.
fn asks_for_masters(object: &Object) -> bool {
    let check = || {
        let pem = STANDARD.decode(object.text(&["spec", "request"])?).ok()?;
        let (_, block) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
        let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;
        let mut organizations = request.certification_request_info.subject.iter_organization();
        Some(
            organizations
                .any(|name| name.as_str().ok().is_none_or(|name| name == "system:masters")),
        )
    };
    check().unwrap_or(true)
}
