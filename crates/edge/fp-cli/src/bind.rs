//! `kubectl kcp bind apiexport <path:name>`: creates an APIBinding and waits until it is bound.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use fp_base::ClusterPath;

use crate::binding::{self, API_BINDINGS, API_EXPORTS, Binding, Claim, Export, GroupResource};
use crate::decision::{Decision, State};
use crate::flags::Flags;
use crate::session::Session;
use crate::streams::Streams;
use crate::wait::Deadline;
use crate::why;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

const ACCEPT: &str = "accept-permission-claim";
const REJECT: &str = "reject-permission-claim";
const ACCEPT_ALL: &str = "accept-all-permission-claims";
const REJECT_ALL: &str = "reject-all-permission-claims";

/// Binds the export `reference` in the current workspace.
pub fn run(
    session: &Session<'_>,
    reference: &str,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let Session { flags, client, .. } = session;
    let (path, export) = parse_reference(reference)?;
    let decisions = parse_decisions(flags)?;
    let timeout = flags.duration("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    let name = flags.text("name").unwrap_or(export);
    let workspace = session.current()?;
    let plan = |exported: &[Claim], claims| {
        decisions.iter().try_fold(claims, |claims, decision| decision.apply(exported, claims))
    };

    let mut claims = Vec::new();
    let mut decide_later = false;
    if !decisions.is_empty() {
        match client.get::<Export>(&path, API_EXPORTS, export) {
            Ok(export) => claims = plan(&export.spec.permission_claims, claims)?,
            // A user who may bind an export but not read it sees its claims in the binding's status.
            Err(error) if error.is_forbidden() => decide_later = true,
            Err(error) => bail!("failed to get APIExport {export:?}: {error}"),
        }
    }
    let object = binding::object(name, &path, export, &claims);
    client
        .create::<Binding>(workspace.path(), API_BINDINGS, &object)
        .map_err(|e| anyhow!("failed to create APIBinding: {e}"))?;
    writeln!(streams.out, "apibinding {name} created. Waiting to successfully bind ...")?;
    let deadline = Deadline::after(timeout);
    let bound = why::poll_and_explain(
        session,
        (API_BINDINGS, name),
        deadline,
        Binding::is_bound,
        streams.err,
    )
    .and_then(|binding| binding.check_bound(deadline));
    if decide_later {
        bound
            .and_then(|()| binding::update_claims(client, workspace.path(), name, plan))
            .map_err(|e| anyhow!("{name} was created without permission claims; add them with `kubectl kcp claims accept`: {e}"))?;
    } else {
        bound?;
    }
    Ok(writeln!(streams.out, "{name} created and bound.")?)
}

fn parse_reference(text: &str) -> anyhow::Result<(ClusterPath, &str)> {
    ensure!(
        !text.is_empty(),
        "`root:ws:apiexport_object` reference to bind is required as an argument"
    );
    let (path, name) = text.strip_prefix(':').unwrap_or(text).rsplit_once(':').unwrap_or_default();
    let path = ClusterPath::parse(path).ok().filter(|_| !name.is_empty()).context(
        "fully qualified reference to workspace where APIExport exists is required. The format is \
         `<logical-cluster-name>:<apiexport>` or `<full>:<path>:<to>:<apiexport>`",
    )?;
    Ok((path, name))
}

fn parse_decisions(flags: &Flags) -> anyhow::Result<Vec<Decision<'static>>> {
    ensure!(
        !(flags.is_enabled(ACCEPT_ALL) && flags.is_enabled(REJECT_ALL)),
        "cannot use both --{ACCEPT_ALL} and --{REJECT_ALL}"
    );
    let mut decisions = Vec::new();
    for (state, all, some, opposite) in [
        (State::Accepted, ACCEPT_ALL, ACCEPT, REJECT),
        (State::Rejected, REJECT_ALL, REJECT, ACCEPT),
    ] {
        if flags.is_enabled(all) {
            ensure!(flags.text(some).is_none(), "cannot use --{all} with --{some}");
            ensure!(
                flags.text(opposite).is_none(),
                "cannot use --{all} together with --{opposite}"
            );
            decisions.push(Decision { state, resource: None, identity_hash: None });
        }
        for resource in flags.list(some).map(GroupResource::parse) {
            ensure!(
                flags.list(opposite).all(|other| GroupResource::parse(other) != resource),
                "accepted permission claim {0} conflicts with rejected permission claim {0}",
                resource.name()
            );
            decisions.push(Decision { state, resource: Some(resource), identity_hash: None });
        }
    }
    Ok(decisions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_export_references() {
        for text in ["root:a:x.io", ":root:a:x.io"] {
            let (path, name) = parse_reference(text).expect("a reference");
            assert_eq!((path.as_str(), name), ("root:a", "x.io"));
        }
        for text in ["", "x", ":x", "root:", "ROOT:x"] {
            assert!(parse_reference(text).is_err(), "{text}");
        }
    }
}
