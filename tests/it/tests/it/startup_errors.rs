//! Tests startup failures. The server must print one actionable error line, exit with code 1 and
//! leave existing data intact. Once the cause is fixed, the same command must succeed.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use it::{Server, binary};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use serde_json::json;

use super::unreadable::insert_row;

const FREE_PORT: [&str; 3] =
    ["--bind-address=127.0.0.1", "--secure-port=0", "--experimental-bind-free-port"];

/// Runs a command that must fail with one line on stderr and nothing on stdout. Returns that line.
fn startup_error(command: &mut Command) -> String {
    let output = command.output().expect("run the binary");
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{command:?}: {error}");
    assert_eq!(error.lines().count(), 1, "{command:?}: {error}");
    assert!(error.starts_with("error: "), "{error}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "", "{command:?}");
    error.trim_end().to_owned()
}

fn start_command(args: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.arg("start").args(args);
    command
}

fn start_command_in(root: &Path) -> Command {
    let mut command = start_command(&FREE_PORT);
    command.arg(format!("--root-directory={}", root.display()));
    command
}

/// Reads all files under a directory, except for lock files, which change on every start.
fn read_tree(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("read the directory") {
        let path = entry.expect("read an entry").path();
        if path.is_dir() {
            files.append(&mut read_tree(&path));
        } else if path.extension().is_none_or(|e| e != "lock") {
            files.insert(path.clone(), std::fs::read(&path).expect("read a file"));
        }
    }
    files
}

/// Returns a root directory in which a server has already run.
fn used_root() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("create a directory");
    let root = dir.path().join("root");
    let mut server = Server::start_in(&root, &[]).expect("start the server");
    server.stop();
    (dir, root)
}

#[test]
fn invalid_flags() {
    for (args, want) in [
        (vec!["--etcd-servers=mysql://x"], "mysql is not supported"),
        (vec!["--cache-kubeconfig=x"], "--cache-kubeconfig is not available"),
        (vec!["--root-directory="], "use sqlite://<file>"),
        (vec!["--root-directory=/proc/nowhere"], "choose a writable directory"),
    ] {
        let error = startup_error(&mut start_command(&args));
        assert!(error.contains(want), "{error}");
    }
}

#[test]
fn root_directory_in_use() {
    let server = Server::start();
    let error = startup_error(&mut start_command_in(&server.root));
    assert!(error.contains(&format!("in use by process {}", server.pid())), "{error}");
    assert!(error.contains("stop it, or use another --root-directory"), "{error}");
    let response = server.get_anonymous("/readyz").expect("a response");
    assert_eq!(response.code, 200);
}

#[test]
fn root_directory_belongs_to_go_kcp() {
    let dir = tempfile::tempdir().expect("create a directory");
    std::fs::create_dir(dir.path().join("etcd-server")).expect("create a directory");
    let error = startup_error(&mut start_command_in(dir.path()));
    assert!(error.contains("contains the data of a Go kcp"), "{error}");
    assert!(read_tree(dir.path()).is_empty());
}

#[test]
fn unavailable_listen_address() {
    let server = Server::start();
    let port = server.url.rsplit(':').next().expect("a port").to_owned();
    let dir = tempfile::tempdir().expect("create a directory");
    let root = format!("--root-directory={}", dir.path().display());
    let port_flag = format!("--secure-port={port}");
    let error = startup_error(&mut start_command(&[&root, "--bind-address=127.0.0.1", &port_flag]));
    assert!(error.contains(&format!("127.0.0.1:{port}: the port is in use")), "{error}");
    assert!(error.contains("choose another or stop it"), "{error}");
    // 192.0.2.0/24 is reserved for documentation, so no machine has this address.
    let error = startup_error(&mut start_command(&[
        &root,
        "--bind-address=192.0.2.1",
        "--secure-port=16443",
    ]));
    assert!(error.contains("this machine has no such address; choose another"), "{error}");
    Server::start_in(dir.path(), &[]).expect("start on a free port");
}

#[test]
fn file_is_not_a_database() {
    let text = "this is not a database at all, not even nearly so".repeat(40);
    for content in [text.as_bytes(), &text.as_bytes()[..20], &[0; 8192]] {
        let dir = tempfile::tempdir().expect("create a directory");
        let file = dir.path().join("ferroplane.db");
        std::fs::write(&file, content).expect("write a file");
        let error = startup_error(&mut start_command_in(dir.path()));
        assert!(error.contains("is not a kine database: move it away"), "{error}");
        assert_eq!(std::fs::read(&file).expect("read the file"), content);
        std::fs::rename(&file, dir.path().join("elsewhere")).expect("move it away");
        Server::start_in(dir.path(), &[]).expect("start without it");
    }
}

