//! `kubectl kcp quickstart`: creates example workspaces and APIs, or deletes them again.
//!
//! A run reuses the objects of an earlier run, so the user can repeat it after a failure. A random
//! tree is only the same with the same `--tree-seed`.

mod api_provider;
mod cleanup;
mod options;
mod runner;
mod workspaces;

use fp_base::ClusterPath;

use self::options::{Options, Scenario};
use self::runner::Runner;
use crate::session::Session;
use crate::streams::Streams;
use crate::{client, enter};

/// Runs the scenario that the flags select, in `root` unless `--workspace` is set.
pub fn run(session: &Session<'_>, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let options = Options::parse(session.flags)?;
    let parent = match session.flags.text("workspace") {
        Some(_) => session.current()?.path().clone(),
        None => ClusterPath::parse("root")?,
    };
    if let Err(error @ client::Error::Transport { .. }) = session.client.discover(&parent, "/api") {
        let server = session.server.split("/clusters/").next().unwrap_or_default();
        writeln!(
            streams.err,
            "\nCannot reach kcp at {server}.\n\
             Make sure kcp is running. To start it:\n  ferroplane start --bind-address=127.0.0.1\n\n\
             Then set your kubeconfig:\n  export KUBECONFIG=.kcp/admin.kubeconfig\n"
        )?;
        return Err(error.into());
    }
    let mut runner = Runner::new(&session.client, &options, &parent, streams.out);
    if session.flags.is_enabled("cleanup") {
        cleanup::run(&mut runner, &options.scenario)?;
        if let Err(error) = enter::run(session, &format!(":{parent}"), false, streams) {
            writeln!(
                streams.err,
                "Warning: cleanup succeeded but could not switch kubeconfig to :{parent}: {error}"
            )?;
        }
        return Ok(());
    }
    let destination = match options.scenario {
        Scenario::ApiProvider { with_samples } => api_provider::run(&mut runner, with_samples)?,
        Scenario::Workspaces(shape) => workspaces::run(&mut runner, shape)?,
    };
    if session.flags.is_enabled("enter") {
        enter::run(session, &format!(":{destination}"), false, streams)?;
    }
    Ok(())
}
