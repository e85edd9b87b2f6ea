//! The version reported by `/version`, `ferroplane version` and `--version`.

use std::io::Write;

use clap::{Arg, ArgMatches, Command};
use fp_object::Value;
use serde_json::json;

/// The Kubernetes version that this server emulates.
const MAJOR: &str = "1";
const MINOR: &str = "36";

/// A version that clients can parse.
pub const GIT_VERSION: &str = concat!("v1.36.0+ferroplane-", env!("CARGO_PKG_VERSION"));

/// `make dist` sets these from the last commit. Other builds leave them out, so that a commit does
/// not cause a rebuild.
const COMMIT: Option<&str> = option_env!("FERROPLANE_COMMIT");
const COMMIT_DATE: Option<&str> = option_env!("FERROPLANE_COMMIT_DATE");
const TREE_STATE: Option<&str> = option_env!("FERROPLANE_TREE_STATE");

pub fn command() -> Command {
    let output = Arg::new("output").long("output").short('o').value_parser(["text", "json"]);
    Command::new("version").about("Prints the version").arg(
        output.default_value("text").help("The output format. json has the fields of /version"),
    )
}

pub fn print(matches: &ArgMatches) -> anyhow::Result<()> {
    let text = if matches.get_one::<String>("output").is_some_and(|format| format == "json") {
        serde_json::to_string_pretty(&document())?
    } else {
        let commit = match (COMMIT, COMMIT_DATE, TREE_STATE) {
            (Some(commit), Some(date), Some(state)) => format!("{commit} ({date}, {state})"),
            _ => "unknown (not a release build)".to_owned(),
        };
        let version = env!("CARGO_PKG_VERSION");
        format!("Ferroplane {version}\nKubernetes API: {MAJOR}.{MINOR}\nCommit: {commit}")
    };
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

/// Returns the `/version` response (apimachinery's `version.Info`).
pub fn document() -> Value {
    json!({
        "major": MAJOR,
        "minor": MINOR,
        "emulationMajor": MAJOR,
        "emulationMinor": MINOR,
        "minCompatibilityMajor": MAJOR,
        "minCompatibilityMinor": "35",
        "gitVersion": GIT_VERSION,
        "gitCommit": COMMIT.unwrap_or(""),
        "gitTreeState": TREE_STATE.unwrap_or(""),
        "buildDate": COMMIT_DATE.unwrap_or("1970-01-01T00:00:00Z"),
        "goVersion": "",
        "compiler": "rustc",
        "platform": format!("{}/{}", std::env::consts::OS, goarch()),
    })
}

/// Returns Go's name for the CPU architecture.
fn goarch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
