//! Builds the command line of `ferroplane store` and its subcommands.

use clap::{Arg, ArgAction, Command};

use super::flags::Support::{Ignored, Supported, Unsupported};
use super::flags::{FLAGS, Flag};
use super::tools;

pub fn command() -> Command {
    let args = FLAGS.iter().map(|flag| {
        let arg = Arg::new(flag.name).long(flag.name).help(help(flag)).action(ArgAction::Append);
        match flag.is_bool {
            true => arg
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_name("true|false"),
            false => arg.num_args(1).allow_hyphen_values(true).value_name("VALUE"),
        }
    });
    Command::new("store")
        .about(
            "Serves a store to etcd clients as a replacement for kine, or backs it up, \
             verifies it or migrates it",
        )
        .args(args)
        .subcommands(tools::commands())
        .args_conflicts_with_subcommands(true)
}

fn help(flag: &Flag) -> String {
    let text = match flag.support {
        Supported("", help) => help.to_owned(),
        Supported(default, help) => format!("{help} [default: {default}]"),
        Ignored(reason) => format!("Accepted for compatibility with kine, but ignored: {reason}"),
        Unsupported(reason) => format!("Not supported: {reason}"),
    };
    match flag.env_var {
        "" => text,
        env_var => format!("{text} [{env_var}]"),
    }
}
