//! Builds authorization errors.
//!
//! Sources: apiserver's `endpoints/filters/authorization.go`,
//! `endpoints/handlers/responsewriters/errors.go`.

use fp_auth::{Attributes, Verdict};
use fp_base::url::ResourcePath;
use fp_object::names;
use fp_object::status::{Status, StatusSubject};

/// Rejects a name or namespace that no object can have.
pub(crate) fn check_names(path: &ResourcePath) -> Result<(), Status> {
    check_segment("Namespace", path.namespace.as_deref())?;
    check_segment("Name", path.name.as_deref())
}

/// Checks that a name is a valid path segment.
fn check_segment(parameter: &str, text: Option<&str>) -> Result<(), Status> {
    let Some(text) = text else { return Ok(()) };
    let errors = names::validate_path_segment_name(text, false);
    if errors.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!(
        "{parameter} parameter invalid: {text:?}: {}",
        errors.join(";")
    )))
}

/// Builds Kubernetes' 403 error, or a 500 if an authorizer could not be asked. Client-controlled
/// text is HTML-escaped.
pub fn forbidden(attributes: &Attributes<'_>, verdict: &Verdict) -> Status {
    if let Some(error) = verdict.error {
        return Status::internal(error);
    }
    let user = &attributes.user.name;
    let denial = match attributes.path {
        Some(path) => format!("User {user:?} cannot {} path {path:?}", attributes.verb),
        None => {
            let resource = match attributes.subresource {
                "" => attributes.resource.to_owned(),
                sub => format!("{}/{sub}", attributes.resource),
            };
            let scope = match attributes.namespace {
                "" => "at the cluster scope".to_owned(),
                namespace => format!("in the namespace {namespace:?}"),
            };
            let (verb, group) = (attributes.verb, attributes.group);
            format!(
                "User {user:?} cannot {verb} resource {resource:?} in API group {group:?} {scope}"
            )
        }
    };
    let denial = denial.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let subject = StatusSubject {
        group: attributes.group,
        resource: attributes.resource,
        name: attributes.name,
    };
    let parts = [denial.as_str(), &verdict.reason, verdict.hint];
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    Status::forbidden(subject, parts.join(": "))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use fp_auth::User;

    use super::*;
    use crate::request::{Action, Method};

    fn check(path: ResourcePath, query: &str, method: Method, want: Expect) {
        let query = fp_base::url::query_pairs(query);
        let action = Action::for_resource(method, path, &query);
        let user = User { name: "al<i>ce".into(), ..User::default() };
        let attributes = action.attributes(&user, None);
        want.assert_eq(&forbidden(&attributes, &Verdict::no_opinion("access denied")).message);
    }

    #[test]
    fn forbidden_messages_match_kubernetes() {
        let configmaps = || ResourcePath {
            version: "v1".into(),
            resource: "configmaps".into(),
            namespace: Some("default".into()),
            ..ResourcePath::default()
        };
        check(
            configmaps(),
            "",
            Method::Get,
            expect![[
                r#"configmaps is forbidden: User "al&lt;i&gt;ce" cannot list resource "configmaps" in API group "" in the namespace "default": access denied"#
            ]],
        );
        check(
            configmaps(),
            "watch=1&fieldSelector=metadata.name%3Da",
            Method::Get,
            expect![[
                r#"configmaps "a" is forbidden: User "al&lt;i&gt;ce" cannot watch resource "configmaps" in API group "" in the namespace "default": access denied"#
            ]],
        );
        let lamp = ResourcePath {
            group: "example.com".into(),
            version: "v1".into(),
            resource: "lamps".into(),
            name: Some("a".into()),
            subresource: Some("status".into()),
            ..ResourcePath::default()
        };
        check(
            lamp,
            "",
            Method::Patch,
            expect![[
                r#"lamps.example.com "a" is forbidden: User "al&lt;i&gt;ce" cannot patch resource "lamps/status" in API group "example.com" at the cluster scope: access denied"#
            ]],
        );
    }
}
