//! An HTTPS server for the program to call. It requires a client certificate and records requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};

use anyhow::{Result, ensure};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use crate::{Files, PATIENCE};

pub struct Receiver {
    pub url: String,
    /// The file of the one certificate that is the authority, the server's and the client's.
    pub certificate: String,
    pub key: String,
    requests: mpsc::Receiver<(String, Vec<u8>)>,
}

impl Receiver {
    /// The first requests get `codes`, and later ones 200.
    pub fn start(files: &Files, codes: &'static [u16]) -> Result<Self> {
        crate::install_crypto();
        let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let mut roots = RootCertStore::empty();
        roots.add(pair.cert.der().clone())?;
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(pair.signing_key.serialize_der());
        let tls = ServerConfig::builder()
            .with_client_cert_verifier(WebPkiClientVerifier::builder(roots.into()).build()?)
            .with_single_cert(vec![pair.cert.der().clone()], key.into())?;
        let (tls, listener) = (Arc::new(tls), TcpListener::bind("127.0.0.1:0")?);
        let url = format!("https://{}", listener.local_addr()?);
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for (n, stream) in listener.incoming().flatten().enumerate() {
                let _ = serve(stream, tls.clone(), *codes.get(n).unwrap_or(&200), &sender);
            }
        });
        let certificate = files.write("receiver.crt", &pair.cert.pem());
        Ok(Self {
            url,
            certificate,
            key: files.write("receiver.key", &pair.signing_key.serialize_pem()),
            requests,
        })
    }

    /// Waits for a request, and returns its head and body.
    pub fn request(&self) -> (String, Vec<u8>) {
        self.requests.recv_timeout(PATIENCE).expect("a request")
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
        ensure!(stream.read_line(&mut head)? > 0, "the head ends early");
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
