//! The benchmark targets: a front, HAProxy, or a direct connection.

use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use fp_front::ServerKind;
use fp_front::control::{Client, SlotSpec};
use tempfile::TempDir;

use crate::proc;

/// The number of attempts to connect to HAProxy, 10 ms apart.
const TRIES: usize = 500;

pub struct Direct {
    pub server: SocketAddr,
}

/// A proxy process between the clients and the server. It is killed on drop.
pub struct Proxy {
    pub name: &'static str,
    pub address: SocketAddr,
    child: Child,
    _dir: TempDir,
}

impl Proxy {
    /// Starts the `front` example with one slot.
    pub async fn front(server: SocketAddr) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let binary = std::env::current_exe()?.with_file_name("front");
        let mut child = Command::new(binary)
            .arg(dir.path())
            .arg("127.0.0.1:0")
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        let out = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        BufReader::new(out).read_line(&mut line)?;
        let address = line.trim().parse().map_err(io::Error::other)?;
        let control = Client::new(dir.path());
        let slot: fp_front::SlotName = "a".parse().map_err(io::Error::other)?;
        let spec = SlotSpec {
            slot: slot.clone(),
            address: server,
            kind: ServerKind::Ferroplane,
            binary: String::new(),
            store: String::new(),
            invocation_id: None,
        };
        control.set(spec).await.map_err(io::Error::other)?;
        control.flip(&slot).await.map_err(io::Error::other)?;
        Ok(Self { name: "front", address, child, _dir: dir })
    }

    /// Starts HAProxy in TCP mode with one thread per core.
    pub async fn haproxy(binary: &str, server: SocketAddr, splice: bool) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let threads = std::thread::available_parallelism()?;
        let option = if splice { "  option splice-auto\n" } else { "" };
        let config = format!(
            "global\n  maxconn 6000\n  nbthread {threads}\n\
             defaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n\
             {option}listen front\n  bind {address}\n  server a {server}\n"
        );
        let file = dir.path().join("haproxy.cfg");
        std::fs::write(&file, config)?;
        let child = Command::new(binary).arg("-db").arg("-f").arg(&file).spawn()?;
        let name = if splice { "haproxy splice" } else { "haproxy" };
        let proxy = Self { name, address, child, _dir: dir };
        for _ in 0..TRIES {
            if TcpStream::connect(address).is_ok() {
                return Ok(proxy);
            }
            sleep(Duration::from_millis(10));
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    pub fn cpu_secs(&self) -> io::Result<f64> {
        proc::cpu_secs(self.child.id())
    }

    pub fn rss_bytes(&self) -> io::Result<u64> {
        proc::rss_bytes(self.child.id())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
