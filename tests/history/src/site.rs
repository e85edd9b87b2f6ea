//! Where a store under test lives, and how it is opened (again).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_store::{MemoryStore, Store};
use fp_store_etcd::{EtcdStore, Servers};
use fp_store_sql::{Dsn, PostgresStore, SqliteStore, TlsFiles, Tuning};
use history_vfs::Disk;
use parking_lot::Mutex;
use tempfile::TempDir;
use test_servers::endpoint::Served;
use test_servers::etcd::Etcd;
use test_servers::postgres::{Cluster, fresh_database};
use test_servers::proxy::Proxy;

use crate::bugs::Bug;
use crate::dice::Dice;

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

    /// How many servers of one process share a store.
    pub fn n_servers(self) -> usize {
        match self {
            Self::Sqlite | Self::Postgres | Self::Etcd | Self::Grpc => 2,
            Self::Memory => 1,
        }
    }
}

/// A place of a run's own.
pub struct Site {
    pub backend: Backend,
    ring_bytes_max: usize,
    memory: Arc<MemoryStore>,
    /// A file or a URL.
    pub address: Mutex<String>,
    folders: Mutex<Vec<TempDir>>,
    pub disk: Mutex<Option<Disk>>,
    pub proxy: Option<Proxy>,
    /// A server of the run's own, which may crash.
    pub cluster: Option<Arc<Cluster>>,
    pub etcd: Option<Etcd>,
    served: Option<Served>,
    pub bug: Option<Bug>,
}

/// What a run needs beside its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Needs {
    #[default]
    Nothing,
    /// A proxy before PostgreSQL.
    Proxy,
    /// A PostgreSQL of its own.
    Cluster,
}

impl Site {
    /// `postgres` is the URL of a database that does not exist yet.
    pub async fn new(
        backend: Backend,
        seed: u64,
        postgres: Option<String>,
        needs: Needs,
    ) -> Result<Self> {
        // Watchers that fall behind the ring read the table.
        let ring_bytes_max = *Dice::new(seed).split(1).pick(&[0, 4 << 10, 1 << 20]);
        let mut site = Self {
            backend,
            ring_bytes_max,
            memory: MemoryStore::new(),
            address: Mutex::default(),
            folders: Mutex::default(),
            disk: Mutex::default(),
            proxy: None,
            cluster: None,
            etcd: None,
            served: None,
            bug: None,
        };
        match backend {
            Backend::Memory => {}
            Backend::Sqlite => site.move_to_new_disk()?,
            Backend::Grpc => {
                site.move_to_new_disk()?;
                let file = site.address.lock().clone();
                let served = Served::start(open(Backend::Sqlite, &file, ring_bytes_max).await?);
                *site.address.lock() = served.url.clone();
                site.served = Some(served);
            }
            Backend::Etcd => {
                let etcd = Etcd::start(&["--unsafe-no-fsync=false"]);
                *site.address.lock() = etcd.url();
                site.etcd = Some(etcd);
            }
            Backend::Postgres => {
                let mut url = if needs == Needs::Cluster {
                    let cluster = tokio::task::spawn_blocking(|| Cluster::start(&[])).await?;
                    site.cluster.insert(Arc::new(cluster)).fresh_database()
                } else {
                    postgres.unwrap_or_else(fresh_database)
                };
                if needs == Needs::Proxy {
                    let port = port_of(&url).context("a URL with a port")?;
                    let proxy = Proxy::start(port).await;
                    url = url.replace(&format!(":{port}/"), &format!(":{}/", proxy.port));
                    site.proxy = Some(proxy);
                }
                *site.address.lock() = url;
            }
        }
        Ok(site)
    }

    /// A new folder with a disk that is watched; what the old disk has is not taken along.
    pub fn move_to_new_disk(&self) -> Result<()> {
        let folder = tempfile::tempdir().context("make a folder")?;
        *self.disk.lock() = Some(Disk::watch(folder.path()));
        *self.address.lock() = folder.path().join("state.db").display().to_string();
        self.folders.lock().push(folder);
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

/// Opens the store at a file or URL.
pub async fn open(
    backend: Backend,
    address: &str,
    ring_bytes_max: usize,
) -> Result<Arc<dyn Store>> {
    let tuning = Tuning {
        n_readers: 2,
        ring_bytes_max,
        compact_interval: None,
        compact_keep: Duration::from_secs(600),
        compact_keep_revisions: 1000,
    };
    Ok(match backend {
        Backend::Memory => MemoryStore::new(),
        Backend::Etcd => EtcdStore::open(servers(address)?, None).await.context("open the etcd")?,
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
            let dsn = Dsn::parse(address, TlsFiles::default(), None).context("the URL")?;
            PostgresStore::open(dsn, tuning).await.context("open the database")?
        }
    })
}
