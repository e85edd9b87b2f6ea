//! Request metrics, with Kubernetes' names and labels.
//!
//! Invariant: every label takes its values from a bounded set, whatever tenants define or send.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fp_auth::Attributes;
use fp_base::Gr;
use fp_base::well_known::DOMAIN;
use fp_schema::ResourceInfo;
use parking_lot::Mutex;
use prometheus::{HistogramVec, IntCounterVec, register_histogram_vec, register_int_counter_vec};

use crate::request::{Media, Request, query_param};

/// The number of custom resource versions that get their own series. The limit applies separately
/// to kcp's resources and to tenants' resources. The rest are counted as [`OTHER`].
const TRACKED_MAX: usize = 24;
/// The number of custom resources that get their own series in [`CACHED_LISTS`].
const LISTED_MAX: usize = 100;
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
static CACHED_LISTS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let (name, help) = ("apiserver_cache_list_total", "Lists served from memory.");
    register_int_counter_vec!(name, help, &["group", "resource"]).expect("a valid metric")
});

type TrackedResources = Mutex<Vec<(Gr, Arc<str>)>>;
static TRACKED_KCP_RESOURCES: TrackedResources = Mutex::new(Vec::new());
static TRACKED_TENANT_RESOURCES: TrackedResources = Mutex::new(Vec::new());

pub fn count_cached_list(info: &ResourceInfo) {
    static LISTED: Mutex<BTreeSet<Gr>> = Mutex::new(BTreeSet::new());
    let has_series = info.is_builtin() || {
        let mut listed = LISTED.lock();
        listed.contains(&info.gr) || (listed.len() < LISTED_MAX && listed.insert(info.gr.clone()))
    };
    let labels = if has_series { [&*info.gr.group, &*info.gr.resource] } else { [OTHER; 2] };
    CACHED_LISTS.with_label_values(&labels).inc();
}

pub fn record(
    attributes: &Attributes<'_>,
    request: &Request,
    resource: Option<&ResourceInfo>,
    code: u16,
    duration: Duration,
) {
    let verb = match attributes.verb {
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
    let scope = match attributes {
        _ if attributes.path.is_some() => "",
        _ if !attributes.name.is_empty() || attributes.verb == "create" => "resource",
        _ if !attributes.namespace.is_empty() => "namespace",
        _ => "cluster",
    };
    // A rejected request can have any combination of verb and subresource, so it gets fewer labels.
    let is_served = code < 400 || matches!(code, 409 | 422 | 500..);
    let is_dry_run = is_served
        && !matches!(verb, "GET" | "LIST" | "WATCH")
        && query_param(&request.query, "dryRun").is_some();
    let [group, version, resource, subresource] = match attributes.path {
        Some(path) => {
            ["", "", "", PATHS.into_iter().find(|p| path.starts_with(p)).unwrap_or(OTHER)]
        }
        None if has_series(attributes, resource) => {
            let subresource =
                SUBRESOURCES.into_iter().find(|s| is_served && *s == attributes.subresource);
            [attributes.group, attributes.version, attributes.resource, subresource.unwrap_or("")]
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

/// Returns whether the resource has its own series, assigning one if the limit allows. `resolved`
/// is `None` if the request was rejected before its resource was looked up.
fn has_series(attributes: &Attributes<'_>, resolved: Option<&ResourceInfo>) -> bool {
    if matches!(&*attributes.user.name, "" | fp_auth::ANONYMOUS) {
        return false;
    }
    let is_requested =
        |gr: &Gr| *gr.resource == *attributes.resource && *gr.group == *attributes.group;
    let builtin =
        || fp_builtin::resources().iter().map(|info| &**info).find(|info| is_requested(&info.gr));
    let info = resolved.or_else(builtin).filter(|info| info.version(attributes.version).is_some());
    if info.is_some_and(ResourceInfo::is_builtin) {
        return true;
    }
    let is_kcp = attributes.group.strip_suffix(DOMAIN).is_some_and(|rest| rest.ends_with('.'));
    let tracked = if is_kcp { &TRACKED_KCP_RESOURCES } else { &TRACKED_TENANT_RESOURCES };
    let mut tracked = tracked.lock();
    if tracked.iter().any(|(gr, version)| is_requested(gr) && **version == *attributes.version) {
        return true;
    }
    let new = info.filter(|_| tracked.len() < TRACKED_MAX);
    tracked.extend(new.map(|info| (info.gr.clone(), attributes.version.into())));
    new.is_some()
}
