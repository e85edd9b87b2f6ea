//! An OIDC issuer whose keys and faults a test controls. It shares no code with the server.

use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};

use crate::https::{ClientAuth, HttpsServer, Reply, Request};

pub const AUDIENCE: &str = "ferroplane-tests";

pub struct Issuer {
    pub server: HttpsServer,
    state: Arc<Mutex<State>>,
}

type Fault = Arc<dyn Fn(&Request) -> Option<Reply> + Send + Sync>;

#[derive(Default)]
struct State {
    url: String,
    /// The published keys and their ids. The last one signs.
    keys: Vec<(usize, Arc<EcdsaKeyPair>)>,
    n_requests: usize,
    fault: Option<Fault>,
}

pub fn now_secs() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_secs() as i64
}

/// Builds a token with the signature that `sign` returns.
pub fn encode(header: &Value, claims: &Value, sign: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64.encode(sign(signed.as_bytes())))
}

/// Returns the header and the claims of a token.
pub fn decode(token: &str) -> [Value; 2] {
    [0, 1].map(|index| {
        let part = BASE64.decode(token.split('.').nth(index).expect("a JWT")).expect("base64");
        serde_json::from_slice(&part).expect("JSON")
    })
}

impl Issuer {
    /// Starts an issuer with one key, which the server may cache for two seconds.
    pub fn start() -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let server =
            HttpsServer::start(ClientAuth::None, move |request| respond(&shared, &request));
        let issuer = Self { server: server.expect("start an issuer"), state };
        issuer.state().url.clone_from(&issuer.server.url);
        issuer.add_key();
        issuer
    }

    /// Returns an entry for `jwt` that takes the claims `sub` and `groups` as they are.
    pub fn config(&self) -> Value {
        json!({
            "issuer": {
                "url": self.server.url, "audiences": [AUDIENCE],
                "certificateAuthority": self.server.certificate,
            },
            "claimMappings": {
                "username": {"claim": "sub", "prefix": ""},
                "groups": {"claim": "groups", "prefix": ""},
            },
        })
    }

    /// Returns a token with these claims, and defaults for `iss`, `aud` and `exp`.
    pub fn token(&self, claims: Value) -> String {
        let mut all = json!({"iss": self.server.url, "aud": AUDIENCE, "exp": now_secs() + 3600});
        for (name, value) in claims.as_object().expect("an object") {
            all[name] = value.clone();
        }
        let (id, key) = self.state().keys.last().expect("a key").clone();
        let sign =
            |text: &[u8]| key.sign(&SystemRandom::new(), text).expect("sign").as_ref().to_vec();
        encode(&json!({"alg": "ES256", "kid": id.to_string()}), &all, sign)
    }

    /// Publishes a new key, and signs with it from now on.
    pub fn add_key(&self) {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("generate a key");
        let keys = &mut self.state().keys;
        keys.push((keys.last().map_or(0, |(id, _)| id + 1), Arc::new(key)));
    }

    pub fn withdraw_old_keys(&self) {
        let keys = &mut self.state().keys;
        keys.drain(..keys.len() - 1);
    }

    /// Lets `fault` answer requests. If it returns `None`, the issuer answers as usual.
    pub fn set_fault(&self, fault: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static) {
        self.state().fault = Some(Arc::new(fault));
    }

    pub fn n_requests(&self) -> usize {
        self.state().n_requests
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("no thread has panicked")
    }
}

fn respond(state: &Mutex<State>, request: &Request) -> Reply {
    let (url, keys, fault) = {
        let mut state = state.lock().expect("no thread has panicked");
        state.n_requests += 1;
        (state.url.clone(), state.keys.clone(), state.fault.clone())
    };
    if let Some(reply) = fault.and_then(|fault| fault(request)) {
        return reply;
    }
    if request.path() == "/.well-known/openid-configuration" {
        return Reply::new(200, json!({"issuer": url, "jwks_uri": format!("{url}/keys")}));
    }
    let web_key = |(id, key): &(usize, Arc<EcdsaKeyPair>)| {
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": id.to_string(), "x": BASE64.encode(x), "y": BASE64.encode(y)})
    };
    let body = json!({"keys": keys.iter().map(web_key).collect::<Vec<_>>()});
    Reply { headers: "cache-control: public, max-age=2\r\n".into(), ..Reply::new(200, body) }
}
