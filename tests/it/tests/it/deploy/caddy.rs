//! Caddy as the examples have it, with real traffic: before a front, and in its place.

use std::io::{BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

use super::super::front::Front;
use super::{file, not_run};

/// What both slots have.
const SLOT: [&str; 2] = ["--enable-leader-election", "--shutdown-delay-duration=3s"];
/// What slots share beside the store (docs/guide/deploy.md).
const MATERIAL: [&str; 6] = [
    "apiserver.crt",
    "apiserver.key",
    "sa.key",
    ".admin-token-store",
    ".account-token-store",
    "admin.kubeconfig",
];
const CONFIG_MAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";
const POLL: Duration = Duration::from_millis(20);

/// The tool, built or unpacked by `make tools`, or the host's.
fn caddy() -> Option<PathBuf> {
    let found = [it::tool("caddy"), PathBuf::from("caddy")].into_iter().find(|program| {
        let version = Command::new(program).arg("version").output();
        !version.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    });
    if found.is_none() {
        not_run("caddy");
    }
    found
}

/// Two servers on one store, with the same keys.
struct Slots {
    dir: tempfile::TempDir,
    store: String,
    a: Server,
    b: Server,
}

impl Slots {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("make a folder");
        std::fs::create_dir(dir.path().join("shared")).expect("make a folder");
        let store = dir.path().join("shared/state.db");
        let store = format!("--etcd-servers=sqlite://{}", store.display());
        let start = |name: &str| {
            let flags = [&*store, SLOT[0], SLOT[1]];
            Server::start_in(&dir.path().join(name), &flags).expect("start a slot")
        };
        let a = start("a");
        std::fs::create_dir(dir.path().join("b")).expect("make a folder");
        for name in MATERIAL {
            let to = dir.path().join("b").join(name);
            std::fs::copy(a.root.join(name), to).expect("copy a key");
        }
        let b = start("b");
        Self { dir, store, a, b }
    }

    /// Slot A once more, at the port it had.
    fn restart_a(&mut self) {
        let port = self.a.port();
        let flags = [&*self.store, SLOT[0], SLOT[1]];
        self.a = Server::start_on(&self.a.root.clone(), port, &flags).expect("start a slot");
    }
}

/// Caddy with an example's configuration, at a port of its own; ends with the value.
struct Caddy {
    child: Child,
    url: String,
    kubeconfig: PathBuf,
}

