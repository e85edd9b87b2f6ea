//! Tests configurations against claims.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use expect_test::{Expect, expect};
use fp_object::{Value, field, yaml};
use serde_json::json;

use super::*;

const ISSUER: &str = "issuer: {url: 'https://idp.example', audiences: [kcp]}\n";
const NOW: i64 = 1000;

/// Returns the user or the error for each set of claims, or the errors of the configuration.
fn check(config: &str, claims: &[Value], want: Expect) {
    let config =
        if config.starts_with("issuer") { config.into() } else { format!("{ISSUER}{config}") };
    let config = Arc::new(yaml::decode_config(config.as_bytes()).unwrap());
    let verifier = match Verifier::compile(config, &Path::Root.child("jwt"), &Budget::default()) {
        Ok(verifier) => verifier,
        Err(errors) => return want.assert_eq(&field::aggregate(&errors).replace(", jwt", "\njwt")),
    };
    let describe = |claims: &Value| {
        let mut all = json!({"aud": "kcp", "exp": NOW + 1});
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        let jwt = Jwt::parse(&format!("e30.{}.", URL_SAFE_NO_PAD.encode(all.to_string()))).unwrap();
        match check_validity(&verifier.config.issuer, &jwt, NOW)
            .and_then(|_| verifier.user(&jwt, &Budget::default()))
        {
            Ok(user) => {
                format!("{} {:?} {:?} {:?}\n", user.name, user.uid, user.groups, user.extra)
            }
            Err(error) => format!("{error}\n"),
        }
    };
    want.assert_eq(&claims.iter().map(describe).collect::<String>());
}

