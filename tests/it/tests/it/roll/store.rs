//! Rolls whose database restarts, has a password, or cannot be backed up.

use std::process::Command;
use std::time::Duration;

use test_servers::postgres::Cluster;

use super::rig::Rig;

#[test]
fn a_database_that_restarts_stops_no_roll() {
    let (rig, cluster) = (Rig::start(), Cluster::start(&[]));
    rig.roll_ok(&[&format!("--store={}", cluster.fresh_database())]);
    for step in ["backup", "start", "probe", "drain", "confirm"] {
        let child = rig.roll_until(&["--probe-timeout=60s"], step).expect("the step comes");
        cluster.down();
        std::thread::sleep(Duration::from_secs(1));
        cluster.up();
        rig.await_service(&format!("database restarted in {step}"));
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{step}: {}", String::from_utf8_lossy(&output.stderr));
    }
    let once = format!("mkdir {}/once && exit 1", rig.dir().display());
    rig.roll_ok(&[&format!("--to={}", rig.variant("fails-once", &once).display())]);
    assert_eq!(rig.workspaces(), [""; 0]);
}

#[test]
fn the_password_is_in_no_command_line() {
    let rig = Rig::start();
    let file = rig.dir().join("password");
    let (store, password) =
        fp_roll::config::split_password(&test_servers::postgres::fresh_database());
    let (store, password) = (format!("--store={store}"), password.expect("it has one"));
    std::fs::write(&file, format!("{password}\n")).expect("write");
    rig.roll_ok(&[&store, &format!("--store-password-file={}", file.display())]);
    rig.roll_ok(&[]);
    let pid = rig.pid("b").expect("it runs").as_raw_nonzero();
    let read = |name| std::fs::read_to_string(format!("/proc/{pid}/{name}")).expect("read");
    assert!(read("cmdline").contains("=postgres://kine@") && !read("cmdline").contains(&password));
    assert!(read("environ").contains(&format!("PGPASSWORD={password}\0")));
}

#[test]
fn a_full_disk_for_the_backup_changes_nothing() {
    let rig = Rig::with_slot(&[]);
    let may_mount = Command::new("unshare").args(["-rm", "true"]).status();
    if !rig.is_sqlite() || !may_mount.is_ok_and(|status| status.success()) {
        return eprintln!("not tested here");
    }
    for flags in [&[][..], &["--with-outage"]] {
        let script = "mount -t tmpfs -o size=4k none \"$0\" && exec \"$@\"";
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", script]).arg(rig.folder().join("backups"));
        let output = command.arg(it::program()).args(rig.command(flags).get_args()).output();
        let output = output.expect("run the roll");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains("No space left"), "{error}");
        assert_eq!((&*rig.live(), rig.workspaces()), ("a", Vec::new()));
    }
}
