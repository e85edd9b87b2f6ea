//! Tests which servers the store accepts, and the errors for the others.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use fp_etcd::proto::{ResponseHeader, StatusResponse};
use fp_etcd::{Body, frame};
use fp_net::{BindOptions, Listener, ServerHandle};
use fp_store::MemoryStore;
use http::{HeaderMap, HeaderValue, Response};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};

use super::*;

fn listener() -> Listener {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Listener::bind(any, BindOptions::default()).expect("a free port")
}

/// Starts a fake server that reports this cluster id and version. It rejects transactions with the
/// message `txn_error`, like kine, unless that is empty.
fn fake(cluster_id: u64, version: &'static str, txn_error: &'static str) -> (String, ServerHandle) {
    let listener = listener();
    let url = format!("http://{}", listener.addr());
    let handler = move |request: http::Request<hyper::body::Incoming>, _| async move {
        let grpc = HeaderValue::from_static("application/grpc");
        let mut status = HeaderMap::new();
        let mut response = match request.uri().path() {
            "/etcdserverpb.Maintenance/Status" => {
                let header = Some(ResponseHeader { cluster_id, ..Default::default() });
                let version = version.to_owned();
                let bytes = frame(&StatusResponse { header, version, ..Default::default() });
                status.insert("grpc-status", HeaderValue::from_static("0"));
                Response::new(Body::Unary(Some(bytes), Some(status)))
            }
            _ if txn_error.is_empty() => {
                status.insert("grpc-status", HeaderValue::from_static("0"));
                Response::new(Body::Unary(Some(Bytes::from_static(&[0; 5])), Some(status)))
            }
            _ => {
                let mut response = Response::new(Body::Plain(None));
                response.headers_mut().insert("grpc-status", HeaderValue::from_static("3"));
                response.headers_mut().insert("grpc-message", HeaderValue::from_static(txn_error));
                response
            }
        };
        response.headers_mut().insert("content-type", grpc);
        response
    };
    (url, fp_net::serve_plaintext(listener, 100, handler))
}

async fn open_error(servers: Servers) -> String {
    let addresses = servers.to_string();
    let opened = tokio::time::timeout(TIMEOUT, EtcdStore::open(servers, None)).await;
    match opened.expect("open should return in time") {
        Ok(_) => "opened".into(),
        Err(error) => error.to_string().replace(&addresses, "URL"),
    }
}

/// In TLS 1.3 the server rejects a client certificate after the client has begun to write, so a
/// TCP reset can overtake the alert. Retries until the alert arrives.
async fn tls_alert(servers: Servers) -> String {
    for _ in 0..20 {
        let error = open_error(servers.clone()).await;
        assert!(error.starts_with("URL cannot be used: "), "{error}");
        if error.contains("alert") {
            return error;
        }
    }
    open_error(servers).await
}

#[tokio::test]
async fn rejects_unsupported_servers() {
    const UNSUPPORTED: &str = "etcdserver: unsupported operations in txn request";
    let kine = "URL is a kine server, which does not support multi-key transactions: specify its \
         database instead, as sqlite://<file> or postgres://user@host/database";
    let old =
        "URL is etcd 3.5.12: 3.5.13 or later is required for correct watch progress notifications";
    let cases = [
        (fake(0, "3.6.11", UNSUPPORTED), kine),
        (fake(7, "3.6.11", UNSUPPORTED), kine),
        (fake(0, "3.6.11", ""), kine),
        (fake(7, "3.5.12", ""), old),
    ];
    for ((url, serving), want) in cases {
        assert_eq!(open_error(servers(&url)).await, want);
        serving.drain(Duration::ZERO).await;
    }
    let endpoint = TestEndpoint::start(MemoryStore::new());
    assert_eq!(
        open_error(servers(&endpoint.url)).await,
        "URL is a `ferroplane store`: specify its database instead, as sqlite://<file> or \
         postgres://user@host/database"
    );
}

