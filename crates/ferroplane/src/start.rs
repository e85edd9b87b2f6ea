//! `ferroplane start`: builds the server from its options, runs it and shuts it down.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fp_controllers::context::ControllerContext;
use fp_controllers::routes;
use fp_controllers::table::CONTROLLERS;
use fp_http::health::{Health, Scope};
use fp_http::{Server, StartupGate};
use fp_informer::Informer;
use fp_kcp::indexes::Indexes;
use fp_keyspace::Layout;
use fp_net::{BindOptions, CertAndKey, Listener, Tls, TlsOptions};
use fp_object::json::STACK_BYTES;
use fp_registry::store::StoreBackend;
use fp_roll::process::{CONNECTIONS_MAX_ENV, EXPECT_DATA_ENV};
use fp_store::Store;
use fp_store_etcd::EtcdStore;
use fp_store_sql::{PostgresStore, SqliteStore, Tuning};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::warn;

use crate::address::{self, Urls};
use crate::admin::{self, Accounts};
use crate::audit::AuditOptions;
use crate::auth::Auth;
use crate::leadership::{IDENTITY, LeaderTasks, Leadership, StartControllers};
use crate::object_reader::ObjectReader;
use crate::options::shutdown::ShutdownOptions;
use crate::options::{Options, StoreChoice};
use crate::progress::Progress;
use crate::root_dir::{self, RootDir};
use crate::shutdown::{RunningServer, stop_signals};
use crate::{
    bootstrap, container, keys, logging, metrics, mounts, surface, threads, traces, unenforced,
    version,
};

/// Log buffering stops if a startup step takes longer than this.
const LOG_BUFFERING_MAX: Duration = Duration::from_secs(10);
const N_STEPS: usize = 6;
/// The size of the store's in-memory buffer of recent events. Only the pump uses it, because the
/// informer has its own.
const STORE_RING_BYTES: usize = 4 << 20;
const N_READERS: usize = 3;

/// Runs the server until it receives a stop signal.
pub fn run(options: &Options, warnings: &[String]) -> Result<()> {
    let mut progress = Progress::new(N_STEPS);
    for warning in warnings {
        warn!("{warning}");
    }
    let has_store = options.store == StoreChoice::Embedded;
    let root = match &options.root {
        Some(path) => Some(RootDir::open(path, has_store)?),
        None => None,
    };
    for warning in root.iter().flat_map(|root| container::warnings(root.path(), has_store)) {
        warn!("{warning}");
    }
    let (runtime, background) = (threads::for_requests()?, threads::for_controllers()?);
    // Use a new thread, because loading objects needs a known stack size. The main thread's stack
    // depends on `ulimit -s`.
    let main =
        || runtime.block_on(serve(options, root.as_ref(), background.handle(), &mut progress));
    let result = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("main".into()).stack_size(STACK_BYTES);
        let thread = thread.spawn_scoped(scope, main).context("start threads")?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    for runtime in [background, runtime] {
        runtime.shutdown_timeout(Duration::from_secs(1));
    }
    result
}

