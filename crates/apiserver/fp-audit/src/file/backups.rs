//! Rotates audit logs. Backups use Kubernetes' naming scheme: `audit-2026-01-02T15-04-05.000.log`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

const TIME_FORMAT: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:3]");

/// The retention policy for backups. Zero means no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    pub n_max: usize,
    pub days_max: u32,
    pub compress: bool,
}

/// Renames the log, then compresses it and removes old backups in the background. Compression waits
/// for `delay`, so that other servers have stopped writing to the file.
pub fn rotate(log: &Path, retention: Retention, delay: Duration) -> io::Result<()> {
    let (prefix, suffix) = affixes(log);
    let mut at = OffsetDateTime::now_utc();
    let backup = loop {
        let time = at.format(TIME_FORMAT).map_err(io::Error::other)?;
        let backup = log.with_file_name(format!("{prefix}{time}{suffix}"));
        if !backup.exists() {
            break backup;
        }
        at += Duration::from_millis(1);
    };
    ignore_missing(fs::rename(log, &backup))?;
    let log = std::path::absolute(log)?;
    tokio::task::spawn_blocking(move || {
        let compressed = retention.compress.then(|| {
            std::thread::sleep(delay);
            ignore_missing(compress(&backup))
        });
        if let Err(error) = compressed.transpose().and(prune(&log, retention)) {
            tracing::warn!(%error, "could not clean up rotated audit logs");
        }
    });
    Ok(())
}

/// Returns the parts of a backup's file name before and after the timestamp.
fn affixes(log: &Path) -> (String, String) {
    let suffix = log.extension().map(|extension| format!(".{}", extension.display()));
    (format!("{}-", log.file_stem().unwrap_or_default().display()), suffix.unwrap_or_default())
}

fn compress(backup: &Path) -> io::Result<()> {
    let mut plain = File::open(backup)?;
    let target = backup.with_added_extension("gz");
    let target = File::options().write(true).create_new(true).mode(0o600).open(target)?;
    let mut gzip = GzEncoder::new(target, Compression::fast());
    io::copy(&mut plain, &mut gzip)?;
    gzip.finish()?.sync_all()?;
    fs::remove_file(backup)
}

fn prune(log: &Path, retention: Retention) -> io::Result<()> {
    let dir = log.parent().unwrap_or(log);
    let files = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let expired = expired(log, files, retention, OffsetDateTime::now_utc());
    expired.iter().try_for_each(|file| ignore_missing(fs::remove_file(file)))
}

/// Selects the backups of `log` that exceed the age or count limit.
fn expired(
    log: &Path,
    files: impl Iterator<Item = PathBuf>,
    retention: Retention,
    now: OffsetDateTime,
) -> Vec<PathBuf> {
    let (prefix, suffix) = affixes(log);
    let age = |file: &Path| {
        let name = file.file_name()?.to_str()?.trim_end_matches(".gz");
        let time = name.strip_prefix(&prefix)?.strip_suffix(&suffix)?;
        Some(now - PrimitiveDateTime::parse(time, TIME_FORMAT).ok()?.assume_utc())
    };
    let mut backups: Vec<_> = files.filter_map(|file| Some((age(&file)?, file))).collect();
    backups.sort();
    // A backup has two files while it is being compressed.
    let backups = backups.chunk_by(|a, b| a.0 == b.0).enumerate();
    let expired = backups.filter(|(n_newer, files)| {
        let Retention { n_max, days_max, .. } = retention;
        (n_max > 0 && *n_newer >= n_max)
            || (days_max > 0 && files[0].0.whole_days() >= days_max.into())
    });
    expired.flat_map(|(_, files)| files).map(|(_, file)| file.clone()).collect()
}

/// Treats a missing file as success, because another server may have handled it first.
fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_backups_expire() {
        let (old, older) = ("a-2026-01-05T00-00-00.000.log", "a-2026-01-01T00-00-00.000.log.gz");
        let files = ["a.log", "a-b.log", older, "a-2026-01-09T00-00-00.000.log", old];
        let check = |n_max, days_max, want: &[&str]| {
            let retention = Retention { n_max, days_max, compress: false };
            let now = time::macros::datetime!(2026-01-10 0:00 UTC);
            let got = expired(Path::new("a.log"), files.iter().map(PathBuf::from), retention, now);
            assert_eq!(got, want.iter().map(PathBuf::from).collect::<Vec<_>>());
        };
        check(0, 0, &[]);
        check(1, 0, &[old, older]);
        check(0, 7, &[older]);
    }
}
