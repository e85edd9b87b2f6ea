//! What a roll and the supervisor work with.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fp_front::control::{Client as Front, ClientError, Status};
use tokio::runtime::{Builder, Runtime};

use crate::events::Events;
use crate::layout::Layout;
use crate::limits;

/// What the caller decides of a roll besides where it leads.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This program, which becomes a slot's and makes backups.
    pub exec: PathBuf,
    /// How long a new slot may take to be ready.
    pub ready_timeout: Duration,
    /// How long a probe may take to be Ready; `None` for what the program that leads needs.
    pub probe_timeout: Option<Duration>,
    /// The end of the old process is waited for.
    pub wait: bool,
    /// This process is the supervisor, so it starts slots itself.
    pub is_supervisor: bool,
}

/// A state directory, its front, and where progress is reported.
pub struct Context {
    pub layout: Layout,
    pub events: Events,
    pub(crate) settings: Settings,
    pub(crate) front: Front,
    pub(crate) runtime: Runtime,
}

impl Context {
    pub fn new(folder: &Path, events: Events, settings: Settings) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self {
            layout: Layout::new(folder),
            events,
            settings,
            front: Front::new(folder),
            runtime,
        })
    }

    /// Like [`Context::status`], but waits briefly for a front that was started just before.
    pub fn wait_for_front(&self) -> Result<Status, ClientError> {
        let began = Instant::now();
        loop {
            match self.status() {
                Err(ClientError::Reach { .. }) if began.elapsed() < limits::FRONT_START_TIMEOUT => {
                    std::thread::sleep(limits::POLL);
                }
                status => return status,
            }
        }
    }

    pub fn status(&self) -> Result<Status, ClientError> {
        self.runtime.block_on(self.front.status())
    }
}
