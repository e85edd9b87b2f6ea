//! Plans the writes for an APIExport.
//!
//! Follows kcp's `pkg/reconciler/apis/apiexport`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_base::ClusterName;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::hash;
use fp_kcp::names::{self, condition};
use fp_object::Object;
use fp_object::meta::Meta;
use serde_json::{Value, json};

use crate::action::{self, Action, Plan};
use crate::context::{CollectionRef, cluster_scoped, gvr};

/// The default namespace for identity secrets.
pub const SECRET_NAMESPACE: &str = "kcp-system";

pub struct ApiExportSnapshot<'a> {
    pub cluster: &'a ClusterName,
    /// The path of the export's workspace.
    pub path: &'a str,
    pub export: &'a Object,
    pub has_secret_ref: bool,
    /// The referenced identity secret, or the default one if the export has no reference.
    pub secret: Option<&'a Object>,
    pub has_namespace: bool,
    pub has_slice: bool,
    /// A random identity key, used if the export needs one.
    pub fresh_key: String,
    pub now: &'a str,
}

pub fn plan(s: &ApiExportSnapshot<'_>) -> Plan {
    if s.export.is_deleting() {
        return Plan::none();
    }
    let mut new = s.export.clone();
    let mut plan = Plan::none();
    let mut key = s.secret.and_then(secret_key);
    if !s.has_secret_ref {
        if s.secret.is_none() {
            plan = create_identity(s, plan);
            key = Some(s.fresh_key.clone().into_bytes());
        }
        let secret_ref = json!({"namespace": SECRET_NAMESPACE, "name": s.export.name()});
        new.map_mut(&["spec", "identity"]).insert("secretRef".into(), secret_ref);
    }
    verify_identity(s, key.as_deref(), &mut new);
    let mut writes: Vec<Action> = create_endpoint_slice(s).into_iter().collect();
    writes.extend(action::update(cluster_scoped(s.cluster, gvr::api_exports()), s.export, new));
    plan.then(writes)
}

fn create_identity(s: &ApiExportSnapshot<'_>, plan: Plan) -> Plan {
    let create = |target: CollectionRef, object: Value| {
        let Value::Object(object) = object else { unreachable!("an object literal") };
        Action::Create { target, object }
    };
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SECRET_NAMESPACE}});
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": s.export.name(), "namespace": SECRET_NAMESPACE},
        "type": "Opaque",
        "data": {"key": STANDARD.encode(&s.fresh_key)},
    });
    let mut first = Vec::new();
    if !s.has_namespace {
        first.push(create(cluster_scoped(s.cluster, gvr::namespaces()), namespace));
    }
    let target = CollectionRef {
        cluster: s.cluster.clone(),
        gvr: gvr::core("secrets"),
        namespace: SECRET_NAMESPACE.into(),
    };
    plan.then(first).then(vec![create(target, secret)])
}

fn secret_key(secret: &Object) -> Option<Vec<u8>> {
    STANDARD.decode(secret.text(&["data", "key"])?).ok()
}

/// Records the hash of the key on first use, and afterwards verifies that it has not changed.
fn verify_identity(s: &ApiExportSnapshot<'_>, key: Option<&[u8]>, new: &mut Object) {
    let recorded = new.text(&["status", "identityHash"]).unwrap_or("").to_owned();
    let invalid = |message: String| {
        Condition::new_false(
            condition::IDENTITY_VALID,
            "IdentityVerificationFailed",
            "Error",
            message,
        )
    };
    let outcome = match key.map(hash::identity_hash) {
        None if s.secret.is_some() => invalid("secret is missing data.key".into()),
        None => invalid(format!(
            "secrets {:?} not found",
            new.text(&["spec", "identity", "secretRef", "name"]).unwrap_or("")
        )),
        Some(hash) if recorded.is_empty() || recorded == hash => {
            new.map_mut(&["status"]).insert("identityHash".into(), hash.into());
            Condition::new_true(condition::IDENTITY_VALID)
        }
        Some(hash) => invalid(format!(
            "hash mismatch: identity secret hash {hash:?} must match status.identityHash {recorded:?}"
        )),
    };
    conditions::set(new, s.now, outcome);
}

fn create_endpoint_slice(s: &ApiExportSnapshot<'_>) -> Option<Action> {
    if s.has_slice || s.export.annotation(names::SKIP_ENDPOINT_SLICE).is_some() {
        return None;
    }
    let object = json!({
        "apiVersion": "apis.kcp.io/v1alpha1",
        "kind": "APIExportEndpointSlice",
        "metadata": {
            "name": s.export.name(),
            "ownerReferences": [{
                "apiVersion": "apis.kcp.io/v1alpha1",
                "kind": "APIExport",
                "name": s.export.name(),
                "uid": s.export.uid(),
            }],
        },
        "spec": {"export": {"name": s.export.name(), "path": s.path}},
    });
    let Value::Object(object) = object else { return None };
    Some(Action::Create { target: cluster_scoped(s.cluster, gvr::endpoint_slices()), object })
}
