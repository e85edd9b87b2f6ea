//! Implements `rolls client`, the kube counterpart of the client-go program in
//! `tests/tools/rollclient`.

mod informers;
mod load;

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::Args;
use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};
use tokio::sync::mpsc;

use crate::client_factory::ClientFactory;
use crate::collections::collections;
use crate::records::Record;

/// The maximum number of records queued for output.
const RECORDS_MAX: usize = 10_000;

#[derive(Args, Debug)]
pub struct ClientArgs {
    #[arg(long)]
    kubeconfig: PathBuf,
    /// Comma-separated workspace paths
    #[arg(long, value_delimiter = ',')]
    workspaces: Vec<String>,
    #[arg(long, default_value_t = 1)]
    namespaces: u32,
    #[arg(long, default_value_t = 0)]
    informers: u32,
    /// The index of the collection that the first informer watches
    #[arg(long, default_value_t = 0)]
    first: u32,
    /// Requests per second, half of which are writes
    #[arg(long, default_value_t = 0)]
    rate: u32,
    /// The prefix for object names
    #[arg(long)]
    name: String,
    #[arg(long)]
    http1: bool,
}

pub async fn run(args: ClientArgs) -> Result<()> {
    let (records, records_rx) = mpsc::channel(RECORDS_MAX);
    let writer = tokio::task::spawn_blocking(move || print_records(records_rx));
    let mut commands = BufReader::new(tokio::io::stdin()).lines();
    let factory = ClientFactory::new(&args.kubeconfig, args.http1).await?;
    let collections = collections(&args.workspaces, args.namespaces);

    let informers =
        informers::start(&factory, &collections, args.first, args.informers, &records).await?;
    records.send(Record::Ready).await?;
    expect_command(&mut commands, "go").await?;
    let load = load::start(&factory, collections, &args.name, args.rate, &records)?;
    expect_command(&mut commands, "stop").await?;
    load.stop().await?;
    records.send(Record::Stopped).await?;
    expect_command(&mut commands, "end").await?;
    for informer in informers {
        records.send(informer.stop().await?).await?;
    }
    records.send(Record::Ended).await?;
    drop(records);
    writer.await?
}

async fn expect_command(commands: &mut Lines<BufReader<Stdin>>, want: &str) -> Result<()> {
    match commands.next_line().await.context("read stdin")? {
        Some(line) if line == want => Ok(()),
        other => bail!("expected {want:?} on stdin, got {other:?}"),
    }
}

/// Prints records as JSON lines, and flushes whenever the queue is empty.
fn print_records(mut records: mpsc::Receiver<Record>) -> Result<()> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    while let Some(record) = records.blocking_recv() {
        writeln!(out, "{}", serde_json::to_string(&record)?)?;
        if records.is_empty() {
            out.flush()?;
        }
    }
    Ok(out.flush()?)
}
