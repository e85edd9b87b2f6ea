//! Copies keys from any store to a backup file or another store.

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};
use std::path::Path;

use anyhow::{Result, bail, ensure};
use fp_base::Revision;
use fp_store::Row;
use fp_store_backup::{BackupFile, BackupWriter, Header};
use fp_store_sql::{
    Inconsistency, PostgresLoad, PostgresSnapshot, SqliteLoad, SqliteSnapshot, Usage,
};

use super::super::options::Backend;
use super::etcd::EtcdSnapshot;
use super::progress::Progress;

/// The file name that stands for standard input or output.
pub const STANDARD_STREAM: &str = "-";

pub enum StoreSnapshot {
    Sqlite(Box<SqliteSnapshot>),
    Postgres(Box<PostgresSnapshot>),
    Etcd(Box<EtcdSnapshot>),
}

impl StoreSnapshot {
    pub async fn open(backend: &Backend) -> Result<Self> {
        Ok(match backend {
            Backend::Memory => bail!("memory:// is not persistent: specify a file or a database"),
            Backend::Sqlite(path) => Self::Sqlite(Box::new(SqliteSnapshot::open(path)?)),
            Backend::Postgres(dsn) => {
                Self::Postgres(Box::new(PostgresSnapshot::open((**dsn).clone()).await?))
            }
            Backend::Etcd(servers) => {
                Self::Etcd(Box::new(EtcdSnapshot::open((**servers).clone()).await?))
            }
        })
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "sqlite",
            Self::Postgres(_) => "postgres",
            Self::Etcd(_) => "etcd",
        }
    }

    /// Returns the head and the compact revision.
    pub fn revisions(&self) -> (Revision, Revision) {
        match self {
            Self::Sqlite(store) => (store.head, store.compacted),
            Self::Postgres(store) => (store.head, store.compacted),
            Self::Etcd(store) => (store.head, store.compacted),
        }
    }

    pub async fn current_head(&self) -> Result<Revision> {
        Ok(match self {
            Self::Sqlite(store) => store.current_head()?,
            Self::Postgres(store) => store.current_head().await?,
            Self::Etcd(store) => store.current_head().await?,
        })
    }

    pub async fn count(&self, prefix: &str) -> Result<u64> {
        Ok(match self {
            Self::Sqlite(store) => store.count(prefix)?,
            Self::Postgres(store) => store.count(prefix).await?,
            Self::Etcd(store) => store.count(prefix).await?,
        })
    }

    async fn page(&self, prefix: &str, after: &str) -> Result<Vec<Row>> {
        Ok(match self {
            Self::Sqlite(store) => store.page(prefix, after)?,
            Self::Postgres(store) => store.page(prefix, after).await?,
            Self::Etcd(store) => store.page(prefix, after).await?,
        })
    }

    pub async fn usage(&self, prefix_depth: usize) -> Result<Usage> {
        Ok(match self {
            Self::Sqlite(store) => store.usage(prefix_depth)?,
            Self::Postgres(store) => store.usage(prefix_depth).await?,
            Self::Etcd(store) => store.usage(prefix_depth).await?,
        })
    }

    pub async fn check(
        &self,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Vec<Inconsistency>, u64, u64)> {
        Ok(match self {
            Self::Sqlite(store) => store.check(progress)?,
            Self::Postgres(store) => store.check(progress).await?,
            Self::Etcd(_) => bail!(
                "cannot verify etcd directly: use `etcdctl endpoint hashkv`, or verify a backup"
            ),
        })
    }
}

/// The destination of a copy. If it is dropped before [`Destination::finish`], it is left
/// unchanged. A stream is left truncated, which readers detect.
pub enum Destination {
    Stream(Box<BackupWriter<BufWriter<Stdout>>>),
    File(Box<BackupWriter<BackupFile>>),
    Sqlite(SqliteLoad),
    Postgres(Box<PostgresLoad>),
}

impl Destination {
    pub fn backup(file: &Path, header: Header) -> Result<Self> {
        if file != STANDARD_STREAM {
            return Ok(Self::File(Box::new(BackupWriter::new(BackupFile::create(file)?, header)?)));
        }
        ensure!(
            !io::stdout().is_terminal(),
            "standard output is a terminal; redirect it to a file"
        );
        Ok(Self::Stream(Box::new(BackupWriter::new(BufWriter::new(io::stdout()), header)?)))
    }

    /// Opens a store as the destination. The store must be empty.
    pub async fn open(backend: &Backend) -> Result<Self> {
        Ok(match backend {
            Backend::Memory => bail!("memory:// is not persistent: specify a file or a database"),
            Backend::Sqlite(path) => Self::Sqlite(SqliteLoad::begin(path)?),
            Backend::Postgres(dsn) => {
                Self::Postgres(Box::new(PostgresLoad::begin((**dsn).clone()).await?))
            }
            Backend::Etcd(servers) => bail!(
                "{servers} is an etcd endpoint: restoring or migrating into etcd is not \
                 supported, because keys would lose their revisions"
            ),
        })
    }

    pub async fn write_rows(&mut self, rows: &[Row]) -> Result<()> {
        match self {
            Self::File(out) => rows.iter().try_for_each(|row| out.push(row))?,
            Self::Stream(out) => rows.iter().try_for_each(|row| out.push(row))?,
            Self::Sqlite(load) => load.insert_rows(rows)?,
            Self::Postgres(load) => load.insert_rows(rows).await?,
        }
        Ok(())
    }

    /// Commits the copy durably. Returns the size of a backup file, or 0 for a store.
    pub async fn finish(self, revision: Revision) -> Result<u64> {
        match self {
            Self::File(out) => {
                let (file, n_bytes) = out.finish()?;
                file.persist()?;
                return Ok(n_bytes);
            }
            Self::Stream(out) => {
                let (mut stream, n_bytes) = out.finish()?;
                stream.flush()?;
                return Ok(n_bytes);
            }
            Self::Sqlite(load) => load.commit(revision)?,
            Self::Postgres(load) => load.commit(revision).await?,
        }
        Ok(0)
    }
}

/// Copies the live keys that start with `prefix`, page by page. Returns the number of keys.
pub async fn copy(
    from: &StoreSnapshot,
    prefix: &str,
    to: &mut Destination,
    progress: &mut Progress,
) -> Result<u64> {
    let (mut after, mut n_done) = (String::new(), 0);
    loop {
        let page = from.page(prefix, &after).await?;
        let Some(last) = page.last() else { return Ok(n_done) };
        after = last.key.to_string();
        to.write_rows(&page).await?;
        n_done += page.len() as u64;
        progress.update(n_done);
        // Yield so that signals are handled even if neither side awaits a server.
        tokio::task::yield_now().await;
    }
}
