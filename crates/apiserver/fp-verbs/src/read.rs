//! The verbs that read objects: get, list and watch.

pub(crate) mod continue_token;
pub(crate) mod get;
pub mod list;
pub(crate) mod projection;
pub(crate) mod select;
pub(crate) mod watch;
