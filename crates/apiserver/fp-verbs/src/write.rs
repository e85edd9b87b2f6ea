//! The verbs that change objects: create, update, patch, apply and delete.

pub(crate) mod apply;
pub(crate) mod crd;
pub(crate) mod create;
pub mod delete;
pub(crate) mod fields;
pub(crate) mod metadata;
pub(crate) mod namespace;
pub(crate) mod patch;
pub(crate) mod replicas;
pub(crate) mod retry;
pub(crate) mod steps;
pub(crate) mod update;
