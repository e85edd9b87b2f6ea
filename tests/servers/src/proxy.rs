//! A proxy before PostgreSQL that cuts a connection at its commit. The tests of histories share it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Passes bytes on. Armed, it cuts the connection that commits: before the server hears of it, or
/// after the server has answered.
pub struct Proxy {
    pub port: u16,
    pub cut_before: Arc<AtomicBool>,
    pub cut_after: Arc<AtomicBool>,
}

impl Proxy {
    pub async fn start(to: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let port = listener.local_addr().expect("its address").port();
        let (cut_before, cut_after) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (before, after) = (cut_before.clone(), cut_after.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(pass(client, to, before.clone(), after.clone()));
            }
        });
        Self { port, cut_before, cut_after }
    }
}

async fn pass(mut client: TcpStream, to: u16, before: Arc<AtomicBool>, after: Arc<AtomicBool>) {
    // A server that is down takes no connection, and so does this.
    let Ok(mut server) = TcpStream::connect(("127.0.0.1", to)).await else { return };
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
                    return swallow(&mut server).await;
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

/// Reads the answer to COMMIT, whether it has committed or rolled back.
async fn swallow(server: &mut TcpStream) {
    let (mut heard, mut down) = (Vec::new(), vec![0; 64 << 10]);
    let is_over = |heard: &[u8]| {
        heard.windows(7).any(|bytes| bytes == b"COMMIT\0")
            || heard.windows(9).any(|bytes| bytes == b"ROLLBACK\0")
    };
    while !is_over(&heard) {
        let Ok(n @ 1..) = server.read(&mut down).await else { return };
        heard.extend_from_slice(&down[..n]);
    }
}
