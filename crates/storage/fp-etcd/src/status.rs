//! gRPC statuses with etcd's exact codes and messages (`api/v3rpc/rpctypes`), because clients match
//! on them.

use std::borrow::Cow;
use std::error::Error as _;

use fp_store::Error;

/// A gRPC status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    InvalidArgument = 3,
    NotFound = 5,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Unavailable = 14,
    Unauthenticated = 16,
}

/// The status of a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrpcStatus {
    pub code: Code,
    pub message: Cow<'static, str>,
}

const fn static_status(code: Code, message: &'static str) -> GrpcStatus {
    GrpcStatus { code, message: Cow::Borrowed(message) }
}

use Code::{InvalidArgument, NotFound, OutOfRange, Unavailable};

pub const EMPTY_KEY: GrpcStatus = static_status(InvalidArgument, "etcdserver: key is not provided");
pub const KEY_NOT_FOUND: GrpcStatus = static_status(InvalidArgument, "etcdserver: key not found");
pub const VALUE_PROVIDED: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: value is provided");
pub const LEASE_PROVIDED: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: lease is provided");
pub const TOO_MANY_OPS: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: too many operations in txn request");
pub const DUPLICATE_KEY: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: duplicate key given in txn request");
pub const SORT_OPTION: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: invalid sort option");
pub const TOO_LARGE: GrpcStatus =
    static_status(InvalidArgument, "etcdserver: request is too large");
pub const COMPACTED: GrpcStatus =
    static_status(OutOfRange, "etcdserver: mvcc: required revision has been compacted");
pub const FUTURE: GrpcStatus =
    static_status(OutOfRange, "etcdserver: mvcc: required revision is a future revision");
pub const NO_SPACE: GrpcStatus =
    static_status(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
pub const LEASE_NOT_FOUND: GrpcStatus =
    static_status(NotFound, "etcdserver: requested lease not found");
pub const LEASE_EXISTS: GrpcStatus =
    static_status(Code::FailedPrecondition, "etcdserver: lease already exists");
pub const LEASE_TTL_TOO_LARGE: GrpcStatus =
    static_status(OutOfRange, "etcdserver: too large lease TTL");
pub const TOO_MANY_REQUESTS: GrpcStatus =
    static_status(Code::ResourceExhausted, "etcdserver: too many requests");
pub const STOPPED: GrpcStatus = static_status(Unavailable, "etcdserver: server stopped");
/// etcd clients take this message to mean that the outcome of a write is unknown.
pub const TIMEOUT: GrpcStatus = static_status(Unavailable, "etcdserver: request timed out");

impl GrpcStatus {
    pub fn unimplemented(feature: &str) -> Self {
        let message = format!("{feature} is not served by ferroplane store");
        Self { code: Code::Unimplemented, message: message.into() }
    }

    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self { code: InvalidArgument, message: message.into() }
    }
}

impl From<Error> for GrpcStatus {
    fn from(error: Error) -> Self {
        match error {
            Error::Compacted { .. } => COMPACTED,
            Error::Future { .. } => FUTURE,
            Error::TooLarge { .. } => TOO_LARGE,
            Error::Key(_) => Self::invalid(format!("etcdserver: {error}")),
            Error::Unknown(_) => {
                tracing::warn!(%error, source = error.source().map(|e| e.to_string()), "write has an unknown outcome");
                TIMEOUT
            }
            Error::Unavailable { reason: ref what, .. } if what.contains("no space") => NO_SPACE,
            Error::Unavailable { .. } => {
                tracing::debug!(%error, source = error.source().map(|e| e.to_string()), "store request failed");
                Self { code: Unavailable, message: format!("etcdserver: {error}").into() }
            }
        }
    }
}
