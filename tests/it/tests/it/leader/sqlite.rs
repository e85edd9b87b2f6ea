//! Tests leader election between two servers that share a SQLite file.
//!
//! SQLite doesn't record which process wrote a row. The tests therefore pause one server and
//! attribute all new rows to the other.

use std::path::PathBuf;
use std::time::Duration;

use rusqlite::Connection;

use super::*;

/// The servers count as idle after this long without a write.
const QUIET_PERIOD: Duration = Duration::from_millis(700);
/// If a takeover takes longer than this, the paused leader must be holding the write lock.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(8);

struct SqlitePair {
    a: Server,
    b: Server,
    file: PathBuf,
    _dir: tempfile::TempDir,
}

impl SqlitePair {
    fn start(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("create a directory");
        let file = dir.path().join("state.db");
        let [a, b] = ["a", "b"].map(|name| serve(&file, &dir.path().join(name), flags));
        Self { a, b, file, _dir: dir }
    }

    /// Returns the revision and key of each row written after a revision, in order.
    fn rows_after(&self, after: i64) -> Vec<(i64, String)> {
        let conn = Connection::open(&self.file).expect("open the file");
        conn.busy_timeout(it::TIMEOUT).expect("set the timeout");
        let mut rows =
            conn.prepare("SELECT id, name FROM kine WHERE id > ?1 ORDER BY id").expect("prepare");
        let found = rows.query_map([after], |row| Ok((row.get(0)?, row.get(1)?)));
        found.expect("query").collect::<Result<_, _>>().expect("rows")
    }

    fn head(&self) -> i64 {
        self.rows_after(0).last().map_or(0, |(id, _)| *id)
    }

    /// Returns the keys other than Leases that were written between the revision `after` and the
    /// next leader change.
    fn keys_until_next_epoch(&self, after: i64) -> Vec<String> {
        let epoch = |name: &str| name.starts_with(LEASE_KEYS) && name.ends_with("-epoch");
        let names = self.rows_after(after).into_iter().map(|(_, name)| name);
        let before = names.take_while(|name| !epoch(name));
        before.filter(|name| !name.starts_with(LEASE_KEYS)).collect()
    }

    fn await_quiet(&self) {
        self.b.wait_until("nothing is written any more", || {
            let head = self.head();
            std::thread::sleep(QUIET_PERIOD);
            self.keys_until_next_epoch(head).is_empty().then_some(())
        });
    }

    fn leader_and_follower(&self) -> [&Server; 2] {
        let is_leader = |server: &Server| {
            count_in_log(server, "\"started leading\"")
                > count_in_log(server, "\"stopped leading\"")
        };
        self.a.wait_until("exactly one server is the leader", || {
            match (is_leader(&self.a), is_leader(&self.b)) {
                (true, false) => Some([&self.a, &self.b]),
                (false, true) => Some([&self.b, &self.a]),
                _ => None,
            }
        })
    }
}

fn serve(file: &Path, root: &Path, flags: &[&str]) -> Server {
    let store = format!("--etcd-servers=sqlite://{}", file.display());
    let flags = [&[&*store, "--enable-leader-election", "-v=4"], flags].concat();
    Server::start_in(root, &flags).expect("start the server")
}

#[test]
fn only_the_leader_reconciles_and_hands_over_on_shutdown() {
    let mut pair = SqlitePair::start(&LONG_LEASE);
    let first = lease(&pair.b, "kcp-controllers");
    let epoch = lease(&pair.b, "kcp-controllers-epoch");
    assert_eq!(epoch["spec"]["holderIdentity"], first["spec"]["holderIdentity"]);
    pair.await_quiet();

    // While the leader is paused, the follower serves requests but doesn't run controllers.
    pair.a.pause();
    let before = pair.head();
    request_workspace(&pair.b, "quiet");
    std::thread::sleep(QUIET_PERIOD);
    let by_b = pair.keys_until_next_epoch(before);
    assert!(matches!(&by_b[..], [key] if key.ends_with("/root/quiet")), "{by_b:?}");
    pair.a.resume();
    await_ready(&pair.b, "quiet");

    assert_takeover_after_stop(&mut pair.a, &pair.b, &first);
}

#[test]
fn follower_takes_over_after_a_crash() {
    let mut pair = SqlitePair::start(&SHORT_LEASE);
    assert_takeover_after_crash(&mut pair.a, &pair.b);
}

/// Like the PostgreSQL test, except that a paused process keeps SQLite's write lock. If the leader
/// is paused while it holds the lock, the follower cannot take over and the round is skipped. The
/// next round then pauses it a little later, so that slow machines don't hit this every time.
#[test]
fn a_leader_that_was_paused_past_its_lease_writes_nothing() {
    const GOOD_ROUNDS: usize = 2;
    const ROUNDS_MAX: usize = 12;
    const DELAY_STEP: Duration = Duration::from_millis(40);
    let pair = SqlitePair::start(&SHORT_LEASE);
    let (mut n_rejected, mut n_skipped, mut n_good) = (0, 0, 0);
    let mut delay = Duration::ZERO;
    for round in 0..ROUNDS_MAX {
        if n_good == GOOD_ROUNDS {
            break;
        }
        let [leader, follower] = pair.leader_and_follower();
        let n_led = count_in_log(follower, "\"started leading\"");
        let n_lost = count_in_log(leader, "\"stopped leading\"");
        let names: Vec<_> = (0..12).map(|n| format!("r{round}-{n}")).collect();
        std::thread::scope(|scope| {
            for name in &names {
                scope.spawn(|| request_workspace(follower, name));
            }
        });
        std::thread::sleep(delay);
        leader.pause();
        let n_before = count_in_log(leader, "this server is no longer the leader");
        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        while count_in_log(follower, "\"started leading\"") == n_led && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(20));
        }
        if count_in_log(follower, "\"started leading\"") == n_led {
            n_skipped += 1;
            delay += DELAY_STEP;
            leader.resume();
            names.iter().for_each(|name| await_ready(follower, name));
            continue;
        }
        follower.pause();
        // Give the new leader's in-flight write time to land before reading the head.
        std::thread::sleep(Duration::from_millis(100));
        let before = pair.head();
        leader.resume();
        leader.wait_until("the old leader steps down", || {
            (count_in_log(leader, "\"stopped leading\"") > n_lost).then_some(())
        });
        assert_eq!(pair.keys_until_next_epoch(before), [""; 0], "round {round}");
        follower.resume();
        names.iter().for_each(|name| await_ready(follower, name));
        n_rejected += count_in_log(leader, "this server is no longer the leader") - n_before;
        n_good += 1;
    }
    println!("{n_good} rounds, {n_skipped} skipped, {n_rejected} writes rejected, none stale");
    assert_eq!(n_good, GOOD_ROUNDS);
}
