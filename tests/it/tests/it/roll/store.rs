//! Tests rolls with a database that restarts, requires a password or cannot be backed up.

use std::process::Command;
use std::time::Duration;

use test_servers::postgres::Cluster;

use super::fixture::Fixture;

#[test]
fn roll_survives_a_database_restart() {
    let (fixture, cluster) = (Fixture::start(), Cluster::start(&[]));
    fixture.roll_ok(&[&format!("--store={}", cluster.fresh_database())]);
    for step in ["backup", "start", "probe", "drain", "confirm"] {
        let child =
            fixture.roll_until(&["--probe-timeout=60s"], step).expect("the roll reaches the step");
        cluster.down();
        std::thread::sleep(Duration::from_secs(1));
        cluster.up();
        fixture.await_service(&format!("database restarted in {step}"));
        let output = child.wait_with_output().expect("wait for the process");
        assert!(output.status.success(), "{step}: {}", String::from_utf8_lossy(&output.stderr));
    }
    let once = format!("mkdir {}/once && exit 1", fixture.temp_dir().display());
    fixture.roll_ok(&[&format!("--to={}", fixture.wrapper_script("fails-once", &once).display())]);
    assert_eq!(fixture.workspaces(), [""; 0]);
}

#[test]
fn password_is_not_passed_on_the_command_line() {
    let fixture = Fixture::start();
    let file = fixture.temp_dir().join("password");
    let (store, password) =
        fp_roll::config::split_password(&test_servers::postgres::fresh_database());
    let (store, password) = (format!("--store={store}"), password.expect("the URL has a password"));
    std::fs::write(&file, format!("{password}\n")).expect("write");
    fixture.roll_ok(&[&store, &format!("--store-password-file={}", file.display())]);
    fixture.roll_ok(&[]);
    let pid = fixture.pid("b").expect("the slot is running").as_raw_nonzero();
    let read = |name| std::fs::read_to_string(format!("/proc/{pid}/{name}")).expect("read");
    assert!(read("cmdline").contains("=postgres://kine@") && !read("cmdline").contains(&password));
    assert!(read("environ").contains(&format!("PGPASSWORD={password}\0")));
}

#[test]
fn a_full_disk_for_the_backup_changes_nothing() {
    let fixture = Fixture::with_slot(&[]);
    let may_mount = Command::new("unshare").args(["-rm", "true"]).status();
    if !fixture.is_sqlite() || !may_mount.is_ok_and(|status| status.success()) {
        return eprintln!("skipped: requires SQLite and permission to mount");
    }
    for flags in [&[][..], &["--with-outage"]] {
        let script = "mount -t tmpfs -o size=4k none \"$0\" && exec \"$@\"";
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", script]).arg(fixture.state_dir().join("backups"));
        let output =
            command.arg(it::binary()).args(fixture.roll_command(flags).get_args()).output();
        let output = output.expect("run the roll");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains("No space left"), "{error}");
        assert_eq!((&*fixture.live(), fixture.workspaces()), ("a", Vec::new()));
    }
}
