//! Leading: who runs the controllers, and from when to when.
//!
//! Without an election a server leads as long as it runs. With one it acts only between winning
//! and losing, and whatever it writes then is guarded by the epoch of that time.

use std::sync::{Arc, LazyLock};

use fp_auth::User;
use fp_controllers::leader::{Config, Election, Loss, Term};
use fp_controllers::routes::Running;
use fp_informer::Informer;
use fp_object::status::Status;
use fp_verbs::{LocalClient, Surface};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tracing::{info, warn};
use uuid::Uuid;

use crate::bootstrap;
use crate::content::Content;
use crate::options::ElectionOptions;

/// The name of this process in the Lease: `hostname_uuid`, as in kcp.
pub static IDENTITY: LazyLock<String> = LazyLock::new(|| {
    let host = rustix::system::uname();
    format!("{}_{}", host.nodename().to_string_lossy(), Uuid::new_v4())
});

/// Starts the controllers, whose writes go through the client given.
pub type StartControllers = Box<dyn Fn(LocalClient) -> Running + Send + Sync>;

/// What a leader does.
pub struct Duties {
    pub start_controllers: StartControllers,
    pub bootstrap: fp_kcp::bootstrap::Config,
    pub content: Content,
    pub surface: Arc<Surface>,
}

impl Duties {
    fn client(&self, name: &str) -> LocalClient {
        LocalClient::new(self.surface.clone(), Arc::new(User::new(name, &["system:masters"])))
    }

    /// The client of bootstrap and of the election itself.
    pub fn server_client(&self) -> LocalClient {
        self.client("system:apiserver")
    }

    pub fn controllers_client(&self) -> LocalClient {
        self.client("system:kcp:controllers")
    }
}

/// The controllers of this server.
pub enum Leading {
    /// There are none.
    Never,
    Always(Running),
    Elected {
        stop: watch::Sender<bool>,
        task: JoinHandle<()>,
    },
}

impl Leading {
    /// Stands for leadership, again and again, in a task of its own.
    pub fn stand(options: &ElectionOptions, duties: Arc<Duties>, informer: Arc<Informer>) -> Self {
        let config = Config {
            identity: IDENTITY.clone(),
            namespace: options.namespace.clone(),
            name: options.name.clone(),
            lease_duration: options.lease_duration,
            renew_deadline: options.renew_deadline,
            retry_period: options.retry_period,
        };
        let election = Election::new(config, duties.server_client(), informer);
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(run(election, duties, stopped));
        Self::Elected { stop, task }
    }

    pub fn is_elected(&self) -> bool {
        matches!(self, Self::Elected { .. })
    }

    /// Waits until the controllers or the election have ended, which they do not before
    /// [`Leading::stop`] unless something is broken.
    pub async fn ended(&mut self) {
        match self {
            Self::Never => std::future::pending().await,
            Self::Always(controllers) => controllers.ended().await,
            Self::Elected { stop, .. } => stop.closed().await,
        }
    }

    /// Ends the controllers; a lease that is held is given back after that.
    pub async fn stop(self) {
        match self {
            Self::Never => {}
            Self::Always(controllers) => controllers.stop().await,
            Self::Elected { stop, task } => {
                stop.send_replace(true);
                if let Err(error) = task.await {
                    warn!(%error, "the election ended before it was told to");
                }
            }
        }
    }
}

async fn run(election: Election, duties: Arc<Duties>, mut stopped: watch::Receiver<bool>) {
    while let Some(mut term) = election.win(until_stopped(&mut stopped)).await {
        match lead(&election, &mut term, &duties, &mut stopped).await {
            Ok(Some(End::Broken)) => break,
            Ok(Some(End::Lost(loss))) => {
                warn!(identity = election.identity(), %loss, "stopped leading")
            }
            Ok(None) => {
                info!(identity = election.identity(), "stopped leading");
                break;
            }
            Err(status) => {
                warn!(%status, "lead");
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

/// Why a term is over before the server stops.
enum End {
    Lost(Loss),
    /// A controller's worker has ended by itself.
    Broken,
}

/// Acts until the term is over, or `None` when the server stops. The controllers have ended then.
async fn lead(
    election: &Election,
    term: &mut Term,
    duties: &Duties,
    stopped: &mut watch::Receiver<bool>,
) -> Result<Option<End>, Status> {
    let client = election.guarded(term, &duties.server_client())?;
    let mut controllers =
        (duties.start_controllers)(election.guarded(term, &duties.controllers_client())?);
    let bootstrapped = async {
        while let Err(error) = bootstrap::run(&duties.bootstrap, &duties.content, &client).await {
            warn!(%error, "bootstrap");
            sleep(election.retry_period()).await;
        }
        std::future::pending::<()>().await;
    };
    let end = tokio::select! {
        loss = election.hold(term) => Some(End::Lost(loss)),
        () = controllers.ended() => Some(End::Broken),
        () = until_stopped(stopped) => None,
        () = bootstrapped => unreachable!("it waits for ever"),
    };
    controllers.stop().await;
    Ok(end)
}
