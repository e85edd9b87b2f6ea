//! The results of the verbs, which the HTTP layer encodes.

use std::sync::Arc;

use fp_object::Object;
use fp_schema::ResourceInfo;

use crate::read::list::List;
use crate::view::{ObjectView, WatchEvent};

pub enum Response {
    /// A single object and its status code (200, 201 or 202).
    Object {
        code: u16,
        view: ObjectView,
    },
    /// An object that is not stored, such as a Scale or a review. It includes its own kind.
    Plain {
        code: u16,
        object: Object,
        proto: Option<&'static fp_object::proto::Message>,
    },
    List(List),
    Watch(WatchResponse),
    /// A successful `Status`, as returned by a delete.
    Success {
        code: u16,
        status: Object,
    },
}

/// A running watch. The HTTP layer pulls its events and encodes them.
pub struct WatchResponse {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub events: Box<dyn WatchEvents>,
}

/// A stream of filtered and converted watch events. It ends when `next` returns `None`.
#[async_trait::async_trait]
pub trait WatchEvents: Send {
    async fn next(&mut self) -> Option<Vec<WatchEvent>>;

    /// Returns a bookmark for the events delivered so far, to be sent when shutdown closes the
    /// watch. Returns `None` if bookmarks were not requested or the initial objects are incomplete.
    fn bookmark(&mut self) -> Option<WatchEvent>;
}
