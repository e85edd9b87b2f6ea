//! Parses the plugins' command lines.
//!
//! The grammar and error messages match pflag and cobra, which the Go plugins use: `--name value`,
//! `--name=value`, `-n value`, `-nvalue`, grouped switches, flags before or after arguments, and
//! `--` to end the flags.
//!
//! Invariant: after [`parse`], [`Flags`] only contains flags that the command accepts.

use std::collections::BTreeMap;

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    pub command: Command,
    pub flags: Flags,
    pub args: Vec<String>,
}

/// A plugin subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `ws [path]` and `ws use path`.
    Use,
    Current,
    Create,
    CreateContext,
    Tree,
    Help,
    Version,
}

/// The plugin binary that was invoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryPoint {
    /// `kubectl ws`, with subcommands.
    Workspace,
    /// `kubectl create workspace`.
    Create,
}

/// The flags that were set, keyed by long name. A switch has the value `true` or `false`.
#[derive(Debug, Default)]
pub struct Flags(BTreeMap<&'static str, String>);

impl Flags {
    /// Returns the value of a flag if it is set and not empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|v| !v.is_empty())
    }

    /// Returns whether a switch is on.
    pub fn is_enabled(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|v| v == "true")
    }
}

/// An invalid command line. The messages match pflag and cobra.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    #[error("unknown flag: --{0}")]
    UnknownLong(String),
    #[error("unknown shorthand flag: '{0}' in -{1}")]
    UnknownShort(char, String),
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    #[error("flag needs an argument: --{0}")]
    NoValue(&'static str),
    #[error("flag needs an argument: '{0}' in -{1}")]
    NoShortValue(char, String),
    #[error(
        "invalid argument {value:?} for \"{flag}\" flag: strconv.ParseBool: parsing {value:?}: invalid syntax"
    )]
    NotBool { flag: String, value: String },
    #[error("accepts 1 arg(s), received {0}")]
    OneArg(usize),
}

