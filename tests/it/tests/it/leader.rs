//! Tests leader election between two servers on one PostgreSQL database. Only the leader's
//! controllers may write, and the follower must take over when the leader stops, crashes or hangs.
//!
//! To attribute writes, each server connects with its own `application_name`, which a trigger
//! records for every row.

mod sqlite;

use std::path::Path;
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};
use test_servers::postgres::Cluster;

const WORKSPACES: &str = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
const LEASES: &str =
    "/clusters/system:admin/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
const LEASE_KEYS: &str = "/registry/coordination.k8s.io/leases/";
/// A lease that outlasts any test, so a takeover proves that it was released.
const LONG_LEASE: [&str; 1] = ["--leader-election-lease-duration=3600s"];
const SHORT_LEASE: [&str; 3] = [
    "--leader-election-lease-duration=2s",
    "--leader-election-renew-deadline=1s",
    "--leader-election-retry-period=200ms",
];

/// Two servers, of which `a` is the initial leader.
struct Pair {
    a: Server,
    b: Server,
    cluster: Cluster,
    _dir: tempfile::TempDir,
}

impl Pair {
    fn start(flags: &[&str]) -> Self {
        let cluster = Cluster::start(&[]);
        let dir = tempfile::tempdir().expect("create a directory");
        let a = start(&cluster, dir.path(), "a", flags);
        sql(
            &cluster,
            "CREATE TABLE written (id bigint, name text, app text);
             CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
               INSERT INTO written VALUES (NEW.id, NEW.name, current_setting('application_name'));
               RETURN NEW; END $$;
             CREATE TRIGGER note AFTER INSERT ON kine FOR EACH ROW EXECUTE FUNCTION note();",
        );
        let b = start(&cluster, dir.path(), "b", flags);
        Self { a, b, cluster, _dir: dir }
    }

    /// Returns the keys other than Leases that `app` wrote between the revision `after` and the
    /// next time it became leader.
    fn keys_written_by(&self, app: &str, after: i64) -> Vec<String> {
        let query = format!(
            "SELECT name FROM written WHERE app = '{app}' AND id > {after} AND name NOT LIKE '{LEASE_KEYS}%'
               AND id < COALESCE((SELECT min(id) FROM written WHERE app = '{app}' AND id > {after}
                 AND name LIKE '{LEASE_KEYS}%-epoch'), 9223372036854775807) ORDER BY id"
        );
        sql(&self.cluster, &query).lines().map(str::to_owned).collect()
    }

    /// Returns the leader and the follower, based on which server last wrote the epoch Lease.
    fn leader_and_follower(&self) -> [(&Server, &'static str); 2] {
        let query = format!(
            "SELECT app FROM written WHERE name LIKE '{LEASE_KEYS}%-epoch' ORDER BY id DESC LIMIT 1"
        );
        let (a, b) = ((&self.a, "a"), (&self.b, "b"));
        if sql(&self.cluster, &query).trim() == "b" { [b, a] } else { [a, b] }
    }
}

fn start(cluster: &Cluster, dir: &Path, name: &str, flags: &[&str]) -> Server {
    let store = format!("--etcd-servers={}?application_name={name}", cluster.url("kine"));
    let flags = [&[&*store, "--enable-leader-election", "-v=4"], flags].concat();
    Server::start_in(&dir.join(name), &flags).expect("start the server")
}

/// Runs a statement with psql and returns its output.
fn sql(cluster: &Cluster, statement: &str) -> String {
    cluster.run("psql", &[&cluster.url("kine"), "-v", "ON_ERROR_STOP=1", "-qAtc", statement]);
    std::fs::read_to_string(cluster.dir().join("psql.out")).expect("read psql's output")
}

fn lease(server: &Server, name: &str) -> Value {
    server.shard_admin("GET", &format!("{LEASES}/{name}"), &Value::Null).json()
}

/// Creates a workspace without waiting for it to become ready.
fn request_workspace(server: &Server, name: &str) {
    let workspace = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": name},
        "spec": {"type": {"name": "universal", "path": "root"}},
    });
    let created = server.admin("POST", WORKSPACES, &workspace);
    assert_eq!(created.code, 201, "{}", created.text());
}

