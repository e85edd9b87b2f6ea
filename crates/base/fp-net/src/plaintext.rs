//! Detects from its first bytes whether a plaintext connection uses HTTP/1 or HTTP/2.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::stream::Stream;

/// The HTTP/2 client connection preface (RFC 9113, section 3.4).
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Returns whether the peer speaks HTTP/2, along with a stream that replays the bytes read so far.
pub(crate) async fn sniff<S: AsyncRead + Unpin>(mut inner: S) -> io::Result<(bool, Stream<S>)> {
    let (mut prefix, mut prefix_len) = ([0; PREFACE.len()], 0);
    while prefix_len < PREFACE.len() && prefix[..prefix_len] == PREFACE[..prefix_len] {
        match inner.read(&mut prefix[prefix_len..]).await? {
            0 => break,
            n => prefix_len += n,
        }
    }
    Ok((prefix == *PREFACE, Stream::with_prefix(prefix[..prefix_len].to_vec(), inner)))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(sent: &[u8], h2: bool) {
        // Send one byte at a time, like a slow peer.
        let (mut peer, server) = tokio::io::duplex(1);
        let bytes = sent.to_vec();
        let sending = tokio::spawn(async move {
            tokio::io::AsyncWriteExt::write_all(&mut peer, &bytes).await.expect("send");
        });
        let (is_h2, mut stream) = sniff(server).await.expect("sniff");
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("read");
        sending.await.expect("sent");
        assert_eq!((is_h2, &*all), (h2, sent));
    }

    #[tokio::test]
    async fn detects_protocol_without_losing_bytes() {
        check(b"GET / HTTP/1.1\r\n\r\n", false).await;
        check(b"PRI", false).await;
        check(b"PRINT / HTTP/1.1\r\n\r\nand a long body that follows", false).await;
        check(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nframes", true).await;
        check(b"", false).await;
    }
}
