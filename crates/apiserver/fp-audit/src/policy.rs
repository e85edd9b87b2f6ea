//! The audit policy: which requests are recorded, and in how much detail.
//!
//! Sources: apiserver's `audit/policy/checker.go` and `apis/audit/validation`.

use fp_auth::{Attributes, User, effective};
use serde::Deserialize;
use serde::de::{Error, IgnoredAny};

pub const API_VERSION: &str = "audit.k8s.io/v1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Level {
    None,
    Metadata,
    Request,
    RequestResponse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Stage {
    RequestReceived,
    ResponseStarted,
    ResponseComplete,
    Panic,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPolicy(String);

/// An audit policy. Unknown fields are rejected, because a misspelled condition would make its rule
/// match every request.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Policy {
    api_version: String,
    kind: String,
    #[serde(rename = "metadata")]
    _metadata: IgnoredAny,
    #[serde(deserialize_with = "rules")]
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

/// The result of evaluating the policy for a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestAuditConfig {
    pub level: Level,
    pub omit_managed_fields: bool,
    /// One bit for each stage.
    omitted_stages: u8,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Rule {
    level: Option<Level>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        ["None", "Metadata", "Request", "RequestResponse"][self as usize]
    }
}

impl Stage {
    pub fn as_str(self) -> &'static str {
        ["RequestReceived", "ResponseStarted", "ResponseComplete", "Panic"][self as usize]
    }
}

impl RequestAuditConfig {
    pub fn omits(self, stage: Stage) -> bool {
        self.omitted_stages & (1 << stage as u8) != 0
    }
}

impl Policy {
    /// Parses and validates a policy in YAML or JSON.
    pub fn parse(text: &[u8]) -> Result<Self, InvalidPolicy> {
        let policy: Self = fp_object::yaml::decode_config(text).map_err(InvalidPolicy)?;
        if policy.api_version != API_VERSION || policy.kind != "Policy" {
            return Err(InvalidPolicy(format!("expected kind Policy of {API_VERSION}")));
        }
        if policy.rules.is_empty() {
            return Err(InvalidPolicy("the policy has no rules".into()));
        }
        Ok(policy)
    }

    /// Whether a stage is omitted for any request.
    pub fn omits(&self, stage: Stage) -> bool {
        self.omit_stages.contains(&stage)
            || self.rules.iter().any(|rule| rule.omit_stages.contains(&stage))
    }

    /// Applies the first rule that matches. Returns `None` if the request is not recorded.
    pub fn evaluate(&self, request: &Attributes<'_>) -> Option<RequestAuditConfig> {
        let first = |request: &Attributes<'_>| self.rules.iter().find(|rule| rule.matches(request));
        let mut rule = first(request);
        if let Some(user) = vouched_identity(request.user) {
            // A tenant must not escape the log by naming a user like one that is exempt.
            // If the levels are equal, the last rule wins, so the chosen name cannot omit stages.
            let rules = rule.into_iter().chain(first(&Attributes { user: &user, ..*request }));
            rule = rules.max_by_key(|rule| rule.level);
        }
        let rule = rule?;
        let omitted = self.omit_stages.iter().chain(&rule.omit_stages);
        Some(RequestAuditConfig {
            level: rule.level.filter(|level| *level != Level::None)?,
            omit_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
            omitted_stages: omitted.fold(0, |bits, stage| bits | (1 << *stage as u8)),
        })
    }
}

/// Returns the part of a service account or of a workspace's own user that its tenant cannot choose.
fn vouched_identity(user: &User) -> Option<User> {
    let home = effective::home(user)?;
    let name = effective::global_name(&user.name, home).unwrap_or_default();
    let mut groups = vec![fp_auth::AUTHENTICATED, effective::SERVICE_ACCOUNTS];
    groups.retain(|group| user.in_group(group));
    Some(User::new(&name, &groups))
}

impl Rule {
    fn is_for_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn validate(&self) -> Result<(), &'static str> {
        let is_url = |url: &String| {
            url == "*" || (url.starts_with('/') && !url.trim_end_matches('*').contains('*'))
        };
        if self.level.is_none() {
            Err("level is required")
        } else if self.is_for_resources() && !self.non_resource_urls.is_empty() {
            Err("a rule cannot apply to both resources and non-resource URLs")
        } else if !self.non_resource_urls.iter().all(is_url) {
            Err("a non-resource URL must begin with '/' and may only have a '*' at its end")
        } else if self.resources.iter().any(|r| r.group.contains('/')) {
            Err("a group must not include a version")
        } else if self
            .resources
            .iter()
            .any(|r| r.resources.is_empty() && !r.resource_names.is_empty())
        {
            Err("resourceNames requires at least one resource")
        } else {
            Ok(())
        }
    }

    fn matches(&self, request: &Attributes<'_>) -> bool {
        let matches_target = || match request.path {
            Some(path) => {
                let covers = |url: &String| {
                    url.strip_suffix('*').map_or(url == path, |start| path.starts_with(start))
                };
                !self.is_for_resources() && empty_or_any(&self.non_resource_urls, covers)
            }
            None => {
                self.non_resource_urls.is_empty()
                    && empty_or_any(&self.namespaces, |namespace| namespace == request.namespace)
                    && empty_or_any(&self.resources, |resources| resources.matches(request))
            }
        };
        empty_or_any(&self.users, |user| *user == request.user.name)
            && empty_or_any(&self.user_groups, |group| request.user.in_group(group))
            && empty_or_any(&self.verbs, |verb| verb == request.verb)
            && matches_target()
    }
}

