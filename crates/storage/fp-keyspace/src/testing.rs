//! Resources for tests: names and scope only.

use fp_base::{Gr, Segment};
use fp_schema::{Origin, ResourceInfo, Scope};

/// A built-in resource without a descriptor.
pub fn builtin(group: &str, resource: &str, namespaced: bool) -> ResourceInfo {
    info(group, resource, namespaced, Segment::Builtin, Origin::Builtin)
}

/// A custom resource under `segment`.
pub fn custom(group: &str, resource: &str, namespaced: bool, segment: &str) -> ResourceInfo {
    let segment = Segment::parse(segment).expect("a valid segment");
    let origin = Origin::System { name: format!("{resource}.{group}").into() };
    info(group, resource, namespaced, segment, origin)
}

fn info(
    group: &str,
    resource: &str,
    namespaced: bool,
    segment: Segment,
    origin: Origin,
) -> ResourceInfo {
    ResourceInfo {
        segment,
        origin,
        ..ResourceInfo::minimal(
            Gr::new(group, resource),
            resource.trim_end_matches('s'),
            if namespaced { Scope::Namespaced } else { Scope::Cluster },
        )
    }
}
