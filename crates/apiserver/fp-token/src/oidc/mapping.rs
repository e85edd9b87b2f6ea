//! Turns the claims of a verified token into a user, and applies the issuer's validation rules.

use std::collections::HashSet;

use fp_auth::User;
use fp_object::Value;
use fp_object::field::{FieldError, Path};
use fp_object::names::dns1123_subdomain_errors;

use super::config::{ClaimOrExpression, ClaimRule, ExtraMapping, JwtAuthenticator};
use super::expression::{Compiler, Evaluator, Expression, Input};
use crate::jwt::Claims;

/// The maximum combined size of a user's name, uid, groups and extras.
const USER_BYTES_MAX: usize = 64 << 10;

pub struct Mapping {
    username: Option<Source>,
    groups: Option<Source>,
    uid: Option<Source>,
    extra: Vec<(String, Expression)>,
    claim_rules: Vec<Rule>,
    user_rules: Vec<Rule>,
}

enum Source {
    Claim { name: String, prefix: String },
    Expression(Expression),
}

enum Rule {
    Claim { name: String, required: String },
    Expression { expression: Expression, message: String },
}

impl Mapping {
    /// The result is only usable if this adds no errors to `compiler`.
    pub fn compile(config: &JwtAuthenticator, path: &Path<'_>, compiler: &mut Compiler) -> Self {
        let (mappings, at) = (&config.claim_mappings, path.child("claimMappings"));
        if mappings.username.claim.is_empty() && mappings.username.expression.is_empty() {
            let error =
                FieldError::required(at.child("username"), "claim or expression is required");
            compiler.errors.push(error);
        }
        for (field, source) in [("username", &mappings.username), ("groups", &mappings.groups)] {
            if !source.claim.is_empty() && source.prefix.is_none() {
                let detail = "prefix is required when claim is set. It can be set to an empty string to disable prefixing";
                compiler.errors.push(FieldError::required(at.child(field).child("prefix"), detail));
            }
        }
        let (claim_path, user_path) =
            (path.child("claimValidationRules"), path.child("userValidationRules"));
        let mapping = Self {
            username: Source::compile(&mappings.username, &at.child("username"), compiler),
            groups: Source::compile(&mappings.groups, &at.child("groups"), compiler),
            uid: Source::compile(&mappings.uid, &at.child("uid"), compiler),
            extra: compile_extra(&mappings.extra, &at.child("extra"), compiler),
            claim_rules: (config.claim_validation_rules.iter().enumerate())
                .filter_map(|(index, rule)| Rule::compile(rule, &claim_path.index(index), compiler))
                .collect(),
            user_rules: (config.user_validation_rules.iter().enumerate())
                .filter_map(|(index, rule)| {
                    let path = user_path.index(index);
                    let expression = compiler.compile_rule(
                        &rule.expression,
                        Input::User,
                        &path.child("expression"),
                    )?;
                    Some(Rule::Expression { expression, message: rule.message.clone() })
                })
                .collect(),
        };
        compiler.errors.extend(mapping.validate_email(&at));
        mapping
    }

    pub fn user(&self, claims: &Claims, evaluator: &mut Evaluator) -> Result<User, String> {
        self.claim_rules.iter().try_for_each(|rule| rule.check(claims, evaluator))?;
        let mut user = User::default();
        if let Some(source) = &self.username {
            user.name = source.username(claims, evaluator)?;
        }
        if let Some(source) = &self.groups {
            user.groups = source.groups(claims, evaluator)?;
        }
        if let Some(source) = &self.uid {
            user.uid = source.string(claims, evaluator)?;
        }
        user.extra.extend(claims.credential_id());
        for (key, expression) in &self.extra {
            check_size(&user)?;
            let values = evaluator.strings(expression)?;
            user.extra.extend((!values.is_empty()).then(|| (key.clone(), values)));
        }
        check_size(&user)?;
        evaluator.set_user(&user);
        self.user_rules.iter().try_for_each(|rule| rule.check(claims, evaluator))?;
        Ok(user)
    }

    /// Many issuers let people enter any address, so a name based on it must check that it is theirs.
    fn validate_email(&self, path: &Path<'_>) -> Option<FieldError> {
        let Some(Source::Expression(username)) = &self.username else { return None };
        let rules = self.claim_rules.iter().filter_map(|rule| match rule {
            Rule::Expression { expression, .. } => Some(expression),
            Rule::Claim { .. } => None,
        });
        let mut all = rules.chain(self.extra.iter().map(|(_, value)| value)).chain([username]);
        let detail = "claims.email_verified must be used in claimMappings.username.expression or claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email is used in claimMappings.username.expression";
        (username.selects("email") && !all.any(|expression| expression.selects("email_verified")))
            .then(|| {
                FieldError::invalid(format!("{path}.username.expression"), &*username.text, detail)
            })
    }
}

impl Source {
    fn compile(
        config: &ClaimOrExpression,
        path: &Path<'_>,
        compiler: &mut Compiler,
    ) -> Option<Self> {
        let detail = match (&*config.claim, &*config.expression, &config.prefix) {
            ("", "", _) => return None,
            (name, "", prefix) => {
                return Some(Self::Claim {
                    name: name.into(),
                    prefix: prefix.clone().unwrap_or_default(),
                });
            }
            ("", text, None) => {
                return compiler
                    .compile(text, Input::Claims, &path.child("expression"))
                    .map(Self::Expression);
            }
            ("", _, Some(_)) => "prefix can't be set when expression is set",
            _ => "claim and expression can't both be set",
        };
        compiler.errors.push(FieldError::invalid(path, "", detail));
        None
    }

