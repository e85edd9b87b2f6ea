//! A small HTTPS server on loopback, for the servers that the binary under test calls.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::{Result, ensure};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

pub struct HttpsServer {
    pub url: String,
    /// A self-signed certificate in PEM format that acts as CA, server and client certificate.
    pub certificate: String,
    pub key: String,
}

pub struct Request {
    pub head: String,
    pub body: Vec<u8>,
}

/// A response. `headers` are lines that end with CRLF.
pub struct Reply {
    pub code: u16,
    pub headers: String,
    pub body: String,
}

#[derive(PartialEq)]
pub enum ClientAuth {
    None,
    Required,
}

impl Request {
    pub fn path(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }
}

impl Reply {
    pub fn new(code: u16, body: impl ToString) -> Self {
        Self { code, headers: String::new(), body: body.to_string() }
    }
}

impl HttpsServer {
    /// Starts the server. It handles one request per connection, each on its own thread.
    pub fn start(
        client_auth: ClientAuth,
        handler: impl Fn(Request) -> Reply + Send + Sync + 'static,
    ) -> Result<Self> {
        crate::install_crypto();
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let mut roots = RootCertStore::empty();
        roots.add(own.cert.der().clone())?;
        let verifier = match client_auth {
            ClientAuth::None => WebPkiClientVerifier::no_client_auth(),
            ClientAuth::Required => WebPkiClientVerifier::builder(roots.into()).build()?,
        };
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let tls = ServerConfig::builder()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![own.cert.der().clone()], key.into())?;
        let (tls, handler) = (Arc::new(tls), Arc::new(handler));
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("https://{}", listener.local_addr()?);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (tls, handler) = (tls.clone(), handler.clone());
                std::thread::spawn(move || serve(stream, tls, &*handler));
            }
        });
        Ok(Self { url, certificate: own.cert.pem(), key: own.signing_key.serialize_pem() })
    }
}

fn serve(
    stream: TcpStream,
    tls: Arc<ServerConfig>,
    handler: &impl Fn(Request) -> Reply,
) -> Result<()> {
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(tls)?, stream));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head)? > 0, "the request head is truncated");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap_or("0").parse()?];
    stream.read_exact(&mut body)?;
    let Reply { code, headers, body } = handler(Request { head, body });
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {code} -\r\nconnection: close\r\n{headers}content-length: {length}\r\n\r\n{body}"
    );
    stream.get_mut().write_all(response.as_bytes())?;
    Ok(stream.get_mut().flush()?)
}
