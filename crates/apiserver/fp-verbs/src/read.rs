//! The verbs that read objects: get, list and watch.

pub(crate) mod get;
pub(crate) mod lens;
pub mod list;
pub(crate) mod select;
pub(crate) mod token;
pub(crate) mod watch;