struct Flag {
    long: &'static str,
    short: Option<char>,
    kind: FlagKind,
    help: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FlagKind {
    Text,
    Switch,
}

const fn string_flag(long: &'static str, help: &'static str) -> Flag {
    Flag { long, short: None, kind: FlagKind::Text, help }
}

const fn switch(long: &'static str, help: &'static str) -> Flag {
    Flag { long, short: None, kind: FlagKind::Switch, help }
}

/// Connection flags, which all commands accept.
const CONNECTION: &[Flag] = &[
    string_flag("kubeconfig", "path to the kubeconfig file"),
    string_flag("context", "kubeconfig context to use"),
    string_flag("user", "kubeconfig user to use"),
    Flag {
        long: "namespace",
        short: Some('n'),
        kind: FlagKind::Text,
        help: "ignored; workspaces are not namespaced",
    },
    string_flag("server", "address and port of the server"),
    string_flag("token", "bearer token"),
    string_flag("username", "user name for basic authentication"),
    string_flag("password", "password for basic authentication"),
    string_flag("as-uid", "uid of the user that the kubeconfig impersonates"),
    string_flag("certificate-authority", "path to the server's CA certificate"),
    switch("insecure-skip-tls-verify", "do not verify the server's certificate"),
    string_flag("tls-server-name", "name to verify the server's certificate against"),
    string_flag("proxy-url", "not available in this version"),
    switch("disable-compression", "ignored; responses are never compressed"),
];

/// klog flags. Users often pass them to every plugin, so they are accepted and ignored.
const LOGGING: &[Flag] = &[
    Flag {
        long: "v",
        short: Some('v'),
        kind: FlagKind::Text,
        help: "log level (ignored, like all other klog flags)",
    },
    string_flag("vmodule", ""),
    string_flag("log_dir", ""),
    string_flag("log_file", ""),
    string_flag("log_file_max_size", ""),
    string_flag("log_backtrace_at", ""),
    string_flag("stderrthreshold", ""),
    string_flag("alsologtostderrthreshold", ""),
    switch("add_dir_header", ""),
    switch("alsologtostderr", ""),
    switch("legacy_stderr_threshold_behavior", ""),
    switch("logtostderr", ""),
    switch("one_output", ""),
    switch("skip_headers", ""),
    switch("skip_log_headers", ""),
];

const META: &[Flag] = &[
    Flag { long: "help", short: Some('h'), kind: FlagKind::Switch, help: "show this help" },
    switch("version", "show the version"),
];

const SHORT_OUTPUT: Flag = switch("short", "print only the path of the workspace");
const INTERACTIVE: Flag = Flag {
    long: "interactive",
    short: Some('i'),
    kind: FlagKind::Switch,
    help: "not available in this version",
};
const WORKSPACE: Flag = Flag {
    long: "workspace",
    short: Some('w'),
    kind: FlagKind::Text,
    help: "workspace to work in: \":absolute:path\", \"relative\", \".\" or \"..\"",
};

const USE: &[Flag] = &[SHORT_OUTPUT, INTERACTIVE];
const CURRENT: &[Flag] = &[SHORT_OUTPUT];
const CREATE: &[Flag] = &[
    string_flag("type", "workspace type: \"name\" or \"path:name\""),
    switch("enter", "enter the workspace once it is ready"),
    switch(
        "ignore-existing",
        "succeed if the workspace already exists; --type, if given, must be absolute",
    ),
    string_flag("location-selector", "label selector for the shards to choose from"),
    string_flag("create-context", "create a kubeconfig context with this name for the workspace"),
    WORKSPACE,
];
const CREATE_CONTEXT: &[Flag] = &[switch("overwrite", "replace the context if it exists")];
const TREE: &[Flag] = &[
    Flag { long: "full", short: Some('f'), kind: FlagKind::Switch, help: "show full paths" },
    INTERACTIVE,
    switch("wide", "show phases of workspaces and logical clusters"),
    WORKSPACE,
];

fn command_flags(command: Command) -> &'static [Flag] {
    match command {
        Command::Use => USE,
        Command::Current => CURRENT,
        Command::Create => CREATE,
        Command::CreateContext => CREATE_CONTEXT,
        Command::Tree => TREE,
        Command::Help | Command::Version => &[],
    }
}

fn all_flags(command: Command) -> impl Iterator<Item = &'static Flag> {
    command_flags(command).iter().chain(CONNECTION).chain(LOGGING).chain(META)
}

fn subcommand(word: &str) -> Option<Command> {
    Some(match word {
        "use" | "cd" => Command::Use,
        "current" => Command::Current,
        "create" => Command::Create,
        "create-context" => Command::CreateContext,
        "tree" => Command::Tree,
        "help" => Command::Help,
        _ => return None,
    })
}

/// Returns the subcommand without parsing the flags, so it works even if they are invalid.
pub fn find_subcommand(words: &[String]) -> Option<Command> {
    words.iter().find(|w| !w.starts_with('-')).and_then(|w| subcommand(w))
}

/// Parses a command line.
pub fn parse(entry: EntryPoint, words: &[String]) -> Result<Invocation, Error> {
    let mut command = if entry == EntryPoint::Create { Command::Create } else { Command::Use };
    let mut expects_subcommand = entry == EntryPoint::Workspace;
    let mut has_subcommand = entry == EntryPoint::Create;
    let mut flags = Flags::default();
    let mut args = Vec::new();
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        if word == "--" {
            args.extend(rest.cloned());
            break;
        } else if let Some(long) = word.strip_prefix("--") {
            parse_long(command, long, &mut rest, &mut flags)?;
        } else if word.len() > 1 && word.starts_with('-') {
            parse_short(command, &word[1..], &mut rest, &mut flags)?;
        } else if let Some(sub) = subcommand(word).filter(|_| expects_subcommand) {
            (command, expects_subcommand, has_subcommand) = (sub, false, true);
        } else {
            expects_subcommand = false;
            args.push(word.clone());
        }
    }
    if flags.is_enabled("help") {
        command = Command::Help;
    } else if flags.is_enabled("version") {
        command = Command::Version;
    }
    let command = match command {
        Command::Create if args.len() != 1 => return Err(Error::OneArg(args.len())),
        // The Go plugins' RunE functions print the help text if the number of arguments is wrong.
        Command::Use if args.len() > 1 || (has_subcommand && args.is_empty()) => Command::Help,
        Command::CreateContext if args.len() > 1 => Command::Help,
        Command::Current | Command::Tree if !args.is_empty() => Command::Help,
        other => other,
    };
    Ok(Invocation { command, flags, args })
}

