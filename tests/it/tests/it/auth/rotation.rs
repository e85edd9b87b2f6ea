//! Rotates both kinds of keys and upgrades the server while 200 clients send requests.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, RwLock};
use std::time::Duration;

use it::issuer::{Issuer, decode};

use super::*;
use crate::it::roll::fixture::{Fixture, StopOnDrop, wait_until};

const N_CLIENTS: usize = 200;
const PAUSE: Duration = Duration::from_millis(250);

struct Clients {
    url: String,
    tokens: RwLock<Vec<String>>,
    n_requests: Vec<AtomicUsize>,
    failures: Mutex<Vec<String>>,
    is_done: AtomicBool,
}

impl Clients {
    fn run(&self, index: usize) {
        let agent = it::agent();
        while !self.is_done.load(Ordering::Relaxed) {
            let token = self.tokens.read().expect("a lock")[index].clone();
            let request = agent.get(&self.url).header("Authorization", format!("Bearer {token}"));
            let outcome = request.call().and_then(|mut response| {
                Ok((response.status(), response.body_mut().read_to_string()?))
            });
            if !outcome.as_ref().is_ok_and(|(status, _)| status.is_success()) {
                self.failures.lock().expect("a lock").push(format!("client {index}: {outcome:?}"));
            }
            self.n_requests[index].fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until every client has completed a request that it started after this call.
    fn await_round(&self) {
        let counts = || self.n_requests.iter().map(|n| n.load(Ordering::Relaxed));
        let before: Vec<usize> = counts().collect();
        wait_until("a round of requests", || {
            counts().zip(&before).all(|(now, before)| now >= before + 2)
        });
    }
}

#[test]
fn no_request_fails_during_a_rotation_and_an_upgrade() {
    let (issuer, files) = (Issuer::start(), Files::default());
    let [old_key, new_key] =
        [(); 2].map(|()| rcgen::KeyPair::generate().expect("a key").serialize_pem());
    let write_keys = |keys: &[&str]| files.write("keys.pem", &keys.concat());
    let key_flag = format!("--service-account-signing-key-file={}", write_keys(&[&old_key]));
    let config_flag = write_config(&files, json!({"jwt": [issuer.config()]}));
    let fixture = Fixture::with_slot(&["--", &key_flag, &config_flag]);
    let create = |path: &str, body: Value| {
        fixture.shard_admin("POST", &format!("/clusters/root/{path}"), &body)
    };
    create(ACCOUNTS, json!({"metadata": {"name": "robot"}}));
    let binding = json!({
        "metadata": {"name": "clients"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": "system:serviceaccounts"}, {"kind": "Group", "name": "people"}],
    });
    create(&format!("{RBAC}/clusterrolebindings"), binding);
    let issue = |index: usize| match index % 2 {
        0 => create(&format!("{ACCOUNTS}/robot/token"), json!({}))["status"]["token"]
            .as_str()
            .expect("a token")
            .to_owned(),
        _ => issuer.token(json!({"sub": format!("person-{index}"), "groups": ["people"]})),
    };
    let clients = Clients {
        url: format!("https://{}/clusters/root/{ACCOUNTS}/robot", fixture.address()),
        tokens: RwLock::new((0..N_CLIENTS).map(issue).collect()),
        n_requests: (0..N_CLIENTS).map(|_| AtomicUsize::new(0)).collect(),
        failures: Mutex::default(),
        is_done: AtomicBool::new(false),
    };
    let old_tokens = [issue(0), issue(1)];
    std::thread::scope(|scope| {
        let (clients, _stop) = (&clients, StopOnDrop(&clients.is_done));
        (0..N_CLIENTS).for_each(|index| drop(scope.spawn(move || clients.run(index))));
        clients.await_round();
        write_keys(&[&new_key, &old_key]);
        issuer.add_key();
        wait_until("the new signing key", || decode(&issue(0))[0] != decode(&old_tokens[0])[0]);
        let renew = |indexes: std::ops::Range<usize>| {
            for (index, token) in indexes.map(|index| (index, issue(index))) {
                clients.tokens.write().expect("a lock")[index] = token;
            }
            clients.await_round();
        };
        // Tokens of the old and the new keys are both in use during the upgrade.
        renew(0..N_CLIENTS / 2);
        fixture.roll_ok(&[]);
        renew(N_CLIENTS / 2..N_CLIENTS);
        write_keys(&[&new_key]);
        issuer.withdraw_old_keys();
        for token in &old_tokens {
            let request = || {
                it::agent()
                    .get(&clients.url)
                    .header("Authorization", format!("Bearer {token}"))
                    .call()
            };
            wait_until("a withdrawn key", || {
                request().is_ok_and(|response| response.status() == 401)
            });
        }
        clients.await_round();
    });
    let n_requests: usize = clients.n_requests.iter().map(|n| n.load(Ordering::Relaxed)).sum();
    assert_eq!(*clients.failures.lock().expect("a lock"), [""; 0], "out of {n_requests} requests");
    println!("{n_requests} requests of {N_CLIENTS} clients, none failed");
}
