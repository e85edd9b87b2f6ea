//! The units: systemd's own check of them, and how open they are. `roll::supervised` runs them.

use std::io::ErrorKind;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::{file, not_run};

const UNITS: [&str; 2] = ["ferroplane-front.service", "ferroplane.service"];

/// systemd's measure of what a service may do, in tenths: 100 is everything, and what systemd 252
/// says of ours is 17 to 20.
const EXPOSURE_MAX: &str = "--threshold=25";

/// Where the units say that the program is.
const PROGRAM: &str = "/usr/local/bin/ferroplane";
const STATE: &str = "/var/lib/ferroplane";

fn unit(name: &str) -> String {
    let text = std::fs::read_to_string(file(&format!("systemd/{name}"))).expect("read the unit");
    text.replace(PROGRAM, &it::program().display().to_string())
}

/// systemd-analyze with an argument: what it says of the units. `None`: it is not here.
fn analyze(folder: &Path, args: &[&str]) -> Option<(String, bool)> {
    let mut command = Command::new("systemd-analyze");
    command.args(args).args(UNITS.map(|name| folder.join(name)));
    let output = match command.env("SYSTEMD_LOG_LEVEL", "warning").output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        output => output.expect("run systemd-analyze"),
    };
    let text = [output.stdout, output.stderr].map(|b| String::from_utf8_lossy(&b).into_owned());
    Some((text.concat(), output.status.success()))
}

#[test]
fn units_are_good_and_closed() {
    let dir = tempfile::tempdir().expect("make a folder");
    for name in UNITS {
        std::fs::write(dir.path().join(name), unit(name)).expect("write a unit");
    }
    let verify = ["verify", "--man=no", "--recursive-errors=no"];
    let Some((told, good)) = analyze(dir.path(), &verify) else { return not_run(verify[0]) };
    // It also tells of what it finds beside them on this host.
    let ours: Vec<&str> = told.lines().filter(|line| line.contains("ferroplane")).collect();
    assert_eq!((&*ours.join("\n"), good), ("", true), "{told}");
    let (told, good) =
        analyze(dir.path(), &["security", "--offline=true", "--no-pager", EXPOSURE_MAX])
            .expect("it was here");
    assert!(good, "{told}");
    // A misspelt setting is told, or the test above says nothing.
    let bad = unit(UNITS[0]).replace("NoNewPrivileges", "NoNewPrivilege");
    std::fs::write(dir.path().join(UNITS[0]), bad).expect("write a unit");
    let (told, _) = analyze(dir.path(), &verify).expect("it was here");
    assert!(told.contains("NoNewPrivilege"), "{told}");
}

/// A unit's main process. It is killed when the value is dropped.
pub struct Unit(pub Child);

impl Unit {
    /// Runs a unit's command with another state directory. The front listens on `listen`.
    pub fn start(name: &str, state: &Path, listen: &str) -> Self {
        let text = unit(name).replace(STATE, &state.display().to_string());
        let line = text.lines().find_map(|line| line.strip_prefix("ExecStart="));
        let line = line.expect("a command line").replace("${LISTEN}", listen);
        assert!(!line.contains('$'), "not set: {line}");
        let log = std::fs::File::create(state.with_file_name(name)).expect("make a log");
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