fn await_ready(server: &Server, name: &str) {
    server.wait_until("the workspace is Ready", || {
        let found = server.admin("GET", &format!("{WORKSPACES}/{name}"), &Value::Null).json();
        (found["status"]["phase"] == "Ready").then_some(())
    });
}

/// Like [`await_ready`], but polls every two milliseconds for precise timing.
fn await_ready_precisely(server: &Server, name: &str) {
    let started = Instant::now();
    loop {
        let found = server.admin("GET", &format!("{WORKSPACES}/{name}"), &Value::Null).json();
        if found["status"]["phase"] == "Ready" {
            return;
        }
        assert!(started.elapsed() < Duration::from_secs(60), "{name} is not Ready: {found}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn rounds(default: usize) -> usize {
    let value = std::env::var("LEADER_ROUNDS").ok();
    value.map_or(default, |n| n.parse().expect("LEADER_ROUNDS is a number"))
}

#[test]
fn only_the_leader_reconciles_and_hands_over_on_shutdown() {
    let mut pair = Pair::start(&LONG_LEASE);
    let (initial_lease, epoch) =
        (lease(&pair.b, "kcp-controllers"), lease(&pair.b, "kcp-controllers-epoch"));
    let holder = initial_lease["spec"]["holderIdentity"].as_str().expect("a holder");
    assert!(holder.contains('_'), "{holder}");
    assert_eq!(initial_lease["spec"]["leaseDurationSeconds"], 3600);
    assert_eq!(epoch["spec"]["holderIdentity"], initial_lease["spec"]["holderIdentity"]);
    // The follower must not write anything during startup.
    assert_eq!(pair.keys_written_by("b", 0), [""; 0]);
    for n in 0..5 {
        request_workspace(&pair.b, &format!("w{n}"));
    }
    for n in 0..5 {
        await_ready(&pair.b, &format!("w{n}"));
    }
    // The follower only wrote the five Workspaces. The leader did the work of making them ready.
    let by_b = pair.keys_written_by("b", 0);
    assert_eq!(by_b.len(), 5, "{by_b:?}");
    assert!(by_b.iter().all(|key| key.contains("/workspaces/")), "{by_b:?}");

    assert_takeover_after_stop(&mut pair.a, &pair.b, &initial_lease);
    assert!(pair.a.log().contains("released the lease"), "{}", pair.a.log());

    // The last server also releases the lease, so a restarted one can acquire it immediately.
    assert_eq!(pair.b.stop().0, Some(0));
    let restarted = start(&pair.cluster, pair._dir.path(), "a", &LONG_LEASE);
    restarted.create_workspace("third");
    assert_eq!(lease(&restarted, "kcp-controllers")["spec"]["leaseTransitions"], 2);
}

/// Measures how long a new workspace takes to become ready while the leader shuts down.
/// `LEADER_ROUNDS` sets the number of handovers.
#[test]
fn workspace_latency_during_leader_handover() {
    const MEASURE_DURATION: Duration = Duration::from_millis(150);
    const CREATE_INTERVAL: Duration = Duration::from_millis(30);
    let Pair { mut a, mut b, cluster, _dir } = Pair::start(&LONG_LEASE);
    let mut gaps = Vec::new();
    for round in 0..rounds(3) {
        let gap = std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!(a.stop().0, Some(0)));
            let started = Instant::now();
            let mut longest = Duration::ZERO;
            for n in 0.. {
                let (name, created_at) = (format!("s{round}-{n}"), Instant::now());
                request_workspace(&b, &name);
                await_ready_precisely(&b, &name);
                longest = longest.max(created_at.elapsed());
                std::thread::sleep(CREATE_INTERVAL);
                if started.elapsed() > MEASURE_DURATION {
                    break;
                }
            }
            longest
        });
        gaps.push(gap);
        let name = if round % 2 == 0 { "a" } else { "b" };
        let next = start(&cluster, _dir.path(), name, &LONG_LEASE);
        a = std::mem::replace(&mut b, next);
    }
    gaps.sort_unstable();
    let percentile = |percent: usize| gaps[(gaps.len() - 1) * percent / 100];
    let (n, p50, p99) = (gaps.len(), percentile(50), percentile(99));
    println!("{n} leaders stopped: a workspace waits p50 {p50:?}, p99 {p99:?}");
}