/// Starting with an empty database would hide the data loss.
#[test]
fn missing_database_file() {
    let (dir, root) = used_root();
    let (file, aside) = (root.join("ferroplane.db"), dir.path().join("aside"));
    std::fs::rename(&file, &aside).expect("move it away");
    let error = startup_error(&mut start_command_in(&root));
    assert!(error.contains("its database ferroplane.db is missing"), "{error}");
    assert!(error.contains("restore a backup with `ferroplane store restore`"), "{error}");
    assert!(!file.exists());
    std::fs::rename(&aside, &file).expect("put it back");
    Server::start_in(&root, &[]).expect("restart the server");
    std::fs::remove_file(&file).expect("remove it");
    for name in ["ferroplane.db-wal", "ferroplane.db-shm"] {
        let _ = std::fs::remove_file(root.join(name));
    }
    let (_, marker) = error.rsplit_once("remove ").expect("the error names a file to remove");
    std::fs::remove_file(marker).expect("remove the marker");
    Server::start_in(&root, &[]).expect("start afresh");
}

/// The server must not start with a quota that it cannot enforce.
#[test]
fn store_contains_an_unenforced_quota() {
    let (_dir, root) = used_root();
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}});
    insert_row(&root, "'/registry/core/resourcequotas/root/default/q'", &quota.to_string());
    let error = startup_error(&mut start_command_in(&root));
    assert!(error.contains("resourcequotas \"q\" in cluster root"), "{error}");
    assert!(error.contains("--accept-unenforced=quota"), "{error}");
    let accepting = ["--accept-unenforced=quota"];
    Server::start_in(&root, &accepting).expect("start with the override");
}

#[test]
fn corrupt_database_file() {
    let (_dir, root) = used_root();
    let file = root.join("ferroplane.db");
    let mut bytes = std::fs::read(&file).expect("read the file");
    for wal in ["ferroplane.db-wal", "ferroplane.db-shm"] {
        let _ = std::fs::remove_file(root.join(wal));
    }
    // Keep the SQLite header and overwrite the rest with garbage.
    let end = bytes.len();
    for (index, byte) in bytes[100..end].iter_mut().enumerate() {
        *byte = (index % 251) as u8;
    }
    std::fs::write(&file, &bytes).expect("write the file");
    let error = startup_error(&mut start_command_in(&root));
    assert!(error.contains("is damaged: restore it from a backup"), "{error}");
    assert_eq!(std::fs::read(&file).expect("read the file"), bytes);
}

#[test]
fn locked_database_file() {
    let (_dir, root) = used_root();
    let before = read_tree(&root);
    let open = |name: &str| {
        let mut options = std::fs::OpenOptions::new();
        options.read(true).write(true).open(root.join(name)).expect("open")
    };
    // Hold Ferroplane's lock, as another server would.
    let lock = open("ferroplane.db.lock");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("lock");
    let error = startup_error(&mut start_command_in(&root));
    assert!(error.contains("is in use by process"), "{error}");
    assert!(error.contains("stop it or use another root directory"), "{error}");
    drop(lock);
    // Hold SQLite's lock, as kine or a backup would.
    let file = open("ferroplane.db");
    fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).expect("lock");
    let error = startup_error(&mut start_command_in(&root));
    assert!(error.contains("is busy: another process holds a lock"), "{error}");
    assert!(error.contains("stop kine or the backup"), "{error}");
    drop(file);
    let after = read_tree(&root);
    for name in ["ferroplane.db", ".admin-token-store", "apiserver.key", "sa.key"] {
        assert_eq!(before.get(&root.join(name)), after.get(&root.join(name)), "{name}");
    }
    Server::start_in(&root, &[]).expect("restart the server");
}

#[test]
fn invalid_credential_files() {
    let (_dir, root) = used_root();
    let config = std::fs::read_to_string(root.join("admin.kubeconfig")).expect("read");
    let other = config.replace("token: ", "token: x");
    for (file, text, want) in [
        ("admin.kubeconfig", "{", "is not a kubeconfig"),
        ("admin.kubeconfig", "a: [b", "is not a kubeconfig"),
        ("admin.kubeconfig", "users: []", "has no token for shard-admin; remove"),
        ("admin.kubeconfig", other.as_str(), "is no longer valid; remove"),
        (".admin-token-store", "short", "is not an admin token store"),
        ("sa.key", "no key", "contains no private or public key"),
        ("apiserver.crt", "no certificate", "apiserver.crt"),
        ("apiserver.key", "no key", "apiserver.key"),
    ] {
        let path = root.join(file);
        let original = std::fs::read(&path).expect("read");
        std::fs::write(&path, text).expect("write a file");
        let before = read_tree(&root);
        let error = startup_error(&mut start_command_in(&root));
        assert!(error.contains(want), "{file} {text:?}: {error}");
        assert_eq!(read_tree(&root), before, "{file} {text:?}");
        std::fs::write(&path, original).expect("write a file");
    }
    // Missing files that can be regenerated don't prevent startup.
    for file in ["apiserver.crt", "sa.key", "ferroplane.lock"] {
        std::fs::remove_file(root.join(file)).expect("remove a file");
        Server::start_in(&root, &[]).expect("restart the server");
    }
}

