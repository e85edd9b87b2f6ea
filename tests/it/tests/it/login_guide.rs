//! Runs the commands in `docs/guide/login.md` with a real OIDC provider, kubelogin and kubectl.
//!
//! One shell runs all `sh` blocks in order. A block must print exactly the `text` block that
//! follows it, or nothing if there is none. Only the ports and the browser differ from what a
//! reader uses.

use std::collections::HashMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use it::{TIMEOUT, binary, tool};
use regex::{Captures, Regex};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use test_servers::free_port;

const GUIDE: &str = include_str!("../../../../docs/guide/login.md");
const PORTS: &str = r"\b(6443|8000|9443|9444)\b";
const BLOCK: &str = r"(?s)(<!-- The test skips [^\n]*\n)?```sh\n(.*?)```\n(?:```text\n(.*?)```)?";

/// A block that contains one of these can safely run again. The test repeats it until its output
/// matches, because a script is faster than a reader: the server may still be starting, or may not
/// have seen a new binding yet.
const REPEATABLE: [&str; 2] = ["/readyz", "auth whoami"];

/// Logs in as the user that the kubeconfig is named after.
const BROWSER: &str =
    "#!/bin/sh\nexec issuer browse \"$(basename \"$KUBECONFIG\" .kubeconfig)\" \"$1\"\n";

/// A block starts several programs, and each may be slow on a busy machine.
const BLOCK_TIMEOUT: Duration = TIMEOUT.saturating_mul(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[test]
fn commands_print_what_the_guide_shows() {
    let guide = with_free_ports(GUIDE);
    let pattern = Regex::new(BLOCK).expect("a constant pattern");
    let blocks: Vec<Captures<'_>> = pattern.captures_iter(&guide).collect();
    let fences = |block: &Captures<'_>| block[0].matches("```").count();
    let parsed: usize = blocks.iter().map(fences).sum();
    assert_eq!(parsed, guide.matches("```").count(), "the test must understand every code block");

    let mut shell = Shell::start();
    for block in blocks.iter().filter(|block| block.get(1).is_none()) {
        check(&mut shell, &block[2], block.get(3).map_or("", |text| text.as_str()));
    }
}

fn with_free_ports(text: &str) -> String {
    let mut ports = HashMap::new();
    let replace =
        |old: &Captures<'_>| ports.entry(old[0].to_owned()).or_insert_with(free_port).to_string();
    Regex::new(PORTS).expect("a constant pattern").replace_all(text, replace).into_owned()
}

fn check(shell: &mut Shell, commands: &str, expected: &str) {
    let deadline = Instant::now() + BLOCK_TIMEOUT;
    let is_repeatable = REPEATABLE.iter().any(|text| commands.contains(text));
    // A background job may print after the shell has finished the block.
    let can_change = is_repeatable || commands.ends_with("&\n");
    shell.run(commands);
    while shell.output() != expected {
        assert!(
            can_change && Instant::now() < deadline,
            "commands:\n{commands}\nexpected:\n{expected}\n{}",
            shell.report()
        );
        thread::sleep(POLL_INTERVAL);
        if is_repeatable {
            shell.run(commands);
        }
    }
}

/// A shell in an empty home directory. Dropping it kills everything that it has started.
struct Shell {
    child: Child,
    dir: TempDir,
    /// The number of the last block. Each block has its own files, because background jobs keep
    /// theirs open.
    block: usize,
}

impl Shell {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("create a directory");
        let (bin, home) = (dir.path().join("bin"), dir.path().join("home"));
        for path in [&bin, &home] {
            fs::create_dir(path).expect("create a directory");
        }
        for name in ["ferroplane", "kubectl-ws", "kubectl-create-workspace"] {
            symlink(binary(), bin.join(name)).expect("link the binary");
        }
        for name in ["kubectl", "kubectl-oidc_login", "issuer"] {
            assert!(tool(name).exists(), "{name} is missing: run `make tools`");
            symlink(tool(name), bin.join(name)).expect("link a tool");
        }
        // kubelogin opens the browser with xdg-open on Linux, and with open on macOS.
        for path in [bin.join("xdg-open"), bin.join("open")] {
            fs::write(&path, BROWSER).expect("write a script");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("set its mode");
        }
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default());
        // If the test process dies, the shell reaches the end of its input and kills its group.
        let child = Command::new("sh")
            .args(["-c", r#"while read -r line; do eval "$line"; done; kill -KILL 0"#])
            .env_clear()
            .env("PATH", path)
            .env("HOME", &home)
            .current_dir(&home)
            .process_group(0)
            .stdin(Stdio::piped())
            .spawn()
            .expect("run sh");
        Self { child, dir, block: 0 }
    }

    /// Runs commands and waits for them. Variables and background jobs outlive the call.
    fn run(&mut self, commands: &str) {
        self.block += 1;
        let [script, out, done] = ["sh", "out", "done"].map(|extension| self.file(extension));
        fs::write(&script, commands).expect("write a script");
        let line = format!(". {script:?} < /dev/null > {out:?} 2>&1; : > {done:?}\n");
        let stdin = self.child.stdin.as_mut().expect("stdin is piped");
        stdin.write_all(line.as_bytes()).expect("write to the shell");
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        while !done.exists() {
            assert!(Instant::now() < deadline, "timed out:\n{commands}\n{}", self.report());
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the stdout and stderr of the last block so far.
    fn output(&self) -> String {
        fs::read_to_string(self.file("out")).unwrap_or_default()
    }

    fn report(&self) -> String {
        let log = fs::read_to_string(self.dir.path().join("home/server.log")).unwrap_or_default();
        format!("output:\n{}\nserver log:\n{log}", self.output())
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.dir.path().join(format!("{}.{extension}", self.block))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}
