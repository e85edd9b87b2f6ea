//! Reads and verifies backups.

use std::io::{ErrorKind, Read};

use fp_store::{Key, Row, check_key};
use sha2::{Digest, Sha256};

use crate::format::{
    BLOCK_BYTES_MAX, CHECKSUM_BYTES, DIGEST_BYTES, FIRST_LINE_MAX, FRAME_BYTES, HEADER, MAGIC,
    RECORDS, TRAILER, checksum, decode_header, decode_records,
};
use crate::{BlockPosition, Error, Header, VERSION};

/// Reads a backup block by block, verifying each block before returning its rows.
pub struct BackupReader<R> {
    input: R,
    header: Header,
    state: State,
}

/// The reader's progress through the file.
struct State {
    offset: u64,
    n_blocks: u64,
    n_keys: u64,
    last_key: Option<Key>,
    hash: Sha256,
    ended: bool,
}

struct Block {
    position: BlockPosition,
    kind: u8,
    payload: Vec<u8>,
    checksum_matches: bool,
    /// The digest of all bytes before this block.
    digest: [u8; DIGEST_BYTES],
}

impl Block {
    fn error(&self, reason: impl Into<String>) -> Error {
        Error::Damaged { position: self.position, reason: reason.into() }
    }

    fn verify_checksum(&self) -> Result<(), Error> {
        if self.checksum_matches { Ok(()) } else { Err(self.error("the checksum does not match")) }
    }
}

impl<R: Read> BackupReader<R> {
    /// Reads the first line and the header.
    pub fn open(mut input: R) -> Result<Self, Error> {
        let hash = Sha256::new();
        let mut state =
            State { offset: 0, n_blocks: 0, n_keys: 0, last_key: None, hash, ended: false };
        state.read_first_line(&mut input)?;
        let block = state.read_block(&mut input)?;
        block.verify_checksum()?;
        if block.kind != HEADER {
            return Err(block.error("expected a header block"));
        }
        let header = decode_header(&block.payload);
        let header = header.ok_or_else(|| block.error("malformed header"))?;
        Ok(Self { input, header, state })
    }

    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the rows of the next block, or `None` once the trailer has been read and verified.
    pub fn next_rows(&mut self) -> Result<Option<Vec<Row>>, Error> {
        if self.state.ended {
            return Ok(None);
        }
        let block = self.state.read_block(&mut self.input)?;
        block.verify_checksum()?;
        self.decode_block(&block)
    }

    fn decode_block(&mut self, block: &Block) -> Result<Option<Vec<Row>>, Error> {
        match block.kind {
            RECORDS => {
                let rows = decode_records(&block.payload);
                let rows = rows.ok_or_else(|| block.error("malformed records"))?;
                self.state.n_keys += rows.len() as u64;
                self.check_rows(&rows).map_err(|reason| block.error(reason))?;
                Ok(Some(rows))
            }
            TRAILER => {
                self.check_trailer(block)?;
                self.state.ended = true;
                Ok(None)
            }
            _ => Err(block.error("unexpected block kind")),
        }
    }

    fn check_rows(&mut self, rows: &[Row]) -> Result<(), String> {
        for row in rows {
            check_key(&row.key).map_err(|_| format!("{:?} is not a valid key", row.key))?;
            if self.state.last_key.as_ref().is_some_and(|last_key| *last_key >= row.key) {
                return Err(format!("{} is out of order", row.key));
            }
            self.state.last_key = Some(row.key.clone());
            if !row.key.starts_with(&self.header.prefix) {
                return Err(format!("{} does not begin with the prefix", row.key));
            }
            let (created, revision) = (row.created.0, row.revision.0);
            if created < 1 || created > revision || revision > self.header.revision.0 {
                let upto = self.header.revision;
                let reason = "has impossible revisions";
                return Err(format!(
                    "{} {reason} {created}..{revision}, backup at {upto}",
                    row.key
                ));
            }
        }
        Ok(())
    }

    fn check_trailer(&mut self, block: &Block) -> Result<(), Error> {
        let number = |offset: usize| {
            let bytes = block.payload.get(offset..offset + 8).and_then(|b| b.try_into().ok());
            bytes.map(u64::from_le_bytes)
        };
        let (Some(n_keys), Some(n_blocks), Some(digest)) =
            (number(0), number(8), block.payload.get(16..16 + DIGEST_BYTES))
        else {
            return Err(block.error("malformed trailer"));
        };
        if digest != block.digest || n_blocks != block.position.block {
            return Err(block.error("the SHA-256 of the file does not match"));
        }
        let (read, declared) = (self.state.n_keys, self.header.n_keys);
        if n_keys != read || declared != read || block.payload.len() != 16 + DIGEST_BYTES {
            let reason = format!(
                "found {read} keys, but the header declares {declared} and the trailer {n_keys}"
            );
            return Err(block.error(reason));
        }
        match self.input.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(block.error("unexpected data after the trailer")),
        }
    }
}

