//! The control protocol: one JSON request a line, one JSON answer a line, over a Unix socket.
//!
//! A request is `{"version": 1, "op": ..., ...}`; an answer `{"version": 1, "status": {...}}`, the
//! state after the request, or `{"version": 1, "error": {"code": ..., "message": ...}}`.
//! `docs/guide/front.md` has the fields.

mod client;
pub(crate) mod server;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::slots::{Kind, Refused, SlotName};

pub use client::{Client, ClientError};

/// The version of requests and answers.
pub const VERSION: u64 = 1;

/// What a controller asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub enum Request {
    /// Nothing is changed.
    Status {},
    /// A slot is added or replaced. Of the live one, new connections go to the new address.
    Set(SlotFacts),
    /// New connections go to a slot. The slot file says so before they do.
    Flip { slot: SlotName },
    /// A slot is where a way leads when the live one dies or is given up.
    Standby { slot: SlotName },
    /// No way leads back to a slot; its open connections may stay until the deadline, if there is
    /// one, and are reset then.
    Drain {
        slot: SlotName,
        #[serde(rename = "deadlineSeconds", default, skip_serializing_if = "Option::is_none")]
        deadline_secs: Option<u32>,
    },
    /// Closes each connection of a slot that is not live, at its next pause between requests.
    Close { slot: SlotName },
    /// The caller is a front and gets the sockets.
    Take {},
}

/// A slot as a controller names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotFacts {
    pub slot: SlotName,
    pub address: SocketAddr,
    pub kind: Kind,
    #[serde(default)]
    pub binary: String,
    #[serde(default)]
    pub store: String,
    #[serde(rename = "invocationID", default, skip_serializing_if = "Option::is_none")]
    pub invocation_id: Option<String>,
}

/// What a front says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The public address.
    pub listen: SocketAddr,
    /// The slot of new connections.
    pub live: Option<SlotName>,
    pub standby: Option<SlotName>,
    /// Whether the standby becomes live by itself when the live slot refuses.
    #[serde(default)]
    pub fail_over: bool,
    /// Changes of the slot table since it was made.
    pub generation: u64,
    pub uptime_seconds: u64,
    pub connections: Connections,
    pub slots: BTreeMap<SlotName, SlotStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Connections {
    pub open: u32,
    /// Above it new connections wait in the kernel's queue.
    pub limit: u32,
    /// What was asked for; more than `limit` where file descriptors do not suffice.
    pub wanted: u32,
    pub file_descriptors: u64,
    /// Since the front started.
    pub accepted: u64,
    /// Accepted, but reset because no slot took them.
    pub refused: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SlotStatus {
    pub address: SocketAddr,
    pub kind: Kind,
    pub binary: String,
    pub store: String,
    #[serde(rename = "invocationID")]
    pub invocation_id: Option<String>,
    /// Connections that this front carries to the slot.
    pub open: u32,
    pub draining: bool,
    /// Until open connections are reset.
    pub deadline_seconds: Option<u64>,
}

/// The line that answers a request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    pub version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Fault>,
}

/// Why a request has not been done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Fault {
    pub code: Code,
    pub message: String,
}

/// The kind of a [`Fault`], for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Code {
    /// The line is no request, or too long.
    Malformed,
    /// The request is of another version of the protocol.
    Version,
    /// There is no such slot.
    UnknownSlot,
    /// The slot is live.
    SlotIsLive,
    /// A name, a fact, or the number of slots.
    Invalid,
    /// The slot file could not be written; nothing has changed for connections.
    SlotFile,
    /// The front is ending.
    Ending,
}

impl Fault {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<Refused> for Fault {
    fn from(refused: Refused) -> Self {
        let code = match refused {
            Refused::Unknown { .. } => Code::UnknownSlot,
            Refused::Live { .. } => Code::SlotIsLive,
            _ => Code::Invalid,
        };
        Self::new(code, refused.to_string())
    }
}

impl Answer {
    fn of(outcome: Result<Status, Fault>) -> Self {
        let (status, error) = match outcome {
            Ok(status) => (Some(status), None),
            Err(fault) => (None, Some(fault)),
        };
        Self { version: VERSION, status, error }
    }

