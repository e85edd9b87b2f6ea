//! The flags of `start`. They use kcp's names, and each is supported, ignored or rejected.

mod table;

use clap::{Arg, ArgAction, ArgMatches, Command};
use fp_go::duration;

pub use self::table::FlagKind;
use self::table::FlagKind::{Bool, List, Value};
use self::table::{Flag, Support, all};

/// Builds the `start` subcommand.
pub fn command() -> Command {
    let args = all().map(|flag| {
        let mut arg = Arg::new(flag.name)
            .long(flag.name)
            .help(help(&flag))
            .help_heading(flag.group)
            .hide(!flag.is_common)
            .action(ArgAction::Append);
        arg = match flag.kind {
            Bool => arg
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_name("true|false"),
            Value | List => {
                arg.num_args(1).allow_hyphen_values(true).value_name(flag.kind.value_name())
            }
        };
        if flag.name == "v" { arg.short('v') } else { arg }
    });
    Command::new("start")
        .about("Starts the control plane")
        .after_help("`start options` lists all flags.")
        .next_line_help(true)
        .args(args)
        .subcommand(Command::new("options").about("Prints every flag"))
}

impl FlagKind {
    fn value_name(self) -> &'static str {
        match self {
            Bool => "true|false",
            Value => "VALUE",
            List => "A,B,...",
        }
    }
}

fn help(flag: &Flag) -> String {
    match flag.default {
        "" => flag.help.to_owned(),
        default => format!("{} [default: {default}]", flag.help),
    }
}

/// Typed access to the parsed flags by name.
pub struct Args<'a>(pub &'a ArgMatches);

/// An unsupported flag or invalid value.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    #[error("--{0} is not available in this version of Ferroplane")]
    Unsupported(&'static str),
    #[error("--{flag}={value}: {reason}")]
    Value { flag: String, value: String, reason: String },
}

impl Error {
    pub fn value(flag: &str, value: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Value { flag: flag.into(), value: value.into(), reason: reason.into() }
    }
}

