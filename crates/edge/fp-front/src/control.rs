//! The control protocol: newline-delimited JSON requests and responses over a Unix socket.
//!
//! A request is `{"version": 1, "op": ..., ...}`. The response is either `{"version": 1, "status":
//! {...}}` with the state after the request, or `{"version": 1, "error": {"code": ..., "message":
//! ...}}`. `docs/guide/front.md` describes the fields.

mod client;
pub(crate) mod server;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::slots::{ServerKind, SlotError, SlotName};

pub use client::{Client, ClientError};

/// The protocol version.
pub const VERSION: u64 = 1;

/// A request from a control client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub enum Request {
    /// Returns the status without changing anything.
    Status {},
    /// Adds or replaces a slot. If the slot is live, new connections go to its new address.
    Set(SlotSpec),
    /// Makes a slot live. The slot file is updated before new connections go to the slot.
    Flip { slot: SlotName },
    /// Makes a slot the standby, which takes over after a failover or a rollback.
    Standby { slot: SlotName },
    /// Stops using a slot as the standby. If a deadline is given, the slot's remaining connections
    /// are reset when it expires.
    Drain {
        slot: SlotName,
        #[serde(rename = "deadlineSeconds", default, skip_serializing_if = "Option::is_none")]
        deadline_secs: Option<u32>,
    },
    /// Closes each connection of a slot that is not live, at its next pause between requests.
    Close { slot: SlotName },
    /// Hands the sockets over to the caller, which must be a new front.
    Take {},
}

/// The description of a slot in a `set` request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotSpec {
    pub slot: SlotName,
    pub address: SocketAddr,
    pub kind: ServerKind,
    #[serde(default)]
    pub binary: String,
    #[serde(default)]
    pub store: String,
    #[serde(rename = "invocationID", default, skip_serializing_if = "Option::is_none")]
    pub invocation_id: Option<String>,
}

/// The current state of a front.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FrontStatus {
    /// The public address.
    pub listen: SocketAddr,
    /// The slot that receives new connections.
    pub live: Option<SlotName>,
    pub standby: Option<SlotName>,
    /// Whether the standby automatically becomes live when the live slot refuses a connection.
    #[serde(default)]
    pub fail_over: bool,
    /// The number of changes to the slot table since it was created.
    pub generation: u64,
    pub uptime_seconds: u64,
    pub connections: ConnectionStats,
    pub slots: BTreeMap<SlotName, SlotStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionStats {
    pub open: u32,
    /// The effective connection limit. Further connections wait in the kernel's accept queue.
    pub limit: u32,
    /// The configured limit. It exceeds `limit` if there are not enough file descriptors.
    pub wanted: u32,
    pub file_descriptors: u64,
    /// The number of connections accepted since the front started.
    pub accepted: u64,
    /// The number of connections that were accepted but then reset because no slot was reachable.
    pub refused: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SlotStatus {
    pub address: SocketAddr,
    pub kind: ServerKind,
    pub binary: String,
    pub store: String,
    #[serde(rename = "invocationID")]
    pub invocation_id: Option<String>,
    /// The number of connections that this front is forwarding to the slot.
    pub open: u32,
    pub draining: bool,
    /// The time left until open connections are reset.
    pub deadline_seconds: Option<u64>,
}

/// The response to a request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Response {
    pub version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<FrontStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ControlError>,
}

/// The error in a response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ControlError {
    pub code: ErrorCode,
    pub message: String,
}

/// The machine-readable category of a [`ControlError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorCode {
    /// The line is not a valid request, or is too long.
    Malformed,
    /// The request uses a different protocol version.
    Version,
    /// There is no such slot.
    UnknownSlot,
    /// The slot is live.
    SlotIsLive,
    /// The slot's name or one of its fields is invalid, or there are too many slots.
    Invalid,
    /// The slot file could not be written. Routing is unchanged.
    SlotFile,
    /// The front is shutting down.
    Ending,
}

impl ControlError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<SlotError> for ControlError {
    fn from(error: SlotError) -> Self {
        let code = match error {
            SlotError::Unknown { .. } => ErrorCode::UnknownSlot,
            SlotError::Live { .. } => ErrorCode::SlotIsLive,
            _ => ErrorCode::Invalid,
        };
        Self::new(code, error.to_string())
    }
}

impl Response {
    fn from_result(outcome: Result<FrontStatus, ControlError>) -> Self {
        let (status, error) = match outcome {
            Ok(status) => (Some(status), None),
            Err(failure) => (None, Some(failure)),
        };
        Self { version: VERSION, status, error }
    }

    fn to_line(&self) -> Vec<u8> {
        let mut line = serde_json::to_vec(self).expect("a response serializes to JSON");
        line.push(b'\n');
        line
    }
}

/// Parses a request line.
fn parse_request(line: &[u8]) -> Result<Request, ControlError> {
    let malformed = |e: serde_json::Error| ControlError::new(ErrorCode::Malformed, e.to_string());
    let mut value: Value = serde_json::from_slice(line).map_err(malformed)?;
    let version = value.as_object_mut().and_then(|fields| fields.remove("version"));
    match version.as_ref().and_then(Value::as_u64) {
        Some(VERSION) => serde_json::from_value(value).map_err(malformed),
        Some(other) => {
            let message = format!(
                "unsupported protocol version {other}; this front supports version {VERSION}"
            );
            Err(ControlError::new(ErrorCode::Version, message))
        }
        None => Err(ControlError::new(
            ErrorCode::Malformed,
            "a request must be an object with a version",
        )),
    }
}

/// Encodes a request as a line.
fn encode_request(request: &Request) -> Vec<u8> {
    let mut value = serde_json::to_value(request).expect("a request serializes to JSON");
    value["version"] = VERSION.into();
    format!("{value}\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn parses_request_lines() {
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
        for input in lines {
            match parse_request(input.as_bytes()) {
                Ok(request) => {
                    assert_eq!(
                        parse_request(&super::encode_request(&request)),
                        Ok(request.clone())
                    );
                    out += &format!("{request:?}\n");
                }
                Err(failure) => out += &format!("{:?}: {failure}\n", failure.code),
            }
        }
        expect![[r#"
            Status
            Flip { slot: SlotName("b") }
            Standby { slot: SlotName("b") }
            Drain { slot: SlotName("a"), deadline_secs: Some(30) }
            Drain { slot: SlotName("a"), deadline_secs: None }
            Set(SlotSpec { slot: SlotName("a"), address: 127.0.0.1:1, kind: Kcp, binary: "", store: "", invocation_id: None })
            Take
            Malformed: missing field `slot`
            Malformed: a slot name must be 1 to 63 lowercase letters, digits or inner hyphens, got "B!"
            Malformed: unknown field `force`, expected `slot`
            Malformed: invalid value: integer `-1`, expected u32
            Malformed: unknown variant `stop`, expected one of `status`, `set`, `flip`, `standby`, `drain`, `close`, `take`
            Version: unsupported protocol version 2; this front supports version 1
            Malformed: a request must be an object with a version
            Malformed: a request must be an object with a version
            Malformed: expected value at line 1 column 1
            Malformed: EOF while parsing a value at line 1 column 0
        "#]].assert_eq(&out);
    }
}
