//! Opens and validates PostgreSQL connections, and reconnects when they fail.
//!
//! Invariant: every session is connected to a writable primary that only acknowledges durable
//! commits.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use fp_base::error_chain;
use fp_store::Error;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::error::Severity;
use tokio_postgres::{AsyncMessage, Client, Notification, SimpleQueryMessage, Statement};

use super::dsn::Dsn;
use super::sql::{Sql, Statements};
use super::tls::Connector;

/// The initial delay after a failed connection attempt. It doubles with each failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(400);
/// The timeout for connecting to and validating a server.
const SETUP_TIMEOUT: Duration = Duration::from_secs(15);

/// PostgreSQL 12, in the format of `server_version_num`.
const VERSION_MIN: u32 = 120_000;

/// Session settings. A stalled transaction would block all other writers, so the server must time
/// it out.
const SETTINGS: &str = "SET idle_in_transaction_session_timeout = '10s'; \
     SET lock_timeout = '10s'; SET statement_timeout = '60s'; SET jit = off; \
     SET default_transaction_isolation = 'read committed'";

/// The reason why a server cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("{}", error_chain(.0))]
    Postgres(#[from] tokio_postgres::Error),
    #[error("it is a standby or read-only: connect to the primary")]
    Standby,
    #[error("its encoding is {0}, not UTF8")]
    Encoding(String),
    #[error("it is CockroachDB, which lacks the locks needed to order writes")]
    Cockroach,
    #[error("its version {0} is not 12 or newer")]
    Version(String),
    #[error("no response within {} s", SETUP_TIMEOUT.as_secs())]
    Timeout,
}

/// A task that is aborted when this handle is dropped.
pub(crate) struct OwnedTask(JoinHandle<()>);

impl OwnedTask {
    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(task))
    }

    pub(crate) async fn join(&mut self) {
        // If the task panicked, the panic has already been logged.
        let _ = (&mut self.0).await;
    }

    pub(crate) fn stop(&self) {
        self.0.abort();
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.stop();
    }
}

pub(crate) type OnNotification = Arc<dyn Fn(&Notification) + Send + Sync>;

/// Connects and validates the server. Returns the client and the task that drives its connection.
pub(crate) async fn connect(
    dsn: &Dsn,
    tls: &Connector,
    on_notification: Option<OnNotification>,
) -> Result<(Client, OwnedTask), ConnectError> {
    let setup = async {
        let (client, driver) = dial(dsn, tls, on_notification).await?;
        set_up(&client).await?;
        Ok((client, driver))
    };
    timeout(SETUP_TIMEOUT, setup).await.unwrap_or(Err(ConnectError::Timeout))
}

/// Connects without validating the server or applying settings.
pub(crate) async fn dial(
    dsn: &Dsn,
    tls: &Connector,
    on_notification: Option<OnNotification>,
) -> Result<(Client, OwnedTask), ConnectError> {
    let connected = dsn.config.connect(tls.clone()).await;
    let (client, mut connection) = connected.map_err(|e| match is_read_only_error(&e) {
        true => ConnectError::Standby,
        false => e.into(),
    })?;
    let driver = OwnedTask::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
            match (message, &on_notification) {
                (AsyncMessage::Notification(n), Some(handle)) => handle(&n),
                (AsyncMessage::Notice(n), _) => {
                    tracing::debug!(notice = %n.message(), "PostgreSQL");
                }
                _ => {}
            }
        }
    });
    Ok((client, driver))
}

/// Recognizes the error that the driver returns when it finds no primary.
fn is_read_only_error(e: &tokio_postgres::Error) -> bool {
    error_chain(e).contains("does not allow writes")
}

async fn set_up(client: &Client) -> Result<(), ConnectError> {
    let query = "SELECT pg_is_in_recovery(), current_setting('server_encoding'), \
                 current_setting('synchronous_commit'), current_setting('fsync'), \
                 current_setting('server_version_num'), version()";
    // Use a simple query. We have not checked for a pooler yet, and a prepared statement could fail
    // there with an unhelpful error.
    let messages = client.simple_query(query).await?;
    let row = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    let info = |column| row.and_then(|row| row.get(column)).unwrap_or_default();
    if info(5).to_lowercase().contains("cockroachdb") {
        return Err(ConnectError::Cockroach);
    }
    match info(4).parse() {
        Ok(VERSION_MIN..) => {}
        _ => return Err(ConnectError::Version(info(4).to_owned())),
    }
    if info(0) == "t" {
        return Err(ConnectError::Standby);
    }
    if info(1) != "UTF8" {
        return Err(ConnectError::Encoding(info(1).to_owned()));
    }
    if info(3) != "on" {
        tracing::warn!(
            "PostgreSQL runs with fsync=off: a power failure can lose acknowledged writes"
        );
    }
    client.batch_execute(SETTINGS).await?;
    if info(2) == "off" {
        client.batch_execute("SET synchronous_commit = on").await?;
    }
    Ok(())
}

