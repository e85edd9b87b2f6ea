//! The Kubernetes `Status` used for all error responses, with the codes, reasons and messages that
//! client-go expects (`apimachinery/pkg/api/errors/errors.go`).

use fp_go::quote;
use serde_json::json;

use crate::field::{self, FieldError};
use crate::{Object, Value};

/// `metav1.StatusReason`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Unauthorized,
    Forbidden,
    NotFound,
    AlreadyExists,
    Conflict,
    Gone,
    Invalid,
    ServerTimeout,
    Timeout,
    TooManyRequests,
    BadRequest,
    MethodNotAllowed,
    NotAcceptable,
    RequestEntityTooLarge,
    UnsupportedMediaType,
    InternalError,
    Expired,
    ServiceUnavailable,
    /// The feature is not implemented yet (501).
    NotImplemented,
    Unknown,
}

impl Reason {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unauthorized => "Unauthorized",
            Self::Forbidden => "Forbidden",
            Self::NotFound => "NotFound",
            Self::AlreadyExists => "AlreadyExists",
            Self::Conflict => "Conflict",
            Self::Gone => "Gone",
            Self::Invalid => "Invalid",
            Self::ServerTimeout => "ServerTimeout",
            Self::Timeout => "Timeout",
            Self::TooManyRequests => "TooManyRequests",
            Self::BadRequest => "BadRequest",
            Self::MethodNotAllowed => "MethodNotAllowed",
            Self::NotAcceptable => "NotAcceptable",
            Self::RequestEntityTooLarge => "RequestEntityTooLarge",
            Self::UnsupportedMediaType => "UnsupportedMediaType",
            Self::InternalError => "InternalError",
            Self::Expired => "Expired",
            Self::ServiceUnavailable => "ServiceUnavailable",
            Self::NotImplemented => "NotImplemented",
            Self::Unknown => "",
        }
    }
}

/// One entry of `details.causes`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Cause {
    pub reason: String,
    pub message: String,
    pub field: String,
}

/// `status.details`. Empty fields are omitted from the JSON.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Details {
    pub name: String,
    pub group: String,
    /// Usually the lowercase plural resource name. For `Invalid` errors, it is the kind.
    pub kind: String,
    pub uid: String,
    pub causes: Vec<Cause>,
    pub retry_after_secs: u32,
}

/// An API error. `Display` prints its message.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{message}")]
pub struct Status {
    pub code: u16,
    pub reason: Reason,
    pub message: String,
    pub details: Option<Box<Details>>,
    /// The token with which a client can continue a paginated list after `410 Expired`, at the cost
    /// of consistency.
    pub continue_token: Option<String>,
}

/// The object that a [`Status`] refers to.
#[derive(Clone, Copy, Debug)]
pub struct StatusSubject<'a> {
    pub group: &'a str,
    pub resource: &'a str,
    pub name: &'a str,
}

impl StatusSubject<'_> {
    fn qualified_resource(&self) -> String {
        if self.group.is_empty() {
            self.resource.to_owned()
        } else {
            format!("{}.{}", self.resource, self.group)
        }
    }

    fn details(&self) -> Details {
        Details {
            name: self.name.into(),
            group: self.group.into(),
            kind: self.resource.into(),
            ..Details::default()
        }
    }
}

impl Status {
    pub fn new(code: u16, reason: Reason, message: impl Into<String>) -> Self {
        Self { code, reason, message: message.into(), details: None, continue_token: None }
    }