impl Args<'_> {
    /// Returns every value passed for a flag.
    pub fn all(&self, flag: &str) -> impl DoubleEndedIterator<Item = &str> {
        self.0.get_many::<String>(flag).into_iter().flatten().map(String::as_str)
    }

    /// Returns the last value passed for a flag.
    pub fn text(&self, flag: &str) -> Option<&str> {
        self.all(flag).next_back()
    }

    /// Returns the first flag of a family that has a value, and that value.
    pub fn first_with_prefix(&self, prefix: &str) -> Option<(&'static str, &str)> {
        let mut family = all().filter(|flag| flag.name.starts_with(prefix));
        family.find_map(|flag| Some((flag.name, self.non_empty(flag.name)?)))
    }

    /// Like [`Args::text`], but treats an empty value as absent.
    pub fn non_empty(&self, flag: &str) -> Option<&str> {
        self.text(flag).filter(|t| !t.is_empty())
    }

    /// Returns the flag's value, or the default shown in `--help`.
    pub fn or_default(&self, flag: &str) -> &str {
        self.non_empty(flag)
            .unwrap_or_else(|| all().find(|f| f.name == flag).map_or("", |f| f.default))
    }

    /// Parses a number, falling back to the default shown in `--help`.
    pub fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(
        &self,
        flag: &str,
    ) -> Result<T, Error> {
        let text = self.or_default(flag);
        text.parse().map_err(|e| Error::value(flag, text, format!("is not a valid number: {e}")))
    }

    pub fn list(&self, flag: &str) -> Option<Vec<String>> {
        let values = self.0.get_many::<String>(flag)?;
        let items = values.flat_map(|v| v.split(',')).map(|s| s.trim().to_owned());
        Some(items.filter(|s| !s.is_empty()).collect())
    }

    /// Like [`Args::list`], falling back to the default shown in `--help`.
    pub fn list_or_default(&self, flag: &str) -> Vec<String> {
        self.list(flag).unwrap_or_else(|| {
            self.or_default(flag).split_terminator(',').map(Into::into).collect()
        })
    }

    /// Returns a URL without its trailing slash.
    pub fn https_url(&self, flag: &str) -> Result<Option<String>, Error> {
        match self.non_empty(flag) {
            None => Ok(None),
            Some(text) if text.starts_with("https://") && text.len() > "https://".len() => {
                Ok(Some(text.trim_end_matches('/').to_owned()))
            }
            Some(text) => Err(Error::value(flag, text, "must be an https:// URL")),
        }
    }

    pub fn bool(&self, flag: &str, default: bool) -> Result<bool, Error> {
        match self.text(flag) {
            None => Ok(default),
            Some("true" | "t" | "T" | "TRUE" | "True" | "1") => Ok(true),
            Some("false" | "f" | "F" | "FALSE" | "False" | "0") => Ok(false),
            Some(other) => Err(Error::value(flag, other, "must be true or false")),
        }
    }

    pub fn number<T: std::str::FromStr<Err: std::fmt::Display>>(
        &self,
        flag: &str,
        default: T,
    ) -> Result<T, Error> {
        match self.non_empty(flag) {
            None => Ok(default),
            Some(text) => text
                .parse()
                .map_err(|e| Error::value(flag, text, format!("is not a valid number: {e}"))),
        }
    }

    pub fn duration(
        &self,
        flag: &str,
        default: std::time::Duration,
    ) -> Result<std::time::Duration, Error> {
        match self.non_empty(flag) {
            None => Ok(default),
            Some(text) => duration::parse_non_negative(text).ok_or_else(|| {
                Error::value(flag, text, "must be a duration such as 1h30m, 45s or 500ms")
            }),
        }
    }

    /// Parses a duration, falling back to the default shown in `--help`.
    pub fn duration_or_default(&self, flag: &str) -> Result<std::time::Duration, Error> {
        self.duration(flag, duration::parse_non_negative(self.or_default(flag)).unwrap_or_default())
    }

    /// Returns a warning for each ignored flag, or an error for the first unsupported one.
    pub fn check_supported(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        for flag in all() {
            let Some(value) = self.text(flag.name) else { continue };
            match flag.support {
                Support::Supported => {}
                Support::Ignored => warnings.push(format!("--{} has no effect here", flag.name)),
                // Explicitly passing kcp's default value is allowed.
                Support::Unsupported
                    if value.is_empty() || (flag.kind == Bool && value == "false") => {}
                Support::Unsupported => return Err(Error::Unsupported(flag.name)),
            }
        }
        Ok(warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> ArgMatches {
        command().try_get_matches_from(std::iter::once(&"start").chain(args)).unwrap()
    }

    #[test]
    fn parses_all_flag_forms() {
        let m = parse(&[
            "--root-directory=/x",
            "--secure-port",
            "0",
            "-v=4",
            "--run-controllers=false",
            "--feature-gates=A=true,B=false",
            "--feature-gates",
            "C=true",
        ]);
        let flags = Args(&m);
        assert_eq!(flags.text("root-directory"), Some("/x"));
        assert_eq!(flags.number("secure-port", 6443u16), Ok(0));
        assert_eq!(flags.text("v"), Some("4"));
        assert_eq!(flags.bool("run-controllers", true), Ok(false));
        assert_eq!(flags.bool("anonymous-auth", true), Ok(true));
        assert_eq!(flags.list("feature-gates").unwrap(), ["A=true", "B=false", "C=true"]);
        let m = parse(&["--experimental-bind-free-port", "-v", "3"]);
        assert_eq!(Args(&m).bool("experimental-bind-free-port", false), Ok(true));
    }

    #[test]
    fn reports_ignored_and_unsupported_flags() {
        let m = parse(&["--embedded-etcd-client-port=1"]);
        assert_eq!(
            Args(&m).check_supported().unwrap(),
            ["--embedded-etcd-client-port has no effect here",]
        );
        let m = parse(&["--cache-kubeconfig=x"]);
        let error = Args(&m).check_supported().unwrap_err().to_string();
        assert_eq!(error, "--cache-kubeconfig is not available in this version of Ferroplane");
        let m = parse(&["--encryption-provider-config-automatic-reload=false"]);
        assert_eq!(Args(&m).check_supported(), Ok(vec![]));
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<&str> = all().map(|f| f.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
