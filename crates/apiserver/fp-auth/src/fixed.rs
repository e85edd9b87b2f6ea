//! Credentials that never change while the server runs: static tokens and client certificates.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use sha2::{Digest, Sha256};

use crate::login::{Authenticator, InvalidCredentials, Login, Token, TokenHash, hash_token};
use crate::{CREDENTIAL_ID, User};

/// Authenticates a fixed set of tokens. Looking up their hashes keeps the timing from revealing
/// anything about valid tokens.
pub struct StaticTokens(HashMap<TokenHash, Arc<User>>);

impl FromIterator<(TokenHash, User)> for StaticTokens {
    fn from_iter<I: IntoIterator<Item = (TokenHash, User)>>(tokens: I) -> Self {
        let login = |(hash, user): (_, User)| (hash, Arc::new(user.authenticated()));
        Self(tokens.into_iter().map(login).collect())
    }
}

#[async_trait]
impl Authenticator for StaticTokens {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        Ok(self.0.get(&token.hash).cloned().map(Login::new))
    }
}

/// An error loading a token file.
#[derive(Debug, thiserror::Error)]
pub enum TokenFileError {
    #[error("cannot read token file {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("token file {path} line {line}: {reason}")]
    Line { path: PathBuf, line: usize, reason: &'static str },
}

impl StaticTokens {
    /// Loads `--token-auth-file`, a CSV file with the columns token, user, uid and, optionally,
    /// quoted groups.
    pub fn load(path: &Path) -> Result<Self, TokenFileError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| TokenFileError::Read { path: path.to_owned(), source })?;
        let mut users = Vec::new();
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
            let user = User { name: name.clone(), uid: uid.clone(), groups, ..User::default() };
            users.push((hash_token(token), user));
        }
        Ok(users.into_iter().collect())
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

/// The subject attribute from which Kubernetes' x509 authenticator reads the uid.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

/// Returns the user of a client certificate that the TLS layer has verified. The common name is the
/// user name, and the organizations are the groups.
pub fn user_from_cert(der: &[u8]) -> Result<User, InvalidCredentials> {
    let (_, cert) = x509_parser::parse_x509_certificate(der)
        .map_err(|e| InvalidCredentials(format!("certificate: {e}")))?;
    let subject = cert.subject();
    let text =
        |a: &x509_parser::x509::AttributeTypeAndValue<'_>| a.as_str().ok().map(str::to_owned);
    let name = subject.iter_common_name().filter_map(text).last().unwrap_or_default();
    if name.is_empty() {
        return Err(InvalidCredentials("the certificate has no common name".into()));
    }
    let groups = subject.iter_organization().filter_map(text).collect();
    let uid = subject
        .iter_attributes()
        .find(|a| a.attr_type().to_id_string() == UID_OID)
        .and_then(text)
        .unwrap_or_default();
    let id = format!("X509SHA256={}", hex::encode(Sha256::digest(der)));
    let extra = [(CREDENTIAL_ID.to_owned(), vec![id])].into();
    Ok(User { name, uid, groups, extra, ..User::default() }.authenticated())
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
}
