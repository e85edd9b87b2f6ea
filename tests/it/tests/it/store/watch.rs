//! Tests the order of watch events and progress notifications.

use super::*;

fn watch(store: &Store, flags: &str) -> BackgroundProcess {
    let mut command = store.etcdctl();
    command.arg("watch").args(flags.split(' '));
    BackgroundProcess::start(command)
}

#[test]
fn replays_events_from_a_revision() {
    let store = Store::start(&[]);
    for command in ["put /a 1", "put /b 1", "put /a 2", "del /a", "put /a 3"] {
        store.run(command);
    }
    // etcdctl prints three lines per event, plus two for a previous value.
    let mut all = watch(&store, "/a --rev=2 --prev-kv");
    expect![[r#"
        PUT
        /a
        1
        PUT
        /a
        1
        /a
        2
        DELETE
        /a
        2
        /a

        PUT
        /a
        3
    "#]]
    .assert_eq(&all.read_lines(16));
    let mut range = watch(&store, "/a /c --rev=3");
    store.run("put /b 2");
    store.run("put /c not-in-it");
    store.run("put /b 3");
    expect![[r#"
        PUT
        /b
        1
        PUT
        /a
        2
        DELETE
        /a

        PUT
        /a
        3
        PUT
        /b
        2
        PUT
        /b
        3
    "#]]
    .assert_eq(&range.read_lines(18));
}

#[test]
fn shuts_down_cleanly_after_a_watch() {
    let store = Store::start(&[]);
    let mut watcher = watch(&store, "/ --prefix --progress-notify");
    // Keep writing until the watch reports an event, which shows that it is established.
    let deadline = Instant::now() + TIMEOUT;
    let (sender, receiver) = std::sync::mpsc::channel();
    let reader = std::thread::spawn(move || {
        let _ = sender.send(watcher.read_lines(3));
    });
    loop {
        store.run("put /seen x");
        if let Ok(lines) = receiver.recv_timeout(Duration::from_millis(100)) {
            assert_eq!(lines, "PUT\n/seen\nx\n");
            break;
        }
        assert!(Instant::now() < deadline, "the watch received no events");
    }
    reader.join().expect("join the reader");
    store.stop();
}

/// A progress notification must follow all events up to its revision. That revision also covers
/// writes that the watch doesn't match.
#[test]
fn progress_comes_after_the_events() {
    let store = Store::start(&[]);
    let mut command = store.etcdctl();
    command.args(["watch", "-i"]);
    let (mut input, mut output) = BackgroundProcess::interactive(command);
    // Watch from the first write, so that it doesn't matter when the watch is established.
    input.write_all(b"watch /b --rev=2\n").expect("write");
    store.run("put /b first");
    assert_eq!(output.read_lines(3), "PUT\n/b\nfirst\n");
    for round in 0..20 {
        store.run(&format!("put /b {round}"));
        store.run("put /other x");
        input.write_all(b"progress\n").expect("write");
        let newest = 4 + 2 * round;
        let expected = format!("PUT\n/b\n{round}\nprogress notify: {newest}\n");
        assert_eq!(output.read_lines(4), expected);
    }
}

#[test]
fn idle_watch_gets_progress_notifications() {
    let store = Store::start(&["--watch-progress-notify-interval=50ms"]);
    store.run("put /other 1");
    let mut quiet = watch(&store, "/quiet --progress-notify");
    assert_eq!(quiet.read_lines(1), "progress notify: 2\n");
    store.run("put /other 2");
    let mut line = quiet.read_lines(1);
    while line == "progress notify: 2\n" {
        line = quiet.read_lines(1);
    }
    assert_eq!(line, "progress notify: 3\n");
}
