//! Tests behaviour on a full disk. Deletes and restarts must succeed, and writes that need more
//! space must be rejected.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use it::{Server, TIMEOUT, binary};
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";
const MIB: usize = 1 << 20;

/// A small tmpfs in a private mount namespace, which is destroyed on drop.
struct Disk {
    dir: tempfile::TempDir,
    holder: Child,
}

impl Disk {
    /// Returns `None` if this environment doesn't permit mounting.
    fn mount(n_mib: u32) -> Option<Self> {
        let dir = tempfile::tempdir().expect("create a directory");
        let root = dir.path().join("root");
        std::fs::create_dir(&root).expect("create a directory");
        let script = "mount -t tmpfs -o size=$0m none \"$1\" && echo mounted && cat";
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", script, &n_mib.to_string()]).arg(&root);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut holder = command.spawn().ok()?;
        let mut output = String::new();
        let stdout = holder.stdout.take().expect("stdout is piped");
        BufReader::new(stdout).read_line(&mut output).expect("read");
        if output.is_empty() {
            eprintln!("skipped: cannot mount a file system in this environment");
            return None;
        }
        Some(Self { dir, holder })
    }

    /// Returns a path to the mount point that works both inside and outside the namespace.
    fn root(&self) -> PathBuf {
        let inside = format!("/proc/{}/root", self.holder.id());
        Path::new(&inside)
            .join(self.dir.path().strip_prefix("/").expect("an absolute path"))
            .join("root")
    }

    fn start(&self) -> Server {
        let script = self.dir.path().join("ferroplane");
        let enter = format!("nsenter -t {} -U -m --preserve-credentials", self.holder.id());
        let line = format!("#!/bin/sh\nexec {enter} {} \"$@\"\n", binary().display());
        std::fs::write(&script, line).expect("write a script");
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(&script, mode).expect("chmod");
        // Use fixed shard URLs, so that restarting on a new port doesn't change any stored object.
        let url = "https://localhost:6443";
        let flags = ["base", "external", "virtual-workspace"]
            .map(|kind| format!("--shard-{kind}-url={url}"));
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        Server::start_binary(&script, &self.root(), &flags, TIMEOUT).expect("start the server")
    }

    /// Fills all free space with an unrelated file.
    fn fill(&self) {
        let mut filler = std::fs::File::create(self.root().join("filler")).expect("create a file");
        let _ = std::io::copy(&mut std::io::repeat(1).take(u64::MAX), &mut filler);
        let _ = filler.flush();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

#[test]
fn deletes_and_restarts_need_no_space() {
    let Some(disk) = Disk::mount(160) else { return };
    let mut server = disk.start();
    let create = |server: &Server, name: &str, n_bytes: usize| {
        let data = json!({"x": "y".repeat(n_bytes)});
        let meta = json!({"name": name, "finalizers": ["example.com/kept"]});
        server.admin("POST", CONFIGMAPS, &json!({"metadata": meta, "data": data}))
    };
    let names: Vec<String> = (0..20).map(|n| format!("n{n}")).collect();
    for name in &names {
        assert_eq!(create(&server, name, MIB).code, 201);
    }
    let reserve = disk.root().join("ferroplane.db.reserve");
    server.wait_until("the reserve file exists", || reserve.exists().then_some(()));
    server.stop();
    disk.fill();

    let mut server = disk.start();
    let rejected =
        (0..100).map(|n| create(&server, &format!("more-{n}"), MIB)).find(|a| a.code != 201);
    let rejected = rejected.expect("the disk is full").error_summary();
    assert!(rejected.starts_with("503 ServiceUnavailable"), "{rejected}");
    assert!(rejected.contains("only deletes and small updates are accepted"), "{rejected}");
    server.wait_until("the server is unready", || {
        (server.get_anonymous("/readyz").ok()?.code == 500).then_some(())
    });
    for name in &names {
        let path = format!("{CONFIGMAPS}/{name}");
        let marked = server.admin("DELETE", &path, &Value::Null);
        assert_eq!(marked.code, 200, "{}", marked.text());
        let freed = server.admin("PATCH", &path, &json!({"metadata": {"finalizers": null}}));
        assert_eq!(freed.code, 200, "{}", freed.text());
        assert_eq!(server.admin("GET", &path, &Value::Null).code, 404);
    }
    assert_eq!(server.stop().0, Some(0));

    let server = disk.start();
    std::fs::remove_file(disk.root().join("filler")).expect("free some space");
    server.wait_until("the server is ready", || {
        (server.get_anonymous("/readyz").ok()?.code == 200).then_some(())
    });
    assert_eq!(create(&server, "after", MIB).code, 201);
}

#[test]
fn deletes_succeed_if_the_disk_fills_up_while_running() {
    let Some(disk) = Disk::mount(160) else { return };
    let server = disk.start();
    let reserve = disk.root().join("ferroplane.db.reserve");
    server.wait_until("the reserve file exists", || reserve.exists().then_some(()));
    let create = |n: usize| {
        let data = json!({"x": "y".repeat(MIB / 4)});
        let object = json!({"metadata": {"name": format!("n{n}")}, "data": data});
        server.admin("POST", CONFIGMAPS, &object)
    };
    // Grow the write-ahead log beyond the initial size of its index.
    for n in 0..60 {
        assert_eq!(create(n).code, 201);
    }
    disk.fill();
    let rejected = (60..1000).map(create).find(|response| response.code != 201);
    let rejected = rejected.expect("the disk is full").error_summary();
    assert!(rejected.contains("only deletes and small updates are accepted"), "{rejected}");
    let deleted = server.admin("DELETE", &format!("{CONFIGMAPS}/n0"), &Value::Null);
    assert_eq!(deleted.code, 200, "{}", deleted.text());
}
