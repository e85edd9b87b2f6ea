//! Authenticators for hashed admin tokens, the token file and client certificates.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::{AUTHENTICATED, Authenticator, Credentials, InvalidCredentials, User};

/// The maximum length of a bearer token.
pub const TOKEN_BYTES_MAX: usize = 16 * 1024;

/// A raw SHA-256 digest.
pub type TokenHash = [u8; 32];

/// Returns the SHA-256 of a token, as stored in `.admin-token-store`.
pub fn hash_token(token: &str) -> TokenHash {
    Sha256::digest(token.as_bytes()).into()
}

/// Authenticates tokens against a list of hashes, comparing each in constant time.
pub struct HashedTokens(pub Vec<(TokenHash, User)>);

#[async_trait]
impl Authenticator for HashedTokens {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<User>, InvalidCredentials> {
        let Some(token) = credentials.token else { return Ok(None) };
        let hash = hash_token(token);
        let found = self.0.iter().fold(None, |found, (known, user)| {
            if bool::from(known.ct_eq(&hash)) { Some(user) } else { found }
        });
        Ok(found.cloned())
    }
}

/// Authenticates tokens from `--token-auth-file`, a CSV file with the columns token, user, uid and,
/// optionally, quoted groups.
pub struct TokenFile(HashMap<TokenHash, User>);

/// An error loading a token file.
#[derive(Debug, thiserror::Error)]
pub enum TokenFileError {
    #[error("cannot read token file {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("token file {path} line {line}: {reason}")]
    Line { path: PathBuf, line: usize, reason: &'static str },
}

impl TokenFile {
    /// Loads a token file. Fails if a line has an unclosed quote or fewer than three columns.
    pub fn load(path: &Path) -> Result<Self, TokenFileError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| TokenFileError::Read { path: path.to_owned(), source })?;
        let mut users = HashMap::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let fail =
                |reason| TokenFileError::Line { path: path.to_owned(), line: index + 1, reason };
            let columns = parse_csv_line(line).ok_or_else(|| fail("a quote is not closed"))?;
            let [token, name, uid, rest @ ..] = columns.as_slice() else {
                return Err(fail("fewer than three columns (token, user, uid)"));
            };
            if token.is_empty() {
                continue;
            }
            let mut groups: Vec<String> = rest
                .first()
                .map(|g| g.split(',').map(|g| g.trim().to_owned()).collect())
                .unwrap_or_default();
            groups.retain(|g| !g.is_empty());
            add_authenticated(&mut groups);
            let user = User { name: name.clone(), uid: uid.clone(), groups, ..User::default() };
            users.insert(hash_token(token), user);
        }
        Ok(Self(users))
    }
}

/// Splits a CSV line. Fields may be quoted, with `""` as an escaped quote. Returns `None` if a
/// quote is not closed.
fn parse_csv_line(line: &str) -> Option<Vec<String>> {
    let mut fields = vec![String::new()];
    let mut chars = line.chars().peekable();
    let mut quoted = false;
    while let Some(c) = chars.next() {
        let field = fields.last_mut().expect("starts with one field");
        match (c, quoted) {
            ('"', true) if chars.peek() == Some(&'"') => {
                chars.next();
                field.push('"');
            }
            ('"', _) => quoted = !quoted,
            (',', false) => fields.push(String::new()),
            (' ', false) if field.is_empty() => {}
            (c, _) => field.push(c),
        }
    }
    (!quoted).then_some(fields)
}

fn add_authenticated(groups: &mut Vec<String>) {
    if !groups.iter().any(|g| g == AUTHENTICATED) {
        groups.push(AUTHENTICATED.to_owned());
    }
}

#[async_trait]
impl Authenticator for TokenFile {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<User>, InvalidCredentials> {
        // Looking up the hash keeps the timing from revealing anything about valid tokens.
        Ok(credentials.token.and_then(|t| self.0.get(&hash_token(t))).cloned())
    }
}

/// Authenticates client certificates. The common name becomes the user name and the organizations
/// become groups. The TLS layer has already verified any certificate in [`Credentials`].
pub struct CertAuthenticator;