    fn string(&self, claims: &Claims, evaluator: &mut Evaluator) -> Result<String, String> {
        match self {
            Self::Expression(expression) => evaluator.string(expression),
            Self::Claim { name, .. } => (claims.0.get(name).and_then(Value::as_str))
                .map(str::to_owned)
                .ok_or_else(|| format!("the claim {name} is missing or not a string")),
        }
    }

    fn username(&self, claims: &Claims, evaluator: &mut Evaluator) -> Result<String, String> {
        let username = self.string(claims, evaluator)?;
        let is_unverified = || claims.0.get("email_verified").is_some_and(|value| *value != true);
        match self {
            _ if username.is_empty() => Err("the user name is empty".into()),
            Self::Claim { name, .. } if name == "email" && is_unverified() => {
                Err("email not verified".into())
            }
            Self::Claim { prefix, .. } => Ok(format!("{prefix}{username}")),
            Self::Expression(_) => Ok(username),
        }
    }

    fn groups(&self, claims: &Claims, evaluator: &mut Evaluator) -> Result<Vec<String>, String> {
        let (name, prefix) = match self {
            Self::Expression(expression) => return evaluator.strings(expression),
            Self::Claim { name, prefix } => (name, prefix),
        };
        let is_distributed =
            claims.0.get("_claim_names").is_some_and(|names| names.get(name).is_some());
        if is_distributed && !claims.0.contains_key(name) {
            return Err(format!("the claim {name} is a distributed claim, which is not supported"));
        }
        let groups = claims.strings(name).map_err(|error| error.0)?;
        if groups.len() * prefix.len() > USER_BYTES_MAX {
            return Err(too_large());
        }
        Ok(groups.iter().map(|group| format!("{prefix}{group}")).collect())
    }
}

impl Rule {
    fn compile(rule: &ClaimRule, path: &Path<'_>, compiler: &mut Compiler) -> Option<Self> {
        let ClaimRule { claim, required_value, expression, message } = rule;
        let error = match (&**claim, &**expression) {
            ("", "") => FieldError::required(path, "claim or expression is required"),
            (name, "") if message.is_empty() => {
                return Some(Self::Claim { name: name.into(), required: required_value.clone() });
            }
            ("", text) if required_value.is_empty() => {
                let expression =
                    compiler.compile_rule(text, Input::Claims, &path.child("expression"))?;
                return Some(Self::Expression { expression, message: message.clone() });
            }
            (_, "") => FieldError::invalid(
                path.child("message"),
                &**message,
                "may not be specified when claim is set",
            ),
            ("", _) => FieldError::invalid(
                path.child("requiredValue"),
                &**required_value,
                "may not be specified when expression is set",
            ),
            _ => FieldError::invalid(path, &**claim, "claim and expression can't both be set"),
        };
        compiler.errors.push(error);
        None
    }

    fn check(&self, claims: &Claims, evaluator: &mut Evaluator) -> Result<(), String> {
        match self {
            Self::Claim { name, required }
                if claims.0.get(name).is_none_or(|got| got != required) =>
            {
                Err(format!("the claim {name} does not have the required value"))
            }
            Self::Expression { expression, message } if !evaluator.bool(expression)? => {
                Err(format!("validation expression '{}' failed: {message}", expression.text))
            }
            _ => Ok(()),
        }
    }
}

fn compile_extra(
    mappings: &[ExtraMapping],
    path: &Path<'_>,
    compiler: &mut Compiler,
) -> Vec<(String, Expression)> {
    let (mut seen, mut compiled) = (HashSet::new(), Vec::new());
    for (index, ExtraMapping { key, value_expression }) in mappings.iter().enumerate() {
        let path = path.index(index);
        if let Some(detail) = validate_extra_key(key) {
            compiler.errors.push(FieldError::invalid(path.child("key"), &**key, detail));
        } else if !seen.insert(key) {
            compiler.errors.push(FieldError::duplicate(path.child("key"), &**key));
        }
        let value =
            compiler.compile(value_expression, Input::Claims, &path.child("valueExpression"));
        compiled.extend(value.map(|value| (key.clone(), value)));
    }
    compiled
}

fn validate_extra_key(key: &str) -> Option<&'static str> {
    let (domain, path) = key.split_once('/').unwrap_or_default();
    let is_path_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte);
    let is_under = |parent| format!(".{domain}").ends_with(parent);
    if key != key.to_lowercase() {
        Some("must be lowercase")
    } else if !dns1123_subdomain_errors(domain).is_empty()
        || path.is_empty()
        || !path.bytes().all(is_path_byte)
    {
        Some("must be a domain-prefixed path (such as \"acme.io/foo\")")
    } else if is_under(".k8s.io") || is_under(".kubernetes.io") {
        Some("k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use")
    } else {
        None
    }
}

fn check_size(user: &User) -> Result<(), String> {
    if user.memory_bytes() > USER_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}

fn too_large() -> String {
    format!("the user's name, groups and extras must not exceed {USER_BYTES_MAX} bytes")
}
