//! The faults that can be injected. Each run injects one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::rng::Rng;
use crate::servers::Servers;
use crate::site::{Backend, Requirement, Site};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// No fault.
    None,
    /// Each client compacts after every few writes.
    CompactEach,
    /// The store is closed and reopened.
    Reopen,
    /// The power fails, and some unsynced writes are lost.
    PowerCut,
    /// The disk is full for a while.
    DiskFull,
    /// Syncs fail, and the store is then reopened without some of the unsynced writes.
    SyncFails,
    /// The wall clock jumps forward or back by an hour.
    ClockStep,
    /// Connections are cut just before COMMIT, or between COMMIT and its response.
    LostReply,
    /// The database server crashes and restarts.
    Crash,
    /// The store's process is killed with SIGKILL and restarted.
    Kill,
    /// The store's process is suspended with SIGSTOP for several seconds.
    Stop,
}

impl FaultKind {
    pub const ALL: [Self; 11] = [
        Self::None,
        Self::CompactEach,
        Self::Reopen,
        Self::PowerCut,
        Self::DiskFull,
        Self::SyncFails,
        Self::ClockStep,
        Self::LostReply,
        Self::Crash,
        Self::Kill,
        Self::Stop,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::CompactEach => "compact-each",
            Self::Reopen => "reopen",
            Self::PowerCut => "power-cut",
            Self::DiskFull => "disk-full",
            Self::SyncFails => "sync-fails",
            Self::ClockStep => "clock-step",
            Self::LostReply => "lost-reply",
            Self::Crash => "crash",
            Self::Kill => "kill",
            Self::Stop => "stop",
        }
    }

    /// Returns the faults that apply to a backend.
    pub fn for_backend(backend: Backend) -> Vec<Self> {
        let applies = |fault: &Self| match fault {
            Self::None | Self::CompactEach => true,
            Self::Reopen | Self::Kill | Self::Stop => backend != Backend::Memory,
            Self::ClockStep => matches!(backend, Backend::Sqlite | Backend::Postgres),
            Self::PowerCut | Self::DiskFull | Self::SyncFails => backend == Backend::Sqlite,
            Self::LostReply | Self::Crash => backend == Backend::Postgres,
        };
        Self::ALL.into_iter().filter(applies).collect()
    }

    pub fn requirement(self) -> Requirement {
        match self {
            Self::LostReply => Requirement::Proxy,
            Self::Crash => Requirement::DedicatedPostgres,
            _ => Requirement::Nothing,
        }
    }

    /// Returns whether the fault also hits the store's clients, so that they must run in a worker
    /// process.
    pub fn needs_process(self, backend: Backend) -> bool {
        matches!(self, Self::Kill | Self::Stop) && backend != Backend::Etcd
    }
}

