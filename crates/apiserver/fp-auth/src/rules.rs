//! Matches RBAC rules against requests and against other rules.
//!
//! Sources: Kubernetes' `pkg/apis/rbac/v1/evaluation_helpers.go` and
//! `component-helpers/auth/rbac/validation/policy_comparator.go`.

use crate::{Attributes, PolicyRule};

fn contains_or_wildcard(list: &[String], item: &str) -> bool {
    list.iter().any(|x| x == "*" || x == item)
}

/// Returns whether the rule allows the request.
pub fn allows(rule: &PolicyRule, request: &Attributes<'_>) -> bool {
    if !contains_or_wildcard(&rule.verbs, request.verb) {
        return false;
    }
    match request.path {
        Some(path) => rule.non_resource_urls.iter().any(|url| covers_url(url, path)),
        None => {
            contains_or_wildcard(&rule.api_groups, request.group)
                && rule
                    .resources
                    .iter()
                    .any(|r| covers_resource(r, request.resource, request.subresource))
                && (rule.resource_names.is_empty()
                    || rule.resource_names.iter().any(|n| n == request.name))
        }
    }
}

fn covers_url(rule: &str, path: &str) -> bool {
    rule == "*"
        || rule == path
        || rule.strip_suffix('*').is_some_and(|start| path.starts_with(start))
}

fn covers_resource(rule: &str, resource: &str, subresource: &str) -> bool {
    if rule == "*" {
        return true;
    }
    match (rule.split_once('/'), subresource) {
        (None, "") => rule == resource,
        (Some((r, s)), sub) if !sub.is_empty() => s == sub && (r == "*" || r == resource),
        _ => false,
    }
}

/// Limits on the number of subrules that [`uncovered`] checks and on its string comparisons. A rule
/// with 100 verbs, 100 groups, 100 resources and 100 names has 100 million subrules.
const SUBRULES_MAX: usize = 100_000;
const COMPARISONS_MAX: usize = 20_000_000;
/// [`uncovered`] stops once it has found this many subrules.
const UNCOVERED_MAX: usize = 1000;

/// Returns the subrules of `requested` that `held` does not cover, each with a single verb, group
/// and resource. A very long result is truncated.
pub fn uncovered(held: &[PolicyRule], requested: &[PolicyRule]) -> Vec<PolicyRule> {
    let has_resources = held.iter().any(grants_all_resources);
    let has_urls = held.iter().any(grants_all_urls);
    let requested = requested.iter().filter(|rule| {
        !(has_resources || rule.resources.is_empty())
            || !(has_urls || rule.non_resource_urls.is_empty())
    });
    let n_held = held.iter().map(n_strings).sum::<usize>().max(1);
    let mut n_left = SUBRULES_MAX.min(COMPARISONS_MAX / n_held);
    let mut out = Vec::new();
    for subrule in requested.flat_map(subrules) {
        // Treat subrules beyond the limits as not covered.
        let is_last = n_left == 0 || out.len() == UNCOVERED_MAX;
        if is_last || !held.iter().any(|h| covers(h, &subrule)) {
            out.push(subrule);
        }
        if is_last {
            break;
        }
        n_left -= 1;
    }
    out
}

fn grants_all_resources(rule: &PolicyRule) -> bool {
    let all = [&rule.verbs, &rule.api_groups, &rule.resources];
    all.iter().all(|list| has_star(list)) && rule.resource_names.is_empty()
}

fn grants_all_urls(rule: &PolicyRule) -> bool {
    has_star(&rule.verbs) && has_star(&rule.non_resource_urls)
}

fn has_star(list: &[String]) -> bool {
    list.iter().any(|item| item == "*")
}

/// Counts the verbs, groups, resources, names and URLs in a rule.
pub fn n_strings(rule: &PolicyRule) -> usize {
    let PolicyRule { verbs, api_groups, resources, resource_names, non_resource_urls } = rule;
    let lists = [verbs, api_groups, resources, resource_names, non_resource_urls];
    lists.iter().map(|list| list.len()).sum()
}

