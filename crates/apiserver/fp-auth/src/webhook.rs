//! The operator's authentication and authorization webhooks.
//!
//! Both post a review and read its status. Answers are cached, identical reviews share one call,
//! and no review takes longer than [`TIMEOUT`].

mod access;
mod token;

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, register_int_counter_vec};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tracing::warn;

pub use self::access::AccessWebhook;
pub use self::token::TokenWebhook;
use crate::cache::Cache;

/// The time limit for a review, including the wait for a free connection and the retries.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];
const CALLS_MAX: usize = 512;
const CACHE_BYTES_MAX: usize = 8 << 20;
const ANSWER_OVERHEAD_BYTES: usize = 256;
const LOG_INTERVAL: Duration = Duration::from_secs(1);

static CALLS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Reviews sent to the authentication and authorization webhooks.";
    register_int_counter_vec!("ferroplane_auth_webhook_reviews_total", help, &["kind", "result"])
        .expect("a valid metric")
});

/// Posts JSON, and returns the code of the response, and its body unless it is cut off or too long.
pub type Post =
    Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<(u16, Option<Bytes>), String>> + Send + Sync>;

/// A client for a webhook that answers with a status of type `S`.
struct Reviewer<S> {
    post: Post,
    api_version: String,
    kind: &'static str,
    calls: Semaphore,
    /// Each status and its expiry, by the hash of its review.
    answers: Cache<[u8; 32], (Arc<S>, Instant)>,
    last_logged: Mutex<Option<Instant>>,
}

/// The webhook gave no usable answer. The reason has been logged.
struct Unanswered;

impl<S: DeserializeOwned> Reviewer<S> {
    fn new(post: Post, api_version: String, kind: &'static str) -> Self {
        Self {
            post,
            api_version,
            kind,
            calls: Semaphore::new(CALLS_MAX),
            answers: Cache::new(CACHE_BYTES_MAX),
            last_logged: Mutex::default(),
        }
    }

    /// Returns the status for a review. `ttl` decides how long it is cached.
    async fn review(
        &self,
        spec: Value,
        ttl: impl FnOnce(&S) -> Duration,
    ) -> Result<Arc<S>, Unanswered> {
        let body =
            json!({"apiVersion": self.api_version, "kind": self.kind, "metadata": {}, "spec": spec})
                .to_string();
        let key = Sha256::digest(&body).into();
        if let Some((status, _)) = self.answers.get(&key, |(_, expiry)| Instant::now() < *expiry) {
            return Ok(status);
        }
        let load = async {
            let (status, bytes) = self.call(body.into()).await?;
            CALLS.with_label_values(&[self.kind, "success"]).inc();
            let expiry = Instant::now() + ttl(&status);
            Ok(((Arc::new(status), expiry), ANSWER_OVERHEAD_BYTES + bytes))
        };
        let answer = tokio::time::timeout(TIMEOUT, self.answers.get_or_load(&key, load)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}")));
        answer.map(|(status, _)| status).map_err(|reason| self.report(&reason))
    }

    /// Calls the webhook, and retries errors that may be temporary. Also returns the answer's size.
    async fn call(&self, body: Bytes) -> Result<(S, usize), String> {
        #[derive(serde::Deserialize)]
        struct Review<S> {
            status: S,
        }
        let _permit = self.calls.acquire().await;
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let reason = match (self.post)(body.clone()).await {
                Ok((200..300, None)) => "the answer is cut off or too long".into(),
                Ok((200..300, Some(body))) => {
                    // The parser's message can quote the body, which can contain a token.
                    let review: Review<S> = serde_json::from_slice(&body)
                        .map_err(|_| format!("the answer is not a {} with a status", self.kind))?;
                    return Ok((review.status, body.len()));
                }
                Ok((code @ (429 | 500..), _)) => format!("the webhook answered with {code}"),
                Ok((code, _)) => return Err(format!("the webhook answered with {code}")),
                Err(reason) => reason,
            };
            tokio::time::sleep(delays.next().ok_or(reason)?).await;
        }
    }

    fn report(&self, reason: &str) -> Unanswered {
        CALLS.with_label_values(&[self.kind, "error"]).inc();
        let mut last_logged = self.last_logged.lock();
        if last_logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *last_logged = Some(Instant::now());
            warn!(kind = self.kind, reason, "webhook review failed");
        }
        Unanswered
    }
}
