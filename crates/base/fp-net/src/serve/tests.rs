//! Tests the server over real loopback sockets, with rustls and hyper as the client.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use http_body_util::{BodyExt, Empty, Full};
use hyper::client::conn;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio_rustls::TlsConnector;

use super::*;
use crate::tls::{CertAndKey, TlsOptions};
use crate::{BindOptions, Error};

struct Ca {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
    der: CertificateDer<'static>,
}

fn ca(name: &str) -> Ca {
    let mut params = CertificateParams::new(vec![]).unwrap();
    params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    let cert = params.self_signed(&key).unwrap();
    Ca { pem: cert.pem(), der: cert.der().clone(), issuer: Issuer::new(params, key) }
}

fn leaf(
    ca: &Ca,
    name: &str,
    usage: ExtendedKeyUsagePurpose,
) -> (CertificateDer<'static>, KeyPair, String) {
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.extended_key_usages = vec![usage];
    let key = KeyPair::generate().unwrap();
    let cert = params.signed_by(&key, &ca.issuer).unwrap();
    (cert.der().clone(), key, cert.pem())
}

fn options(server: &Ca, clients: Option<&Ca>) -> TlsOptions {
    let cert_and_key = |name| {
        let (_, key, chain) = leaf(server, name, ExtendedKeyUsagePurpose::ServerAuth);
        CertAndKey { chain: chain.into_bytes(), key: key.serialize_pem().into_bytes() }
    };
    TlsOptions {
        default: cert_and_key("localhost"),
        sni: vec![
            (vec![], cert_and_key("other.example")),
            (vec!["*.wild.example".into()], cert_and_key("a.wild.example")),
        ],
        client_ca: clients.map(|c| c.pem.clone().into_bytes()),
        proxy_ca: None,
        min_version: String::new(),
        cipher_suites: vec![],
        curves: vec![],
        http2: true,
    }
}

fn listen() -> Listener {
    Listener::bind("127.0.0.1:0".parse().unwrap(), BindOptions::default()).unwrap()
}

/// Responds with the verification result for the client certificate.
async fn report_client_cert(_request: Request<Incoming>, peer: Arc<Peer>) -> Response<Full<Bytes>> {
    let text = match peer.cert.trusted() {
        Ok(None) => "none",
        Ok(Some(_)) => "verified",
        Err(_) => "rejected",
    };
    Response::new(Full::new(Bytes::from_static(text.as_bytes())))
}

async fn connect(
    addr: SocketAddr,
    server: &Ca,
    name: &'static str,
    client: Option<(CertificateDer<'static>, &KeyPair)>,
    alpn: &[&[u8]],
) -> tokio_rustls::client::TlsStream<TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(server.der.clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match client {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
            builder.with_client_auth_cert(vec![cert], key).unwrap()
        }
    };
    config.alpn_protocols = alpn.iter().map(|p| p.to_vec()).collect();
    let tcp = TcpStream::connect(addr).await.unwrap();
    let name = ServerName::try_from(name).unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, tcp).await.unwrap()
}

