//! The flags of `store`. They use kine's names and environment variables (`pkg/app/app.go`), plus
//! `cache-mib`, which kine does not have.

use Support::{Ignored, Supported, Unsupported};
use clap::ArgMatches;
use fp_go::duration;

use crate::flags::Error;

pub enum Support {
    /// A supported flag, with its default value and help text.
    Supported(&'static str, &'static str),
    /// A flag that does not apply here. It is accepted with a warning that includes this reason.
    Ignored(&'static str),
    /// A flag that is rejected for this reason.
    Unsupported(&'static str),
}

pub struct Flag {
    pub name: &'static str,
    pub env_var: &'static str,
    pub is_bool: bool,
    pub support: Support,
}

const fn value(name: &'static str, env_var: &'static str, support: Support) -> Flag {
    Flag { name, env_var, is_bool: false, support }
}

const fn switch(name: &'static str, env_var: &'static str, support: Support) -> Flag {
    Flag { name, env_var, is_bool: true, support }
}

const POOL: &str = "the store uses a few persistent database connections";
const SQL_LOG: &str = "slow statements are not logged";
const STEPS: &str = "compaction runs in small steps and needs no tuning";
const SKIP_VERIFY: &str =
    "use sslmode=require in --endpoint to encrypt without verifying the server";
const T4: &str = "requires kine's t4 driver";

pub const FLAGS: &[Flag] = &[
    value(
        "listen-address",
        "KINE_LISTEN_ADDRESS",
        Supported(
            "0.0.0.0:2379",
            "The address for etcd clients: host:port, a URL, or unix://<path>",
        ),
    ),
    value(
        "endpoint",
        "KINE_ENDPOINT",
        Supported(
            "sqlite://./db/state.db",
            "The store: sqlite://<file>, postgres://user:password@host:port/database, or \
             memory:// for a non-persistent store",
        ),
    ),
    value(
        "ca-file",
        "KINE_CA_FILE",
        Supported("", "The CA bundle for verifying the PostgreSQL server"),
    ),
    value("cert-file", "KINE_CERT_FILE", Supported("", "The client certificate for the database")),
    value("key-file", "KINE_KEY_FILE", Supported("", "The private key for --cert-file")),
    switch("skip-verify", "KINE_SKIP_VERIFY", Unsupported(SKIP_VERIFY)),
    value("log-format", "KINE_LOG_FORMAT", Supported("plain", "The log format: plain or json")),
    value(
        "metrics-bind-address",
        "KINE_METRICS_BIND_ADDRESS",
        Supported(
            ":8080",
            "A separate address for /metrics, which is also served on the main port. 0 disables it",
        ),
    ),
    value(
        "server-cert-file",
        "KINE_SERVER_CERT_FILE",
        Supported("", "The serving certificate in PEM format"),
    ),
    value(
        "server-key-file",
        "KINE_SERVER_KEY_FILE",
        Supported("", "The private key for --server-cert-file in PEM format"),
    ),
    value(
        "trusted-ca-file",
        "KINE_TRUSTED_CA_FILE",
        Supported("", "Require client certificates signed by a CA in this bundle"),
    ),
    value("datastore-max-idle-connections", "KINE_DATASTORE_MAX_IDLE_CONNECTIONS", Ignored(POOL)),
    value("datastore-max-open-connections", "KINE_DATASTORE_MAX_OPEN_CONNECTIONS", Ignored(POOL)),
    value(
        "datastore-connection-max-lifetime",
        "KINE_DATASTORE_CONNECTION_MAX_LIFETIME",
        Ignored(POOL),
    ),
    value(
        "datastore-connection-max-idle-time",
        "KINE_DATASTORE_CONNECTION_MAX_IDLE_TIME",
        Ignored(POOL),
    ),
    value("slow-sql-threshold", "KINE_SLOW_SQL_THRESHOLD", Ignored(SQL_LOG)),
    value("slow-sql-warning-threshold", "KINE_SLOW_SQL_WARNING_THRESHOLD", Ignored(SQL_LOG)),
    switch(
        "metrics-enable-profiling",
        "KINE_METRICS_ENABLE_PROFILING",
        Unsupported("there is no Go profiler in this program"),
    ),
    switch(
        "metrics-ignore-tls-config",
        "KINE_METRICS_IGNORE_TLS_CONFIG",
        Supported("false", "Serve --metrics-bind-address without TLS"),
    ),
    value(
        "watch-progress-notify-interval",
        "KINE_WATCH_PROGRESS_NOTIFY_INTERVAL",
        Supported(
            "5s",
            "How often to send progress notifications to idle watches that request them",
        ),
    ),
    value(
        "emulated-etcd-version",
        "KINE_EMULATED_ETCD_VERSION",
        Supported("3.6.11", "The etcd version to report in Status responses"),
    ),
    value(
        "compact-interval",
        "KINE_COMPACT_INTERVAL",
        Supported("0", "How often to compact history. 0 leaves compaction to clients"),
    ),
    value("compact-interval-jitter", "KINE_COMPACT_INTERVAL_JITTER", Ignored(STEPS)),
    value("compact-timeout", "KINE_COMPACT_TIMEOUT", Ignored(STEPS)),
    value(
        "compact-min-retain",
        "KINE_COMPACT_MIN_RETAIN",
        Supported("1000", "The minimum number of revisions that periodic compaction keeps"),
    ),
    value("cache-mib", "", Supported("256", "The size of the read cache in MiB. 0 disables it")),
    value("compact-batch-size", "KINE_COMPACT_BATCH_SIZE", Ignored(STEPS)),
    value(
        "poll-batch-size",
        "KINE_POLL_BATCH_SIZE",
        Ignored("commits are pushed to watchers without polling"),
    ),
    value("peer-bind-address", "KINE_PEER_BIND_ADDRESS", Unsupported(T4)),
    value("peer-advertise-address", "KINE_PEER_ADVERTISE_ADDRESS", Unsupported(T4)),
    value("s3-bucket", "KINE_S3_BUCKET", Unsupported(T4)),
    value("s3-folder", "KINE_S3_FOLDER", Unsupported(T4)),
    value("s3-endpoint", "KINE_S3_ENDPOINT", Unsupported(T4)),
    // kine reads these from the standard AWS variables, which may be set for unrelated reasons.
    value("s3-region", "", Unsupported(T4)),
    value("s3-access-key", "", Unsupported(T4)),
    value("s3-secret-key", "", Unsupported(T4)),
    value("s3-session-token", "", Unsupported(T4)),
    value("s3-profile", "", Unsupported(T4)),
    value("s3-ca-bundle", "", Unsupported(T4)),
    switch("debug", "KINE_DEBUG", Supported("false", "Enable debug logging")),
];

/// Flag values from the command line, falling back to environment variables.
pub struct Args<'a> {
    pub matches: &'a ArgMatches,
    pub env_var: &'a dyn Fn(&str) -> Option<String>,
}

impl Args<'_> {
    /// Returns a flag's value, treating an empty one as absent.
    pub fn non_empty(&self, name: &'static str) -> Option<String> {
        let flag =
            FLAGS.iter().find(|flag| flag.name == name).expect("the flag is listed in FLAGS");
        let from_cli = self.matches.get_many::<String>(name).and_then(|mut all| all.next_back());
        let value = match from_cli {
            Some(from_cli) => Some(from_cli.clone()),
            None if flag.env_var.is_empty() => None,
            None => (self.env_var)(flag.env_var),
        };
        value.filter(|value| !value.is_empty())
    }

