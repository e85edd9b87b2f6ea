//! Detects admission policies, webhook configurations and quotas that another program left in the
//! store, and that this version does not enforce.
//!
//! Serving such an object while allowing what it forbids would be unsafe, so the server refuses to
//! start unless the operator opts in. A store freshly created by kcp contains none of them.

use std::fmt;

use fp_base::{ClusterScope, Gr};
use fp_informer::{Informer, Query};

use crate::flags::{self, Args};

pub const FLAG: &str = "accept-unenforced";
/// The maximum number of objects listed in the error.
const LISTED_MAX: usize = 5;

/// A feature that can be listed in [`FLAG`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Admission,
    Quota,
    /// Audit is enforced now. The value stays valid, because a roll reuses the previous flags.
    Audit,
}

const FEATURES: [(Feature, &str); 3] =
    [(Feature::Admission, "admission"), (Feature::Quota, "quota"), (Feature::Audit, "audit")];

const ADMISSION: &str = "admissionregistration.k8s.io";
/// The resources whose objects are expected to be enforced.
const UNENFORCED_RESOURCES: [(Feature, &str, &str); 7] = [
    (Feature::Admission, ADMISSION, "validatingadmissionpolicies"),
    (Feature::Admission, ADMISSION, "validatingadmissionpolicybindings"),
    (Feature::Admission, ADMISSION, "mutatingadmissionpolicies"),
    (Feature::Admission, ADMISSION, "mutatingadmissionpolicybindings"),
    (Feature::Admission, ADMISSION, "validatingwebhookconfigurations"),
    (Feature::Admission, ADMISSION, "mutatingwebhookconfigurations"),
    (Feature::Quota, "", "resourcequotas"),
];

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name =
            FEATURES.iter().find(|(feature, _)| feature == self).map_or("", |(_, name)| name);
        f.write_str(name)
    }
}

/// The error that lists the unenforced objects and explains how to proceed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the store holds {count} that this version does not enforce ({}); remove them with the \
     program that enforces them, or start anyway with --{FLAG}={}",
    names.join(", "),
    accept.join(",")
)]
pub struct UnenforcedError {
    count: String,
    names: Vec<String>,
    accept: Vec<String>,
}

/// Parses [`FLAG`].
pub fn accepted(args: &Args<'_>) -> Result<Vec<Feature>, flags::Error> {
    let feature = |name: &String| {
        let found = FEATURES.iter().find(|(_, known)| known == name).map(|(feature, _)| *feature);
        found.ok_or_else(|| flags::Error::value(FLAG, name, "must be admission or quota"))
    };
    args.list(FLAG).unwrap_or_default().iter().map(feature).collect()
}

/// Fails if the informer contains objects of an unenforced feature that is not in `accepted`.
pub fn check(informer: &Informer, accepted: &[Feature]) -> Result<(), UnenforcedError> {
    let (mut n, mut names, mut accept) = (0, Vec::new(), Vec::new());
    for (feature, group, resource) in
        UNENFORCED_RESOURCES.iter().filter(|(feature, ..)| !accepted.contains(feature))
    {
        let gr = Gr::new(group, resource);
        for table in informer.tables_of(&gr) {
            let query = Query {
                scope: &ClusterScope::All,
                clusters: None,
                namespace: None,
                start_after: None,
                limit: LISTED_MAX,
                filter: None,
            };
            let found = table.list(query);
            n += found.entries.len() as u64 + found.remaining.unwrap_or(0);
            names.extend(found.entries.iter().map(|entry| {
                let key = &entry.key;
                format!("{gr} {:?} in cluster {}", &*key.name, key.cluster)
            }));
            if !found.entries.is_empty() && !accept.contains(&feature.to_string()) {
                accept.push(feature.to_string());
            }
        }
    }
    if n == 0 {
        return Ok(());
    }
    names.truncate(LISTED_MAX);
    if n > names.len() as u64 {
        names.push(format!("and {} more", n - names.len() as u64));
    }
    let count = if n == 1 { "an object".to_owned() } else { format!("{n} objects") };
    Err(UnenforcedError { count, names, accept })
}

#[cfg(test)]
mod tests {
    use fp_base::Segment;
    use std::sync::Arc;

    use expect_test::expect;
    use fp_base::{ClusterName, Revision};
    use fp_informer::{Entry, ObjectKey, TableId};

    use super::*;

    /// Builds an informer with the given number of objects of each resource.
    fn informer_with(resources: &[(&str, &str, usize)]) -> Informer {
        let informer = Informer::new();
        let mut entries = Vec::new();
        for (group, resource, n) in resources {
            let table = informer
                .table(&TableId { gr: Gr::new(group, resource), segment: Segment::Builtin });
            for i in 0..*n {
                let name = format!("g{i}").into();
                let key = ObjectKey { cluster: ClusterName::root(), namespace: "".into(), name };
                let entry = Entry::new(key, Revision(1), "{}".into(), Default::default(), false);
                entries.push((table.clone(), Arc::new(entry)));
            }
        }
        informer.load(entries, Revision(1));
        informer
    }

    #[test]
    fn error_lists_unenforced_objects() {
        let message = |resources: &[_], accepted: &[Feature]| {
            check(&informer_with(resources), accepted)
                .map_or_else(|e| e.to_string(), |()| "ok".into())
        };
        let quota = ("", "resourcequotas", 1);
        let webhooks = (ADMISSION, "validatingwebhookconfigurations", 12);
        assert_eq!(message(&[("", "configmaps", 1)], &[]), "ok");
        assert_eq!(message(&[quota, webhooks], &[Feature::Quota, Feature::Admission]), "ok");
        expect![[r#"the store holds an object that this version does not enforce (resourcequotas "g0" in cluster root); remove them with the program that enforces them, or start anyway with --accept-unenforced=quota"#]]
            .assert_eq(&message(&[quota], &[Feature::Admission, Feature::Audit]));
        expect![[r#"the store holds 13 objects that this version does not enforce (validatingwebhookconfigurations.admissionregistration.k8s.io "g0" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g1" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g10" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g11" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g2" in cluster root, and 8 more); remove them with the program that enforces them, or start anyway with --accept-unenforced=admission,quota"#]]
            .assert_eq(&message(&[quota, webhooks], &[]));
    }
}
