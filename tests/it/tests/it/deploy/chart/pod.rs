//! Runs the Deployment's container as a process, with its arguments, environment and volumes.
//!
//! Only the mount paths and the port are mapped, and the server is bound to loopback.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::{Release, items, parse_yaml, run, text};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running pod. It is killed on drop.
pub struct Pod {
    child: Child,
    pub port: u16,
    container: Value,
    dir: TempDir,
    /// The path of each volume in the container and on this machine.
    mounts: Vec<(PathBuf, PathBuf)>,
}

/// An HTTP probe of a container.
pub struct Probe {
    url: String,
    timeout: Duration,
    pub period: Duration,
    pub failure_threshold: u64,
}

impl Pod {
    /// Starts a pod and waits until it is ready.
    pub fn start(release: &Release) -> Self {
        Self::spawn(release, test_servers::free_port(), None).ready()
    }

    /// Starts a pod without waiting. Its persistent volume is `claim`, or else a new directory.
    pub fn spawn(release: &Release, port: u16, claim: Option<&Path>) -> Self {
        let spec = &release.pod_template()["spec"];
        let container = spec["containers"][0].clone();
        let dir = tempfile::tempdir().expect("create a directory");
        let mount = |mount: &Value| {
            let volume = items(&spec["volumes"]).iter().find(|v| v["name"] == mount["name"]);
            let volume = volume.expect("a volume for each mount");
            let path = match claim {
                Some(claim) if volume.get("persistentVolumeClaim").is_some() => claim.to_owned(),
                _ => dir.path().join(text(&mount["name"])),
            };
            fill_volume(release, volume, &path);
            (PathBuf::from(text(&mount["mountPath"])), path)
        };
        let mounts: Vec<_> = items(&container["volumeMounts"]).iter().map(mount).collect();

        let port_flag = format!("--secure-port={}", container["ports"][0]["containerPort"]);
        let mut command = Command::new(it::binary());
        for arg in items(&container["args"]).iter().map(text) {
            let file = arg.split_once('=').and_then(|(f, v)| Some((f, map_path(&mounts, v)?)));
            command.arg(match file {
                Some((flag, path)) => format!("{flag}={}", path.display()),
                None if arg == port_flag => format!("--secure-port={port}"),
                None => arg.to_owned(),
            });
        }
        command.arg("--bind-address=127.0.0.1").env_clear().current_dir(dir.path());
        for variable in items(&container["env"]) {
            let from_secret = || release.resolve(&variable["valueFrom"]["secretKeyRef"]);
            let value = variable["value"].as_str().map_or_else(from_secret, str::to_owned);
            command.env(text(&variable["name"]), value);
        }
        let create = |name| File::create(dir.path().join(name)).expect("create a log");
        command.stdin(Stdio::null()).stdout(create("stdout")).stderr(create("stderr"));
        Self { child: command.spawn().expect("run the binary"), port, container, dir, mounts }
    }

    /// Waits until all probes pass. It polls faster than the kubelet, so traffic arrives as early
    /// as it possibly could.
    pub fn ready(mut self) -> Self {
        let started = Instant::now();
        for name in ["startupProbe", "readinessProbe", "livenessProbe"] {
            while !self.probe(name).passes() {
                let is_running = self.child.try_wait().expect("check the process").is_none();
                assert!(is_running && started.elapsed() < it::TIMEOUT, "{}", self.log("stderr"));
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        self
    }

    pub fn probe(&self, name: &str) -> Probe {
        let probe = &self.container[name];
        let get = &probe["httpGet"];
        assert_eq!(get["port"], self.container["ports"][0]["name"]);
        let number = |key: &str| probe[key].as_u64().expect("a number");
        let scheme = text(&get["scheme"]).to_lowercase();
        Probe {
            url: format!("{scheme}://127.0.0.1:{}{}", self.port, text(&get["path"])),
            timeout: Duration::from_secs(number("timeoutSeconds")),
            period: Duration::from_secs(number("periodSeconds")),
            failure_threshold: number("failureThreshold"),
        }
    }

    /// Returns `stdout` or `stderr`.
    pub fn log(&self, stream: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(stream)).expect("read the log")
    }

    /// Maps a path in one of the container's volumes to this machine.
    pub fn path(&self, path: &str) -> PathBuf {
        map_path(&self.mounts, path).expect("a path in a volume")
    }

    /// Runs kubectl against this pod. It verifies the certificate for the kubeconfig's host name.
    pub fn kubectl(&self, kubeconfig: &str, args: &[&str]) -> String {
        let mut config = parse_yaml(kubeconfig);
        for entry in config["clusters"].as_array_mut().expect("clusters") {
            let url: ureq::http::Uri = text(&entry["cluster"]["server"]).parse().expect("a URL");
            let mapped = format!("https://127.0.0.1:{}{}", self.port, url.path());
            entry["cluster"]["server"] = mapped.into();
            entry["cluster"]["tls-server-name"] = url.host().into();
        }
        let path = self.dir.path().join("kubeconfig");
        std::fs::write(&path, config.to_string()).expect("write the kubeconfig");
        let mut command = Command::new(it::tool("kubectl"));
        run(command.args(args).env_clear().env("HOME", self.dir.path()).env("KUBECONFIG", path))
    }

    pub fn send_sigterm(&self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("send SIGTERM");
    }

    pub fn wait_for_clean_exit(&mut self) {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("check the process") {
                assert!(status.success(), "{status}: {}", self.log("stderr"));
                return;
            }
            assert!(started.elapsed() < it::TIMEOUT, "still running: {}", self.log("stderr"));
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Probe {
    /// Probes once, on a new connection and without credentials, as the kubelet does.
    pub fn passes(&self) -> bool {
        let request = it::agent().get(&self.url).config().timeout_global(Some(self.timeout));
        request.build().call().is_ok_and(|response| response.status().is_success())
    }
}

fn map_path(mounts: &[(PathBuf, PathBuf)], path: &str) -> Option<PathBuf> {
    mounts.iter().find_map(|(from, to)| Some(to.join(Path::new(path).strip_prefix(from).ok()?)))
}

/// Creates a volume's directory, with the files of its Secret or ConfigMap.
fn fill_volume(release: &Release, volume: &Value, dir: &Path) {
    std::fs::create_dir_all(dir).expect("create a directory");
    let (kind, source, name) = match (volume.get("secret"), volume.get("configMap")) {
        (Some(source), _) => ("Secret", source, text(&source["secretName"])),
        (_, Some(source)) => ("ConfigMap", source, text(&source["name"])),
        _ => return,
    };
    let write = |key: &str, path: &str| {
        std::fs::write(dir.join(path), release.read(kind, name, key)).expect("write a file");
    };
    match source.get("items") {
        Some(list) => items(list).iter().for_each(|i| write(text(&i["key"]), text(&i["path"]))),
        None => {
            let data = release.named(kind, name)["data"].as_object().expect("data");
            data.keys().for_each(|key| write(key, key));
        }
    }
}
