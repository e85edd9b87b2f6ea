//! Access, rules, token and self-subject reviews. These resources are evaluated on create and never
//! stored.
//!
//! Sources: Kubernetes' `registry/authorization/*/rest.go`, `apis/authorization/validation`,
//! `registry/authentication/selfsubjectreview`.

use fp_auth::{Attributes, Decision, User};
use fp_go::time;
use fp_object::field::FieldError;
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

/// Each of these is compared with each of the token's audiences.
const REVIEW_AUDIENCES_MAX: usize = 256;

pub async fn create(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Create)?;

    let expected = ExpectedType { info: resolved.info, version: resolved.version };
    let mut object =
        body::decode(expected, request.media, &request.body, options.fields, warnings)?;
    fields::record_update(resolved, &Author::from_request(request), None, &mut object).await;
    match &*resolved.info.gr.resource {
        "selfsubjectaccessreviews" => review_access(resolved, &mut object, None, false).await?,
        "subjectaccessreviews" => {
            let user = subject(&object);
            review_access(resolved, &mut object, Some(user), request.deep_sar).await?;
        }
        "localsubjectaccessreviews" => {
            let user = subject(&object);
            review_access(resolved, &mut object, Some(user), false).await?;
        }
        "selfsubjectrulesreviews" => review_rules(resolved, &mut object).await?,
        "selfsubjectreviews" => review_self(resolved.user, &mut object),
        "tokenreviews" => review_token(resolved, &mut object).await?,
        other => return Err(Status::not_implemented(other)),
    }
    Ok(Response::Plain { code: 201, object, proto: resolved.info.proto })
}

/// Returns the user that a SubjectAccessReview refers to.
fn subject(review: &Object) -> User {
    let text = |field| review.text(&["spec", field]).unwrap_or("").to_owned();
    let extra = review.at(&["spec", "extra"]).and_then(Value::as_object);
    User {
        name: text("user"),
        uid: text("uid"),
        impersonator: None,
        attested_in: None,
        groups: strings(review.at(&["spec", "groups"])),
        extra: extra
            .into_iter()
            .flatten()
            .map(|(k, v)| (k.to_ascii_lowercase(), strings(Some(v))))
            .collect(),
    }
}

async fn review_access(
    resolved: ResolvedRequest<'_>,
    review: &mut Object,
    user: Option<User>,
    deep: bool,
) -> Result<(), Status> {
    if !resolved.namespace.is_empty() {
        match review.namespace() {
            "" => review.set_meta("namespace", resolved.namespace),
            given if given != resolved.namespace => {
                return Err(Status::bad_request(
                    "the namespace of the provided object does not match the namespace sent on the request",
                ));
            }
            _ => {}
        }
    }
    if let Some(strategy) = resolved.info.strategy {
        let errors = (strategy.validate)(review);
        if !errors.is_empty() {
            return Err(Status::invalid(&resolved.info.gr.group, &resolved.info.kind, "", &errors));
        }
    }
    let resource_field = |field| review.text(&["spec", "resourceAttributes", field]).unwrap_or("");
    let path_field = |field| review.text(&["spec", "nonResourceAttributes", field]).unwrap_or("");
    let is_resource = review.at(&["spec", "resourceAttributes"]).is_some();
    let attributes = Attributes {
        user: user.as_ref().unwrap_or(resolved.user),
        cluster: Some(resolved.scope),
        verb: if is_resource { resource_field("verb") } else { path_field("verb") },
        group: resource_field("group"),
        version: resource_field("version"),
        resource: resource_field("resource"),
        subresource: resource_field("subresource"),
        namespace: resource_field("namespace"),
        name: resource_field("name"),
        path: (!is_resource).then(|| path_field("path")),
        deep: deep && resolved.user.is_master(),
    };
    let verdict = resolved.surface.authorizer.authorize(&attributes).await;
    let mut status = json!({ "allowed": verdict.decision == Decision::Allow });
    if verdict.decision == Decision::Deny {
        status["denied"] = true.into();
    }
    if let Some(error) = verdict.error {
        status["evaluationError"] = error.into();
    }
    if !verdict.reason.is_empty() {
        status["reason"] = verdict.reason.into();
    }
    review.insert("status".into(), status);
    Ok(())
}

async fn review_rules(resolved: ResolvedRequest<'_>, review: &mut Object) -> Result<(), Status> {
    let namespace = review.text(&["spec", "namespace"]).unwrap_or("").to_owned();
    if namespace.is_empty() {
        return Err(Status::bad_request("no namespace on request"));
    }
    let found = resolved.surface.authorizer.rules(resolved.user, resolved.scope, &namespace).await;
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
    if let Some(reason) = found.incomplete {
        status["evaluationError"] = reason.into();
    }
    // Kubernetes returns a new object without the spec.
    review.insert("metadata".into(), json!({}));
    review.insert("spec".into(), json!({}));
    review.insert("status".into(), status);
    Ok(())
}

async fn review_token(resolved: ResolvedRequest<'_>, review: &mut Object) -> Result<(), Status> {
    let token = review.text(&["spec", "token"]).filter(|token| !token.is_empty());
    let token = token.ok_or_else(|| {
        Status::bad_request("token is required for TokenReview in authentication")
    })?;
    let chain = &resolved.surface.authenticators;
    let requested = strings(review.at(&["spec", "audiences"]));
    if requested.len() > REVIEW_AUDIENCES_MAX {
        let error = FieldError::too_many("spec.audiences", requested.len(), REVIEW_AUDIENCES_MAX);
        return Err(Status::invalid(&resolved.info.gr.group, &resolved.info.kind, "", &[error]));
    }
    let requested = if requested.is_empty() { chain.audiences() } else { &requested };
    let status = match chain.authenticate(token, resolved.scope.one(), requested).await {
        Ok(login) => {
            let own = chain.audiences_of(&login).iter();
            let audiences: Vec<_> = own.filter(|audience| requested.contains(audience)).collect();
            json!({ "authenticated": true, "user": user_info(&login.user), "audiences": audiences })
        }
        Err(error) => json!({ "user": {}, "error": error.0 }),
    };
    review.insert("status".into(), status);
    Ok(())
}

fn strings(list: Option<&Value>) -> Vec<String> {
    let items = list.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn review_self(user: &User, review: &mut Object) {
    review.insert("metadata".into(), json!({ "creationTimestamp": time::now() }));
    review.insert("status".into(), json!({ "userInfo": user_info(user) }));
}

fn user_info(user: &User) -> Object {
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
    info
}