async fn get(
    stream: tokio_rustls::client::TlsStream<TcpStream>,
    uri: &str,
) -> (http::Version, u16, String) {
    let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    let io = TokioIo::new(stream);
    let request =
        Request::get(uri).header("host", "localhost").body(Empty::<Bytes>::new()).unwrap();
    let response = if h2 {
        let (mut sender, conn) = conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(conn);
        sender.send_request(request).await.unwrap()
    } else {
        let (mut sender, conn) = conn::http1::handshake(io).await.unwrap();
        tokio::spawn(conn);
        sender.send_request(request).await.unwrap()
    };
    let (version, code) = (response.version(), response.status().as_u16());
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (version, code, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn client_certificates_and_protocols() {
    let (server, clients, untrusted) = (ca("server"), ca("clients"), ca("stranger"));
    let tls = Arc::new(Tls::new(&options(&server, Some(&clients))).unwrap());
    let listener = listen();
    let addr = listener.addr();
    let serving = serve(listener, tls, 0, report_client_cert);
    let good = leaf(&clients, "alice", ExtendedKeyUsagePurpose::ClientAuth);
    let bad = leaf(&untrusted, "mallory", ExtendedKeyUsagePurpose::ClientAuth);
    let wrong_usage = leaf(&clients, "server", ExtendedKeyUsagePurpose::ServerAuth);
    for (cert, want) in [
        (None, "none"),
        (Some(&good), "verified"),
        (Some(&bad), "rejected"),
        (Some(&wrong_usage), "rejected"),
    ] {
        for (alpn, version) in
            [(b"h2".as_slice(), http::Version::HTTP_2), (b"http/1.1", http::Version::HTTP_11)]
        {
            let cert = cert.map(|(der, key, _)| (der.clone(), key));
            let stream = connect(addr, &server, "localhost", cert, &[alpn]).await;
            assert_eq!(get(stream, "/x").await, (version, 200, want.to_owned()));
        }
    }
    assert_eq!(serving.drain(Duration::from_secs(5)).await, DrainOutcome { n_aborted: 0 });
}

#[tokio::test]
async fn selects_certificate_by_sni_and_reloads_it() {
    let (server, next) = (ca("server"), ca("next"));
    let tls = Arc::new(Tls::new(&options(&server, None)).unwrap());
    let listener = listen();
    let addr = listener.addr();
    let _serving = serve(listener, tls.clone(), 0, report_client_cert);
    // The client verifies the name, so a successful request proves that the right certificate was
    // chosen.
    for name in ["localhost", "other.example", "a.wild.example"] {
        let stream = connect(addr, &server, name, None, &[]).await;
        assert_eq!(get(stream, "/").await.1, 200, "{name}");
    }
    tls.replace(&options(&next, None)).unwrap();
    let stream = connect(addr, &next, "localhost", None, &[b"h2"]).await;
    assert_eq!(get(stream, "/").await.1, 200);
}

#[tokio::test]
async fn rejects_oversized_headers_with_431() {
    let server = ca("server");
    let tls = Arc::new(Tls::new(&options(&server, None)).unwrap());
    let listener = listen();
    let addr = listener.addr();
    let _serving = serve(listener, tls, 0, report_client_cert);
    for alpn in [b"h2".as_slice(), b"http/1.1"] {
        for (len, want) in [(900 << 10, 200), (1200 << 10, 431)] {
            let stream = connect(addr, &server, "localhost", None, &[alpn]).await;
            let (_, code, _) = get(stream, &format!("/?{}", "x".repeat(len.min(60 << 10)))).await;
            assert_eq!(code, 200);
            let stream = connect(addr, &server, "localhost", None, &[alpn]).await;
            assert_eq!(get_padded(stream, len).await, want, "{len} {alpn:?}");
        }
    }
}

async fn get_padded(stream: tokio_rustls::client::TlsStream<TcpStream>, len: usize) -> u16 {
    let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    let io = TokioIo::new(stream);
    let mut request = Request::get("/").header("host", "localhost");
    for _ in 0..20 {
        request = request.header("x-pad", "y".repeat(len / 20));
    }
    let request = request.body(Empty::<Bytes>::new()).unwrap();
    let response = if h2 {
        let (mut sender, conn) = conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(conn);
        sender.send_request(request).await
    } else {
        let (mut sender, conn) = conn::http1::handshake(io).await.unwrap();
        tokio::spawn(conn);
        sender.send_request(request).await
    };
    response.unwrap().status().as_u16()
}

#[tokio::test]
async fn drain_waits_for_in_flight_requests() {
    let server = ca("server");
    for alpn in [b"h2".as_slice(), b"http/1.1"] {
        let tls = Arc::new(Tls::new(&options(&server, None)).unwrap());
        let listener = listen();
        let addr = listener.addr();
        let (release, arrived) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let handler = {
            let (release, arrived) = (release.clone(), arrived.clone());
            move |_: Request<Incoming>, _: Arc<Peer>| {
                let (release, arrived) = (release.clone(), arrived.clone());
                async move {
                    arrived.notify_one();
                    release.notified().await;
                    Response::new(Full::new(Bytes::from_static(b"done")))
                }
            }
        };
        let serving = serve(listener, tls, 0, handler);
        let stream = connect(addr, &server, "localhost", None, &[alpn]).await;
        let request = tokio::spawn(get(stream, "/"));
        arrived.notified().await;
        let (started, drain_started) = oneshot::channel();
        let drain = tokio::spawn(async move {
            started.send(()).unwrap();
            serving.drain(Duration::from_secs(10)).await
        });
        drain_started.await.unwrap();
        release.notify_one();
        assert_eq!(request.await.unwrap().2, "done");
        assert_eq!(drain.await.unwrap(), DrainOutcome { n_aborted: 0 });
        assert!(TcpStream::connect(addr).await.is_err(), "the port should be closed after a drain");
    }
}

/// Sends a plaintext request and returns the HTTP version that the server saw.
async fn plaintext_http_version<S>(stream: S, h2: bool) -> String
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let request = Request::builder().uri("http://localhost/").header("host", "localhost");
    let request = request.body(Empty::<Bytes>::new()).unwrap();
    let io = TokioIo::new(stream);
    let response = if h2 {
        let (mut sender, connection) =
            conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await
    } else {
        let (mut sender, connection) = conn::http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await
    };
    let body = response.unwrap().into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(body.to_vec()).unwrap()
}

#[tokio::test]
async fn serves_both_http_versions_without_tls() {
    let handler = |request: Request<Incoming>, _| async move {
        Response::new(Full::new(Bytes::from(format!("{:?}", request.version()))))
    };
    let listener = listen();
    let addr = listener.addr();
    let serving = serve_plaintext(listener, 0, handler);
    for (h2, version) in [(false, "HTTP/1.1"), (true, "HTTP/2.0")] {
        let stream = TcpStream::connect(addr).await.unwrap();
        assert_eq!(plaintext_http_version(stream, h2).await, version);
    }
    serving.drain(Duration::from_secs(10)).await;

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    // A stale socket is replaced, but a regular file is not.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let serving = serve_plaintext(Listener::bind_unix(&path).unwrap(), 0, handler);
    let stream = tokio::net::UnixStream::connect(&path).await.unwrap();
    assert_eq!(plaintext_http_version(stream, true).await, "HTTP/2.0");
    serving.drain(Duration::from_secs(10)).await;
    assert!(!path.exists(), "the socket file should be removed at shutdown");
    std::fs::write(&path, "kept").unwrap();
    assert!(matches!(Listener::bind_unix(&path), Err(Error::BindUnix { .. })));
    assert_eq!(std::fs::read(&path).unwrap(), b"kept");
}

/// A connector whose target address can be changed at any time.
#[derive(Clone)]
struct SwitchingConnector(Arc<parking_lot::Mutex<SocketAddr>>);

impl tower_service::Service<http::Uri> for SwitchingConnector {
    type Response = TokioIo<TcpStream>;
    type Error = std::io::Error;
    type Future = Pin<Box<dyn Future<Output = std::io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Uri) -> Self::Future {
        let addr = *self.0.lock();
        Box::pin(async move { TcpStream::connect(addr).await.map(TokioIo::new) })
    }
}

