//! Every flag of `start`. Source of names and defaults: `kcp start options`.

use FlagKind::{Bool, List, Value};
use Support::{Ignored, Unsupported};

/// How this server handles a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Supported,
    /// The flag does not apply to this server. It is accepted with a warning.
    Ignored,
    /// The feature is not implemented yet, so the flag is rejected.
    Unsupported,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    Bool,
    /// Takes a value. If the flag is repeated, the last value is used.
    Value,
    /// Takes comma-separated values and may be repeated.
    List,
}

pub struct Flag {
    pub name: &'static str,
    pub kind: FlagKind,
    pub support: Support,
    pub group: &'static str,
    /// Whether `start --help` shows the flag. `start options` shows every flag.
    pub is_common: bool,
    /// The default value, as shown in `--help`.
    pub default: &'static str,
    pub help: &'static str,
}

struct Group {
    title: &'static str,
    is_common: bool,
    /// Name, kind, default and help.
    flags: &'static [(&'static str, FlagKind, &'static str, &'static str)],
}

pub fn all() -> impl Iterator<Item = Flag> {
    let supported = SUPPORTED.iter().flat_map(|&Group { title: group, is_common, flags }| {
        flags.iter().map(move |&(name, kind, default, help)| Flag {
            name,
            kind,
            support: Support::Supported,
            group,
            is_common,
            default,
            help,
        })
    });
    let others = IGNORED_OR_UNSUPPORTED.iter().flat_map(|&(support, kind, names)| {
        let group = match support {
            Unsupported => "Not available in this version",
            _ => "Accepted for compatibility with kcp, but ignored",
        };
        names.iter().map(move |name| Flag {
            name,
            kind,
            support,
            group,
            is_common: false,
            default: "",
            help: "",
        })
    });
    supported.chain(others)
}

