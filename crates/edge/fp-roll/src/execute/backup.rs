//! Creates, restores and prunes backups of the store.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use super::Execution;
use crate::config;
use crate::error::Error;
use crate::process::STORE_PASSWORD;
use crate::{child, files, layout, limits};

const SUFFIX: &str = "backup";

impl Execution<'_> {
    /// Backs up the store. On the first roll, there may be nothing to back up.
    pub(super) fn backup(&mut self) -> Result<(), Error> {
        if self.journal.outage {
            // A slot that an earlier roll left draining could still write.
            layout::slot_names().try_for_each(|slot| self.slots.stop(&slot))?;
        }
        let dir = self.cx.layout.backups();
        files::create_private_dir(&dir)?;
        let is_missing =
            config::sqlite_file(&self.journal.config.store).is_some_and(|file| !file.exists());
        if is_missing && self.journal.old.is_none() {
            self.journal.done.backed_up = true;
            return Ok(());
        }
        // Include the pid, because a child of an interrupted attempt may still be writing its
        // backup.
        let name = format!("{}.{}.{SUFFIX}", self.journal.id, std::process::id());
        let file = dir.join(name);
        match self.back_up_to(&file) {
            Ok(()) => {
                let path = file.display().to_string();
                let text = format!("wrote the backup to {path}");
                self.cx.events.result("backup", &text, serde_json::json!({"file": path}));
                self.journal.done.backup = Some(file);
            }
            Err(error) if self.journal.old.is_none() => {
                self.cx.events.warning(&format!(
                    "no backup was created, which is expected for a new database: {error}"
                ));
            }
            Err(error) => return Err(error),
        }
        self.journal.done.backed_up = true;
        Ok(())
    }

    /// Retries for a while if the store is a server, which may be restarting.
    fn back_up_to(&self, file: &Path) -> Result<(), Error> {
        let is_remote = config::sqlite_file(&self.journal.config.store).is_none();
        let (retries, start) = (is_remote && self.journal.old.is_some(), Instant::now());
        loop {
            match self.run_store_command("backup", file) {
                Err(_) if self.is_service_down() => {
                    return Err(Error::Failed("the live slot has died".into()));
                }
                Err(_) if retries && start.elapsed() < limits::RETRY_TIMEOUT => {
                    std::thread::sleep(limits::RETRY_DELAY);
                }
                outcome => return outcome,
            }
        }
    }

    /// Returns whether the live slot has died without a standby, which leaves clients waiting for
    /// the backup to finish.
    fn is_service_down(&self) -> bool {
        let old = self.journal.running_old().filter(|_| !self.journal.outage);
        self.journal.old_standby.is_none()
            && old.is_some_and(|old| self.slots.check_running(&old.slot).is_err())
    }

    fn run_store_command(&self, name: &str, file: &Path) -> Result<(), Error> {
        let mut command = Command::new(&self.cx.settings.exec);
        let (store, password) = self.journal.config.store_and_password()?;
        command.args(["store", name, &format!("--endpoint={store}")]).arg(file);
        command.envs(password.map(|password| (STORE_PASSWORD, password)));
        let failed = |reason: &str| Error::Failed(format!("store {name}: {reason}"));
        let output = child::run_until(&mut command, || match self.is_service_down() {
            true => limits::URGENT_BACKUP_TIMEOUT,
            false => limits::BACKUP_TIMEOUT,
        });
        let output = output.map_err(|e| failed(&e.to_string()))?;
        match output.success {
            true => Ok(()),
            false => Err(failed(child::last_line(&output.stderr))),
        }
    }

    /// Restores the backup. The database files that the new slot used are renamed and kept.
    pub(super) fn restore(&mut self) -> Result<(), Error> {
        let (Some(file), Some(backup)) =
            (config::sqlite_file(&self.journal.config.store), self.journal.done.backup.clone())
        else {
            return Err(Error::Failed("there is no SQLite backup to restore".into()));
        };
        let failed_path = |suffix: &str| -> PathBuf {
            let mut name = file.as_os_str().to_owned();
            name.push(format!("{suffix}.failed-{}", self.journal.id));
            name.into()
        };
        for suffix in ["", "-wal", "-shm"] {
            let mut from = file.as_os_str().to_owned();
            from.push(suffix);
            let to = failed_path(suffix);
            // If `to` exists, an interrupted restore has already moved the original, and `from` is
            // only its partial output.
            if Path::new(&from).exists() && !to.exists() {
                std::fs::rename(&from, &to)
                    .map_err(|source| files::Error::Write { path: to, source })?;
            }
        }
        self.run_store_command("restore", &backup)?;
        self.journal.done.restored = true;
        // The backup does not contain the probe workspace.
        self.journal.done.probe = None;
        Ok(())
    }

    /// Removes the oldest backups.
    pub(super) fn prune_backups(&self) -> Result<(), Error> {
        let dir = self.cx.layout.backups();
        let Ok(entries) = std::fs::read_dir(&dir) else { return Ok(()) };
        let mut backups: Vec<_> = entries
            .filter_map(|entry| {
                let entry = entry.ok()?;
                let is_backup = entry.path().extension().is_some_and(|e| e == SUFFIX);
                is_backup.then_some((entry.metadata().ok()?.modified().ok()?, entry.path()))
            })
            .collect();
        backups.sort();
        let excess = backups.len().saturating_sub(limits::BACKUPS_KEPT);
        for (_, path) in &backups[..excess] {
            files::remove(path)?;
        }
        Ok(())
    }
}
