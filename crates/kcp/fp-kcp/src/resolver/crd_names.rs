//! An index of the names that each cluster's CRDs hold or are waiting for. It allows finding
//! conflicts without scanning all CRDs in a group.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::ObjectKey;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::crd::names::{Name, claimed_names};

#[derive(Default)]
pub struct NameClaims(HashMap<ClusterName, BTreeMap<Arc<str>, Group>>);

/// The CRDs of one API group, by name.
#[derive(Default)]
struct Group {
    by_crd: HashMap<Arc<str>, NameClaim>,
    holders: BTreeMap<Name, BTreeSet<Arc<str>>>,
    waiting: BTreeMap<Name, BTreeSet<Arc<str>>>,
}

/// The names of one CRD.
#[derive(Default)]
pub struct NameClaim {
    accepted: Vec<Name>,
    /// Names that were requested but not accepted. Empty for a new CRD, which the controller
    /// reconciles anyway.
    pending: Vec<Name>,
}

impl NameClaim {
    pub fn read(crd: &Object) -> Self {
        let names = |path: &[&str]| crd.at(path).and_then(Value::as_object).map(claimed_names);
        let accepted = names(&["status", "acceptedNames"]).unwrap_or_default();
        let conditions = crd.at(&["status", "conditions"]).and_then(Value::as_array);
        let is_reconciled = conditions.into_iter().flatten().any(|c| c["type"] == "NamesAccepted");
        let mut pending = names(&["spec", "names"]).unwrap_or_default();
        pending.retain(|name| is_reconciled && !accepted.contains(name));
        Self { accepted, pending }
    }
}

/// Extracts the group from a CRD name, which has the form `<plural>.<group>`.
fn group_of(key: &ObjectKey) -> &str {
    key.name.split_once('.').map_or("", |(_, group)| group)
}

impl NameClaims {
    /// Updates the index for a CRD. `None` means that it was deleted.
    pub fn set(&mut self, key: &ObjectKey, claim: Option<NameClaim>) {
        let groups = self.0.entry(key.cluster.clone()).or_default();
        let group = groups.entry(group_of(key).into()).or_default();
        group.set(&key.name, claim);
        if group.by_crd.is_empty() {
            groups.remove(group_of(key));
        }
        if groups.is_empty() {
            self.0.remove(&key.cluster);
        }
    }

    fn group(&self, key: &ObjectKey) -> Option<&Group> {
        self.0.get(&key.cluster)?.get(group_of(key))
    }

    /// Returns the requested names that are held by other CRDs.
    pub fn taken(&self, key: &ObjectKey, requested: &Object) -> Vec<Name> {
        let is_held_by_other = |name: &Name| {
            let holders = self.group(key).and_then(|group| group.holders.get(name));
            holders.is_some_and(|holders| holders.iter().any(|holder| *holder != key.name))
        };
        claimed_names(requested).into_iter().filter(is_held_by_other).collect()
    }

    /// Returns one waiting CRD for each name that has become free. `same_group_as` restricts the
    /// result to that CRD's group.
    pub fn next_in_line(
        &self,
        cluster: &ClusterName,
        same_group_as: Option<&ObjectKey>,
    ) -> BTreeSet<Arc<str>> {
        let groups = self.0.get(cluster).into_iter().flatten();
        let groups =
            groups.filter(|(name, _)| same_group_as.is_none_or(|key| ***name == *group_of(key)));
        let free = groups.flat_map(|(_, group)| {
            group.waiting.iter().filter(|(name, _)| !group.holders.contains_key(*name))
        });
        free.filter_map(|(_, waiting)| waiting.first().cloned()).collect()
    }
}

impl Group {
    fn set(&mut self, crd: &Arc<str>, claim: Option<NameClaim>) {
        let before = self.by_crd.remove(crd).unwrap_or_default();
        for (names, index) in
            [(before.accepted, &mut self.holders), (before.pending, &mut self.waiting)]
        {
            for name in names {
                let Some(crds) = index.get_mut(&name) else { continue };
                crds.remove(crd);
                if crds.is_empty() {
                    index.remove(&name);
                }
            }
        }
        let Some(claim) = claim else { return };
        for (names, index) in
            [(&claim.accepted, &mut self.holders), (&claim.pending, &mut self.waiting)]
        {
            for name in names {
                index.entry(name.clone()).or_default().insert(crd.clone());
            }
        }
        self.by_crd.insert(crd.clone(), claim);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{cluster, key, object};

    /// Adds the CRD `<plural>.g` with the given kind and accepted names.
    fn set(claims: &mut NameClaims, plural: &str, kind: &str, accepted: Value) {
        let crd = json!({
            "spec": {"names": {"plural": plural, "kind": kind}},
            "status": {"acceptedNames": accepted, "conditions": [{"type": "NamesAccepted"}]},
        });
        let key = key("root", "", &format!("{plural}.g"));
        claims.set(&key, Some(NameClaim::read(&object(crd))));
    }

    fn taken(claims: &NameClaims, plural: &str, kind: &str) -> String {
        let requested = object(json!({"plural": plural, "kind": kind, "shortNames": ["a"]}));
        format!("{:?}", claims.taken(&key("root", "", &format!("{plural}.g")), &requested))
    }

    fn next(claims: &NameClaims) -> String {
        let same_group_as = key("root", "", "x.g");
        let next = claims.next_in_line(&cluster("root"), Some(&same_group_as));
        assert_eq!(next, claims.next_in_line(&cluster("root"), None));
        next.into_iter().map(|name| format!("{name} ")).collect()
    }

    #[test]
    fn tracks_held_and_pending_names() {
        let mut claims = NameClaims::default();
        set(&mut claims, "a", "K", json!({"plural": "a", "kind": "K"}));
        set(&mut claims, "b", "K", json!({"plural": "b"}));
        set(&mut claims, "c", "K", json!({"plural": "c"}));
        assert_eq!(taken(&claims, "a", "K"), "[]");
        assert_eq!(taken(&claims, "b", "K"), r#"[Resource("a"), Kind("K")]"#);
        assert_eq!(taken(&claims, "d", "L"), r#"[Resource("a")]"#);
        assert_eq!(next(&claims), "", "a still holds the kind");
        claims.set(&key("root", "", "a.g"), None);
        assert_eq!(next(&claims), "b.g ", "only one waiting CRD is returned");
        for name in ["b.g", "c.g"] {
            claims.set(&key("root", "", name), None);
        }
        assert!(claims.0.is_empty());
    }
}
