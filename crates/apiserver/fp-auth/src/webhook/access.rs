//! Authorizes requests with a webhook.
//!
//! Sources: `plugin/pkg/authorizer/webhook` in kcp's fork of apiserver, and kcp's
//! `pkg/authorization/warrants.go`.

use std::time::Duration;

use async_trait::async_trait;
use fp_base::ClusterScope;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Post, Reviewer};
use crate::{Attributes, Authorizer, Check, Decision, Rules, User, Verdict, effective};

/// The extras that name the cluster of the request. The second one is deprecated.
const CLUSTER_EXTRAS: [&str; 2] =
    ["authorization.kcp.io/cluster-name", "authorization.kubernetes.io/cluster-name"];
const UNANSWERED: &str = "the authorization webhook did not answer";

pub struct AccessWebhook {
    reviewer: Reviewer<ReviewStatus>,
    /// v1beta1 calls the list of groups `group`.
    groups_field: &'static str,
    allowed_ttl: Duration,
    denied_ttl: Duration,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    allowed: bool,
    denied: bool,
    reason: Option<String>,
}

impl ReviewStatus {
    fn decision(&self) -> Decision {
        match (self.denied, self.allowed) {
            (true, _) => Decision::Deny,
            (false, true) => Decision::Allow,
            (false, false) => Decision::NoOpinion,
        }
    }
}

impl AccessWebhook {
    pub fn new(post: Post, version: &str, allowed_ttl: Duration, denied_ttl: Duration) -> Self {
        let api_version = format!("authorization.k8s.io/{version}");
        Self {
            reviewer: Reviewer::new(post, api_version, "SubjectAccessReview"),
            groups_field: if version == "v1beta1" { "group" } else { "groups" },
            allowed_ttl,
            denied_ttl,
        }
    }

    fn spec(&self, user: &User, request: &Attributes<'_>) -> Value {
        let mut extra = user.extra.clone();
        for key in CLUSTER_EXTRAS {
            // The webhook relies on these, so a caller's own values are never passed on.
            match request.cluster.and_then(ClusterScope::one) {
                Some(cluster) => extra.insert(key.into(), vec![cluster.to_string()]),
                None => extra.remove(key),
            };
        }
        let (field, attributes) = match request.path {
            Some(path) => ("nonResourceAttributes", json!({"path": path, "verb": request.verb})),
            None => (
                "resourceAttributes",
                json!({
                    "namespace": request.namespace, "verb": request.verb, "group": request.group,
                    "version": request.version, "resource": request.resource,
                    "subresource": request.subresource, "name": request.name,
                }),
            ),
        };
        omit_empty(json!({
            "user": user.name, "uid": user.uid, self.groups_field: user.groups, "extra": extra,
            field: omit_empty(attributes),
        }))
    }
}

#[async_trait]
impl Authorizer for AccessWebhook {
    /// Asks about each of the caller's effective identities until the webhook decides.
    async fn authorize(&self, request: &Attributes<'_>) -> Verdict {
        // As in Kubernetes, the webhook cannot lock out the server's own controllers.
        if request.user.is_master() {
            return Verdict::allow("");
        }
        let ttl = |status: &ReviewStatus| match status.decision() {
            Decision::Allow => self.allowed_ttl,
            Decision::Deny | Decision::NoOpinion => self.denied_ttl,
        };
        let cluster = request.cluster.and_then(ClusterScope::one);
        let mut verdict = Verdict::no_opinion("");
        for user in effective::users(request.user, cluster) {
            let Ok(status) = self.reviewer.review(self.spec(&user, request), ttl).await else {
                return Verdict { error: Some(UNANSWERED), ..Verdict::no_opinion("") };
            };
            verdict = Verdict::new(status.decision(), status.reason.clone().unwrap_or_default());
            if verdict.decision != Decision::NoOpinion {
                verdict.checks.push(Check::new("webhook", format!("webhook: {}", verdict.reason)));
                break;
            }
        }
        verdict
    }

    async fn rules(&self, _: &User, _: &ClusterScope, _: &str) -> Rules {
        let reason = "webhook authorizer does not support user rule resolution";
        Rules { rules: Vec::new(), incomplete: Some(reason.into()) }
    }
}

/// Removes the fields that Go would omit.
fn omit_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| ![json!(""), json!([]), json!({})].contains(value));
    }
    object
}
