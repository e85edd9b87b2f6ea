//! Opens outbound connections: resolves the host, checks the address, connects and performs the TLS
//! handshake.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower_service::Service;

use super::address::{Network, is_allowed};

/// The timeout for each step: the DNS lookup, a connection attempt and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of addresses to try for a host name.
const ADDRESSES_MAX: usize = 4;

#[derive(Clone)]
pub struct Connector {
    tls: TlsConnector,
    /// `None` allows every address.
    allowed: Option<Arc<[Network]>>,
}

impl Connector {
    pub fn new(tls: Arc<ClientConfig>, allowed: Option<Arc<[Network]>>) -> Self {
        Self { tls: tls.into(), allowed }
    }
}

type Connecting = Pin<Box<dyn Future<Output = io::Result<Socket>> + Send>>;

impl Service<Uri> for Connector {
    type Response = Socket;
    type Error = io::Error;
    type Future = Connecting;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Connecting {
        let Self { tls, allowed } = self.clone();
        Box::pin(async move { Socket::open(tls, allowed.as_deref(), uri).await })
    }
}

pin_project_lite::pin_project! {
    /// A TLS connection that implements hyper's I/O traits.
    pub struct Socket {
        #[pin]
        stream: TokioIo<TlsStream<TcpStream>>,
    }
}

impl Socket {
    async fn open(tls: TlsConnector, allowed: Option<&[Network]>, uri: Uri) -> io::Result<Self> {
        let host = uri.host().unwrap_or("").trim_matches(['[', ']']).to_owned();
        let port = uri.port_u16().unwrap_or(443);
        let tcp = connect(&host, port, allowed).await?;
        // Calls are short request-response exchanges, so Nagle's algorithm would only add latency.
        tcp.set_nodelay(true)?;
        let invalid = |_| io::Error::new(ErrorKind::InvalidInput, "invalid host name");
        let name = ServerName::try_from(host).map_err(invalid)?;
        let stream = with_timeout("TLS handshake", tls.connect(name, tcp)).await?;
        Ok(Self { stream: TokioIo::new(stream) })
    }
}

async fn connect(host: &str, port: u16, allowed: Option<&[Network]>) -> io::Result<TcpStream> {
    let lookup = with_timeout("lookup", tokio::net::lookup_host((host, port))).await;
    let addresses = lookup.map_err(|e| io::Error::new(e.kind(), format!("lookup {host}: {e}")))?;
    let mut last_error = None;
    for address in addresses.take(ADDRESSES_MAX) {
        if allowed.is_some_and(|allowed| !is_allowed(address.ip(), allowed)) {
            let reason = format!("dial tcp {address}: this address may not be called");
            last_error = Some(io::Error::new(ErrorKind::PermissionDenied, reason));
            continue;
        }
        match with_timeout("connect", TcpStream::connect(address)).await {
            Ok(stream) => return Ok(stream),
            Err(e) => {
                last_error = Some(io::Error::new(e.kind(), format!("dial tcp {address}: {e}")))
            }
        }
    }
    Err(last_error.unwrap_or_else(|| {
        io::Error::new(ErrorKind::NotFound, format!("lookup {host}: no such host"))
    }))
}

async fn with_timeout<T>(
    step_name: &str,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match tokio::time::timeout(CONNECT_TIMEOUT, step).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(ErrorKind::TimedOut, format!("{step_name}: i/o timeout"))),
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        let (_, session) = self.stream.inner().get_ref();
        match session.alpn_protocol() {
            Some(b"h2") => Connected::new().negotiated_h2(),
            _ => Connected::new(),
        }
    }
}

impl hyper::rt::Read for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: hyper::rt::ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        self.project().stream.poll_read(cx, buf)
    }
}

impl hyper::rt::Write for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.project().stream.poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.project().stream.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.project().stream.poll_shutdown(cx)
    }
}