/// Starts the parts of the server in order, serves until a stop signal, and shuts down.
async fn serve(
    options: &Options,
    root: Option<&RootDir>,
    background: &Handle,
    progress: &mut Progress,
) -> Result<()> {
    // Bind first, so that a port in use leaves no keys behind.
    let listener = listen(options)?;
    let host = address::external_host(options);
    let cert = serving_cert(options, &host)?;
    let mut auth = Auth::load(&options.auth, root, &options.outbound_networks)?;
    let tls = tls(options, &cert, &mut auth)?;
    let accounts = accounts(options, root)?;
    let auditor = options.audit.as_ref().map(AuditOptions::start).transpose()?;
    progress.step("Keys and certificates");

    let bound = listener.addr();
    let urls = address::urls(options, &host, bound);
    if let Some(accounts) = &accounts {
        accounts.write(&urls.external, &cert.certificate)?;
    }
    let starting = StartupGate::default();
    let serving = starting.serve(listener, tls, options.tls.h2_streams_max);
    progress.step(&format!("Listening on {bound}"));

    let store = open_store(options, root).await?;
    progress.step("Store opened");

    let (backend, indexes, pump) = load(options, &store).await?;
    let informer = backend.informer().clone();
    progress.step(&format!("Store read at revision {}", informer.revision()));

    let networks = address::outbound_networks(options, &urls);
    let admin_tokens = accounts.as_ref().map(Accounts::authenticator);
    let authentication = auth.authentication(admin_tokens, &backend, &indexes, networks.clone());
    let tokens = authentication.tokens.clone();
    let surface = surface::wire(
        backend.clone(),
        informer.clone(),
        &indexes,
        &auth,
        tokens,
        networks,
        auditor.clone(),
    );
    let surface = surface::with_homes(surface, options.home_workspaces, &indexes);
    let ready = Arc::new(AtomicBool::new(false));
    let server = Server::new(fp_http::Config {
        mounts: mounts::table(options, &surface, &informer, &indexes)?,
        fairness: options.fairness,
        join_trace: options.tracing_file.is_some().then_some(traces::join),
        profiling: options.profiling,
        authentication,
        health: auth.add_health_checks(health(&backend, &ready)),
        version: version::document(),
        openid: auth.openid(&urls.external_address),
        started: fp_go::time::now(),
        external_address: urls.external_address.clone(),
        goaway_chance: options.goaway_chance,
        ready_during_shutdown: options.shutdown.leaves_idle_connections(),
    });
    metrics::register(SHARD, backend.clone(), indexes.clone())?;
    let controller_config = controller_config(&urls, root_ca(options, &cert)?, &auth);
    let housekeeping = [
        background.spawn(metrics::log_expensive_workspaces(surface.clone())),
        tokio::spawn(auth.keep_current()),
    ];
    starting.finish(server.clone());
    let leader_tasks = Arc::new(LeaderTasks {
        start_controllers: controllers(&informer, &indexes, controller_config, background.clone()),
        bootstrap: bootstrap_config(options, &urls),
        reader: ObjectReader(informer.clone()),
        surface,
    });
    let leadership = start_leadership(options, &leader_tasks, &informer);
    progress.step(match &leadership {
        Leadership::Elected { .. } => "Serving; leader election started",
        Leadership::Never => "Serving; controllers disabled",
        Leadership::Always(_) => "Serving; controllers started",
    });

    let uses_election = leadership.uses_election();
    let mut running =
        RunningServer { serving, server, leadership, pump, store, auditor, housekeeping };
    let mut stop = stop_signals()?;
    let bootstrapping = pin!(ensure_bootstrapped(&leader_tasks, uses_election));
    tokio::select! {
        outcome = flush_logs_if_slow(bootstrapping) => {
            if let Err(error) = outcome {
                running.shut_down(ShutdownOptions::default()).await;
                return Err(error);
            }
        }
        reason = running.wait_for_failure() => return Err(running.abort(reason).await),
        _ = stop.recv() => {
            logging::stop_buffering();
            running.shut_down(ShutdownOptions::default()).await;
            return Ok(());
        }
    }
    ready.store(true, Ordering::Release);
    progress.step("Root and system workspaces bootstrapped");
    // This is the last step that can abort the start. Logs stay buffered until it is done, so that
    // a failure only prints its error.
    if let Err(error) = report_port_and_identity(root, options, bound) {
        running.shut_down(ShutdownOptions::default()).await;
        return Err(error);
    }
    if let Some(root) = root.filter(|_| options.store == StoreChoice::Embedded)
        && let Err(error) = root.mark_used()
    {
        warn!(%error, "cannot mark the database as used");
    }
    logging::stop_buffering();
    progress.ready(&urls.external, options.kubeconfig.as_deref().filter(|_| accounts.is_some()));
    tokio::select! {
        _ = stop.recv() => {}
        reason = running.wait_for_failure() => return Err(running.abort(reason).await),
    }
    running.shut_down(options.shutdown).await;
    Ok(())
}