/// Injects `fault`. The store is available again when this returns.
pub async fn inject(
    fault: FaultKind,
    site: &Arc<Site>,
    servers: &Servers,
    rng: &mut Rng,
) -> Result<()> {
    match fault {
        FaultKind::None | FaultKind::CompactEach => Ok(()),
        FaultKind::Kill | FaultKind::Stop => inject_into_etcd(fault, site, servers, rng).await,
        FaultKind::Reopen => reopen(site, servers, rng).await,
        FaultKind::PowerCut => power_cut(site, servers, rng).await,
        FaultKind::DiskFull => {
            let set_full = |full| site.disk.lock().as_ref().map(|disk| disk.set_full(full));
            set_full(true).context("this fault needs a simulated disk")?;
            sleep(Duration::from_millis(rng.between(50, 400))).await;
            set_full(false);
            Ok(())
        }
        FaultKind::SyncFails => {
            let set_sync_fails =
                |fails| site.disk.lock().as_ref().map(|disk| disk.set_sync_fails(fails));
            set_sync_fails(true).context("this fault needs a simulated disk")?;
            sleep(Duration::from_millis(rng.between(20, 100))).await;
            // As in a power failure, the writes covered by a failed sync may be lost.
            power_cut(site, servers, rng).await
        }
        FaultKind::ClockStep => {
            let hour_secs = 3600;
            history_vfs::step_clock(*rng.pick(&[hour_secs, -hour_secs]));
            sleep(Duration::from_millis(200)).await;
            Ok(())
        }
        FaultKind::LostReply => {
            let proxy = site.proxy.as_ref().context("this fault needs a PostgreSQL proxy")?;
            for _ in 0..rng.between(2, 6) {
                let cut = if rng.one_in(3) { &proxy.cut_before } else { &proxy.cut_after };
                cut.store(true, Ordering::Relaxed);
                sleep(Duration::from_millis(rng.between(10, 150))).await;
            }
            proxy.cut_before.store(false, Ordering::Relaxed);
            proxy.cut_after.store(false, Ordering::Relaxed);
            Ok(())
        }
        FaultKind::Crash => {
            let cluster =
                site.cluster.clone().context("this fault needs a dedicated PostgreSQL server")?;
            servers.recorder.mark("away");
            let crash = move || {
                cluster.down();
                cluster.up();
            };
            tokio::task::spawn_blocking(crash).await?;
            sleep(Duration::from_millis(300)).await;
            servers.recorder.mark("ready");
            Ok(())
        }
    }
}

/// Kills and restarts etcd, or suspends it for a while.
async fn inject_into_etcd(
    fault: FaultKind,
    site: &Arc<Site>,
    servers: &Servers,
    rng: &mut Rng,
) -> Result<()> {
    let etcd = site.etcd.as_ref().context("this fault needs an etcd")?;
    servers.recorder.mark("away");
    if fault == FaultKind::Kill {
        etcd.down();
        sleep(Duration::from_millis(rng.below(200))).await;
        etcd.up();
        sleep(Duration::from_millis(1_500)).await;
    } else {
        etcd.signal(rustix::process::Signal::STOP)?;
        sleep(Duration::from_secs(3)).await;
        etcd.signal(rustix::process::Signal::CONT)?;
    }
    servers.recorder.mark("ready");
    if fault == FaultKind::Kill {
        // etcd renews all leases when it becomes the leader.
        servers.recorder.mark("renewed");
    }
    Ok(())
}

async fn reopen(site: &Arc<Site>, servers: &Servers, rng: &mut Rng) -> Result<()> {
    // Reopen either one server or all of them. In the latter case, no in-memory state survives.
    let one = rng.below(servers.len() as u64) as usize;
    let which = if rng.one_in(2) { one..one + 1 } else { 0..servers.len() };
    let outage_ms = *rng.pick(&[0, 0, 50, 300]);
    servers.recorder.mark("away");
    for server in which.clone() {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    sleep(Duration::from_millis(outage_ms)).await;
    for server in which {
        servers.replace(server, Some(site.open().await?));
    }
    servers.recorder.mark("ready");
    Ok(())
}

async fn power_cut(site: &Arc<Site>, servers: &Servers, rng: &mut Rng) -> Result<()> {
    servers.recorder.mark("away");
    let disk = site.disk.lock().take().context("this fault needs a simulated disk")?;
    disk.cut_power();
    for server in 0..servers.len() {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    // Copy the surviving data to a new simulated disk.
    site.move_to_new_disk()?;
    let path = site.address.lock().clone();
    let dir =
        std::path::Path::new(&path).parent().context("the database path has no parent")?.to_owned();
    disk.write_surviving_files(&dir, rng.next_u64()).context("write the surviving files")?;
    let check = move || -> Result<()> {
        let conn = rusqlite::Connection::open(path)?;
        let output: String = conn.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        ensure!(output == "ok", "the file is damaged: {output}");
        // Leave the WAL as it was after the power failure, so that the store has to recover it.
        conn.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        Ok(())
    };
    tokio::task::spawn_blocking(check).await??;
    for server in 0..servers.len() {
        servers.replace(server, Some(site.open().await?));
    }
    servers.recorder.mark("ready");
    Ok(())
}
