//! The plugins' commands, and the flags that each one accepts.

/// A plugin subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `ws [path]` and `ws use path`.
    Use,
    Current,
    Create,
    CreateContext,
    Tree,
    /// A command that only has subcommands, such as `kcp claims`.
    Group(&'static str),
    Bind,
    GetClaims,
    AcceptClaim,
    RejectClaim,
    Snapshot,
    Quickstart,
    Why,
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
    /// `kubectl kcp`, with subcommands.
    Kcp,
}

pub struct Flag {
    pub long: &'static str,
    pub short: Option<char>,
    pub kind: FlagKind,
    pub help: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FlagKind {
    Text,
    /// Comma-separated values. Repeating the flag adds more.
    List,
    Switch,
}

const fn string_flag(long: &'static str, help: &'static str) -> Flag {
    Flag { long, short: None, kind: FlagKind::Text, help }
}

const fn list_flag(long: &'static str, help: &'static str) -> Flag {
    Flag { long, short: None, kind: FlagKind::List, help }
}

const fn switch(long: &'static str, help: &'static str) -> Flag {
    Flag { long, short: None, kind: FlagKind::Switch, help }
}

/// Connection flags, for all commands that use a kubeconfig.
pub const CONNECTION: &[Flag] = &[
    string_flag("kubeconfig", "path to the kubeconfig file"),
    Flag {
        long: "workspace",
        short: Some('w'),
        kind: FlagKind::Text,
        help: "workspace to work in: \":absolute:path\", \"relative\", \".\" or \"..\"",
    },
    string_flag("context", "kubeconfig context to use"),
    string_flag("user", "kubeconfig user to use"),
    Flag {
        long: "namespace",
        short: Some('n'),
        kind: FlagKind::Text,
        help: "namespace of the object, for `kubectl kcp why`",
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
pub const LOGGING: &[Flag] = &[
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

pub const META: &[Flag] = &[
    Flag { long: "help", short: Some('h'), kind: FlagKind::Switch, help: "show this help" },
    switch("version", "show the version"),
];

const SHORT_OUTPUT: Flag = switch("short", "print only the path of the workspace");
const INTERACTIVE: Flag = Flag {
    long: "interactive",
    short: Some('i'),
    kind: FlagKind::Switch,
    help: "browse the workspaces and choose one to enter",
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
];
const CREATE_CONTEXT: &[Flag] = &[switch("overwrite", "replace the context if it exists")];
const TREE: &[Flag] = &[
    Flag { long: "full", short: Some('f'), kind: FlagKind::Switch, help: "show full paths" },
    INTERACTIVE,
    switch("wide", "show phases of workspaces and logical clusters"),
];
const BIND: &[Flag] = &[
    string_flag("name", "name of the APIBinding (default: the name of the APIExport)"),
    list_flag("accept-permission-claim", "claims to accept, as resource.group"),
    list_flag("reject-permission-claim", "claims to reject, as resource.group"),
    switch("accept-all-permission-claims", "accept all claims of the APIExport"),
    switch("reject-all-permission-claims", "reject all claims of the APIExport"),
    string_flag("timeout", "how long to wait for the binding (default 30s)"),
];
const DECIDE_CLAIM: &[Flag] = &[
    string_flag("resource", "claimed resource, as resource.group"),
    string_flag("identity-hash", "identity hash of the claimed resource"),
];
const SNAPSHOT: &[Flag] = &[
    Flag { short: Some('f'), ..string_flag("filename", "file with CRDs, or - for stdin") },
    string_flag("prefix", "prefix for the names of the APIResourceSchemas"),
    Flag { short: Some('o'), ..string_flag("output", "yaml (default) or json") },
];
const QUICKSTART: &[Flag] = &[
    string_flag("scenario", "api-provider (default) or workspaces"),
    string_flag("name-prefix", "prefix for the names of the workspaces (default quickstart)"),
    switch("cleanup", "delete the workspaces of an earlier run"),
    switch("enter", "enter the consumer or organization workspace afterwards"),
    string_flag("timeout", "time limit for the whole run (default 10m)"),
    switch("with-samples", "api-provider: also create a sample object"),
    string_flag("tree-depth", "workspaces: maximum depth of the tree (default 3)"),
    string_flag("tree-count", "workspaces: number of workspaces (default 50)"),
    string_flag("tree-seed", "workspaces: seed for the shape of the tree (default: random)"),
];
const WHY: &[Flag] = &[
    string_flag("verb", "explain the permission for this verb instead of the object's state"),
    string_flag("subresource", "subresource that the verb applies to, such as status"),
    string_flag("as", "explain this user's permission; you must be allowed to impersonate them"),
    list_flag("as-group", "groups of that user"),
];

pub fn command_flags(command: Command) -> &'static [Flag] {
    match command {
        Command::Use => USE,
        Command::Current => CURRENT,
        Command::Create => CREATE,
        Command::CreateContext => CREATE_CONTEXT,
        Command::Tree => TREE,
        Command::Bind => BIND,
        Command::AcceptClaim | Command::RejectClaim => DECIDE_CLAIM,
        Command::Snapshot => SNAPSHOT,
        Command::Quickstart => QUICKSTART,
        Command::Why => WHY,
        Command::Group(_) | Command::GetClaims | Command::Help | Command::Version => &[],
    }
}

pub fn all_flags(command: Command) -> impl Iterator<Item = &'static Flag> {
    let connection = if command == Command::Snapshot { &[] } else { CONNECTION };
    command_flags(command).iter().chain(connection).chain(LOGGING).chain(META)
}

/// Returns the subcommand of `kubectl ws` that `word` selects.
pub fn subcommand(word: &str) -> Option<Command> {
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

/// Returns the command that `word` selects in a group of `kubectl kcp`.
pub fn group_member(group: &str, word: &str) -> Option<Command> {
    Some(match (group, word) {
        ("kcp", "workspace" | "workspaces" | "ws") => Command::Use,
        ("kcp", "bind") => Command::Group("kcp bind"),
        ("kcp", "claims") => Command::Group("kcp claims"),
        ("kcp", "crd") => Command::Group("kcp crd"),
        ("kcp", "quickstart") => Command::Quickstart,
        ("kcp", "why") => Command::Why,
        ("kcp", "help") => Command::Help,
        ("kcp bind", "apiexport") => Command::Bind,
        ("kcp claims", "get") => Command::Group("kcp claims get"),
        ("kcp claims", "accept") => Command::AcceptClaim,
        ("kcp claims", "reject") => Command::RejectClaim,
        ("kcp claims get", "apibinding") => Command::GetClaims,
        ("kcp crd", "snapshot") => Command::Snapshot,
        _ => return None,
    })
}
