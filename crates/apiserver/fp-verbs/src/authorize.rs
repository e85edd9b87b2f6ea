//! The errors of authorization.
//!
//! Sources: apiserver's `endpoints/filters/authorization.go`,
//! `endpoints/handlers/responsewriters/errors.go`.

use fp_auth::{Attributes, Verdict};
use fp_base::url::ResourcePath;
use fp_object::names;
use fp_object::status::{About, Status};

/// Rejects a name or namespace that no object can have.
pub(crate) fn check_names(path: &ResourcePath) -> Result<(), Status> {
    check_segment("Namespace", path.namespace.as_deref())?;
    check_segment("Name", path.name.as_deref())
}

/// A name must be one segment of a path.
fn check_segment(what: &str, text: Option<&str>) -> Result<(), Status> {
    let Some(text) = text else { return Ok(()) };
    let errors = names::name_is_path_segment(text, false);
    if errors.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!("{what} parameter invalid: {text:?}: {}", errors.join(";"))))
}

/// Kubernetes' 403. The user-given parts are escaped so that they cannot pass for HTML.
pub fn forbidden(asked: &Attributes<'_>, verdict: &Verdict) -> Status {
    let user = &asked.user.name;
    let what = match asked.path {
        Some(path) => format!("User {user:?} cannot {} path {path:?}", asked.verb),
        None => {
            let resource = match asked.subresource {
                "" => asked.resource.to_owned(),
                sub => format!("{}/{sub}", asked.resource),
            };
            let place = match asked.namespace {
                "" => "at the cluster scope".to_owned(),
                namespace => format!("in the namespace {namespace:?}"),
            };
            let (verb, group) = (asked.verb, asked.group);
            format!(
                "User {user:?} cannot {verb} resource {resource:?} in API group {group:?} {place}"
            )
        }
    };
    let what = what.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let about = About { group: asked.group, resource: asked.resource, name: asked.name };
    let told = [what.as_str(), &verdict.reason, verdict.hint];
    let told: Vec<&str> = told.into_iter().filter(|part| !part.is_empty()).collect();
    Status::forbidden(about, told.join(": "))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use fp_auth::User;

    use super::*;
    use crate::request::{Action, Method};

    fn check(path: ResourcePath, query: &str, method: Method, want: Expect) {
        let query = fp_base::url::query_pairs(query);
        let action = Action::of_resource(method, path, &query);
        let user = User { name: "al<i>ce".into(), ..User::default() };
        let asked = action.attributes(&user, None);
        want.assert_eq(&forbidden(&asked, &Verdict::no_opinion("access denied")).message);
    }

    #[test]
    fn refusals_are_kubernetes_words() {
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
