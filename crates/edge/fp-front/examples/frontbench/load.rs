//! The backend server and the clients that generate the load.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The size of each read and write in a bulk transfer.
const BLOCK_BYTES: usize = 256 << 10;
/// The size of a small request and of its response.
const SMALL_REQUEST_BYTES: usize = 512;
/// How long to keep sending small requests.
const SMALL_REQUESTS_DURATION: Duration = Duration::from_secs(2);
/// The number of idle connections to open concurrently.
const CONNECT_CONCURRENCY: usize = 64;

/// The direction of a bulk transfer.
#[derive(Clone, Copy)]
pub enum Direction {
    Down,
    Up,
}

/// Starts the backend server. Each connection begins with a one-byte command and an eight-byte
/// length.
pub async fn serve() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handle_connection(stream));
        }
    });
    Ok(address)
}

async fn handle_connection(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let command = stream.read_u8().await?;
    let n_bytes = stream.read_u64().await? as usize;
    match command {
        b'd' => send(&mut stream, n_bytes).await,
        b'u' => {
            receive(&mut stream, n_bytes).await?;
            stream.write_u8(1).await
        }
        _ => {
            let mut bytes = [0; SMALL_REQUEST_BYTES];
            loop {
                stream.read_exact(&mut bytes).await?;
                stream.write_all(&bytes).await?;
            }
        }
    }
}

async fn send(stream: &mut TcpStream, n_bytes: usize) -> io::Result<()> {
    let block = vec![7; BLOCK_BYTES];
    let mut remaining = n_bytes;
    while remaining > 0 {
        let n = remaining.min(BLOCK_BYTES);
        stream.write_all(&block[..n]).await?;
        remaining -= n;
    }
    Ok(())
}

async fn receive(stream: &mut TcpStream, n_bytes: usize) -> io::Result<()> {
    let mut block = vec![0; BLOCK_BYTES];
    let mut remaining = n_bytes;
    while remaining > 0 {
        match stream.read(&mut block).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => remaining -= n.min(remaining),
        }
    }
    Ok(())
}

async fn send_command(address: SocketAddr, command: u8, n_bytes: usize) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut head = [command; 9];
    head[1..].copy_from_slice(&(n_bytes as u64).to_be_bytes());
    stream.write_all(&head).await?;
    Ok(stream)
}

/// Transfers `n_bytes` over each of `n` connections. Returns the total throughput in MB/s.
pub async fn measure_bulk(
    address: SocketAddr,
    direction: Direction,
    n: usize,
    n_bytes: usize,
) -> io::Result<f64> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for _ in 0..n {
        tasks.spawn(async move {
            match direction {
                Direction::Down => {
                    receive(&mut send_command(address, b'd', n_bytes).await?, n_bytes).await
                }
                Direction::Up => {
                    let mut stream = send_command(address, b'u', n_bytes).await?;
                    send(&mut stream, n_bytes).await?;
                    stream.read_u8().await.map(drop)
                }
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok((n * n_bytes) as f64 / 1e6 / start.elapsed().as_secs_f64())
}

/// Sends small requests back to back on each of `n` connections. Returns the total count and the
/// rate per second.
pub async fn measure_requests(address: SocketAddr, n: usize) -> io::Result<(usize, f64)> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for _ in 0..n {
        tasks.spawn(async move {
            let mut stream = send_command(address, b's', 0).await?;
            let mut bytes = [0; SMALL_REQUEST_BYTES];
            let mut n_done = 0;
            while start.elapsed() < SMALL_REQUESTS_DURATION {
                stream.write_all(&bytes).await?;
                stream.read_exact(&mut bytes).await?;
                n_done += 1;
            }
            io::Result::Ok(n_done)
        });
    }
    let mut n_done = 0;
    while let Some(done) = tasks.join_next().await {
        n_done += done??;
    }
    Ok((n_done, n_done as f64 / start.elapsed().as_secs_f64()))
}

/// Opens `n` connections, sends one request on each and returns them.
pub async fn open_idle(address: SocketAddr, n: usize) -> io::Result<Vec<TcpStream>> {
    let mut held = Vec::with_capacity(n);
    while held.len() < n {
        let mut tasks = JoinSet::new();
        for _ in 0..CONNECT_CONCURRENCY.min(n - held.len()) {
            tasks.spawn(async move {
                let mut stream = send_command(address, b's', 0).await?;
                let mut bytes = [0; SMALL_REQUEST_BYTES];
                stream.write_all(&bytes).await?;
                stream.read_exact(&mut bytes).await?;
                io::Result::Ok(stream)
            });
        }
        while let Some(opened) = tasks.join_next().await {
            held.push(opened??);
        }
    }
    Ok(held)
}
