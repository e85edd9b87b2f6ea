//! Obtains real credentials for an identity.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use it::h2::Headers;
use serde_json::{Value, json};

use super::super::cell::{DISCOVERY, SECRETS, SERVICE_ACCOUNTS};
use super::super::client::{Client, Credentials, Request};
use super::super::identities::{self, Identity, Login, Revocation, User};
use super::super::layout::Ws;
use super::{CLUSTER_NAME, SCOPES, WARRANT, World};

/// The only name in `--requestheader-allowed-names`.
pub const PROXY_NAME: &str = "front-proxy";

/// Returns the contents of `--token-auth-file`. Each user's name is also the token.
pub fn token_file() -> String {
    let line = |identity: Identity| match identity.login {
        Login::Token(User { name, groups, .. }) if groups.is_empty() => {
            Some(format!("{name},{name},{name}\n"))
        }
        Login::Token(User { name, groups, .. }) => {
            Some(format!("{name},{name},{name},\"{}\"\n", groups.join(",")))
        }
        _ => None,
    };
    identities::all().into_iter().filter_map(line).collect::<BTreeSet<_>>().into_iter().collect()
}

impl World {
    pub fn log_in(&self, identity: &Identity) -> Credentials {
        let mut credentials = self.credentials(&identity.login);
        if let Some(user) = &identity.impersonates {
            credentials.headers.extend(user_headers("impersonate", user));
        }
        credentials
    }

    pub fn credentials(&self, login: &Login) -> Credentials {
        let proxy = |name, user| Credentials {
            certificate: Some(Arc::new(self.proxy_ca.issue(name, None))),
            headers: user_headers("x-remote", user),
        };
        let token = match login {
            Login::Anonymous => return Credentials::default(),
            Login::Proxy(user) => return proxy(PROXY_NAME, user),
            Login::UnlistedProxy(user) => return proxy("unlisted", user),
            Login::Certificate(user) => {
                let issued = self.client_ca.issue(&user.name, user.groups.first().map(|g| &**g));
                return Credentials { certificate: Some(Arc::new(issued)), headers: Vec::new() };
            }
            Login::InvalidToken => "invalid".into(),
            Login::Admin(name) => self.server.token(name),
            Login::Token(user) => user.name.clone(),
            Login::Oidc(idp, user) => {
                let mut claims = json!({"sub": user.name, "groups": user.groups});
                for key in [SCOPES, CLUSTER_NAME, WARRANT] {
                    claims[key] = user.extra_values(key).iter().map(|v| self.expand(v)).collect();
                }
                self.issuers[*idp as usize].token(claims)
            }
            Login::Bound(ws, name) => self.bound_token(*ws, name),
            Login::Legacy(ws, name) => self.legacy_token(*ws, name),
            Login::Revoked(revocation) => self.revoked_token(*revocation),
        };
        Credentials::bearer(&token)
    }

    fn ensure_account(&self, ws: Ws, name: &str) {
        let url = self.expand(&format!("/clusters/{ws}/{}", SERVICE_ACCOUNTS.collection()));
        let created = self.server.shard_admin("POST", &url, &json!({"metadata": {"name": name}}));
        assert!(matches!(created.code, 201 | 409), "{}", created.text());
    }

    fn bound_token(&self, ws: Ws, name: &str) -> String {
        self.ensure_account(ws, name);
        let path = format!("{}/{name}/token", SERVICE_ACCOUNTS.collection());
        let spec = json!({"expirationSeconds": 86_400});
        let request = super::object("authentication.k8s.io/v1", "TokenRequest", name, spec);
        self.send("POST", ws, &path, &request)["status"]["token"].as_str().expect("a token").into()
    }

    fn legacy_token(&self, ws: Ws, name: &str) -> String {
        self.ensure_account(ws, name);
        let secret = json!({
            "metadata": {"name": name, "annotations": {"kubernetes.io/service-account.name": name}},
            "type": "kubernetes.io/service-account-token",
        });
        self.send("POST", ws, &SECRETS.collection(), &secret);
        let path = format!("{}/{name}", SECRETS.collection());
        let secret = self.wait_for(ws, &path, |secret| secret["data"]["token"].is_string());
        let token = BASE64.decode(secret["data"]["token"].as_str().expect("a token"));
        String::from_utf8(token.expect("base64")).expect("text")
    }

    /// Returns a token that the server has accepted, and so may have cached, before its revocation.
    fn revoked_token(&self, revocation: Revocation) -> String {
        let name = &format!("{revocation:?}").to_lowercase();
        let (token, resource) = match revocation {
            Revocation::DeletedSecret => (self.legacy_token(Ws::Own, name), SECRETS),
            _ => (self.bound_token(Ws::Own, name), SERVICE_ACCOUNTS),
        };
        let request = Request::get(format!("/clusters/<Own>/{}", DISCOVERY.path()));
        let response = Client::new(self).send(&Credentials::bearer(&token), &request);
        assert_eq!(response.code, 200, "{}", response.text());
        self.send("DELETE", Ws::Own, &format!("{}/{name}", resource.collection()), &Value::Null);
        if matches!(revocation, Revocation::RecreatedAccount) {
            self.ensure_account(Ws::Own, name);
        }
        token
    }
}

/// Encodes a user as the headers of a proxy or of an impersonation, depending on `prefix`.
fn user_headers(prefix: &str, user: &User) -> Headers {
    let groups = user.groups.iter().map(|group| (format!("{prefix}-group"), group.clone()));
    let extra =
        |(key, value): (&str, _)| (format!("{prefix}-extra-{}", key.replace('/', "%2f")), value);
    let name = (format!("{prefix}-user"), user.name.clone());
    [name].into_iter().chain(groups).chain(user.extras().into_iter().map(extra)).collect()
}
