//! Checks the validity and sandboxing of the systemd units with systemd-analyze. The tests in
//! `roll::supervised` run the front and the supervisor.

use std::io::ErrorKind;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::deploy_file;

const SINGLE: &str = "ferroplane-single.service";
const UNITS: [&str; 3] = ["ferroplane-front.service", "ferroplane.service", SINGLE];

/// The highest acceptable exposure score, where 100 means no sandboxing. systemd 252 scores our
/// units between 17 and 20.
const EXPOSURE_MAX: &str = "--threshold=25";

/// The path of the binary in the unit files.
const BINARY_PATH: &str = "/usr/local/bin/ferroplane";
const STATE_DIR: &str = "/var/lib/ferroplane";

fn read_unit(name: &str) -> String {
    let text =
        std::fs::read_to_string(deploy_file(&format!("systemd/{name}"))).expect("read the unit");
    text.replace(BINARY_PATH, &it::binary().display().to_string())
}

/// Runs systemd-analyze on the units. Returns its output and whether it succeeded, or `None` if it
/// is not installed.
fn analyze(dir: &Path, args: &[&str]) -> Option<(String, bool)> {
    let mut command = Command::new("systemd-analyze");
    command.args(args).args(UNITS.map(|name| dir.join(name)));
    let output = match command.env("SYSTEMD_LOG_LEVEL", "warning").output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        output => output.expect("run systemd-analyze"),
    };
    let text = [output.stdout, output.stderr].map(|b| String::from_utf8_lossy(&b).into_owned());
    Some((text.concat(), output.status.success()))
}

#[test]
fn units_are_valid_and_sandboxed() {
    let dir = tempfile::tempdir().expect("create a directory");
    for name in UNITS {
        std::fs::write(dir.path().join(name), read_unit(name)).expect("write a unit");
    }
    let verify = ["verify", "--man=no", "--recursive-errors=no"];
    let Some((output, success)) = analyze(dir.path(), &verify) else {
        return it::report_skipped(verify[0]);
    };
    // Ignore warnings about other units on this host.
    let warnings: Vec<&str> = output.lines().filter(|line| line.contains("ferroplane")).collect();
    assert_eq!((&*warnings.join("\n"), success), ("", true), "{output}");
    let (output, success) =
        analyze(dir.path(), &["security", "--offline=true", "--no-pager", EXPOSURE_MAX])
            .expect("systemd-analyze is installed");
    assert!(success, "{output}");
    // Make sure that the check above would catch a misspelt setting.
    let bad = read_unit(UNITS[0]).replace("NoNewPrivileges", "NoNewPrivilege");
    std::fs::write(dir.path().join(UNITS[0]), bad).expect("write a unit");
    let (output, _) = analyze(dir.path(), &verify).expect("systemd-analyze is installed");
    assert!(output.contains("NoNewPrivilege"), "{output}");
}

#[test]
fn the_single_server_keeps_its_data_and_kubeconfig() {
    let dir = tempfile::tempdir().expect("create a directory");
    let (state, port) = (dir.path().join("state"), test_servers::free_port().to_string());
    let variables = [("${BIND_ADDRESS}", "127.0.0.1"), ("${PORT}", &*port), ("$FLAGS", "")];
    let kubeconfig = dir.path().join("copy");
    for verb in ["create", "get"] {
        let mut unit = Unit::start_with(SINGLE, &state, &variables);
        let started = Instant::now();
        let readyz = || it::agent().get(format!("https://127.0.0.1:{port}/readyz")).call();
        while !readyz().is_ok_and(|response| response.status() == 200) {
            assert!(started.elapsed() < it::TIMEOUT, "the server is not ready");
            std::thread::sleep(Duration::from_millis(20));
        }
        if !kubeconfig.exists() {
            std::fs::copy(state.join("single/admin.kubeconfig"), &kubeconfig).expect("copy");
        }
        let mut kubectl = Command::new(it::tool("kubectl"));
        kubectl.args([verb, "configmap", "first"]).env("HOME", dir.path());
        let output = kubectl.env("KUBECONFIG", &kubeconfig).output().expect("run kubectl");
        assert!(output.status.success(), "{output:?}");
        kill_process(Pid::from_child(&unit.0), Signal::TERM).expect("send SIGTERM");
        assert!(unit.0.wait().expect("wait for the server").success());
    }
}

/// A unit's main process. It is killed when the value is dropped.
pub struct Unit(pub Child);

impl Unit {
    /// Runs a unit's command with another state directory. The front listens on `listen`.
    pub fn start(name: &str, state: &Path, listen: &str) -> Self {
        Self::start_with(name, state, &[("${LISTEN}", listen)])
    }

    fn start_with(name: &str, state: &Path, variables: &[(&str, &str)]) -> Self {
        let text = read_unit(name).replace(STATE_DIR, &state.display().to_string());
        let line = text.lines().find_map(|line| line.strip_prefix("ExecStart="));
        let line = line.expect("a command line").to_owned();
        let line = variables.iter().fold(line, |line, (name, value)| line.replace(name, value));
        assert!(!line.contains('$'), "unexpanded variable: {line}");
        let log = std::fs::File::create(state.with_file_name(name)).expect("create the log file");
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().expect("a program"));
        command.args(words).env_clear().current_dir("/").stdin(Stdio::null());
        command.stdout(log.try_clone().expect("share the log")).stderr(log);
        Self(command.spawn().expect("run the unit's program"))
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
