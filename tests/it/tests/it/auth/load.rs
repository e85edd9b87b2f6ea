//! Measures the cost of tokens. `make auth-load` runs these on a release build.

use it::issuer::Issuer;

use super::*;

const N_THREADS: usize = 16;
const N_REQUESTS: usize = 50_000;
const N_ROUNDS: usize = 5;
const OBJECT: &str = "api/v1/namespaces/default/configmaps/kube-root-ca.crt";

/// Runs `work` for each number below `n`, on several threads with one connection each.
fn in_parallel(n: usize, work: impl Fn(&ureq::Agent, usize) + Sync) {
    std::thread::scope(|scope| {
        for first in 0..N_THREADS {
            let (agent, work) = (it::agent(), &work);
            scope
                .spawn(move || (first..n).step_by(N_THREADS).for_each(|index| work(&agent, index)));
        }
    });
}

fn get(agent: &ureq::Agent, workspace: &Workspace<'_>, token: &str) {
    let url = format!("{}/clusters/{}/{OBJECT}", workspace.server.url, workspace.cluster);
    let mut response = agent
        .get(url)
        .header("Authorization", format!("Bearer {token}"))
        .call()
        .expect("a response");
    let body = response.body_mut().read_to_string().expect("a body");
    assert_eq!(response.status(), 200, "{body}");
}

/// Starts a server with an issuer of the operator, and a workspace with another one.
fn with_issuers(test: impl FnOnce(&Workspace<'_>, [&Issuer; 2])) {
    let (global, local, files) = (Issuer::start(), Issuer::start(), Files::default());
    let server = Server::start_with(&[&write_config(&files, json!({"jwt": [global.config()]}))]);
    let team = Workspace::root(&server).child_with_issuers("squad", json!([local.config()]));
    team.grant("Group:dev", "view");
    team.grant("Group:dev", "system:kcp:workspace:access");
    server.wait_until("the object", || team.get(OBJECT)["data"].is_object().then_some(()));
    test(&team, [&global, &local]);
}

fn person(issuer: &Issuer, index: usize) -> String {
    let name = format!("person-{index}@example.com");
    issuer.token(json!({"sub": name, "email": name, "jti": index.to_string(), "groups": ["dev", "staff", "berlin"]}))
}

#[test]
#[ignore = "a measurement: make auth-load"]
fn tokens_cost_little_more_than_the_admin_token() {
    with_issuers(|team, [global, local]| {
        let tokens = [
            ("admin", team.server.token("kcp-admin")),
            ("service account", team.reader("robot")),
            ("OIDC", person(global, 0)),
            ("workspace OIDC", person(local, 0)),
        ];
        let mut samples = [const { Vec::new() }; 4];
        for _ in 0..N_ROUNDS {
            for ((_, token), samples) in tokens.iter().zip(&mut samples) {
                let ((), cost) = team
                    .server
                    .measure(|| in_parallel(N_REQUESTS, |agent, _| get(agent, team, token)));
                samples.push(cost.cpu_us as f64 / N_REQUESTS as f64);
            }
        }
        let medians = samples.map(|mut samples| {
            samples.sort_by(f64::total_cmp);
            samples[N_ROUNDS / 2]
        });
        for ((name, _), micros) in tokens.iter().zip(medians) {
            println!(
                "{name}: {micros:.1} us per GET, {:.2} times the admin token",
                micros / medians[0]
            );
        }
        assert!(medians.iter().all(|micros| *micros <= 1.3 * medians[0]));
    });
}

#[test]
#[ignore = "a measurement: make auth-load"]
fn memory_stays_flat_over_a_million_tokens() {
    with_issuers(|team, [global, local]| {
        team.reader("robot");
        let admin = format!("Bearer {}", team.server.token("kcp-admin"));
        let url = format!("{}/clusters/{}/{ACCOUNTS}/robot/token", team.server.url, team.cluster);
        let request_token = |agent: &ureq::Agent| {
            let mut response = agent
                .post(&url)
                .header("Authorization", &admin)
                .send_json(json!({}))
                .expect("a response");
            let issued: Value = response.body_mut().read_json().expect("JSON");
            issued["status"]["token"].as_str().expect("a token").to_owned()
        };
        let mut resident_kib = vec![team.server.memory_kib("VmRSS:")];
        for round in 0..10 {
            in_parallel(100_000, |agent, index| {
                let index = round * 100_000 + index;
                let token = match index % 3 {
                    0 => request_token(agent),
                    1 => person(global, index),
                    _ => person(local, index),
                };
                get(agent, team, &token);
            });
            resident_kib.push(team.server.memory_kib("VmRSS:"));
        }
        println!("resident KiB at the start, and after every 100,000 tokens: {resident_kib:?}");
        assert!(resident_kib[10] < resident_kib[1] + (8 << 10));
    });
}
