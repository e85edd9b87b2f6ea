//! The backup, and the way back to it.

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
    /// Backs up the store. Before the first slot there may be nothing to back up.
    pub(super) fn backup(&mut self) -> Result<(), Error> {
        if self.journal.outage {
            // A slot that an earlier roll left draining could still write.
            layout::slot_names().try_for_each(|slot| self.slots.stop(&slot))?;
        }
        let folder = self.cx.layout.backups();
        files::make_folder(&folder)?;
        let nothing =
            config::sqlite_file(&self.journal.config.store).is_some_and(|file| !file.exists());
        if nothing && self.journal.old.is_none() {
            self.journal.done.backed_up = true;
            return Ok(());
        }
        // A roll that was cut off may have left a child that still writes the one of its name.
        let name = format!("{}.{}.{SUFFIX}", self.journal.id, std::process::id());
        let file = folder.join(name);
        match self.back_up_to(&file) {
            Ok(()) => {
                let shown = file.display().to_string();
                let text = format!("the backup is {shown}");
                self.cx.events.found("backup", &text, serde_json::json!({"file": shown}));
                self.journal.done.backup = Some(file);
            }
            Err(error) if self.journal.old.is_none() => {
                self.cx.events.warning(&format!(
                    "no backup was made, which is expected for a new database: {error}"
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
        let (retries, began) = (is_remote && self.journal.old.is_some(), Instant::now());
        loop {
            match self.store_command("backup", file) {
                Err(_) if self.is_unserved() => {
                    return Err(Error::Failed("the live slot has died".into()));
                }
                Err(_) if retries && began.elapsed() < limits::TROUBLE_MAX => {
                    std::thread::sleep(limits::PAUSE);
                }
                outcome => return outcome,
            }
        }
    }

    /// Whether the live slot has died during this step, so that clients wait for the backup.
    fn is_unserved(&self) -> bool {
        let old = self.journal.running_old().filter(|_| !self.journal.outage);
        self.journal.cool.is_none()
            && old.is_some_and(|old| self.slots.check_runs(&old.slot).is_err())
    }

    fn store_command(&self, name: &str, file: &Path) -> Result<(), Error> {
        let mut command = Command::new(&self.cx.settings.exec);
        let (store, password) = self.journal.config.store_and_password()?;
        command.args(["store", name, &format!("--endpoint={store}")]).arg(file);
        command.envs(password.map(|password| (STORE_PASSWORD, password)));
        let failed = |reason: &str| Error::Failed(format!("store {name}: {reason}"));
        let said = child::run_until(&mut command, || match self.is_unserved() {
            true => limits::UNSERVED_BACKUP_MAX,
            false => limits::BACKUP_TIMEOUT,
        });
        let said = said.map_err(|e| failed(&e.to_string()))?;
        match said.success {
            true => Ok(()),
            false => Err(failed(child::last_line(&said.stderr))),
        }
    }

    /// Puts the backup where the store is. What the new slot left of the store is kept beside it.
    pub(super) fn restore(&mut self) -> Result<(), Error> {
        let (Some(file), Some(backup)) =
            (config::sqlite_file(&self.journal.config.store), self.journal.done.backup.clone())
        else {
            return Err(Error::Failed("there is no backup of an SQLite file".into()));
        };
        let aside = |suffix: &str| -> PathBuf {
            let mut name = file.as_os_str().to_owned();
            name.push(format!("{suffix}.failed-{}", self.journal.id));
            name.into()
        };
        for suffix in ["", "-wal", "-shm"] {
            let mut from = file.as_os_str().to_owned();
            from.push(suffix);
            let to = aside(suffix);
            // A restore that was cut off has moved it already; what is there now is no store's.
            if Path::new(&from).exists() && !to.exists() {
                std::fs::rename(&from, &to)
                    .map_err(|source| files::Error::Write { path: to, source })?;
            }
        }
        self.store_command("restore", &backup)?;
        self.journal.done.restored = true;
        // It is not in the backup.
        self.journal.done.probe = None;
        Ok(())
    }

    /// Removes the oldest backups.
    pub(super) fn prune_backups(&self) -> Result<(), Error> {
        let folder = self.cx.layout.backups();
        let Ok(entries) = std::fs::read_dir(&folder) else { return Ok(()) };
        let mut found: Vec<_> = entries
            .filter_map(|entry| {
                let entry = entry.ok()?;
                let is_ours = entry.path().extension().is_some_and(|e| e == SUFFIX);
                is_ours.then_some((entry.metadata().ok()?.modified().ok()?, entry.path()))
            })
            .collect();
        found.sort();
        let excess = found.len().saturating_sub(limits::BACKUPS_KEPT);
        for (_, path) in &found[..excess] {
            files::remove(path)?;
        }
        Ok(())
    }
}