/// With this retry period, SIGTERM nearly always arrives during a renewal.
#[test]
fn a_leader_that_is_stopped_during_a_renewal_releases_the_lease() {
    let mut pair = Pair::start(&[LONG_LEASE[0], "--leader-election-retry-period=1ms"]);
    let initial_lease = lease(&pair.b, "kcp-controllers");
    assert_takeover_after_stop(&mut pair.a, &pair.b, &initial_lease);
    assert_eq!(pair.b.stop().0, Some(0));
    assert!(pair.b.log().contains("released the lease"), "{}", pair.b.log());
}

#[test]
fn follower_takes_over_after_a_crash() {
    let mut pair = Pair::start(&SHORT_LEASE);
    assert_takeover_after_crash(&mut pair.a, &pair.b);
}

/// Stops the leader and asserts that the follower takes over its lease and its work.
fn assert_takeover_after_stop(leader: &mut Server, follower: &Server, initial_lease: &Value) {
    request_workspace(follower, "before");
    let started = Instant::now();
    assert_eq!(leader.stop().0, Some(0));
    request_workspace(follower, "after");
    await_ready(follower, "before");
    await_ready(follower, "after");
    println!("the follower took over {:?} after SIGTERM", started.elapsed());
    let new_lease = lease(follower, "kcp-controllers");
    assert_ne!(new_lease["spec"]["holderIdentity"], initial_lease["spec"]["holderIdentity"]);
    assert_eq!(new_lease["spec"]["leaseTransitions"], 1);
}

fn assert_takeover_after_crash(leader: &mut Server, follower: &Server) {
    follower.create_workspace("one");
    leader.kill();
    let started = Instant::now();
    request_workspace(follower, "two");
    await_ready(follower, "two");
    println!("the follower took over {:?} after SIGKILL", started.elapsed());
    assert_eq!(lease(follower, "kcp-controllers")["spec"]["leaseTransitions"], 1);
}

/// Pauses a busy leader until the follower has taken over. Then pauses the new leader, so that the
/// work is still pending, and resumes the old one. The store must reject all of the old leader's
/// writes.
#[test]
fn a_leader_that_was_paused_past_its_lease_writes_nothing() {
    let n_rounds = rounds(4);
    let pair = Pair::start(&SHORT_LEASE);
    let mut n_rejected = 0;
    for round in 0..n_rounds {
        let [(leader, app), (follower, _)] = pair.leader_and_follower();
        let epoch = || {
            let epoch = lease(follower, "kcp-controllers-epoch");
            epoch["metadata"]["resourceVersion"].as_str().and_then(|e| e.parse::<i64>().ok())
        };
        let (before, n_lost) = (epoch(), count_in_log(leader, "\"stopped leading\""));
        let names: Vec<_> = (0..12).map(|n| format!("r{round}-{n}")).collect();
        std::thread::scope(|scope| {
            for name in &names {
                scope.spawn(|| request_workspace(follower, name));
            }
        });
        leader.pause();
        let n_before = count_in_log(leader, "this server is no longer the leader");
        let epoch = follower
            .wait_until("the follower takes over", || epoch().filter(|e| Some(*e) != before));
        follower.pause();
        leader.resume();
        leader.wait_until("the old leader steps down", || {
            (count_in_log(leader, "\"stopped leading\"") > n_lost).then_some(())
        });
        follower.resume();
        names.iter().for_each(|name| await_ready(follower, name));
        assert_eq!(pair.keys_written_by(app, epoch), [""; 0], "round {round}");
        n_rejected += count_in_log(leader, "this server is no longer the leader") - n_before;
    }
    println!("{n_rounds} rounds, {n_rejected} writes rejected, none stale");
}

/// Counts the occurrences of `text` in the server's log.
fn count_in_log(server: &Server, text: &str) -> usize {
    server.log().matches(text).count()
}
