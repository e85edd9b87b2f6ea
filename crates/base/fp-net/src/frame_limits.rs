//! Inspects the frames from an HTTP/2 client to enforce two limits that h2 lacks: the rate of
//! frames without content (SETTINGS, PING, ...) and the memory used by incomplete header blocks.

use tokio::time::Instant;

use crate::frame::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, FramePart, HEADERS, Header, Splitter,
};
use crate::limits;

/// The client has exceeded the rate limit for frames without content.
#[derive(Debug, thiserror::Error)]
#[error("too many frames without content")]
pub(crate) struct FloodError;

pub(crate) struct FrameLimits {
    splitter: Splitter,
    /// The size of the incomplete header block, if any.
    head_bytes: usize,
    /// The number of frames without content that the client may still send.
    credit: usize,
    last_refill: Instant,
}

impl FrameLimits {
    pub(crate) fn new() -> Self {
        Self {
            splitter: Splitter::for_client(),
            head_bytes: 0,
            credit: limits::EMPTY_FRAMES_MAX,
            last_refill: Instant::now(),
        }
    }

    /// Inspects bytes received from the client.
    pub(crate) fn on_read(&mut self, mut bytes: &[u8]) -> Result<(), FloodError> {
        while let Some(piece) = self.splitter.next(&mut bytes) {
            if let FramePart::Header(header) = piece {
                self.on_frame(header)?;
            }
        }
        Ok(())
    }

    /// Grants credit for bytes sent, because the client acknowledges them with WINDOW_UPDATE
    /// frames.
    pub(crate) fn on_write(&mut self, bytes: usize) {
        self.refill(bytes / limits::BYTES_PER_EMPTY_FRAME);
    }

    /// Returns the size of the incomplete header block, or 0 if there is none.
    pub(crate) fn head_bytes(&self) -> usize {
        self.head_bytes
    }

    fn on_frame(&mut self, Header { len, kind, flags, .. }: Header) -> Result<(), FloodError> {
        match kind {
            DATA if len > 0 || flags & END_STREAM != 0 => {}
            HEADERS | CONTINUATION if flags & END_HEADERS != 0 => self.head_bytes = 0,
            HEADERS | CONTINUATION => self.head_bytes += len,
            _ => return self.spend(),
        }
        Ok(())
    }

    fn spend(&mut self) -> Result<(), FloodError> {
        if self.credit == 0 {
            let elapsed = self.last_refill.elapsed();
            self.last_refill += elapsed;
            self.refill((elapsed.as_secs_f64() * limits::EMPTY_FRAMES_PER_SEC as f64) as usize);
        }
        self.credit = self.credit.checked_sub(1).ok_or(FloodError)?;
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
    fn tracks_size_of_incomplete_header_block() {
        let sent = [
            vec![b'-'; PREFACE_BYTES],
            frame(DATA, 0, 300),
            frame(HEADERS, 0, 100),
            frame(CONTINUATION, 0, 20),
            frame(CONTINUATION, END_HEADERS, 7),
        ];
        for step in [1, 5, 4096] {
            let mut frames = FrameLimits::new();
            let mut sizes = Vec::new();
            for bytes in &sent {
                bytes
                    .chunks(step)
                    .for_each(|piece| frames.on_read(piece).expect("within the rate limit"));
                sizes.push(frames.head_bytes());
            }
            assert_eq!(sizes, [0, 0, 100, 120, 0], "chunk size {step}");
        }
    }

    /// Sends pings until one is rejected and returns the number accepted. Also feeds in the payload
    /// of the rejected ping.
    fn count_accepted_pings(frames: &mut FrameLimits) -> usize {
        let ping = frame(6, 0, 8);
        let n = (0..).take_while(|_| frames.on_read(&ping).is_ok()).count();
        frames.on_read(&ping[HEADER_BYTES..]).expect("a payload costs no credit");
        n
    }

    #[tokio::test(start_paused = true)]
    async fn rejects_ping_flood() {
        let mut frames = FrameLimits::new();
        frames.on_read(&[0; PREFACE_BYTES]).expect("the preface costs no credit");
        assert_eq!(count_accepted_pings(&mut frames), limits::EMPTY_FRAMES_MAX);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(count_accepted_pings(&mut frames), limits::EMPTY_FRAMES_PER_SEC);
        frames.on_write(10 * limits::BYTES_PER_EMPTY_FRAME);
        assert_eq!(count_accepted_pings(&mut frames), 10);
        frames.on_read(&frame(DATA, END_STREAM, 0)).expect("END_STREAM costs no credit");
        frames.on_read(&frame(DATA, 0, 0)).expect_err("an empty DATA frame costs credit");
    }
}