fn parse_long<'a>(
    command: Command,
    word: &str,
    rest: &mut impl Iterator<Item = &'a String>,
    flags: &mut Flags,
) -> Result<(), Error> {
    let (name, value) = word.split_once('=').map_or((word, None), |(n, v)| (n, Some(v)));
    if name.is_empty() || name.starts_with('-') {
        return Err(Error::Syntax(format!("--{word}")));
    }
    let flag = all_flags(command)
        .find(|f| f.long == name)
        .ok_or_else(|| Error::UnknownLong(name.to_owned()))?;
    let value = match (value, flag.kind) {
        (Some(value), FlagKind::Text) => value.to_owned(),
        (Some(value), FlagKind::Switch) => parse_bool(format!("--{name}"), value)?,
        (None, FlagKind::Switch) => "true".to_owned(),
        (None, FlagKind::Text) => rest.next().cloned().ok_or(Error::NoValue(flag.long))?,
    };
    flags.0.insert(flag.long, value);
    Ok(())
}

fn parse_short<'a>(
    command: Command,
    group: &str,
    rest: &mut impl Iterator<Item = &'a String>,
    flags: &mut Flags,
) -> Result<(), Error> {
    let mut remaining = group;
    while let Some(letter) = remaining.chars().next() {
        let group_rest = remaining;
        remaining = &remaining[letter.len_utf8()..];
        let flag = all_flags(command)
            .find(|f| f.short == Some(letter))
            .ok_or_else(|| Error::UnknownShort(letter, group_rest.to_owned()))?;
        let value = match (remaining.strip_prefix('='), flag.kind) {
            (Some(value), FlagKind::Switch) => {
                remaining = "";
                parse_bool(format!("-{letter}, --{}", flag.long), value)?
            }
            (Some(value), FlagKind::Text) => {
                remaining = "";
                value.to_owned()
            }
            (None, FlagKind::Switch) => "true".to_owned(),
            (None, FlagKind::Text) if !remaining.is_empty() => {
                std::mem::take(&mut remaining).to_owned()
            }
            (None, FlagKind::Text) => rest
                .next()
                .cloned()
                .ok_or_else(|| Error::NoShortValue(letter, group_rest.to_owned()))?,
        };
        flags.0.insert(flag.long, value);
    }
    Ok(())
}

/// Parses a boolean like Go's `strconv.ParseBool`.
fn parse_bool(flag: String, value: &str) -> Result<String, Error> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok("true".to_owned()),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok("false".to_owned()),
        _ => Err(Error::NotBool { flag, value: value.to_owned() }),
    }
}

/// Returns the help text for a plugin.
pub fn help(entry: EntryPoint) -> String {
    let (head, commands): (&str, &[Command]) = match entry {
        EntryPoint::Create => (
            "Creates a workspace.\n\nUsage:\n  kubectl create workspace <name> [flags]\n",
            &[Command::Create],
        ),
        EntryPoint::Workspace => (
            WORKSPACE_HELP,
            &[Command::Use, Command::Create, Command::CreateContext, Command::Tree],
        ),
    };
    let mut out = head.to_owned();
    for command in commands {
        let title = match command {
            Command::Create => "create",
            Command::CreateContext => "create-context",
            Command::Tree => "tree",
            _ => "use, current",
        };
        push_flags(&mut out, &format!("Flags for {title}"), command_flags(*command));
    }
    push_flags(&mut out, "Flags for all commands", CONNECTION);
    push_flags(&mut out, "Other", &LOGGING[..1]);
    push_flags(&mut out, "", META);
    out
}

