//! Shell completion. kubectl runs `kubectl_complete-<plugin>` with the words typed so far, and
//! expects cobra's format: one candidate per line, and then a directive.
//!
//! Invariant: completion never fails. Without a kubeconfig or a server, it offers fewer candidates.

use std::io::{self, Write};
use std::sync::mpsc;
use std::time::Duration;

use serde_json::Value;

use crate::commands::{self, CONNECTION, Command, EntryPoint};
use crate::discovery;
use crate::flags::{self, Invocation};
use crate::kubeconfig::Section;
use crate::session::{self, List, Session};
use crate::{help, path};

/// How long to wait for the server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// cobra's directives.
const FILES: u8 = 0;
const NO_SPACE: u8 = 2;
const NO_FILES: u8 = 4;

/// Prints the completions of the last word.
pub fn run(entry: EntryPoint, words: &[String], out: &mut dyn Write) -> io::Result<()> {
    let (partial, before) = words.split_last().map_or(("", words), |(last, rest)| (last, rest));
    let (mut candidates, directive) = match flags::parse_partial(entry, before) {
        (invocation, Ok(())) => after_words(invocation, partial),
        (invocation, Err(flags::Error::NoValue(flag))) => flag_values(invocation, flag, partial),
        (invocation, Err(flags::Error::NoShortValue(letter, _))) => {
            let flag = commands::all_flags(invocation.command).find(|f| f.short == Some(letter));
            flag_values(invocation, flag.map_or("", |flag| flag.long), partial)
        }
        (_, Err(_)) => (Vec::new(), NO_FILES),
    };
    candidates.retain(|line| line.starts_with(partial));
    candidates.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    writeln!(out, ":{directive}")
}

fn after_words(invocation: Invocation, partial: &str) -> (Vec<String>, u8) {
    let Invocation { command, ref args, .. } = invocation;
    if partial.starts_with('-') {
        let flags = commands::command_flags(command).iter().chain(CONNECTION);
        let flags = flags.filter(|f| commands::all_flags(command).any(|own| own.long == f.long));
        return (flags.map(|f| format!("--{}\t{}", f.long, f.help)).collect(), NO_FILES);
    }
    let candidates = match (command, args.as_slice()) {
        (Command::Group(group), _) => help::next_words(group),
        (Command::Use, []) => {
            let (paths, directive) = workspaces(invocation, partial);
            let has_paths = paths.iter().any(|path| path.starts_with(partial));
            return (
                [paths, help::next_words("ws")].concat(),
                if has_paths { directive } else { NO_FILES },
            );
        }
        (Command::Why, []) => ask_server(invocation, |session| {
            let types = discovery::types(&session.client, session.current()?.path())?;
            Ok(types.into_iter().map(|kind| kind.plural).collect())
        }),
        (Command::Why, [resource]) => {
            let resource = resource.clone();
            ask_server(invocation, move |session| names(session, &resource))
        }
        (Command::GetClaims | Command::AcceptClaim | Command::RejectClaim, []) => {
            ask_server(invocation, |session| names(session, "apibindings"))
        }
        _ => Vec::new(),
    };
    (candidates, NO_FILES)
}

fn flag_values(invocation: Invocation, flag: &str, partial: &str) -> (Vec<String>, u8) {
    let candidates = match flag {
        "kubeconfig" | "certificate-authority" | "filename" => return (Vec::new(), FILES),
        "workspace" => return workspaces(invocation, partial),
        "context" => {
            session::load(&invocation.flags).map(|c| c.names(Section::Contexts)).unwrap_or_default()
        }
        "namespace" => ask_server(invocation, |session| names(session, "namespaces")),
        "type" => ask_server(invocation, |session| names(session, "workspacetypes")),
        "verb" => {
            ["get", "list", "watch", "create", "update", "patch", "delete"].map(String::from).into()
        }
        _ => Vec::new(),
    };
    (candidates, NO_FILES)
}

/// Completes the last segment of a path. No space follows, because the path may continue.
fn workspaces(invocation: Invocation, partial: &str) -> (Vec<String>, u8) {
    let prefix = partial[..partial.rfind([':', '/']).map_or(0, |i| i + 1)].to_owned();
    if matches!(&*prefix, ":" | "/") {
        return (vec![format!("{prefix}root")], NO_FILES | NO_SPACE);
    }
    let children = ask_server(invocation, move |session| {
        let mut parent = session.current()?.path().clone();
        let typed = path::interpret(prefix.trim_end_matches([':', '/']), None);
        if let path::Destination::Path(name) = typed.destination {
            parent = path::resolve(&name, &parent)?.path;
        }
        let list: List<session::Workspace> =
            session.client.get(&parent, session::WORKSPACES, "")?;
        Ok(list.items.iter().map(|child| format!("{prefix}{}", child.metadata.name)).collect())
    });
    (children, NO_FILES | NO_SPACE)
}

fn names(session: &Session<'_>, resource: &str) -> anyhow::Result<Vec<String>> {
    let url = session.current()?;
    let types = discovery::types(&session.client, url.path())?;
    let Some(kind) = discovery::find(&types, resource) else { return Ok(Vec::new()) };
    let namespace = if kind.namespaced { session.namespace() } else { String::new() };
    let list: List<Value> =
        session.client.send_json(url.path(), &kind.path(&namespace, ""), None)?;
    Ok(list.items.iter().filter_map(|o| Some(o["metadata"]["name"].as_str()?.to_owned())).collect())
}

/// Runs a query on another thread, which is abandoned if the server is slow.
fn ask_server(
    invocation: Invocation,
    query: impl FnOnce(&Session<'_>) -> anyhow::Result<Vec<String>> + Send + 'static,
) -> Vec<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        sender.send(session::open(&invocation.flags).and_then(|s| query(&s)))
    });
    let mut names = receiver.recv_timeout(TIMEOUT).ok().and_then(Result::ok).unwrap_or_default();
    names.retain(|name| is_safe(name));
    names
}

/// Tenants choose the names, and some completion scripts evaluate their candidates.
fn is_safe(name: &str) -> bool {
    !name.starts_with('-')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/@".contains(c))
}
