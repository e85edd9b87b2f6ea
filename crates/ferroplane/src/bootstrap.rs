//! Creates the objects that a server needs, by executing fp-kcp's bootstrap plan until it is empty.

use std::time::Duration;

use fp_base::{ClusterName, ClusterScope, Gr, Gvr};
use fp_kcp::bootstrap::{self, BootstrapWrite, Config, Level, WriteKind};
use fp_kcp::names::system;
use fp_object::Object;
use fp_object::status::Status;
use fp_verbs::local::ObjectRef;
use fp_verbs::{LocalClient, Resolution};
use futures_util::future::join_all;
use tracing::debug;

use crate::object_reader::ObjectReader;

/// How long a level waits for its required resources to be served.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// How often to check whether a resource is served. The controllers that provide it run
/// concurrently.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How often a continuing wait is reported in an Event. This also checks that the store still
/// accepts writes, since a full disk may be what has stalled the controllers.
const REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// The maximum number of times to plan again after conflicts.
const ROUNDS_MAX: usize = 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("bootstrap level {level}: {resource} in {cluster} is not served")]
    NotServed { level: &'static str, cluster: ClusterName, resource: Gr },
    #[error(
        "bootstrap level {level}: cannot write {resource} {name} in {cluster}{}",
        advice(source)
    )]
    Write {
        level: &'static str,
        cluster: ClusterName,
        resource: Gr,
        name: String,
        source: Box<Status>,
    },
    #[error("bootstrap did not converge")]
    NotConverged,
}

/// Returns advice to append to the error if the store failed a write.
fn advice(status: &Status) -> &'static str {
    if status.code < 500 {
        return "";
    }
    ": check the store's disk and free some space if it is full, then start again"
}

/// Runs levels until the plan is empty.
pub async fn run(
    config: &Config,
    reader: &ObjectReader,
    client: &LocalClient,
) -> Result<(), Error> {
    for _ in 0..ROUNDS_MAX {
        let levels = bootstrap::plan(config, &|cluster, gr, namespace, name| {
            reader.get(cluster, gr, namespace, name)
        });
        if levels.is_empty() {
            return Ok(());
        }
        for level in levels {
            run_level(level, client).await?;
        }
    }
    Err(Error::NotConverged)
}

/// Waits until all bootstrap objects exist, regardless of which server creates them.
pub async fn wait_until_complete(config: &Config, reader: &ObjectReader) {
    loop {
        let seen = reader.0.revision();
        if is_complete(config, reader) {
            return;
        }
        // A timeout is harmless, because the loop checks again.
        let _ = reader.0.wait_for(fp_base::Revision(seen.0 + 1), WAIT_TIMEOUT).await;
    }
}

/// Returns whether all bootstrap objects exist. Updates are ignored, because they only apply this
/// server's own flags once it becomes the leader.
fn is_complete(config: &Config, reader: &ObjectReader) -> bool {
    let levels = bootstrap::plan(config, &|cluster, gr, namespace, name| {
        reader.get(cluster, gr, namespace, name)
    });
    levels.iter().flat_map(|l| &l.writes).all(|write| write.kind == WriteKind::Update)
}

async fn run_level(level: Level, client: &LocalClient) -> Result<(), Error> {
    debug!(level = level.name, writes = level.writes.len(), "bootstrap");
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    let mut last_report = tokio::time::Instant::now();
    for (cluster, resource) in level.needs {
        let scope = ClusterScope::One(cluster.clone());
        let is_served = || {
            let found = client.surface().resolver.resolve(
                &scope,
                &resource.group,
                &resource.resource,
                None,
                false,
            );
            matches!(found, Resolution::Found(_))
        };
        while !is_served() {
            if tokio::time::Instant::now() > deadline {
                return Err(Error::NotServed { level: level.name, cluster, resource });
            }
            if last_report.elapsed() > REPORT_INTERVAL {
                report_waiting(client, level.name, &cluster, &resource).await?;
                last_report = tokio::time::Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    let writes =
        level.writes.iter().map(|write| async move { (write, execute(client, write).await) });
    for (write, outcome) in join_all(writes).await {
        match outcome {
            // Another writer got there first. Later levels and the next plan need the object in the
            // informer. A successful write would have waited for that, so wait with a consistent
            // read instead.
            Err(status) if status.code == 409 => {
                if let Err(status) = client.get(object_ref(write)).await {
                    debug!(level = level.name, %status, "cannot read the object after a conflict");
                }
            }
            Err(status) => {
                let name = fp_object::meta::Meta::name(&write.object).to_owned();
                let (cluster, resource) = (write.cluster.clone(), write.gvr.gr());
                return Err(Error::Write {
                    level: level.name,
                    cluster,
                    resource,
                    name,
                    source: Box::new(status),
                });
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Creates an Event that describes the wait. Fails if the store does not accept writes.
async fn report_waiting(
    client: &LocalClient,
    level: &'static str,
    cluster: &ClusterName,
    resource: &Gr,
) -> Result<(), Error> {
    let (admin, gvr) = (ClusterName::system(system::ADMIN), Gvr::new("", "v1", "events"));
    let event = serde_json::json!({
        "metadata": {"generateName": "bootstrap-", "namespace": "default"},
        "involvedObject":
            {"apiVersion": "v1", "kind": "Namespace", "namespace": "default", "name": "default"},
        "type": "Normal",
        "reason": "WaitingForResource",
        "message": format!("bootstrap level {level}: waiting until {resource} is served in {cluster}"),
        "source": {"component": "ferroplane"},
    });
    let serde_json::Value::Object(event) = event else { return Ok(()) };
    match client.create(&admin, &gvr, event).await {
        Err(status) if status.code >= 500 => Err(Error::Write {
            level,
            cluster: admin,
            resource: gvr.gr(),
            name: "bootstrap".into(),
            source: Box::new(status),
        }),
        // Other failures to create the Event do not abort the wait.
        Ok(_) | Err(_) => Ok(()),
    }
}

fn object_ref(write: &BootstrapWrite) -> ObjectRef<'_> {
    let meta =
        |key: &str| fp_object::meta::Meta::text(&write.object, &["metadata", key]).unwrap_or("");
    let (namespace, name) = (meta("namespace"), meta("name"));
    ObjectRef { cluster: &write.cluster, gvr: &write.gvr, namespace, name }
}

async fn execute(client: &LocalClient, write: &BootstrapWrite) -> Result<Object, Status> {
    let (cluster, gvr, object) = (&write.cluster, &write.gvr, write.object.clone());
    match write.kind {
        WriteKind::Create => client.create(cluster, gvr, object).await,
        WriteKind::Update => client.update(cluster, gvr, object).await,
        WriteKind::Status => {
            let status = object.get("status").cloned().unwrap_or_default();
            let patch = serde_json::json!({"status": status});
            client.merge(object_ref(write), fp_schema::Subresource::Status, &patch).await
        }
    }
}
