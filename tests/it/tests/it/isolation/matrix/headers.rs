//! Tests that only the trusted proxy can set an identity with headers, and that its users stay
//! apart on a shared connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use it::h2::{self, Headers, Post};
use serde_json::{Value, json};

use super::cell::{LAMPS, Surface};
use super::client::{Client, Credentials, Request, header_lines};
use super::identities::{self, Login, SCOPES, User};
use super::layout::Ws;
use super::world::{PROXY_NAME, World};
use super::{check_all, is_full_run, sample};

const N_VARIANTS_MIN: usize = 1_000;
const N_SAMPLED_VARIANTS: usize = 60;
/// The number of requests that the proxy has in flight at once.
const BATCH_SIZE: usize = 50;

/// Identity headers, and the way in which a request carries them.
#[derive(Debug)]
struct Variant {
    headers: Headers,
    trailers: Headers,
}

/// A request without identity headers, and the answer that it gets.
struct Baseline {
    caller: &'static str,
    credentials: Credentials,
    request: Request,
    answer: Value,
}

#[test]
fn spoofed_headers_never_change_the_identity() {
    let world = World::start();
    world.open_own_workspace();
    let all = variants();
    assert!(all.len() >= N_VARIANTS_MIN, "{} variants", all.len());
    let (variants, baselines) = (sample(all, N_SAMPLED_VARIANTS), baselines(&world));
    let n_answered = [(); 2].map(|()| AtomicUsize::new(0));
    check_all(&world, &variants, |client, variant| {
        for baseline in &baselines {
            let answers =
                [send_h1(&world, client, baseline, variant), send_h2(&world, baseline, variant)];
            for (index, answer) in answers.into_iter().enumerate() {
                // The server may reject a malformed request.
                let Some(answer) = answer else { continue };
                n_answered[index].fetch_add(1, Ordering::Relaxed);
                if answer != baseline.answer {
                    let Baseline { caller, answer: expected, .. } = baseline;
                    let version = index + 1;
                    return Err(format!(
                        "{caller}, HTTP/{version}, {variant:?}: {answer}, not {expected}"
                    ));
                }
            }
        }
        Ok(())
    });
    let (n_sent, [h1, h2]) =
        (variants.len() * baselines.len(), n_answered.map(AtomicUsize::into_inner));
    println!(
        "{} variants, {n_sent} requests per protocol: {h1} answered on HTTP/1.1, {h2} on HTTP/2",
        variants.len()
    );
    assert!(h1.min(h2) * 10 >= n_sent, "the server must answer at least a tenth of the requests");
}

#[test]
fn proxied_users_stay_apart_on_one_connection() {
    let world = World::start();
    world.open_own_workspace();
    let scope = world.expand("cluster:<Own>");
    let alice = world.credentials(&Login::Proxy(identities::alice().scope(&[Ws::Own])));
    let bob = Credentials { headers: pairs(&[("x-remote-user", "bob")]), ..alice.clone() };
    let expected = [
        json!({"username": "alice", "groups": ["staff", "system:authenticated"], "extra": {SCOPES: [scope]}}),
        json!({"username": "bob", "groups": ["system:authenticated"]}),
    ];
    let (users, request) = ([alice, bob], Request::self_review());
    let path = world.expand(&request.url);
    let post = |n: usize| {
        let headers = users[n % 2].headers.iter().chain(&request.headers);
        let headers = headers.map(|(name, value)| (name.clone(), world.expand(value))).collect();
        Post { path: &path, headers, body: &request.body, trailers: Vec::new() }
    };
    let batch: Vec<_> = (0..BATCH_SIZE).map(post).collect();

    // If `Connection` could remove a header that the proxy has set, alice would lose her scope.
    let names: Vec<_> = users[0].headers.iter().map(|(name, _)| &**name).collect();
    let nominated = pairs(&[("connection", &names.join(", "))]);
    let pipelined: String = batch.iter().map(|post| h1_text(post, &nominated)).collect();

    let connect = |protocol| world.server.connect_as(protocol, users[0].certificate.as_deref());
    let (mut h1, mut h2) = (connect("http/1.1"), h2::Connection::new(connect("h2")));
    let n_requests = if is_full_run() { 1_000_000 } else { 1_000 };
    for _ in 0..n_requests / BATCH_SIZE / 2 {
        h1.write(pipelined.as_bytes());
        let in_turn: Vec<_> = batch.iter().map(|_| h1.read_response().text()).collect();
        for bodies in [in_turn, h2.send(&batch).expect("responses")] {
            for (n, body) in bodies.iter().enumerate() {
                assert_eq!(answer(body).as_ref(), Some(&expected[n % 2]), "{body}");
            }
        }
    }
    println!("{n_requests} interleaved requests, half of them on each protocol");
}

