//! What the verbs return. HTTP encodes it.

use std::sync::Arc;

use fp_object::Object;
use fp_schema::ResourceInfo;

use crate::read::list::List;
use crate::view::{View, WatchEvent};

pub enum Response {
    /// One object, with the code to answer (200, 201, 202).
    Object {
        code: u16,
        view: View,
    },
    /// An object that is not stored, such as a Scale or a review. Its body names its kind.
    Plain {
        code: u16,
        object: Object,
        proto: Option<&'static fp_object::proto::Message>,
    },
    List(List),
    Watch(WatchAnswer),
    /// A `Status` of success: what a delete answers.
    Success {
        code: u16,
        status: Object,
    },
}

/// A watch in progress: HTTP pulls events and encodes them.
pub struct WatchAnswer {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub events: Box<dyn WatchEvents>,
}

/// A watch after selectors and version: pulled by the HTTP layer until `None`.
#[async_trait::async_trait]
pub trait WatchEvents: Send {
    async fn next(&mut self) -> Option<Vec<WatchEvent>>;

    /// The bookmark that ends a watch early, when the server leaves: how far the caller has come.
    /// `None` when the watch wants none, or its initial objects are not complete.
    fn bookmark(&mut self) -> Option<WatchEvent>;
}
