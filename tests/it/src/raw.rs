//! Sends raw bytes over TLS, including requests that an HTTP library would reject, and measures the
//! server's CPU and memory use.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned};

use crate::authority::ClientCertificate;
use crate::{Response, Server, TIMEOUT};

/// A TLS connection to the server.
pub struct RawConnection {
    stream: StreamOwned<ClientConnection, TcpStream>,
    /// Bytes that have been received but not yet consumed.
    unread: Vec<u8>,
}

impl Server {
    /// Opens a connection with the given ALPN protocol, `http/1.1` or `h2`.
    pub fn connect(&self, protocol: &str) -> RawConnection {
        self.connect_as(protocol, None)
    }

    /// Like [`Server::connect`], with an optional client certificate.
    pub fn connect_as(&self, protocol: &str, client: Option<&ClientCertificate>) -> RawConnection {
        crate::install_crypto();
        let builder = ClientConfig::builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate));
        let mut config = match client {
            Some(ClientCertificate { der, key }) => {
                builder.with_client_auth_cert(vec![der.clone()], key.clone_key()).expect("a key")
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        let address = self.url.trim_start_matches("https://");
        let tcp = TcpStream::connect(address).expect("connect to the server");
        tcp.set_read_timeout(Some(TIMEOUT)).expect("set a timeout");
        tcp.set_write_timeout(Some(TIMEOUT)).expect("set a timeout");
        tcp.set_nodelay(true).expect("set no delay");
        let name = ServerName::try_from("localhost").expect("a name");
        let tls = ClientConnection::new(Arc::new(config), name).expect("a client");
        RawConnection { stream: StreamOwned::new(tls, tcp), unread: Vec::new() }
    }

    /// Sends one request on a new connection. The request target is sent verbatim.
    pub fn send(
        &self,
        method: &str,
        target: &str,
        token: Option<&str>,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        let mut head = format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n");
        if let Some(token) = token {
            head.push_str(&format!("Authorization: Bearer {token}\r\n"));
        }
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str(&format!("Connection: close\r\nContent-Length: {}\r\n\r\n", body.len()));
        let mut raw = self.connect("http/1.1");
        raw.write(&[head.as_bytes(), body].concat());
        raw.read_response()
    }

    /// Asserts that the server is still ready.
    pub fn assert_alive(&self, after: &str) {
        let response = self.send("GET", "/readyz", None, &[], b"");
        assert_eq!(response.code, 200, "after {after}: {}", response.text());
    }

    /// Waits until the server is idle, then runs `work` and measures the server's resource use.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> (T, Cost) {
        self.wait_until_idle();
        // Writing 5 resets the peak RSS to the current RSS; see proc_pid_clear_refs(5).
        std::fs::write(format!("/proc/{}/clear_refs", self.pid()), "5").expect("reset the peak");
        let (cpu, resident) = (self.cpu_ns(), self.memory_kib("VmRSS:"));
        let result = work();
        let peak = self.memory_kib("VmHWM:");
        let cost = Cost {
            cpu_us: self.cpu_ns().saturating_sub(cpu) / 1000,
            peak_kib: peak.saturating_sub(resident),
        };
        (result, cost)
    }

    /// Waits until the server is idle, for at most [`TIMEOUT`].
    pub fn wait_until_idle(&self) {
        const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
        const IDLE_CPU_NS: u64 = 1_000_000;
        let started = Instant::now();
        let mut cpu = self.cpu_ns();
        while started.elapsed() < TIMEOUT {
            std::thread::sleep(SAMPLE_INTERVAL);
            let now = self.cpu_ns();
            if now.saturating_sub(cpu) < IDLE_CPU_NS {
                return;
            }
            cpu = now;
        }
    }

    /// Returns the server's CPU time so far. The sum over threads is precise but misses threads
    /// that have exited, while the process total only has a resolution of 10 ms. This returns the
    /// larger of the two.
    fn cpu_ns(&self) -> u64 {
        let dir = format!("/proc/{}/task", self.pid());
        let threads = std::fs::read_dir(dir).expect("the server is running");
        let thread_cpu_ns = |entry: std::io::Result<std::fs::DirEntry>| -> Option<u64> {
            let text = std::fs::read_to_string(entry.ok()?.path().join("schedstat")).ok()?;
            text.split_ascii_whitespace().next()?.parse().ok()
        };
        let exact: u64 = threads.filter_map(thread_cpu_ns).sum();
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).expect("stat");
        let fields: Vec<u64> = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_ascii_whitespace()
            .map(|f| f.parse().unwrap_or(0))
            .collect();
        // utime and stime are fields 14 and 15. The first two fields, pid and name, were stripped
        // above.
        exact.max((fields[11] + fields[12]) * 10_000_000)
    }

    /// Returns the peak stack use of any server thread, measured as the resident size of the
    /// mapping that contains the thread's stack pointer.
    pub fn deepest_stack_kib(&self) -> u64 {
        let read_proc =
            |file: &str| std::fs::read_to_string(format!("/proc/{}/{file}", self.pid()));
        let maps = read_proc("smaps").expect("the server is running");
        let hex = |text: &str| u64::from_str_radix(text.trim_start_matches("0x"), 16).ok();
        let mut mappings: Vec<(u64, u64, u64)> = Vec::new();
        for line in maps.lines() {
            let range = line.split(' ').next().and_then(|r| r.split_once('-'));
            if let Some((from, to)) = range.and_then(|(a, b)| Some((hex(a)?, hex(b)?))) {
                mappings.push((from, to, 0));
            } else if let (Some(size), Some(last)) =
                (line.strip_prefix("Rss:"), mappings.last_mut())
            {
                last.2 = size.trim().trim_end_matches(" kB").parse().unwrap_or(0);
            }
        }
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).expect("threads");
        let pointers = threads.filter_map(|thread| {
            let path = thread.ok()?.path().join("syscall");
            let text = std::fs::read_to_string(path).ok()?;
            // The file contains either `running`, or the syscall number, six arguments, the stack
            // pointer and the program counter.
            hex(text.split_ascii_whitespace().nth(7)?)
        });
        let mapping_at = |at: u64| mappings.iter().find(|(from, to, _)| (*from..*to).contains(&at));
        pointers.filter_map(|at| mapping_at(at).map(|(_, _, size)| *size)).max().unwrap_or(0)
    }

    /// Reads a value such as `VmRSS:` from `/proc/<pid>/status`.
    pub fn memory_kib(&self, key: &str) -> u64 {
        let path = format!("/proc/{}/status", self.pid());
        let status = std::fs::read_to_string(path).expect("the server is running");
        let line = status.lines().find_map(|l| l.strip_prefix(key)).expect("a line");
        line.trim().trim_end_matches(" kB").trim().parse().expect("a number")
    }
}

