//! The webhook backend: posts each batch as an `EventList`.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::sink::Backend;

/// The maximum number of attempts, as in Kubernetes' `DefaultRetryBackoffWithInitialDelay`.
const ATTEMPTS: i32 = 5;
const BACKOFF_FACTOR: f64 = 1.5;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Posts JSON and returns the response code.
pub type PostFn = Box<dyn Fn(Bytes) -> BoxFuture<'static, io::Result<u16>> + Send>;

pub struct Webhook {
    pub post: PostFn,
    pub initial_backoff: Duration,
}

#[async_trait]
impl Backend for Webhook {
    async fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let mut list =
            br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#
                .to_vec();
        list.extend(lines.trim_ascii_end().iter().map(|&b| if b == b'\n' { b',' } else { b }));
        list.extend(b"]}");
        let list = Bytes::from(list);
        let mut n_failed = 0;
        loop {
            let posted = tokio::time::timeout(TIMEOUT, (self.post)(list.clone())).await;
            let (error, is_temporary) = match posted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(200..300) => return Ok(()),
                // Split the batch, so that one tenant's large events do not cause the others to be
                // lost.
                Ok(413) if let Some((first, second)) = split_in_half(lines) => {
                    return self.write(first).await.and(self.write(second).await);
                }
                Ok(code) => (
                    io::Error::other(format!("the webhook returned {code}")),
                    matches!(code, 429 | 500..),
                ),
                Err(error) => (error, true),
            };
            let backoff = self.initial_backoff.mul_f64(BACKOFF_FACTOR.powi(n_failed));
            n_failed += 1;
            if !is_temporary || n_failed == ATTEMPTS {
                return Err(error);
            }
            tracing::warn!(%error, ?backoff, "retrying the audit webhook");
            tokio::time::sleep(backoff).await;
        }
    }
}

/// Splits two or more lines near the middle.
fn split_in_half(lines: &[u8]) -> Option<(&[u8], &[u8])> {
    let ends = (1..lines.len()).filter(|&at| lines[at - 1] == b'\n');
    ends.min_by_key(|at| at.abs_diff(lines.len() / 2)).map(|at| lines.split_at(at))
}