/// hyper's client fails a request that races with a GOAWAY.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequential_requests_survive_server_shutdowns() {
    const N_SERVERS: usize = 100;
    let start = || {
        let listener = listen();
        let addr = listener.addr();
        (addr, serve_plaintext(listener, 0, report_client_cert))
    };
    let (addr, mut serving) = start();
    let connector = SwitchingConnector(Arc::new(parking_lot::Mutex::new(addr)));
    let mut clients = JoinSet::new();
    for _ in 0..4 {
        let client = Client::builder(TokioExecutor::new())
            .http2_only(true)
            .build::<_, Empty<Bytes>>(connector.clone());
        clients.spawn(async move {
            let uri = http::Uri::from_static("http://localhost/");
            loop {
                let Err(error) = client.get(uri.clone()).await else { continue };
                return error;
            }
        });
    }
    let mut draining = JoinSet::new();
    for _ in 0..N_SERVERS {
        // Switch servers at a random point in the clients' requests.
        tokio::time::sleep(Duration::from_micros(fastrand::u64(1000..5000))).await;
        let (addr, next) = start();
        *connector.0.lock() = addr;
        let mut old = std::mem::replace(&mut serving, next);
        draining.spawn(async move {
            // Let connection attempts to the old server finish first.
            tokio::time::sleep(Duration::from_millis(20)).await;
            old.start_shutdown(Duration::ZERO).await;
            old.drain(Duration::from_secs(10)).await
        });
    }
    while let Some(drained) = draining.join_next().await {
        assert_eq!(drained.unwrap(), DrainOutcome { n_aborted: 0 });
    }
    if let Some(error) = clients.try_join_next() {
        panic!("a request failed: {error:?}");
    }
}

#[tokio::test]
async fn reports_port_in_use() {
    let first = listen();
    match Listener::bind(first.addr(), BindOptions::default()) {
        Err(Error::InUse { addr }) => assert_eq!(addr, first.addr()),
        other => panic!("{:?}", other.err()),
    }
}

#[test]
fn validates_tls_options() {
    let server = ca("server");
    let check = |change: fn(&mut TlsOptions), want: &str| {
        let mut options = options(&server, None);
        change(&mut options);
        let got = Tls::new(&options).err().map(|e| e.to_string()).unwrap_or_default();
        assert_eq!(got, want);
    };
    check(|_| {}, "");
    check(|o| o.min_version = "VersionTLS13".into(), "");
    check(
        |o| o.min_version = "VersionTLS10".into(),
        "\"VersionTLS10\" is not a supported TLS version; use VersionTLS12 or VersionTLS13",
    );
    check(
        |o| {
            o.cipher_suites = ["TLS_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"]
                .map(str::to_owned)
                .to_vec();
        },
        "",
    );
    check(
        |o| o.cipher_suites = vec!["TLS_RSA_WITH_RC4_128_SHA".into()],
        "\"TLS_RSA_WITH_RC4_128_SHA\" is not a supported TLS cipher suite",
    );
    check(|o| o.curves = vec![4588, 29], "");
    check(|o| o.curves = vec![1], "TLS group 1 is not supported");
    check(
        |o| o.default.key.clear(),
        "cannot read TLS private key as PEM: no valid private key found",
    );
    check(
        |o| o.client_ca = Some(vec![]),
        "cannot read client CA bundle as PEM: no certificate found",
    );
}
