//! Groups of the Kubernetes community: their CRDs say who approved them
//! (apiextensions `pkg/apihelpers/helpers.go`, `controller/apiapproval`).

use fp_object::Object;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;

use super::conditions::Condition;

const API_APPROVED: &str = "api-approved.kubernetes.io";
const SEE: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

/// What the approval annotation says.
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

fn reason(crd: &Object, state: State) -> String {
    let needs = format!("protected groups must have approval annotation \"{API_APPROVED}\"");
    match state {
        State::Missing => format!("{needs}, {SEE}"),
        State::Invalid => {
            format!("{needs} with either a URL or a reason starting with \"unapproved\", {SEE}")
        }
        State::Bypassed => format!("not approved: {}", fp_go::quote(annotation(crd))),
        State::Approved => format!("approved in {}", annotation(crd)),
    }
}

/// An update may leave a CRD as unapproved as it was.
pub fn validate(crd: &Object, old: Option<&Object>, errors: &mut Vec<FieldError>) {
    let now = state(crd);
    if !is_protected(crd) || old.is_some_and(|old| state(old) == now) {
        return;
    }
    let up = Path::Root.child("metadata");
    let up = up.child("annotations");
    let path = up.key(API_APPROVED);
    let why = reason(crd, now);
    match now {
        State::Missing => errors.push(FieldError::required(path, why)),
        State::Invalid => errors.push(FieldError::invalid(path, annotation(crd), why)),
        State::Bypassed | State::Approved => {}
    }
}

/// The condition `KubernetesAPIApprovalPolicyConformant`; `None`: nobody need approve.
pub fn condition(crd: &Object) -> Option<Condition> {
    let now = state(crd);
    let word = match now {
        State::Missing => "MissingAnnotation",
        State::Invalid => "InvalidAnnotation",
        State::Bypassed => "UnapprovedAnnotation",
        State::Approved => "ApprovedAnnotation",
    };
    is_protected(crd).then(|| Condition::new(now == State::Approved, word, reason(crd, now)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conditions() {
        let of = |group: &str, says: &str| {
            let crd = json!({"metadata": {"annotations": {API_APPROVED: says}}, "spec": {"group": group}});
            let crd = crd.as_object().expect("an object");
            condition(crd).map(|c| format!("{} {}: {}", c.status, c.reason, c.message))
        };
        assert_eq!(of("example.dev", ""), None);
        assert_eq!(of("notk8s.io", ""), None);
        for (says, want) in [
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
            assert_eq!(of("x.k8s.io", says).as_deref(), Some(want));
        }
    }
}
