//! Whether one RBAC rule allows one request, and whether rules cover other rules.
//!
//! Source: Kubernetes' `pkg/apis/rbac/v1/evaluation_helpers.go` and
//! `component-helpers/auth/rbac/validation/policy_comparator.go`.

use crate::{Attributes, PolicyRule};

fn has(list: &[String], item: &str) -> bool {
    list.iter().any(|x| x == "*" || x == item)
}

/// True when the rule allows the request.
pub fn allows(rule: &PolicyRule, asked: &Attributes<'_>) -> bool {
    if !has(&rule.verbs, asked.verb) {
        return false;
    }
    match asked.path {
        Some(path) => rule.non_resource_urls.iter().any(|url| covers_url(url, path)),
        None => {
            has(&rule.api_groups, asked.group)
                && rule
                    .resources
                    .iter()
                    .any(|r| covers_resource(r, asked.resource, asked.subresource))
                && (rule.resource_names.is_empty()
                    || rule.resource_names.iter().any(|n| n == asked.name))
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

/// How many parts [`uncovered`] looks at, and how many texts it compares with them. A rule of 100
/// verbs, groups, resources and names each has 100 million parts.
const PARTS_MAX: usize = 100_000;
const COMPARED_MAX: usize = 20_000_000;
/// How many parts it returns at most.
const UNCOVERED_MAX: usize = 1000;

/// The parts of `wanted` that `held` does not cover, one verb, group and resource each. If there
/// are very many, returns only some of them.
pub fn uncovered(held: &[PolicyRule], wanted: &[PolicyRule]) -> Vec<PolicyRule> {
    let has_resources = held.iter().any(grants_all_resources);
    let has_urls = held.iter().any(grants_all_urls);
    let wanted = wanted.iter().filter(|rule| {
        !(has_resources || rule.resources.is_empty())
            || !(has_urls || rule.non_resource_urls.is_empty())
    });
    let n_held = held.iter().map(n_texts).sum::<usize>().max(1);
    let mut n_left = PARTS_MAX.min(COMPARED_MAX / n_held);
    let mut out = Vec::new();
    for part in wanted.flat_map(parts) {
        // Treat parts beyond the limits as not covered.
        let is_last = n_left == 0 || out.len() == UNCOVERED_MAX;
        if is_last || !held.iter().any(|h| covers(h, &part)) {
            out.push(part);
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

/// How many verbs, groups, resources, names and URLs a rule has.
pub fn n_texts(rule: &PolicyRule) -> usize {
    let PolicyRule { verbs, api_groups, resources, resource_names, non_resource_urls } = rule;
    let lists = [verbs, api_groups, resources, resource_names, non_resource_urls];
    lists.iter().map(|list| list.len()).sum()
}

/// A rule as rules of one verb and one object each.
fn parts(rule: &PolicyRule) -> impl Iterator<Item = PolicyRule> + '_ {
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

/// `held` covers `wanted`, one of [`parts`].
fn covers(held: &PolicyRule, wanted: &PolicyRule) -> bool {
    if !has(&held.verbs, &wanted.verbs[0]) {
        return false;
    }
    if let Some(url) = wanted.non_resource_urls.first() {
        return held.non_resource_urls.iter().any(|h| covers_url(h, url));
    }
    let (group, resource) = (&wanted.api_groups[0], &wanted.resources[0]);
    let resource_held = held.resources.iter().any(|h| {
        h == "*"
            || h == resource
            || matches!((h.strip_prefix("*/"), resource.split_once('/')), (Some(a), Some((_, b))) if a == b)
    });
    has(&held.api_groups, group)
        && resource_held
        && (held.resource_names.is_empty()
            || wanted.resource_names.first().is_some_and(|n| held.resource_names.contains(n)))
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
    fn resources() {
        let user = User::default();
        let check =
            |rule: &PolicyRule, verb: &str, group: &str, resource: &str, sub: &str, name: &str| {
                let asked = Attributes {
                    subresource: sub,
                    name,
                    ..Attributes::for_resource(&user, None, verb, [group, "v1", resource])
                };
                allows(rule, &asked)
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
    fn rules_with_many_parts() {
        let many: Vec<String> = (0..200).map(|n| format!("x{n}")).collect();
        let many = many.join(",");
        let wanted = [rule(&many, &many, &many, &many)];
        let missing = uncovered(&[rule("get", "", "configmaps", "-")], &wanted);
        assert_eq!(missing.len(), UNCOVERED_MAX + 1);
        // What is looked at is covered, but not all is looked at.
        assert_eq!(uncovered(&[rule(&many, &many, &many, "-")], &wanted).len(), 1);
        assert!(uncovered(&[rule("*", "*", "*", "-")], &wanted).is_empty());
    }

    #[test]
    fn escalation() {
        let held = [rule("get,list", "", "configmaps,secrets", "-")];
        let more = rule("get,delete", "", "configmaps", "-");
        assert_eq!(uncovered(&held, &[more]), [rule("delete", "", "configmaps", "-")]);
        assert!(uncovered(&[rule("*", "*", "*", "-")], &[rule("get", "a", "b/c", "n")]).is_empty());
        assert!(
            !uncovered(&[rule("get", "a", "b", "n")], &[rule("get", "a", "b", "-")]).is_empty()
        );
    }
}
