//! The locations of the system's CA bundle.

/// The files to try, in Go's order (`crypto/x509/root_linux.go`). We do not use
/// `rustls-native-certs`, because it drops all system CAs when `SSL_CERT_DIR` is set.
pub const SYSTEM_CA_FILES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
