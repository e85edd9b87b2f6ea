//! The context shared by rolls and the supervisor.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fp_front::control::{Client as Front, ClientError, FrontStatus};
use tokio::runtime::{Builder, Runtime};

use crate::events::Events;
use crate::layout::Layout;
use crate::limits;

/// Settings that control how a roll runs. They are not persisted.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The path of this binary, which runs backups and store endpoints.
    pub exec: PathBuf,
    /// How long a new slot may take to become ready.
    pub ready_timeout: Duration,
    /// How long the probe workspace may take to become Ready. With `None`, the timeout depends on
    /// which kind of server is the leader.
    pub probe_timeout: Option<Duration>,
    /// Whether to wait for the old process to exit.
    pub wait: bool,
}

/// A state directory, a client for its front, and a progress reporter.
pub struct Context {
    pub layout: Layout,
    pub events: Events,
    /// Whether slots are started through a separate supervisor process.
    pub(crate) is_supervised: bool,
    pub(crate) settings: Settings,
    pub(crate) front: Front,
    pub(crate) runtime: Runtime,
}

impl Context {
    pub fn new(dir: &Path, events: Events, settings: Settings) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self {
            layout: Layout::new(dir),
            is_supervised: false,
            events,
            settings,
            front: Front::new(dir),
            runtime,
        })
    }

    /// Checks whether a supervisor is running and, if so, starts all slots through it. A roll only
    /// checks once, so that it never bypasses a supervisor that is being stopped.
    pub fn find_supervisor(&mut self) {
        self.is_supervised = UnixStream::connect(self.layout.supervisor_socket()).is_ok();
        if !self.is_supervised && self.layout.supervisor_lock().exists() {
            self.events.warning("the supervisor is not running; starting slots directly");
        }
    }

    /// Like [`Context::status`], but waits briefly for a front that is still starting.
    pub fn wait_for_front(&self) -> Result<FrontStatus, ClientError> {
        let start = Instant::now();
        loop {
            match self.status() {
                Err(ClientError::Unreachable { .. })
                    if start.elapsed() < limits::FRONT_START_TIMEOUT =>
                {
                    std::thread::sleep(limits::POLL_INTERVAL);
                }
                status => return status,
            }
        }
    }

    pub fn status(&self) -> Result<FrontStatus, ClientError> {
        self.runtime.block_on(self.front.status())
    }
}
