//! The body of a cached document. Large bodies are stored gzipped, which makes them about 30 times
//! smaller and is the encoding that most clients request.

use bytes::Bytes;
use http::{HeaderMap, Response};

use crate::body::Body;
use crate::{gzip, response};

#[derive(Clone)]
pub enum CachedBody {
    Plain(Bytes),
    Gzip(Bytes),
}

impl CachedBody {
    /// Compresses the document if it is large, which can be slow.
    pub fn new(plain: Vec<u8>) -> Self {
        if plain.len() < gzip::BYTES_MIN {
            return Self::Plain(plain.into());
        }
        match gzip::compress(&plain) {
            Ok(compressed) => Self::Gzip(compressed.into()),
            Err(_) => Self::Plain(plain.into()),
        }
    }

    /// Returns the size in memory.
    pub fn len(&self) -> usize {
        match self {
            Self::Plain(bytes) | Self::Gzip(bytes) => bytes.len(),
        }
    }

    /// Builds a response, decompressing the body if the client does not accept gzip.
    pub fn to_response(&self, request: &HeaderMap, media: &'static str) -> Response<Body> {
        match self {
            Self::Plain(bytes) => response::from_bytes(200, media, bytes.clone()),
            Self::Gzip(compressed) if response::accepts_gzip(request) => {
                let mut response = response::from_bytes(200, media, compressed.clone());
                response::set_gzip_headers(response.headers_mut());
                response
            }
            Self::Gzip(compressed) => {
                response::from_body(200, media, gzip::decompress_stream(compressed.clone()))
            }
        }
    }
}
