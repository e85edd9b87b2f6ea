//! An HTTPS server that records outbound requests from the binary under test. It requires a client
//! certificate.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};

use anyhow::{Result, ensure};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use crate::{Files, TIMEOUT};

pub struct Receiver {
    pub url: String,
    /// The path of a self-signed certificate that acts as CA, server and client certificate.
    pub certificate: String,
    pub key: String,
    requests: mpsc::Receiver<(String, Vec<u8>)>,
}

impl Receiver {
    /// Starts the server. It responds with each of `codes` in turn, and with 200 after that.
    pub fn start(files: &Files, codes: &'static [u16]) -> Result<Self> {
        crate::install_crypto();
        let certified_key = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let mut roots = RootCertStore::empty();
        roots.add(certified_key.cert.der().clone())?;
        let key =
            rustls::pki_types::PrivatePkcs8KeyDer::from(certified_key.signing_key.serialize_der());
        let tls = ServerConfig::builder()
            .with_client_cert_verifier(WebPkiClientVerifier::builder(roots.into()).build()?)
            .with_single_cert(vec![certified_key.cert.der().clone()], key.into())?;
        let (tls, listener) = (Arc::new(tls), TcpListener::bind("127.0.0.1:0")?);
        let url = format!("https://{}", listener.local_addr()?);
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for (n, stream) in listener.incoming().flatten().enumerate() {
                let _ = serve(stream, tls.clone(), *codes.get(n).unwrap_or(&200), &sender);
            }
        });
        let certificate = files.write("receiver.crt", &certified_key.cert.pem());
        Ok(Self {
            url,
            certificate,
            key: files.write("receiver.key", &certified_key.signing_key.serialize_pem()),
            requests,
        })
    }

    /// Waits for a request, and returns its head and body.
    pub fn next_request(&self) -> (String, Vec<u8>) {
        self.requests.recv_timeout(TIMEOUT).expect("a request")
    }
}

fn serve(
    stream: TcpStream,
    tls: Arc<ServerConfig>,
    code: u16,
    to: &Sender<(String, Vec<u8>)>,
) -> Result<()> {
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(tls)?, stream));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head)? > 0, "the request head is truncated");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap_or("0").parse()?];
    stream.read_exact(&mut body)?;
    to.send((head, body))?;
    write!(
        stream.get_mut(),
        "HTTP/1.1 {code} -\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok"
    )?;
    Ok(stream.get_mut().flush()?)
}