/// Breaks a rule down into subrules with one verb and one resource or URL each.
fn subrules(rule: &PolicyRule) -> impl Iterator<Item = PolicyRule> + '_ {
    let one = |text: &String| vec![text.clone()];
    rule.verbs.iter().flat_map(move |verb| {
        let resources = rule.api_groups.iter().flat_map(move |group| {
            rule.resources.iter().flat_map(move |resource| {
                let unnamed = rule.resource_names.is_empty().then(Vec::new);
                let names = rule.resource_names.iter().map(one).chain(unnamed);
                names.map(move |resource_names| PolicyRule {
                    verbs: one(verb),
                    api_groups: one(group),
                    resources: one(resource),
                    resource_names,
                    ..PolicyRule::default()
                })
            })
        });
        let urls = rule.non_resource_urls.iter().map(move |url| PolicyRule {
            verbs: one(verb),
            non_resource_urls: one(url),
            ..PolicyRule::default()
        });
        resources.chain(urls)
    })
}

/// Returns whether `held` covers `requested`, which must come from [`subrules`].
fn covers(held: &PolicyRule, requested: &PolicyRule) -> bool {
    if !contains_or_wildcard(&held.verbs, &requested.verbs[0]) {
        return false;
    }
    if let Some(url) = requested.non_resource_urls.first() {
        return held.non_resource_urls.iter().any(|h| covers_url(h, url));
    }
    let (group, resource) = (&requested.api_groups[0], &requested.resources[0]);
    let resource_held = held.resources.iter().any(|h| {
        h == "*"
            || h == resource
            || matches!((h.strip_prefix("*/"), resource.split_once('/')), (Some(a), Some((_, b))) if a == b)
    });
    contains_or_wildcard(&held.api_groups, group)
        && resource_held
        && (held.resource_names.is_empty()
            || requested.resource_names.first().is_some_and(|n| held.resource_names.contains(n)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::User;

    fn rule(verbs: &str, groups: &str, resources: &str, names: &str) -> PolicyRule {
        let list = |text: &str| text.split(',').filter(|t| *t != "-").map(str::to_owned).collect();
        PolicyRule {
            verbs: list(verbs),
            api_groups: list(groups),
            resources: list(resources),
            resource_names: list(names),
            ..PolicyRule::default()
        }
    }

    #[test]
    fn matches_resources() {
        let user = User::default();
        let check =
            |rule: &PolicyRule, verb: &str, group: &str, resource: &str, sub: &str, name: &str| {
                let request = Attributes {
                    subresource: sub,
                    name,
                    ..Attributes::for_resource(&user, None, verb, [group, "v1", resource])
                };
                allows(rule, &request)
            };
        let reader = rule("get,list", "", "configmaps", "-");
        assert!(check(&reader, "get", "", "configmaps", "", "a"));
        assert!(!check(&reader, "get", "", "configmaps", "status", "a"));
        assert!(!check(&reader, "delete", "", "configmaps", "", "a"));
        let named = rule("*", "*", "*", "one");
        assert!(check(&named, "patch", "x", "y", "z", "one"));
        assert!(!check(&named, "patch", "x", "y", "z", ""));
        let scale = rule("update", "apps", "*/scale", "-");
        assert!(check(&scale, "update", "apps", "things", "scale", ""));
        assert!(!check(&scale, "update", "apps", "things", "", ""));
    }

    #[test]
    fn limits_work_on_huge_rules() {
        let many: Vec<String> = (0..200).map(|n| format!("x{n}")).collect();
        let many = many.join(",");
        let requested = [rule(&many, &many, &many, &many)];
        let missing = uncovered(&[rule("get", "", "configmaps", "-")], &requested);
        assert_eq!(missing.len(), UNCOVERED_MAX + 1);
        // Every checked subrule is covered, but the limit is reached before all are checked.
        assert_eq!(uncovered(&[rule(&many, &many, &many, "-")], &requested).len(), 1);
        assert!(uncovered(&[rule("*", "*", "*", "-")], &requested).is_empty());
    }

    #[test]
    fn finds_uncovered_rules() {
        let held = [rule("get,list", "", "configmaps,secrets", "-")];
        let more = rule("get,delete", "", "configmaps", "-");
        assert_eq!(uncovered(&held, &[more]), [rule("delete", "", "configmaps", "-")]);
        assert!(uncovered(&[rule("*", "*", "*", "-")], &[rule("get", "a", "b/c", "n")]).is_empty());
        assert!(
            !uncovered(&[rule("get", "a", "b", "n")], &[rule("get", "a", "b", "-")]).is_empty()
        );
    }
}
