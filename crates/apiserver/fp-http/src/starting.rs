//! Handles requests while the server is still loading its store. Health checks get an immediate
//! response, and all other requests wait.

use std::sync::Arc;
use std::time::Duration;

use fp_net::{Listener, Peer, ServerHandle, Tls};
use fp_object::status::Status;
use http::header::ACCEPT;
use http::{HeaderValue, Request, Response};
use tokio::sync::SetOnce;

use crate::body::{Body, RequestBody};
use crate::health::Health;
use crate::server::Server;
use crate::{negotiate, response};

/// How long a request waits for the server to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Holds back requests until the server has started.
#[derive(Clone, Default)]
pub struct StartupGate(Arc<SetOnce<Arc<Server>>>);

impl StartupGate {
    /// Lets requests through to the server. Called once.
    pub fn finish(&self, server: Arc<Server>) {
        let _ = self.0.set(server);
    }

    /// Starts serving connections. This is not generic, so the pipeline is compiled in this crate,
    /// which the `quick` profile optimizes.
    pub fn serve(&self, listener: Listener, tls: Arc<Tls>, streams_max: u32) -> ServerHandle {
        let gate = self.clone();
        fp_net::serve(listener, tls, streams_max, move |request, peer| {
            gate.clone().handle(request, peer)
        })
    }

    async fn handle(self, request: Request<impl RequestBody>, peer: Arc<Peer>) -> Response<Body> {
        loop {
            if let Some(server) = self.0.get() {
                return server.clone().handle(request, peer).await;
            }
            let accept = request.headers().get(ACCEPT);
            if let Some(response) = self.wait(request.uri().path(), accept).await {
                return response;
            }
        }
    }

    /// Waits for the server to start and returns `None`. Returns a response instead for a health
    /// check or after a timeout.
    async fn wait(&self, path: &str, accept: Option<&HeaderValue>) -> Option<Response<Body>> {
        if path.starts_with("/readyz") {
            return Some(response::text(500, "the server is reading its store\n"));
        }
        if Health::serves(path) {
            return Some(response::text(200, "ok"));
        }
        tokio::time::timeout(STARTUP_TIMEOUT, self.0.wait()).await.err().map(|_| {
            let status = Status::unavailable("the server is still reading its store");
            response::from_status(&status, negotiate::error_format(accept))
        })
    }
}
