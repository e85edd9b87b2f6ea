//! Validates the flags of `kubectl kcp quickstart`.

use std::time::Duration;

use anyhow::{bail, ensure};
use fp_object::names;

use crate::flags::Flags;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Options<'a> {
    pub scenario: Scenario,
    pub prefix: &'a str,
    pub timeout: Duration,
}

pub enum Scenario {
    ApiProvider { with_samples: bool },
    Workspaces(TreeShape),
}

/// The parameters of a random tree of workspaces.
#[derive(Clone, Copy)]
pub struct TreeShape {
    pub depth: usize,
    pub count: usize,
    pub seed: i64,
}

impl<'a> Options<'a> {
    pub fn parse(flags: &'a Flags) -> anyhow::Result<Self> {
        let scenario = parse_scenario(flags)?;
        // An unset shell variable must not make `--cleanup` delete the default workspaces.
        let prefix = flags.raw("name-prefix").unwrap_or("quickstart");
        ensure!(!prefix.is_empty(), "--name-prefix must not be empty");
        let longest = match &scenario {
            Scenario::ApiProvider { .. } => format!("{prefix}-provider"),
            Scenario::Workspaces(shape) => format!("{prefix}-ws-{}", shape.count),
        };
        for name in [format!("{prefix}-org"), longest] {
            let errors = names::dns1123_label_errors(&name).join(" ");
            ensure!(
                errors.is_empty(),
                "--name-prefix {prefix:?} produces invalid workspace name {name:?}: [{errors}]"
            );
        }
        let timeout = flags.duration("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
        Ok(Self { scenario, prefix, timeout })
    }
}

fn parse_scenario(flags: &Flags) -> anyhow::Result<Scenario> {
    let with_samples = flags.is_enabled("with-samples");
    match flags.text("scenario").unwrap_or("api-provider") {
        "api-provider" => {
            for flag in ["tree-depth", "tree-count", "tree-seed"] {
                ensure!(flags.raw(flag).is_none(), "--{flag} requires --scenario workspaces");
            }
            Ok(Scenario::ApiProvider { with_samples })
        }
        "workspaces" => {
            ensure!(!with_samples, "--with-samples requires --scenario api-provider");
            let depth = flags.integer("tree-depth")?.unwrap_or(3);
            let count = flags.integer("tree-count")?.unwrap_or(50);
            let seed = flags.integer("tree-seed")?.filter(|seed| *seed != 0);
            ensure!(depth >= 1, "--tree-depth must be >= 1, got {depth}");
            ensure!(count >= 0, "--tree-count must be >= 0, got {count}");
            Ok(Scenario::Workspaces(TreeShape {
                depth: depth.try_into()?,
                count: count.try_into()?,
                seed: seed.unwrap_or_else(|| fastrand::i64(1..)),
            }))
        }
        other => bail!(
            "failed to get scenario: unknown scenario {other:?}, available: [api-provider workspaces]"
        ),
    }
}
