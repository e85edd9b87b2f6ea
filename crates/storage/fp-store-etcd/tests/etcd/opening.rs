//! Who is accepted as a store, and what is said to the others.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use fp_etcd::proto::{ResponseHeader, StatusResponse};
use fp_etcd::{Body, frame};
use fp_net::{BindOptions, Listener, Serving};
use fp_store::MemoryStore;
use http::{HeaderMap, HeaderValue, Response};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};

use super::*;

fn listener() -> Listener {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Listener::bind(any, BindOptions::default()).expect("a free port")
}

/// A server that answers `Status` with this header and version, and `Txn` as kine does when it
/// does not know one.
fn fake(cluster_id: u64, version: &'static str, txn: &'static str) -> (String, Serving) {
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
                Response::new(Body::One(Some(bytes), Some(status)))
            }
            _ if txn.is_empty() => {
                status.insert("grpc-status", HeaderValue::from_static("0"));
                Response::new(Body::One(Some(Bytes::from_static(&[0; 5])), Some(status)))
            }
            _ => {
                let mut response = Response::new(Body::Plain(None));
                response.headers_mut().insert("grpc-status", HeaderValue::from_static("3"));
                response.headers_mut().insert("grpc-message", HeaderValue::from_static(txn));
                response
            }
        };
        response.headers_mut().insert("content-type", grpc);
        response
    };
    (url, fp_net::serve_clear(listener, 100, handler))
}

async fn refusal(servers: Servers) -> String {
    let shown = servers.to_string();
    let opened = tokio::time::timeout(PATIENCE, EtcdStore::open(servers, None)).await;
    match opened.expect("it is answered") {
        Ok(_) => "opened".into(),
        Err(error) => error.to_string().replace(&shown, "URL"),
    }
}

/// In TLS 1.3 the server rejects a client certificate after the client has begun to write, so a
/// TCP reset can overtake the alert. Retries until the alert arrives.
async fn alert(servers: Servers) -> String {
    for _ in 0..20 {
        let error = refusal(servers.clone()).await;
        assert!(error.starts_with("URL cannot be used: "), "{error}");
        if error.contains("alert") {
            return error;
        }
    }
    refusal(servers).await
}

#[tokio::test]
async fn who_is_no_store() {
    const UNSUPPORTED: &str = "etcdserver: unsupported operations in txn request";
    let kine = "URL is a kine, which has no transactions over two keys: name its database instead, sqlite://<file> or postgres://user@host/database";
    let old =
        "URL is etcd 3.5.12: 3.5.13 or later is needed, for watches that tell their progress truly";
    let cases = [
        (fake(0, "3.6.11", UNSUPPORTED), kine),
        (fake(7, "3.6.11", UNSUPPORTED), kine),
        (fake(0, "3.6.11", ""), kine),
        (fake(7, "3.5.12", ""), old),
    ];
    for ((url, serving), want) in cases {
        assert_eq!(refusal(servers(&url)).await, want);
        serving.drain(Duration::ZERO).await;
    }
    let ours = Served::start(MemoryStore::new());
    assert_eq!(
        refusal(servers(&ours.url)).await,
        "URL is a `ferroplane store`: name its database instead, sqlite://<file> or postgres://user@host/database"
    );
}

/// The way in that tests have to a `ferroplane store` is to that alone.
#[tokio::test]
async fn what_is_no_ferroplane_store() {
    let server = Etcd::start(&[]);
    let opened = EtcdStore::open_ferroplane_store(servers(&server.url())).await;
    let said = opened.err().expect("it is an etcd").to_string();
    assert!(said.ends_with("it is no `ferroplane store`"), "{said}");
}

/// A cluster that comes up late is waited for; one that never does is named.
#[tokio::test]
async fn a_late_server() {
    let server = Etcd::new("http", &[]);
    let late = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        server.up();
    };
    let (store, ()) = tokio::join!(EtcdStore::open(servers(&server.url()), None), late);
    put(&store.expect("open"), "/a", "1").await;
    let port = test_servers::free_port();
    let never = refusal(servers(&format!("http://127.0.0.1:{port}"))).await;
    assert!(never.starts_with("URL cannot be used: URL: Connection refused"), "{never}");
}

/// The first of several members that answers is used, and another when it is gone.
#[tokio::test]
async fn several_members() {
    let server = Etcd::start(&[]);
    let nobody = format!("http://127.0.0.1:{}", test_servers::free_port());
    let both = Servers::parse(&[&nobody, &server.url()], TlsFiles::default()).expect("URLs");
    let store = EtcdStore::open(both, None).await.expect("open");
    put(&store, "/a", "1").await;
}

struct Pki {
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    fn new(name: &str) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, key).expect("an authority");
        Self { authority }
    }

    /// Writes the authority's certificate and a pair of its own; their paths.
    fn write(&self, folder: &std::path::Path, name: &str) -> TlsFiles {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.subject_alt_names = vec![SanType::IpAddress(Ipv4Addr::LOCALHOST.into())];
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        let put = |suffix: &str, text: String| {
            let path = folder.join(format!("{name}.{suffix}"));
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
    let folder = tempfile::tempdir().expect("a folder");
    let (pki, stranger) = (Pki::new("ours"), Pki::new("strangers"));
    let serving = pki.write(folder.path(), "server");
    let client = pki.write(folder.path(), "client");
    let other = stranger.write(folder.path(), "other");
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
    let said = refusal(with(&wrong_ca)).await;
    assert!(said.contains("invalid peer certificate: UnknownIssuer"), "{said}");
    let no_pair = TlsFiles { ca: client.ca.clone(), certificate: None, key: None };
    let said = alert(with(&no_pair)).await;
    assert!(said.contains("CertificateRequired"), "{said}");
    let not_trusted = TlsFiles { ca: client.ca.clone(), ..other };
    let said = alert(with(&not_trusted)).await;
    assert!(said.contains("UnknownCA"), "{said}");
    let missing = TlsFiles { ca: Some(folder.path().join("none")), ..client };
    let said = refusal(with(&missing)).await;
    assert!(said.starts_with("TLS to URL: ") && said.contains("No such file"), "{said}");
    // To a server that wants TLS in the clear.
    let clear = servers(&server.url().replace("https", "http"));
    let said = refusal(clear).await;
    assert!(said.starts_with("URL cannot be used: "), "{said}");
}
