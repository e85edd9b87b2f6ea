//! Request metrics, with Kubernetes' names and labels.
//!
//! Invariant: every label takes its values from a bounded set, whatever tenants define or send.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fp_auth::Attributes;
use fp_base::Gr;
use fp_base::well_known::DOMAIN;
use fp_schema::ResourceInfo;
use parking_lot::Mutex;
use prometheus::{HistogramVec, IntCounterVec, register_histogram_vec, register_int_counter_vec};

use crate::request::{Media, Request, first};

/// How many versions of custom resources get series of their own, and how many of kcp's. Any others
/// are counted as [`OTHER`].
const NAMED_MAX: usize = 24;
const OTHER: &str = "other";
const SUBRESOURCES: [&str; 6] = ["", "status", "scale", "finalize", "token", "approval"];
const PATHS: [&str; 10] = [
    "/healthz",
    "/livez",
    "/readyz",
    "/metrics",
    "/version",
    "/apis",
    "/api",
    "/openapi",
    "/debug",
    "/services",
];
const LABELS: [&str; 9] = [
    "verb",
    "dry_run",
    "group",
    "version",
    "resource",
    "subresource",
    "scope",
    "component",
    "code",
];
const BUCKETS_SECS: [f64; 11] = [0.001, 0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 1.0, 5.0, 30.0, 60.0];

static TOTAL: LazyLock<IntCounterVec> = LazyLock::new(|| {
    register_int_counter_vec!("apiserver_request_total", "Finished requests.", &LABELS)
        .expect("a valid metric")
});
static DURATION: LazyLock<HistogramVec> = LazyLock::new(|| {
    let (name, help) = ("apiserver_request_duration_seconds", "How long requests took.");
    register_histogram_vec!(name, help, &LABELS[..8], BUCKETS_SECS.into()).expect("a valid metric")
});

type Named = Mutex<Vec<(Gr, Arc<str>)>>;
static NAMED_OF_KCP: Named = Mutex::new(Vec::new());
static NAMED_OF_TENANTS: Named = Mutex::new(Vec::new());

pub fn count(
    asked: &Attributes<'_>,
    request: &Request,
    resource: Option<&ResourceInfo>,
    code: u16,
    duration: Duration,
) {
    let verb = match asked.verb {
        "get" | "head" => "GET",
        "list" => "LIST",
        "watch" => "WATCH",
        "create" | "post" => "POST",
        "update" | "put" => "PUT",
        "patch" if request.media == Some(Media::ApplyPatch) => "APPLY",
        "patch" => "PATCH",
        "delete" | "deletecollection" => "DELETE",
        _ => OTHER,
    };
    let scope = match asked {
        _ if asked.path.is_some() => "",
        _ if !asked.name.is_empty() || asked.verb == "create" => "resource",
        _ if !asked.namespace.is_empty() => "namespace",
        _ => "cluster",
    };
    // A client can combine any verb and subresource in a request that fails.
    let is_served = code < 400 || matches!(code, 409 | 422 | 500..);
    let is_dry_run = is_served
        && !matches!(verb, "GET" | "LIST" | "WATCH")
        && first(&request.query, "dryRun").is_some();
    let [group, version, resource, subresource] = match asked.path {
        Some(path) => {
            ["", "", "", PATHS.into_iter().find(|p| path.starts_with(p)).unwrap_or(OTHER)]
        }
        None if has_series(asked, resource) => {
            let subresource =
                SUBRESOURCES.into_iter().find(|s| is_served && *s == asked.subresource);
            [asked.group, asked.version, asked.resource, subresource.unwrap_or("")]
        }
        None => [OTHER, OTHER, OTHER, ""],
    };
    let (dry_run, mut digits) = (if is_dry_run { "All" } else { "" }, itoa::Buffer::new());
    let labels = [
        verb,
        dry_run,
        group,
        version,
        resource,
        subresource,
        scope,
        "apiserver",
        digits.format(code),
    ];
    TOTAL.with_label_values(&labels).inc();
    if !matches!(code, 401 | 403) {
        DURATION.with_label_values(&labels[..8]).observe(duration.as_secs_f64());
    }
}

/// `resolved` is `None` if the request was rejected before its resource was looked up.
fn has_series(asked: &Attributes<'_>, resolved: Option<&ResourceInfo>) -> bool {
    if matches!(&*asked.user.name, "" | fp_auth::ANONYMOUS) {
        return false;
    }
    let is_asked = |gr: &Gr| *gr.resource == *asked.resource && *gr.group == *asked.group;
    let builtin =
        || fp_builtin::resources().iter().map(|info| &**info).find(|info| is_asked(&info.gr));
    let info = resolved.or_else(builtin).filter(|info| info.version(asked.version).is_some());
    if info.is_some_and(ResourceInfo::is_builtin) {
        return true;
    }
    let is_kcp = asked.group.strip_suffix(DOMAIN).is_some_and(|rest| rest.ends_with('.'));
    let named = if is_kcp { &NAMED_OF_KCP } else { &NAMED_OF_TENANTS };
    let mut named = named.lock();
    if named.iter().any(|(gr, version)| is_asked(gr) && **version == *asked.version) {
        return true;
    }
    let new = info.filter(|_| named.len() < NAMED_MAX);
    named.extend(new.map(|info| (info.gr.clone(), asked.version.into())));
    new.is_some()
}
