//! The plugins' help texts.

use crate::commands::{CONNECTION, Command, EntryPoint, Flag, LOGGING, META, command_flags};

/// Returns the help text for a plugin.
pub fn text(entry: EntryPoint) -> String {
    let (head, commands): (&str, &[Command]) = match entry {
        EntryPoint::Create => (
            "Creates a workspace.\n\nUsage:\n  kubectl create workspace <name> [flags]\n",
            &[Command::Create],
        ),
        EntryPoint::Kcp => (
            KCP_HELP,
            &[Command::Bind, Command::AcceptClaim, Command::Snapshot, Command::Quickstart],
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
            Command::Bind => "bind apiexport",
            Command::AcceptClaim => "claims accept, claims reject",
            Command::Snapshot => "crd snapshot",
            Command::Quickstart => "quickstart",
            _ => "use, current",
        };
        push_flags(&mut out, &format!("Flags for {title}"), command_flags(*command));
    }
    push_flags(&mut out, "Connection flags", CONNECTION);
    push_flags(&mut out, "Other", &LOGGING[..1]);
    push_flags(&mut out, "", META);
    out
}

const KCP_HELP: &str = "kubectl plugin for kcp

Usage:
  kubectl kcp workspace ...                      see \"kubectl kcp workspace --help\"
  kubectl kcp bind apiexport <path:name>         bind an APIExport
  kubectl kcp claims get apibinding [binding]    list permission claims
  kubectl kcp claims accept|reject <binding>     accept or reject a permission claim
  kubectl kcp crd snapshot -f FILE --prefix P    convert CRDs to APIResourceSchemas
  kubectl kcp quickstart                         create example workspaces and APIs
";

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
        out.push_str(&format!("  {short}--{:<29} {}\n", flag.long, flag.help));
    }
}
