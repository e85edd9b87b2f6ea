//! Sends traffic through the example Caddy configurations. One proxies to the front, and the other
//! replaces it.

use std::io::{BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

use super::super::front::Front;
use super::deploy_file;

const SLOT_FLAGS: [&str; 2] = ["--enable-leader-election", "--shutdown-delay-duration=3s"];
/// The files that slots share in addition to the store; see docs/guide/deploy.md.
const SHARED_FILES: [&str; 6] = [
    "apiserver.crt",
    "apiserver.key",
    "sa.key",
    ".admin-token-store",
    ".account-token-store",
    "admin.kubeconfig",
];
const CONFIG_MAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Finds the Caddy binary from `make tools`, falling back to `PATH`.
fn find_caddy() -> Option<PathBuf> {
    let found = [it::tool("caddy"), PathBuf::from("caddy")].into_iter().find(|binary| {
        let version = Command::new(binary).arg("version").output();
        !version.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    });
    if found.is_none() {
        it::report_skipped("caddy");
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
        let dir = tempfile::tempdir().expect("create a directory");
        std::fs::create_dir(dir.path().join("shared")).expect("create a directory");
        let store = dir.path().join("shared/state.db");
        let store = format!("--etcd-servers=sqlite://{}", store.display());
        let start = |name: &str| {
            let flags = [&*store, SLOT_FLAGS[0], SLOT_FLAGS[1]];
            Server::start_in(&dir.path().join(name), &flags).expect("start a slot")
        };
        let a = start("a");
        std::fs::create_dir(dir.path().join("b")).expect("create a directory");
        for name in SHARED_FILES {
            let to = dir.path().join("b").join(name);
            std::fs::copy(a.root.join(name), to).expect("copy a key");
        }
        let b = start("b");
        Self { dir, store, a, b }
    }

    /// Restarts slot A on the same port.
    fn restart_a(&mut self) {
        let port = self.a.port();
        let flags = [&*self.store, SLOT_FLAGS[0], SLOT_FLAGS[1]];
        self.a = Server::start_on(&self.a.root.clone(), port, &flags).expect("start a slot");
    }
}

/// A Caddy process that runs an example configuration on a free port. It is killed on drop.
struct Caddy {
    child: Child,
    url: String,
    kubeconfig: PathBuf,
}

impl Caddy {
    fn start(binary: &Path, example: &str, slots: &Slots, variables: &[(&str, String)]) -> Self {
        let dir = slots.dir.path().join("caddy");
        std::fs::create_dir_all(&dir).expect("create a directory");
        let created = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]);
        let created = created.expect("generate a certificate");
        let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
        std::fs::write(&cert, created.cert.pem()).expect("write the certificate");
        std::fs::write(&key, created.signing_key.serialize_pem()).expect("write the key");
        let port = test_servers::free_port();
        let url = format!("https://127.0.0.1:{port}");
        let log = std::fs::File::create(dir.join("log")).expect("create the log file");
        let child = Command::new(binary)
            .args(["run", "--adapter=caddyfile", "--config"])
            .arg(deploy_file(&format!("caddy/{example}")))
            .envs([("PUBLIC_NAME", &*url), ("BIND", "127.0.0.1"), ("CERTIFICATE", "files")])
            .envs([("CERT", &cert), ("KEY", &key), ("CA", &slots.a.root.join("apiserver.crt"))])
            .envs([("HOME", &dir), ("STORAGE", &dir.join("storage"))])
            .envs(variables.iter().map(|(name, value)| (name, value)))
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("XDG_DATA_HOME")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("run caddy");
        let started = Instant::now();
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            let log = || std::fs::read_to_string(dir.join("log")).unwrap_or_default();
            assert!(started.elapsed() < it::TIMEOUT, "caddy is not listening: {}", log());
            std::thread::sleep(POLL_INTERVAL);
        }
        let kubeconfig = dir.join("kubeconfig");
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

    /// Starts a kubectl watch on ConfigMaps, which prints one line per event.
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

    /// Polls an object until `done` is set. Returns the number of requests and the failures.
    fn poll(&self, token: &str, done: &AtomicBool) -> (usize, Vec<String>) {
        let (mut n, mut failed) = (0, Vec::new());
        let agent = it::agent();
        while !done.load(Ordering::Relaxed) {
            let request = agent.get(format!("{}{CONFIG_MAPS}/first", self.url));
            match request.header("Authorization", format!("Bearer {token}")).call() {
                Ok(response) if response.status() == 200 => {}
                Ok(response) => failed.push(response.status().to_string()),
                Err(error) => failed.push(error.to_string()),
            }
            n += 1;
            std::thread::sleep(POLL_INTERVAL);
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
    let created = server.admin("POST", CONFIG_MAPS, &json!({"metadata": {"name": name}}));
    assert_eq!(created.code, 201, "{}", created.text());
}

/// Checks that kubectl can get and watch through Caddy, and that no request fails while `change`
/// runs.
fn check(caddy: &Caddy, slots: &mut Slots, change: impl FnOnce(&mut Slots)) {
    create(&slots.a, "first");
    let get = ["get", "configmap", "first", "-o", "name"];
    let (output, code) = slots.a.kubectl_with(&caddy.kubeconfig, &get);
    assert_eq!((&*output, code), ("configmap/first\n", 0));
    let mut watch = caddy.watch();
    // The watch misses objects created before it is established, so keep creating them until it
    // reports one.
    let done = AtomicBool::new(false);
    let seen = std::thread::scope(|scope| {
        scope.spawn(|| {
            for n in 0.. {
                if done.load(Ordering::Relaxed) {
                    break;
                }
                create(&slots.b, &format!("event-{n}"));
                std::thread::sleep(POLL_INTERVAL * 5);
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
        std::thread::sleep(POLL_INTERVAL * 10);
        done.store(true, Ordering::Relaxed);
        poll.join().expect("join the thread")
    });
    assert!(n > 20, "too few polls for a meaningful result: {n}");
    assert_eq!(failed, [""; 0], "out of {n} polls");
    let (output, code) = slots.b.kubectl_with(&caddy.kubeconfig, &get);
    assert_eq!((&*output, code), ("configmap/first\n", 0));
}

#[test]
fn caddy_is_unaffected_when_the_front_flips() {
    let Some(binary) = find_caddy() else { return };
    let mut slots = Slots::start();
    let front = Front::start(&slots.dir.path().join("front"));
    front.set_slot("a", &slots.a);
    front.set_slot("b", &slots.b);
    front.flip("a");
    let status: Value = front.request(json!({"op": "status"}));
    let listen = status["status"]["listen"].as_str().expect("an address").to_owned();
    let caddy = Caddy::start(&binary, "front.Caddyfile", &slots, &[("FRONT", listen)]);
    check(&caddy, &mut slots, |slots| {
        front.flip("b");
        assert_eq!(slots.a.stop().0, Some(0));
    });
}

#[test]
fn caddy_routes_to_the_ready_slot() {
    let Some(binary) = find_caddy() else { return };
    let mut slots = Slots::start();
    let address = |server: &Server| format!("127.0.0.1:{}", server.port());
    let upstreams = [("SLOT_A", address(&slots.a)), ("SLOT_B", address(&slots.b))];
    let caddy = Caddy::start(&binary, "slots.Caddyfile", &slots, &upstreams);
    check(&caddy, &mut slots, |slots| {
        assert_eq!(slots.a.stop().0, Some(0));
        slots.restart_a();
        std::thread::sleep(Duration::from_secs(1));
        assert_eq!(slots.b.stop().0, Some(0));
    });
}

/// By default, Caddy would use its internal CA for names such as `localhost`.
#[test]
fn examples_never_use_the_internal_ca() {
    let Some(binary) = find_caddy() else { return };
    for example in ["front.Caddyfile", "slots.Caddyfile"] {
        for name in ["kcp.example.com", "localhost", "127.0.0.1"] {
            let adapted = Command::new(&binary)
                .args(["adapt", "--adapter=caddyfile", "--config"])
                .arg(deploy_file(&format!("caddy/{example}")))
                .env("PUBLIC_NAME", name)
                .output()
                .expect("run caddy");
            let output = String::from_utf8_lossy(&adapted.stderr).into_owned();
            assert!(adapted.status.success(), "{output}");
            // Caddy warns about files that `caddy fmt` would change.
            assert!(!output.contains("not formatted"), "{output}");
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