impl State {
    fn read_first_line(&mut self, input: &mut impl Read) -> Result<(), Error> {
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') {
            let mut byte = [0];
            if line.len() == FIRST_LINE_MAX || input.read(&mut byte)? == 0 {
                return Err(Error::NotABackup);
            }
            line.push(byte[0]);
        }
        let version = std::str::from_utf8(&line).ok().and_then(|line| line.strip_prefix(MAGIC));
        let digits = version.and_then(|version| version.strip_suffix('\n'));
        let digits =
            digits.filter(|d| d.bytes().all(|b| b.is_ascii_digit()) && !d.starts_with('0'));
        match digits.and_then(|version| version.parse().ok()) {
            Some(VERSION) => {}
            Some(newer) => return Err(Error::UnsupportedVersion(newer)),
            None => return Err(Error::NotABackup),
        }
        self.hash.update(&line);
        self.offset = line.len() as u64;
        Ok(())
    }

    fn read_block(&mut self, input: &mut impl Read) -> Result<Block, Error> {
        let position = BlockPosition { block: self.n_blocks, offset: self.offset };
        let digest = self.hash.clone().finalize();
        let digest = std::array::from_fn(|i| digest[i]);
        let mut frame = [0; FRAME_BYTES];
        self.fill(input, &mut frame)?;
        let [kind, length @ ..] = frame;
        let length = u32::from_le_bytes(length) as usize;
        if !matches!(kind, HEADER | RECORDS | TRAILER) || length > BLOCK_BYTES_MAX {
            let reason = "invalid block kind or length: the file is damaged".into();
            return Err(Error::Damaged { position, reason });
        }
        let mut payload = vec![0; length];
        self.fill(input, &mut payload)?;
        let mut stored_checksum = [0; CHECKSUM_BYTES];
        self.fill(input, &mut stored_checksum)?;
        let checksum_matches = stored_checksum == checksum(position.block, kind, &payload);
        self.n_blocks += 1;
        Ok(Block { position, kind, payload, checksum_matches, digest })
    }

    fn fill(&mut self, input: &mut impl Read, bytes: &mut [u8]) -> Result<(), Error> {
        input.read_exact(bytes).map_err(|e| match e.kind() {
            ErrorKind::UnexpectedEof => Error::Truncated { at: self.offset },
            _ => Error::Io(e),
        })?;
        self.offset += bytes.len() as u64;
        self.hash.update(bytes);
        Ok(())
    }
}

/// The result of [`check`].
pub struct CheckReport {
    pub header: Option<Header>,
    pub n_keys: u64,
    pub n_bytes: u64,
    pub errors: Vec<Error>,
}

/// The maximum number of errors to report. Listing more would not help.
const ERRORS_MAX: usize = 1000;

/// Verifies a whole backup and reports all errors in it, continuing past damaged blocks where
/// possible. Returns `Err` only for I/O errors.
pub fn check(
    input: impl Read,
    progress: &mut dyn FnMut(u64),
) -> Result<CheckReport, std::io::Error> {
    let mut report = CheckReport { header: None, n_keys: 0, n_bytes: 0, errors: Vec::new() };
    let mut reader = match BackupReader::open(input) {
        Ok(reader) => reader,
        Err(Error::Io(e)) => return Err(e),
        Err(error) => {
            report.errors.push(error);
            return Ok(report);
        }
    };
    report.header = Some(reader.header.clone());
    while !reader.state.ended && report.errors.len() < ERRORS_MAX {
        let block = match reader.state.read_block(&mut reader.input) {
            Ok(block) => block,
            Err(Error::Io(e)) => return Err(e),
            Err(error) => {
                report.errors.push(error);
                break;
            }
        };
        match block.verify_checksum().and_then(|()| reader.decode_block(&block)) {
            Ok(_) => {}
            Err(Error::Io(e)) => return Err(e),
            Err(error) => {
                report.errors.push(error);
                reader.state.ended = block.kind == TRAILER;
            }
        }
        progress(reader.state.n_keys);
    }
    report.n_keys = reader.state.n_keys;
    report.n_bytes = reader.state.offset;
    Ok(report)
}
