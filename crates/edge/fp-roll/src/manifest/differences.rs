//! Compares two storage manifests.

use std::collections::BTreeMap;
use std::fmt;

use super::Manifest;

/// One difference between two manifests. It is displayed as a single line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub subject: Subject,
    /// The value in the old manifest, or `None` if it has no such entry.
    pub old: Option<String>,
    pub new: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    Table,
    /// `resource.group`.
    Resource(String),
    /// The schema's name.
    Schema(String),
    /// `<cluster>/<resource>/[<namespace>/]<name>`.
    Object(String),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table => write!(f, "the store's table"),
            Self::Resource(name) => write!(f, "resource {name}"),
            Self::Schema(name) => write!(f, "schema {name}"),
            Self::Object(name) => write!(f, "object {name}"),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = |side: &Option<String>| side.clone().unwrap_or_else(|| "none".to_owned());
        write!(f, "{}: old {}, new {}", self.subject, side(&self.old), side(&self.new))
    }
}

/// Returns all differences: the table first, then resources, schemas and objects, each sorted by
/// name. The result is empty if both binaries can share a store.
pub fn differences(old: &Manifest, new: &Manifest) -> Vec<Difference> {
    let mut out = Vec::new();
    if old.table != new.table {
        let side = |manifest: &Manifest| Some(format!("version {}", manifest.table));
        out.push(Difference { subject: Subject::Table, old: side(old), new: side(new) });
    }
    compare(&mut out, &old.resources, &new.resources, Subject::Resource);
    compare(&mut out, &old.schemas, &new.schemas, Subject::Schema);
    compare(&mut out, &old.objects, &new.objects, Subject::Object);
    out
}

fn compare<T: PartialEq + fmt::Display>(
    out: &mut Vec<Difference>,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
    subject: impl Fn(String) -> Subject,
) {
    let before = out.len();
    let mut push = |name: &String, old: Option<&T>, new: Option<&T>| {
        let side = |side: Option<&T>| side.map(T::to_string);
        out.push(Difference { subject: subject(name.clone()), old: side(old), new: side(new) });
    };
    for (name, old_value) in old {
        let new_value = new.get(name);
        if new_value != Some(old_value) {
            push(name, Some(old_value), new_value);
        }
    }
    for (name, new_value) in new.iter().filter(|(name, _)| !old.contains_key(*name)) {
        push(name, None, Some(new_value));
    }
    out[before..].sort_by_cached_key(|difference| difference.subject.to_string());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{FORMAT, Program, StorageFormat, VERSION};

    fn manifest() -> Manifest {
        let codec = |version: &str, codec: &str| StorageFormat {
            version: version.into(),
            codec: codec.into(),
        };
        Manifest {
            format: FORMAT.into(),
            version: VERSION,
            program: Program { kind: "ferroplane".into(), version: "v1".into() },
            table: 1,
            resources: [
                ("configmaps".to_owned(), codec("v1", "protobuf")),
                ("workspaces.tenancy.kcp.io".to_owned(), codec("v1alpha1", "json")),
            ]
            .into(),
            schemas: [("v1-a.workspaces.tenancy.kcp.io".to_owned(), "sha256:aa".to_owned())].into(),
            objects: [(
                "root/workspacetypes.tenancy.kcp.io/root".to_owned(),
                "sha256:bb".to_owned(),
            )]
            .into(),
        }
    }

    fn check(change: impl Fn(&mut Manifest), expect: expect_test::Expect) {
        let mut new = manifest();
        change(&mut new);
        let lines = |old: &Manifest, new: &Manifest| -> String {
            differences(old, new).iter().map(|d| format!("{d}\n")).collect()
        };
        expect.assert_eq(&lines(&manifest(), &new));
        assert_eq!(differences(&manifest(), &new).len(), differences(&new, &manifest()).len());
    }

    #[test]
    fn ignores_binary_kind_and_version() {
        let change = |new: &mut Manifest| {
            new.program = Program { kind: "kcp".into(), version: "v2".into() };
        };
        check(change, expect_test::expect![[""]]);
    }

    #[test]
    fn each_difference_names_both_sides() {
        let change = |new: &mut Manifest| {
            new.table = 2;
            let workspaces = new.resources.get_mut("workspaces.tenancy.kcp.io");
            workspaces.expect("the resource exists").version = "v1beta1".into();
            new.resources.get_mut("configmaps").expect("the resource exists").codec = "json".into();
            let extra = StorageFormat { version: "v1".into(), codec: "json".into() };
            new.resources.insert("partitions.topology.kcp.io".into(), extra);
            new.schemas.clear();
            new.schemas.insert("v0-b.workspaces.tenancy.kcp.io".into(), "sha256:cc".into());
            new.objects.values_mut().for_each(|hash| *hash = "sha256:dd".into());
        };
        check(
            change,
            expect_test::expect![[r#"
            the store's table: old version 1, new version 2
            resource configmaps: old v1 in protobuf, new v1 in json
            resource partitions.topology.kcp.io: old none, new v1 in json
            resource workspaces.tenancy.kcp.io: old v1alpha1 in json, new v1beta1 in json
            schema v0-b.workspaces.tenancy.kcp.io: old none, new sha256:cc
            schema v1-a.workspaces.tenancy.kcp.io: old sha256:aa, new none
            object root/workspacetypes.tenancy.kcp.io/root: old sha256:bb, new sha256:dd
        "#]],
        );
    }
}
