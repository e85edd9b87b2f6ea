//! Tests for the leader election decisions.

use expect_test::{Expect, expect};

use super::*;

fn config() -> Config {
    Config {
        identity: "me".into(),
        namespace: "kube-system".into(),
        name: "kcp-controllers".into(),
        lease_duration: Duration::from_secs(8),
        renew_deadline: Duration::from_secs(5),
        retry_period: Duration::from_secs(2),
    }
}

/// Builds a Lease with timestamps in `year`, to simulate a host whose clock is wrong.
fn lease(holder: &str, seconds: u64, year: u32) -> Object {
    let time = format!("{year}-01-01T00:00:00.000000Z");
    let mut lease = new_lease(&config(), "kcp-controllers");
    let spec = json!({
        "holderIdentity": holder, "leaseDurationSeconds": seconds, "leaseTransitions": 3,
        "acquireTime": time, "renewTime": time,
    });
    lease.insert("spec".into(), spec);
    lease
}

fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

#[test]
fn candidate_actions() {
    let other = |year| Some(lease("other", 15, year));
    let cases = [
        ("no lease", None, 0.0),
        ("released", Some(lease("", 1, 2026)), 0.0),
        ("held by us after a write with an unknown outcome", Some(lease("me", 8, 2026)), 0.0),
        ("held", other(2026), 0.0),
        ("held for the holder's duration rather than ours", other(2026), 14.5),
        ("expired", other(2026), 15.0),
        ("held, holder's clock is behind", other(1999), 1.0),
        ("expired, holder's clock is ahead", other(2099), 15.0),
        ("without a duration", Some(lease("other", 0, 2026)), 0.0),
    ];
    let lines = cases.map(|(case, lease, ago)| {
        format!("{case}: {:?}\n", candidate_action(&config(), lease.as_ref(), secs(ago)))
    });
    expect![[r#"
        no lease: Acquire
        released: Acquire
        held by us after a write with an unknown outcome: Acquire
        held: Wait(15s)
        held for the holder's duration rather than ours: Wait(500ms)
        expired: Acquire
        held, holder's clock is behind: Wait(14s)
        expired, holder's clock is ahead: Acquire
        without a duration: Acquire
    "#]]
    .assert_eq(&lines.concat());
}

#[test]
fn leader_actions() {
    let own = || Some(lease("me", 8, 2026));
    let cases = [
        ("just renewed", own(), 0.0, 0.0),
        ("due", own(), 2.0, 2.0),
        ("an attempt failed", own(), 4.0, 1.0),
        ("an attempt failed, the deadline comes first", own(), 4.5, 0.5),
        ("late", own(), 5.0, 0.5),
        ("long pause without a takeover", own(), 500.0, 500.0),
        ("taken over during a pause", Some(lease("other", 8, 2026)), 500.0, 500.0),
        ("taken over", Some(lease("other", 8, 1999)), 0.0, 0.0),
        ("the holder was cleared", Some(lease("", 1, 2026)), 1.0, 1.0),
        ("the lease was deleted", None, 1.0, 1.0),
        ("the epoch was deleted", own(), 1.0, 1.0),
    ];
    let lines = cases.map(|(case, lease, renewed, tried)| {
        format!(
            "{case}: {:?}\n",
            leader_action(
                &config(),
                lease.as_ref(),
                case != "the epoch was deleted",
                secs(renewed),
                secs(tried)
            )
        )
    });
    expect![[r#"
        just renewed: Wait(2s)
        due: Renew
        an attempt failed: Wait(1s)
        an attempt failed, the deadline comes first: Wait(500ms)
        late: Lost(Late)
        long pause without a takeover: Lost(Late)
        taken over during a pause: Lost(Taken("other"))
        taken over: Lost(Taken("other"))
        the holder was cleared: Lost(Taken(""))
        the lease was deleted: Lost(Deleted)
        the epoch was deleted: Lost(Epoch)
    "#]]
    .assert_eq(&lines.concat());
}

#[test]
fn lease_contents() {
    let check = |lease: &Object, want: Expect| {
        let spec = serde_json::to_string(lease.get("spec").expect("a spec")).expect("JSON");
        want.assert_eq(&spec);
    };
    let now = "2026-06-01T00:00:00.000000Z";
    let first = acquired(&config(), None, now);
    check(
        &first,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:00.000000Z","holderIdentity":"me","leaseDurationSeconds":8,"leaseTransitions":0,"renewTime":"2026-06-01T00:00:00.000000Z"}"#
        ]],
    );
    let renewed = renewed(&first, "2026-06-01T00:00:02.000000Z");
    check(
        &renewed,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:00.000000Z","holderIdentity":"me","leaseDurationSeconds":8,"leaseTransitions":0,"renewTime":"2026-06-01T00:00:02.000000Z"}"#
        ]],
    );
    let released = released(&renewed, "2026-06-01T00:00:03.000000Z");
    check(
        &released,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:03.000000Z","holderIdentity":"","leaseDurationSeconds":1,"leaseTransitions":0,"renewTime":"2026-06-01T00:00:03.000000Z"}"#
        ]],
    );
    let again = acquired(&config(), Some(&released), "2026-06-01T00:00:04.000000Z");
    check(
        &again,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:04.000000Z","holderIdentity":"me","leaseDurationSeconds":8,"leaseTransitions":1,"renewTime":"2026-06-01T00:00:04.000000Z"}"#
        ]],
    );
    let retried = acquired(&config(), Some(&again), "2026-06-01T00:00:05.000000Z");
    check(
        &retried,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:04.000000Z","holderIdentity":"me","leaseDurationSeconds":8,"leaseTransitions":1,"renewTime":"2026-06-01T00:00:05.000000Z"}"#
        ]],
    );
    let first_epoch = epoch(&config(), None, &first);
    check(
        &first_epoch,
        expect![[
            r#"{"acquireTime":"2026-06-01T00:00:00.000000Z","holderIdentity":"me","leaseTransitions":0}"#
        ]],
    );
    // A renewal does not change the epoch, but a new term does.
    assert_eq!(epoch(&config(), Some(&first_epoch), &renewed), first_epoch);
    assert_ne!(epoch(&config(), Some(&first_epoch), &again), first_epoch);
}
