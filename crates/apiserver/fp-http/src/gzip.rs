//! Streaming gzip compression and decompression of responses.

use std::io::{self, Read, Write};

use bytes::Bytes;
use bytes::buf::{Buf, Reader};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use fp_object::status::Status;
use futures_util::stream::try_unfold;
use http_body_util::BodyExt;
use tokio::task::yield_now;

use crate::body::Body;

/// Smaller responses are not compressed (apiserver's `defaultGzipThresholdBytes`).
pub const BYTES_MIN: usize = 128 << 10;
/// apiserver's `defaultGzipContentEncodingLevel`.
const LEVEL: Compression = Compression::new(1);
/// The number of bytes processed between yields, which takes at most a millisecond. Compression
/// never waits for I/O, so it has to yield explicitly.
const STEP_BYTES: usize = 64 << 10;
/// Compressed output is sent once this many bytes have accumulated.
const FRAME_BYTES: usize = 16 << 10;

/// Compresses a whole document for caching.
pub fn compress(plain: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(plain.len() / 8), LEVEL);
    encoder.write_all(plain)?;
    encoder.finish()
}

/// Compresses a body as it is sent.
pub fn compress_stream(plain: Body) -> Body {
    let encoder = Some(GzEncoder::new(Vec::new(), LEVEL));
    let compressor = Compressor { body: plain, plain: Bytes::new(), encoder };
    Body::stream(try_unfold(compressor, |mut compressor| async move {
        Ok(compressor.next().await?.map(|compressed| (compressed, compressor)))
    }))
}

/// Decompresses a cached document as it is sent.
pub fn decompress_stream(compressed: Bytes) -> Body {
    let decoder = GzDecoder::new(compressed.reader());
    Body::stream(try_unfold(decoder, |mut decoder: GzDecoder<Reader<Bytes>>| async move {
        yield_now().await;
        let mut plain = Vec::with_capacity(STEP_BYTES);
        let step = (&mut decoder).take(STEP_BYTES as u64).read_to_end(&mut plain);
        Ok((step.map_err(Status::internal)? > 0).then(|| (plain.into(), decoder)))
    }))
}

struct Compressor {
    body: Body,
    /// Input that has been read from `body` but not compressed yet.
    plain: Bytes,
    /// `None` once the stream is finished.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl Compressor {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while let Some(encoder) = &mut self.encoder {
            if self.plain.is_empty() {
                self.plain = match self.body.frame().await {
                    Some(frame) => frame?.into_data().unwrap_or_default(),
                    None => return self.finish().map_err(Status::internal),
                };
            }
            let step = self.plain.split_to(self.plain.len().min(STEP_BYTES));
            encoder.write_all(&step).map_err(Status::internal)?;
            if encoder.get_ref().len() >= FRAME_BYTES {
                return Ok(Some(std::mem::take(encoder.get_mut()).into()));
            }
            yield_now().await;
        }
        Ok(None)
    }

    fn finish(&mut self) -> io::Result<Option<Bytes>> {
        self.encoder.take().map(|encoder| encoder.finish().map(Bytes::from)).transpose()
    }
}
