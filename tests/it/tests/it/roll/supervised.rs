//! Tests the setup from `docs/guide/deploy.md` by running the units' commands without systemd.

use std::os::unix::net::UnixStream;

use rustix::process::{Pid, Signal, kill_process};

use super::fixture::{Fixture, wait_until};
use crate::it::deploy::systemd::Unit;

/// A simulated host that runs both units.
struct Host {
    units: Vec<Unit>,
    listen: String,
    fixture: Fixture,
}

impl Host {
    /// Boots the host and runs the first roll. Leases don't expire during these tests, so a dead
    /// leader's lease has to be released explicitly.
    fn install(flags: &[&str]) -> Self {
        let mut fixture = Fixture::start();
        fixture.front.kill();
        std::fs::remove_dir(fixture.temp_dir().join("store")).expect("the first roll creates it");
        let listen = format!("127.0.0.1:{}", test_servers::free_port());
        let mut host = Self { units: Vec::new(), listen, fixture };
        host.boot();
        let rest = [&*host.fixture.store_flag(), "--", "--leader-election-lease-duration=3600s"];
        host.fixture.roll_ok(&[flags, &rest].concat());
        host
    }

    fn boot(&mut self) {
        let dir = self.fixture.state_dir();
        for (unit, socket) in
            [("ferroplane.service", "supervisor.sock"), ("ferroplane-front.service", "front.sock")]
        {
            self.units.push(Unit::start(unit, &dir, &self.listen));
            wait_until(unit, || UnixStream::connect(dir.join(socket)).is_ok());
        }
    }

    fn reboot(&mut self, what: &str) {
        self.units.clear();
        ["a", "b", "c", "d"].into_iter().for_each(|slot| self.fixture.kill(slot));
        self.boot();
        self.fixture.await_service(what);
    }

    fn signal_supervisor(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.units[0].0), signal).expect("signal");
    }
}

#[test]
fn slots_survive_crashes_and_reboots_and_can_be_rolled() {
    let mut host = Host::install(&[]);
    host.fixture.kill("a");
    host.fixture.await_service("live slot killed under the supervisor");
    host.fixture.create_workspace("crashed");
    host.reboot("reboot");
    host.fixture.create_workspace("rebooted");
    host.signal_supervisor(Signal::HUP);
    let log = host.fixture.temp_dir().join("ferroplane.service");
    let read = |path| std::fs::read_to_string(path).expect("read");
    wait_until("the reload", || read(log.clone()).matches("supervising").count() == 2);
    host.fixture.roll_ok(&[]);
    assert_eq!(host.fixture.workspaces(), ["crashed", "rebooted"]);
    let slot = host.fixture.pid("b").expect("the slot is running").as_raw_nonzero();
    let parent = format!("PPid:\t{}\n", host.units[0].0.id());
    assert!(read(format!("/proc/{slot}/status").into()).contains(&parent));
    host.signal_supervisor(Signal::TERM);
    assert!(host.units[0].0.wait().expect("wait for the process").success());
    assert!(!host.fixture.is_running("b"));
}

#[test]
fn the_standby_is_replaced_after_each_failover() {
    let host = Host::install(&["--standby"]);
    let fixture = &host.fixture;
    for (dead, next) in [("a", "b"), ("b", "a")] {
        let invocation_id = || fixture.status()["slots"][dead]["invocationID"].clone();
        let before = invocation_id();
        fixture.kill(dead);
        fixture.await_service("live slot killed with a standby running");
        assert_eq!(fixture.live(), next);
        fixture.create_workspace(dead);
        wait_until("a new standby", || {
            invocation_id() != before && fixture.status()["standby"] == dead
        });
    }
    fixture.roll_ok(&[]);
    assert_eq!(
        ["a", "b", "c", "d"].map(|slot| fixture.is_running(slot)),
        [false, false, true, true]
    );
}

#[test]
fn a_reboot_during_a_roll_needs_no_operator() {
    let mut host = Host::install(&[]);
    for step in ["ready", "drain", "confirm"] {
        host.fixture.interrupt(&[], step);
        host.reboot(&format!("reboot in {step}"));
        wait_until("the roll finishes", || {
            !host.fixture.state_dir().join("roll-journal.json").exists()
        });
        host.fixture.create_workspace(step);
    }
}

/// Simulates a package manager installing a version that no roll has verified.
#[test]
fn restart_uses_the_binary_from_the_last_roll() {
    let mut host = Host::install(&[]);
    let installed = host.fixture.wrapper_script("installed", "");
    host.fixture.roll_ok(&[&format!("--to={}", installed.display())]);
    std::fs::rename(host.fixture.wrapper_script("broken", "exit 3"), installed)
        .expect("replace it");
    host.reboot("reboot after a package upgrade");
}

#[test]
fn supervisor_finishes_a_roll_interrupted_during_retire() {
    let host = Host::install(&[]);
    let _client = host.fixture.idle_client();
    host.fixture.interrupt(&[], "retire");
    wait_until("the roll finishes", || {
        !host.fixture.state_dir().join("roll-journal.json").exists()
    });
    assert_eq!(host.fixture.live(), "b");
}

#[test]
fn a_new_supervisor_adopts_a_slot_and_restarts_it_after_sigterm() {
    let mut host = Host::install(&[]);
    let before = host.fixture.pid("a");
    host.units.clear();
    host.boot();
    host.fixture.create_workspace("adopted");
    assert_eq!(host.fixture.pid("a"), before);
    let _client = host.fixture.idle_client();
    host.fixture.signal("a", Signal::TERM);
    wait_until("a restart", || host.fixture.pid("a") != before);
    host.fixture.await_service("SIGTERM");
}

#[test]
fn a_lost_database_is_not_replaced_with_an_empty_one() {
    let mut host = Host::install(&[]);
    if !host.fixture.is_sqlite() {
        return;
    }
    host.units.clear();
    host.fixture.kill("a");
    let (store, log) =
        (host.fixture.temp_dir().join("store"), host.fixture.temp_dir().join("ferroplane.service"));
    std::fs::remove_dir_all(&store).expect("lose the store");
    std::fs::create_dir(&store).expect("create a directory");
    host.boot();
    let wait_for_log =
        |text| wait_until(text, || std::fs::read_to_string(&log).expect("read").contains(text));
    wait_for_log("state.db is missing");
    std::fs::write(store.join("state.db"), "").expect("write");
    wait_for_log("the store is empty");
}