/// The CPU time and memory that the server used during a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub cpu_us: u64,
    /// The peak RSS minus the RSS at the start.
    pub peak_kib: u64,
}

impl Cost {
    /// Asserts that the cost is not far above the budget.
    ///
    /// Budgets assume a release build on a fast, idle machine, so this allows 10 times the CPU time
    /// (60 times in a debug build) and 3 times the memory. That is still tight enough to catch
    /// quadratic behaviour.
    pub fn assert_within_slack(self, what: &str, cpu_ms: u64, peak_mib: u64) {
        let debug = crate::binary().components().any(|c| c.as_os_str() == "debug");
        let slack = if debug { 60 } else { 10 };
        println!("{what}: {} us CPU, peak memory +{} KiB", self.cpu_us, self.peak_kib);
        assert!(
            self.cpu_us <= slack * cpu_ms * 1000,
            "{what}: {self:?}, the budget is {cpu_ms} ms"
        );
        let peak_kib = peak_mib * 1024 * 3;
        assert!(self.peak_kib <= peak_kib, "{what}: {self:?}, the budget is {peak_mib} MiB");
    }

    /// Asserts that memory grew by at most `peak_mib`, without any slack.
    pub fn assert_peak(self, what: &str, peak_mib: u64) {
        println!("{what}: peak memory +{} KiB", self.peak_kib);
        assert!(self.peak_kib <= peak_mib * 1024, "{what}: {self:?}, the budget is {peak_mib} MiB");
    }
}