/// Root can write anywhere, so if the tests run as root, this runs the binary as `nobody`.
#[test]
fn unwritable_root_directory() {
    const NOBODY: u32 = 65534;
    let dir = tempfile::tempdir().expect("create a directory");
    let chmod = |path: &Path, mode| {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("chmod");
    };
    chmod(dir.path(), 0o755);
    let copy = dir.path().join("ferroplane");
    std::fs::copy(binary(), &copy).expect("copy the binary");
    let (read_only, file) = (dir.path().join("closed"), dir.path().join("file"));
    std::fs::create_dir(&read_only).expect("create a directory");
    chmod(&read_only, 0o555);
    std::fs::write(&file, "").expect("write a file");
    let nested = read_only.join("below");
    for (root, want) in [
        (&read_only, "make it writable for this user, or choose another directory"),
        (&nested, "make it writable for this user, or choose another directory"),
        (&file, "choose a writable directory"),
    ] {
        let mut command = Command::new(&copy);
        command.arg("start").args(FREE_PORT);
        command.arg(format!("--root-directory={}", root.display()));
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let error = startup_error(&mut command);
        assert!(error.contains(want) && error.contains("--root-directory"), "{error}");
    }
    assert_eq!(std::fs::read_dir(&read_only).expect("read").count(), 0);
}

/// A script that starts the server on a tiny tmpfs, enlarges the tmpfs and starts the server again.
/// It writes the exit codes to the files `first` and `second`, and exits with 77 if it cannot
/// mount.
const SMALL_DISK_SCRIPT: &str = r#"
mount -t tmpfs -o size="$SIZE" none "$DIR" 2>/dev/null || exit 77
if [ -n "$FILL" ]; then cat /dev/zero >"$DIR/filler" 2>/dev/null; fi
"$@" 2>"$OUT/error" >&2; echo $? >"$OUT/first"
rm -f "$DIR/filler"
mount -o remount,size=256m "$DIR"
"$@" 2>"$OUT/log" >&2 & pid=$!
until [ -s "$DIR/root/port" ]; do kill -0 $pid || break; sleep 0.05; done
kill -TERM $pid; wait $pid; echo $? >"$OUT/second"
"#;

/// Like [`SMALL_DISK_SCRIPT`], but with a file size limit, which needs no privileges.
const FILE_SIZE_LIMIT_SCRIPT: &str = r#"
(trap '' XFSZ; ulimit -f "$SIZE"; exec "$@") 2>"$OUT/error" >&2; echo $? >"$OUT/first"
"$@" 2>"$OUT/log" >&2 & pid=$!
until [ -s "$DIR/root/port" ]; do kill -0 $pid || break; sleep 0.05; done
kill -TERM $pid; wait $pid; echo $? >"$OUT/second"
"#;

/// Runs one of the scripts above. Returns the error from the first start, or `None` if mounting is
/// not permitted.
fn with_little_space(shell: &[&str], script: &str, size: &str, fill: &str) -> Option<String> {
    let dir = tempfile::tempdir().expect("create a directory");
    let (disk, out) = (dir.path().join("disk"), dir.path().join("out"));
    std::fs::create_dir(&disk).expect("create a directory");
    std::fs::create_dir(&out).expect("create a directory");
    let status = Command::new(shell[0])
        .args(&shell[1..])
        .args(["-c", script, "sh"])
        .arg(binary())
        .arg("start")
        .args(FREE_PORT)
        .arg(format!("--root-directory={}", disk.join("root").display()))
        .envs([("SIZE", size), ("FILL", fill)])
        .env("DIR", &disk)
        .env("OUT", &out)
        .stderr(std::process::Stdio::null())
        .status();
    let read = |name: &str| std::fs::read_to_string(out.join(name)).unwrap_or_default();
    if !out.join("first").exists() {
        eprintln!("cannot mount a file system ({status:?}): only testing file size limits");
        return None;
    }
    let error = read("error");
    assert_eq!(read("first"), "1\n", "{size}: {error}");
    assert_eq!(error.lines().count(), 1, "{size}: {error}");
    assert_eq!(read("second"), "0\n", "{size}: after {error}: {}", read("log"));
    Some(error)
}

#[test]
fn full_disk() {
    // Depending on its size, the disk is full from the start, after the keys are written or while
    // root is bootstrapped.
    let shell = ["unshare", "-rm", "sh"];
    for (size, fill) in
        [("64k", "yes"), ("32k", ""), ("200k", ""), ("500k", ""), ("1200k", ""), ("3000k", "")]
    {
        let Some(error) = with_little_space(&shell, SMALL_DISK_SCRIPT, size, fill) else { break };
        println!("{size}: {error}");
        assert!(error.contains("free some"), "{size}: {error}");
    }
    // `ulimit -f` counts blocks of 512 bytes.
    for (blocks, want) in [("1", "raise the file size limit"), ("1024", "free some")] {
        let error = with_little_space(&["sh"], FILE_SIZE_LIMIT_SCRIPT, blocks, "")
            .expect("this script does not need to mount");
        assert!(error.contains(want), "{blocks}: {error}");
    }
}
