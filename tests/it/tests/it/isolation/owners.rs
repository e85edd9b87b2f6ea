//! Tests the cost of objects with many owner references.

use std::time::Duration;

use serde_json::{Value, json};

use super::{CONFIG_MAPS, Fixture, JSON, MERGE};

fn owners(n_owners: usize) -> Value {
    let owner = |i| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": format!("o{i}"), "uid": format!("u{i}")});
    (0..n_owners).map(owner).collect()
}

/// Regression test: the garbage collector's work was quadratic in the number of owners.
#[test]
fn many_owners_have_bounded_cost() {
    let fixture = Fixture::start();
    let url = format!("root:alice/{CONFIG_MAPS}");
    let with_owners = |name: &str, n_owners| json!({"metadata": {"name": name, "ownerReferences": owners(n_owners)}});
    let (rejected, cost) = fixture
        .server
        .measure(|| fixture.send("alice", "POST", &url, JSON, &with_owners("many", 20_000)));
    let message = "metadata.ownerReferences: Too many: 20000: must have at most 1000 items";
    assert_eq!(rejected.code, 422, "{}", rejected.text());
    assert!(rejected.error_summary().contains(message), "{}", rejected.error_summary());
    cost.assert_within_slack("20,000 owners", 100, 200);

    // Include one owner that exists, so that the object isn't collected.
    let keeper = json!({"metadata": {"name": "keeper"}});
    let keeper = fixture.send("alice", "POST", &url, JSON, &keeper).json();
    let mut many = with_owners("most", 999);
    let keeper = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "keeper", "uid": keeper["metadata"]["uid"]});
    many["metadata"]["ownerReferences"].as_array_mut().expect("a list").push(keeper.clone());
    let wait_for_cleanup = || {
        fixture.server.wait_until("the dangling owner references are removed", || {
            let object = fixture.stored(&format!("{url}/most"));
            (object["metadata"]["ownerReferences"] == json!([keeper])).then_some(())
        });
    };
    let ((), cost) = fixture.server.measure(|| {
        let created = fixture.send("alice", "POST", &url, JSON, &many);
        assert_eq!(created.code, 201, "{}", created.error_summary());
        wait_for_cleanup();
        for _ in 0..2 {
            let patch =
                json!({"metadata": {"ownerReferences": many["metadata"]["ownerReferences"]}});
            let patched = fixture.send("alice", "PATCH", &format!("{url}/most"), MERGE, &patch);
            assert_eq!(patched.code, 200, "{}", patched.error_summary());
            wait_for_cleanup();
        }
        std::thread::sleep(Duration::from_millis(200));
    });
    cost.assert_within_slack("1,000 owners, written three times", 100, 50);
    fixture.assert_unharmed("many owners");
}

/// Regression test: the error repeated the whole list of owners for each controller.
#[test]
fn many_controllers_produce_a_single_error() {
    let fixture = Fixture::start();
    let mut all = owners(1000);
    for owner in all.as_array_mut().expect("a list") {
        owner["controller"] = true.into();
    }
    let object = json!({"metadata": {"name": "led", "ownerReferences": all}});
    let url = format!("root:alice/{CONFIG_MAPS}");
    let rejected = fixture.send("alice", "POST", &url, JSON, &object);
    assert_eq!(rejected.code, 422);
    assert!(rejected.body.len() < 1 << 20, "{} bytes", rejected.body.len());
}

/// As in Kubernetes, these objects remain until their finalizers are removed or their workspace is
/// deleted. They must not keep the garbage collector busy.
#[test]
fn ownership_cycle_is_cheap() {
    const N_OBJECTS: usize = 60;
    let fixture = Fixture::start();
    let url = format!("root:alice/{CONFIG_MAPS}");
    let uids: Vec<Value> = (0..N_OBJECTS)
        .map(|i| {
            let object =
                json!({"metadata": {"name": format!("c{i}"), "labels": {"circle": "yes"}}});
            fixture.send("alice", "POST", &url, JSON, &object).json()["metadata"]["uid"].clone()
        })
        .collect();
    let owner = |(i, uid): (usize, &Value)| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": format!("c{i}"), "uid": uid, "blockOwnerDeletion": true});
    let all: Vec<Value> = uids.iter().enumerate().map(owner).collect();
    for i in 0..N_OBJECTS {
        let others: Vec<&Value> =
            all.iter().enumerate().filter(|(j, _)| *j != i).map(|(_, owner)| owner).collect();
        let patch = json!({"metadata": {"ownerReferences": others}});
        let patched = fixture.send("alice", "PATCH", &format!("{url}/c{i}"), MERGE, &patch);
        assert_eq!(patched.code, 200, "{}", patched.text());
    }
    let ((), cost) = fixture.server.measure(|| {
        let options =
            json!({"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": "Foreground"});
        let cycle = format!("{url}?labelSelector=circle%3Dyes");
        assert_eq!(fixture.send("alice", "DELETE", &cycle, JSON, &options).code, 200);
        std::thread::sleep(Duration::from_secs(1));
    });
    cost.assert_within_slack("a cycle of 60 owners", 50, 50);
    fixture.assert_unharmed("an ownership cycle");
    let url = "root/apis/tenancy.kcp.io/v1alpha1/workspaces/alice";
    fixture.send("kcp-admin", "DELETE", url, JSON, &Value::Null);
    fixture
        .server
        .wait_until("the workspace is gone", || fixture.stored(url).is_null().then_some(()));
}
