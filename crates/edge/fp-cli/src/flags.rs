//! Parses the plugins' command lines.
//!
//! The grammar and error messages match pflag and cobra, which the Go plugins use: `--name value`,
//! `--name=value`, `-n value`, `-nvalue`, grouped switches, flags before or after arguments, and
//! `--` to end the flags.
//!
//! Invariant: after [`parse`], [`Flags`] only contains flags that the command accepts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::commands::{Command, EntryPoint, Flag, FlagKind, all_flags, group_member, subcommand};

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    pub command: Command,
    /// The command that `--help` describes.
    pub topic: Command,
    pub flags: Flags,
    pub args: Vec<String>,
}

/// The flags that were set, keyed by long name. A switch has the value `true` or `false`.
#[derive(Debug, Default)]
pub struct Flags(BTreeMap<&'static str, String>);

impl Flags {
    /// Returns the value of a flag if it is set and not empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|v| !v.is_empty())
    }

    /// Returns the value of a flag if it is set, even if it is empty.
    pub fn raw(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns whether a switch is on.
    pub fn is_enabled(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|v| v == "true")
    }

    /// Returns the values of a list flag.
    pub fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).unwrap_or_default().split(',').filter(|value| !value.is_empty())
    }

    pub fn duration(&self, name: &'static str) -> Result<Option<Duration>, Error> {
        self.parsed(name, "a duration such as 30s", fp_go::duration::parse_non_negative)
    }

    pub fn integer(&self, name: &'static str) -> Result<Option<i64>, Error> {
        self.parsed(name, "an integer", |value| value.parse().ok())
    }

    fn parsed<T>(
        &self,
        flag: &'static str,
        expected: &'static str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(value) = self.0.get(flag) else { return Ok(None) };
        parse(value).map(Some).ok_or_else(|| Error::Value { flag, value: value.clone(), expected })
    }

    fn set(&mut self, flag: &Flag, value: String) {
        let value = match self.0.get(flag.long) {
            Some(earlier) if flag.kind == FlagKind::List => format!("{earlier},{value}"),
            _ => value,
        };
        self.0.insert(flag.long, value);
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
    #[error("unexpected arguments: [{}]", .0.join(" "))]
    UnexpectedArgs(Vec<String>),
    #[error("unknown command {0:?} for {1:?}")]
    UnknownCommand(String, &'static str),
    #[error("unknown command {0:?} for \"kubectl ws\"; use \"kubectl {1} workspace\"")]
    KubectlCommand(String, &'static str),
    #[error("invalid argument {value:?} for \"--{flag}\" flag: must be {expected}")]
    Value { flag: &'static str, value: String, expected: &'static str },
}

/// Returns the subcommand without parsing the flags, so it works even if they are invalid.
pub fn find_subcommand(words: &[String]) -> Option<Command> {
    words.iter().find(|w| !w.starts_with('-')).and_then(|w| subcommand(w))
}

/// Parses a command line.
pub fn parse(entry: EntryPoint, words: &[String]) -> Result<Invocation, Error> {
    let (Invocation { command, topic, flags, mut args }, result) = parse_partial(entry, words);
    result?;
    // `claims get` requires the word `apibinding`, so users also type it here.
    if matches!(command, Command::AcceptClaim | Command::RejectClaim)
        && args.len() == 2
        && args[0] == "apibinding"
    {
        args.remove(0);
    }
    let has_subcommand = find_subcommand(words) == Some(Command::Use);
    let command = match command {
        _ if flags.is_enabled("help") => Command::Help,
        _ if flags.is_enabled("version") => Command::Version,
        Command::Use if args.len() > 1 => return Err(too_many_paths(&args)),
        Command::Use if has_subcommand && args.is_empty() => Command::Help,
        Command::Create if args.len() != 1 => return Err(Error::OneArg(args.len())),
        Command::Bind
        | Command::GetClaims
        | Command::AcceptClaim
        | Command::RejectClaim
        | Command::CreateContext
            if args.len() > 1 =>
        {
            return Err(Error::OneArg(args.len()));
        }
        Command::Snapshot | Command::Quickstart | Command::Current | Command::Tree
            if !args.is_empty() =>
        {
            return Err(Error::UnexpectedArgs(args));
        }
        other => other,
    };
    Ok(Invocation { command, topic, flags, args })
}

/// The Go plugin prints its help and succeeds here, which hides mistakes such as `ws delete acme`.
fn too_many_paths(args: &[String]) -> Error {
    match args[0].as_str() {
        "delete" | "remove" | "rm" => Error::KubectlCommand(args[0].clone(), "delete"),
        "get" | "list" | "ls" => Error::KubectlCommand(args[0].clone(), "get"),
        _ => Error::OneArg(args.len()),
    }
}

/// Parses words up to the first error, without checking the number of arguments.
pub fn parse_partial(entry: EntryPoint, words: &[String]) -> (Invocation, Result<(), Error>) {
    let command = match entry {
        EntryPoint::Workspace => Command::Use,
        EntryPoint::Create => Command::Create,
        EntryPoint::Kcp => Command::Group("kcp"),
    };
    let mut invocation =
        Invocation { command, topic: command, flags: Flags::default(), args: Vec::new() };
    let result = parse_words(&mut invocation, words);
    (invocation, result)
}

fn parse_words(invocation: &mut Invocation, words: &[String]) -> Result<(), Error> {
    let Invocation { command, topic, flags, args } = invocation;
    let mut expects_subcommand = *command == Command::Use;
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        if word == "--" {
            args.extend(rest.cloned());
            break;
        } else if let Some(long) = word.strip_prefix("--") {
            parse_long(*command, long, &mut rest, flags)?;
        } else if word.len() > 1 && word.starts_with('-') {
            parse_short(*command, &word[1..], &mut rest, flags)?;
        } else if let Command::Group(group) = *command {
            *command = group_member(group, word)
                .ok_or_else(|| Error::UnknownCommand(word.clone(), group))?;
            expects_subcommand = *command == Command::Use;
        } else if let Some(sub) = subcommand(word).filter(|_| expects_subcommand) {
            (*command, expects_subcommand) = (sub, false);
        } else {
            expects_subcommand = false;
            args.push(word.clone());
        }
        if *command != Command::Help {
            *topic = *command;
        }
    }
    Ok(())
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
        (Some(value), FlagKind::Text | FlagKind::List) => value.to_owned(),
        (Some(value), FlagKind::Switch) => parse_bool(format!("--{name}"), value)?,
        (None, FlagKind::Switch) => "true".to_owned(),
        (None, FlagKind::Text | FlagKind::List) => {
            rest.next().cloned().ok_or(Error::NoValue(flag.long))?
        }
    };
    flags.set(flag, value);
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
            (Some(value), FlagKind::Text | FlagKind::List) => {
                remaining = "";
                value.to_owned()
            }
            (None, FlagKind::Switch) => "true".to_owned(),
            (None, FlagKind::Text | FlagKind::List) if !remaining.is_empty() => {
                std::mem::take(&mut remaining).to_owned()
            }
            (None, FlagKind::Text | FlagKind::List) => rest
                .next()
                .cloned()
                .ok_or_else(|| Error::NoShortValue(letter, group_rest.to_owned()))?,
        };
        flags.set(flag, value);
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
        ws("a use", expect!["Error: accepts 1 arg(s), received 2"]);
        ws(
            "delete a",
            expect![[
                r#"Error: unknown command "delete" for "kubectl ws"; use "kubectl delete workspace""#
            ]],
        );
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
    fn parses_kcp_command_lines() {
        let kcp = |line: &str, expected: Expect| check(EntryPoint::Kcp, line, expected);
        kcp("-w a claims get apibinding b", expect![[r#"GetClaims {"workspace": "a"} ["b"]"#]]);
        kcp("-w a ws tree", expect![[r#"Tree {"workspace": "a"} []"#]]);
        kcp(
            "bind apiexport --accept-permission-claim a,b --accept-permission-claim=c",
            expect![[r#"Bind {"accept-permission-claim": "a,b,c"} []"#]],
        );
        kcp(
            "crd snapshot -f - -ojson",
            expect![[r#"Snapshot {"filename": "-", "output": "json"} []"#]],
        );
        kcp("crd snapshot -w a", expect!["Error: unknown shorthand flag: 'w' in -w"]);
        kcp("claims grant", expect![[r#"Error: unknown command "grant" for "kcp claims""#]]);
        kcp("claims accept a b", expect!["Error: accepts 1 arg(s), received 2"]);
        kcp("quickstart a b", expect!["Error: unexpected arguments: [a b]"]);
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
