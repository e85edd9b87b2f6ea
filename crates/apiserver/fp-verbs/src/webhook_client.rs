//! The interface for calling webhooks. The binary supplies the transport.

use std::sync::Arc;

use bytes::Bytes;
use fp_schema::resource::Webhook;
use futures_util::future::BoxFuture;

/// Posts JSON to a user-configured webhook and returns its response or an error message.
pub type WebhookClient = Arc<
    dyn Fn(Arc<Webhook>, Bytes) -> BoxFuture<'static, Result<WebhookResponse, String>>
        + Send
        + Sync,
>;

pub struct WebhookResponse {
    pub code: u16,
    pub body: Bytes,
}