impl GroupResources {
    fn matches(&self, request: &Attributes<'_>) -> bool {
        let (resource, subresource) = (request.resource, request.subresource);
        let covers = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || (pattern == resource && subresource.is_empty()),
            Some(("*", expected)) => expected == subresource,
            Some((expected, "*")) => expected == resource,
            Some(expected) => expected == (resource, subresource),
        };
        (self.group == request.group || self.group == "*")
            && empty_or_any(&self.resource_names, |name| name == request.name)
            && empty_or_any(&self.resources, covers)
    }
}

/// Parses and validates the rules one by one, so that an error can include the rule's index.
fn rules<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<Rule>, D::Error> {
    let parse = |value| {
        let rule: Rule = serde_json::from_value(value).map_err(|error| error.to_string())?;
        rule.validate()?;
        Ok::<_, String>(rule)
    };
    let values = Vec::deserialize(deserializer)?.into_iter().enumerate();
    values
        .map(|(n, value)| {
            parse(value).map_err(|reason| D::Error::custom(format!("rules[{n}]: {reason}")))
        })
        .collect()
}

fn empty_or_any<T>(conditions: &[T], predicate: impl FnMut(&T) -> bool) -> bool {
    conditions.is_empty() || conditions.iter().any(predicate)
}

#[cfg(test)]
mod tests {
    use fp_auth::User;

    use super::*;

    fn parse(rule: &str) -> Result<Policy, InvalidPolicy> {
        let text =
            format!("apiVersion: {API_VERSION}\nkind: Policy\nomitStages:\nrules: [{{{rule}}}]");
        Policy::parse(text.as_bytes())
    }

    /// Checks which of three requests by alice a rule selects.
    fn check(conditions: &str, want: &str) {
        let policy = parse(&format!("level: Metadata, {conditions}")).unwrap();
        let alice = User::new("alice", &["devs"]);
        let path = Attributes::for_path(&alice, None, "get", "/readyz/ping");
        let object =
            Attributes { path: None, resource: "secrets", namespace: "n", name: "a", ..path };
        let status = Attributes { verb: "patch", subresource: "status", ..object };
        let all = [("path", path), ("object", object), ("status", status)];
        let selected = all.iter().filter(|(_, request)| policy.evaluate(request).is_some());
        assert_eq!(
            selected.map(|(name, _)| *name).collect::<Vec<_>>().join(" "),
            want,
            "{conditions}"
        );
    }

    #[test]
    fn tenants_cannot_choose_an_exempt_name() {
        let exempt = "monitoring, 'system:serviceaccount:n:a', 'system:kcp:serviceaccount:one:n:a'";
        let policy =
            parse(&format!("level: None, users: [{exempt}]}}, {{level: Metadata")).unwrap();
        let is_recorded = |name: &str, home: Option<&str>| {
            let mut user = User::new(name, &[]);
            user.extra.extend(home.map(|home| (effective::CLUSTER_NAME.into(), vec![home.into()])));
            policy.evaluate(&Attributes::for_path(&user, None, "get", "/api")).is_some()
        };
        assert!(!is_recorded("monitoring", None) && is_recorded("monitoring", Some("one")));
        assert!(!is_recorded("system:serviceaccount:n:a", Some("one")));
        assert!(is_recorded("system:serviceaccount:n:a", Some("two")));
    }

    #[test]
    fn rules_select_requests() {
        check("userGroups: [devs]", "path object status");
        check("users: [bob]", "");
        check("verbs: [get]", "path object");
        check("nonResourceURLs: ['/readyz*']", "path");
        check("nonResourceURLs: [/readyz]", "");
        check("namespaces: ['n']", "object status");
        check("namespaces: ['']", "");
        check("resources: [{group: apps}]", "");
        check("resources: [{resources: [secrets]}]", "object");
        check("resources: [{resources: ['*/status']}]", "status");
        check("resources: [{resources: ['secrets/*']}]", "object status");
        check("resources: [{resources: ['*'], resourceNames: [b]}]", "");
    }

    #[test]
    fn rejects_invalid_rules() {
        for (rule, want) in [
            ("verbs: [get]", "rules[0]: level is required"),
            ("level: All", "unknown variant `All`"),
            ("level: None, user: [bob]", "unknown field `user`"),
            ("level: None, namespaces: [a], nonResourceURLs: [/a]", "cannot apply to both"),
        ] {
            let error = parse(rule).unwrap_err().to_string();
            assert!(error.contains(want), "{error}");
        }
    }
}
