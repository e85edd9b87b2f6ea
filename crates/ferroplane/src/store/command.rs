//! Builds the command line of `ferroplane store` and its subcommands.

use clap::{Arg, ArgAction, Command};

use super::flags::Class::{Acts, NoMeaning, Refused};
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
        .about("Serves a store to clients of etcd, in kine's place; or backs it up, checks it, moves it")
        .args(args)
        .subcommands(tools::commands())
        .args_conflicts_with_subcommands(true)
}

fn help(flag: &Flag) -> String {
    let text = match flag.class {
        Acts("", help) => help.to_owned(),
        Acts(default, help) => format!("{help} [default: {default}]"),
        NoMeaning(why) => format!("accepted for kine's sake, without effect: {why}"),
        Refused(why) => format!("refused: {why}"),
    };
    match flag.variable {
        "" => text,
        variable => format!("{text} [{variable}]"),
    }
}