const WORKSPACE_HELP: &str = "Manages workspaces.

Usage:
  kubectl ws [use] <path>            enter a workspace
  kubectl ws current                 print the current workspace
  kubectl ws create <name>           deprecated: use kubectl create workspace
  kubectl ws create-context [name]   create a kubeconfig context for the current workspace
  kubectl ws tree                    print the workspaces below the current one

A path is relative (\"team:app\"), absolute (\":root:team\"), \".\" (current), \"..\" (parent), \"-\" (previous),
\":\" (root) or \"~\" (home, if the server has home workspaces). \"/\" can be used instead of \":\".
";

fn push_flags(out: &mut String, title: &str, flags: &[Flag]) {
    if !title.is_empty() {
        out.push_str(&format!("\n{title}:\n"));
    }
    for flag in flags {
        let short = flag.short.map_or("    ".to_owned(), |c| format!("-{c}, "));
        out.push_str(&format!("  {short}--{:<26} {}\n", flag.long, flag.help));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check(entry: EntryPoint, line: &str, expected: Expect) {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let output = match parse(entry, &words) {
            Ok(i) => format!("{:?} {:?} {:?}", i.command, i.flags.0, i.args),
            Err(error) => format!("Error: {error}"),
        };
        expected.assert_eq(&output);
    }

    #[test]
    fn parses_ws_command_lines() {
        let ws = |line: &str, expected: Expect| check(EntryPoint::Workspace, line, expected);
        ws("", expect![[r#"Use {} []"#]]);
        ws("-", expect![[r#"Use {} ["-"]"#]]);
        ws("..:a --short", expect![[r#"Use {"short": "true"} ["..:a"]"#]]);
        ws("--short=0 :", expect![[r#"Use {"short": "false"} [":"]"#]]);
        ws("a use", expect![[r#"Help {} ["a", "use"]"#]]);
        ws("use", expect!["Help {} []"]);
        ws("cd a -v 9 -n x", expect![[r#"Use {"namespace": "x", "v": "9"} ["a"]"#]]);
        ws("tree -f --wide", expect![[r#"Tree {"full": "true", "wide": "true"} []"#]]);
        ws(
            "tree -fi -w:root",
            expect![[r#"Tree {"full": "true", "interactive": "true", "workspace": ":root"} []"#]],
        );
        ws("--kubeconfig k current", expect![[r#"Current {"kubeconfig": "k"} []"#]]);
        ws("create-context -- --overwrite", expect![[r#"CreateContext {} ["--overwrite"]"#]]);
        ws(
            "create a --type t --enter",
            expect![[r#"Create {"enter": "true", "type": "t"} ["a"]"#]],
        );
        ws("a --help", expect![[r#"Help {"help": "true"} ["a"]"#]]);
        ws("--version", expect![[r#"Version {"version": "true"} []"#]]);
    }

    #[test]
    fn error_messages_match_pflag() {
        let ws = |line: &str, expected: Expect| check(EntryPoint::Workspace, line, expected);
        ws("--foo", expect!["Error: unknown flag: --foo"]);
        ws("-x", expect!["Error: unknown shorthand flag: 'x' in -x"]);
        ws("tree --kubeconfig", expect!["Error: flag needs an argument: --kubeconfig"]);
        ws("tree -w", expect!["Error: flag needs an argument: 'w' in -w"]);
        ws("--=x", expect!["Error: bad flag syntax: --=x"]);
        ws(
            "--short=zz",
            expect![[
                r#"Error: invalid argument "zz" for "--short" flag: strconv.ParseBool: parsing "zz": invalid syntax"#
            ]],
        );
        ws("create", expect!["Error: accepts 1 arg(s), received 0"]);
        check(EntryPoint::Create, "a b", expect!["Error: accepts 1 arg(s), received 2"]);
        check(EntryPoint::Create, "use", expect![[r#"Create {} ["use"]"#]]);
    }
}
