//! Encodes and decodes the continue tokens of paginated lists.
//!
//! The format follows Kubernetes' `storage/continue.go`: the base64 encoding of
//! `{"v":"meta.k8s.io/v1","rv":n,"start":key}`, where `key` is the last item's key followed by a
//! NUL. Our keys start with the cluster, so that we can reject tokens from another cluster or
//! namespace.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fp_base::{ClusterName, ClusterScope, Revision};
use fp_informer::ObjectKey;
use fp_object::status::Status;
use serde::{Deserialize, Serialize};

const VERSION: &str = "meta.k8s.io/v1";
/// The maximum length of a token. This is many times the length of any valid key.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

#[derive(Serialize, Deserialize)]
struct WireToken {
    #[serde(default)]
    v: String,
    #[serde(default)]
    rv: i64,
    #[serde(default)]
    start: String,
}

/// The starting point of the next page.
#[derive(Debug, PartialEq, Eq)]
pub struct ContinueToken {
    /// The revision to list at. `None` means the latest revision, which is not consistent with
    /// earlier pages.
    pub revision: Option<Revision>,
    /// The last object of the previous page.
    pub after: ObjectKey,
}

impl ContinueToken {
    pub fn encode(&self) -> String {
        let ObjectKey { cluster, namespace, name } = &self.after;
        let start = match &**namespace {
            "" => format!("{cluster}/{name}\0"),
            namespace => format!("{cluster}/{namespace}/{name}\0"),
        };
        let wire = WireToken { v: VERSION.into(), rv: self.revision.map_or(-1, |r| r.0), start };
        URL_SAFE_NO_PAD
            .encode(serde_json::to_vec(&wire).expect("strings and integers always serialize"))
    }

    /// Decodes a token and checks that it belongs to a list in `scope` and `namespace`.
    pub fn decode(
        text: &str,
        scope: &ClusterScope,
        namespaced: bool,
        namespace: Option<&str>,
    ) -> Result<Self, Status> {
        let bad = |reason: &str| {
            Status::bad_request(format!(
                "invalid continue token: continue key is not valid{reason}"
            ))
        };
        if text.len() > TOKEN_BYTES_MAX {
            return Err(bad(": too long"));
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| bad(": illegal base64 data"))?;
        let wire: WireToken =
            serde_json::from_slice(&bytes).map_err(|_| bad(": malformed JSON"))?;
        if wire.v != VERSION {
            return Err(bad(&format!(
                ": server does not recognize this encoded version {}",
                wire.v
            )));
        }
        if wire.rv == 0 || wire.rv < -1 {
            return Err(bad(": incorrect encoded start resourceVersion (version meta.k8s.io/v1)"));
        }
        let start = wire.start.strip_suffix('\0').unwrap_or(&wire.start);
        let parts: Vec<&str> = start.split('/').collect();
        let invalid_key = || bad(&format!(": {start}"));
        let (cluster, token_namespace, name) = match (namespaced, parts.as_slice()) {
            (true, [cluster, namespace, name]) => (*cluster, *namespace, *name),
            (false, [cluster, name]) => (*cluster, "", *name),
            _ => return Err(invalid_key()),
        };
        let is_segment =
            |s: &str| !s.is_empty() && s != "." && s != ".." && !s.contains(['\0', '%']);
        let cluster = ClusterName::parse(cluster).map_err(|_| invalid_key())?;
        let is_well_formed = is_segment(name) && (!namespaced || is_segment(token_namespace));
        let is_in_scope =
            scope.contains(cluster.as_str()) && namespace.is_none_or(|n| n == token_namespace);
        if !is_well_formed || !is_in_scope {
            return Err(invalid_key());
        }
        let revision = (wire.rv > 0).then_some(Revision(wire.rv));
        Ok(Self {
            revision,
            after: ObjectKey { cluster, namespace: token_namespace.into(), name: name.into() },
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn token(revision: Option<i64>, cluster: &str) -> String {
        let cluster = ClusterName::parse(cluster).expect("valid cluster name");
        let after = ObjectKey { cluster, namespace: "default".into(), name: "a".into() };
        ContinueToken { revision: revision.map(Revision), after }.encode()
    }

    fn forged(json: &str) -> String {
        URL_SAFE_NO_PAD.encode(json)
    }

    #[test]
    fn rejects_foreign_and_malformed_tokens() {
        let scope = ClusterScope::One(ClusterName::root());
        let show = |text: &str| match ContinueToken::decode(text, &scope, true, Some("default")) {
            Ok(token) => format!("{:?} {}", token.revision, token.after.name),
            Err(status) => format!("{} {}", status.code, status.message),
        };
        let cases = [
            token(Some(7), "root"),
            token(None, "root"),
            token(Some(7), "other"),
            forged(r#"{"v":"meta.k8s.io/v1","rv":7,"start":"root/default/../x"}"#),
            forged(r#"{"v":"meta.k8s.io/v1","rv":7,"start":"root/default/.."}"#),
            forged(r#"{"v":"meta.k8s.io/v1","rv":7,"start":"root/kube-system/a"}"#),
            forged(r#"{"v":"meta.k8s.io/v1","rv":0,"start":"root/default/a"}"#),
            forged(r#"{"v":"meta.k8s.io/v2","rv":7,"start":"root/default/a"}"#),
            forged("7"),
            "***".into(),
        ];
        expect![[r#"
            Some(Revision(7)) a
            None a
            400 invalid continue token: continue key is not valid: other/default/a
            400 invalid continue token: continue key is not valid: root/default/../x
            400 invalid continue token: continue key is not valid: root/default/..
            400 invalid continue token: continue key is not valid: root/kube-system/a
            400 invalid continue token: continue key is not valid: incorrect encoded start resourceVersion (version meta.k8s.io/v1)
            400 invalid continue token: continue key is not valid: server does not recognize this encoded version meta.k8s.io/v2
            400 invalid continue token: continue key is not valid: malformed JSON
            400 invalid continue token: continue key is not valid: illegal base64 data"#]]
        .assert_eq(&cases.map(|c| show(&c)).join("\n"));
    }
}
