//! Tests for slot processes. They take the slot's lock themselves instead of starting a server.

use super::*;
use expect_test::expect;

fn process(dir: &Path) -> Process {
    Process { dir: dir.to_owned(), role: Role::Server }
}

#[test]
fn a_slot_runs_while_its_lock_is_held() {
    let dir = tempfile::tempdir().expect("a directory");
    let process = process(dir.path());
    assert!(!process.is_running().expect("there is no lock"));
    let lock = File::create(process.file("lock")).expect("create the lock file");
    assert!(!process.is_running().expect("the lock is free"));
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("take the lock");
    assert!(process.is_running().expect("the lock is held"));
    assert!(!process.wait(Duration::ZERO).expect("the lock is held"));
    // Until the process record is written, the pid is unknown and no signal is sent.
    assert_eq!(process.pid().expect("no record"), None);
    process.signal(Signal::KILL).expect("nothing to signal");
    drop(lock);
    assert!(process.wait(Duration::ZERO).expect("the lock is free"));
}

#[test]
fn does_not_signal_reused_pid() {
    let dir = tempfile::tempdir().expect("a directory");
    let process = process(dir.path());
    let lock = File::create(process.file("lock")).expect("create the lock file");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("take the lock");
    let pid = std::process::id();
    let start_ticks = read_start_ticks(pid).expect("this process is running") + 1;
    let program = FileId::of(Path::new("/proc/self/exe")).expect("the file exists");
    let record = Record { pid, start_ticks, log_begins: 0, program: program.clone() };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record).expect("write");
    assert!(matches!(process.signal(Signal::KILL), Err(Error::PidReused { .. })));
    let record = Record { pid: i32::MAX as u32, start_ticks, log_begins: 0, program };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record).expect("write");
    process.signal(Signal::KILL).expect("there is no such process");
}

#[test]
fn extracts_error_and_ready_url_from_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let process = process(dir.path());
    let mut out = String::new();
    for log in [
        "",
        "one\ntwo\n\n",
        "error: open the store: no such file\nmore\n",
        "Ready at http://127.0.0.1:1 on sqlite://x\nReady at http://127.0.0.1:2 on sqlite://x\n",
    ] {
        std::fs::write(process.log(), log).expect("write");
        out += &format!("{:?} {:?}\n", process.last_error_suffix(), process.ready_url());
    }
    expect![[r#"
        "" None
        ": two" None
        ": open the store: no such file" None
        ": Ready at http://127.0.0.1:2 on sqlite://x" Some("http://127.0.0.1:2")
    "#]]
    .assert_eq(&out);
}
