//! `ferroplane store stats|compact|verify|backup|restore|migrate`: maintenance commands for a
//! store.
//!
//! Invariants: a destination is either written completely or left unchanged. Any failure is
//! reported in a single line.

mod copy;
mod etcd;
mod flags;
mod progress;

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use fp_base::Revision;
use fp_store::Store;
use fp_store_backup::{BackupReader, Header};
use fp_store_etcd::EtcdStore;
use fp_store_sql::{PostgresStore, SqliteStore, Tuning, Usage};
use serde_json::{Value, json};

use super::options::Backend;
use crate::shutdown::stop_signals;
use copy::{Destination, STANDARD_STREAM, StoreSnapshot, copy};
use flags::ToolOptions;
pub use flags::commands;
use progress::Progress;

/// The exit code if `verify` finds problems. Code 2 means an invalid command line.
const EXIT_PROBLEMS_FOUND: u8 = 3;
/// How often to poll the progress of a compaction.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of read connections for a store that is only opened for compaction.
const N_READERS: usize = 1;
const RING_BYTES: usize = 64 << 10;

/// The result of a command as text, JSON and an exit code.
struct Report {
    text: String,
    json: Value,
    code: u8,
}

impl Report {
    fn success(text: String, json: Value) -> Self {
        Self { text, json, code: 0 }
    }
}