#[rustfmt::skip]
const SUPPORTED: &[Group] = &[
    Group { title: "General", is_common: true, flags: &[
        ("root-directory", Value, ".kcp",
            "The directory for the server's files. If empty, no files are written and \
             --etcd-servers is required"),
        ("batteries-included", List, "admin,workspace-types",
            "The bootstrap content to create: admin, user, workspace-types, metrics-viewer. \
             Use +name or -name to modify the default set"),
        ("feature-gates", List, "",
            "Feature gates as Name=true|false pairs. Only WorkspaceAuthentication can be changed; \
             other changes are ignored with a warning"),
        ("accept-unenforced", List, "",
            "Start even if the store contains objects that this version does not enforce: \
             'admission' (policies and webhook configurations), 'quota' (ResourceQuotas). Not a \
             kcp flag"),
    ]},
    Group { title: "Serving", is_common: true, flags: &[
        ("bind-address", Value, "0.0.0.0", "The address to serve on"),
        ("secure-port", Value, "6443", "The port to serve on"),
        ("experimental-bind-free-port", Bool, "false",
            "Serve on a free port, which is printed and written to <root>/port. Requires \
             --secure-port=0"),
        ("external-hostname", Value, "", "The host name that clients use to reach this server, and the port if it differs"),
        ("shard-base-url", Value, "", "The URL that other shards use to reach this shard"),
        ("shard-external-url", Value, "", "The URL of this shard that is advertised to users"),
        ("shard-virtual-workspace-url", Value, "", "The base URL of virtual workspaces"),
        ("run-virtual-workspaces", Bool, "true", "Serve the built-in virtual workspaces"),
        ("miniproxy-mapping-file", Value, "",
            "A file that maps paths under /services/ to external backends, in the format of \
             kcp-front-proxy's mapping file"),
    ]},
    Group { title: "TLS", is_common: true, flags: &[
        ("cert-dir", Value, "<root-directory>",
            "The directory for apiserver.crt and apiserver.key. Ignored if --tls-cert-file is set"),
        ("tls-cert-file", Value, "", "The serving certificate in PEM format"),
        ("tls-private-key-file", Value, "", "The private key for --tls-cert-file in PEM format"),
        ("tls-sni-cert-key", List, "", "An additional serving certificate and key, as cert,key[:name,...]. Can be repeated"),
        ("tls-min-version", Value, "VersionTLS12", "The minimum TLS version: VersionTLS12 or VersionTLS13"),
        ("root-ca-file", Value, "",
            "The CA bundle to publish in every namespace. Defaults to the serving CA"),
    ]},
    Group { title: "Authentication", is_common: true, flags: &[
        ("authentication-config", Value, "",
            "An AuthenticationConfiguration file that lists OIDC issuers. It is reloaded when it changes"),
        ("token-auth-file", Value, "", "A CSV file of static tokens, with the columns token,user,uid,groups"),
        ("client-ca-file", Value, "", "The CA bundle for verifying client certificates"),
        ("anonymous-auth", Bool, "true", "Authenticate requests without credentials as system:anonymous"),
        ("authentication-token-webhook-config-file", Value, "", "A kubeconfig for a webhook that authenticates tokens"),
        ("service-account-signing-key-file", Value, "<root-directory>/sa.key",
            "A PEM file whose first private key signs service account tokens. It is reloaded when it changes"),
        ("service-account-key-file", List, "",
            "PEM files with further keys that verify service account tokens. They are reloaded when they change"),
        ("kubeconfig-path", Value, "admin.kubeconfig",
            "The path of the generated admin kubeconfig, relative to the root directory"),
    ]},
    Group { title: "Authorization", is_common: true, flags: &[
        ("authorization-order", List, "AlwaysAllowGroups,AlwaysAllowPaths,RBAC,Webhook",
            "The authorizers to ask, until one allows or denies the request"),
        ("authorization-always-allow-paths", List, "/healthz,/readyz,/livez",
            "Paths that need no authorization"),
        ("authorization-webhook-config-file", Value, "", "A kubeconfig for a webhook that authorizes requests"),
    ]},
    Group { title: "Storage", is_common: true, flags: &[
        ("etcd-servers", List, "embedded",
            "The store to use: 'embedded' (SQLite in the root directory), sqlite://<file>, \
             postgres://user:password@host:port/database, or the https:// or http:// URLs of an \
             etcd cluster. PostgreSQL URLs accept libpq's sslmode, sslrootcert, sslcert, sslkey \
             and options"),
        ("etcd-cafile", Value, "",
            "The CA bundle for verifying the PostgreSQL or etcd server"),
        ("etcd-certfile", Value, "", "The client certificate for PostgreSQL or etcd"),
        ("etcd-keyfile", Value, "", "The private key for --etcd-certfile"),
        ("etcd-prefix", Value, "/registry", "The prefix of all keys in the store"),
        ("etcd-compaction-interval", Value, "5m0s", "How often to compact the store, which keeps one to two intervals of history. 0 disables compaction"),
    ]},
    Group { title: "Controllers", is_common: true, flags: &[
        ("run-controllers", Bool, "true", "Run the controllers in this process"),
        ("enable-leader-election", Bool, "false",
            "Elect a leader among the servers that share a store. Only the leader runs \
             bootstrap and the controllers"),
    ]},
    Group { title: "Limits and fairness", is_common: true, flags: &[
        ("outbound-allowed-networks", List, "",
            "Internal networks in which the server may call users' webhooks and OIDC issuers, \
             such as 10.0.0.0/8,fd00::/8. Loopback is also allowed if both --bind-address and the \
             external URL are loopback"),
        ("max-workspace-mib", Value, "1024",
            "The maximum total size of the objects in one workspace, in MiB of JSON"),
        ("max-total-mib", Value, "half of the available memory",
            "The maximum total size of the objects in all workspaces, in MiB of JSON"),
        ("enable-priority-and-fairness", Bool, "true",
            "Queue and pace requests by flow. A flow is one user in one workspace"),
        ("max-requests-inflight", Value, "600",
            "The server's concurrency limit, in seats. A request in progress takes 1 to 4 seats"),
        ("fairness-admin-seats", Value, "20", "Additional seats for administrators"),
        ("fairness-flow-seats", Value, "100", "The maximum number of seats per flow. The limit per user is twice this"),
        ("fairness-flow-queue", Value, "1000",
            "The maximum number of queued requests per flow. The limit per user is twice this"),
        ("fairness-queue-wait", Value, "10s", "How long a request may be queued before it is rejected with 429"),
        ("fairness-flow-cpu-percent", Value, "10",
            "The percentage of total CPU that one flow may use while lighter flows are active. \
             The limit per user is twice this"),
    ]},
    Group { title: "Audit", is_common: true, flags: &[
        ("audit-policy-file", Value, "", "The audit policy file, which defines the requests to record"),
        ("audit-log-path", Value, "", "The path of the audit log, or '-' for standard output"),
        ("audit-webhook-config-file", Value, "",
            "A kubeconfig for the webhook that receives audit events"),
        ("audit-log-mode", Value, "blocking", "How events are written to the log: batch, blocking or blocking-strict"),
        ("audit-webhook-mode", Value, "batch", "How events are sent to the webhook: batch, blocking or blocking-strict"),
        ("audit-log-maxsize", Value, "100", "The size in MiB at which the log is rotated. 0 disables rotation"),
        ("audit-log-maxage", Value, "366", "The number of days to keep rotated logs. 0 keeps them forever"),
        ("audit-log-maxbackup", Value, "100", "The number of rotated logs to keep. 0 keeps all of them"),
    ]},
    Group { title: "Logs, traces and profiles", is_common: true, flags: &[
        ("logging-format", Value, "text", "The log format: text or json"),
        ("v", Value, "2",
            "The log verbosity: 0 logs warnings, 2 adds failed and slow requests, 3 all \
             requests, 4 debug messages, 6 every reconcile"),
        ("tracing-config-file", Value, "",
            "A TracingConfiguration file for exporting spans with OTLP"),
        ("profiling", Bool, "false", "Serve CPU and heap profiles under /debug/pprof"),
    ]},
    Group { title: "Shutdown", is_common: true, flags: &[
        ("shutdown-delay-duration", Value, "0s", "How long to keep serving after SIGTERM while reporting not ready"),
        ("shutdown-send-retry-after", Bool, "false",
            "After the shutdown delay, reject new requests with 429 until in-flight requests \
             have finished"),
        ("shutdown-watch-termination-grace-period", Value, "0s",
            "The period after the shutdown delay over which watches are gradually closed. 0s \
             means one second"),
        ("shutdown-idle-connections", Value, "0s",
            "How long to wait after the shutdown delay for clients to close idle HTTP/1 \
             connections. Not a kcp flag"),
    ]},
    Group { title: "A single OIDC issuer, instead of --authentication-config", is_common: false, flags: &[
        ("oidc-issuer-url", Value, "", "The https:// URL of the issuer"),
        ("oidc-client-id", Value, "", "The audience that tokens must have"),
        ("oidc-ca-file", Value, "", "The CA bundle for verifying the issuer. Defaults to the system's"),
        ("oidc-username-claim", Value, "sub", "The claim with the user name"),
        ("oidc-username-prefix", Value, "",
            "The prefix for user names, or '-' for none. Defaults to '<issuer>#' unless the claim is email"),
        ("oidc-groups-claim", Value, "", "The claim with the groups"),
        ("oidc-groups-prefix", Value, "", "The prefix for groups"),
        ("oidc-required-claim", Value, "", "A claim that tokens must have, as claim=value. Can be repeated"),
        ("oidc-signing-algs", List, "RS256", "The signature algorithms to accept"),
    ]},
    Group { title: "An authenticating proxy", is_common: false, flags: &[
        ("requestheader-client-ca-file", Value, "", "The CA bundle for verifying the proxy's client certificate"),
        ("requestheader-allowed-names", List, "",
            "The common names that the proxy's certificate may have. If empty, any name is allowed"),
        ("requestheader-username-headers", List, "", "The headers with the user name, usually X-Remote-User"),
        ("requestheader-uid-headers", List, "", "The headers with the UID, usually X-Remote-Uid"),
        ("requestheader-group-headers", List, "", "The headers with the groups, usually X-Remote-Group"),
        ("requestheader-extra-headers-prefix", List, "", "The prefixes of headers with extras, usually X-Remote-Extra-"),
    ]},
    Group { title: "Authentication and authorization details", is_common: false, flags: &[
        ("api-audiences", List, "", "The audiences of this server. Defaults to --service-account-issuer"),
        ("service-account-issuer", List, "https://kcp.default.svc",
            "The accepted issuers of service account tokens. New tokens get the first one"),
        ("service-account-jwks-uri", Value, "", "The URL of the keys in the discovery document. Defaults to this server's"),
        ("service-account-max-token-expiration", Value, "0s", "The maximum lifetime of a requested token. 0s means no limit"),
        ("service-account-private-key-file", Value, "", "A key file to use instead of <root-directory>/sa.key"),
        ("enable-bootstrap-token-auth", Bool, "false",
            "Accept bootstrap tokens, whose Secrets are in the namespace kube-system of system:admin"),
        ("authentication-token-webhook-version", Value, "v1beta1", "The version of TokenReview to send: v1 or v1beta1"),
        ("authentication-token-webhook-cache-ttl", Value, "2m0s", "How long to cache the webhook's answers"),
        ("authorization-webhook-version", Value, "v1beta1", "The version of SubjectAccessReview to send: v1 or v1beta1"),
        ("authorization-webhook-cache-authorized-ttl", Value, "5m0s", "How long to cache answers that allow a request"),
        ("authorization-webhook-cache-unauthorized-ttl", Value, "30s", "How long to cache all other answers"),
    ]},
    Group { title: "Audit log details", is_common: false, flags: &[
        ("audit-log-format", Value, "json", "The audit log format: json or legacy"),
        ("audit-log-compress", Bool, "false", "Compress rotated logs with gzip"),
        ("audit-log-batch-buffer-size", Value, "10000", "The maximum number of buffered events"),
        ("audit-log-batch-max-size", Value, "1", "The maximum number of events per batch"),
        ("audit-log-batch-max-wait", Value, "0s", "How long to wait for a batch to fill"),
        ("audit-log-batch-throttle-enable", Bool, "false", "Limit the rate of batches"),
        ("audit-log-batch-throttle-qps", Value, "10", "The maximum average number of batches per second"),
        ("audit-log-batch-throttle-burst", Value, "15", "The maximum number of batches in a burst"),
        ("audit-log-truncate-enabled", Bool, "false", "Limit the size of events"),
        ("audit-log-truncate-max-event-size", Value, "102400", "The maximum event size in bytes. Request and response objects are removed from \
             larger events"),
        ("audit-log-truncate-max-batch-size", Value, "10485760", "The maximum batch size in bytes. Larger batches are split"),
        ("audit-log-version", Value, "audit.k8s.io/v1", "The API version of the events"),
    ]},
    Group { title: "Audit webhook details", is_common: false, flags: &[
        ("audit-webhook-initial-backoff", Value, "10s", "The delay before the first retry"),
        ("audit-webhook-batch-initial-backoff", Value, "10s", "Deprecated alias for --audit-webhook-initial-backoff"),
        ("audit-webhook-batch-buffer-size", Value, "10000", "The maximum number of buffered events"),
        ("audit-webhook-batch-max-size", Value, "400", "The maximum number of events per batch"),
        ("audit-webhook-batch-max-wait", Value, "30s", "How long to wait for a batch to fill"),
        ("audit-webhook-batch-throttle-enable", Bool, "true", "Limit the rate of batches"),
        ("audit-webhook-batch-throttle-qps", Value, "10", "The maximum average number of batches per second"),
        ("audit-webhook-batch-throttle-burst", Value, "15", "The maximum number of batches in a burst"),
        ("audit-webhook-truncate-enabled", Bool, "false", "Limit the size of events"),
        ("audit-webhook-truncate-max-event-size", Value, "102400",
            "The maximum event size in bytes. Request and response objects are removed from \
             larger events"),
        ("audit-webhook-truncate-max-batch-size", Value, "10485760", "The maximum batch size in bytes. Larger batches are split"),
        ("audit-webhook-version", Value, "audit.k8s.io/v1", "The API version of the events"),
    ]},
    Group { title: "Leader election details", is_common: false, flags: &[
        ("leader-election-namespace", Value, "kube-system",
            "The namespace of the election's Lease, in system:admin"),
        ("leader-election-name", Value, "kcp-controllers", "The name of the election's Lease"),
        ("leader-election-lease-duration", Value, "8s",
            "How long other servers wait before taking over a Lease that is not renewed. Must \
             be a whole number of seconds"),
        ("leader-election-renew-deadline", Value, "5s",
            "How long the leader may fail to renew the Lease before it steps down"),
        ("leader-election-retry-period", Value, "2s",
            "The interval between attempts to acquire or renew the Lease"),
    ]},
    Group { title: "Other", is_common: false, flags: &[
        ("shard-name", Value, "root", "The name of this shard. Only 'root' is currently supported"),
        ("tls-cipher-suites", List, "", "The TLS 1.2 cipher suites to offer, using Go's names"),
        ("authentication-admin-token-path", Value, ".admin-token-store",
            "The file that stores the hash of the shard admin token"),
        ("home-workspaces-home-creator-groups", List, "system:authenticated",
            "Groups that may create home workspaces"),
        ("enable-home-workspaces", Bool, "true",
            "Give each user a private workspace, which `kubectl ws` creates and enters"),
        ("http2-max-streams-per-connection", Value, "250",
            "The maximum number of concurrent streams per HTTP/2 connection"),
        ("disable-http2-serving", Bool, "false", "Serve HTTP/1.1 only"),
        ("goaway-chance", Value, "0",
            "The fraction of HTTP/2 requests that trigger a GOAWAY, which makes the client \
             reconnect. At most 0.02"),
    ]},
];