    /// Returns a flag's value or its default.
    pub fn text(&self, name: &'static str) -> String {
        self.non_empty(name).unwrap_or_else(|| default(name).to_owned())
    }

    pub fn bool(&self, name: &'static str) -> Result<bool, Error> {
        match self.text(name).to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => Ok(true),
            "false" | "f" | "0" | "" => Ok(false),
            other => Err(Error::value(name, other, "must be true or false")),
        }
    }

    pub fn duration(&self, name: &'static str) -> Result<std::time::Duration, Error> {
        let text = self.text(name);
        let parsed = duration::parse_non_negative(&text);
        parsed.ok_or_else(|| {
            Error::value(name, text, "must be a duration such as 1h30m, 45s or 500ms")
        })
    }

    /// Returns a warning for each ignored flag, or an error for the first unsupported one.
    pub fn check_supported(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        for flag in FLAGS {
            let Some(value) = self.non_empty(flag.name) else { continue };
            match flag.support {
                Supported(..) => {}
                Ignored(reason) => {
                    warnings.push(format!("--{} has no effect here: {reason}", flag.name));
                }
                Unsupported(_) if flag.is_bool && value == "false" => {}
                Unsupported(reason) => return Err(Error::value(flag.name, value, reason)),
            }
        }
        Ok(warnings)
    }
}

pub(super) fn default(name: &str) -> &'static str {
    FLAGS.iter().find(|flag| flag.name == name).map_or("", |flag| match flag.support {
        Supported(default, _) => default,
        _ => "",
    })
}