impl Caddy {
    fn start(program: &Path, example: &str, slots: &Slots, variables: &[(&str, String)]) -> Self {
        let folder = slots.dir.path().join("caddy");
        std::fs::create_dir_all(&folder).expect("make a folder");
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]);
        let made = made.expect("make a certificate");
        let (cert, key) = (folder.join("cert.pem"), folder.join("key.pem"));
        std::fs::write(&cert, made.cert.pem()).expect("write the certificate");
        std::fs::write(&key, made.signing_key.serialize_pem()).expect("write the key");
        let port = test_servers::free_port();
        let url = format!("https://127.0.0.1:{port}");
        let log = std::fs::File::create(folder.join("log")).expect("make a log");
        let child = Command::new(program)
            .args(["run", "--adapter=caddyfile", "--config"])
            .arg(file(&format!("caddy/{example}")))
            .envs([("PUBLIC_NAME", &*url), ("BIND", "127.0.0.1"), ("CERTIFICATE", "files")])
            .envs([("CERT", &cert), ("KEY", &key), ("CA", &slots.a.root.join("apiserver.crt"))])
            .envs([("HOME", &folder), ("STORAGE", &folder.join("storage"))])
            .envs(variables.iter().map(|(name, value)| (name, value)))
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("XDG_DATA_HOME")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("run caddy");
        let began = Instant::now();
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            let log = || std::fs::read_to_string(folder.join("log")).unwrap_or_default();
            assert!(began.elapsed() < it::PATIENCE, "caddy does not listen: {}", log());
            std::thread::sleep(POLL);
        }
        let kubeconfig = folder.join("kubeconfig");
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "public",
            "clusters": [{"name": "public", "cluster":
                {"server": format!("{url}/clusters/root"), "certificate-authority": cert}}],
            "users": [{"name": "admin", "user": {"token": slots.a.token("kcp-admin")}}],
            "contexts": [{"name": "public", "context": {"cluster": "public", "user": "admin"}}],
        });
        std::fs::write(&kubeconfig, config.to_string()).expect("write the kubeconfig");
        Self { child, url, kubeconfig }
    }

    /// `kubectl get configmaps -w`, whose lines come as the events do.
    fn watch(&self) -> Watch {
        let mut child = Command::new(it::tool("kubectl"))
            .args(["get", "configmaps", "--watch-only", "-o", "name"])
            .env("KUBECONFIG", &self.kubeconfig)
            .env("HOME", self.kubeconfig.with_extension("home"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("run kubectl");
        let lines = BufReader::new(child.stdout.take().expect("piped above"));
        Watch { child, lines }
    }

    /// What a poller of one object saw that was not the object.
    fn poll(&self, token: &str, done: &AtomicBool) -> (usize, Vec<String>) {
        let (mut n, mut failed) = (0, Vec::new());
        let agent = it::agent();
        while !done.load(Ordering::Relaxed) {
            let request = agent.get(format!("{}{CONFIG_MAPS}/first", self.url));
            match request.header("Authorization", format!("Bearer {token}")).call() {
                Ok(answer) if answer.status() == 200 => {}
                Ok(answer) => failed.push(answer.status().to_string()),
                Err(error) => failed.push(error.to_string()),
            }
            n += 1;
            std::thread::sleep(POLL);
        }
        (n, failed)
    }
}

impl Drop for Caddy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct Watch {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Watch {
    fn next(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).expect("read kubectl's output");
        line
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn create(server: &Server, name: &str) {
    let made = server.admin("POST", CONFIG_MAPS, &json!({"metadata": {"name": name}}));
    assert_eq!(made.code, 201, "{}", made.text());
}

/// A get and a watch by kubectl, then `change` under a poller.
fn check(caddy: &Caddy, slots: &mut Slots, change: impl FnOnce(&mut Slots)) {
    create(&slots.a, "first");
    let get = ["get", "configmap", "first", "-o", "name"];
    let (told, code) = slots.a.kubectl_with(&caddy.kubeconfig, &get);
    assert_eq!((&*told, code), ("configmap/first\n", 0));
    let mut watch = caddy.watch();
    // A watch from now on: what comes before it is open is not in it.
    let done = AtomicBool::new(false);
    let seen = std::thread::scope(|scope| {
        scope.spawn(|| {
            for n in 0.. {
                if done.load(Ordering::Relaxed) {
                    break;
                }
                create(&slots.b, &format!("event-{n}"));
                std::thread::sleep(POLL * 5);
            }
        });
        let seen = watch.next();
        done.store(true, Ordering::Relaxed);
        seen
    });
    assert!(seen.starts_with("configmap/event-"), "{seen}");
    let (token, done) = (slots.a.token("kcp-admin"), AtomicBool::new(false));
    let (n, failed) = std::thread::scope(|scope| {
        let poll = scope.spawn(|| caddy.poll(&token, &done));
        change(slots);
        std::thread::sleep(POLL * 10);
        done.store(true, Ordering::Relaxed);
        poll.join().expect("no panic")
    });
    assert!(n > 20, "{n} polls are too few to tell");
    assert_eq!(failed, [""; 0], "of {n} polls");
    let (told, code) = slots.b.kubectl_with(&caddy.kubeconfig, &get);
    assert_eq!((&*told, code), ("configmap/first\n", 0));
}

#[test]
fn caddy_before_a_front_is_not_touched_by_a_flip() {
    let Some(program) = caddy() else { return };
    let mut slots = Slots::start();
    let front = Front::start(&slots.dir.path().join("front"));
    front.set("a", &slots.a);
    front.set("b", &slots.b);
    front.flip("a");
    let status: Value = front.ask(json!({"op": "status"}));
    let listen = status["status"]["listen"].as_str().expect("an address").to_owned();
    let caddy = Caddy::start(&program, "front.Caddyfile", &slots, &[("FRONT", listen)]);
    check(&caddy, &mut slots, |slots| {
        front.flip("b");
        assert_eq!(slots.a.stop().0, Some(0));
    });
}

#[test]
fn caddy_before_two_slots_goes_to_the_one_that_is_ready() {
    let Some(program) = caddy() else { return };
    let mut slots = Slots::start();
    let address = |server: &Server| format!("127.0.0.1:{}", server.port());
    let upstreams = [("SLOT_A", address(&slots.a)), ("SLOT_B", address(&slots.b))];
    let caddy = Caddy::start(&program, "slots.Caddyfile", &slots, &upstreams);
    check(&caddy, &mut slots, |slots| {
        assert_eq!(slots.a.stop().0, Some(0));
        slots.restart_a();
        std::thread::sleep(Duration::from_secs(1));
        assert_eq!(slots.b.stop().0, Some(0));
    });
}

/// Both examples with a name that Caddy would ask its own authority for, if it might.
#[test]
fn no_authority_of_caddys_own_is_used() {
    let Some(program) = caddy() else { return };
    for example in ["front.Caddyfile", "slots.Caddyfile"] {
        for name in ["kcp.example.com", "localhost", "127.0.0.1"] {
            let adapted = Command::new(&program)
                .args(["adapt", "--adapter=caddyfile", "--config"])
                .arg(file(&format!("caddy/{example}")))
                .env("PUBLIC_NAME", name)
                .output()
                .expect("run caddy");
            let told = String::from_utf8_lossy(&adapted.stderr).into_owned();
            assert!(adapted.status.success(), "{told}");
            // A file that its own formatter would change is told of.
            assert!(!told.contains("not formatted"), "{told}");
            let config: Value = serde_json::from_slice(&adapted.stdout).expect("JSON");
            let issuers: Vec<&Value> = config["apps"]["tls"]["automation"]["policies"]
                .as_array()
                .into_iter()
                .flatten()
                .flat_map(|policy| policy["issuers"].as_array().into_iter().flatten())
                .map(|issuer| &issuer["module"])
                .collect();
            assert!(!issuers.is_empty() && issuers.iter().all(|i| **i == "acme"), "{issuers:?}");
            let local = &config["apps"]["pki"]["certificate_authorities"]["local"];
            assert_eq!(local["install_trust"], false);
            assert_eq!(config["admin"]["disabled"], true);
        }
    }
}