    fn line(&self) -> Vec<u8> {
        let mut line = serde_json::to_vec(self).expect("an answer is JSON");
        line.push(b'\n');
        line
    }
}

/// The request of a line.
fn parse(line: &[u8]) -> Result<Request, Fault> {
    let malformed = |e: serde_json::Error| Fault::new(Code::Malformed, e.to_string());
    let mut value: Value = serde_json::from_slice(line).map_err(malformed)?;
    let version = value.as_object_mut().and_then(|fields| fields.remove("version"));
    match version.as_ref().and_then(Value::as_u64) {
        Some(VERSION) => serde_json::from_value(value).map_err(malformed),
        Some(other) => {
            let message = format!("this front speaks version {VERSION}, not {other}");
            Err(Fault::new(Code::Version, message))
        }
        None => Err(Fault::new(Code::Malformed, "a request is an object with a version")),
    }
}

/// The line of a request.
fn line(request: &Request) -> Vec<u8> {
    let mut value = serde_json::to_value(request).expect("a request is JSON");
    value["version"] = VERSION.into();
    format!("{value}\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn requests_are_lines() {
        let lines = [
            r#"{"version": 1, "op": "status"}"#,
            r#"{"version": 1, "op": "flip", "slot": "b"}"#,
            r#"{"version": 1, "op": "standby", "slot": "b"}"#,
            r#"{"version": 1, "op": "drain", "slot": "a", "deadlineSeconds": 30}"#,
            r#"{"version": 1, "op": "drain", "slot": "a"}"#,
            r#"{"version": 1, "op": "set", "slot": "a", "address": "127.0.0.1:1", "kind": "kcp"}"#,
            r#"{"version": 1, "op": "take"}"#,
            r#"{"version": 1, "op": "flip"}"#,
            r#"{"version": 1, "op": "flip", "slot": "B!"}"#,
            r#"{"version": 1, "op": "flip", "slot": "b", "force": true}"#,
            r#"{"version": 1, "op": "drain", "slot": "a", "deadlineSeconds": -1}"#,
            r#"{"version": 1, "op": "stop"}"#,
            r#"{"version": 2, "op": "status"}"#,
            r#"{"op": "status"}"#,
            "[]",
            "status",
            "",
        ];
        let mut out = String::new();
        for given in lines {
            match parse(given.as_bytes()) {
                Ok(request) => {
                    assert_eq!(parse(&super::line(&request)), Ok(request.clone()));
                    out += &format!("{request:?}\n");
                }
                Err(fault) => out += &format!("{:?}: {fault}\n", fault.code),
            }
        }
        expect![[r#"
            Status
            Flip { slot: SlotName("b") }
            Standby { slot: SlotName("b") }
            Drain { slot: SlotName("a"), deadline_secs: Some(30) }
            Drain { slot: SlotName("a"), deadline_secs: None }
            Set(SlotFacts { slot: SlotName("a"), address: 127.0.0.1:1, kind: Kcp, binary: "", store: "", invocation_id: None })
            Take
            Malformed: missing field `slot`
            Malformed: a slot's name has 1 to 63 lower-case letters, digits and inner hyphens, not "B!"
            Malformed: unknown field `force`, expected `slot`
            Malformed: invalid value: integer `-1`, expected u32
            Malformed: unknown variant `stop`, expected one of `status`, `set`, `flip`, `standby`, `drain`, `close`, `take`
            Version: this front speaks version 1, not 2
            Malformed: a request is an object with a version
            Malformed: a request is an object with a version
            Malformed: expected value at line 1 column 1
            Malformed: EOF while parsing a value at line 1 column 0
        "#]].assert_eq(&out);
    }
}
