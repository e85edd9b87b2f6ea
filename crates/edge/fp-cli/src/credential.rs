//! The credentials that a kubeconfig or an exec credential plugin provides.

use std::time::SystemTime;

/// A token, a client certificate or both.
pub struct Credential {
    pub token: Option<String>,
    pub certificate: Option<ClientPem>,
    pub expires_at: Option<SystemTime>,
}

/// A client's certificate chain and its key, in PEM.
#[derive(Clone, Debug)]
pub struct ClientPem {
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
}
