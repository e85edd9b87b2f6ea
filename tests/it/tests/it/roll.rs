//! `ferroplane roll` before a real front: clients notice nothing, whatever stops it is finished or
//! taken back, and what is asked wrongly is refused before anything is done.

mod cut_off;
mod failures;
mod kcp;
mod outage;
mod refusals;
mod rig;
mod store;
mod supervised;

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value, json};

use super::front::poll;
use rig::{Done, Rig};

/// Longer than a server of ours needs on a busy machine from the end of one leader to the next.
/// Without a hand-over it takes a whole lease, which is 8 s.
const GAP_MILLIS_MAX: u64 = 5000;

/// The seed's TestTheKcpFrontFlipsWithZeroFailedReadyzPolls and
/// TestRollKcpLeavesNoControllerGapLongerThan5s, over whole rolls and with writers.
#[test]
fn rolls_fail_no_request_and_leave_no_gap() {
    let rig = Rig::start();
    let (events, code) = rig.roll(&[&rig.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    let (done, address) = (AtomicBool::new(false), rig.address());
    let (polled, written) = std::thread::scope(|scope| {
        let polls = scope.spawn(|| poll(&address, &done));
        let writes = scope.spawn(|| rig.write("w", &done));
        let running = Done(&done);
        for _ in 0..2 {
            let (events, code) = rig.roll(&[]);
            assert_eq!(code, 0, "{events:?}");
            let lease = events.iter().find(|e| e["step"] == "lease" && e["event"] == "found");
            let after = lease.and_then(|e| e["after"].as_u64()).expect("who leads is told");
            assert!(after < GAP_MILLIS_MAX, "{after} ms");
        }
        std::thread::sleep(Duration::from_millis(200));
        drop(running);
        (polls.join().expect("no panic"), writes.join().expect("no panic"))
    });
    assert!(polled.0 > 20, "{} polls are too few to tell", polled.0);
    assert_eq!(polled.1, [""; 0], "of {} polls", polled.0);
    assert!(written.0 > 20, "{} writes are too few to tell", written.0);
    assert_eq!(written.1, [""; 0], "of {} writes", written.0);
    // Nothing that was acknowledged is lost, and no probe is left.
    let maps =
        rig.master("GET", "/clusters/root/api/v1/namespaces/default/configmaps", &Value::Null);
    let names = maps["items"].as_array().map_or(0, |items| {
        items
            .iter()
            .filter(|i| i["metadata"]["name"].as_str().is_some_and(|n| n.starts_with('w')))
            .count()
    });
    assert_eq!(names, written.0);
    assert_eq!(rig.workspaces(), [""; 0]);
}

/// The seed's TestTwoKcpSlotsOnPortZeroGetDistinctPortsAndTheShardURLIsTheFront and
/// TestTwoKcpSlotsOnOneStoreServeTheSameWorkspaces.
#[test]
fn slots_get_distinct_ports_and_every_url_is_the_fronts() {
    let rig = Rig::start();
    let (events, code) = rig.roll(&[&rig.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    rig.workspace("kept");
    // The old slot is held up at its end, so that both serve.
    rig.pause("a");
    rig.resume_later("a", Duration::from_secs(3));
    let (events, code) = rig.roll(&["--no-wait"]);
    assert_eq!(code, 0, "{events:?}");
    let status = rig.status();
    let port =
        |slot: &str| status["slots"][slot]["address"].as_str().unwrap_or_default().to_owned();
    assert!(port("a") != port("b") && !port("a").is_empty(), "{status}");
    assert_eq!(rig.workspaces(), ["kept"]);
    let shard =
        rig.master("GET", "/clusters/root/apis/core.kcp.io/v1alpha1/shards/root", &Value::Null);
    let url = json!(format!("https://{}", rig.address()));
    for field in ["baseURL", "externalURL", "virtualWorkspaceURL"] {
        assert_eq!(shard["spec"][field], url, "{field}");
    }
    let kubeconfig = std::fs::read_to_string(rig.kubeconfig("b")).expect("read");
    assert!(kubeconfig.contains(url.as_str().unwrap_or_default()), "{kubeconfig}");
    // No object names a slot's port.
    let stored = rig.stored_text();
    for slot in ["a", "b"] {
        let port = port(slot);
        let port = port.rsplit(':').next().unwrap_or_default();
        assert!(!stored.contains(&format!(":{port}")), "{slot}: {port} is stored");
    }
    // What clients hold is good for every slot.
    let read = |slot: &str, file: &str| std::fs::read(rig.root(slot).join(file)).expect("read");
    for file in ["apiserver.crt", "apiserver.key", "sa.key", ".admin-token-store"] {
        assert_eq!(read("a", file), read("b", file), "{file}");
    }
}
