//! The flags of the maintenance commands. The store is specified in the same way as for `ferroplane
//! store`.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use fp_store::check_prefix;

use super::super::flags::Args;
use super::super::options::{Backend, backend};
use crate::flags::Error;

/// The default values of `stats --top` and `--depth`.
const TOP: &str = "10";
const DEPTH: &str = "3";

pub fn commands() -> Vec<Command> {
    let stats = command("stats", "Counts keys, rows and bytes")
        .arg(number("top", "The number of prefixes to list, largest first").default_value(TOP))
        .arg(number("depth", "The number of key segments in a prefix").default_value(DEPTH));
    let compact = command("compact", "Discards history and keeps the live keys")
        .arg(number("revision", "Discard history older than this revision"))
        .arg(number("keep", "Keep this many of the newest revisions"))
        .group(ArgGroup::new("until").args(["revision", "keep"]).required(true));
    let verify = command("verify", "Checks a backup, or every row of a store")
        .arg(file("The backup to check. If omitted, the store is checked").required(false));
    let backup = command("backup", "Writes a snapshot of the live keys to a file")
        .arg(file("The file to write, which must not exist, or - for standard output"))
        .arg(
            Arg::new("prefix")
                .long("prefix")
                .value_name("TEXT")
                .help("Only back up keys with this prefix"),
        );
    let restore = command("restore", "Restores a backup into an empty store")
        .arg(file("The backup file, or - for standard input"));
    let migrate =
        command("migrate", "Copies a store into an empty one. All writers must be stopped").arg(
            Arg::new("to")
                .long("to")
                .value_name("ENDPOINT")
                .required(true)
                .help("The destination store, which must be empty"),
        );
    vec![stats, compact, verify, backup, restore, migrate]
}

fn command(name: &'static str, about: &'static str) -> Command {
    let text = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).help(help).action(ArgAction::Append).value_name("VALUE")
    };
    let output = Arg::new("output").short('o').long("output").value_name("FORMAT");
    Command::new(name)
        .about(about)
        .arg(text(
            "endpoint",
            "The store: sqlite://<file>, postgres://... or, except for restore and verify, https://<etcd> [default: sqlite://./db/state.db] [KINE_ENDPOINT]",
        ))
        .arg(text("ca-file", "The CA bundle for verifying the PostgreSQL or etcd server [KINE_CA_FILE]"))
        .arg(text("cert-file", "The client certificate for the server [KINE_CERT_FILE]"))
        .arg(text("key-file", "The private key for --cert-file [KINE_KEY_FILE]"))
        .arg(output.value_parser(["text", "json"]).default_value("text").help("The output format"))
}

fn number(name: &'static str, help: &'static str) -> Arg {
    let parser = value_parser!(i64).range(0..);
    Arg::new(name).long(name).value_name("NUMBER").value_parser(parser).help(help)
}

fn file(help: &'static str) -> Arg {
    let parser = value_parser!(PathBuf);
    Arg::new("file").value_name("FILE").required(true).value_parser(parser).help(help)
}

/// The validated options of a maintenance command.
pub struct ToolOptions {
    pub backend: Backend,
    pub to: Option<Backend>,
    pub file: Option<PathBuf>,
    pub prefix: String,
    pub revision: Option<i64>,
    pub keep: Option<i64>,
    pub top: usize,
    pub depth: usize,
    pub json: bool,
}

