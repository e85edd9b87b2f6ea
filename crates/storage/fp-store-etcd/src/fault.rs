//! How a call ended that did not end well, and what that says about a write.

use fp_store::Error;

/// The codes of gRPC that are looked at, by number.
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
pub(crate) enum Fault {
    /// Surely not sent: no server could be spoken to. `for_good`: the next attempt would end the
    /// same way (a certificate that is not trusted).
    #[error("{what}")]
    Unreachable { what: String, for_good: bool },
    /// Sent, and the answer did not come.
    #[error("{0}")]
    Lost(String),
    /// The server's own answer.
    #[error("{message}")]
    Refused { code: u32, message: String },
}

impl Fault {
    pub(crate) fn is(&self, wanted: u32, text: &str) -> bool {
        matches!(self, Self::Refused { code, message } if *code == wanted && message.contains(text))
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.is(code::OUT_OF_RANGE, "compacted")
    }

    pub(crate) fn is_future(&self) -> bool {
        self.is(code::OUT_OF_RANGE, "future revision")
    }

    pub(crate) fn is_lease_gone(&self) -> bool {
        self.is(code::NOT_FOUND, "lease not found")
    }

    pub(crate) fn is_no_space(&self) -> bool {
        self.is(code::RESOURCE_EXHAUSTED, "space exceeded")
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.is(code::INVALID_ARGUMENT, "too large")
            || self.is(code::RESOURCE_EXHAUSTED, "larger than max")
    }

    /// Of a read before a write: the write was not sent.
    pub(crate) fn unsent(self) -> Self {
        Self::Unreachable { for_good: !self.passes(), what: self.to_string() }
    }

    /// Another server, or the same one a little later, may answer.
    pub(crate) fn passes(&self) -> bool {
        match self {
            Self::Unreachable { for_good, .. } => !for_good,
            Self::Lost(_) => true,
            Self::Refused { code, .. } => *code == code::UNAVAILABLE,
        }
    }

    /// The error of a read.
    pub(crate) fn of_read(self) -> Error {
        Error::Unavailable { what: format!("etcd: {self}"), source: Some(Box::new(self)) }
    }

    /// The error of a write: unknown, unless it surely was not made.
    pub(crate) fn of_write(self) -> Error {
        let is_unknown = match &self {
            Self::Unreachable { .. } => false,
            Self::Lost(_) => true,
            Self::Refused { code, message } => match *code {
                code::CANCELLED
                | code::UNKNOWN
                | code::DEADLINE_EXCEEDED
                | code::INTERNAL
                | code::UNAVAILABLE => true,
                // The queue is measured before anything is proposed. The write that fills the
                // quota, however, is made and refused all the same (`quotaApplierV3`).
                code::RESOURCE_EXHAUSTED => !message.contains("too many requests"),
                _ => false,
            },
        };
        match self {
            fault if is_unknown => Error::Unknown(Some(Box::new(fault))),
            fault => fault.of_read(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_unknown_unless_surely_not_made() {
        let refused = |code, message: &str| Fault::Refused { code, message: message.into() };
        let cases = [
            (Fault::Unreachable { what: "refused".into(), for_good: false }, false),
            (Fault::Lost("reset".into()), true),
            (refused(code::UNAVAILABLE, "etcdserver: request timed out"), true),
            (refused(code::UNAVAILABLE, "etcdserver: leader changed"), true),
            (refused(code::DEADLINE_EXCEEDED, "context deadline exceeded"), true),
            (refused(code::UNKNOWN, "what"), true),
            (refused(code::RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"), true),
            (refused(code::RESOURCE_EXHAUSTED, "etcdserver: too many requests"), false),
            (refused(code::PERMISSION_DENIED, "etcdserver: permission denied"), false),
            (refused(code::INVALID_ARGUMENT, "etcdserver: request is too large"), false),
        ];
        for (fault, unknown) in cases {
            let error = fault.clone().of_write();
            assert_eq!(matches!(error, Error::Unknown(_)), unknown, "{fault:?} is {error:?}");
            assert!(!matches!(fault.of_read(), Error::Unknown(_)));
        }
    }
}
