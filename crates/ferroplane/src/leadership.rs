//! Starts and stops the controllers as this server gains and loses leadership.
//!
//! Without leader election, a server is always the leader. With it, the controllers only run during
//! a term, and their writes are guarded by that term's epoch.

use std::sync::{Arc, LazyLock};

use fp_auth::User;
use fp_controllers::leader::{Config, Election, LossReason, Term};
use fp_controllers::routes::RunningControllers;
use fp_informer::Informer;
use fp_object::status::Status;
use fp_verbs::{LocalClient, Surface};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tracing::{info, warn};
use uuid::Uuid;

use crate::bootstrap;
use crate::object_reader::ObjectReader;
use crate::options::ElectionOptions;

/// The name of this process in the Lease: `hostname_uuid`, as in kcp.
pub static IDENTITY: LazyLock<String> = LazyLock::new(|| {
    let host = rustix::system::uname();
    format!("{}_{}", host.nodename().to_string_lossy(), Uuid::new_v4())
});

/// A function that starts the controllers with the client that they should use for writes.
pub type StartControllers = Box<dyn Fn(LocalClient) -> RunningControllers + Send + Sync>;

/// Everything needed to run bootstrap and the controllers.
pub struct LeaderTasks {
    pub start_controllers: StartControllers,
    pub bootstrap: fp_kcp::bootstrap::Config,
    pub reader: ObjectReader,
    pub surface: Arc<Surface>,
}

impl LeaderTasks {
    fn client(&self, name: &str) -> LocalClient {
        LocalClient::new(self.surface.clone(), Arc::new(User::new(name, &["system:masters"])))
    }

    /// Returns the client used by bootstrap and by the election itself.
    pub fn server_client(&self) -> LocalClient {
        self.client("system:apiserver")
    }

    pub fn controllers_client(&self) -> LocalClient {
        self.client("system:kcp:controllers")
    }
}

/// When this server runs the controllers.
pub enum Leadership {
    /// The controllers are disabled.
    Never,
    Always(RunningControllers),
    Elected {
        stop: watch::Sender<bool>,
        task: JoinHandle<()>,
    },
}

impl Leadership {
    /// Spawns a task that takes part in the leader election until it is stopped.
    pub fn campaign(
        options: &ElectionOptions,
        leader_tasks: Arc<LeaderTasks>,
        informer: Arc<Informer>,
    ) -> Self {
        let config = Config {
            identity: IDENTITY.clone(),
            namespace: options.namespace.clone(),
            name: options.name.clone(),
            lease_duration: options.lease_duration,
            renew_deadline: options.renew_deadline,
            retry_period: options.retry_period,
        };
        let election = Election::new(config, leader_tasks.server_client(), informer);
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(run(election, leader_tasks, stopped));
        Self::Elected { stop, task }
    }

    pub fn uses_election(&self) -> bool {
        matches!(self, Self::Elected { .. })
    }

    /// Waits until the controllers or the election task exit. Before [`Leadership::stop`], this
    /// only happens on a failure.
    pub async fn wait_for_exit(&mut self) {
        match self {
            Self::Never => std::future::pending().await,
            Self::Always(controllers) => controllers.wait_for_exit().await,
            Self::Elected { stop, .. } => stop.closed().await,
        }
    }

    /// Stops the controllers, then releases the lease if this server holds it.
    pub async fn stop(self) {
        match self {
            Self::Never => {}
            Self::Always(controllers) => controllers.stop().await,
            Self::Elected { stop, task } => {
                stop.send_replace(true);
                if let Err(error) = task.await {
                    warn!(%error, "the leader election task failed");
                }
            }
        }
    }
}

async fn run(
    election: Election,
    leader_tasks: Arc<LeaderTasks>,
    mut stopped: watch::Receiver<bool>,
) {
    while let Some(mut term) = election.win(until_stopped(&mut stopped)).await {
        match lead(&election, &mut term, &leader_tasks, &mut stopped).await {
            Ok(Some(TermEnd::WorkerExited)) => break,
            Ok(Some(TermEnd::Lost(loss))) => {
                warn!(identity = election.identity(), %loss, "stopped leading")
            }
            Ok(None) => {
                info!(identity = election.identity(), "stopped leading");
                break;
            }
            Err(status) => {
                warn!(%status, "cannot start leading");
                sleep(election.retry_period()).await;
            }
        }
    }
    election.release().await;
}

async fn until_stopped(stopped: &mut watch::Receiver<bool>) {
    // An error means that the server has dropped the sender, which also ends the election.
    let _ = stopped.wait_for(|stopped| *stopped).await;
}

/// The reason a term ended while the server was still running.
enum TermEnd {
    Lost(LossReason),
    /// A controller's worker exited unexpectedly.
    WorkerExited,
}

/// Runs bootstrap and the controllers for one term. Returns `None` if the server is shutting down.
/// The controllers have stopped by the time this returns.
async fn lead(
    election: &Election,
    term: &mut Term,
    leader_tasks: &LeaderTasks,
    stopped: &mut watch::Receiver<bool>,
) -> Result<Option<TermEnd>, Status> {
    let client = election.guarded_client(term, &leader_tasks.server_client())?;
    let mut controllers = (leader_tasks.start_controllers)(
        election.guarded_client(term, &leader_tasks.controllers_client())?,
    );
    let bootstrapped = async {
        while let Err(error) =
            bootstrap::run(&leader_tasks.bootstrap, &leader_tasks.reader, &client).await
        {
            warn!(%error, "bootstrap failed");
            sleep(election.retry_period()).await;
        }
        std::future::pending::<()>().await;
    };
    let end = tokio::select! {
        loss = election.hold(term) => Some(TermEnd::Lost(loss)),
        () = controllers.wait_for_exit() => Some(TermEnd::WorkerExited),
        () = until_stopped(stopped) => None,
        () = bootstrapped => unreachable!("the future never completes"),
    };
    controllers.stop().await;
    Ok(end)
}
