//! Authenticates bootstrap tokens (`--enable-bootstrap-token-auth`). As in kcp, their Secrets are in
//! the namespace `kube-system` of `system:admin`, which tenants cannot write.
//!
//! Source: Kubernetes' `plugin/pkg/auth/authenticator/token/bootstrap`.

use std::sync::Arc;

use async_trait::async_trait;
use fp_auth::User;
use fp_auth::login::{Authenticator, InvalidCredentials, Login, Token, now_secs};
use fp_base::ClusterName;
use fp_informer::{ObjectKey, Table};
use fp_object::Object;
use fp_object::meta::Meta;
use subtle::ConstantTimeEq;

use crate::secret;

const SECRET_TYPE: &str = "bootstrap.kubernetes.io/token";
const GROUP: &str = "system:bootstrappers";

pub struct BootstrapTokens {
    pub secrets: Arc<Table>,
}

#[async_trait]
impl Authenticator for BootstrapTokens {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        let is_well_formed = |(id, password): &(&str, &str)| id.len() == 6 && password.len() == 16;
        let Some((id, password)) = token.text.split_once('.').filter(is_well_formed) else {
            return Ok(None);
        };
        let key = ObjectKey {
            cluster: ClusterName::system("admin"),
            namespace: "kube-system".into(),
            name: format!("bootstrap-token-{id}").into(),
        };
        let secret = self.secrets.get(&key).map(|entry| entry.object());
        Ok(secret.and_then(|secret| user(&secret, id, password, now_secs())).map(Login::new))
    }
}

fn user(secret: &Object, id: &str, password: &str, now_secs: i64) -> Option<User> {
    let field = |key| secret::text(secret, key);
    let is_current = match &*field("expiration") {
        "" => true,
        text => fp_go::time::parse(text).is_some_and(|end| now_secs <= end.unix_timestamp()),
    };
    let extra_groups = field("auth-extra-groups");
    let mut groups: Vec<&str> = extra_groups.split(',').filter(|group| !group.is_empty()).collect();
    let is_valid = bool::from(field("token-secret").as_bytes().ct_eq(password.as_bytes()))
        && secret.text(&["type"]) == Some(SECRET_TYPE)
        && !secret.is_deleting()
        && field("token-id") == id
        && field("usage-bootstrap-authentication") == "true"
        && is_current
        && groups.iter().all(|group| group.starts_with("system:bootstrappers:"));
    groups.push(GROUP);
    groups.sort_unstable();
    groups.dedup();
    is_valid.then(|| User::new(&format!("system:bootstrap:{id}"), &groups).authenticated())
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    use super::*;

    fn check(key: &str, value: &str, want: Option<&str>) {
        let mut secret = json!({"type": SECRET_TYPE, "data": {}});
        let valid = [
            ("token-id", "abcdef"),
            ("token-secret", "0123456789abcdef"),
            ("usage-bootstrap-authentication", "true"),
        ];
        for (key, value) in valid.into_iter().chain([(key, value)]) {
            secret["data"][key] = STANDARD.encode(value).into();
        }
        let got = user(secret.as_object().unwrap(), "abcdef", "0123456789abcdef", 1_000_000_000);
        assert_eq!(got.map(|user| user.groups.join(" ")).as_deref(), want, "{key}={value}");
    }

    #[test]
    fn checks_every_field() {
        let accepted = Some("system:bootstrappers system:authenticated");
        check("expiration", "2030-01-01T00:00:00Z", accepted);
        check("expiration", "2000-01-01T00:00:00Z", None);
        check("expiration", "soon", None);
        check("token-secret", "0123456789abcdeg", None);
        check("token-id", "abcdeg", None);
        check("usage-bootstrap-authentication", "false", None);
        check("auth-extra-groups", "system:masters", None);
        let with_extra = Some("system:bootstrappers system:bootstrappers:a system:authenticated");
        check("auth-extra-groups", "system:bootstrappers:a", with_extra);
    }
}
