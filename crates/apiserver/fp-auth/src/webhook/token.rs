//! Authenticates tokens with a webhook (apiserver's `plugin/pkg/authenticator/token/webhook`).

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::json;

use super::{Post, Reviewer};
use crate::User;
use crate::login::{Authenticator, InvalidCredentials, Login, Token};

pub struct TokenWebhook {
    reviewer: Reviewer<ReviewStatus>,
    ttl: Duration,
}

/// The fields are optional because Go encodes empty lists and maps as null.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    authenticated: bool,
    user: Option<UserInfo>,
    audiences: Option<Vec<String>>,
    error: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct UserInfo {
    username: String,
    uid: String,
    groups: Option<Vec<String>>,
    extra: Option<BTreeMap<String, Vec<String>>>,
}

impl TokenWebhook {
    pub fn new(post: Post, version: &str, ttl: Duration) -> Self {
        let api_version = format!("authentication.k8s.io/{version}");
        Self { reviewer: Reviewer::new(post, api_version, "TokenReview"), ttl }
    }
}

#[async_trait]
impl Authenticator for TokenWebhook {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        let spec = json!({"token": token.text, "audiences": token.audiences});
        let status = self.reviewer.review(spec, |_| self.ttl).await;
        let status = status.map_err(|_| "the authentication webhook did not answer")?;
        if !status.authenticated {
            let error = status.error.as_ref().filter(|error| !error.is_empty());
            return error
                .map_or(Ok(None), |error| Err(error.replace(token.text, "[token]").into()));
        }
        let UserInfo { username: name, uid, groups, extra } =
            status.user.clone().unwrap_or_default();
        if name.is_empty() {
            return Err("the authentication webhook returned no user name".into());
        }
        let (groups, extra) = (groups.unwrap_or_default(), extra.unwrap_or_default());
        let user = User { name, uid, groups, extra, ..User::default() }.authenticated();
        let audiences = status.audiences.clone().filter(|audiences| !audiences.is_empty());
        Ok(Some(Login { audiences, ..Login::new(user) }))
    }
}
