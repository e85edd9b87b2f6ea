//! Sets up the backend for a run, and opens or reopens stores on it.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use fp_store::{MemoryStore, Store};
use fp_store_etcd::{EtcdStore, Servers};
use fp_store_sql::{Dsn, PostgresStore, SqliteStore, TlsFiles, Tuning};
use history_vfs::Disk;
use parking_lot::Mutex;
use tempfile::TempDir;
use test_servers::endpoint::TestEndpoint;
use test_servers::etcd::Etcd;
use test_servers::postgres::{Cluster, fresh_database};
use test_servers::proxy::Proxy;

use crate::bugs::Bug;
use crate::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    Memory,
    Sqlite,
    Postgres,
    Etcd,
    /// A `ferroplane store` on SQLite, through its gRPC endpoint.
    Grpc,
}

impl Backend {
    pub const ALL: [Self; 5] = [Self::Memory, Self::Sqlite, Self::Postgres, Self::Etcd, Self::Grpc];

    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Sqlite => "sqlite",
            Self::Postgres => "postgres",
            Self::Etcd => "etcd",
            Self::Grpc => "grpc",
        }
    }

    /// Returns how many servers share the store within one process.
    pub fn n_servers(self) -> usize {
        match self {
            Self::Sqlite | Self::Postgres | Self::Etcd | Self::Grpc => 2,
            Self::Memory => 1,
        }
    }
}

/// The files, servers and proxies that belong to one run.
pub struct Site {
    pub backend: Backend,
    ring_bytes_max: usize,
    memory: Arc<MemoryStore>,
    /// The path or URL of the store.
    pub address: Mutex<String>,
    dirs: Mutex<Vec<TempDir>>,
    pub disk: Mutex<Option<Disk>>,
    pub proxy: Option<Proxy>,
    /// A dedicated PostgreSQL server, which the run may crash.
    pub cluster: Option<Arc<Cluster>>,
    pub etcd: Option<Etcd>,
    endpoint: Option<TestEndpoint>,
    pub bug: Option<Bug>,
}

/// Extra infrastructure that a fault needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Requirement {
    #[default]
    Nothing,
    /// A proxy in front of PostgreSQL.
    Proxy,
    /// A dedicated PostgreSQL server.
    DedicatedPostgres,
}

impl Site {
    /// Sets up the backend. `postgres` is the URL of a database that does not exist yet.
    pub async fn new(
        backend: Backend,
        seed: u64,
        postgres: Option<String>,
        requirement: Requirement,
    ) -> Result<Self> {
        // Vary the ring size, so that some runs make watchers read from the table.
        let ring_bytes_max = *Rng::new(seed).split(1).pick(&[0, 4 << 10, 1 << 20]);
        let mut site = Self {
            backend,
            ring_bytes_max,
            memory: MemoryStore::new(),
            address: Mutex::default(),
            dirs: Mutex::default(),
            disk: Mutex::default(),
            proxy: None,
            cluster: None,
            etcd: None,
            endpoint: None,
            bug: None,
        };
        match backend {
            Backend::Memory => {}
            Backend::Sqlite => site.move_to_new_disk()?,
            Backend::Grpc => {
                site.move_to_new_disk()?;
                let file = site.address.lock().clone();
                let endpoint =
                    TestEndpoint::start(open(Backend::Sqlite, &file, ring_bytes_max).await?);
                *site.address.lock() = endpoint.url.clone();
                site.endpoint = Some(endpoint);
            }
            Backend::Etcd => {
                let etcd = Etcd::start(&["--unsafe-no-fsync=false"]);
                *site.address.lock() = etcd.url();
                site.etcd = Some(etcd);
            }
            Backend::Postgres => {
                let mut url = if requirement == Requirement::DedicatedPostgres {
                    let cluster = tokio::task::spawn_blocking(|| Cluster::start(&[])).await?;
                    site.cluster.insert(Arc::new(cluster)).fresh_database()
                } else {
                    postgres.unwrap_or_else(fresh_database)
                };
                if requirement == Requirement::Proxy {
                    let port = port_of(&url).context("the URL has no port")?;
                    let proxy = Proxy::start(port).await;
                    url = url.replace(&format!(":{port}/"), &format!(":{}/", proxy.port));
                    site.proxy = Some(proxy);
                }
                *site.address.lock() = url;
            }
        }
        Ok(site)
    }

    /// Switches to a new, empty directory on a simulated disk.
    pub fn move_to_new_disk(&self) -> Result<()> {
        let dir = tempfile::tempdir().context("create a directory")?;
        *self.disk.lock() = Some(Disk::watch(dir.path()));
        *self.address.lock() = dir.path().join("state.db").display().to_string();
        self.dirs.lock().push(dir);
        Ok(())
    }

    pub fn ring_bytes_max(&self) -> usize {
        self.ring_bytes_max
    }

    pub async fn open(&self) -> Result<Arc<dyn Store>> {
        let address = self.address.lock().clone();
        if self.bug == Some(Bug::LeaseFromStart) && std::fs::exists(&address)? {
            // The store limits the remaining time to the TTL.
            let postpone = "UPDATE fp_expiry SET expires_ms = expires_ms + 3600000";
            rusqlite::Connection::open(&address)?.execute(postpone, [])?;
        }
        let store = match self.backend {
            Backend::Memory => self.memory.clone(),
            backend => open(backend, &address, self.ring_bytes_max).await?,
        };
        let Some(bug) = self.bug else { return Ok(store) };
        if let Some(disk) = &*self.disk.lock() {
            disk.set_skips_sync(bug == Bug::SkipsSync);
        }
        Ok(bug.wrap(store))
    }
}

fn port_of(url: &str) -> Option<u16> {
    url.rsplit_once('/')?.0.rsplit_once(':')?.1.parse().ok()
}

fn servers(url: &str) -> Result<Servers> {
    Ok(Servers::parse(&[url], fp_store_etcd::TlsFiles::default())?)
}

/// Opens the store at a path or URL.
pub async fn open(
    backend: Backend,
    address: &str,
    ring_bytes_max: usize,
) -> Result<Arc<dyn Store>> {
    let tuning = Tuning {
        n_readers: 2,
        ring_bytes_max,
        compact_interval: None,
        compact_keep_revisions: 1000,
    };
    Ok(match backend {
        Backend::Memory => MemoryStore::new(),
        Backend::Etcd => EtcdStore::open(servers(address)?, None).await.context("open etcd")?,
        Backend::Grpc => {
            let opened = EtcdStore::open_ferroplane_store(servers(address)?).await;
            opened.context("open the endpoint")?
        }
        Backend::Sqlite => {
            let path = PathBuf::from(address);
            let opened = tokio::task::spawn_blocking(move || SqliteStore::open(&path, tuning));
            opened.await?.context("open the file")?
        }
        Backend::Postgres => {
            let dsn = Dsn::parse(address, TlsFiles::default(), None).context("parse the URL")?;
            PostgresStore::open(dsn, tuning).await.context("open the database")?
        }
    })
}
