//! A `ferroplane store` in this process: the gRPC endpoint over a store, on a free port of
//! 127.0.0.1.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use fp_etcd::{Config, Endpoint};
use fp_net::{BindOptions, Listener, Serving};
use fp_store::Store;

/// As much as a message may have, less what is around the largest value.
const REQUEST_BYTES_MAX: usize = 2_000_000;
const STREAMS_MAX: u32 = 1000;

/// Every connection ends with it.
pub struct Served {
    pub url: String,
    _serving: Serving,
}

impl Served {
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
        Self { url, _serving: fp_net::serve_clear(listener, STREAMS_MAX, handler) }
    }
}