/// Runs the command `name`. Returns the exit code.
pub fn run(name: &str, args: &ArgMatches) -> Result<u8> {
    let options = match ToolOptions::from_flags(name, args) {
        Ok(options) => options,
        Err(error) => {
            // Use the same format and exit code as clap's usage errors.
            let _ = writeln!(std::io::stderr(), "error: {error}");
            return Ok(2);
        }
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.context("start threads")?;
    let report = runtime.block_on(async {
        let mut stop = stop_signals()?;
        tokio::select! {
            report = execute(name, &options) => report,
            _ = stop.recv() => bail!("stopped"),
        }
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    let report = report?;
    let text = if options.json { format!("{:#}\n", report.json) } else { report.text };
    // Keep the report out of a backup on standard output.
    let printed =
        match name == "backup" && options.file.is_some_and(|f| f.as_path() == STANDARD_STREAM) {
            true => std::io::stderr().write_all(text.as_bytes()),
            false => std::io::stdout().write_all(text.as_bytes()),
        };
    printed.context("print the result")?;
    Ok(report.code)
}

async fn execute(name: &str, options: &ToolOptions) -> Result<Report> {
    match (name, &options.file) {
        ("stats", _) => stats(options).await,
        ("compact", _) => compact(options).await,
        ("verify", Some(file)) => verify_file(file),
        ("verify", None) => verify_store(options).await,
        ("backup", Some(file)) => backup(options, file).await,
        ("restore", Some(file)) => restore(options, file).await,
        ("migrate", _) => migrate(options).await,
        _ => bail!("{name} needs a file"),
    }
}

async fn stats(options: &ToolOptions) -> Result<Report> {
    let snapshot = StoreSnapshot::open(&options.backend).await?;
    let Usage { n_rows, n_keys, live_bytes, prefixes, parts } =
        snapshot.usage(options.depth).await?;
    let (head, compacted) = snapshot.revisions();
    let (name, top) = (options.backend.to_string(), &prefixes[..options.top.min(prefixes.len())]);
    let mut text = format!(
        "store             {name}\nrevision          {head}\ncompact revision  {compacted}\n\
         keys              {n_keys}\nrows              {n_rows}\nlive bytes        {live_bytes}\n"
    );
    parts.iter().for_each(|(part, bytes)| text.push_str(&format!("{part:<17} {bytes} bytes\n")));
    text.push_str("\n      keys        bytes  prefix\n");
    for p in top {
        text.push_str(&format!("{:>10} {:>12}  {}\n", p.n_keys, p.bytes, p.prefix));
    }
    let sizes: serde_json::Map<_, _> =
        parts.iter().map(|(part, bytes)| ((*part).to_owned(), json!(bytes))).collect();
    let to_json = |p: &fp_store_sql::PrefixUsage| json!({"prefix": p.prefix, "keys": p.n_keys, "bytes": p.bytes});
    let json = json!({
        "store": name, "revision": head.0, "compactRevision": compacted.0, "keys": n_keys,
        "rows": n_rows, "keyBytes": live_bytes, "sizeBytes": sizes,
        "prefixes": top.iter().map(to_json).collect::<Vec<_>>(),
    });
    Ok(Report::success(text, json))
}

async fn compact(options: &ToolOptions) -> Result<Report> {
    // Open a snapshot first, so that a missing store is not created.
    let (head, before) = StoreSnapshot::open(&options.backend).await?.revisions();
    let at = match (options.revision, options.keep) {
        (Some(revision), _) => Revision(revision),
        (None, keep) => Revision(head.0 - keep.unwrap_or(0)),
    };
    if at > head {
        bail!("revision {at} is in the future, newest is {head}");
    }
    let store = open(&options.backend).await?;
    let total = (at.0 - before.0).max(0).unsigned_abs();
    let mut progress = Progress::new("compact", "revisions", total);
    let mut poll = tokio::time::interval(POLL_INTERVAL);
    let done = {
        let mut compacting = store.compact(at);
        loop {
            tokio::select! {
                done = &mut compacting => break done,
                _ = poll.tick() => {
                    let current = store.compacted().await.unwrap_or(before);
                    progress.update((current.0 - before.0).max(0).unsigned_abs());
                }
            }
        }
    };
    store.close().await;
    let compacted = done?;
    progress.finish(total);
    let text = format!("compacted to revision {compacted}, from {before}; newest is {head}\n");
    let json = json!({"compactRevision": compacted.0, "before": before.0, "revision": head.0});
    Ok(Report::success(text, json))
}

/// Opens the store for writing.
async fn open(backend: &Backend) -> Result<Arc<dyn Store>> {
    let tuning = Tuning {
        n_readers: N_READERS,
        ring_bytes_max: RING_BYTES,
        compact_interval: None,
        compact_keep_revisions: 0,
    };
    Ok(match backend {
        Backend::Memory => bail!("memory:// is not persistent"),
        Backend::Sqlite(path) => SqliteStore::open(path, tuning)?,
        Backend::Postgres(dsn) => PostgresStore::open((**dsn).clone(), tuning).await?,
        Backend::Etcd(servers) => EtcdStore::open((**servers).clone(), None).await?,
    })
}

fn verify_report(
    what: &str,
    n_keys: u64,
    problems: &[Value],
    lines: &[String],
    details: Value,
) -> Report {
    let mut text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    let is_ok = problems.is_empty();
    let summary = match problems.len() {
        0 => "no problems".into(),
        1 => "1 problem".into(),
        n => format!("{n} problems"),
    };
    text.push_str(&format!("{what}: {n_keys} keys, {summary}\n"));
    let mut json = json!({"ok": is_ok, "keys": n_keys, "faults": problems});
    if let (Some(json), Value::Object(details)) = (json.as_object_mut(), details) {
        json.extend(details);
    }
    Report { text, json, code: if is_ok { 0 } else { EXIT_PROBLEMS_FOUND } }
}

fn open_backup(file: &Path) -> Result<Box<dyn Read>> {
    if file == STANDARD_STREAM {
        return Ok(Box::new(std::io::stdin()));
    }
    Ok(Box::new(File::open(file).with_context(|| format!("open {}", file.display()))?))
}

fn verify_file(file: &Path) -> Result<Report> {
    let name = file.display().to_string();
    let input = open_backup(file)?;
    let mut progress = Progress::new("verify", "keys", 0);
    let result = fp_store_backup::check(BufReader::new(input), &mut |n| progress.update(n));
    let result = result.with_context(|| format!("read {name}"))?;
    progress.finish(result.n_keys);
    let lines: Vec<_> = result.errors.iter().map(ToString::to_string).collect();
    let problems: Vec<_> = lines.iter().map(|what| json!({"what": what})).collect();
    let mut details = json!({"file": name, "bytes": result.n_bytes});
    if let Some(header) = &result.header {
        details["revision"] = header.revision.0.into();
        details["prefix"] = header.prefix.clone().into();
        details["source"] = header.source.clone().into();
    }
    Ok(verify_report(&name, result.n_keys, &problems, &lines, details))
}

async fn verify_store(options: &ToolOptions) -> Result<Report> {
    let snapshot = StoreSnapshot::open(&options.backend).await?;
    let mut progress = Progress::new("verify", "rows", 0);
    let (problems, n_rows, n_keys) = snapshot.check(&mut |n| progress.update(n)).await?;
    progress.finish(n_rows);
    let name = options.backend.to_string();
    let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
    let to_json =
        |f: &fp_store_sql::Inconsistency| json!({"id": f.id, "key": f.key, "what": f.message});
    let problems: Vec<_> = problems.iter().map(to_json).collect();
    let (head, compacted) = snapshot.revisions();
    let details = json!({
        "store": name, "rows": n_rows, "revision": head.0, "compactRevision": compacted.0,
    });
    Ok(verify_report(&name, n_keys, &problems, &lines, details))
}

async fn backup(options: &ToolOptions, file: &Path) -> Result<Report> {
    let name = file.display().to_string();
    let from = StoreSnapshot::open(&options.backend).await?;
    let n_keys = from.count(&options.prefix).await?;
    let taken = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let header = Header {
        source: from.kind().to_owned(),
        revision: from.revisions().0,
        n_keys,
        prefix: options.prefix.clone(),
        taken_secs: taken.as_secs(),
    };
    let revision = header.revision;
    let mut progress = Progress::new("backup", "keys", n_keys);
    let mut destination =
        Destination::backup(file, header).with_context(|| format!("write {name}"))?;
    copy(&from, &options.prefix, &mut destination, &mut progress)
        .await
        .with_context(|| format!("back up into {name}"))?;
    let n_bytes = destination.finish(revision).await.with_context(|| format!("write {name}"))?;
    progress.finish(n_keys);
    let text = format!("{name}: {n_keys} keys at revision {revision}, {n_bytes} bytes\n");
    let json = json!({
        "file": name, "revision": revision.0, "keys": n_keys, "prefix": options.prefix, "bytes": n_bytes,
    });
    Ok(Report::success(text, json))
}

async fn restore(options: &ToolOptions, file: &Path) -> Result<Report> {
    let name = file.display().to_string();
    let input = open_backup(file)?;
    let mut reader = BackupReader::open(BufReader::new(input)).with_context(|| name.clone())?;
    let Header { revision, n_keys, .. } = *reader.header();
    let mut progress = Progress::new("restore", "keys", n_keys);
    let mut destination = Destination::open(&options.backend).await?;
    let mut n_done = 0;
    while let Some(rows) = reader.next_rows().with_context(|| name.clone())? {
        destination.write_rows(&rows).await?;
        n_done += rows.len() as u64;
        progress.update(n_done);
        tokio::task::yield_now().await;
    }
    destination.finish(revision).await?;
    progress.finish(n_keys);
    let store = options.backend.to_string();
    let text = format!("{store}: {n_keys} keys at revision {revision} restored from {name}\n");
    let json = json!({"store": store, "file": name, "revision": revision.0, "keys": n_keys});
    Ok(Report::success(text, json))
}

async fn migrate(options: &ToolOptions) -> Result<Report> {
    let Some(backend) = &options.to else { bail!("migrate needs --to") };
    let from = StoreSnapshot::open(&options.backend).await?;
    let (revision, n_keys) = (from.revisions().0, from.count("").await?);
    let mut progress = Progress::new("migrate", "keys", n_keys);
    let mut destination = Destination::open(backend).await?;
    let n_copied = copy(&from, "", &mut destination, &mut progress).await?;
    if n_copied != n_keys {
        bail!("{n_copied} keys were copied instead of {n_keys}");
    }
    let current = from.current_head().await?;
    if current != revision {
        bail!(
            "{} was modified during the migration (revision {revision} at the start, {current} \
             now): stop all writers; {backend} is empty",
            options.backend
        );
    }
    destination.finish(revision).await?;
    progress.finish(n_keys);
    let (from, to) = (options.backend.to_string(), backend.to_string());
    let text = format!("{n_keys} keys at revision {revision} migrated from {from} to {to}\n");
    let json = json!({"from": from, "to": to, "revision": revision.0, "keys": n_keys});
    Ok(Report::success(text, json))
}