fn listen(options: &Options) -> Result<Listener> {
    let connections_max = std::env::var(CONNECTIONS_MAX_ENV).ok().map(|n| n.parse()).transpose();
    let connections_max = connections_max.context(CONNECTIONS_MAX_ENV)?;
    let bind = BindOptions { connections_max, ..BindOptions::default() };
    Ok(Listener::bind(SocketAddr::new(options.bind, options.port), bind)?)
}

/// Loads the store into a new informer and starts the pump, which keeps it up to date.
async fn load(
    options: &Options,
    store: &Arc<dyn Store>,
) -> Result<(Arc<StoreBackend>, Indexes, JoinHandle<()>)> {
    let informer = Arc::new(Informer::new());
    let indexes = Indexes::new(fp_builtin::resources().to_vec(), options.sizes);
    indexes.observe(&informer);
    let backend = Arc::new(StoreBackend::new(
        store.clone(),
        informer.clone(),
        Layout::new(&options.prefix, fp_builtin::resources().iter().cloned()),
    ));
    let pump = flush_logs_if_slow(pin!(backend.load())).await.context("read the store")?;
    check_store_not_lost(&informer)?;
    unenforced::check(&informer, &options.accept_unenforced)?;
    Ok((backend, indexes, tokio::spawn(pump.run())))
}

/// Starts the controllers, or the election that decides which server runs them.
fn start_leadership(
    options: &Options,
    tasks: &Arc<LeaderTasks>,
    informer: &Arc<Informer>,
) -> Leadership {
    match &options.election {
        // As in kcp, a server without controllers does not take part in the election.
        _ if !options.run_controllers => Leadership::Never,
        None => Leadership::Always((tasks.start_controllers)(tasks.controllers_client())),
        Some(election) => Leadership::campaign(election, tasks.clone(), informer.clone()),
    }
}

/// Creates the initial objects or, with leader election, waits until the leader has done so.
async fn ensure_bootstrapped(tasks: &LeaderTasks, uses_election: bool) -> Result<()> {
    if uses_election {
        bootstrap::wait_until_complete(&tasks.bootstrap, &tasks.reader).await;
        return Ok(());
    }
    Ok(bootstrap::run(&tasks.bootstrap, &tasks.reader, &tasks.server_client()).await?)
}

/// A slot whose database has been lost must not start empty: clients would think that all their
/// objects have been deleted.
fn check_store_not_lost(informer: &Informer) -> Result<()> {
    let has_data =
        || informer.tables().iter().any(|t| informer.visit(t, None, 1, |_| {}).is_some());
    ensure!(
        std::env::var_os(EXPECT_DATA_ENV).is_none() || has_data(),
        "the store is empty, but it should contain data: restore a backup with `ferroplane store restore`"
    );
    Ok(())
}

/// Runs a startup step. If it is slow, prints the buffered logs.
async fn flush_logs_if_slow<F: Future>(mut step: Pin<&mut F>) -> F::Output {
    match tokio::time::timeout(LOG_BUFFERING_MAX, step.as_mut()).await {
        Ok(outcome) => outcome,
        Err(_) => {
            logging::stop_buffering();
            step.await
        }
    }
}

fn accounts(options: &Options, root: Option<&RootDir>) -> Result<Option<Accounts>> {
    let (Some(kubeconfig), Some(token_store)) = (&options.kubeconfig, &options.admin_token_store)
    else {
        return Ok(None);
    };
    if root.is_none() || !options.has_battery("admin") {
        return Ok(None);
    }
    let files = admin::Files { kubeconfig: kubeconfig.clone(), token_store: token_store.clone() };
    Ok(Some(Accounts::load(files, options.has_battery("user"))?))
}

fn serving_cert(options: &Options, host: &str) -> Result<keys::ServingCert> {
    Ok(match &options.tls.cert_and_key {
        Some((certificate, key)) => keys::read_cert_and_key(certificate, key)?,
        None => keys::load_or_create_serving_cert(
            options.tls.cert_dir.as_deref(),
            &address::certificate_names(host),
        )?,
    })
}

