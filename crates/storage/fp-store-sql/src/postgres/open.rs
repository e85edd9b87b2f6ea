//! Connects to a PostgreSQL database and prepares it. Each failure is reported as a one-line error.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use fp_base::{Revision, error_chain};
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::dsn::{Dsn, DsnError};
use super::schema::{self, SchemaError};
use super::session::{ConnectError, connect, dial};
use super::settle;
use super::sql::{Sql, text};
use super::tls::Connector;
use crate::compact::{READ_MARK, SavedMark};

/// How long to wait for the server to come up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for other transactions that have allocated an id.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of rounds of the connection pooler check.
const POOLER_ROUNDS: usize = 3;

/// An error opening the store, with advice on fixing it. `dsn` never includes the password.
#[derive(Debug, thiserror::Error)]
pub enum PostgresError {
    #[error(transparent)]
    Dsn(#[from] DsnError),
    #[error("{dsn} cannot be used: {reason}")]
    Connect { dsn: String, reason: String },
    #[error(
        "{dsn} is behind a pooler that shares sessions between transactions: connect to the \
         server directly, or set pool_mode=session"
    )]
    Pooler { dsn: String },
    #[error(
        "{dsn} has a kine table with an unknown layout ({what}): use the kine version that \
         created it"
    )]
    Schema { dsn: String, what: String },
    #[error(
        "{dsn}: this user is not allowed to set up the database ({reason}): grant it CREATE, or \
         make it the owner of the kine table"
    )]
    Permission { dsn: String, reason: String },
    #[error("{dsn}: cannot set up the kine table: {reason}")]
    SetUp { dsn: String, reason: String },
    #[error("{dsn}: a transaction has held an uncommitted revision for {} s: terminate backend \
         process {pids}", SETTLE_TIMEOUT.as_secs())]
    Stalled { dsn: String, pids: String },
}

pub(crate) struct OpenDatabase {
    pub(crate) dsn: Arc<Dsn>,
    pub(crate) tls: Connector,
    /// The OID of the sequence that generates row ids.
    pub(crate) sequence: u32,
    pub(crate) head: Revision,
    pub(crate) compacted: Revision,
    pub(crate) mark: Option<SavedMark>,
}

pub(crate) async fn open(dsn: Dsn) -> Result<OpenDatabase, PostgresError> {
    let tls = dsn.connector()?;
    let redacted = dsn.to_string();
    let (client, _driver) = connect_or_create(&dsn, &tls).await?;
    let set_up = |e: tokio_postgres::Error| set_up_error(&redacted, &e);
    if is_pooled(&dsn, &tls, &client).await? {
        return Err(PostgresError::Pooler { dsn: redacted });
    }
    let sequence = schema::prepare(&client).await.map_err(|e| match e {
        SchemaError::UnknownLayout(what) => PostgresError::Schema { dsn: redacted.clone(), what },
        SchemaError::Postgres(e) => set_up(e),
    })?;
    let (head, compacted) = settled_head(&client, sequence, &redacted).await?;
    let mark = client.query_opt(READ_MARK, &[]).await.map_err(set_up)?;
    let mark = mark.map(|row| SavedMark::new(row.get(0), row.get(1)));
    Ok(OpenDatabase { dsn: Arc::new(dsn), tls, sequence, head, compacted, mark })
}

fn set_up_error(redacted: &str, e: &tokio_postgres::Error) -> PostgresError {
    let (dsn, reason) = (redacted.to_owned(), error_chain(e));
    match e.code() {
        Some(code) if *code == SqlState::INSUFFICIENT_PRIVILEGE => {
            PostgresError::Permission { dsn, reason }
        }
        _ => PostgresError::SetUp { dsn, reason },
    }
}

/// Connects and, like kine, creates the database if it is missing. Retries for a while if the
/// server is not up yet, but not if it rejects us.
pub(crate) async fn connect_or_create(
    dsn: &Dsn,
    tls: &Connector,
) -> Result<(Client, crate::postgres::session::OwnedTask), PostgresError> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        let error = match connect(dsn, tls, None).await {
            Ok(connected) => return Ok(connected),
            Err(e) => e,
        };
        let code = match &error {
            ConnectError::Postgres(e) => e.code().cloned(),
            _ => None,
        };
        if code == Some(SqlState::INVALID_CATALOG_NAME) {
            create_database(dsn, tls).await?;
            continue;
        }
        let is_transient = match &error {
            ConnectError::Postgres(e) => match &code {
                Some(code) => *code == SqlState::CANNOT_CONNECT_NOW,
                None => !is_permanent(e),
            },
            _ => false,
        };
        if !is_transient || Instant::now() > deadline {
            return Err(PostgresError::Connect { dsn: dsn.to_string(), reason: error.to_string() });
        }
        sleep(CONNECT_RETRY_DELAY).await;
    }
}

