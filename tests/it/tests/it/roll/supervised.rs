//! The setup of `docs/guide/deploy.md`: the commands of the systemd units, run without systemd.

use std::os::unix::net::UnixStream;

use rustix::process::{Pid, Signal, kill_process};

use super::rig::{Rig, until};
use crate::it::deploy::systemd::Unit;

/// The two units, and their state directory.
struct Host {
    units: Vec<Unit>,
    listen: String,
    rig: Rig,
}

impl Host {
    /// No lease expires during a test, so that of a dead leader has to be released.
    fn install(flags: &[&str]) -> Self {
        let mut rig = Rig::start();
        rig.front.kill();
        std::fs::remove_dir(rig.dir().join("store")).expect("the first roll creates it");
        let listen = format!("127.0.0.1:{}", test_servers::free_port());
        let mut host = Self { units: Vec::new(), listen, rig };
        host.boot();
        let rest = [&*host.rig.store_flag(), "--", "--leader-election-lease-duration=3600s"];
        host.rig.roll_ok(&[flags, &rest].concat());
        host
    }

    fn boot(&mut self) {
        let folder = self.rig.folder();
        for (unit, socket) in
            [("ferroplane.service", "supervisor.sock"), ("ferroplane-front.service", "front.sock")]
        {
            self.units.push(Unit::start(unit, &folder, &self.listen));
            until(unit, || UnixStream::connect(folder.join(socket)).is_ok());
        }
    }

    fn reboot(&mut self, what: &str) {
        self.units.clear();
        ["a", "b", "c", "d"].into_iter().for_each(|slot| self.rig.kill(slot));
        self.boot();
        self.rig.await_service(what);
    }

    fn signal_supervisor(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.units[0].0), signal).expect("signal");
    }
}

#[test]
fn slots_survive_crashes_and_reboots_and_can_be_rolled() {
    let mut host = Host::install(&[]);
    host.rig.kill("a");
    host.rig.await_service("live slot killed under the supervisor");
    host.rig.workspace("crashed");
    host.reboot("reboot");
    host.rig.workspace("rebooted");
    host.signal_supervisor(Signal::HUP);
    let log = host.rig.dir().join("ferroplane.service");
    let read = |path| std::fs::read_to_string(path).expect("read");
    until("the reload", || read(log.clone()).matches("supervising").count() == 2);
    host.rig.roll_ok(&[]);
    assert_eq!(host.rig.workspaces(), ["crashed", "rebooted"]);
    let slot = host.rig.pid("b").expect("it runs").as_raw_nonzero();
    let parent = format!("PPid:\t{}\n", host.units[0].0.id());
    assert!(read(format!("/proc/{slot}/status").into()).contains(&parent));
    host.signal_supervisor(Signal::TERM);
    assert!(host.units[0].0.wait().expect("it ends").success());
    assert!(!host.rig.runs("b"));
}

#[test]
fn the_standby_is_replaced_after_each_failover() {
    let host = Host::install(&["--standby"]);
    let rig = &host.rig;
    for (dead, next) in [("a", "b"), ("b", "a")] {
        let run = || rig.status()["slots"][dead]["invocationID"].clone();
        let before = run();
        rig.kill(dead);
        rig.await_service("live slot killed beside a standby");
        assert_eq!(rig.live(), next);
        rig.workspace(dead);
        until("a new standby", || run() != before && rig.status()["standby"] == dead);
    }
    rig.roll_ok(&[]);
    assert_eq!(["a", "b", "c", "d"].map(|slot| rig.runs(slot)), [false, false, true, true]);
}

#[test]
fn a_reboot_during_a_roll_needs_no_operator() {
    let mut host = Host::install(&[]);
    for step in ["ready", "drain", "confirm"] {
        host.rig.interrupt(&[], step);
        host.reboot(&format!("reboot in {step}"));
        until("the roll ends", || !host.rig.folder().join("roll-journal.json").exists());
        host.rig.workspace(step);
    }
}

/// A package manager has installed a version that no roll has checked.
#[test]
fn a_restart_runs_the_program_of_the_last_roll() {
    let mut host = Host::install(&[]);
    let installed = host.rig.variant("installed", "");
    host.rig.roll_ok(&[&format!("--to={}", installed.display())]);
    std::fs::rename(host.rig.variant("broken", "exit 3"), installed).expect("replace it");
    host.reboot("reboot after a package upgrade");
}

#[test]
fn a_roll_that_is_interrupted_while_it_waits_for_the_old_slot_is_finished() {
    let host = Host::install(&[]);
    let _kept = host.rig.idle_client();
    host.rig.interrupt(&[], "retire");
    until("the roll ends", || !host.rig.folder().join("roll-journal.json").exists());
    assert_eq!(host.rig.live(), "b");
}

#[test]
fn a_new_supervisor_adopts_a_slot_and_restarts_it_after_sigterm() {
    let mut host = Host::install(&[]);
    let before = host.rig.pid("a");
    host.units.clear();
    host.boot();
    host.rig.workspace("adopted");
    assert_eq!(host.rig.pid("a"), before);
    let _kept = host.rig.idle_client();
    host.rig.signal("a", Signal::TERM);
    until("a restart", || host.rig.pid("a") != before);
    host.rig.await_service("SIGTERM");
}

#[test]
fn a_lost_database_is_not_replaced_with_an_empty_one() {
    let mut host = Host::install(&[]);
    if !host.rig.is_sqlite() {
        return;
    }
    host.units.clear();
    host.rig.kill("a");
    let (store, log) = (host.rig.dir().join("store"), host.rig.dir().join("ferroplane.service"));
    std::fs::remove_dir_all(&store).expect("lose the store");
    std::fs::create_dir(&store).expect("make a folder");
    host.boot();
    let logs = |text| until(text, || std::fs::read_to_string(&log).expect("read").contains(text));
    logs("state.db is missing");
    std::fs::write(store.join("state.db"), "").expect("write");
    logs("the store is empty");
}
