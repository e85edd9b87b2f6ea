//! Shares the head revision between processes through a file. Reading it takes less than a
//! microsecond, while querying SQLite takes several.
//!
//! The file contains three little-endian 64-bit numbers: the revision, the number of processes that
//! have ever joined, and a checksum that detects torn reads. It is never synced, because the next
//! process to open the database after a crash rewrites it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use fp_base::Revision;

use crate::peers::dir::PeersDir;
use crate::peers::write_lock::WriteGuard;

const BYTES: usize = 24;
const CHECKSUM_SEED: u64 = 0x6670_2d68_6561_6421;
/// The maximum number of attempts when reads are torn. A concurrent write only takes nanoseconds.
const READS_MAX: usize = 10_000;

pub(crate) struct HeadFile {
    file: File,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeadRecord {
    pub(crate) head: Revision,
    pub(crate) n_joins: u64,
}

impl HeadFile {
    pub(crate) fn open(dir: &PeersDir) -> io::Result<Self> {
        Ok(Self { file: dir.file("head")? })
    }

    /// Reads the file. Returns zeros if it is still empty.
    pub(crate) fn read(&self) -> io::Result<HeadRecord> {
        for _ in 0..READS_MAX {
            let mut bytes = [0; BYTES];
            let n = self.file.read_at(&mut bytes, 0)?;
            if n == 0 {
                return Ok(HeadRecord { head: Revision::ZERO, n_joins: 0 });
            }
            if let Some(record) = decode(bytes) {
                return Ok(record);
            }
            std::hint::spin_loop();
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the `head` file is corrupt"))
    }

    /// Records the revision of a new commit.
    pub(crate) fn advance(&self, guard: &WriteGuard, head: Revision) -> io::Result<()> {
        let record = self.read()?;
        self.write(guard, HeadRecord { head, ..record })
    }

    pub(crate) fn write(&self, _guard: &WriteGuard, record: HeadRecord) -> io::Result<()> {
        self.file.write_all_at(&encode(record), 0)
    }
}

fn encode(record: HeadRecord) -> [u8; BYTES] {
    let (head, n_joins) = (record.head.0.cast_unsigned(), record.n_joins);
    let mut bytes = [0; BYTES];
    for (chunk, number) in bytes.chunks_mut(8).zip([head, n_joins, checksum(head, n_joins)]) {
        chunk.copy_from_slice(&number.to_le_bytes());
    }
    bytes
}

fn decode(bytes: [u8; BYTES]) -> Option<HeadRecord> {
    let mut numbers = [0; BYTES / 8];
    for (number, chunk) in numbers.iter_mut().zip(bytes.chunks(8)) {
        *number = u64::from_le_bytes(chunk.try_into().expect("chunks have 8 bytes"));
    }
    let [head, n_joins, found] = numbers;
    (found == checksum(head, n_joins))
        .then_some(HeadRecord { head: Revision(head.cast_signed()), n_joins })
}

fn checksum(head: u64, n_joins: u64) -> u64 {
    head.rotate_left(17) ^ n_joins.rotate_left(41) ^ CHECKSUM_SEED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_torn_reads() {
        let record = |head, n_joins| HeadRecord { head: Revision(head), n_joins };
        let (one, two) = (encode(record(41, 3)), encode(record(42, 3)));
        assert_eq!(decode(one), Some(record(41, 3)));
        assert_eq!(decode(encode(record(0, 0))), Some(record(0, 0)));
        assert_eq!(decode([0; BYTES]), None);
        for at in [8, 16] {
            let mut mixed = one;
            mixed[..at].copy_from_slice(&two[..at]);
            assert_eq!(decode(mixed), None, "{at}");
        }
    }
}
