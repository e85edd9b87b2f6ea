//! Tests the operator's OIDC issuers.

use std::time::Duration;

use it::https::Reply;
use it::issuer::{AUDIENCE, Issuer};

use super::*;

fn text(server: &Server, path: &str) -> String {
    server.shard_admin("GET", path, &Value::Null).text()
}

fn await_text(server: &Server, path: &str, part: &str) {
    server.wait_until(part, || text(server, path).contains(part).then_some(()));
}

#[test]
fn flags_configure_one_issuer() {
    let (issuer, files) = (Issuer::start(), Files::default());
    let server = Server::start_with(&[
        &format!("--oidc-issuer-url={}", issuer.server.url),
        &format!("--oidc-client-id={AUDIENCE}"),
        &format!("--oidc-ca-file={}", files.write("ca.crt", &issuer.server.certificate)),
        "--oidc-signing-algs=RS256,ES256",
        "--oidc-groups-claim=roles",
        "--oidc-groups-prefix=oidc:",
        "--oidc-required-claim=hd=a,b",
    ]);
    let root = Workspace::root(&server);
    let user = root
        .review(&issuer.token(json!({"sub": "ann", "roles": ["dev"], "hd": "a,b"})), &[])["user"]
        .take();
    let name = format!("{}#ann", issuer.server.url);
    assert_eq!(user, json!({"username": name, "groups": ["oidc:dev", "system:authenticated"]}));
    assert_eq!(root.read_as(&issuer.token(json!({"sub": "ann", "hd": "a"}))), 401);
}

#[test]
fn wrong_configuration_stops_the_server() {
    let (issuer, files) = (Issuer::start(), Files::default());
    let check = |config: Value, more: &[&str], want: &str| {
        assert_contains(&startup_error(&[&[&*write_config(&files, config)], more].concat()), want);
    };
    let mut shadowing = issuer.config();
    shadowing["issuer"]["url"] = "https://kcp.default.svc".into();
    check(json!({"jwt": [shadowing]}), &[], "must not be the issuer of service account tokens");
    check(
        json!({"jwt": [issuer.config(), issuer.config()]}),
        &[],
        "jwt[1].issuer.url: Duplicate value",
    );
    check(json!({"jwts": []}), &[], "unknown field `jwts`");
    check(json!({}), &["--oidc-client-id=x"], "cannot be combined with --authentication-config");
    check(json!({"anonymous": {}}), &["--anonymous-auth=true"], "--anonymous-auth cannot be set");
    for (flags, want) in [
        (&["--oidc-issuer-url=https://x"][..], "needs both --oidc-issuer-url and --oidc-client-id"),
        (&["--oidc-issuer-url=http://x", "--oidc-client-id=x"], "URL scheme must be https"),
        (
            &["--oidc-issuer-url=https://x", "--oidc-client-id=x", "--oidc-signing-algs=HS256"],
            "must be one of",
        ),
        (&["--authorization-order=ABAC"], "may only list"),
        (&["--requestheader-username-headers=X-User"], "needs both --requestheader-client-ca-file"),
        (&["--service-account-key-file=/dev/null"], "contains no private or public key"),
    ] {
        assert_contains(&startup_error(flags), want);
    }
}

#[test]
fn reloads_the_configuration_and_keeps_the_last_good_one() {
    let (old, new, files) = (Issuer::start(), Issuer::start(), Files::default());
    let anonymous = json!({"enabled": true, "conditions": [{"path": "/readyz"}]});
    let write = |jwt: Value| write_config(&files, json!({"jwt": jwt, "anonymous": anonymous}));
    let server = Server::start_with(&[&write(json!([old.config()]))]);
    assert_eq!(server.get_anonymous("/livez").expect("a response").code, 401);
    let root = Workspace::root(&server);
    root.grant("User:ann", "cluster-admin");
    let [old_token, new_token] = [&old, &new].map(|issuer| issuer.token(json!({"sub": "ann"})));
    assert_eq!([root.read_as(&old_token), root.read_as(&new_token)], [200, 401]);

    let mut broken = new.config();
    broken["claimMappings"]["username"] = json!({"expression": "claims.sub +"});
    write(json!([broken]));
    await_text(&server, "/readyz?verbose", "[!]authentication-files degraded");
    assert_contains(&server.log(), "jwt[0].claimMappings.username.expression");
    assert_eq!(root.read_as(&old_token), 200);

    write(json!([new.config()]));
    root.await_read(&new_token, 200);
    root.await_read(&old_token, 401);
    await_text(&server, "/readyz?verbose", "[+]authentication-files ok");
}

#[test]
fn known_keys_survive_every_fault_of_the_issuer() {
    let (issuer, sink, files) = (Issuer::start(), Issuer::start(), Files::default());
    let mut config = issuer.config();
    config["issuer"]["certificateAuthority"] =
        format!("{}{}", issuer.server.certificate, sink.server.certificate).into();
    let server = Server::start_with(&[&write_config(&files, json!({"jwt": [config]}))]);
    let root = Workspace::root(&server);
    root.grant("User:ann", "cluster-admin");
    let token = issuer.token(json!({"sub": "ann"}));
    assert_eq!(root.read_as(&token), 200);
    let check = |reason: &str, fault: Box<dyn Fn() -> Reply + Send + Sync>| {
        issuer.set_fault(move |_| Some(fault()));
        // A token with an unknown key triggers a fetch at once.
        root.read_as(&sink.token(json!({"sub": "ann", "iss": issuer.server.url})));
        await_text(&server, "/readyz/oidc-issuers", reason);
        assert_eq!(root.read_as(&issuer.token(json!({"sub": "ann"}))), 200, "{reason}");
    };
    let (location, url) =
        (format!("location: {}/keys\r\n", sink.server.url), issuer.server.url.clone());
    check(
        "answered with 302",
        Box::new(move || Reply { headers: location.clone(), ..Reply::new(302, "") }),
    );
    check("length limit exceeded", Box::new(|| Reply::new(200, " ".repeat(4 << 20))));
    check("is not JSON", Box::new(|| Reply::new(200, "<html>")));
    check("names another issuer", Box::new(|| Reply::new(200, json!({"issuer": "https://other"}))));
    check(
        "cannot be called",
        Box::new(move || Reply::new(200, json!({"issuer": url, "jwks_uri": "http://127.0.0.1:1"}))),
    );
    check(
        "no response within",
        Box::new(|| {
            std::thread::sleep(Duration::from_secs(10));
            Reply::new(200, "")
        }),
    );
    assert_eq!(sink.n_requests(), 0);
    let ready = server.get_anonymous("/readyz?verbose").expect("a response");
    assert!(
        ready.code == 200 && ready.text().contains("[!]oidc-issuers degraded"),
        "{}",
        ready.text()
    );
    await_text(
        &server,
        "/metrics",
        &format!("ferroplane_oidc_issuer_up{{issuer=\"{}\"}} 0", issuer.server.url),
    );

    issuer.add_key();
    issuer.withdraw_old_keys();
    issuer.set_fault(|_| None);
    root.await_read(&token, 401);
    assert_eq!(root.read_as(&issuer.token(json!({"sub": "ann"}))), 200);
    await_text(&server, "/readyz?verbose", "[+]oidc-issuers ok");
}
