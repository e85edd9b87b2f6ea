//! The lock of a slot, taken as its process takes it.

use super::*;
use expect_test::expect;

fn process(folder: &Path) -> Process {
    Process { folder: folder.to_owned(), role: Role::Server }
}

#[test]
fn a_slot_runs_while_its_lock_is_held() {
    let folder = tempfile::tempdir().expect("a folder");
    let process = process(folder.path());
    assert!(!process.runs().expect("there is no lock"));
    let lock = File::create(process.file("lock")).expect("make the lock");
    assert!(!process.runs().expect("nobody holds it"));
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("hold it");
    assert!(process.runs().expect("it is held"));
    assert!(!process.wait(Duration::ZERO).expect("it is held"));
    // What it holds is not known before it has said so, and it is not signalled.
    assert_eq!(process.pid().expect("no record"), None);
    process.signal(Signal::KILL).expect("nothing to signal");
    drop(lock);
    assert!(process.wait(Duration::ZERO).expect("it is free"));
}

#[test]
fn a_pid_that_was_given_again_is_not_signalled() {
    let folder = tempfile::tempdir().expect("a folder");
    let process = process(folder.path());
    let lock = File::create(process.file("lock")).expect("make the lock");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("hold it");
    let pid = std::process::id();
    let start_ticks = start_of(pid).expect("this process runs") + 1;
    let program = FileId::of(Path::new("/proc/self/exe")).expect("it is there");
    let record = Record { pid, start_ticks, log_begins: 0, program: program.clone() };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record).expect("write");
    assert!(matches!(process.signal(Signal::KILL), Err(Error::Other { .. })));
    let record = Record { pid: i32::MAX as u32, start_ticks, log_begins: 0, program };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record).expect("write");
    process.signal(Signal::KILL).expect("there is no such process");
}

#[test]
fn last_words_are_the_reason() {
    let folder = tempfile::tempdir().expect("a folder");
    let process = process(folder.path());
    let mut out = String::new();
    for log in [
        "",
        "one\ntwo\n\n",
        "error: open the store: no such file\nmore\n",
        "Ready at http://127.0.0.1:1 on sqlite://x\nReady at http://127.0.0.1:2 on sqlite://x\n",
    ] {
        std::fs::write(process.log(), log).expect("write");
        out += &format!("{:?} {:?}\n", process.last_words(), process.says_ready_at());
    }
    expect![[r#"
        "" None
        ": two" None
        ": open the store: no such file" None
        ": Ready at http://127.0.0.1:2 on sqlite://x" Some("http://127.0.0.1:2")
    "#]]
    .assert_eq(&out);
}
