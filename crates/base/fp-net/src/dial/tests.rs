//! Tests the dialer against local TLS servers.

use std::net::SocketAddr;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

/// The type of certificate that a test server presents.
enum CertKind {
    CaSigned,
    /// A self-signed certificate that is also a CA.
    SelfSigned,
}

/// Starts a server that responds with `code` and a body of `n_bytes`, or echoes the request if
/// `n_bytes` is 0. Returns its CA in PEM format and its address.
async fn serve(name: &str, cert_kind: CertKind, code: u16, n_bytes: usize) -> (String, SocketAddr) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    let (pem, der): (String, CertificateDer<'static>) = match cert_kind {
        CertKind::SelfSigned => {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let cert = params.self_signed(&key).unwrap();
            (cert.pem(), cert.der().clone())
        }
        CertKind::CaSigned => {
            let ca_key = KeyPair::generate().unwrap();
            let mut ca = CertificateParams::new(vec![]).unwrap();
            ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let pem = ca.self_signed(&ca_key).unwrap().pem();
            let cert = params.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap();
            (pem, cert.der().clone())
        }
    };
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![der], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(tcp).await else { continue };
            let service = service_fn(move |request: Request<Incoming>| async move {
                let echo = request.into_body().collect().await.unwrap().to_bytes();
                let body = if n_bytes == 0 { echo } else { vec![b'x'; n_bytes].into() };
                let response = Response::builder().status(code).header("location", "/elsewhere");
                Ok::<_, std::convert::Infallible>(response.body(Full::new(body)).unwrap())
            });
            let http = hyper::server::conn::http1::Builder::new();
            let _ = http.serve_connection(TokioIo::new(stream), service).await;
        }
    });
    (pem, addr)
}

/// Creates a dialer that may call loopback addresses.
fn dialer() -> Dialer {
    Dialer::new(Network::LOOPBACK.into())
}

async fn call(url: &str, ca_bundle: &str) -> String {
    let timeout = Duration::from_secs(20);
    let body = Bytes::from_static(b"hello");
    let post = PostRequest { url, ca_bundle: ca_bundle.as_bytes(), body, timeout };
    match dialer().post(post).await {
        Ok(super::Response { code, body, .. }) => {
            format!("{code} {}", String::from_utf8_lossy(&body))
        }
        Err(error) => format!("error: {error}"),
    }
}

#[tokio::test]
async fn verifies_server_certificate() {
    let (ca, addr) = serve("localhost", CertKind::CaSigned, 200, 0).await;
    let url = format!("https://localhost:{}/convert", addr.port());
    assert_eq!(call(&url, &ca).await, "200 hello");
    let (other, _) = serve("localhost", CertKind::CaSigned, 200, 0).await;
    let wrong_ca = call(&url, &other).await;
    assert!(wrong_ca.contains("invalid peer certificate"), "{wrong_ca}");
    let wrong_name = call(&format!("https://127.0.0.1:{}", addr.port()), &ca).await;
    assert!(wrong_name.contains("not valid for name"), "{wrong_name}");

    let (self_signed, addr) = serve("localhost", CertKind::SelfSigned, 200, 0).await;
    let url = format!("https://localhost:{}", addr.port());
    assert_eq!(call(&url, &self_signed).await, "200 hello");
    let by_address = call(&format!("https://127.0.0.1:{}", addr.port()), &self_signed).await;
    assert!(by_address.contains("not valid for name"), "{by_address}");
}

#[tokio::test]
async fn ignores_redirects_and_limits_response_size() {
    let (ca, addr) = serve("localhost", CertKind::CaSigned, 302, 0).await;
    assert_eq!(call(&format!("https://localhost:{}", addr.port()), &ca).await, "302 hello");
    let (ca, addr) =
        serve("localhost", CertKind::CaSigned, 200, RESPONSE_LIMIT_BYTES_MIN + 1).await;
    let url = format!("https://localhost:{}", addr.port());
    assert_eq!(
        call(&url, &ca).await,
        format!("error: cannot read the response from {url}: length limit exceeded")
    );
}

#[tokio::test]
async fn rejects_forbidden_urls_and_invalid_ca() {
    for (url, want) in [
        ("http://localhost/", "error: the URL \"http://localhost/\" cannot be called"),
        ("https:///x", "error: the URL \"https:///x\" cannot be called"),
        (
            "https://169.254.169.254/latest",
            "error: call https://169.254.169.254/latest: dial tcp 169.254.169.254:443: this address may not be called",
        ),
        (
            "https://[::ffff:169.254.169.254]/latest",
            "error: call https://[::ffff:169.254.169.254]/latest: dial tcp [::ffff:169.254.169.254]:443: this address may not be called",
        ),
    ] {
        assert_eq!(call(url, "").await, want);
    }
    let post = PostRequest {
        url: "https://localhost:1",
        ca_bundle: b"no PEM",
        body: Bytes::new(),
        timeout: IDLE_TIMEOUT,
    };
    let error = dialer().post(post).await.err().expect("call should fail").to_string();
    assert_eq!(error, "unable to load root certificates: no valid certificate authority data seen");
}

#[tokio::test]
async fn times_out_on_silent_server() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://localhost:{}", listener.local_addr().unwrap().port());
    let post = PostRequest {
        url: &url,
        ca_bundle: b"",
        body: Bytes::new(),
        timeout: Duration::from_millis(50),
    };
    let error = dialer().post(post).await.err().expect("call should time out").to_string();
    assert_eq!(error, format!("call {url}: no response within 0 s"));
}

/// The user-facing error must not reveal whether a port is open.
#[tokio::test]
async fn users_learn_only_that_a_call_failed() {
    let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (_, untrusted) = serve("secret.internal", CertKind::CaSigned, 200, 0).await;
    let url_for = |port| format!("https://127.0.0.1:{port}/");
    let closed = {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        listener.local_addr().unwrap().port()
    };
    for (dialer, port) in [
        (Dialer::new(Vec::new()), untrusted.port()),
        (dialer(), untrusted.port()),
        (dialer(), open.local_addr().unwrap().port()),
        (dialer(), closed),
    ] {
        let url = url_for(port);
        let timeout = Duration::from_millis(500);
        let post = PostRequest { url: &url, ca_bundle: b"", body: Bytes::new(), timeout };
        let error = dialer.post(post).await.err().expect("call should fail");
        let want = format!("call {url}: failed; the reason is in the server's log");
        assert_eq!(error.for_user(), want, "{error}");
    }
}