/// Returns whether a retry would fail too, for example because of a missing password or a TLS
/// error.
fn is_permanent(e: &tokio_postgres::Error) -> bool {
    let text = error_chain(e);
    !text.contains("error connecting to server") && !text.contains("connection closed")
}

async fn create_database(dsn: &Dsn, tls: &Connector) -> Result<(), PostgresError> {
    let name = dsn.config.get_dbname().unwrap_or_default().to_owned();
    let mut maintenance_dsn = dsn.clone();
    maintenance_dsn.config.dbname("postgres");
    let redacted = dsn.to_string();
    let create_error = |reason: String| PostgresError::Connect {
        dsn: redacted.clone(),
        reason: format!("the database {name} does not exist and cannot be created ({reason})"),
    };
    let (client, _driver) =
        dial(&maintenance_dsn, tls, None).await.map_err(|e| create_error(e.to_string()))?;
    tracing::info!(name, "creating the database");
    // Use byte order and UTF-8, regardless of the server's defaults.
    let create = format!(
        "CREATE DATABASE \"{}\" ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0",
        name.replace('"', "\"\"")
    );
    match client.batch_execute(&create).await {
        Ok(()) => Ok(()),
        // Another server created it concurrently.
        Err(e)
            if e.code().is_some_and(|code| {
                [SqlState::DUPLICATE_DATABASE, SqlState::UNIQUE_VIOLATION].contains(code)
            }) =>
        {
            Ok(())
        }
        Err(e) => Err(create_error(error_chain(&e))),
    }
}

/// Detects a pooler that shares backend sessions between connections, which would break session
/// state such as LISTEN and settings. Behind such a pooler, a transaction on a second connection
/// either uses the first connection's backend or forces it onto another.
async fn is_pooled(dsn: &Dsn, tls: &Connector, one: &Client) -> Result<bool, PostgresError> {
    const PID: &str = "SELECT pg_backend_pid()";
    let redacted = dsn.to_string();
    let (other, _driver) = connect(dsn, tls, None)
        .await
        .map_err(|e| PostgresError::Connect { dsn: redacted.clone(), reason: e.to_string() })?;
    let probe = async {
        for _ in 0..POOLER_ROUNDS {
            // Use simple queries, because a pooler may not support prepared statements.
            let first_pid = pid(one, PID).await?;
            other.batch_execute("BEGIN").await?;
            let second_pid = pid(&other, PID).await?;
            let first_pid_again = pid(one, PID).await?;
            other.batch_execute("COMMIT").await?;
            if first_pid == second_pid || first_pid != first_pid_again {
                return Ok(true);
            }
        }
        Ok(false)
    };
    probe.await.map_err(|e: tokio_postgres::Error| set_up_error(&redacted, &e))
}

async fn pid(client: &Client, query: &str) -> Result<Option<String>, tokio_postgres::Error> {
    let messages = client.simple_query(query).await?;
    Ok(messages.iter().find_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}

/// Reads the head and waits until no transaction can still commit an older revision. Returns the
/// head and the compact revision.
pub(crate) async fn settled_head(
    client: &Client,
    sequence: u32,
    redacted: &str,
) -> Result<(Revision, Revision), PostgresError> {
    let read = |e: tokio_postgres::Error| set_up_error(redacted, &e);
    // Prepare only these statements. The others use side tables, which are missing if only kine has
    // used the database.
    let head = client.query_one(text(Sql::Head), &[]).await.map_err(read)?.get(0);
    let holders = client.prepare(text(Sql::Holders)).await.map_err(read)?;
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    let mut pending: Option<HashSet<settle::Holder>> = None;
    loop {
        let rows = client.query(&holders, &[&sequence]).await.map_err(read)?;
        let alive = settle::holders(&rows);
        let remaining: HashSet<_> = match pending {
            None => alive,
            Some(pending) => pending.intersection(&alive).cloned().collect(),
        };
        if remaining.is_empty() {
            let row = client.query_one(text(Sql::Compacted), &[]).await.map_err(read)?;
            return Ok((Revision(head), Revision(row.get(0))));
        }
        if Instant::now() > deadline {
            let pids: Vec<_> = remaining.iter().map(|holder| holder.pid.to_string()).collect();
            return Err(PostgresError::Stalled { dsn: redacted.into(), pids: pids.join(", ") });
        }
        pending = Some(remaining);
        sleep(SETTLE_POLL_INTERVAL).await;
    }
}
