//! A stand-in for a Service: a TCP proxy that takes turns among the ready pods.
//!
//! As with kube-proxy, it notices a terminating pod late, never retries a refused connection, and
//! leaves established connections alone.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use super::pod::Pod;

/// How long a pod still receives new connections after SIGTERM.
const PROPAGATION_DELAY: Duration = Duration::from_secs(1);

pub struct Service {
    pub port: u16,
    endpoints: Arc<Mutex<Vec<Endpoint>>>,
}

struct Endpoint {
    port: u16,
    is_ready: bool,
    terminating_since: Option<Instant>,
}

impl Service {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("listen");
        let port = listener.local_addr().expect("an address").port();
        let endpoints = Arc::default();
        let shared = Arc::downgrade(&endpoints);
        std::thread::spawn(move || accept(&listener, &shared));
        Self { port, endpoints }
    }

    /// Adds a ready pod, and keeps running its readiness probe.
    pub fn add(&self, pod: &Pod) {
        let mut endpoints = self.endpoints.lock().expect("lock");
        let index = endpoints.len();
        endpoints.push(Endpoint { port: pod.port, is_ready: true, terminating_since: None });
        let (probe, shared) = (pod.probe("readinessProbe"), Arc::downgrade(&self.endpoints));
        std::thread::spawn(move || {
            let mut n_failures = 0;
            while let Some(endpoints) = shared.upgrade() {
                n_failures = if probe.passes() { 0 } else { n_failures + 1 };
                endpoints.lock().expect("lock")[index].is_ready =
                    n_failures < probe.failure_threshold;
                drop(endpoints);
                std::thread::sleep(probe.period);
            }
        });
    }

    /// Deletes a pod: the kubelet sends SIGTERM while the endpoint is still being removed.
    pub fn terminate(&self, pod: &Pod) {
        let mut endpoints = self.endpoints.lock().expect("lock");
        let endpoint = endpoints.iter_mut().find(|endpoint| endpoint.port == pod.port);
        endpoint.expect("an endpoint").terminating_since = Some(Instant::now());
        pod.send_sigterm();
    }
}

impl Endpoint {
    fn receives_connections(&self) -> bool {
        self.is_ready && self.terminating_since.is_none_or(|at| at.elapsed() < PROPAGATION_DELAY)
    }
}

fn accept(listener: &TcpListener, endpoints: &Weak<Mutex<Vec<Endpoint>>>) {
    for (n, client) in listener.incoming().flatten().enumerate() {
        let Some(endpoints) = endpoints.upgrade() else { return };
        let ports: Vec<u16> = (endpoints.lock().expect("lock").iter())
            .filter(|endpoint| endpoint.receives_connections())
            .map(|endpoint| endpoint.port)
            .collect();
        let port = ports.get(n % ports.len().max(1));
        if let Some(Ok(server)) = port.map(|port| TcpStream::connect(("127.0.0.1", *port))) {
            let (client, server) = (Arc::new(client), Arc::new(server));
            forward(client.clone(), server.clone());
            forward(server, client);
        }
    }
}

fn forward(from: Arc<TcpStream>, to: Arc<TcpStream>) {
    to.set_nodelay(true).expect("set TCP_NODELAY");
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut &*from, &mut &*to);
        let _ = to.shutdown(Shutdown::Write);
    });
}
