//! Converts registry errors into the [`Status`] that clients see.
//!
//! Sources: apiserver's `storage/errors/storage.go`, `storage/errors.go`, `etcd3/errors.go`.

use fp_object::status::{Cause, Details, Reason, Status, StatusSubject};
use fp_registry::Error;
use fp_schema::ResourceInfo;

/// The message for a resourceVersion conflict.
pub const OPTIMISTIC_LOCK: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

/// The delete option for removing an unreadable object.
pub const IGNORE_READ_ERRORS: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// The `Retry-After` value for requests that are known not to have been applied.
const RETRY_AFTER_SECS: u32 = 1;

/// Identifies the resource and object that an error refers to.
pub fn subject<'a>(info: &'a ResourceInfo, name: &'a str) -> StatusSubject<'a> {
    StatusSubject { group: &info.gr.group, resource: &info.gr.resource, name }
}

/// Converts a registry error.
///
/// A write with an unknown outcome becomes a 500 without `Retry-After`. Clients retry a 5xx that
/// has this header, which could apply the write twice.
pub fn from_registry(error: &Error, subject: StatusSubject<'_>) -> Status {
    match error {
        Error::NotFound => Status::not_found(subject),
        Error::Exists => Status::already_exists(subject),
        Error::Conflict(_) => Status::conflict(subject, OPTIMISTIC_LOCK),
        Error::Guard => Status::conflict(subject, "this server is no longer the leader"),
        Error::Compacted { .. } => {
            Status::expired("The resourceVersion for the provided list is too old.")
        }
        Error::TooNew { requested, newest } => too_new(requested.0, newest.0),
        Error::TooLarge { .. } => {
            let max = fp_store::VALUE_BYTES_MAX;
            Status::too_large(format_args!("the stored object must not exceed {max} bytes"))
        }
        Error::Codec(message) => Status::internal(message),
        Error::Unreadable { .. } => Status::internal(unreadable_message(error)),
        Error::Unknown(_) => Status::internal("the outcome of the write is unknown"),
        Error::Store(store) => from_store(store),
    }
}

/// Describes an unreadable object and explains how to delete it.
pub fn unreadable_message(error: &Error) -> String {
    format!("{error}; delete it with the option {IGNORE_READ_ERRORS}")
}

fn from_store(error: &fp_store::Error) -> Status {
    match error {
        fp_store::Error::Compacted { .. } => {
            Status::expired("The resourceVersion for the provided list is too old.")
        }
        fp_store::Error::Future { requested, newest } => too_new(requested.0, newest.0),
        fp_store::Error::TooLarge { max, .. } => {
            Status::too_large(format_args!("the stored object must not exceed {max} bytes"))
        }
        fp_store::Error::Unknown(_) => Status::internal("the outcome of the write is unknown"),
        fp_store::Error::Key(_) => Status::internal(error),
        fp_store::Error::Unavailable { .. } => {
            let details = Details { retry_after_secs: RETRY_AFTER_SECS, ..Details::default() };
            Status::unavailable(error.to_string()).with_details(details)
        }
    }
}

/// Builds the error for a revision that the informer has not reached.
pub fn too_new(requested: i64, newest: i64) -> Status {
    let cause = Cause {
        reason: "ResourceVersionTooLarge".into(),
        message: "Too large resource version".into(),
        field: String::new(),
    };
    Status::timeout(
        format!("Too large resource version: {requested}, current: {newest}"),
        RETRY_AFTER_SECS,
    )
    .with_details(Details {
        causes: vec![cause],
        retry_after_secs: RETRY_AFTER_SECS,
        ..Details::default()
    })
}

/// Builds the error for a watch whose revision has been compacted.
pub fn watch_expired(requested: i64, oldest: i64) -> Status {
    Status::expired(format!("too old resource version: {requested} ({oldest})"))
}

/// Builds Kubernetes' 405 for a URL that does not support the request's method.
pub fn no_such_method(info: &ResourceInfo, name: &str) -> Status {
    let details = Details {
        name: name.into(),
        group: info.gr.group.to_string(),
        kind: info.gr.resource.to_string(),
        ..Details::default()
    };
    Status::new(
        405,
        Reason::MethodNotAllowed,
        "the server does not allow this method on the requested resource",
    )
    .with_details(details)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use fp_base::Revision;

    use super::*;

    #[test]
    fn every_error_has_a_code() {
        let subject = StatusSubject { group: "", resource: "configmaps", name: "a" };
        let unavailable =
            || fp_store::Error::Unavailable { reason: "disk is full".into(), source: None };
        let errors = [
            Error::NotFound,
            Error::Exists,
            Error::Conflict(None),
            Error::Guard,
            Error::Compacted { requested: Revision(1), oldest: Revision(5) },
            Error::TooNew { requested: Revision(9), newest: Revision(5) },
            Error::TooLarge { bytes: 9_000_000 },
            Error::Codec("x".into()),
            Error::Unreadable {
                key: "/registry/core/configmaps/root/n/a".into(),
                reason: "x".into(),
            },
            Error::Unknown(unavailable()),
            Error::Store(unavailable()),
        ];
        let lines: Vec<String> = errors
            .iter()
            .map(|e| {
                let s = from_registry(e, subject);
                let retry = s.details.as_ref().map_or(0, |d| d.retry_after_secs);
                format!("{} {} retry={retry} {}", s.code, s.reason.as_str(), s.message)
            })
            .collect();
        expect![[r#"
            404 NotFound retry=0 configmaps "a" not found
            409 AlreadyExists retry=0 configmaps "a" already exists
            409 Conflict retry=0 Operation cannot be fulfilled on configmaps "a": the object has been modified; please apply your changes to the latest version and try again
            409 Conflict retry=0 Operation cannot be fulfilled on configmaps "a": this server is no longer the leader
            410 Expired retry=0 The resourceVersion for the provided list is too old.
            504 Timeout retry=1 Timeout: Too large resource version: 9, current: 5
            413 RequestEntityTooLarge retry=0 Request entity too large: the stored object must not exceed 1572864 bytes
            500 InternalError retry=0 Internal error occurred: x
            500 InternalError retry=0 Internal error occurred: object stored at /registry/core/configmaps/root/n/a cannot be read: x; delete it with the option ignoreStoreReadErrorWithClusterBreakingPotential
            500 InternalError retry=0 Internal error occurred: the outcome of the write is unknown
            503 ServiceUnavailable retry=1 store is unavailable: disk is full"#]]
        .assert_eq(&lines.join("\n"));
    }
}
