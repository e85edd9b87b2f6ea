//! Guards that somebody relies on and that this version does not enforce: those that another
//! program left in the store.
//!
//! A server that serves such an object and lets pass what it forbids is worse than none, so it does
//! not start unless that was accepted. A store that kcp has just made holds none of these objects.

use std::fmt;

use fp_base::{ClusterScope, Gr};
use fp_informer::{Informer, Query};

use crate::flags::{self, Given};

pub const FLAG: &str = "accept-unenforced";
/// How many objects a refusal names.
const NAMED_MAX: usize = 5;

/// What can be accepted, by the names of [`FLAG`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Admission,
    Quota,
    /// Audit is enforced now. The value stays valid, because a roll reuses the previous flags.
    Audit,
}

const KINDS: [(Kind, &str); 3] =
    [(Kind::Admission, "admission"), (Kind::Quota, "quota"), (Kind::Audit, "audit")];

const ADMISSION: &str = "admissionregistration.k8s.io";
/// Objects whose mere presence promises something.
const STORED: [(Kind, &str, &str); 7] = [
    (Kind::Admission, ADMISSION, "validatingadmissionpolicies"),
    (Kind::Admission, ADMISSION, "validatingadmissionpolicybindings"),
    (Kind::Admission, ADMISSION, "mutatingadmissionpolicies"),
    (Kind::Admission, ADMISSION, "mutatingadmissionpolicybindings"),
    (Kind::Admission, ADMISSION, "validatingwebhookconfigurations"),
    (Kind::Admission, ADMISSION, "mutatingwebhookconfigurations"),
    (Kind::Quota, "", "resourcequotas"),
];

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = KINDS.iter().find(|(kind, _)| kind == self).map_or("", |(_, name)| name);
        f.write_str(name)
    }
}

/// Objects that are not enforced, and how to go on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the store holds {count} that this version does not enforce ({}); \
     remove them with the program that enforces them, or accept that with --{FLAG}={}",
    names.join(", "),
    accept.join(",")
)]
pub struct Unenforced {
    count: String,
    names: Vec<String>,
    accept: Vec<String>,
}

/// What [`FLAG`] says.
pub fn accepted(given: &Given<'_>) -> Result<Vec<Kind>, flags::Error> {
    let kind = |name: &String| {
        let found = KINDS.iter().find(|(_, known)| known == name).map(|(kind, _)| *kind);
        found.ok_or_else(|| flags::Error::value(FLAG, name, "is not admission, quota or audit"))
    };
    given.list(FLAG).unwrap_or_default().iter().map(kind).collect()
}

/// Looks for objects in memory that are neither enforced nor accepted.
pub fn check(informer: &Informer, accepted: &[Kind]) -> Result<(), Unenforced> {
    let (mut n, mut names, mut accept) = (0, Vec::new(), Vec::new());
    for (kind, group, resource) in STORED.iter().filter(|(kind, ..)| !accepted.contains(kind)) {
        let gr = Gr::new(group, resource);
        for table in informer.tables_of(&gr) {
            let query = Query {
                scope: &ClusterScope::All,
                namespace: None,
                start_after: None,
                limit: NAMED_MAX,
                filter: None,
            };
            let found = table.list(query);
            n += found.entries.len() as u64 + found.remaining.unwrap_or(0);
            names.extend(found.entries.iter().map(|entry| {
                let key = &entry.key;
                format!("{gr} {:?} in cluster {}", &*key.name, key.cluster)
            }));
            if !found.entries.is_empty() && !accept.contains(&kind.to_string()) {
                accept.push(kind.to_string());
            }
        }
    }
    if n == 0 {
        return Ok(());
    }
    names.truncate(NAMED_MAX);
    if n > names.len() as u64 {
        names.push(format!("and {} more", n - names.len() as u64));
    }
    let count = if n == 1 { "an object".to_owned() } else { format!("{n} objects") };
    Err(Unenforced { count, names, accept })
}

#[cfg(test)]
mod tests {
    use fp_base::Segment;
    use std::sync::Arc;

    use expect_test::expect;
    use fp_base::{ClusterName, Revision};
    use fp_informer::{Entry, ObjectKey, TableId};

    use super::*;

    /// An informer with `n` objects of each resource.
    fn holding(resources: &[(&str, &str, usize)]) -> Informer {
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
    fn what_is_not_enforced_is_named() {
        let told = |resources: &[_], accepted: &[Kind]| {
            check(&holding(resources), accepted).map_or_else(|e| e.to_string(), |()| "ok".into())
        };
        let quota = ("", "resourcequotas", 1);
        let webhooks = (ADMISSION, "validatingwebhookconfigurations", 12);
        assert_eq!(told(&[("", "configmaps", 1)], &[]), "ok");
        assert_eq!(told(&[quota, webhooks], &[Kind::Quota, Kind::Admission]), "ok");
        expect![[r#"the store holds an object that this version does not enforce (resourcequotas "g0" in cluster root); remove them with the program that enforces them, or accept that with --accept-unenforced=quota"#]]
            .assert_eq(&told(&[quota], &[Kind::Admission, Kind::Audit]));
        expect![[r#"the store holds 13 objects that this version does not enforce (validatingwebhookconfigurations.admissionregistration.k8s.io "g0" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g1" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g10" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g11" in cluster root, validatingwebhookconfigurations.admissionregistration.k8s.io "g2" in cluster root, and 8 more); remove them with the program that enforces them, or accept that with --accept-unenforced=admission,quota"#]]
            .assert_eq(&told(&[quota, webhooks], &[]));
    }
}
