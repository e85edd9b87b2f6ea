//! Tests `ferroplane roll` with a real front. Clients must not notice a roll, an interrupted roll
//! must be completed or rolled back, and an invalid one must be rejected before it changes
//! anything.

mod failures;
pub(super) mod fixture;
mod interrupted;
mod kcp;
mod outage;
mod preconditions;
mod store;
mod supervised;

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value, json};

use super::front::poll;
use fixture::{Fixture, StopOnDrop};

/// The longest acceptable time without a leader. It allows for a busy machine, but is shorter than
/// the 8 s lease, so it detects a missing handover.
const GAP_MILLIS_MAX: u64 = 5000;

/// Rolls twice while clients poll `/readyz` and write.
#[test]
fn rolls_without_failed_requests_or_a_controller_gap() {
    let fixture = Fixture::start();
    let (events, code) = fixture.roll(&[&fixture.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    let (done, address) = (AtomicBool::new(false), fixture.address());
    let (poll_results, write_results) = std::thread::scope(|scope| {
        let polls = scope.spawn(|| poll(&address, &done));
        let writes = scope.spawn(|| fixture.write_until("w", &done));
        let stop_clients = StopOnDrop(&done);
        for _ in 0..2 {
            let (events, code) = fixture.roll(&[]);
            assert_eq!(code, 0, "{events:?}");
            let lease = events.iter().find(|e| e["step"] == "lease" && e["event"] == "found");
            let gap_millis =
                lease.and_then(|e| e["after"].as_u64()).expect("the roll reports the new leader");
            assert!(gap_millis < GAP_MILLIS_MAX, "{gap_millis} ms");
        }
        std::thread::sleep(Duration::from_millis(200));
        drop(stop_clients);
        (polls.join().expect("join the thread"), writes.join().expect("join the thread"))
    });
    assert!(poll_results.0 > 20, "too few polls for a meaningful result: {}", poll_results.0);
    assert_eq!(poll_results.1, [""; 0], "out of {} polls", poll_results.0);
    assert!(write_results.0 > 20, "too few writes for a meaningful result: {}", write_results.0);
    assert_eq!(write_results.1, [""; 0], "out of {} writes", write_results.0);
    // All acknowledged writes are present, and the probe workspace has been cleaned up.
    let maps = fixture.shard_admin(
        "GET",
        "/clusters/root/api/v1/namespaces/default/configmaps",
        &Value::Null,
    );
    let n_stored = maps["items"].as_array().map_or(0, |items| {
        items
            .iter()
            .filter(|i| i["metadata"]["name"].as_str().is_some_and(|n| n.starts_with('w')))
            .count()
    });
    assert_eq!(n_stored, write_results.0);
    assert_eq!(fixture.workspaces(), [""; 0]);
}

#[test]
fn slots_get_distinct_ports_but_advertise_the_front_url() {
    let fixture = Fixture::start();
    let (events, code) = fixture.roll(&[&fixture.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    fixture.create_workspace("kept");
    // Delay the old slot's shutdown, so that both slots are running.
    fixture.pause("a");
    fixture.resume_later("a", Duration::from_secs(3));
    let (events, code) = fixture.roll(&["--no-wait"]);
    assert_eq!(code, 0, "{events:?}");
    let status = fixture.status();
    let address =
        |slot: &str| status["slots"][slot]["address"].as_str().unwrap_or_default().to_owned();
    assert!(address("a") != address("b") && !address("a").is_empty(), "{status}");
    assert_eq!(fixture.workspaces(), ["kept"]);
    let shard = fixture.shard_admin(
        "GET",
        "/clusters/root/apis/core.kcp.io/v1alpha1/shards/root",
        &Value::Null,
    );
    let url = json!(format!("https://{}", fixture.address()));
    for field in ["baseURL", "externalURL", "virtualWorkspaceURL"] {
        assert_eq!(shard["spec"][field], url, "{field}");
    }
    let kubeconfig = std::fs::read_to_string(fixture.kubeconfig("b")).expect("read");
    assert!(kubeconfig.contains(url.as_str().unwrap_or_default()), "{kubeconfig}");
    // No stored object may contain a slot's port.
    let stored = fixture.stored_text();
    for slot in ["a", "b"] {
        let address = address(slot);
        let address = address.rsplit(':').next().unwrap_or_default();
        assert!(!stored.contains(&format!(":{address}")), "{slot}: {address} is stored");
    }
    // The slots share keys and tokens, so client credentials work with both.
    let read = |slot: &str, file: &str| std::fs::read(fixture.root(slot).join(file)).expect("read");
    for file in ["apiserver.crt", "apiserver.key", "sa.key", ".admin-token-store"] {
        assert_eq!(read("a", file), read("b", file), "{file}");
    }
}
