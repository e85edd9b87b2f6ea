//! The checks of an ID token that need no key.

use std::sync::Arc;

use fp_auth::User;
use fp_auth::login::InvalidCredentials;
use fp_go::Budget;
use fp_object::field::{FieldError, Path};

use super::config::{IssuerConfig, JwtAuthenticator};
use super::expression::{Compiler, Evaluator};
use super::mapping::Mapping;
use crate::jwt::Jwt;

/// The allowed clock skew between the issuer and this server, as in Kubernetes.
const CLOCK_SKEW_SECS: i64 = 300;
const AUDIENCES_SHOWN_MAX: usize = 8;

/// A validated and compiled [`JwtAuthenticator`].
pub struct Verifier {
    pub config: Arc<JwtAuthenticator>,
    mapping: Mapping,
}

impl Verifier {
    /// `budget` limits the work on regular expressions.
    pub fn compile(
        config: Arc<JwtAuthenticator>,
        path: &Path<'_>,
        budget: &Budget,
    ) -> Result<Self, Vec<FieldError>> {
        let mut compiler = Compiler::new(budget);
        config.issuer.validate(&path.child("issuer"), &mut compiler.errors);
        let mapping = Mapping::compile(&config, path, &mut compiler);
        if compiler.errors.is_empty() { Ok(Self { config, mapping }) } else { Err(compiler.errors) }
    }

    /// Returns the user of a token whose signature has been verified.
    pub fn user(&self, jwt: &Jwt, budget: &Budget) -> Result<User, InvalidCredentials> {
        let claims = jwt.claims();
        let user = self.mapping.user(&claims, &mut Evaluator::new(&claims.0, budget));
        user.map_err(|reason| format!("oidc: {reason}").into())
    }
}

/// Checks that a token is current and meant for this server, and returns its expiry.
pub fn check_validity(
    issuer: &IssuerConfig,
    jwt: &Jwt,
    now_secs: i64,
) -> Result<i64, InvalidCredentials> {
    let claims = jwt.claims();
    let expires_secs = claims.time("exp")?.ok_or("oidc: the token has no expiry")?;
    let audiences = claims.strings("aud")?;
    if now_secs >= expires_secs {
        Err("oidc: the token is expired".into())
    } else if claims.time("nbf")? > Some(now_secs + CLOCK_SKEW_SECS) {
        Err("oidc: the token is not valid yet; check the clocks".into())
    } else if !issuer.audiences.iter().any(|own| audiences.contains(own)) {
        let expected = issuer.audiences.iter().take(AUDIENCES_SHOWN_MAX);
        let expected: Vec<_> = expected.map(|own| &own[..own.floor_char_boundary(100)]).collect();
        Err(format!("oidc: the token's audience must be one of {expected:?}").into())
    } else {
        Ok(expires_secs)
    }
}

#[cfg(test)]
mod tests;
