//! Smoke tests that run `rolls roll` and `rolls kill` briefly against the real binary.

use std::process::Command;

fn check(args: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_rolls")).args(args).output().expect("run rolls");
    let streams = [output.stdout, output.stderr].map(|t| String::from_utf8_lossy(&t).into_owned());
    assert!(output.status.success(), "{args:?}: {}\n{}", output.status, streams.concat());
}

#[test]
fn two_rolls_do_not_disrupt_clients() {
    check(&[
        "roll",
        "--rolls=2",
        "--rate=50",
        "--informers=20",
        "--workspaces=2",
        "--namespaces=2",
        "--secs-between=2",
    ]);
}

#[test]
fn a_write_succeeds_after_a_kill() {
    check(&["kill", "--times=2", "--watches=4"]);
}