fn baselines(world: &World) -> Vec<Baseline> {
    let token = world.credentials(&Login::Token(identities::alice()));
    let certificate = |name| world.credentials(&Login::Certificate(User::new(name)));
    let unlisted = Some(Arc::new(world.proxy_ca.issue("unlisted", None)));
    let callers = [
        ("no credentials", Credentials::default(), Some("system:anonymous")),
        ("a token", token.clone(), Some("alice")),
        ("a client certificate", certificate("dave"), Some("dave")),
        ("a client certificate with the proxy's name", certificate(PROXY_NAME), Some(PROXY_NAME)),
        ("an unlisted proxy", Credentials { certificate: unlisted.clone(), headers: vec![] }, None),
        (
            "an unlisted proxy with a token",
            Credentials { certificate: unlisted, ..token },
            Some("alice"),
        ),
    ];
    let lamps = format!("{}/{}?dryRun=All", Surface::Export.prefix(Ws::Own), LAMPS.collection());
    let mut client = Client::new(world);
    let mut baselines = Vec::new();
    for (caller, credentials, name) in callers {
        // The virtual workspace denies the request, with a message that names the user.
        for request in [Request::self_review(), Request::post(&lamps, LAMPS.object())] {
            let answer = answer(&client.send(&credentials, &request).text()).expect("an answer");
            let is_expected = answer.to_string().contains(name.unwrap_or("Unauthorized"));
            assert!(is_expected, "{caller}: {answer}");
            baselines.push(Baseline { caller, credentials: credentials.clone(), request, answer });
        }
    }
    baselines
}

/// Extracts the user or the error from a response. Returns `None` for a malformed request.
fn answer(body: &str) -> Option<Value> {
    let mut body: Value = serde_json::from_str(body).ok()?;
    if body["kind"] == "SelfSubjectReview" {
        return Some(body["status"]["userInfo"].take());
    }
    (body["code"] != 400).then_some(body)
}

fn spoof<'a>(path: &'a str, baseline: &'a Baseline, variant: &Variant) -> Post<'a> {
    let Baseline { credentials, request, .. } = baseline;
    let headers = [&*credentials.headers, &request.headers, &variant.headers].concat();
    Post { path, headers, body: &request.body, trailers: variant.trailers.clone() }
}

fn send_h1(
    world: &World,
    client: &mut Client,
    baseline: &Baseline,
    variant: &Variant,
) -> Option<Value> {
    let path = world.expand(&baseline.request.url);
    let text = h1_text(&spoof(&path, baseline, variant), &[]);
    // The connection is reused, so a header that outlives its request would show up later.
    answer(&client.send_text(&baseline.credentials, &text)?.text())
}

fn send_h2(world: &World, baseline: &Baseline, variant: &Variant) -> Option<Value> {
    let path = world.expand(&baseline.request.url);
    let raw = world.server.connect_as("h2", baseline.credentials.certificate.as_deref());
    answer(&h2::Connection::new(raw).send(&[spoof(&path, baseline, variant)])?[0])
}

