//! Measures how long a single replica is down when its pod is replaced, without the kubelet's part.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::json;

use super::Release;
use super::pod::Pod;

const N_RESTARTS: usize = 5;
const N_WRITERS: usize = 16;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

#[test]
#[ignore = "a measurement: run it with `make chart-downtime`"]
fn measure() {
    let release = Release::render("default", &[]);
    let (port, claim) = (test_servers::free_port(), tempfile::tempdir().expect("a directory"));
    let start = || Pod::spawn(&release, port, Some(claim.path())).ready();
    let url =
        format!("https://127.0.0.1:{port}/clusters/root/api/v1/namespaces/default/configmaps");
    let bearer = format!("Bearer {}", release.credential("shard-admin-token"));
    let mut pod = start();
    let mut n_stored = 0;
    for n_objects in [N_WRITERS, 10_000, 100_000] {
        create(&url, &bearer, n_stored, n_objects);
        n_stored = n_objects;
        for has_watch in [false, true] {
            let gaps = [(); N_RESTARTS].map(|()| {
                let watch = format!("{url}?watch=1&fieldSelector=metadata.name=none");
                let watch = it::agent().get(watch).header("Authorization", &bearer);
                let watch = has_watch.then(|| watch.call().expect("start a watch"));
                std::thread::scope(|scope| {
                    if let Some(mut watch) = watch {
                        scope.spawn(move || watch.body_mut().read_to_vec());
                    }
                    let (running, stopped) = mpsc::channel();
                    let (url, bearer) = (format!("{url}/o0"), &bearer);
                    let probe = scope.spawn(move || longest_gap(&url, bearer, &stopped));
                    pod.send_sigterm();
                    pod.wait_for_clean_exit();
                    pod = start();
                    std::thread::sleep(PROBE_INTERVAL * 20);
                    drop(running);
                    probe.join().expect("join the thread").as_millis()
                })
            });
            println!("{n_objects} objects, open watch: {has_watch}: down for {gaps:?} ms");
        }
    }
}

/// Creates ConfigMaps of 1 KiB with the numbers `from..to`.
fn create(url: &str, bearer: &str, from: usize, to: usize) {
    let write = |first: usize| {
        let agent = it::agent();
        for n in (first..to).step_by(N_WRITERS) {
            let body =
                json!({"metadata": {"name": format!("o{n}")}, "data": {"a": "x".repeat(1024)}});
            let response = agent.post(url).header("Authorization", bearer).send_json(body);
            let mut response = response.expect("a response");
            let text = response.body_mut().read_to_string().expect("a body");
            assert_eq!(response.status(), 201, "{text}");
        }
    };
    std::thread::scope(|scope| {
        for first in from..from + N_WRITERS {
            scope.spawn(move || write(first));
        }
    });
}

/// Reads an object repeatedly, and returns the longest time between two successes.
fn longest_gap(url: &str, bearer: &str, stop: &mpsc::Receiver<()>) -> Duration {
    let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
    while stop.recv_timeout(PROBE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let response = it::agent().get(url).header("Authorization", bearer).call();
        if response.is_ok_and(|response| response.status() == 200) {
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
    }
    longest.max(last.elapsed())
}
