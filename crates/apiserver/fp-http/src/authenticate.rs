//! Finds out who the caller is. As in Kubernetes, the first of these that succeeds wins: the headers
//! of a trusted proxy, a client certificate, a bearer token, and anonymous access.
//!
//! Invariants: identity headers are only read on a connection whose certificate the proxy CA has
//! issued. A caller with invalid credentials is rejected, and never treated as anonymous.
//!
//! Sources: apiserver's `endpoints/filters/authentication.go` and `authentication/request`.

use std::sync::Arc;

use fp_auth::User;
use fp_auth::fixed::user_from_cert;
use fp_auth::login::{Chain, InvalidCredentials, Login};
use fp_base::ClusterScope;
use fp_net::Peer;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use fp_verbs::limits::memory;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, HeaderName};

use crate::impersonate::decode_key;

/// The ways in which callers can identify themselves.
pub struct Authentication {
    pub tokens: Arc<Chain>,
    pub proxy: Option<ProxyHeaders>,
    pub anonymous: Anonymous,
}

/// The paths that callers without credentials may request, subject to authorization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anonymous {
    Everywhere,
    Only(Vec<String>),
}

/// The `--requestheader-*` flags.
#[derive(Clone, Debug)]
pub struct ProxyHeaders {
    /// The common names of the certificates that may send these headers. Empty allows any.
    pub allowed_names: Vec<String>,
    pub username: Vec<HeaderName>,
    pub uid: Vec<HeaderName>,
    pub groups: Vec<HeaderName>,
    pub extra_prefixes: Vec<HeaderName>,
}

impl Authentication {
    /// Sets the caller of the context from the request's credentials.
    pub(crate) async fn run(
        &self,
        context: &mut RequestContext,
        head: &Parts,
        peer: &Peer,
    ) -> Result<(), Status> {
        let login = self.login(context, &head.headers, peer).await.map_err(|reason| {
            context.authentication_error = Some(reason.0);
            Status::unauthorized()
        })?;
        if login.user.name != fp_auth::ANONYMOUS {
            peer.owner.get_or_init(|| memory::payer(&login.user).into_owned());
        }
        context.set_caller(login.user.clone());
        context.login = Some(login);
        Ok(())
    }

    async fn login(
        &self,
        context: &RequestContext,
        headers: &HeaderMap,
        peer: &Peer,
    ) -> Result<Arc<Login>, InvalidCredentials> {
        match (self.by_certificate(headers, peer), bearer_token(headers)) {
            (Ok(Some(user)), _) => Ok(Arc::new(Login::new(user))),
            (_, Some(token)) => {
                let cluster = context.cluster.as_ref().and_then(ClusterScope::one);
                self.tokens.authenticate(token, cluster, self.tokens.audiences()).await
            }
            (Err(error), None) => Err(error),
            (Ok(None), None) if self.anonymous.allows(context.attributes().path) => {
                Ok(Arc::new(Login::new(User::anonymous())))
            }
            (Ok(None), None) => Err("no credentials".into()),
        }
    }

    /// Returns `None` if the client sent no certificate, or if a proxy forwards an anonymous request.
    fn by_certificate(
        &self,
        headers: &HeaderMap,
        peer: &Peer,
    ) -> Result<Option<Arc<User>>, InvalidCredentials> {
        let invalid = |reason: &str| format!("the client certificate is not valid: {reason}");
        let Some(cert) = peer.cert.trusted().map_err(invalid)? else { return Ok(None) };
        // A connection's certificate never changes, so we only parse it once.
        let subject =
            peer.cert_cache.get_or_init(|| Box::new(user_from_cert(&cert.der).map(Arc::new)));
        let subject: &Result<Arc<User>, InvalidCredentials> =
            subject.downcast_ref().expect("only this function fills the cache");
        let name = subject.as_ref().map_or("", |user| &user.name);
        match self.proxy.as_ref().filter(|proxy| cert.by_proxy_ca && proxy.allows(name)) {
            // Even if the client CA accepts it too, a proxy's callers must not become the proxy.
            Some(proxy) if !cert.by_client_ca || !proxy.allowed_names.is_empty() => {
                Ok(proxy.user(headers))
            }
            Some(_) => Err(invalid(
                "both client CAs accept it, so --requestheader-allowed-names must list the proxies",
            )
            .into()),
            None if cert.by_client_ca => subject.clone().map(Some),
            None => Err(invalid("its name is not in --requestheader-allowed-names").into()),
        }
    }
}

impl Anonymous {
    fn allows(&self, path: Option<&str>) -> bool {
        match self {
            Self::Everywhere => true,
            Self::Only(paths) => paths.iter().any(|allowed| Some(&**allowed) == path),
        }
    }
}

impl ProxyHeaders {
    fn allows(&self, common_name: &str) -> bool {
        self.allowed_names.is_empty() || self.allowed_names.iter().any(|name| name == common_name)
    }

    fn user(&self, headers: &HeaderMap) -> Option<Arc<User>> {
        let text =
            |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let first = |names: &[HeaderName]| {
            names
                .iter()
                .filter_map(|name| headers.get(name))
                .find(|value| !value.is_empty())
                .map(text)
        };
        let groups = self.groups.iter().flat_map(|name| headers.get_all(name));
        let mut user = User {
            name: first(&self.username)?,
            uid: first(&self.uid).unwrap_or_default(),
            groups: groups.filter(|value| !value.is_empty()).map(text).collect(),
            ..User::default()
        };
        for (name, value) in headers {
            let mut prefixes = self.extra_prefixes.iter();
            if let Some(key) =
                prefixes.find_map(|prefix| name.as_str().strip_prefix(prefix.as_str()))
            {
                user.extra.entry(decode_key(key)).or_default().push(text(value));
            }
        }
        Some(Arc::new(user.authenticated()))
    }
}

/// Extracts the token from `Authorization: Bearer <token>`. Other schemes are ignored.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let text = std::str::from_utf8(headers.get(AUTHORIZATION)?.as_bytes()).ok()?.trim();
    let (scheme, token) = text.split_once(' ')?;
    // Like Go, use only the first word after the scheme.
    let token = token.trim().split(' ').next().unwrap_or("");
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}
