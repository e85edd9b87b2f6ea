//! `kubectl kcp quickstart --cleanup`: deletes the organization workspace with all its content.

use std::time::Duration;

use anyhow::ensure;

use super::options::Scenario;
use super::runner::{Runner, check_label};
use crate::session::{self, WORKSPACES};
use crate::wait::Deadline;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub fn run(runner: &mut Runner<'_>, scenario: &Scenario) -> anyhow::Result<()> {
    let name = format!("{}-org", runner.prefix);
    let content = match scenario {
        Scenario::ApiProvider { .. } => "provider and consumer".to_owned(),
        Scenario::Workspaces(shape) => format!("{} child workspaces", shape.count),
    };
    writeln!(runner.out, "Cleaning up quickstart resources with prefix {:?}...\n", runner.prefix)?;
    writeln!(
        runner.out,
        "Step 1: Deleting organization workspace {name:?} (cascades {content})..."
    )?;
    delete_and_wait(runner, &name)?;
    Ok(writeln!(runner.out, "\nCleanup complete.")?)
}

fn delete_and_wait(runner: &mut Runner<'_>, name: &str) -> anyhow::Result<()> {
    let Runner { client, parent, deadline, .. } = *runner;
    let fetch = || match session::get_workspace(client, parent, name) {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    };
    let Some(workspace) = fetch()? else { return Ok(()) };
    check_label(&workspace)?;
    client.delete(parent, WORKSPACES, name)?;
    writeln!(
        runner.out,
        "  Waiting for workspace {name:?} and all children to finish terminating..."
    )?;
    let done = |found: &Option<_>| found.is_none() || deadline.has_passed();
    while let Some(workspace) = Deadline::after(PROGRESS_INTERVAL).poll(fetch, done)? {
        ensure!(
            !deadline.has_passed(),
            "timed out waiting for workspace {name:?} to terminate {}",
            workspace.status.describe()
        );
        writeln!(runner.out, "  Still terminating (cascading deletion in progress)...")?;
    }
    Ok(())
}
