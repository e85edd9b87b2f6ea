//! `ferroplane completion` and `ferroplane man`, which describe the command line to other programs.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Arg, ArgMatches, Command, value_parser};
use clap_complete::Shell;
use clap_mangen::roff::{Roff, roman};

const PLUGINS: [(&str, &str); 3] = [
    ("kubectl-ws", "navigate workspaces"),
    ("kubectl-create-workspace", "create a workspace"),
    ("kubectl-kcp", "bind APIs, manage permission claims and explain problems"),
];

pub fn completion_command() -> Command {
    Command::new("completion")
        .about("Prints a completion script for a shell")
        .after_help(
            "For example, add `source <(ferroplane completion bash)` to ~/.bashrc.\n\
             kubectl's own completion covers the plugins.",
        )
        .arg(Arg::new("shell").required(true).value_parser(value_parser!(Shell)))
}

pub fn man_command() -> Command {
    Command::new("man")
        .about("Writes the man pages to a directory")
        .hide(true)
        .arg(Arg::new("directory").required(true).value_parser(value_parser!(PathBuf)))
}

pub fn print_completion(mut command: Command, matches: &ArgMatches) -> Result<()> {
    let shell = *matches.get_one::<Shell>("shell").expect("a required argument");
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    Ok(std::io::stdout().write_all(&script)?)
}

pub fn write_man_pages(command: Command, matches: &ArgMatches) -> Result<()> {
    let dir = matches.get_one::<PathBuf>("directory").expect("a required argument");
    let command = command.mut_subcommand("start", |start| start.mut_args(|flag| flag.hide(false)));
    clap_mangen::generate_to(command.version(env!("CARGO_PKG_VERSION")), dir)
        .and_then(|()| {
            PLUGINS.iter().try_for_each(|(name, about)| write_plugin_page(dir, name, about))
        })
        .with_context(|| format!("cannot write to {}", dir.display()))
}

fn write_plugin_page(dir: &Path, name: &str, about: &str) -> std::io::Result<()> {
    let help = fp_cli::manual(name).expect("the name of a plugin");
    let mut page = Roff::new();
    page.control("TH", [name, "1"])
        .control("SH", ["NAME"])
        .text([roman(format!("{name} - {about}"))]);
    page.control("SH", ["DESCRIPTION"]).control("nf", []);
    for line in help.lines() {
        page.text([roman(line)]);
    }
    std::fs::write(dir.join(format!("{name}.1")), page.control("fi", []).render())
}
