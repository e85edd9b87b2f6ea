//! `ferroplane store`: serves a store over the etcd v3 API, as a replacement for kine.

pub mod command;
mod flags;
mod options;
mod tools;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use fp_base::Revision;
use fp_etcd::Endpoint;
use fp_net::{BindOptions, CertAndKey, Listener, ServerHandle, Tls, TlsOptions};
use fp_store::{CachedStore, MemoryStore, Store};
use fp_store_sql::{PostgresStore, SqliteStore, Tuning};
use tracing::{info, warn};

pub use self::command::command;
pub use self::flags::Args;
pub use self::options::Options;
use self::options::{Backend, Listen, MetricsListen, TlsFiles};
pub use self::tools::run as run_tool;
use crate::keys;
use crate::shutdown::stop_signals;

/// How long shutdown waits for in-flight requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of streams per connection. An etcd client opens one per watch, and blocks at
/// the limit.
const STREAMS_MAX: u32 = 100_000;
/// The size of the store's in-memory buffer of recent events for watchers.
const RING_BYTES: usize = 8 << 20;
const N_READERS: usize = 3;

/// Serves until a stop signal is received.
pub fn run(options: &Options, warnings: &[String]) -> Result<()> {
    for warning in warnings {
        warn!("{warning}");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.context("start threads")?;
    let result = runtime.block_on(serve(options));
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve(options: &Options) -> Result<()> {
    let mut stop = stop_signals()?;
    let tls = options.tls.as_ref().map(tls).transpose()?.map(Arc::new);
    let listener = match &options.listen {
        Listen::Tcp(addr) => Listener::bind(*addr, BindOptions::default())?,
        Listen::Unix(path) => Listener::bind_unix(path)?,
    };
    let url = url(&options.listen, listener.addr(), tls.is_some());
    let store = open(options).await?;
    let endpoint = Endpoint::new(fp_etcd::Config {
        store: store.clone(),
        version: options.version.clone(),
        // As in etcd, requests and values have the same size limit.
        request_bytes_max: fp_store::VALUE_BYTES_MAX,
        progress_interval: options.progress_interval,
        scheme: if tls.is_some() { "https" } else { "http" },
        needs_client_cert: options.tls.as_ref().is_some_and(|tls| tls.trusted_ca.is_some()),
    });
    let metrics = serve_metrics(options, &endpoint, tls.clone())?;
    let handler = endpoint.clone();
    let handler = move |request, peer| handler.clone().handle(request, peer);
    let serving = match tls {
        Some(tls) => fp_net::serve(listener, tls, STREAMS_MAX, handler),
        None => fp_net::serve_plaintext(listener, STREAMS_MAX, handler),
    };
    let line = format!("Ready at {url} on {}\n", options.backend);
    // Keep serving even if the parent process has closed the pipe.
    let _ = std::io::Write::write_all(&mut std::io::stdout().lock(), line.as_bytes());
    tokio::select! {
        _ = stop.recv() => {}
        reason = store.stopped() => bail!("the store has stopped: {reason}"),
        () = serving.stopped() => bail!("the listener has stopped"),
    }
    info!("stopping");
    endpoint.stop();
    let drained = serving.drain(DRAIN_TIMEOUT).await;
    if drained.n_aborted > 0 {
        warn!(
            connections = drained.n_aborted as u64,
            "closed connections that did not drain in time"
        );
    }
    if let Some(metrics) = metrics {
        metrics.drain(DRAIN_TIMEOUT).await;
    }
    store.close().await;
    Ok(())
}

/// Returns the URL at which clients reach the server.
fn url(listen: &Listen, bound: SocketAddr, tls: bool) -> String {
    match listen {
        Listen::Unix(path) => format!("unix://{}", path.display()),
        Listen::Tcp(_) => format!("{}://{bound}", if tls { "https" } else { "http" }),
    }
}

async fn open(options: &Options) -> Result<Arc<dyn Store>> {
    let tuning = Tuning {
        n_readers: N_READERS,
        ring_bytes_max: RING_BYTES,
        compact_interval: options.compact_interval,
        compact_keep_revisions: options.compact_min_retain,
    };
    let store: Arc<dyn Store> = match &options.backend {
        Backend::Memory => return Ok(MemoryStore::starting_at(Revision(1))),
        Backend::Etcd(_) => unreachable!("option validation rejects etcd endpoints"),
        Backend::Postgres(dsn) => PostgresStore::open((**dsn).clone(), tuning).await?,
        Backend::Sqlite(path) => open_sqlite(path, tuning)?,
    };
    Ok(match options.cache_bytes {
        0 => store,
        bytes_max => CachedStore::new(store, bytes_max),
    })
}

fn open_sqlite(path: &Path, tuning: Tuning) -> Result<Arc<SqliteStore>> {
    if let Some(dir) = path.parent().filter(|dir| *dir != Path::new("")) {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    Ok(SqliteStore::open(path, tuning)?)
}

fn tls(files: &TlsFiles) -> Result<Tls> {
    let cert = keys::read_cert_and_key(&files.cert, &files.key)?;
    let ca = files
        .trusted_ca
        .as_ref()
        .map(|path| std::fs::read(path).with_context(|| format!("cannot read {}", path.display())));
    Ok(Tls::new(&TlsOptions {
        default: CertAndKey { chain: cert.certificate, key: cert.key },
        sni: Vec::new(),
        client_ca: ca.transpose()?,
        proxy_ca: None,
        min_version: String::new(),
        cipher_suites: Vec::new(),
        curves: Vec::new(),
        http2: true,
    })?)
}

/// Serves `/metrics` on a separate port. As in kine, it is not an error if the default port is in
/// use.
fn serve_metrics(
    options: &Options,
    endpoint: &Arc<Endpoint>,
    tls: Option<Arc<Tls>>,
) -> Result<Option<ServerHandle>> {
    let (addr, is_explicit) = match options.metrics {
        MetricsListen::Off => return Ok(None),
        MetricsListen::On { addr, is_explicit: given } => (addr, given),
    };
    let listener = match Listener::bind(addr, BindOptions::default()) {
        Ok(listener) => listener,
        Err(error) if is_explicit => return Err(error.into()),
        Err(error) => {
            warn!(%error, "cannot bind the metrics port; choose another with --metrics-bind-address");
            return Ok(None);
        }
    };
    let endpoint = endpoint.clone();
    let handler = move |request: http::Request<_>, _| {
        let endpoint = endpoint.clone();
        async move {
            let _: &hyper::body::Incoming = request.body();
            let path = if request.uri().path() == "/metrics" { "/metrics" } else { "" };
            endpoint.handle_http(path).await
        }
    };
    let tls = tls.filter(|_| !options.metrics_ignore_tls);
    Ok(Some(match tls {
        Some(tls) => fp_net::serve(listener, tls, 0, handler),
        None => fp_net::serve_plaintext(listener, 0, handler),
    }))
}
