//! Follows the frames that an HTTP/2 client sends, for two things that h2 does not limit: frames
//! that are answered and carry nothing (SETTINGS, PING, ...), and the memory of unfinished heads.

use tokio::time::Instant;

use crate::frame::{CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, Header, Piece, Splitter};
use crate::limits;

/// The client sends more frames without content than it may.
#[derive(Debug, thiserror::Error)]
#[error("too many frames without content")]
pub(crate) struct Flood;

pub(crate) struct FrameLimits {
    splitter: Splitter,
    /// Of a head whose last frame has not come.
    head_bytes: usize,
    /// How many frames without content may come.
    credit: usize,
    since: Instant,
}

impl FrameLimits {
    pub(crate) fn new() -> Self {
        Self {
            splitter: Splitter::of_client(),
            head_bytes: 0,
            credit: limits::EMPTY_FRAMES_MAX,
            since: Instant::now(),
        }
    }

    /// Looks at bytes that were read.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) -> Result<(), Flood> {
        while let Some(piece) = self.splitter.next(&mut bytes) {
            if let Piece::Header(header) = piece {
                self.frame(header)?;
            }
        }
        Ok(())
    }

    /// Bytes were sent: a client acknowledges them.
    pub(crate) fn wrote(&mut self, bytes: usize) {
        self.refill(bytes / limits::BYTES_PER_EMPTY_FRAME);
    }

    /// How long the head is that has begun and is not complete.
    pub(crate) fn head_bytes(&self) -> usize {
        self.head_bytes
    }

    fn frame(&mut self, Header { len, kind, flags, .. }: Header) -> Result<(), Flood> {
        match kind {
            DATA if len > 0 || flags & END_STREAM != 0 => {}
            HEADERS | CONTINUATION if flags & END_HEADERS != 0 => self.head_bytes = 0,
            HEADERS | CONTINUATION => self.head_bytes += len,
            _ => return self.spend(),
        }
        Ok(())
    }

    fn spend(&mut self) -> Result<(), Flood> {
        if self.credit == 0 {
            let elapsed = self.since.elapsed();
            self.since += elapsed;
            self.refill((elapsed.as_secs_f64() * limits::EMPTY_FRAMES_PER_SEC as f64) as usize);
        }
        self.credit = self.credit.checked_sub(1).ok_or(Flood)?;
        Ok(())
    }

    fn refill(&mut self, frames: usize) {
        self.credit = (self.credit + frames).min(limits::EMPTY_FRAMES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::frame::{HEADER_BYTES, PREFACE_BYTES, encode};

    fn frame(kind: u8, flags: u8, payload: usize) -> Vec<u8> {
        encode(kind, flags, 1, &vec![0xff; payload])
    }

    #[test]
    fn heads_are_measured_until_they_end() {
        let sent = [
            vec![b'-'; PREFACE_BYTES],
            frame(DATA, 0, 300),
            frame(HEADERS, 0, 100),
            frame(CONTINUATION, 0, 20),
            frame(CONTINUATION, END_HEADERS, 7),
        ];
        for step in [1, 5, 4096] {
            let mut frames = FrameLimits::new();
            let mut seen = Vec::new();
            for bytes in &sent {
                bytes.chunks(step).for_each(|piece| frames.read(piece).expect("no flood"));
                seen.push(frames.head_bytes());
            }
            assert_eq!(seen, [0, 0, 100, 120, 0], "in pieces of {step}");
        }
    }

    /// How many pings are taken. The rest of the one that is not is read as well.
    fn pings(frames: &mut FrameLimits) -> usize {
        let ping = frame(6, 0, 8);
        let n = (0..).take_while(|_| frames.read(&ping).is_ok()).count();
        frames.read(&ping[HEADER_BYTES..]).expect("no new frame");
        n
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_pings_ends() {
        let mut frames = FrameLimits::new();
        frames.read(&[0; PREFACE_BYTES]).expect("the preface");
        assert_eq!(pings(&mut frames), limits::EMPTY_FRAMES_MAX);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(pings(&mut frames), limits::EMPTY_FRAMES_PER_SEC);
        frames.wrote(10 * limits::BYTES_PER_EMPTY_FRAME);
        assert_eq!(pings(&mut frames), 10);
        frames.read(&frame(DATA, END_STREAM, 0)).expect("the end of a body");
        frames.read(&frame(DATA, 0, 0)).expect_err("data without content");
    }
}