#[test]
fn checks_times_and_audiences() {
    let claims = [
        json!({"sub": "a", "aud": ["other", "kcp"], "nbf": NOW + 300, "exp": 1001.5}),
        json!({"sub": "a", "aud": "other"}),
        json!({"sub": "a", "aud": null}),
        json!({"sub": "a", "exp": NOW}),
        json!({"sub": "a", "exp": null}),
        json!({"sub": "a", "exp": "never"}),
        json!({"sub": "a", "nbf": NOW + 301}),
    ];
    check(
        "claimMappings: {username: {claim: sub, prefix: ''}}",
        &claims,
        expect![[r#"
        a "" [] {}
        oidc: the token's audience must be one of ["kcp"]
        oidc: the token's audience must be one of ["kcp"]
        oidc: the token is expired
        oidc: the token has no expiry
        the claim exp must be a number
        oidc: the token is not valid yet; check the clocks
    "#]],
    );
}

#[test]
fn maps_claims() {
    let config = "claimMappings:\n  username: {claim: email, prefix: 'o:'}\n  groups: {claim: roles, prefix: 'g:'}\n\
        claimValidationRules: [{claim: hd, requiredValue: example.com}]";
    let claims = [
        json!({"hd": "example.com", "email": "a", "roles": ["x", "y"], "jti": "7"}),
        json!({"hd": "example.com", "email": "a", "roles": "x", "email_verified": true}),
        json!({"hd": "example.com", "email": "a", "email_verified": false}),
        json!({"hd": "example.com", "email": "a", "email_verified": "true"}),
        json!({"hd": "example.com", "email": ""}),
        json!({"hd": "example.com", "email": 1}),
        json!({"hd": "example.com", "email": "a", "roles": [1]}),
        json!({"hd": "example.com", "email": "a", "_claim_names": {"roles": "src1"}}),
        json!({"hd": "example.org", "email": "a"}),
    ];
    check(
        config,
        &claims,
        expect![[r#"
        o:a "" ["g:x", "g:y"] {"authentication.kubernetes.io/credential-id": ["JTI=7"]}
        o:a "" ["g:x"] {}
        oidc: email not verified
        oidc: email not verified
        oidc: the user name is empty
        oidc: the claim email is missing or not a string
        oidc: the claim roles must be a string or a list of strings
        oidc: the claim roles is a distributed claim, which is not supported
        oidc: the claim hd does not have the required value
    "#]],
    );
}

/// Most of this is the example in Kubernetes' documentation.
#[test]
fn evaluates_expressions() {
    let config = r#"claimMappings:
  username: {expression: 'claims.username + ":external-user"'}
  groups: {expression: 'claims.roles.split(",")'}
  uid: {expression: claims.sub}
  extra: [{key: example.com/tenant, valueExpression: 'claims.?my__dash__tenant.orValue("")'}]
claimValidationRules: [{expression: 'claims.exp - claims.nbf <= 86400', message: too long}]
userValidationRules:
- {expression: "!user.username.startsWith('system:')", message: reserved name}
- {expression: "user.groups.all(group, !group.startsWith('system:'))", message: reserved group}"#;
    let claims = [
        json!({"username": "a", "roles": "x,,y", "sub": "1", "nbf": 0, "my-tenant": "t"}),
        json!({"username": "a", "roles": "", "sub": "1", "nbf": 0}),
        json!({"username": "a", "roles": "", "sub": "1", "nbf": -90000}),
        json!({"username": "system", "roles": "", "sub": "1", "nbf": 0}),
        json!({"username": "a", "roles": "system:masters", "sub": "1", "nbf": 0}),
        json!({"username": "a", "roles": "", "sub": 1, "nbf": 0}),
        json!({"roles": "", "sub": "1", "nbf": 0}),
    ];
    check(
        config,
        &claims,
        expect![[r#"
        a:external-user "1" ["x", "y"] {"example.com/tenant": ["t"]}
        a:external-user "1" [] {}
        oidc: validation expression 'claims.exp - claims.nbf <= 86400' failed: too long
        oidc: validation expression '!user.username.startsWith('system:')' failed: reserved name
        oidc: validation expression 'user.groups.all(group, !group.startsWith('system:'))' failed: reserved group
        oidc: expression 'claims.sub' must return a string
        oidc: expression 'claims.username + ":external-user"' failed: no such key: username
    "#]],
    );
}

#[test]
fn limits_cost_and_size() {
    let claims = [json!({"sub": "x".repeat(4000), "list": vec![0; 1000]})];
    let with_groups = |groups: &str| {
        format!(
            "claimMappings: {{username: {{claim: sub, prefix: ''}}, groups: {{expression: '{groups}'}}}}"
        )
    };
    check(
        &with_groups("claims.list.map(a, claims.list.map(b, b))"),
        &claims,
        expect![[r#"
        oidc: expression 'claims.list.map(a, claims.list.map(b, b))' failed: operation cancelled: actual cost limit exceeded
    "#]],
    );
    check(
        &with_groups("claims.list.map(a, claims.sub)"),
        &claims,
        expect![[r#"
        oidc: expression 'claims.list.map(a, claims.sub)' must return a string or a list of strings of at most 32 KiB
    "#]],
    );
}

#[test]
fn rejects_invalid_configurations() {
    check(
        "issuer: {}",
        &[],
        expect![[r#"
        [jwt.issuer.url: Required value
        jwt.issuer.audiences: Required value: at least one audience is required
        jwt.claimMappings.username: Required value: claim or expression is required]"#]],
    );
    let config = r#"issuer:
  url: http://idp.example
  discoveryURL: https://user:password@idp.example
  audiences: [a, a]
  certificateAuthority: garbage
claimMappings:
  username: {expression: claims.email}
  groups: {claim: groups}
  uid: {claim: sub, expression: claims.sub}
  extra: [{key: tenant, valueExpression: "''"}, {key: a.k8s.io/b, valueExpression: "''"}]
claimValidationRules: [{}, {expression: "'text'"}]
userValidationRules: [{expression: user.name == ''}]"#;
    check(
        config,
        &[],
        expect![[r#"
        [jwt.issuer.url: Invalid value: "http://idp.example": URL scheme must be https
        jwt.issuer.discoveryURL: Invalid value: "<omitted>": URL must not contain a username or password
        jwt.issuer.audiences[1]: Duplicate value: "a"
        jwt.issuer.audienceMatchPolicy: Invalid value: "": audienceMatchPolicy must be MatchAny for multiple audiences
        jwt.issuer.certificateAuthority: Invalid value: "<omitted>": must contain a certificate in PEM format
        jwt.claimMappings.groups.prefix: Required value: prefix is required when claim is set. It can be set to an empty string to disable prefixing
        jwt.claimMappings.uid: Invalid value: "": claim and expression can't both be set
        jwt.claimMappings.extra[0].key: Invalid value: "tenant": must be a domain-prefixed path (such as "acme.io/foo")
        jwt.claimMappings.extra[1].key: Invalid value: "a.k8s.io/b": k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use
        jwt.claimValidationRules[0]: Required value: claim or expression is required
        jwt.claimValidationRules[1].expression: Invalid value: "'text'": must evaluate to bool
        jwt.userValidationRules[0].expression: Invalid value: "user.name == ''": compilation failed: ERROR: <input>:1:5: undefined field 'name'
         | user.name == ''
         | ....^
        jwt.claimMappings.username.expression: Invalid value: "claims.email": claims.email_verified must be used in claimMappings.username.expression or claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email is used in claimMappings.username.expression]"#]],
    );
}
