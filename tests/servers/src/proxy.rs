//! A TCP proxy for PostgreSQL that can cut a connection during a commit. The history tests use it
//! too.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Forwards bytes. Setting a flag cuts the next connection that commits, either before the server
/// receives the COMMIT or after it has responded.
pub struct Proxy {
    pub port: u16,
    pub cut_before: Arc<AtomicBool>,
    pub cut_after: Arc<AtomicBool>,
}

impl Proxy {
    pub async fn start(server_port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let port = listener.local_addr().expect("the local address").port();
        let (cut_before, cut_after) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (before, after) = (cut_before.clone(), cut_after.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, server_port, before.clone(), after.clone()));
            }
        });
        Self { port, cut_before, cut_after }
    }
}

async fn forward(
    mut client: TcpStream,
    server_port: u16,
    before: Arc<AtomicBool>,
    after: Arc<AtomicBool>,
) {
    // If the server is down, drop the client's connection.
    let Ok(mut server) = TcpStream::connect(("127.0.0.1", server_port)).await else { return };
    let (mut up, mut down) = (vec![0; 64 << 10], vec![0; 64 << 10]);
    loop {
        tokio::select! {
            n = client.read(&mut up) => {
                let Ok(n @ 1..) = n else { return };
                let commits = up[..n].windows(7).any(|bytes| bytes == b"COMMIT\0");
                if commits && before.swap(false, Ordering::Relaxed) {
                    return;
                }
                if server.write_all(&up[..n]).await.is_err() {
                    return;
                }
                if commits && after.swap(false, Ordering::Relaxed) {
                    return discard_commit_response(&mut server).await;
                }
            }
            n = server.read(&mut down) => {
                let Ok(n @ 1..) = n else { return };
                if client.write_all(&down[..n]).await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Reads and discards the server's response to COMMIT, which may report a rollback.
async fn discard_commit_response(server: &mut TcpStream) {
    let (mut received, mut down) = (Vec::new(), vec![0; 64 << 10]);
    let is_complete = |received: &[u8]| {
        received.windows(7).any(|bytes| bytes == b"COMMIT\0")
            || received.windows(9).any(|bytes| bytes == b"ROLLBACK\0")
    };
    while !is_complete(&received) {
        let Ok(n @ 1..) = server.read(&mut down).await else { return };
        received.extend_from_slice(&down[..n]);
    }
}
