//! Access, rules and self-subject reviews. These resources are evaluated on create and never
//! stored.
//!
//! Sources: Kubernetes' `registry/authorization/*/rest.go`, `apis/authorization/validation`,
//! `registry/authentication/selfsubjectreview`.

use fp_auth::{Attributes, Decision, User};
use fp_go::time;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};
use serde_json::json;

use crate::request::Request;
use crate::request::body::{self, ExpectedType};
use crate::request::options::{WriteKind, WriteOptions};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::write::fields::{self, Author};

pub async fn create(
    target: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Create)?;
    if let Some(feature) = target.info.strategy.and_then(|s| s.create_unimplemented) {
        return Err(Status::not_implemented(feature));
    }
    let expected = ExpectedType { info: target.info, version: target.version };
    let mut object =
        body::decode(expected, request.media, &request.body, options.fields, warnings)?;
    fields::record_update(target, &Author::from_request(request), None, &mut object).await;
    match &*target.info.gr.resource {
        "selfsubjectaccessreviews" => review_access(target, &mut object, None, false).await?,
        "subjectaccessreviews" => {
            let user = subject(&object);
            review_access(target, &mut object, Some(user), request.deep_sar).await?;
        }
        "localsubjectaccessreviews" => {
            let user = subject(&object);
            review_access(target, &mut object, Some(user), false).await?;
        }
        "selfsubjectrulesreviews" => review_rules(target, &mut object).await?,
        "selfsubjectreviews" => review_self(target.user, &mut object),
        other => return Err(Status::not_implemented(other)),
    }
    Ok(Response::Plain { code: 201, object, proto: target.info.proto })
}

/// Returns the user that a SubjectAccessReview refers to.
fn subject(review: &Object) -> User {
    let list = |value: Option<&Value>| {
        let items = value.and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
        items.iter().filter_map(Value::as_str).map(str::to_owned).collect::<Vec<_>>()
    };
    let text = |field| review.text(&["spec", field]).unwrap_or("").to_owned();
    let extra = review.at(&["spec", "extra"]).and_then(Value::as_object);
    User {
        name: text("user"),
        uid: text("uid"),
        impersonator: None,
        attested_in: None,
        groups: list(review.at(&["spec", "groups"])),
        extra: extra
            .into_iter()
            .flatten()
            .map(|(k, v)| (k.to_ascii_lowercase(), list(Some(v))))
            .collect(),
    }
}

async fn review_access(
    target: ResolvedRequest<'_>,
    review: &mut Object,
    user: Option<User>,
    deep: bool,
) -> Result<(), Status> {
    if !target.namespace.is_empty() {
        match review.namespace() {
            "" => review.set_meta("namespace", target.namespace),
            given if given != target.namespace => {
                return Err(Status::bad_request(
                    "the namespace of the provided object does not match the namespace sent on the request",
                ));
            }
            _ => {}
        }
    }
    if let Some(strategy) = target.info.strategy {
        let errors = (strategy.validate)(review);
        if !errors.is_empty() {
            return Err(Status::invalid(&target.info.gr.group, &target.info.kind, "", &errors));
        }
    }
    let resource_field = |field| review.text(&["spec", "resourceAttributes", field]).unwrap_or("");
    let path_field = |field| review.text(&["spec", "nonResourceAttributes", field]).unwrap_or("");
    let is_resource = review.at(&["spec", "resourceAttributes"]).is_some();
    let attributes = Attributes {
        user: user.as_ref().unwrap_or(target.user),
        cluster: Some(target.scope),
        verb: if is_resource { resource_field("verb") } else { path_field("verb") },
        group: resource_field("group"),
        version: resource_field("version"),
        resource: resource_field("resource"),
        subresource: resource_field("subresource"),
        namespace: resource_field("namespace"),
        name: resource_field("name"),
        path: (!is_resource).then(|| path_field("path")),
        deep: deep && target.user.is_master(),
    };
    let verdict = target.surface.authorizer.authorize(&attributes).await;
    let mut status = json!({ "allowed": verdict.decision == Decision::Allow });
    if verdict.decision == Decision::Deny {
        status["denied"] = true.into();
    }
    if !verdict.reason.is_empty() {
        status["reason"] = verdict.reason.into();
    }
    review.insert("status".into(), status);
    Ok(())
}

async fn review_rules(target: ResolvedRequest<'_>, review: &mut Object) -> Result<(), Status> {
    let namespace = review.text(&["spec", "namespace"]).unwrap_or("").to_owned();
    if namespace.is_empty() {
        return Err(Status::bad_request("no namespace on request"));
    }
    let found = target.surface.authorizer.rules(target.user, target.scope, &namespace).await;
    let (mut resource_rules, mut non_resource_rules) = (Vec::new(), Vec::new());
    for rule in &found.rules {
        if !rule.resources.is_empty() || !rule.api_groups.is_empty() {
            let mut out = json!({ "verbs": rule.verbs });
            for (key, list) in [
                ("apiGroups", &rule.api_groups),
                ("resources", &rule.resources),
                ("resourceNames", &rule.resource_names),
            ] {
                if !list.is_empty() {
                    out[key] = json!(list);
                }
            }
            resource_rules.push(out);
        }
        if !rule.non_resource_urls.is_empty() {
            non_resource_rules
                .push(json!({ "verbs": rule.verbs, "nonResourceURLs": rule.non_resource_urls }));
        }
    }
    let mut status = json!({
        "resourceRules": resource_rules, "nonResourceRules": non_resource_rules, "incomplete": found.incomplete.is_some(),
    });
    if let Some(why) = found.incomplete {
        status["evaluationError"] = why.into();
    }
    // Kubernetes returns a new object without the spec.
    review.insert("metadata".into(), json!({}));
    review.insert("spec".into(), json!({}));
    review.insert("status".into(), status);
    Ok(())
}

fn review_self(user: &User, review: &mut Object) {
    let mut info = Object::new();
    if !user.name.is_empty() {
        info.insert("username".into(), user.name.as_str().into());
    }
    if !user.uid.is_empty() {
        info.insert("uid".into(), user.uid.as_str().into());
    }
    if !user.groups.is_empty() {
        info.insert("groups".into(), json!(user.groups));
    }
    if !user.extra.is_empty() {
        info.insert("extra".into(), json!(user.extra));
    }
    review.insert("metadata".into(), json!({ "creationTimestamp": time::now() }));
    review.insert("status".into(), json!({ "userInfo": info }));
}
