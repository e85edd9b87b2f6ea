//! Calls to webhooks. The transport is wired in from above.

use std::sync::Arc;

use bytes::Bytes;
use fp_schema::resource::Webhook;
use futures_util::future::BoxFuture;

/// Posts JSON to a webhook that a user has named: the answer's code and body, or why there is none.
pub type Outbound =
    Arc<dyn Fn(Arc<Webhook>, Bytes) -> BoxFuture<'static, Result<Reply, String>> + Send + Sync>;

/// A webhook's answer.
pub struct Reply {
    pub code: u16,
    pub body: Bytes,
}
