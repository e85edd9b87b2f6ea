//! What goes wrong in a run, once.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::dice::Dice;
use crate::servers::Servers;
use crate::site::{Backend, Needs, Site};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Traffic alone.
    None,
    /// History is compacted to the head after every few writes of each client.
    CompactEach,
    /// Closed and opened again.
    Reopen,
    /// The power goes: what no sync has made durable is lost in part.
    PowerCut,
    /// The disk is full for a while.
    DiskFull,
    /// A sync fails; the file is opened again as it may be then.
    SyncFails,
    /// The wall clock goes an hour back or on.
    ClockStep,
    /// Connections are cut when they commit: before it, or between COMMIT and its answer.
    LostReply,
    /// The database server crashes and comes back.
    Crash,
    /// kill -9 of the process that has the store, and another begins.
    Kill,
    /// The process stands still (SIGSTOP) for longer than its peers wait.
    Stop,
}

impl Fault {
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

    /// The faults that can befall a backend.
    pub fn of(backend: Backend) -> Vec<Self> {
        let can = |fault: &Self| match fault {
            Self::None | Self::CompactEach => true,
            Self::Reopen | Self::Kill | Self::Stop => backend != Backend::Memory,
            Self::ClockStep => matches!(backend, Backend::Sqlite | Backend::Postgres),
            Self::PowerCut | Self::DiskFull | Self::SyncFails => backend == Backend::Sqlite,
            Self::LostReply | Self::Crash => backend == Backend::Postgres,
        };
        Self::ALL.into_iter().filter(can).collect()
    }

    pub fn needs(self) -> Needs {
        match self {
            Self::LostReply => Needs::Proxy,
            Self::Crash => Needs::Cluster,
            _ => Needs::Nothing,
        }
    }

    /// The store's clients too are in the process that the fault befalls.
    pub fn needs_process(self, backend: Backend) -> bool {
        matches!(self, Self::Kill | Self::Stop) && backend != Backend::Etcd
    }
}

/// Lets `fault` happen; the store serves again when this returns.
pub async fn happen(
    fault: Fault,
    site: &Arc<Site>,
    servers: &Servers,
    dice: &mut Dice,
) -> Result<()> {
    match fault {
        Fault::None | Fault::CompactEach => Ok(()),
        Fault::Kill | Fault::Stop => befall_etcd(fault, site, servers, dice).await,
        Fault::Reopen => reopen(site, servers, dice).await,
        Fault::PowerCut => power_cut(site, servers, dice).await,
        Fault::DiskFull => {
            let full = |full| site.disk.lock().as_ref().map(|disk| disk.set_full(full));
            full(true).context("a disk that is watched")?;
            sleep(Duration::from_millis(dice.between(50, 400))).await;
            full(false);
            Ok(())
        }
        Fault::SyncFails => {
            let fails = |fails| site.disk.lock().as_ref().map(|disk| disk.set_sync_fails(fails));
            fails(true).context("a disk that is watched")?;
            sleep(Duration::from_millis(dice.between(20, 100))).await;
            // What the failed sync should have kept may be lost, as after a cut.
            power_cut(site, servers, dice).await
        }
        Fault::ClockStep => {
            let hour_secs = 3600;
            history_vfs::step_clock(*dice.pick(&[hour_secs, -hour_secs]));
            sleep(Duration::from_millis(200)).await;
            Ok(())
        }
        Fault::LostReply => {
            let proxy = site.proxy.as_ref().context("a proxy before PostgreSQL")?;
            for _ in 0..dice.between(2, 6) {
                let cut = if dice.one_in(3) { &proxy.cut_before } else { &proxy.cut_after };
                cut.store(true, Ordering::Relaxed);
                sleep(Duration::from_millis(dice.between(10, 150))).await;
            }
            proxy.cut_before.store(false, Ordering::Relaxed);
            proxy.cut_after.store(false, Ordering::Relaxed);
            Ok(())
        }
        Fault::Crash => {
            let cluster = site.cluster.clone().context("a server of its own")?;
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

/// The etcd is killed and comes back, or stands still.
async fn befall_etcd(
    fault: Fault,
    site: &Arc<Site>,
    servers: &Servers,
    dice: &mut Dice,
) -> Result<()> {
    let etcd = site.etcd.as_ref().context("an etcd")?;
    servers.recorder.mark("away");
    if fault == Fault::Kill {
        etcd.down();
        sleep(Duration::from_millis(dice.below(200))).await;
        etcd.up();
        sleep(Duration::from_millis(1_500)).await;
    } else {
        etcd.signal(rustix::process::Signal::STOP)?;
        sleep(Duration::from_secs(3)).await;
        etcd.signal(rustix::process::Signal::CONT)?;
    }
    servers.recorder.mark("ready");
    if fault == Fault::Kill {
        servers.recorder.mark("renewed");
    }
    Ok(())
}

async fn reopen(site: &Arc<Site>, servers: &Servers, dice: &mut Dice) -> Result<()> {
    // One of them, or all, so that nobody is left who remembers.
    let one = dice.below(servers.len() as u64) as usize;
    let which = if dice.one_in(2) { one..one + 1 } else { 0..servers.len() };
    let away_ms = *dice.pick(&[0, 0, 50, 300]);
    servers.recorder.mark("away");
    for server in which.clone() {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    sleep(Duration::from_millis(away_ms)).await;
    for server in which {
        servers.replace(server, Some(site.open().await?));
    }
    servers.recorder.mark("ready");
    Ok(())
}

async fn power_cut(site: &Arc<Site>, servers: &Servers, dice: &mut Dice) -> Result<()> {
    servers.recorder.mark("away");
    let disk = site.disk.lock().take().context("a disk that is watched")?;
    disk.cut_power();
    for server in 0..servers.len() {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    // As the disk was in that moment, in a place of its own: then it is watched anew.
    site.move_to_new_disk()?;
    let path = site.address.lock().clone();
    let folder = std::path::Path::new(&path).parent().context("a folder")?.to_owned();
    disk.leave(&folder, dice.roll()).context("write what is left")?;
    let check = move || -> Result<()> {
        let conn = rusqlite::Connection::open(path)?;
        let said: String = conn.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        ensure!(said == "ok", "the file is damaged: {said}");
        // Whoever opens the file next finds the log as the power loss left it.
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
