//! The union authorizer and the simple authorizers that do not use RBAC.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterScope;

use crate::{Attributes, Authorizer, Decision, PolicyRule, Rules, User, Verdict};

/// Runs authorizers in order until one allows or denies the request.
pub struct Union(pub Vec<Arc<dyn Authorizer>>);

#[async_trait]
impl Authorizer for Union {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        let mut reasons: Vec<String> = Vec::new();
        let (mut hint, mut checks, mut error) = ("", Vec::new(), None);
        for authorizer in &self.0 {
            let verdict = authorizer.authorize(attributes).await;
            if verdict.decision != Decision::NoOpinion {
                return verdict;
            }
            if hint.is_empty() {
                hint = verdict.hint;
            }
            checks.extend(verdict.checks);
            error = error.or(verdict.error);
            if !verdict.reason.is_empty() {
                reasons.push(verdict.reason);
            }
        }
        Verdict { hint, checks, error, ..Verdict::no_opinion(reasons.join(", ")) }
    }

    async fn rules(&self, user: &User, cluster: &ClusterScope, namespace: &str) -> Rules {
        let mut all = Rules::default();
        for authorizer in &self.0 {
            let mut partial = authorizer.rules(user, cluster, namespace).await;
            all.rules.append(&mut partial.rules);
            all.incomplete = all.incomplete.or(partial.incomplete);
        }
        all
    }
}

/// Allows all requests from members of these groups (AlwaysAllowGroups in `--authorization-order`).
pub struct AllowGroups(pub Vec<String>);

#[async_trait]
impl Authorizer for AllowGroups {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        if self.0.iter().any(|g| attributes.user.in_group(g)) {
            return Verdict::allow("access granted");
        }
        Verdict::no_opinion("")
    }

    async fn rules(&self, user: &User, _cluster: &ClusterScope, _namespace: &str) -> Rules {
        let mut out = Rules::default();
        if self.0.iter().any(|g| user.in_group(g)) {
            let all = || vec!["*".to_owned()];
            out.rules.push(PolicyRule {
                verbs: all(),
                api_groups: all(),
                resources: all(),
                ..Default::default()
            });
            out.rules.push(PolicyRule {
                verbs: all(),
                non_resource_urls: all(),
                ..Default::default()
            });
        }
        out
    }
}

/// Allows everyone to access these paths (AlwaysAllowPaths). A trailing `*` matches any suffix.
pub struct AllowPaths(pub Vec<String>);

#[async_trait]
impl Authorizer for AllowPaths {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        let matches_path = |rule: &String, path: &str| match rule.strip_suffix('*') {
            Some(prefix) => path.starts_with(prefix),
            None => path == rule,
        };
        match attributes.path {
            Some(path) if self.0.iter().any(|rule| matches_path(rule, path)) => {
                Verdict::allow("access granted")
            }
            _ => Verdict::no_opinion(""),
        }
    }

    async fn rules(&self, _user: &User, _cluster: &ClusterScope, _namespace: &str) -> Rules {
        Rules::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoOpinionAuthorizer(&'static str, &'static str);

    #[async_trait]
    impl Authorizer for NoOpinionAuthorizer {
        async fn authorize(&self, _: &Attributes<'_>) -> Verdict {
            Verdict::no_opinion(self.0).with_hint(self.1)
        }

        async fn rules(&self, _: &User, _: &ClusterScope, _: &str) -> Rules {
            Rules::default()
        }
    }

    /// Access reviews return only the reason, which clients compare verbatim.
    #[tokio::test]
    async fn keeps_reason_and_hint_separate() {
        let nobody = User::default();
        let request = Attributes::for_path(&nobody, None, "get", "/");
        let union = Union(vec![
            Arc::new(NoOpinionAuthorizer("", "")),
            Arc::new(NoOpinionAuthorizer("access denied", "ask an admin")),
        ]);
        let want = Verdict::no_opinion("access denied").with_hint("ask an admin");
        assert_eq!(union.authorize(&request).await, want);
    }
}
