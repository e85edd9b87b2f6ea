//! Tests for the limits of users, tenants and the server.

use std::pin::pin;

use super::steps::{LONG_STEP, cpu_time};
use super::*;

fn user(name: &str) -> User {
    User::new(name, &[])
}

#[tokio::test(start_paused = true)]
async fn limits_memory_per_user() {
    let memory = Arc::<MemoryLimiter>::default();
    let reservation_for = |name: &str| memory.new_reservation(&user(name));
    let (first, second, small, other) = (
        reservation_for("alice"),
        reservation_for("alice"),
        reservation_for("alice"),
        reservation_for("bob"),
    );
    first.reserve(USER_BYTES).await.expect("no other reservations");
    assert_eq!(
        second
            .reserve(UNCOUNTED_BYTES + UNIT_BYTES)
            .await
            .expect_err("the user's limit is reached")
            .code,
        429
    );
    small.reserve(UNCOUNTED_BYTES).await.expect("small allocations are not counted");
    other.reserve(USER_BYTES).await.expect("each user has a separate limit");
    drop(first);
    second.reserve(10 * USER_BYTES).await.expect("an oversized request is capped at the limit");
}

#[tokio::test(start_paused = true)]
async fn response_holds_reservation_until_sent() {
    let memory = Arc::<MemoryLimiter>::default();
    let reservation = memory.new_reservation(&user("alice"));
    reservation.reserve(1 << 20).await.expect("memory is available");
    // Reserving the same amount again has no effect.
    reservation.reserve(1 << 20).await.expect("memory is available");
    let body = reservation.hold_until_sent(Bytes::from_static(b"body"));
    let in_use = || (TOTAL_BYTES / UNIT_BYTES - memory.global.available_permits()) * UNIT_BYTES;
    assert_eq!((&*body, in_use()), (&b"body"[..], 1 << 20));
    drop(body);
    assert_eq!(in_use(), 0);
}

#[tokio::test(start_paused = true)]
async fn limits_response_permits_per_user() {
    let memory = Arc::<MemoryLimiter>::default();
    let (alice, bob) = (user("alice"), user("bob"));
    let mut open = Vec::new();
    for _ in 0..USER_RESPONSE_PERMITS {
        open.push(memory.admit(&alice).await.expect("a permit is available"));
    }
    assert_eq!(memory.admit(&alice).await.err().expect("all permits are taken").code, 429);
    memory.admit(&bob).await.expect("each user has separate permits");
    let response =
        open.pop().expect("the list is not empty").hold_until_sent(Bytes::from_static(b"ok"));
    assert_eq!(
        memory.admit(&alice).await.err().expect("the response still holds its permit").code,
        429
    );
    drop(response);
    memory.admit(&alice).await.expect("the permit has been released");
}

/// Runs a step that blocks until another task has run on the single worker thread.
async fn assert_step_does_not_block_runtime(reservation: MemoryReservation) {
    let (started_tx, started_rx) = tokio::sync::oneshot::channel();
    let (other, wait) = std::sync::mpsc::channel();
    let step = tokio::spawn(async move {
        let work = async move {
            started_tx.send(()).expect("the receiver is alive");
            wait.recv_timeout(Duration::from_secs(10))
        };
        reservation.run_steps(pin!(work)).await
    });
    started_rx.await.expect("the step begins");
    tokio::spawn(async move { other.send(()) });
    step.await.expect("no panic").expect("the other task runs meanwhile");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn long_step_does_not_delay_other_tasks() {
    let memory = Arc::<MemoryLimiter>::default();
    let large = memory.new_reservation(&User::new("alice", &[]));
    large.reserve(LONG_WORK_BYTES).await.expect("memory is available");
    assert_step_does_not_block_runtime(large).await;

    let small = memory.new_reservation(&User::new("bob", &[]));
    // The first slow step only enables measurement. A later step has to confirm the CPU usage.
    for _ in 0..1000 {
        if small.expects_long_step() {
            break;
        }
        let busy = async {
            let end = cpu_time() + 2 * LONG_STEP;
            while cpu_time() < end {}
        };
        small.run_steps(pin!(busy)).await;
    }
    assert_step_does_not_block_runtime(small).await;
}

#[tokio::test(start_paused = true)]
async fn tenant_cannot_exhaust_the_server_through_many_workspaces() {
    let memory = Arc::new(MemoryLimiter::new(|cluster| Some(format!("root:acme:{cluster}"))));
    let reservation_in = |n: usize| {
        let mut user = user("ann");
        effective::confine(&mut user, &ClusterName::parse(&format!("team{n}")).unwrap());
        memory.new_reservation(&user)
    };
    let (all, mut n_granted) = (Vec::from_iter((0..8).map(reservation_in)), 0);
    for reservation in &all {
        n_granted += usize::from(reservation.reserve(USER_BYTES).await.is_ok());
    }
    assert_eq!(n_granted, TENANT_BYTES / USER_BYTES);
    memory.new_reservation(&user("bob")).reserve(USER_BYTES).await.expect("memory for others");
}
