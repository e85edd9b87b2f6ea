//! What is written while there is next to no room on the disk: deletes, and what leads to them.
//!
//! Invariant: without a reserve, nothing that grows is written into the last of the space, so that
//! there is always enough to delete with.

use std::sync::atomic::Ordering;
use std::time::Instant;

use fp_store::{Error, Op, Txn};

use super::Writer;
use super::error::{Fault, is_full};
use crate::queue::Write;
use crate::reserve::RESERVE_BYTES;

/// What the log may need while pages of the file are free.
const LOG_BYTES: u64 = 4 << 20;
/// An update may add so much: objects are marked before they are deleted, and controllers note how
/// far they are.
const GROWTH_BYTES_MAX: usize = 1 << 10;

pub(crate) const NO_ROOM: &str =
    "no space is left on its disk: until some is free, only deletes and small updates are taken";

impl Writer<'_> {
    /// Looks how much room there is, and makes the reserve when there is enough. While there is
    /// too little, history is forgotten at once, which frees pages of the file.
    pub(super) fn look_for_room(&mut self, now: Instant) {
        self.reserve.make(now);
        if self.is_short() {
            self.compactor.hurry(self.head);
        }
    }

    /// Whether there is room for deletes alone.
    pub(super) fn is_short(&self) -> bool {
        let is_short = !self.reserve.is_kept() && {
            let on_disk = self.reserve.free_bytes();
            on_disk < LOG_BYTES
                || on_disk < RESERVE_BYTES && on_disk + self.free_in_file() < RESERVE_BYTES
        };
        if self.shared.is_short.swap(is_short, Ordering::Relaxed) != is_short {
            match is_short {
                true => tracing::error!("{NO_ROOM}"),
                false => tracing::info!("there is space on the store's disk again"),
            }
        }
        is_short
    }

    /// Gives up the reserve if a transaction has failed for want of space; whether there was any.
    pub(super) fn uses_reserve(&mut self, fault: &Fault) -> bool {
        let used = matches!(fault, Fault::Unwritten(e) if is_full(e)) && self.reserve.give_up();
        if used {
            tracing::warn!("no space is left on the store's disk: the reserve for deletes is used");
        }
        used
    }

    /// Bytes of pages that are there and not used.
    fn free_in_file(&self) -> u64 {
        let number =
            |pragma| self.conn.pragma_query_value(None, pragma, |row| row.get::<_, i64>(0));
        let pages = number("freelist_count").unwrap_or(0);
        (pages * number("page_size").unwrap_or(0)).unsigned_abs()
    }

    /// Refuses what would grow, and returns the rest.
    pub(super) fn refuse_growth(&mut self, writes: Vec<Write>) -> Vec<Write> {
        let mut rest = Vec::with_capacity(writes.len());
        for write in writes {
            match self.grows(&write.txn) {
                Ok(false) => rest.push(write),
                _ => {
                    let refused = Error::Unavailable { what: NO_ROOM.into(), source: None };
                    // Who no longer waits has dropped the receiver.
                    drop(write.reply.send(Err(refused)));
                }
            }
        }
        rest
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