/// A connection with its prepared statements.
pub(crate) struct Session {
    pub(crate) client: Client,
    statements: Statements,
}

impl Session {
    pub(crate) fn sql(&self, which: Sql) -> &Statement {
        self.statements.get(which)
    }
}

/// A connection that reconnects automatically.
pub(crate) struct ManagedConnection {
    sessions: watch::Receiver<Option<Arc<Session>>>,
    broken: Arc<Notify>,
    task: OwnedTask,
}

pub(crate) struct ConnectionPurpose {
    pub(crate) name: &'static str,
    /// SQL to run at the start of each session.
    pub(crate) init_sql: String,
    pub(crate) on_notification: Option<OnNotification>,
    /// Called after each new session is established.
    pub(crate) on_session: Arc<dyn Fn() + Send + Sync>,
}

impl ManagedConnection {
    pub(crate) fn open(dsn: Arc<Dsn>, tls: Connector, purpose: ConnectionPurpose) -> Self {
        let (sender, sessions) = watch::channel(None);
        let broken = Arc::new(Notify::new());
        let task = OwnedTask::spawn(maintain(dsn, tls, purpose, sender, broken.clone()));
        Self { sessions, broken, task }
    }

    /// Drops an unresponsive session. The server rolls back its open transaction.
    pub(crate) fn drop_session(&self) {
        self.broken.notify_one();
    }

    pub(crate) fn session(&self) -> Result<Arc<Session>, Error> {
        self.sessions.borrow().clone().ok_or_else(not_connected)
    }

    /// Waits until a session is available.
    pub(crate) async fn wait_connected(&self) -> Arc<Session> {
        let mut sessions = self.sessions.clone();
        loop {
            if let Some(session) = sessions.borrow_and_update().clone() {
                return session;
            }
            if sessions.changed().await.is_err() {
                // The connection was stopped, so the caller is about to be canceled too.
                std::future::pending::<()>().await;
            }
        }
    }

    pub(crate) fn stop(&self) {
        self.task.stop();
    }
}

async fn maintain(
    dsn: Arc<Dsn>,
    tls: Connector,
    purpose: ConnectionPurpose,
    sessions: watch::Sender<Option<Arc<Session>>>,
    broken: Arc<Notify>,
) {
    let mut backoff = BACKOFF_MIN;
    let mut outage_logged = false;
    loop {
        match start_session(&dsn, &tls, &purpose).await {
            Ok((session, mut driver)) => {
                if std::mem::take(&mut outage_logged) {
                    tracing::info!(purpose.name, "reconnected to {dsn}");
                }
                backoff = BACKOFF_MIN;
                sessions.send_replace(Some(Arc::new(session)));
                (purpose.on_session)();
                tokio::select! {
                    () = driver.join() => {}
                    () = broken.notified() => {}
                }
                drop(driver);
                sessions.send_replace(None);
                outage_logged = true;
                tracing::warn!(purpose.name, "lost the connection to {dsn}");
            }
            Err(e) => {
                if !std::mem::replace(&mut outage_logged, true) {
                    tracing::warn!(purpose.name, error = %e, "cannot connect to {dsn}");
                }
                sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        }
    }
}

async fn start_session(
    dsn: &Dsn,
    tls: &Connector,
    purpose: &ConnectionPurpose,
) -> Result<(Session, OwnedTask), ConnectError> {
    let (client, driver) = connect(dsn, tls, purpose.on_notification.clone()).await?;
    let statements = Statements::prepare(&client).await?;
    if !purpose.init_sql.is_empty() {
        client.batch_execute(&purpose.init_sql).await?;
    }
    Ok((Session { client, statements }, driver))
}

/// Returns the error for calls made while there is no connection.
pub(crate) fn not_connected() -> Error {
    Error::Unavailable { reason: "PostgreSQL cannot be reached".into(), source: None }
}

pub(crate) fn read_error(e: tokio_postgres::Error) -> Error {
    let reason = format!("cannot read the kine table ({})", error_chain(&e));
    Error::Unavailable { reason, source: Some(Box::new(e)) }
}

/// Returns whether the server rejected the statement and kept the session open. After any other
/// error, the statement may have taken effect.
pub(crate) fn is_rejection(e: &tokio_postgres::Error) -> bool {
    e.as_db_error().is_some_and(|e| e.parsed_severity() == Some(Severity::Error))
}