/// `open_ferroplane_store` rejects other kinds of server.
#[tokio::test]
async fn open_ferroplane_store_rejects_etcd() {
    let server = Etcd::start(&[]);
    let opened = EtcdStore::open_ferroplane_store(servers(&server.url())).await;
    let error = opened.err().expect("etcd should be rejected").to_string();
    assert!(error.ends_with("the server is not a `ferroplane store`"), "{error}");
}

/// The store waits for a server that starts late. If it never starts, the error names it.
#[tokio::test]
async fn waits_for_late_server() {
    let server = Etcd::new("http", &[]);
    let late = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        server.up();
    };
    let (store, ()) = tokio::join!(EtcdStore::open(servers(&server.url()), None), late);
    put(&store.expect("open"), "/a", "1").await;
    let port = test_servers::free_port();
    let error = open_error(servers(&format!("http://127.0.0.1:{port}"))).await;
    assert!(error.starts_with("URL cannot be used: URL: Connection refused"), "{error}");
}

/// The store skips unreachable members.
#[tokio::test]
async fn skips_unreachable_members() {
    let server = Etcd::start(&[]);
    let unreachable = format!("http://127.0.0.1:{}", test_servers::free_port());
    let both = Servers::parse(&[&unreachable, &server.url()], TlsFiles::default()).expect("URLs");
    let store = EtcdStore::open(both, None).await.expect("open");
    put(&store, "/a", "1").await;
}

struct Pki {
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    fn new(name: &str) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("certificate parameters");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, key).expect("a CA certificate");
        Self { authority }
    }

    /// Writes the CA certificate and a newly issued certificate and key. Returns their paths.
    fn write(&self, dir: &std::path::Path, name: &str) -> TlsFiles {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("certificate parameters");
        params.subject_alt_names = vec![SanType::IpAddress(Ipv4Addr::LOCALHOST.into())];
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        let put = |suffix: &str, text: String| {
            let path = dir.join(format!("{name}.{suffix}"));
            std::fs::write(&path, text).expect("write a file");
            Some(path)
        };
        TlsFiles {
            ca: put("ca.crt", self.authority.pem()),
            certificate: put("crt", certificate.pem()),
            key: put("key", key.serialize_pem()),
        }
    }
}

#[tokio::test]
async fn tls_with_a_client_certificate() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (pki, other_pki) = (Pki::new("ours"), Pki::new("strangers"));
    let serving = pki.write(dir.path(), "server");
    let client = pki.write(dir.path(), "client");
    let other = other_pki.write(dir.path(), "other");
    let path = |path: &Option<std::path::PathBuf>| path.clone().expect("set").display().to_string();
    let server = Etcd::new(
        "https",
        &[
            &format!("--cert-file={}", path(&serving.certificate)),
            &format!("--key-file={}", path(&serving.key)),
            &format!("--trusted-ca-file={}", path(&client.ca)),
            "--client-cert-auth",
        ],
    );
    server.up();
    let with = |tls: &TlsFiles| Servers::parse(&[server.url()], tls.clone()).expect("a URL");
    let store = EtcdStore::open(with(&client), None).await.expect("open");
    put(&store, "/a", "1").await;

    let wrong_ca = TlsFiles { ca: other.ca.clone(), ..client.clone() };
    let error = open_error(with(&wrong_ca)).await;
    assert!(error.contains("invalid peer certificate: UnknownIssuer"), "{error}");
    let no_client_cert = TlsFiles { ca: client.ca.clone(), certificate: None, key: None };
    let error = tls_alert(with(&no_client_cert)).await;
    assert!(error.contains("CertificateRequired"), "{error}");
    let not_trusted = TlsFiles { ca: client.ca.clone(), ..other };
    let error = tls_alert(with(&not_trusted)).await;
    assert!(error.contains("UnknownCA"), "{error}");
    let missing = TlsFiles { ca: Some(dir.path().join("none")), ..client };
    let error = open_error(with(&missing)).await;
    assert!(
        error.starts_with("cannot set up TLS for URL: ") && error.contains("No such file"),
        "{error}"
    );
    // Connect in plaintext to a server that requires TLS.
    let plaintext = servers(&server.url().replace("https", "http"));
    let error = open_error(plaintext).await;
    assert!(error.starts_with("URL cannot be used: "), "{error}");
}
