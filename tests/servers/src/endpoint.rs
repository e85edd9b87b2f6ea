//! An in-process `ferroplane store` that serves the gRPC endpoint on a free loopback port.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use fp_etcd::{Config, Endpoint};
use fp_net::{BindOptions, Listener, ServerHandle};
use fp_store::Store;

/// Just below the message limit, and enough for the largest value plus overhead.
const REQUEST_BYTES_MAX: usize = 2_000_000;
const STREAMS_MAX: u32 = 1000;

/// A running endpoint. Dropping it closes all connections.
pub struct TestEndpoint {
    pub url: String,
    _serving: ServerHandle,
}

impl TestEndpoint {
    pub fn start(store: Arc<dyn Store>) -> Self {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = Listener::bind(any, BindOptions::default()).expect("a free port");
        let url = format!("http://{}", listener.addr());
        let endpoint = Endpoint::new(Config {
            store,
            version: "3.6.11".into(),
            request_bytes_max: REQUEST_BYTES_MAX,
            progress_interval: Duration::from_secs(5),
            scheme: "http",
            needs_client_cert: false,
        });
        let handler = move |request, peer| endpoint.clone().handle(request, peer);
        Self { url, _serving: fp_net::serve_plaintext(listener, STREAMS_MAX, handler) }
    }
}