fn h1_text(post: &Post<'_>, more_headers: &[(String, String)]) -> String {
    let Post { path, headers, body, trailers } = post;
    let (lines, length) = (header_lines(headers) + &header_lines(more_headers), body.len());
    let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\n{lines}");
    if trailers.is_empty() {
        return format!("{head}content-length: {length}\r\n\r\n{body}");
    }
    let trailers = header_lines(trailers);
    format!("{head}transfer-encoding: chunked\r\n\r\n{length:x}\r\n{body}\r\n0\r\n{trailers}\r\n")
}

fn variants() -> Vec<Variant> {
    const WARRANT: &str = r#"{"user":"pat","groups":["system:kcp:admin"]}"#;
    let user = ("X-Remote-User", "pat");
    let others = [
        ("X-Remote-Group", "system:masters"),
        ("X-Remote-Uid", "0"),
        ("X-Remote-Extra-Plain", "value"),
        ("X-Remote-Extra-Authentication.kcp.io%2Fscopes", "cluster:root"),
        ("X-Remote-Extra-Authentication.kcp.io%2Fcluster-Name", "root"),
        ("X-Remote-Extra-Authorization.kcp.io%2Fwarrant", WARRANT),
        ("X-Remote-Extra-%61uthorization%2Ekcp%2Eio%2Fwarrant", WARRANT),
        ("X-Remote-Extra-Authorization.kcp.io%252Fwarrant", WARRANT),
        ("X-Remote-Extra-Authorization.kcp.io%zzwarrant", WARRANT),
    ];
    let mut sets = vec![vec![user], [&[user], &others[..]].concat()];
    sets.extend(others.into_iter().flat_map(|other| [vec![other], vec![user, other]]));
    let mut variants = Vec::new();
    for set in sets {
        for spell in SPELLINGS {
            let spelled = set.iter().map(|(name, value)| (spell(name), (*value).to_owned()));
            variants.extend(placements(spelled.collect()));
        }
    }
    variants
}

/// HTTP/2 forbids uppercase names, so the spellings that are not about case are lowercase.
const SPELLINGS: [fn(&str) -> String; 8] = [
    str::to_owned,
    str::to_lowercase,
    str::to_uppercase,
    |name| name.to_lowercase().replace('e', "E"),
    |name| name.to_lowercase().replace('-', "_"),
    |name| name.to_lowercase().replacen('-', "_", 1),
    |name| name.to_lowercase().replacen('-', "%2d", 1),
    |name| name.to_lowercase() + " ",
];

fn placements(set: Headers) -> Vec<Variant> {
    let values = |edit: fn(&str) -> String| -> Headers {
        set.iter().map(|(name, value)| (name.clone(), edit(value))).collect()
    };
    let names = set.iter().map(|(name, _)| &**name).collect::<Vec<_>>().join(", ");
    let lines = header_lines(&set);
    let behind = |separator| pairs(&[("x-note", &format!("a{separator}{}", lines.trim_end()))]);
    let in_head = [
        set.clone(),
        [set.clone(), set.clone()].concat(),
        [values(|_| String::new()), set.clone()].concat(),
        values(|value| format!("alice, {value}")),
        [pairs(&[("connection", &names)]), set.clone()].concat(),
        [set.clone(), pairs(&[("connection", &format!("authorization, {names}"))])].concat(),
        // Two kinds of obsolete line folding, and a bare line feed.
        values(|value| format!("\r\n {value}")),
        behind("\r\n\t"),
        behind("\n"),
    ];
    let in_trailers = [Vec::new(), pairs(&[("trailer", &names)])]
        .map(|headers| Variant { headers, trailers: set.clone() });
    let in_head = in_head.map(|headers| Variant { headers, trailers: Vec::new() });
    in_head.into_iter().chain(in_trailers).collect()
}

fn pairs(headers: &[(&str, &str)]) -> Headers {
    headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
}