impl RawConnection {
    /// Writes `bytes` and ignores errors, since the server may have stopped reading.
    pub fn write(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).and_then(|()| self.stream.flush());
    }

    /// Like [`Self::write`], but returns whether the write succeeded.
    pub fn try_write(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).and_then(|()| self.stream.flush()).is_ok()
    }

    pub fn set_read_timeout(&mut self, timeout: Duration) {
        self.stream.sock.set_read_timeout(Some(timeout)).expect("set a timeout");
    }

    /// Reads more bytes into the buffer. Returns false once the connection is closed. This never
    /// writes, so it works even after the server has stopped reading.
    fn fill_buffer(&mut self) -> bool {
        let mut buffer = [0; 16 << 10];
        loop {
            match self.stream.conn.reader().read(&mut buffer) {
                Ok(0) => return false,
                Ok(n) => {
                    self.unread.extend_from_slice(&buffer[..n]);
                    return true;
                }
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                // The server closed the connection without a close_notify.
                Err(_) => return false,
            }
            match self.stream.conn.read_tls(&mut self.stream.sock) {
                Ok(_) if self.stream.conn.process_new_packets().is_ok() => {}
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    panic!("the server neither responded nor closed the connection")
                }
                // Treat a reset like a close.
                Ok(_) | Err(_) => return false,
            }
        }
    }

    /// Reads until the server closes the connection.
    pub fn read_to_end(&mut self) -> Vec<u8> {
        while self.fill_buffer() {}
        std::mem::take(&mut self.unread)
    }

    /// Reads exactly `n` bytes. Returns `None` if the connection closes first.
    pub fn read_exact(&mut self, n: usize) -> Option<Vec<u8>> {
        while self.unread.len() < n {
            if !self.fill_buffer() {
                return None;
            }
        }
        let rest = self.unread.split_off(n);
        Some(std::mem::replace(&mut self.unread, rest))
    }

    /// Reads one HTTP/1 response.
    pub fn read_response(&mut self) -> Response {
        self.try_read_response().unwrap_or_else(|| panic!("no response: {:?}", self.unread))
    }

    /// Reads one HTTP/1 response. Returns `None` if the connection closes first.
    pub fn try_read_response(&mut self) -> Option<Response> {
        let end = loop {
            if let Some(at) = self.unread.windows(4).position(|w| w == b"\r\n\r\n") {
                break at;
            }
            if !self.fill_buffer() {
                return None;
            }
        };
        let head = self.read_exact(end + 4)?;
        let head = String::from_utf8_lossy(&head).into_owned();
        let mut lines = head.lines();
        let code = lines.next()?.split(' ').nth(1)?.parse().ok()?;
        let headers: Vec<(String, String)> = lines
            .filter_map(|l| l.split_once(':'))
            .map(|(k, v)| (k.to_ascii_lowercase(), v.trim().to_owned()))
            .collect();
        let mut response = Response { code, headers, body: Vec::new() };
        let length = response.header("content-length").and_then(|l| l.parse().ok());
        response.body = match length {
            Some(length) => self.read_exact(length)?,
            None if response.header("transfer-encoding").is_some() => self.read_chunked_body()?,
            None => self.read_to_end(),
        };
        Some(response)
    }

    fn read_chunked_body(&mut self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let mut line = String::new();
            while !line.ends_with("\r\n") {
                line.push(char::from(self.read_exact(1)?[0]));
            }
            let size = usize::from_str_radix(line.trim(), 16).ok()?;
            body.extend_from_slice(&self.read_exact(size)?);
            self.read_exact(2)?;
            if size == 0 {
                return Some(body);
            }
        }
    }
}

/// Accepts any certificate, because the servers under test generate their own.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        provider.signature_verification_algorithms.supported_schemes()
    }
}
