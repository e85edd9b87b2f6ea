//! Compares the claims that a binding accepts with those that its export requests.
//!
//! The reasons and messages are those of kcp's `pkg/reconciler/apis/permissionclaimlabel`.

use std::collections::{BTreeMap, BTreeSet};

use fp_kcp::api::PermissionClaim;
use fp_kcp::claims;
use fp_kcp::conditions::Condition;
use fp_kcp::names::condition::PERMISSION_CLAIMS_VALID;

/// The maximum numbers of claims that a message lists.
const INVALID_SHOWN_MAX: usize = 10;
const MISMATCHES_SHOWN_MAX: usize = 5;

/// Returns the condition `PermissionClaimsValid`.
pub fn validity(in_binding: &[PermissionClaim], in_export: &[PermissionClaim]) -> Condition {
    let requested: BTreeMap<_, _> = in_export.iter().map(|claim| (claim.key(), claim)).collect();
    let accepted: BTreeMap<_, _> = in_binding
        .iter()
        .filter(|claim| claim.is_accepted())
        .map(|claim| (claim.key(), claim))
        .collect();
    let (mut invalid, mut mismatches) = (Vec::new(), Vec::new());
    for (key, claim) in accepted {
        let name = format!("{}.{}", claim.resource, claim.group);
        match (requested.get(&key), claims::selector(claim)) {
            (None, _) => invalid.push(format!(
                "unexpected/invalid claim for {name} (identity {:?})",
                claim.identity_hash
            )),
            (_, Err(error)) => invalid.push(format!("invalid selector for {name}: {error}")),
            (Some(requested), Ok(_)) => {
                mismatches.extend(mismatch(claim, requested).map(|text| format!("{name} ({text})")))
            }
        }
    }
    if !invalid.is_empty() {
        let (n, n_shown) = (invalid.len(), invalid.len().min(INVALID_SHOWN_MAX));
        let list =
            if n == 1 { invalid.remove(0) } else { format!("[{}]", invalid[..n_shown].join(", ")) };
        let message = format!(
            "{n} unexpected and/or invalid permission claims (showing first {n_shown}): {list}"
        );
        return Condition::new_false(
            PERMISSION_CLAIMS_VALID,
            "InvalidPermissionClaims",
            "Error",
            message,
        );
    }
    if !mismatches.is_empty() {
        let (n, n_shown) = (mismatches.len(), mismatches.len().min(MISMATCHES_SHOWN_MAX));
        let list = mismatches[..n_shown].join(", ");
        let message = format!(
            "{n} permission claim(s) have mismatched verbs or selectors (showing first {n_shown}): {list}"
        );
        return Condition::new_false(
            PERMISSION_CLAIMS_VALID,
            "PermissionClaimsMismatch",
            "Warning",
            message,
        );
    }
    Condition::new_true(PERMISSION_CLAIMS_VALID)
}

fn mismatch(accepted: &PermissionClaim, requested: &PermissionClaim) -> Option<String> {
    let mut parts = Vec::new();
    let has_wildcard = accepted.verbs.iter().chain(&requested.verbs).any(|verb| verb == "*");
    if !has_wildcard
        && BTreeSet::from_iter(&accepted.verbs) != BTreeSet::from_iter(&requested.verbs)
    {
        parts.push(format!(
            "verbs: accepted [{}], exported [{}]",
            accepted.verbs.join(" "),
            requested.verbs.join(" ")
        ));
    }
    if requested.default_selector.is_some() && requested.default_selector != accepted.selector {
        parts.push("selector differs from defaultSelector".into());
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}
