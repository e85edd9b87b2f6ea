//! The plugins' help texts.

use crate::commands::{CONNECTION, Command, EntryPoint, Flag, LOGGING, META, command_flags};

/// A command: its words after `kubectl`, its arguments, and what it does.
struct Usage(Command, &'static str, &'static str, &'static str);

#[rustfmt::skip]
const USAGES: [Usage; 14] = [
    Usage(Command::Use, "ws use", "<path>", "enter a workspace; \"use\" is optional"),
    Usage(Command::Current, "ws current", "", "print the current workspace"),
    Usage(Command::CreateContext, "ws create-context", "[name]", "create a kubeconfig context for the current workspace"),
    Usage(Command::Tree, "ws tree", "", "print the workspaces below the current one"),
    Usage(Command::Create, "create workspace", "<name>", "create a workspace, and wait until it is ready"),
    Usage(Command::Why, "kcp why", "<resource> [name]", "explain why an object waits, or a request is denied"),
    Usage(Command::Bind, "kcp bind apiexport", "<path:name>", "bind an APIExport"),
    Usage(Command::GetClaims, "kcp claims get apibinding", "[binding]", "list permission claims"),
    Usage(Command::AcceptClaim, "kcp claims accept", "<binding>", "accept a permission claim"),
    Usage(Command::RejectClaim, "kcp claims reject", "<binding>", "reject a permission claim"),
    Usage(Command::Snapshot, "kcp crd snapshot", "-f FILE --prefix P", "convert CRDs to APIResourceSchemas"),
    Usage(Command::Quickstart, "kcp quickstart", "", "create example workspaces and APIs"),
    Usage(Command::Help, "kcp workspace", "...", "the same as kubectl ws"),
    Usage(Command::Version, "kcp", "--version", "print the version"),
];

const PATHS: &str = "
A path is relative (\"team:app\"), absolute (\":root:team\"), \".\" (current), \"..\" (parent),
\"-\" (previous), \":\" (root) or \"~\" (your home workspace, which is also the default).
\"/\" can be used instead of \":\".

To create or delete a workspace, use \"kubectl create workspace\" and \"kubectl delete workspace\".
";

const WHY_EXAMPLES: &str = "
Examples:
  kubectl kcp why workspace acme                       why is it not ready, or not gone?
  kubectl kcp why apibinding shop                      why is it not bound?
  kubectl kcp why apiexport root:acme:shop             why can I not bind it?
  kubectl kcp why secrets --verb create --as alice     why may alice not create Secrets?
";

/// Returns the help for one command. For a group of commands, it lists its members.
pub fn text(command: Command) -> String {
    match command {
        Command::Use => render("ws", command, |usage| usage.1.starts_with("ws "), PATHS),
        Command::Group(group) => render(group, command, |usage| usage.1.starts_with(group), ""),
        Command::Why => render("", command, |usage| usage.0 == command, WHY_EXAMPLES),
        _ => render("", command, |usage| usage.0 == command, ""),
    }
}

/// Returns the help for a plugin and all its commands.
pub fn manual(entry: EntryPoint) -> String {
    let (top, prefix) = match entry {
        EntryPoint::Workspace => (Command::Use, "ws "),
        EntryPoint::Create => return text(Command::Create),
        EntryPoint::Kcp => (Command::Group("kcp"), "kcp "),
    };
    let mut out = text(top);
    for Usage(command, words, ..) in USAGES.iter().filter(|u| u.1.starts_with(prefix) && u.0 != top)
    {
        push_flags(&mut out, &format!("Flags for {words}"), command_flags(*command));
    }
    out
}

/// Returns the words that can follow a group, each with a tab and its description.
pub fn next_words(group: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for Usage(_, all, _, summary) in &USAGES {
        let Some(rest) = all.strip_prefix(group).and_then(|r| r.strip_prefix(' ')) else {
            continue;
        };
        let line = match rest.split_once(' ') {
            Some((word, _)) => word.to_owned(),
            None => format!("{rest}\t{summary}"),
        };
        if !words.iter().any(|known| known.split('\t').next() == line.split('\t').next()) {
            words.push(line);
        }
    }
    words
}

fn render(
    group: &str,
    command: Command,
    is_listed: impl Fn(&Usage) -> bool,
    notes: &str,
) -> String {
    let mut out = "Usage:\n".to_owned();
    for Usage(_, words, args, summary) in USAGES.iter().filter(|usage| is_listed(usage)) {
        out.push_str(&format!("  kubectl {:<37} {summary}\n", format!("{words} {args}")));
    }
    out.push_str(notes);
    if !group.is_empty() {
        out.push_str(&format!(
            "\n\"kubectl {group} <command> --help\" shows the flags of a command.\n"
        ));
    }
    push_flags(&mut out, "Flags", command_flags(command));
    if command != Command::Snapshot {
        push_flags(&mut out, "Connection flags", CONNECTION);
    }
    push_flags(&mut out, "Other flags", LOGGING[..1].iter().chain(META));
    out
}

fn push_flags<'a>(out: &mut String, title: &str, flags: impl IntoIterator<Item = &'a Flag>) {
    for (i, flag) in flags.into_iter().enumerate() {
        if i == 0 {
            out.push_str(&format!("\n{title}:\n"));
        }
        let short = flag.short.map_or("    ".to_owned(), |c| format!("-{c}, "));
        out.push_str(&format!("  {short}--{:<29} {}\n", flag.long, flag.help));
    }
}
