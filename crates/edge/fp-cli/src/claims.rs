//! `kubectl kcp claims get|accept|reject`: lists and changes the permission claims of APIBindings.

use anyhow::{anyhow, bail, ensure};

use crate::binding::{self, API_BINDINGS, Binding, GroupResource};
use crate::columns;
use crate::decision::{Decision, State};
use crate::session::{List, Session};
use crate::streams::Streams;

/// The number of spaces between columns, as in kubectl's tables.
const COLUMN_GAP: usize = 3;

/// Prints the claims of the binding `name`, or of all bindings if `name` is empty.
pub fn print(session: &Session<'_>, name: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let url = session.current()?;
    let path = url.path();
    let bindings = if name.is_empty() {
        let list = session.client.get::<List<Binding>>(path, API_BINDINGS, "");
        list.map_err(|e| anyhow!("error listing APIBindings in \"{path}\" workspace: {e}"))?.items
    } else {
        let binding = session.client.get(path, API_BINDINGS, name);
        vec![binding.map_err(|e| anyhow!("error finding APIBinding: {e}"))?]
    };
    Ok(streams.out.write_all(table(&bindings).as_bytes())?)
}

/// Sets the state of the claim that the flags select on the binding `name`.
pub fn decide(
    session: &Session<'_>,
    name: &str,
    state: State,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    ensure!(!name.is_empty(), "error APIBinding name is missing");
    let resource = session.flags.text("resource");
    let identity_hash = session.flags.text("identity-hash");
    let subject = match (resource, identity_hash) {
        (Some(resource), _) => format!("claim {resource:?}"),
        (None, Some(hash)) => format!("claim with identity hash {hash:?}"),
        (None, None) => bail!("--resource or --identity-hash is required"),
    };
    let decision = Decision { state, resource: resource.map(GroupResource::parse), identity_hash };
    let url = session.current()?;
    let binding = binding::update_claims(&session.client, url.path(), name, |exported, claims| {
        decision.apply(exported, claims)
    })
    .map_err(|e| anyhow!("error updating permission claim for APIBinding {name:?}: {e}"))?;
    if state == State::Accepted {
        streams.err.write_all(verb_warnings(&binding, &decision).as_bytes())?;
    }
    let state = state.as_str().to_lowercase();
    Ok(writeln!(streams.out, "{subject} on APIBinding {name:?} is {state}")?)
}

/// Formats the claims in each binding's spec, followed by those that still need a decision.
fn table(bindings: &[Binding]) -> String {
    let mut text = "APIBINDING\tGROUP-RESOURCE\tVERBS\tSTATUS\n".to_owned();
    for Binding { metadata, spec, status } in bindings {
        let decided = &spec.permission_claims;
        let exported = status.export_permission_claims.iter();
        let pending = exported.filter(|claim| !decided.iter().any(|c| c.same_resource(claim)));
        for claim in decided.iter().chain(pending) {
            let state = if claim.state.is_empty() { "Pending" } else { &claim.state };
            let (resource, verbs) = (claim.resource.name(), claim.verbs.join(","));
            text.push_str(&format!("{}\t{resource}\t{verbs}\t{state}\n", metadata.name));
        }
    }
    columns::align(&text, COLUMN_GAP)
}

/// Warns about accepted claims that grant fewer verbs than the export asks for.
fn verb_warnings(binding: &Binding, decision: &Decision<'_>) -> String {
    let exported = &binding.status.export_permission_claims;
    let mut text = String::new();
    for claim in binding.spec.permission_claims.iter().filter(|claim| decision.matches(claim)) {
        let Some(asked) = exported.iter().find(|c| c.same_resource(claim)) else { continue };
        let granted = claim.verb_set();
        if !granted.contains("*") && !granted.is_superset(&asked.verb_set()) {
            text.push_str(&format!(
                "Warning: the APIBinding grants {} but the APIExport asks for {}. Edit the \
                 APIBinding to grant more.\n",
                claim.verbs.join(","),
                asked.verbs.join(",")
            ));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn reports_pending_and_narrowed_claims() {
        let text = b"
            metadata: {name: b}
            spec: {permissionClaims: [{resource: secrets, verbs: [get], state: Accepted}]}
            status:
              exportPermissionClaims:
              - {group: x.io, resource: cats, identityHash: h, verbs: [list, get]}
              - {resource: secrets, verbs: [get, list]}";
        let binding = fp_object::yaml::decode_config(text).expect("a binding");
        let decision = Decision { state: State::Accepted, resource: None, identity_hash: None };
        expect![[r#"
            Warning: the APIBinding grants get but the APIExport asks for get,list. Edit the APIBinding to grant more.
        "#]].assert_eq(&verb_warnings(&binding, &decision));
        expect![[r#"
            APIBINDING   GROUP-RESOURCE   VERBS      STATUS
            b            secrets          get        Accepted
            b            cats.x.io        list,get   Pending
        "#]]
        .assert_eq(&table(&[binding]));
    }
}
