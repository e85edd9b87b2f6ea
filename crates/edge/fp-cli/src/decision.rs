//! Computes the permission claims of a binding after the user accepts or rejects some of them.
//!
//! Invariant: a decision never changes the verbs or the selector of a claim that the binding already
//! has, because the user may have narrowed them.

use anyhow::{bail, ensure};
use serde_json::json;

use crate::binding::{Claim, GroupResource};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    Accepted,
    Rejected,
}

impl State {
    pub fn as_str(self) -> &'static str {
        match self {
            State::Accepted => "Accepted",
            State::Rejected => "Rejected",
        }
    }
}

/// A state for the claims that match a resource and an identity. `None` matches every claim.
pub struct Decision<'a> {
    pub state: State,
    pub resource: Option<GroupResource>,
    pub identity_hash: Option<&'a str>,
}

impl Decision<'_> {
    pub fn matches(&self, claim: &Claim) -> bool {
        self.resource.as_ref().is_none_or(|resource| *resource == claim.resource)
            && self.identity_hash.is_none_or(|hash| hash == claim.identity_hash)
    }

    /// Applies the decision to a binding's `claims`, and adds those that only the export lists.
    pub fn apply(&self, exported: &[Claim], mut claims: Vec<Claim>) -> anyhow::Result<Vec<Claim>> {
        for claim in exported.iter().filter(|claim| self.matches(claim)) {
            add_if_missing(&mut claims, claim);
        }
        let mut matched = Vec::new();
        for claim in claims.iter_mut().filter(|claim| self.matches(claim)) {
            claim.state = self.state.as_str().to_owned();
            matched.push(claim.resource.name());
        }
        let wanted = match (&self.resource, self.identity_hash) {
            (None, None) => return Ok(claims),
            (Some(resource), None) => resource.name(),
            (Some(resource), Some(hash)) => format!("{}:{hash}", resource.name()),
            (None, Some(hash)) => format!("identity hash {hash:?}"),
        };
        if matched.is_empty() {
            let names: Vec<_> = exported.iter().map(Claim::display_name).collect();
            bail!("no claim matches {wanted}; the APIExport claims [{}]", names.join(", "));
        }
        // All resources of an export share its identity, so a hash could grant more than intended.
        ensure!(
            matched.len() == 1 || self.resource.is_some() || self.state == State::Rejected,
            "{wanted} matches {}; choose one with --resource",
            matched.join(", ")
        );
        Ok(claims)
    }
}

fn add_if_missing(claims: &mut Vec<Claim>, exported: &Claim) {
    if claims.iter().any(|claim| claim.same_resource(exported)) {
        return;
    }
    // Go's `bind apiexport` omits the identity, which makes the claim invalid.
    let lacks_identity =
        |c: &&mut Claim| c.resource == exported.resource && c.identity_hash.is_empty();
    if let Some(claim) = claims.iter_mut().find(lacks_identity) {
        claim.identity_hash.clone_from(&exported.identity_hash);
        return;
    }
    let mut claim = exported.clone();
    let selector = claim.other.remove("defaultSelector").unwrap_or(json!({ "matchAll": true }));
    claim.other.insert("selector".to_owned(), selector);
    claims.push(claim);
}

#[cfg(test)]
mod tests;