impl ToolOptions {
    pub fn from_flags(name: &str, matches: &ArgMatches) -> Result<Self, Error> {
        let env_var = |name: &str| std::env::var(name).ok();
        let args = Args { matches, env_var: &env_var };
        let number = |flag| matches.try_get_one::<i64>(flag).ok().flatten().copied();
        let text = |flag| matches.try_get_one::<String>(flag).ok().flatten();
        let file = matches.try_get_one::<PathBuf>("file").ok().flatten().cloned();
        let prefix = text("prefix").cloned().unwrap_or_default();
        check_prefix(&prefix)
            .map_err(|_| Error::value("prefix", prefix.clone(), "is not a valid key prefix"))?;
        let count = |flag| number(flag).and_then(|n| usize::try_from(n).ok()).unwrap_or(0);
        let options = Self {
            backend: backend(&args, &args.text("endpoint"))?,
            to: text("to").map(|to| backend(&args, to)).transpose()?,
            file,
            prefix,
            revision: number("revision"),
            keep: number("keep"),
            top: count("top"),
            depth: count("depth").max(1),
            json: text("output").is_some_and(|format| format == "json"),
        };
        let endpoint = options.backend.to_string();
        // The default is kine's, and `ferroplane start` keeps its store elsewhere.
        let is_default = !matches.contains_id("endpoint") && env_var("KINE_ENDPOINT").is_none();
        let uses_store = name != "verify" || options.file.is_none();
        if is_default && uses_store && Path::new(".kcp").is_dir() && !Path::new("db").exists() {
            let reason = "does not exist; for the server in .kcp, pass --endpoint=sqlite://.kcp/ferroplane.db";
            return Err(Error::value("endpoint", endpoint, reason));
        }
        if options.to.as_ref() == Some(&options.backend) {
            return Err(Error::value("to", endpoint, "is the same as the source store"));
        }
        let flags = ["endpoint", "ca-file", "cert-file", "key-file"];
        let is_set = |flag: &&str| matches.contains_id(flag);
        if let Some(flag) = flags.into_iter().find(is_set).filter(|_| name == "verify")
            && options.file.is_some()
        {
            return Err(Error::value(
                flag,
                args.text(flag),
                "cannot be combined with a backup file",
            ));
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(line: &str, want: Expect) {
        let name = line.split(' ').next().expect("a name");
        let store = Command::new("store").subcommands(commands());
        let words = std::iter::once("store").chain(line.split(' '));
        let actual = match store.try_get_matches_from(words) {
            Err(e) => e.to_string().lines().next().unwrap_or_default().to_owned(),
            Ok(matches) => {
                let (_, args) = matches.subcommand().expect("a command");
                match ToolOptions::from_flags(name, args) {
                    Err(e) => e.to_string(),
                    Ok(a) => {
                        let to = a.to.map(|to| to.to_string());
                        let ToolOptions { file, prefix, revision, keep, top, json, .. } = a;
                        let backend = a.backend;
                        format!(
                            "{backend} {to:?} {file:?} {prefix:?} {revision:?} {keep:?} {top} {json}"
                        )
                    }
                }
            }
        };
        want.assert_eq(&actual);
    }

    #[test]
    fn parses_commands() {
        check(
            "stats --endpoint=sqlite:///a --top 3 -o json",
            expect![[r#"sqlite:///a None None "" None None 3 true"#]],
        );
        check(
            "backup --prefix=/registry b",
            expect![[r#"sqlite://./db/state.db None Some("b") "/registry" None None 0 false"#]],
        );
        check(
            "compact --keep=5",
            expect![[r#"sqlite://./db/state.db None None "" None Some(5) 0 false"#]],
        );
        check(
            "migrate --endpoint=sqlite:///a --to postgres://u:secret@h/d",
            expect![[r#"sqlite:///a Some("postgres://u@h/d") None "" None None 0 false"#]],
        );
    }

    #[test]
    fn rejects_invalid_flags() {
        check("compact", expect!["error: the following required arguments were not provided:"]);
        check(
            "compact --keep=-1",
            expect![
                "error: invalid value '-1' for '--keep <NUMBER>': -1 is not in 0..9223372036854775807"
            ],
        );
        check("backup", expect!["error: the following required arguments were not provided:"]);
        check("stats -o yaml", expect!["error: invalid value 'yaml' for '--output <FORMAT>'"]);
        check(
            "migrate --endpoint=sqlite:///a --to=sqlite:///a",
            expect!["--to=sqlite:///a: is the same as the source store"],
        );
        check(
            "verify --endpoint=sqlite:///a b",
            expect!["--endpoint=sqlite:///a: cannot be combined with a backup file"],
        );
        check(
            "restore --endpoint=nats://h b",
            expect![
                "--endpoint=nats://h: this kind of store is not supported; use sqlite://<file> or postgres://..."
            ],
        );
    }
}
