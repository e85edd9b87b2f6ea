//! The `ferroplane` binary, with the subcommands `start`, `store`, `front`, `roll` and `supervise`.
//! It also acts as a kubectl plugin when invoked under a plugin's name.

mod address;
mod admin;
mod allocator;
mod audit;
mod auth;
mod bootstrap;
mod config_file;
mod container;
mod feature_gates;
mod flags;
mod front;
mod keys;
mod leadership;
mod logging;
mod machine;
mod manifest;
mod manual;
mod metrics;
mod mounts;
mod object_reader;
mod options;
mod progress;
mod roll;
mod root_dir;
mod shutdown;
mod start;
mod store;
mod supervise;
mod surface;
mod threads;
mod traces;
mod unenforced;
mod version;
mod webhook_config;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use flags::Args;
use options::Options;

/// The `-v` level at which debug logging starts and startup logs are no longer buffered.
const DEBUG_VERBOSITY: u8 = 4;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let binary_name =
        args.first().and_then(|a| a.rsplit('/').next()).unwrap_or("ferroplane").to_owned();
    if fp_cli::is_plugin(&binary_name) {
        return ExitCode::from(fp_cli::run(&binary_name, &args[1..]));
    }
    let matches = command(&binary_name).get_matches_from(args);
    match matches.subcommand() {
        Some(("start", sub_matches)) if sub_matches.subcommand_matches("options").is_some() => {
            let mut start = flags::command()
                .bin_name(format!("{binary_name} start"))
                .mut_args(|flag| flag.hide(false))
                .after_help(None);
            // `println!` would panic if a pager has closed the pipe.
            let _ = writeln!(std::io::stdout(), "{}", start.render_help());
            ExitCode::SUCCESS
        }
        Some(("start", sub_matches)) => {
            disable_huge_pages();
            start(sub_matches)
        }
        Some(("store", sub_matches)) => {
            disable_huge_pages();
            store(sub_matches)
        }
        Some(("front", sub_matches)) if sub_matches.subcommand().is_some() => {
            let (name, sub_matches) = sub_matches.subcommand().expect("checked by the match guard");
            exit_code(front::tools::run(name, sub_matches))
        }
        Some(("front", sub_matches)) => {
            disable_huge_pages();
            logging::init(&logging::Config { json: false, verbosity: 2, quiet: false });
            exit_code(front::run(sub_matches))
        }
        Some(("roll", sub_matches)) => {
            roll::run(sub_matches).map_or_else(|error| fail(&error), ExitCode::from)
        }
        Some(("supervise", sub_matches)) => {
            disable_huge_pages();
            exit_code(supervise::run(sub_matches))
        }
        Some((fp_roll::process::COMMAND, sub_matches)) => exit_code(roll::exec(sub_matches)),
        Some(("storage-manifest", sub_matches)) => exit_code(manifest::run(sub_matches)),
        Some(("version", sub_matches)) => exit_code(version::print(sub_matches)),
        Some(("completion", sub_matches)) => {
            exit_code(manual::print_completion(command(&binary_name), sub_matches))
        }
        Some(("man", sub_matches)) => {
            exit_code(manual::write_man_pages(command(&binary_name), sub_matches))
        }
        _ => ExitCode::FAILURE,
    }
}

/// Disables transparent huge pages, with which the allocator would use 30 MB for 15 MB of data.
/// Does nothing if the kernel does not support this.
fn disable_huge_pages() {
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Builds the command line. The binary behaves the same when invoked as `kcp`.
fn command(binary_name: &str) -> Command {
    let name = if binary_name == "kcp" { "kcp" } else { "ferroplane" };
    Command::new(name)
        .about("Many isolated, lightweight Kubernetes-style control planes in one binary")
        .version(version::GIT_VERSION)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(flags::command())
        .subcommand(store::command())
        .subcommand(front::command())
        .subcommand(roll::command())
        .subcommand(supervise::command())
        .subcommand(roll::exec_command())
        .subcommand(manifest::command())
        .subcommand(version::command())
        .subcommand(manual::completion_command())
        .subcommand(manual::man_command())
}

/// Runs `ferroplane start`. On failure, prints a one-line error and returns exit code 1.
fn start(sub_matches: &ArgMatches) -> ExitCode {
    let (options, warnings) = match Options::from_flags(&Args(sub_matches)) {
        Ok(parsed) => parsed,
        Err(error) => return fail(&error.into()),
    };
    if options.profiling {
        fp_profile::heap::enable();
    }
    let exporter = match options.tracing_file.as_deref().map(traces::Exporter::start).transpose() {
        Ok(exporter) => exporter,
        Err(error) => return fail(&error),
    };
    let config = logging::Config {
        json: options.json_logs,
        verbosity: options.verbosity,
        quiet: std::io::stdout().is_terminal() && !options.verbose,
    };
    logging::init_with_tracer(&config, exporter.as_ref().map(traces::Exporter::tracer));
    // At debug verbosity, print logs immediately.
    if options.verbosity < DEBUG_VERBOSITY {
        logging::start_buffering();
    }
    let result = start::run(&options, &warnings);
    match result {
        Ok(()) => {
            logging::stop_buffering();
            ExitCode::SUCCESS
        }
        Err(error) => {
            logging::discard_buffer();
            fail(&error)
        }
    }
}

/// Runs `ferroplane store` or one of its subcommands.
fn store(sub_matches: &ArgMatches) -> ExitCode {
    if let Some((name, sub_matches)) = sub_matches.subcommand() {
        logging::init(&logging::Config { json: false, verbosity: 1, quiet: true });
        return store::run_tool(name, sub_matches)
            .map_or_else(|error| fail(&error), ExitCode::from);
    }
    let env_var = |name: &str| std::env::var(name).ok();
    let args = store::Args { matches: sub_matches, env_var: &env_var };
    let (options, warnings) = match store::Options::from_flags(&args) {
        Ok(parsed) => parsed,
        Err(error) => return fail(&error.into()),
    };
    let verbosity = if options.debug { DEBUG_VERBOSITY } else { 2 };
    logging::init(&logging::Config { json: options.json_logs, verbosity, quiet: false });
    match store::run(&options, &warnings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    result.map_or_else(|error| fail(&error), |()| ExitCode::SUCCESS)
}

fn fail(error: &anyhow::Error) -> ExitCode {
    // `eprintln!` would panic if the log's disk is full.
    let _ = writeln!(std::io::stderr(), "error: {error:#}");
    ExitCode::FAILURE
}