    pub fn with_details(mut self, details: Details) -> Self {
        self.details = Some(Box::new(details));
        self
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, Reason::BadRequest, message)
    }

    pub fn unauthorized() -> Self {
        Self::new(401, Reason::Unauthorized, "Unauthorized")
    }

    /// Returns a 403 error: `configmaps "x" is forbidden: <reason>`.
    pub fn forbidden(subject: StatusSubject<'_>, detail: impl std::fmt::Display) -> Self {
        let message = match (subject.resource, subject.name) {
            ("", _) => format!("forbidden: {detail}"),
            (_, "") => format!("{} is forbidden: {detail}", subject.qualified_resource()),
            (_, name) => {
                format!("{} {} is forbidden: {detail}", subject.qualified_resource(), quote(name))
            }
        };
        Self::new(403, Reason::Forbidden, message).with_details(subject.details())
    }

    pub fn not_found(subject: StatusSubject<'_>) -> Self {
        Self::new(
            404,
            Reason::NotFound,
            format!("{} {} not found", subject.qualified_resource(), quote(subject.name)),
        )
        .with_details(subject.details())
    }

    /// Returns the 404 error for an unknown URL.
    pub fn no_such_resource() -> Self {
        Self::new(404, Reason::NotFound, "the server could not find the requested resource")
            .with_details(Details::default())
    }

    pub fn already_exists(subject: StatusSubject<'_>) -> Self {
        Self::new(
            409,
            Reason::AlreadyExists,
            format!("{} {} already exists", subject.qualified_resource(), quote(subject.name)),
        )
        .with_details(subject.details())
    }

    pub fn conflict(subject: StatusSubject<'_>, detail: impl std::fmt::Display) -> Self {
        Self::new(
            409,
            Reason::Conflict,
            format!(
                "Operation cannot be fulfilled on {} {}: {detail}",
                subject.qualified_resource(),
                quote(subject.name)
            ),
        )
        .with_details(subject.details())
    }

    /// Returns a 422 error for the given object, with one cause per field error.
    pub fn invalid(group: &str, kind: &str, name: &str, errors: &[FieldError]) -> Self {
        /// The total message size after which further errors are dropped.
        const TEXT_BYTES_MAX: usize = 64 << 10;
        let mut n_bytes = 0;
        let last = errors.iter().position(|error| {
            n_bytes += error.field.len() + error.body().len();
            n_bytes >= TEXT_BYTES_MAX
        });
        let errors = last.map_or(errors, |last| &errors[..=last]);
        let list = match errors {
            [] => String::new(),
            _ => format!(": {}", field::aggregate(errors)),
        };
        let qualified = if group.is_empty() { kind.to_owned() } else { format!("{kind}.{group}") };
        let causes = errors
            .iter()
            .map(|e| Cause {
                reason: e.cause_reason().into(),
                message: e.body(),
                field: e.field.clone(),
            })
            .collect();
        Self::new(422, Reason::Invalid, format!("{qualified} {} is invalid{list}", quote(name)))
            .with_details(Details {
                name: name.into(),
                group: group.into(),
                kind: kind.into(),
                causes,
                ..Details::default()
            })
    }

    pub fn internal(message: impl std::fmt::Display) -> Self {
        let text = format!("Internal error occurred: {message}");
        let causes = vec![Cause { message: message.to_string(), ..Cause::default() }];
        Self::new(500, Reason::InternalError, text)
            .with_details(Details { causes, ..Details::default() })
    }

    /// Returns a 501 error that names the missing feature.
    pub fn not_implemented(feature: impl std::fmt::Display) -> Self {
        Self::new(
            501,
            Reason::NotImplemented,
            format!("{feature} is not served by this version of Ferroplane"),
        )
    }

    pub fn method_not_allowed(subject: StatusSubject<'_>, verb: &str) -> Self {
        let message = format!(
            "{verb} is not supported on resources of kind {}",
            quote(&subject.qualified_resource())
        );
        let details = Details { name: String::new(), ..subject.details() };
        Self::new(405, Reason::MethodNotAllowed, message).with_details(details)
    }

    pub fn unsupported_media_type(message: impl Into<String>) -> Self {
        Self::new(415, Reason::UnsupportedMediaType, message)
    }

    pub fn not_acceptable(message: impl Into<String>) -> Self {
        Self::new(406, Reason::NotAcceptable, message)
    }

    /// Returns a 413 error, such as `Request entity too large: limit is 3145728`.
    pub fn too_large(message: impl std::fmt::Display) -> Self {
        Self::new(
            413,
            Reason::RequestEntityTooLarge,
            format!("Request entity too large: {message}"),
        )
    }

    pub fn expired(message: impl Into<String>) -> Self {
        Self::new(410, Reason::Expired, message)
    }

    /// Returns a 504 error: `Timeout: <message>`.
    pub fn timeout(message: impl std::fmt::Display, retry_after_secs: u32) -> Self {
        Self::new(504, Reason::Timeout, format!("Timeout: {message}"))
            .with_details(Details { retry_after_secs, ..Details::default() })
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(503, Reason::ServiceUnavailable, message)
    }

    pub fn too_many_requests(message: impl Into<String>, retry_after_secs: u32) -> Self {
        Self::new(429, Reason::TooManyRequests, message)
            .with_details(Details { retry_after_secs, ..Details::default() })
    }

    /// Converts the status to its Kubernetes JSON representation.
    pub fn to_json(&self) -> Value {
        let mut metadata = Object::new();
        if let Some(token) = &self.continue_token {
            metadata.insert("continue".into(), token.as_str().into());
        }
        let mut out = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": metadata,
            "status": "Failure", "message": self.message, "code": self.code,
        });
        if !self.reason.as_str().is_empty() {
            out["reason"] = self.reason.as_str().into();
        }
        if let Some(details) = &self.details {
            out["details"] = details.to_json();
        }
        out
    }
}

