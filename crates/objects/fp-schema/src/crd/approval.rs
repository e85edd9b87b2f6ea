//! Checks the approval annotation required on CRDs in the protected Kubernetes API groups
//! (apiextensions `pkg/apihelpers/helpers.go`, `controller/apiapproval`).

use fp_object::Object;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;

use super::conditions::Condition;

const API_APPROVED: &str = "api-approved.kubernetes.io";
const SEE: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

/// The state of the approval annotation.
#[derive(Clone, Copy, PartialEq)]
enum State {
    Missing,
    Bypassed,
    Approved,
    Invalid,
}

fn is_protected(crd: &Object) -> bool {
    let group = crd.text(&["spec", "group"]).unwrap_or("");
    let within = |parent: &str| group == parent || group.ends_with(&format!(".{parent}"));
    within("k8s.io") || within("kubernetes.io")
}

fn state(crd: &Object) -> State {
    match annotation(crd) {
        "" => State::Missing,
        text if text.starts_with("unapproved") => State::Bypassed,
        text => {
            let host = text
                .split_once("://")
                .map(|(scheme, rest)| (scheme, rest.split('/').next().unwrap_or("")));
            let is_url = host.is_some_and(|(scheme, host)| !scheme.is_empty() && !host.is_empty());
            if is_url && !text.contains(' ') { State::Approved } else { State::Invalid }
        }
    }
}

fn annotation(crd: &Object) -> &str {
    crd.annotation(API_APPROVED).unwrap_or("")
}

fn state_message(crd: &Object, state: State) -> String {
    let requirement = format!("protected groups must have approval annotation \"{API_APPROVED}\"");
    match state {
        State::Missing => format!("{requirement}, {SEE}"),
        State::Invalid => {
            format!(
                "{requirement} with either a URL or a reason starting with \"unapproved\", {SEE}"
            )
        }
        State::Bypassed => format!("not approved: {}", fp_go::quote(annotation(crd))),
        State::Approved => format!("approved in {}", annotation(crd)),
    }
}

/// Validates the approval annotation. An update that leaves its state unchanged is always allowed.
pub fn validate(crd: &Object, old: Option<&Object>, errors: &mut Vec<FieldError>) {
    let current = state(crd);
    if !is_protected(crd) || old.is_some_and(|old| state(old) == current) {
        return;
    }
    let parent = Path::Root.child("metadata");
    let parent = parent.child("annotations");
    let path = parent.key(API_APPROVED);
    let detail = state_message(crd, current);
    match current {
        State::Missing => errors.push(FieldError::required(path, detail)),
        State::Invalid => errors.push(FieldError::invalid(path, annotation(crd), detail)),
        State::Bypassed | State::Approved => {}
    }
}

/// Returns the `KubernetesAPIApprovalPolicyConformant` condition, or `None` if the group needs no
/// approval.
pub fn condition(crd: &Object) -> Option<Condition> {
    let current = state(crd);
    let condition_reason = match current {
        State::Missing => "MissingAnnotation",
        State::Invalid => "InvalidAnnotation",
        State::Bypassed => "UnapprovedAnnotation",
        State::Approved => "ApprovedAnnotation",
    };
    is_protected(crd).then(|| {
        Condition::new(current == State::Approved, condition_reason, state_message(crd, current))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conditions() {
        let condition_for = |group: &str, approval: &str| {
            let crd = json!({"metadata": {"annotations": {API_APPROVED: approval}}, "spec": {"group": group}});
            let crd = crd.as_object().expect("an object");
            condition(crd).map(|c| format!("{} {}: {}", c.status, c.reason, c.message))
        };
        assert_eq!(condition_for("example.dev", ""), None);
        assert_eq!(condition_for("notk8s.io", ""), None);
        for (approval, want) in [
            ("https://a.b/c", "true ApprovedAnnotation: approved in https://a.b/c"),
            ("unapproved, yet", "false UnapprovedAnnotation: not approved: \"unapproved, yet\""),
            (
                "",
                "false MissingAnnotation: protected groups must have approval annotation \"api-approved.kubernetes.io\", see https://github.com/kubernetes/enhancements/pull/1111",
            ),
            (
                "soon",
                "false InvalidAnnotation: protected groups must have approval annotation \"api-approved.kubernetes.io\" with either a URL or a reason starting with \"unapproved\", see https://github.com/kubernetes/enhancements/pull/1111",
            ),
        ] {
            assert_eq!(condition_for("x.k8s.io", approval).as_deref(), Some(want));
        }
    }
}
