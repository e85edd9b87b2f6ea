//! Classifies failed calls, in particular by whether a write may have been applied.

use fp_store::Error;

/// The gRPC status codes that this crate handles.
pub(crate) mod code {
    pub const CANCELLED: u32 = 1;
    pub const UNKNOWN: u32 = 2;
    pub const INVALID_ARGUMENT: u32 = 3;
    pub const DEADLINE_EXCEEDED: u32 = 4;
    pub const NOT_FOUND: u32 = 5;
    pub const PERMISSION_DENIED: u32 = 7;
    pub const RESOURCE_EXHAUSTED: u32 = 8;
    pub const FAILED_PRECONDITION: u32 = 9;
    pub const OUT_OF_RANGE: u32 = 11;
    pub const UNIMPLEMENTED: u32 = 12;
    pub const INTERNAL: u32 = 13;
    pub const UNAVAILABLE: u32 = 14;
    pub const UNAUTHENTICATED: u32 = 16;
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// No server was reachable, so the request was definitely not sent. `permanent` means that a
    /// retry would fail too, for example because of an untrusted certificate.
    #[error("{message}")]
    Unreachable { message: String, permanent: bool },
    /// The request was sent, but no usable response arrived.
    #[error("{0}")]
    NoResponse(String),
    /// The server responded with an error status.
    #[error("{message}")]
    Rejected { code: u32, message: String },
}

impl CallError {
    pub(crate) fn has_status(&self, expected: u32, text: &str) -> bool {
        matches!(self, Self::Rejected { code, message } if *code == expected && message.contains(text))
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.has_status(code::OUT_OF_RANGE, "compacted")
    }

    pub(crate) fn is_future(&self) -> bool {
        self.has_status(code::OUT_OF_RANGE, "future revision")
    }

    pub(crate) fn is_lease_not_found(&self) -> bool {
        self.has_status(code::NOT_FOUND, "lease not found")
    }

    pub(crate) fn is_no_space(&self) -> bool {
        self.has_status(code::RESOURCE_EXHAUSTED, "space exceeded")
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.has_status(code::INVALID_ARGUMENT, "too large")
            || self.has_status(code::RESOURCE_EXHAUSTED, "larger than max")
    }

    /// Converts the failure of a read that precedes a write, to show that the write was never sent.
    pub(crate) fn into_unsent(self) -> Self {
        Self::Unreachable { permanent: !self.is_transient(), message: self.to_string() }
    }

    /// Returns whether a retry may succeed, either later or on another server.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { permanent, .. } => !permanent,
            Self::NoResponse(_) => true,
            Self::Rejected { code, .. } => *code == code::UNAVAILABLE,
        }
    }

    /// Converts the failure of a read into a store error.
    pub(crate) fn into_read_error(self) -> Error {
        Error::Unavailable { reason: format!("etcd: {self}"), source: Some(Box::new(self)) }
    }

    /// Converts the failure of a write into a store error. The outcome is `Unknown` unless the
    /// write was definitely not applied.
    pub(crate) fn into_write_error(self) -> Error {
        let is_unknown = match &self {
            Self::Unreachable { .. } => false,
            Self::NoResponse(_) => true,
            Self::Rejected { code, message } => match *code {
                code::CANCELLED
                | code::UNKNOWN
                | code::DEADLINE_EXCEEDED
                | code::INTERNAL
                | code::UNAVAILABLE => true,
                // etcd checks for "too many requests" before it proposes a write. However, the
                // write that exceeds the quota is applied and still returns an error
                // (`quotaApplierV3`).
                code::RESOURCE_EXHAUSTED => !message.contains("too many requests"),
                _ => false,
            },
        };
        match self {
            error if is_unknown => Error::Unknown(Some(Box::new(error))),
            error => error.into_read_error(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_outcome_is_unknown_unless_definitely_not_applied() {
        let rejected = |code, message: &str| CallError::Rejected { code, message: message.into() };
        let cases = [
            (CallError::Unreachable { message: "refused".into(), permanent: false }, false),
            (CallError::NoResponse("reset".into()), true),
            (rejected(code::UNAVAILABLE, "etcdserver: request timed out"), true),
            (rejected(code::UNAVAILABLE, "etcdserver: leader changed"), true),
            (rejected(code::DEADLINE_EXCEEDED, "context deadline exceeded"), true),
            (rejected(code::UNKNOWN, "what"), true),
            (rejected(code::RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"), true),
            (rejected(code::RESOURCE_EXHAUSTED, "etcdserver: too many requests"), false),
            (rejected(code::PERMISSION_DENIED, "etcdserver: permission denied"), false),
            (rejected(code::INVALID_ARGUMENT, "etcdserver: request is too large"), false),
        ];
        for (call_error, unknown) in cases {
            let error = call_error.clone().into_write_error();
            assert_eq!(matches!(error, Error::Unknown(_)), unknown, "{call_error:?} is {error:?}");
            assert!(!matches!(call_error.into_read_error(), Error::Unknown(_)));
        }
    }
}
