//! Copying with and without pipes, against a reader that takes little at a time.

use std::time::Duration;

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

/// What nothing here takes on a machine that works.
const LONG: Duration = Duration::from_secs(20);

/// Both ends of a connection; the first has a small send buffer, so that writes are partial.
async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("an address");
    let (out, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    let out = out.expect("connect");
    rustix::net::sockopt::set_socket_send_buffer_size(&out, 8 << 10).expect("a buffer size");
    (out, accepted.expect("accept").0)
}

/// Sends from both sides at once what is longer than all buffers, and reads it in small pieces.
async fn check(n_pipes: usize) {
    let ((mut left, mut a), (mut b, mut right)) = (pair().await, pair().await);
    let pipes = Pipes::new(n_pipes);
    let copying = async { both_ways(&mut a, &mut b, &pipes, std::future::pending::<()>()).await };
    let sent: Vec<u8> =
        (0..1_500_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let (mut left_read, mut left_write) = left.split();
    let (mut right_read, mut right_write) = right.split();
    let speak = async |write: &mut tokio::net::tcp::WriteHalf<'_>| {
        write.write_all(&sent).await.expect("write");
        write.shutdown().await.expect("shut down");
    };
    let hear = async |read: &mut tokio::net::tcp::ReadHalf<'_>| {
        let mut heard = Vec::new();
        let mut piece = [0; 5000];
        loop {
            match read.read(&mut piece).await.expect("read") {
                0 => break,
                n => heard.extend_from_slice(&piece[..n]),
            }
        }
        assert!(heard == sent, "{n_pipes} pipes: {} of {} bytes", heard.len(), sent.len());
    };
    let all = async {
        tokio::join!(
            copying,
            speak(&mut left_write),
            speak(&mut right_write),
            hear(&mut left_read),
            hear(&mut right_read),
        )
    };
    assert_eq!(timeout(LONG, all).await.expect("no wait").0, End::Closed);
}

#[tokio::test]
async fn no_byte_is_lost_with_pipes_without_and_with_one_for_two() {
    for n_pipes in [0, 1, 2] {
        check(n_pipes).await;
    }
}