const IGNORED_OR_UNSUPPORTED: &[(Support, FlagKind, &[&str])] = &[
    (
        Ignored,
        Value,
        &[
            "embedded-etcd-directory",
            "embedded-etcd-peer-port",
            "embedded-etcd-client-port",
            "embedded-etcd-wal-size-bytes",
            "embedded-etcd-quota-backend-bytes",
            "event-ttl",
            "storage-backend",
            "storage-media-type",
            "storage-initialization-timeout",
            "lease-reuse-duration-seconds",
            "etcd-count-metric-poll-period",
            "etcd-db-metric-poll-interval",
            "etcd-healthcheck-timeout",
            "etcd-readycheck-timeout",
            "concurrent-serviceaccount-token-syncs",
            "coordinated-leadership-lease-duration",
            "coordinated-leadership-renew-deadline",
            "coordinated-leadership-retry-period",
            "livez-grace-period",
            "log-flush-frequency",
            "vmodule",
            "show-hidden-metrics-for-version",
            "allow-metric-labels-manifest",
            "conversion-cel-transformation-timeout",
            "logical-cluster-object-count-scan-interval",
            "max-connection-bytes-per-sec",
            "unsupported-run-individual-controllers",
        ],
    ),
    (
        Ignored,
        List,
        &[
            "embedded-etcd-listen-metrics-urls",
            "watch-cache-sizes",
            "allow-metric-labels",
            "disabled-metrics",
            "tls-curve-preferences",
            "emulated-version",
        ],
    ),
    (
        Ignored,
        Bool,
        &[
            "embedded-etcd-force-new-cluster",
            "watch-cache",
            "contention-profiling",
            "enable-logs-handler",
            "permit-address-sharing",
            "permit-port-sharing",
            "service-account-extend-token-expiration",
            "service-account-lookup",
        ],
    ),
    (
        Unsupported,
        Value,
        &[
            "profiler-address",
            "shard-kubeconfig-file",
            "root-shard-kubeconfig-file",
            "shard-virtual-workspace-ca-file",
            "shard-client-cert-file",
            "shard-client-key-file",
            "mount-proxy-client-cert-file",
            "mount-proxy-client-key-file",
            "logical-cluster-admin-kubeconfig",
            "external-logical-cluster-admin-kubeconfig",
            "root-identities-file",
            "logical-cluster-total-object-limit",
            "cache-kubeconfig",
            "cache-server-kubeconfig-file",
            "service-account-signing-endpoint",
            "encryption-provider-config",
            "debug-socket-path",
            "proxy-client-cert-file",
            "proxy-client-key-file",
        ],
    ),
    (
        Unsupported,
        List,
        &["cors-allowed-origins", "strict-transport-security-directives", "etcd-servers-overrides"],
    ),
    (Unsupported, Bool, &["encryption-provider-config-automatic-reload"]),
];
