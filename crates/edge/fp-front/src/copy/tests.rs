//! Tests for copying to a slow reader, with and without pipes.

use std::time::Duration;

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

/// A generous timeout that only expires if a test hangs.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns both ends of a connection. The first has a small send buffer to force partial writes.
async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("an address");
    let (out, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    let out = out.expect("connect");
    rustix::net::sockopt::set_socket_send_buffer_size(&out, 8 << 10).expect("a buffer size");
    (out, accepted.expect("accept").0)
}

/// Sends more data than the buffers can hold in both directions concurrently, and reads it in small
/// chunks.
async fn check(n_pipes: usize) {
    let ((mut left, mut a), (mut b, mut right)) = (pair().await, pair().await);
    let pipes = PipePool::new(n_pipes);
    let copying =
        async { copy_bidirectional(&mut a, &mut b, &pipes, std::future::pending::<()>()).await };
    let sent: Vec<u8> =
        (0..1_500_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let (mut left_read, mut left_write) = left.split();
    let (mut right_read, mut right_write) = right.split();
    let send = async |write: &mut tokio::net::tcp::WriteHalf<'_>| {
        write.write_all(&sent).await.expect("write");
        write.shutdown().await.expect("shut down");
    };
    let receive = async |read: &mut tokio::net::tcp::ReadHalf<'_>| {
        let mut received = Vec::new();
        let mut chunk = [0; 5000];
        loop {
            match read.read(&mut chunk).await.expect("read") {
                0 => break,
                n => received.extend_from_slice(&chunk[..n]),
            }
        }
        assert!(received == sent, "{n_pipes} pipes: {} of {} bytes", received.len(), sent.len());
    };
    let all = async {
        tokio::join!(
            copying,
            send(&mut left_write),
            send(&mut right_write),
            receive(&mut left_read),
            receive(&mut right_read),
        )
    };
    assert_eq!(timeout(TIMEOUT, all).await.expect("no timeout").0, CopyOutcome::Closed);
}

#[tokio::test]
async fn copies_all_bytes_with_any_number_of_pipes() {
    for n_pipes in [0, 1, 2] {
        check(n_pipes).await;
    }
}
