//! The test fixture: a front with echo servers as its slots.

use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fp_front::control::{Client, FrontStatus, SlotSpec};
use fp_front::{Front, FrontHandle, FrontOptions, ServerKind, SlotName, limits};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// A generous timeout that only expires if a test hangs.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// A server that sends a one-byte tag as a greeting and then echoes its input.
pub struct Echo {
    pub address: SocketAddr,
    task: JoinHandle<()>,
}

impl Echo {
    pub async fn start(tag: u8) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("an address");
        let task = tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.expect("accept");
                tokio::spawn(echo(stream, tag));
            }
        });
        Self { address, task }
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn echo(mut stream: TcpStream, tag: u8) -> io::Result<()> {
    stream.write_all(&[tag]).await?;
    let (mut read, mut write) = stream.split();
    tokio::io::copy(&mut read, &mut write).await?;
    write.shutdown().await
}

pub struct Fixture {
    pub dir: TempDir,
    pub running: FrontHandle,
    pub control: Client,
}

impl Fixture {
    pub async fn start() -> Self {
        Self::with_connections(1000).await
    }

    pub async fn with_connections(connections: u32) -> Self {
        Self::with(|options| FrontOptions { connections, ..options }).await
    }

    pub async fn with_failover() -> Self {
        Self::with(|options| FrontOptions { fail_over: true, ..options }).await
    }

    async fn with(change: impl FnOnce(FrontOptions) -> FrontOptions) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let options = change(options(dir.path()));
        let running = Front::start(options).await.expect("start");
        let control = Client::new(dir.path());
        Self { dir, running, control }
    }

    /// Starts a front with the slots `a` and `b`, and makes `a` live.
    pub async fn with_echoes() -> (Self, Echo, Echo) {
        let fixture = Self::start().await;
        let (a, b) = (Echo::start(b'a').await, Echo::start(b'b').await);
        fixture.set("a", a.address).await;
        fixture.set("b", b.address).await;
        fixture.flip("a").await;
        (fixture, a, b)
    }

    pub async fn set(&self, slot: &str, address: SocketAddr) -> FrontStatus {
        self.control.set(slot_spec(slot, address)).await.expect("set")
    }

    pub async fn flip(&self, slot: &str) -> FrontStatus {
        self.control.flip(&name(slot)).await.expect("flip")
    }

    pub async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.running.address()).await.expect("connect")
    }

    /// Connects through the front. Returns the stream and the tag of the slot it reached.
    pub async fn connect_and_read_tag(&self) -> (TcpStream, u8) {
        connect_and_read_tag(self.running.address()).await.expect("a greeting")
    }
}

/// A front in a separate process, which is killed on drop.
pub struct Process {
    pub child: Child,
    pub address: SocketAddr,
}

impl Process {
    pub fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the example is built");
        let mut line = String::new();
        let out = child.stdout.take().expect("a pipe");
        BufReader::new(out).read_line(&mut line).expect("the front prints its address");
        Self { child, address: line.trim().parse().expect("an address") }
    }

    pub fn kill(&mut self) {
        self.child.kill().expect("kill");
        self.child.wait().expect("wait");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of the `front` example, which `cargo test` builds along with the tests.
pub fn front_binary() -> PathBuf {
    let test_binary = std::env::current_exe().expect("a path");
    test_binary.ancestors().nth(2).expect("the target directory").join("examples/front")
}

pub fn front_command(dir: &Path, listen: SocketAddr) -> Command {
    let mut command = Command::new(front_binary());
    command.arg(dir).arg(listen.to_string());
    command
}

pub fn options(dir: &Path) -> FrontOptions {
    FrontOptions {
        listen: SocketAddr::from(([127, 0, 0, 1], 0)),
        dir: dir.to_owned(),
        connections: limits::CONNECTIONS_DEFAULT,
        drain: TIMEOUT,
        take: false,
        fail_over: false,
        inherited: None,
        notify: None,
    }
}

pub fn name(slot: &str) -> SlotName {
    slot.parse().expect("a valid slot name")
}

pub fn slot_spec(slot: &str, address: SocketAddr) -> SlotSpec {
    SlotSpec {
        slot: name(slot),
        address,
        kind: ServerKind::Ferroplane,
        binary: "/usr/bin/ferroplane".into(),
        store: "memory://".into(),
        invocation_id: None,
    }
}

pub async fn connect_and_read_tag(address: SocketAddr) -> io::Result<(TcpStream, u8)> {
    let mut stream = TcpStream::connect(address).await?;
    let mut tag = [0];
    stream.read_exact(&mut tag).await?;
    Ok((stream, tag[0]))
}

/// Sends `n_bytes` and checks that they are echoed back unchanged.
pub async fn roundtrip(stream: &mut TcpStream, n_bytes: usize, seed: u8) -> io::Result<()> {
    let sent = pattern(n_bytes, seed);
    let mut got = vec![0; n_bytes];
    let (mut read, mut write) = stream.split();
    let both = async { tokio::try_join!(write.write_all(&sent), read.read_exact(&mut got)) };
    timeout(TIMEOUT, both).await??;
    match got == sent {
        true => Ok(()),
        false => Err(io::Error::other("the echoed bytes differ")),
    }
}

/// Returns pseudorandom bytes, so that lost, duplicated or reordered data is detected.
pub fn pattern(n_bytes: usize, seed: u8) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let mut bytes = Vec::with_capacity(n_bytes + 8);
    while bytes.len() < n_bytes {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        bytes.extend_from_slice(&state.to_be_bytes());
    }
    bytes.truncate(n_bytes);
    bytes
}

/// Polls until `condition` holds. Panics on timeout.
pub async fn eventually(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let waited = timeout(TIMEOUT, async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("{description}"));
}