#[async_trait]
impl Authenticator for CertAuthenticator {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<User>, InvalidCredentials> {
        let Some(der) = credentials.client_cert else { return Ok(None) };
        user_from_cert(der).map(Some)
    }
}

/// The subject attribute from which Kubernetes' x509 authenticator reads the uid.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

fn user_from_cert(der: &[u8]) -> Result<User, InvalidCredentials> {
    let (_, cert) = x509_parser::parse_x509_certificate(der)
        .map_err(|e| InvalidCredentials(format!("certificate: {e}")))?;
    let subject = cert.subject();
    let text =
        |a: &x509_parser::x509::AttributeTypeAndValue<'_>| a.as_str().ok().map(str::to_owned);
    let name = subject.iter_common_name().filter_map(text).last().unwrap_or_default();
    if name.is_empty() {
        return Err(InvalidCredentials("the certificate has no common name".into()));
    }
    let mut groups: Vec<String> = subject.iter_organization().filter_map(text).collect();
    add_authenticated(&mut groups);
    let uid = subject
        .iter_attributes()
        .find(|a| a.attr_type().to_id_string() == UID_OID)
        .and_then(text)
        .unwrap_or_default();
    Ok(User { name, uid, groups, ..User::default() })
}

/// Tries each authenticator in order. Rejects a token that none of them recognizes. A caller
/// without credentials is anonymous if `anonymous` is set.
pub struct Chain {
    pub authenticators: Vec<Arc<dyn Authenticator>>,
    pub anonymous: bool,
}

#[async_trait]
impl Authenticator for Chain {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<User>, InvalidCredentials> {
        if credentials.token.is_some_and(|t| t.len() > TOKEN_BYTES_MAX) {
            return Err(InvalidCredentials("the token is too long".into()));
        }
        let mut last_error = None;
        for authenticator in &self.authenticators {
            match authenticator.authenticate(credentials).await {
                Ok(Some(user)) => return Ok(Some(user)),
                Ok(None) => {}
                Err(error) => last_error = Some(error),
            }
        }
        match (last_error, credentials.token) {
            (Some(error), _) => Err(error),
            (None, Some(_)) => Err(InvalidCredentials("the token is not known".into())),
            (None, None) if self.anonymous => Ok(Some(User::anonymous())),
            (None, None) => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_csv_lines() {
        let check = |line: &str, want: Option<&[&str]>| {
            assert_eq!(
                parse_csv_line(line),
                want.map(|w| w.iter().map(|s| (*s).to_owned()).collect()),
                "{line}"
            );
        };
        check(r#"t,u,1,"a,b""#, Some(&["t", "u", "1", "a,b"]));
        check(r#"t, u, 1"#, Some(&["t", "u", "1"]));
        check(r#"t,"a ""q""",1"#, Some(&["t", r#"a "q""#, "1"]));
        check(r#"t,"u"#, None);
    }

    async fn describe_caller(chain: &Chain, token: Option<&str>) -> String {
        let credentials = Credentials { token, client_cert: None };
        match chain.authenticate(&credentials).await {
            Ok(Some(user)) => format!("{} {}", user.name, user.groups.join("+")),
            Ok(None) => "nobody".into(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn authenticates_tokens() {
        let user = User::new("kcp-admin", &["system:kcp:admin", AUTHENTICATED]);
        let tokens = HashedTokens(vec![(hash_token("secret"), user)]);
        let mut chain = Chain { authenticators: vec![Arc::new(tokens)], anonymous: true };
        assert_eq!(
            describe_caller(&chain, Some("secret")).await,
            "kcp-admin system:kcp:admin+system:authenticated"
        );
        assert_eq!(
            describe_caller(&chain, Some("wrong")).await,
            "credentials are not valid: the token is not known"
        );
        assert_eq!(describe_caller(&chain, None).await, "system:anonymous system:unauthenticated");
        chain.anonymous = false;
        assert_eq!(describe_caller(&chain, None).await, "nobody");
    }
}