/// Builds the TLS configuration, and makes `auth` reload a certificate that the operator supplied.
fn tls(options: &Options, cert: &keys::ServingCert, auth: &mut Auth) -> Result<Arc<Tls>> {
    let tls_options = tls_options(options, cert)?;
    let tls = Arc::new(Tls::new(&tls_options).with_context(|| tls_error_context(options))?);
    if let Some(files) = options.tls.cert_and_key.clone() {
        auth.watch_serving_cert(files, tls.clone(), tls_options)?;
    }
    Ok(tls)
}

/// Describes the TLS files, as context for an error.
fn tls_error_context(options: &Options) -> String {
    let flags = [
        ("client-ca-file", &options.tls.client_ca),
        ("requestheader-client-ca-file", &options.tls.proxy_ca),
    ];
    let describe = |(flag, file): (_, &Option<PathBuf>)| {
        Some(format!("--{flag}={}", file.as_ref()?.display()))
    };
    let bundles: Vec<String> = flags.into_iter().filter_map(describe).collect();
    if !bundles.is_empty() {
        return format!("cannot serve TLS with {}", bundles.join(" and "));
    }
    match (&options.tls.cert_and_key, &options.tls.cert_dir) {
        (Some((certificate, key)), _) => {
            format!("cannot serve with {} and {}", certificate.display(), key.display())
        }
        (None, Some(dir)) => format!(
            "cannot serve with apiserver.crt and apiserver.key in {} (remove both to generate \
             new ones)",
            dir.display()
        ),
        (None, None) => "cannot serve with a new certificate".to_owned(),
    }
}

