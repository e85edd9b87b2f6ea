//! Handles requests while the server is still reading its store: health checks are answered at
//! once, and other requests wait.

use std::sync::Arc;
use std::time::Duration;

use fp_net::tls::Peer;
use fp_object::status::Status;
use http::header::ACCEPT;
use http::{HeaderValue, Request, Response};
use tokio::sync::SetOnce;

use crate::body::{Body, RequestBody};
use crate::health::Health;
use crate::server::Server;
use crate::{answer, negotiate};

/// How long a request waits for the server.
const WAIT: Duration = Duration::from_secs(30);

/// A server that may not have started yet.
#[derive(Clone, Default)]
pub struct Starting(Arc<SetOnce<Arc<Server>>>);

impl Starting {
    /// Lets requests through to the server. Called once.
    pub fn finish(&self, server: Arc<Server>) {
        let _ = self.0.set(server);
    }

    pub async fn handle(
        self,
        request: Request<impl RequestBody>,
        peer: Arc<Peer>,
    ) -> Response<Body> {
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

    /// Waits for the server. Returns the response to a request that is not passed on to it.
    async fn wait(&self, path: &str, accept: Option<&HeaderValue>) -> Option<Response<Body>> {
        if path.starts_with("/readyz") {
            return Some(answer::text(500, "the server is reading its store\n"));
        }
        if Health::serves(path) {
            return Some(answer::text(200, "ok"));
        }
        tokio::time::timeout(WAIT, self.0.wait()).await.err().map(|_| {
            let status = Status::unavailable("the server is still reading its store");
            answer::refuse(&status, negotiate::refusal(accept))
        })
    }
}
