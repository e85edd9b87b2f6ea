//! The HTTP server and outbound HTTP clients.
//!
//! The server speaks HTTP/1.1 and HTTP/2, with or without TLS. It can reload its certificates at
//! runtime and drain connections without failing requests.
//!
//! Invariants:
//! - Connections, handshakes and headers are bounded by the constants in [`limits`].
//! - A client certificate that fails verification is reported to the handler and does not close the
//!   connection.
//!
//! This crate is independent of Kubernetes and does not map certificates to users.

mod connection;
mod cutoff;
pub mod dial;
mod eviction;
mod frame;
mod frame_limits;
mod framing;
mod goaway;
pub mod limits;
pub mod listener;
mod phase;
mod plaintext;
pub mod serve;
mod stream;
pub mod tls;
mod unsent;
mod upstream;

pub use cutoff::BlocksConnection;
pub use dial::Dialer;
pub use listener::{BindOptions, Listener};
pub use serve::{DrainOutcome, ServerHandle, serve, serve_plaintext};
pub use tls::{CertAndKey, ClientCert, Peer, Tls, TlsOptions};
pub use upstream::Upstream;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot listen on {addr}: the port is in use by another process; choose another or stop it"
    )]
    InUse { addr: std::net::SocketAddr },
    #[error("cannot listen on {addr}: this machine has no such address; choose another")]
    NoAddress { addr: std::net::SocketAddr },
    #[error("cannot listen on {addr}: no permission for this port; choose one above 1023")]
    Permission { addr: std::net::SocketAddr },
    #[error("cannot listen on {addr}")]
    Bind {
        addr: std::net::SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot listen on the Unix socket {path}")]
    BindUnix {
        path: std::path::PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot read {what} as PEM: {reason}")]
    Pem { what: &'static str, reason: String },
    #[error("{0:?} is not an http:// or https:// URL")]
    Url(String),
    #[error("call {host}: {reason}")]
    Call { host: String, reason: String },
    #[error("cannot use the certificate and key: {0}")]
    Certificate(String),
    #[error("{0:?} is not a supported TLS cipher suite")]
    CipherSuite(String),
    #[error("{0:?} is not a supported TLS version; use VersionTLS12 or VersionTLS13")]
    Version(String),
    #[error("TLS group {0} is not supported")]
    Curve(u16),
}
