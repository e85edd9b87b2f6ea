//! The configuration of an issuer. `AuthenticationConfiguration` and kcp's
//! `WorkspaceAuthenticationConfiguration` have the same fields.
//!
//! Sources: apiserver's `apis/apiserver/{v1,validation}`.

use std::collections::HashSet;

use fp_object::field::{FieldError, Path};
use serde::Deserialize;
use x509_parser::pem::Pem;

use super::key_set::Endpoint;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct JwtAuthenticator {
    pub issuer: IssuerConfig,
    pub claim_validation_rules: Vec<ClaimRule>,
    pub claim_mappings: ClaimMappings,
    pub user_validation_rules: Vec<UserRule>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct IssuerConfig {
    pub url: String,
    #[serde(rename = "discoveryURL")]
    pub discovery_url: String,
    /// In PEM format. If it is empty, the system's roots are used.
    pub certificate_authority: String,
    pub audiences: Vec<String>,
    pub audience_match_policy: String,
}

/// Either `claim` must equal `required_value`, or `expression` must be true.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ClaimRule {
    pub claim: String,
    pub required_value: String,
    pub expression: String,
    pub message: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClaimMappings {
    pub username: ClaimOrExpression,
    pub groups: ClaimOrExpression,
    pub uid: ClaimOrExpression,
    pub extra: Vec<ExtraMapping>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClaimOrExpression {
    pub claim: String,
    pub prefix: Option<String>,
    pub expression: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ExtraMapping {
    pub key: String,
    pub value_expression: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UserRule {
    pub expression: String,
    pub message: String,
}

impl IssuerConfig {
    pub(super) fn endpoint(&self) -> Endpoint {
        let discovery_url = match &*self.discovery_url {
            "" => format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/')),
            url => url.to_owned(),
        };
        let ca_bundle = self.certificate_authority.as_bytes().into();
        Endpoint { issuer: self.url.clone(), discovery_url, ca_bundle }
    }

    pub(super) fn validate(&self, path: &Path<'_>, errors: &mut Vec<FieldError>) {
        match &*self.url {
            "" => errors.push(FieldError::required(path.child("url"), "")),
            url => errors.extend(validate_url(url, &path.child("url"))),
        }
        let (discovery, discovery_path) = (&*self.discovery_url, path.child("discoveryURL"));
        if !discovery.is_empty() {
            errors.extend(validate_url(discovery, &discovery_path));
            if discovery.trim_end_matches('/') == self.url.trim_end_matches('/') {
                let detail = "discoveryURL must be different from URL";
                errors.push(FieldError::invalid(discovery_path, discovery, detail));
            }
        }
        self.validate_audiences(path, errors);
        let is_certificate = |block: Pem| block.parse_x509().is_ok();
        let bundle = self.certificate_authority.as_bytes();
        if !bundle.is_empty()
            && !Pem::iter_from_buffer(bundle).map_while(Result::ok).any(is_certificate)
        {
            let detail = "must contain a certificate in PEM format";
            errors.push(FieldError::invalid(
                path.child("certificateAuthority"),
                "<omitted>",
                detail,
            ));
        }
    }

    fn validate_audiences(&self, path: &Path<'_>, errors: &mut Vec<FieldError>) {
        let (list_path, mut seen) = (path.child("audiences"), HashSet::new());
        if self.audiences.is_empty() {
            errors.push(FieldError::required(list_path, "at least one audience is required"));
        }
        for (index, audience) in self.audiences.iter().enumerate() {
            if audience.is_empty() {
                errors.push(FieldError::required(list_path.index(index), ""));
            } else if !seen.insert(audience) {
                errors.push(FieldError::duplicate(list_path.index(index), audience.as_str()));
            }
        }
        let policy = self.audience_match_policy.as_str();
        if policy != "MatchAny" && (self.audiences.len() > 1 || !policy.is_empty()) {
            let detail = "audienceMatchPolicy must be MatchAny for multiple audiences";
            errors.push(FieldError::invalid(path.child("audienceMatchPolicy"), policy, detail));
        }
    }
}

fn validate_url(url: &str, path: &Path<'_>) -> Option<FieldError> {
    let rest = url.strip_prefix("https://");
    let authority = rest.and_then(|rest| rest.split(['/', '?', '#']).next()).unwrap_or_default();
    // These two can contain a password, so the error does not repeat the URL.
    let (shown, detail) = if authority.contains('@') {
        ("<omitted>", "URL must not contain a username or password".to_owned())
    } else if url.contains(['?', '#']) {
        ("<omitted>", "URL must not contain a query or a fragment".to_owned())
    } else if authority.is_empty() {
        (url, "URL scheme must be https".to_owned())
    } else {
        (url, fp_go::url::parse_url(url).err()?)
    };
    Some(FieldError::invalid(path, shown, detail))
}
