//! A minimal HTTP/2 client that sends any header verbatim. It returns response bodies only, because
//! it does not decode HPACK.

use crate::raw::RawConnection;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// The total size of the responses that one connection can receive.
const WINDOW_BYTES: u32 = 1 << 30;

pub type Headers = Vec<(String, String)>;

pub struct Connection {
    raw: RawConnection,
    next_stream: u32,
}

pub struct Post<'a> {
    pub path: &'a str,
    pub headers: Headers,
    pub body: &'a str,
    pub trailers: Headers,
}

impl Connection {
    /// Starts HTTP/2 on a connection that has negotiated `h2`.
    pub fn new(mut raw: RawConnection) -> Self {
        raw.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        raw.write(&frame(SETTINGS, 0, 0, b""));
        raw.write(&frame(WINDOW_UPDATE, 0, 0, &WINDOW_BYTES.to_be_bytes()));
        Self { raw, next_stream: 1 }
    }

    /// Opens a stream for each request, then sends the bodies in reverse order, so that all requests
    /// overlap. Returns `None` if the server resets a stream or closes the connection.
    pub fn send(&mut self, posts: &[Post<'_>]) -> Option<Vec<String>> {
        let first = self.next_stream;
        self.next_stream += 2 * posts.len() as u32;
        let streams = posts.iter().enumerate().map(|(i, post)| (first + 2 * i as u32, post));
        let heads = streams.clone().flat_map(|(stream, post)| post.head(stream));
        let tails = streams.rev().flat_map(|(stream, post)| post.tail(stream));
        self.raw.write(&heads.chain(tails).collect::<Vec<_>>());

        let mut bodies = vec![String::new(); posts.len()];
        let mut n_open = posts.len();
        while n_open > 0 {
            let [a, b, c, kind, flags, id @ ..]: [u8; 9] =
                self.raw.read_exact(9)?.try_into().ok()?;
            let payload = self.raw.read_exact(u32::from_be_bytes([0, a, b, c]) as usize)?;
            let index = u32::from_be_bytes(id).checked_sub(first).map(|n| n as usize / 2);
            match (kind, index) {
                (GOAWAY, _) | (RST_STREAM, Some(_)) => return None,
                (SETTINGS, _) if flags & ACK == 0 => self.raw.write(&frame(SETTINGS, ACK, 0, b"")),
                (DATA | HEADERS, Some(index)) => {
                    if kind == DATA {
                        bodies[index].push_str(&String::from_utf8_lossy(&payload));
                    }
                    n_open -= usize::from(flags & END_STREAM != 0);
                }
                _ => {}
            }
        }
        Some(bodies)
    }
}

impl Post<'_> {
    fn head(&self, stream: u32) -> Vec<u8> {
        let pseudo =
            [(":method", "POST"), (":scheme", "https"), (":authority", "a"), (":path", self.path)];
        let pseudo = pseudo.map(|(name, value)| (name.to_owned(), value.to_owned()));
        frame(HEADERS, END_HEADERS, stream, &[encode(&pseudo), encode(&self.headers)].concat())
    }

    fn tail(&self, stream: u32) -> Vec<u8> {
        if self.trailers.is_empty() {
            return frame(DATA, END_STREAM, stream, self.body.as_bytes());
        }
        let trailers = frame(HEADERS, END_HEADERS | END_STREAM, stream, &encode(&self.trailers));
        [frame(DATA, 0, stream, self.body.as_bytes()), trailers].concat()
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes headers as HPACK literals, without indexing or Huffman coding (RFC 7541, 5.1 and 6.2.2).
fn encode(headers: &[(String, String)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in headers {
        block.push(0);
        for text in [name, value] {
            block.push(text.len().min(127) as u8);
            if let Some(mut rest) = text.len().checked_sub(127) {
                while rest >= 128 {
                    block.push(rest as u8 | 128);
                    rest >>= 7;
                }
                block.push(rest as u8);
            }
            block.extend(text.bytes());
        }
    }
    block
}