fn tls_options(options: &Options, cert: &keys::ServingCert) -> Result<TlsOptions> {
    let pem = |cert: &keys::ServingCert| CertAndKey {
        chain: cert.certificate.clone(),
        key: cert.key.clone(),
    };
    let read = |path: &PathBuf| {
        std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let sni = options.tls.sni.iter().map(|(certificate, key, names)| {
        Ok((names.clone(), pem(&keys::read_cert_and_key(certificate, key)?)))
    });
    let client_ca = options.tls.client_ca.as_ref().map(read).transpose()?;
    let proxy_ca = options.tls.proxy_ca.as_ref().map(read).transpose()?;
    let allows_any_proxy =
        options.auth.proxy_headers.as_ref().is_some_and(|proxy| proxy.allowed_names.is_empty());
    ensure!(
        !(allows_any_proxy && client_ca == proxy_ca),
        "--requestheader-allowed-names must list the proxies, because --requestheader-client-ca-file and --client-ca-file are the same"
    );
    Ok(TlsOptions {
        default: pem(cert),
        sni: sni.collect::<Result<_>>()?,
        client_ca,
        proxy_ca,
        min_version: if options.tls.tls13_only { "VersionTLS13".into() } else { String::new() },
        cipher_suites: options.tls.cipher_suites.clone(),
        curves: Vec::new(),
        http2: options.tls.http2,
    })
}

/// Returns the CA bundle to publish in namespaces: `--root-ca-file`, or else the serving
/// certificate chain.
fn root_ca(options: &Options, cert: &keys::ServingCert) -> Result<String> {
    let pem = match &options.root_ca {
        Some(path) => {
            std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?
        }
        None => cert.certificate.clone(),
    };
    String::from_utf8(pem).context("the root CA bundle is not text")
}

async fn open_store(options: &Options, root: Option<&RootDir>) -> Result<Arc<dyn Store>> {
    let tuning = Tuning {
        n_readers: N_READERS,
        ring_bytes_max: STORE_RING_BYTES,
        compact_interval: options.compact_interval,
        compact_keep_revisions: 0,
    };
    Ok(match (&options.store, root) {
        (StoreChoice::Postgres(dsn), _) => PostgresStore::open((**dsn).clone(), tuning).await?,
        (StoreChoice::Etcd(servers), _) => {
            EtcdStore::open((**servers).clone(), options.compact_interval).await?
        }
        (StoreChoice::Sqlite(path), _) => SqliteStore::open(path, tuning)?,
        (StoreChoice::Embedded, Some(root)) => SqliteStore::open(&root.store_file(), tuning)?,
        (StoreChoice::Embedded, None) => {
            unreachable!("the embedded store requires a root directory")
        }
    })
}

fn health(backend: &Arc<StoreBackend>, ready: &Arc<AtomicBool>) -> Health {
    let ready = ready.clone();
    let (sync_backend, backend) = (backend.clone(), backend.clone());
    let bootstrapped = Arc::new(move || match ready.load(Ordering::Acquire) {
        true => Ok(()),
        false => Err("not finished".to_owned()),
    });
    let store = Arc::new(move || backend.health().check_store());
    let informer_sync =
        Arc::new(move || sync_backend.health().check_informer(sync_backend.informer().revision()));
    Health::new()
        .with("store", Scope::Ready, store)
        .with("informer-sync", Scope::Ready, informer_sync)
        .with("poststarthook/kcp-bootstrap-policy", Scope::Ready, bootstrapped)
}

fn controller_config(
    urls: &Urls,
    root_ca_pem: String,
    auth: &Auth,
) -> fp_controllers::context::Config {
    fp_controllers::context::Config {
        shard_name: SHARD.into(),
        base_url: urls.base.clone(),
        external_url: urls.external.clone(),
        virtual_workspace_url: urls.virtual_workspace.clone(),
        root_ca_pem,
        token_issuer: auth.token_issuer.clone(),
    }
}

/// Returns a function that starts the controllers. It is called each time this server becomes the
/// leader.
fn controllers(
    informer: &Arc<Informer>,
    indexes: &Indexes,
    config: fp_controllers::context::Config,
    background: Handle,
) -> StartControllers {
    let (informer, resolver) = (informer.clone(), indexes.resolver.clone());
    let consumers = indexes.consumers.clone();
    let (types, paths) = (indexes.type_lookup(), indexes.paths.clone());
    Box::new(move |client| {
        let context = Arc::new(ControllerContext {
            informer: informer.clone(),
            paths: paths.clone(),
            consumers: consumers.clone(),
            resolver: resolver.clone(),
            client,
            types: types.clone(),
            outlines: Default::default(),
            owners: Default::default(),
            stale_labels: Default::default(),
            config: config.clone(),
        });
        let _runtime_guard = background.enter();
        routes::start(CONTROLLERS, &context, &informer)
    })
}

/// The only supported shard name.
const SHARD: &str = "root";

fn bootstrap_config(options: &Options, urls: &Urls) -> fp_kcp::bootstrap::Config {
    fp_kcp::bootstrap::Config {
        shard_name: SHARD.into(),
        base_url: urls.base.clone(),
        external_url: urls.external.clone(),
        virtual_workspace_url: urls.virtual_workspace.clone(),
        batteries: options.batteries.iter().cloned().collect(),
        home_creator_groups: options.home_creator_groups.clone(),
        now: fp_go::time::now(),
    }
}

/// With `--experimental-bind-free-port`, prints the port and writes it to the file `port` in the
/// root directory. With leader election, also writes the file `identity`, which lets a roll release
/// the Lease if this process dies.
fn report_port_and_identity(
    root: Option<&RootDir>,
    options: &Options,
    bound: SocketAddr,
) -> Result<()> {
    if options.port != 0 {
        return Ok(());
    }
    if let Some(root) = root {
        let write = |name: &str, line: &str| {
            root_dir::write_atomically(
                &root.path().join(name),
                format!("{line}\n").as_bytes(),
                0o644,
            )
        };
        if options.election.is_some() {
            write("identity", &IDENTITY)?;
        }
        write("port", &bound.port().to_string())?;
    }
    println!("{}", bound.port());
    Ok(())
}