impl Details {
    fn to_json(&self) -> Value {
        let mut out = Object::new();
        for (key, value) in
            [("name", &self.name), ("group", &self.group), ("kind", &self.kind), ("uid", &self.uid)]
        {
            if !value.is_empty() {
                out.insert(key.into(), value.as_str().into());
            }
        }
        if !self.causes.is_empty() {
            out.insert("causes".into(), self.causes.iter().map(Cause::to_json).collect());
        }
        if self.retry_after_secs > 0 {
            out.insert("retryAfterSeconds".into(), self.retry_after_secs.into());
        }
        Value::Object(out)
    }
}

impl Cause {
    fn to_json(&self) -> Value {
        let mut out = Object::new();
        for (key, value) in
            [("reason", &self.reason), ("message", &self.message), ("field", &self.field)]
        {
            if !value.is_empty() {
                out.insert(key.into(), value.as_str().into());
            }
        }
        Value::Object(out)
    }
}

/// Returns client-go's message for an error response whose body is not a `Status`.
pub fn generic_message(code: u16, body: &str) -> String {
    match code {
        400 => "the server rejected our request for an unknown reason".to_owned(),
        401 => "the server has asked for the client to provide credentials".to_owned(),
        403 => "the server does not allow access to the requested resource".to_owned(),
        404 => "the server could not find the requested resource".to_owned(),
        405 => "the server does not allow this method on the requested resource".to_owned(),
        409 => "the server reported a conflict".to_owned(),
        422 => "the server rejected our request due to an error in our request".to_owned(),
        429 => "the server has received too many requests and has asked us to try again later".to_owned(),
        503 => "the server is currently unable to handle the request".to_owned(),
        504 => "the server was unable to return a response in the time allotted, but may still be processing the request".to_owned(),
        500.. => format!("an error on the server ({}) has prevented the request from succeeding", fp_go::quote(body)),
        _ => format!("the server responded with the status code {code} but did not return more information"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(status: Status, want: Expect) {
        want.assert_eq(&status.to_json().to_string());
    }

    #[test]
    fn serializes_like_kubernetes() {
        let subject = StatusSubject { group: "apps", resource: "deployments", name: "x" };
        check(
            Status::not_found(subject),
            expect![[
                r#"{"apiVersion":"v1","code":404,"details":{"group":"apps","kind":"deployments","name":"x"},"kind":"Status","message":"deployments.apps \"x\" not found","metadata":{},"reason":"NotFound","status":"Failure"}"#
            ]],
        );
        let repeated = FieldError::required("spec.x", "");
        check(
            Status::invalid(
                "",
                "Pod",
                "p",
                &[repeated.clone(), repeated, FieldError::invalid("spec.y", "v", "no")],
            ),
            expect![[
                r#"{"apiVersion":"v1","code":422,"details":{"causes":[{"field":"spec.x","message":"Required value","reason":"FieldValueRequired"},{"field":"spec.x","message":"Required value","reason":"FieldValueRequired"},{"field":"spec.y","message":"Invalid value: \"v\": no","reason":"FieldValueInvalid"}],"kind":"Pod","name":"p"},"kind":"Status","message":"Pod \"p\" is invalid: [spec.x: Required value, spec.y: Invalid value: \"v\": no]","metadata":{},"reason":"Invalid","status":"Failure"}"#
            ]],
        );
    }
}
