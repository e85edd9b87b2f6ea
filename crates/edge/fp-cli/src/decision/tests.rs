//! Tests for accepting and rejecting permission claims.

use super::State::{Accepted, Rejected};
use super::*;
use expect_test::expect;

const EXPORTED: &str = "
- {resource: secrets, verbs: [list, get], defaultSelector: {matchLabels: {a: b}}}
- {group: x.io, resource: cats, identityHash: h, verbs: [get]}
- {group: x.io, resource: dogs, identityHash: h, verbs: [get]}";

fn apply(state: State, resource: Option<&str>, identity_hash: Option<&str>, spec: &str) -> String {
    let parse = |text: &str| -> Vec<Claim> {
        fp_object::yaml::decode_config(text.as_bytes()).expect("claims")
    };
    let decision = Decision { state, resource: resource.map(GroupResource::parse), identity_hash };
    let line =
        |c: &Claim| format!("{} {} {:?} {}\n", c.state, c.display_name(), c.verbs, json!(c.other));
    match decision.apply(&parse(EXPORTED), parse(spec)) {
        Ok(claims) => claims.iter().map(line).collect(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn new_claims_follow_the_export() {
    expect![[r#"
        Accepted secrets ["list", "get"] {"selector":{"matchLabels":{"a":"b"}}}
        Accepted cats.x.io:h ["get"] {"selector":{"matchAll":true}}
        Accepted dogs.x.io:h ["get"] {"selector":{"matchAll":true}}
    "#]]
    .assert_eq(&apply(Accepted, None, None, "[]"));
}

#[test]
fn keeps_narrowed_claims() {
    let spec =
        "- {resource: secrets, verbs: [get], selector: {matchLabels: {c: d}}, state: Rejected}";
    expect![[r#"
        Accepted secrets ["get"] {"selector":{"matchLabels":{"c":"d"}}}
    "#]]
    .assert_eq(&apply(Accepted, Some("secrets.core"), None, spec));
}

#[test]
fn adds_a_missing_identity() {
    let spec = "- {group: x.io, resource: cats, verbs: ['*'], selector: {matchAll: true}}";
    expect![[r#"
        Accepted cats.x.io:h ["*"] {"selector":{"matchAll":true}}
    "#]]
    .assert_eq(&apply(Accepted, Some("cats.x.io"), None, spec));
}

#[test]
fn shared_identity_can_only_be_rejected() {
    expect![[r#"identity hash "h" matches cats.x.io, dogs.x.io; choose one with --resource"#]]
        .assert_eq(&apply(Accepted, None, Some("h"), "[]"));
    expect![[r#"
        Rejected cats.x.io:h ["get"] {"selector":{"matchAll":true}}
        Rejected dogs.x.io:h ["get"] {"selector":{"matchAll":true}}
    "#]]
    .assert_eq(&apply(Rejected, None, Some("h"), "[]"));
}

#[test]
fn fails_if_nothing_matches() {
    expect!["no claim matches secret; the APIExport claims [secrets, cats.x.io:h, dogs.x.io:h]"]
        .assert_eq(&apply(Rejected, Some("secret"), None, "[]"));
}
