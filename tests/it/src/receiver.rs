//! An HTTPS server that records outbound requests from the binary under test. It requires a client
//! certificate.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use anyhow::Result;

use crate::https::{ClientAuth, HttpsServer, Reply};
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
        let ((sender, requests), n_received) = (mpsc::channel(), AtomicUsize::new(0));
        let server = HttpsServer::start(ClientAuth::Required, move |request| {
            let code = codes.get(n_received.fetch_add(1, Ordering::Relaxed));
            let _ = sender.send((request.head, request.body));
            Reply::new(*code.unwrap_or(&200), "ok")
        })?;
        let certificate = files.write("receiver.crt", &server.certificate);
        let key = files.write("receiver.key", &server.key);
        Ok(Self { url: server.url, certificate, key, requests })
    }

    /// Waits for a request, and returns its head and body.
    pub fn next_request(&self) -> (String, Vec<u8>) {
        self.requests.recv_timeout(TIMEOUT).expect("a request")
    }
}
