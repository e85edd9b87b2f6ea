//! Restricts writes when the disk is almost full. Only deletes and the small updates that precede
//! them are accepted.
//!
//! Invariant: while there is no reserve, writes that grow the store cannot use the last of the free
//! space, so deletes always remain possible.

use std::sync::atomic::Ordering;
use std::time::Instant;

use fp_store::{Error, Op, Txn};

use super::SqliteWriter;
use super::error::{CommitError, is_full};
use crate::queue::QueuedWrite;
use crate::reserve::RESERVE_BYTES;

/// The disk space that the WAL needs, even if the database has free pages.
const WAL_BYTES: u64 = 4 << 20;
/// How much an update may grow a value. Objects are marked before they are deleted, and controllers
/// record their progress.
const GROWTH_BYTES_MAX: usize = 1 << 10;

pub(crate) const NO_SPACE: &str =
    "no space is left on its disk: until some is free, only deletes and small updates are accepted";

impl SqliteWriter<'_> {
    /// Allocates the reserve if there is enough space. If space is low, compacts all history
    /// immediately to free pages.
    pub(super) fn check_space(&mut self, now: Instant) {
        self.reserve.allocate_if_due(now);
        if self.is_low_on_space() {
            self.compactor.force(self.head);
        }
    }

    /// Checks whether there is only enough space for deletes, and logs when that changes.
    pub(super) fn is_low_on_space(&self) -> bool {
        let is_low_on_space = !self.reserve.is_allocated() && {
            let on_disk = self.reserve.free_bytes();
            on_disk < WAL_BYTES
                || on_disk < RESERVE_BYTES && on_disk + self.free_in_file() < RESERVE_BYTES
        };
        if self.shared.is_low_on_space.swap(is_low_on_space, Ordering::Relaxed) != is_low_on_space {
            match is_low_on_space {
                true => tracing::error!("{NO_SPACE}"),
                false => tracing::info!("there is space on the store's disk again"),
            }
        }
        is_low_on_space
    }

    /// Releases the reserve if the transaction failed because the disk is full. Returns whether
    /// space was released.
    pub(super) fn release_reserve_if_full(&mut self, error: &CommitError) -> bool {
        let released =
            matches!(error, CommitError::RolledBack(e) if is_full(e)) && self.reserve.release();
        if released {
            tracing::warn!(
                "no space is left on the store's disk: releasing the reserve for deletes"
            );
        }
        released
    }

    /// Returns the total size of the database's free pages.
    fn free_in_file(&self) -> u64 {
        let number =
            |pragma| self.conn.pragma_query_value(None, pragma, |row| row.get::<_, i64>(0));
        let pages = number("freelist_count").unwrap_or(0);
        (pages * number("page_size").unwrap_or(0)).unsigned_abs()
    }

    /// Rejects the writes that would grow the store, and returns the rest.
    pub(super) fn reject_growth(&mut self, writes: Vec<QueuedWrite>) -> Vec<QueuedWrite> {
        let mut accepted = Vec::with_capacity(writes.len());
        for write in writes {
            match self.grows(&write.txn) {
                Ok(false) => accepted.push(write),
                _ => {
                    let error = Error::Unavailable { reason: NO_SPACE.into(), source: None };
                    // The caller may have stopped waiting.
                    drop(write.reply.send(Err(error)));
                }
            }
        }
        accepted
    }

    fn grows(&mut self, txn: &Txn) -> rusqlite::Result<bool> {
        for op in &txn.ops {
            if let Op::Put { key, value, .. } = op {
                let live = self.statements.newest(key)?.filter(|newest| !newest.deleted);
                if live.is_none_or(|live| value.len() > live.value.len() + GROWTH_BYTES_MAX) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
