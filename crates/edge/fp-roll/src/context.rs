//! What a roll and the supervisor work with.

use std::os::unix::net::UnixStream;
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
}

/// A state directory, its front, and where progress is reported.
pub struct Context {
    pub layout: Layout,
    pub events: Events,
    /// Another process is the supervisor, and starts the slots.
    pub(crate) is_supervised: bool,
    pub(crate) settings: Settings,
    pub(crate) front: Front,
    pub(crate) runtime: Runtime,
}

impl Context {
    pub fn new(folder: &Path, events: Events, settings: Settings) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self {
            layout: Layout::new(folder),
            is_supervised: false,
            events,
            settings,
            front: Front::new(folder),
            runtime,
        })
    }

    /// From now on, starts slots through the supervisor if one runs. A roll keeps to this choice, so
    /// that it starts nothing behind the back of a service that is being stopped.
    pub fn find_supervisor(&mut self) {
        self.is_supervised = UnixStream::connect(self.layout.supervisor_socket()).is_ok();
        if !self.is_supervised && self.layout.supervisor_lock().exists() {
            self.events.warning("the supervisor does not run: starting slots without it");
        }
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
