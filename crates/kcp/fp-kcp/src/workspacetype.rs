//! WorkspaceType semantics: reference resolution, inheritance, allowed parents and children,
//! initializers, terminators and default bindings.
//!
//! The rules and messages follow kcp's `pkg/admission/workspacetypeexists` and
//! `pkg/reconciler/tenancy/{workspace,initialization}`. All functions are pure, given a [`Lookup`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::{TypeLimit, TypeRef, WorkspaceTypeSpec};
use crate::named::NamedObject;
use crate::names;

pub type WorkspaceType = NamedObject<WorkspaceTypeSpec>;

/// The maximum number of types that a type may extend, directly or indirectly. All of them are
/// visited whenever a workspace is created.
const EXTENDED_MAX: usize = 100;
/// The maximum depth of an inheritance chain.
const DEPTH_MAX: usize = 32;
/// The maximum number of references to follow. Several types may extend the same one.
const FOLLOWED_MAX: usize = 1000;

/// Finds a type by path (or cluster name) and name.
pub type Lookup<'a> = &'a (dyn Fn(&str, &str) -> Option<Arc<WorkspaceType>> + Send + Sync);

/// The reason a type cannot be used. The messages match kcp's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("workspace type {0:?} cannot be resolved")]
    Unresolved(String),
    #[error("unable to find inherited workspace type {0}")]
    Inherited(String),
    #[error("circular dependency detected in workspace type {name}: {path}")]
    Circular { name: String, path: String },
    #[error("{0}")]
    Limit(String),
}

/// Resolves a type reference relative to the workspace at `path`.
///
/// A reference with a path is only looked up there. Otherwise, the search tries `path`, each of its
/// ancestors, and finally `root`. If `recorded` is set, only a type in that cluster matches.
pub fn resolve(
    path: &str,
    reference: &TypeRef,
    recorded: Option<&str>,
    lookup: Lookup<'_>,
) -> Result<Arc<WorkspaceType>, Error> {
    let unresolved = || Error::Unresolved(reference.to_string());
    let find_in = |path: &str| {
        lookup(path, &reference.name).filter(|workspace_type| {
            recorded.is_none_or(|cluster| workspace_type.cluster.as_str() == cluster)
        })
    };
    if !reference.path.is_empty() {
        return find_in(&reference.path).ok_or_else(unresolved);
    }
    let mut current = path;
    loop {
        if let Some(found) = find_in(current) {
            return Ok(found);
        }
        current = match current.rsplit_once(':') {
            Some((parent, _)) => parent,
            None if current != "root" => "root",
            None => return Err(unresolved()),
        };
    }
}

/// Returns all types that a type extends, directly or indirectly, followed by the type itself.
pub fn aliases(
    workspace_type: &Arc<WorkspaceType>,
    lookup: Lookup<'_>,
) -> Result<Vec<Arc<WorkspaceType>>, Error> {
    let mut visitor = InheritanceVisitor {
        lookup,
        seen: BTreeSet::new(),
        path: Vec::new(),
        out: Vec::new(),
        n_followed: 0,
    };
    visitor.visit(workspace_type)?;
    let mut out = visitor.out;
    out.push(workspace_type.clone());
    Ok(out)
}

struct InheritanceVisitor<'a> {
    lookup: Lookup<'a>,
    seen: BTreeSet<String>,
    /// The chain of types from the starting type to the current one.
    path: Vec<String>,
    out: Vec<Arc<WorkspaceType>>,
    n_followed: usize,
}

impl InheritanceVisitor<'_> {
    fn visit(&mut self, workspace_type: &WorkspaceType) -> Result<(), Error> {
        self.seen.insert(workspace_type.qualified_name());
        self.path.push(workspace_type.qualified_name());
        if self.path.len() > DEPTH_MAX {
            let message = format!(
                "workspace type {} is extended through more than {DEPTH_MAX} others",
                workspace_type.qualified_name()
            );
            return Err(Error::Limit(message));
        }
        for base in &workspace_type.value.extend.with {
            self.n_followed += 1;
            let recorded = workspace_type.value.recorded.types.get(&base.to_string());
            let found =
                resolve(&workspace_type.path, base, recorded.map(String::as_str), self.lookup);
            let base = found.map_err(|_| Error::Inherited(base.name.clone()))?;
            if self.seen.len() > EXTENDED_MAX || self.n_followed > FOLLOWED_MAX {
                let message = format!("a workspace type can extend at most {EXTENDED_MAX} others");
                return Err(Error::Limit(message));
            }
            let name = base.qualified_name();
            if let Some(start) = self.path.iter().position(|p| *p == name) {
                return Err(Error::Circular { name, path: self.path[start..].join(" -> ") });
            }
            if !self.seen.contains(&name) {
                self.out.push(base.clone());
                self.visit(&base)?;
            }
        }
        self.path.pop();
        Ok(())
    }
}

/// Checks that a workspace of type `child` is allowed inside a workspace of type `parent`. Both
/// have the form `path:name`.
pub fn check_limits(
    parent: &str,
    parent_aliases: &[Arc<WorkspaceType>],
    child: &str,
    child_aliases: &[Arc<WorkspaceType>],
) -> Result<(), Error> {
    let parent_side = Side { role: "parent", workspace_type: parent, aliases: parent_aliases };
    let child_side = Side { role: "child", workspace_type: child, aliases: child_aliases };
    child_side.check(&parent_side, |spec| spec.limit_allowed_parents.as_ref())?;
    parent_side.check(&child_side, |spec| spec.limit_allowed_children.as_ref())
}

struct Side<'a> {
    role: &'static str,
    workspace_type: &'a str,
    aliases: &'a [Arc<WorkspaceType>],
}

impl Side<'_> {
    /// Checks the other side against the limits of this side's types.
    fn check(
        &self,
        other: &Side<'_>,
        limit: fn(&WorkspaceTypeSpec) -> Option<&TypeLimit>,
    ) -> Result<(), Error> {
        let mut errors = Vec::new();
        for alias in self.aliases {
            let Some(limit) = limit(&alias.value) else { continue };
            if limit.none {
                errors.push(format!(
                    "workspace type {} cannot have any {}",
                    self.workspace_type, other.role
                ));
                continue;
            }
            let allowed: BTreeSet<String> = limit.types.iter().map(TypeRef::to_string).collect();
            let implemented: BTreeSet<String> =
                other.aliases.iter().map(|a| a.qualified_name()).collect();
            if allowed.is_empty() || !allowed.is_disjoint(&implemented) {
                continue;
            }
            let name = alias.qualified_name();
            let extends = if name == self.workspace_type {
                String::new()
            } else {
                format!(" extends {name}, which")
            };
            errors.push(format!(
                "workspace type {}{extends} only allows {} {} workspaces, but {} type {} only implements {}",
                self.workspace_type,
                go_list(&allowed),
                other.role,
                other.role,
                other.workspace_type,
                go_list(&implemented),
            ));
        }
        match errors.len() {
            0 => Ok(()),
            1 => Err(Error::Limit(errors.remove(0))),
            _ => Err(Error::Limit(format!("[{}]", errors.join(", ")))),
        }
    }
}

/// Formats a list like Go's `%v`.
fn go_list(set: &BTreeSet<String>) -> String {
    format!("[{}]", set.iter().map(String::as_str).collect::<Vec<_>>().join(" "))
}

/// Returns the initializers of a new workspace, in order.
pub fn initializers(aliases: &[Arc<WorkspaceType>]) -> Vec<String> {
    let own = aliases.iter().filter(|a| a.value.initializer);
    let mut out: Vec<String> = own.map(|a| lifecycle_name(a)).collect();
    if aliases.iter().any(|a| !a.value.default_api_bindings.is_empty()) {
        out.push(names::API_BINDINGS_INITIALIZER.into());
    }
    out
}

/// Returns the terminators of a new workspace, in order.
pub fn terminators(aliases: &[Arc<WorkspaceType>]) -> Vec<String> {
    aliases.iter().filter(|a| a.value.terminator).map(|a| lifecycle_name(a)).collect()
}

/// Returns the name of a type's initializer and terminator, `<cluster>:<name>`.
pub fn lifecycle_name(workspace_type: &WorkspaceType) -> String {
    format!("{}:{}", workspace_type.cluster, workspace_type.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, object};
    use serde_json::json;

    /// Builds types from `path:name` and a spec. The cluster name is the path with dashes instead
    /// of colons.
    fn types(list: &[(&str, serde_json::Value)]) -> Vec<Arc<WorkspaceType>> {
        let one = |(qualified, spec): &(&str, serde_json::Value)| {
            let reference = TypeRef::parse(qualified).unwrap();
            Arc::new(NamedObject {
                cluster: cluster(&reference.path.replace(':', "-")),
                path: reference.path,
                name: reference.name.into(),
                value: crate::api::parse_field(&object(json!({"spec": spec})), "spec"),
            })
        };
        list.iter().map(one).collect()
    }

    fn root_types() -> Vec<Arc<WorkspaceType>> {
        let universal = json!({"with": [{"name": "universal", "path": "root"}]});
        types(&[
            (
                "root:universal",
                json!({"initializer": true, "defaultAPIBindings": [{"path": "root", "export": "tenancy.kcp.io"}]}),
            ),
            ("root:root", json!({"extend": universal, "limitAllowedParents": {"none": true}})),
            (
                "root:organization",
                json!({
                    "extend": universal, "terminator": true,
                    "limitAllowedChildren": {"types": [{"name": "universal", "path": "root"}]},
                    "limitAllowedParents": {"types": [{"name": "root", "path": "root"}]},
                }),
            ),
            (
                "root:team",
                json!({
                    "extend": universal,
                    "limitAllowedParents": {"types": [{"name": "organization", "path": "root"}, {"name": "team", "path": "root"}]},
                }),
            ),
            (
                "root:acme:special",
                json!({"extend": {"with": [{"name": "team"}]}, "initializer": true, "defaultAPIBindings": [{"export": "own"}]}),
            ),
            ("root:acme:lonely", json!({"limitAllowedChildren": {"none": true}})),
            ("root:acme:a", json!({"extend": {"with": [{"name": "b"}]}})),
            ("root:acme:b", json!({"extend": {"with": [{"name": "a"}]}})),
            ("root:acme:orphan", json!({"extend": {"with": [{"name": "nothing"}]}})),
        ])
    }

    fn with_lookup<T>(test: impl FnOnce(Lookup<'_>) -> T) -> T {
        let all = root_types();
        test(&move |path: &str, name: &str| {
            all.iter().find(|t| t.path == path && &*t.name == name).cloned()
        })
    }

    fn reference(text: &str) -> TypeRef {
        TypeRef::parse(text).unwrap_or(TypeRef { name: text.into(), path: String::new() })
    }

    fn alias_names(name: &str) -> String {
        with_lookup(|lookup| {
            let workspace_type = resolve("root:acme:deep", &reference(name), None, lookup)?;
            Ok::<_, Error>(
                aliases(&workspace_type, lookup)?
                    .iter()
                    .map(|a| a.qualified_name())
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        })
        .unwrap_or_else(|e| e.to_string())
    }

    #[test]
    fn closures() {
        assert_eq!(alias_names("root:team"), "root:universal root:team");
        assert_eq!(alias_names("team"), "root:universal root:team");
        assert_eq!(alias_names("special"), "root:team root:universal root:acme:special");
        assert_eq!(
            alias_names("root:special"),
            "workspace type \"root:special\" cannot be resolved"
        );
        assert_eq!(alias_names("nothing"), "workspace type \"nothing\" cannot be resolved");
        assert_eq!(alias_names("orphan"), "unable to find inherited workspace type nothing");
        assert_eq!(
            alias_names("a"),
            "circular dependency detected in workspace type root:acme:a: root:acme:a -> root:acme:b"
        );
    }

    #[test]
    fn long_chains_and_wide_types() {
        let closure = |with: &(dyn Fn(usize) -> Vec<usize> + Sync)| {
            let lookup = |_: &str, name: &str| {
                let index: usize = name.parse().ok()?;
                let with: Vec<_> =
                    with(index).iter().map(|n| json!({"name": n.to_string()})).collect();
                types(&[(&format!("root:{name}"), json!({"extend": {"with": with}}))]).pop()
            };
            let first = lookup("root", "0").expect("the type exists");
            aliases(&first, &lookup).map(|all| all.len()).map_err(|error| error.to_string())
        };
        assert_eq!(closure(&|n| (n < 31).then_some(n + 1).into_iter().collect()), Ok(32));
        let endless = "workspace type root:32 is extended through more than 32 others";
        assert_eq!(closure(&|n| vec![n + 1]), Err(endless.into()));
        let wide = |n| if n == 0 { (1..1000).collect() } else { Vec::new() };
        let too_many = "a workspace type can extend at most 100 others";
        assert_eq!(closure(&wide), Err(too_many.into()));
        let repeated = |n| if n < 11 { vec![n + 1; 200] } else { Vec::new() };
        assert_eq!(closure(&repeated), Err(too_many.into()));
    }

    fn limits(parent: &str, child: &str) -> String {
        with_lookup(|lookup| {
            let closure = |name| {
                aliases(&resolve("", &reference(name), None, lookup).unwrap(), lookup).unwrap()
            };
            check_limits(parent, &closure(parent), child, &closure(child))
                .err()
                .map(|e| e.to_string())
                .unwrap_or_default()
        })
    }

    #[test]
    fn enforces_parent_and_child_limits() {
        assert_eq!(limits("root:root", "root:organization"), "");
        assert_eq!(limits("root:organization", "root:team"), "");
        assert_eq!(limits("root:acme:special", "root:team"), "");
        assert_eq!(
            limits("root:root", "root:root"),
            "workspace type root:root cannot have any parent"
        );
        assert_eq!(
            limits("root:acme:lonely", "root:universal"),
            "workspace type root:acme:lonely cannot have any child"
        );
        assert_eq!(
            limits("root:universal", "root:team"),
            "workspace type root:team only allows [root:organization root:team] parent workspaces, \
             but parent type root:universal only implements [root:universal]"
        );
        assert_eq!(
            limits("root:universal", "root:acme:special"),
            "workspace type root:acme:special extends root:team, which only allows [root:organization root:team] parent \
             workspaces, but parent type root:universal only implements [root:universal]"
        );
        assert_eq!(
            limits("root:organization", "root:acme:lonely"),
            "workspace type root:organization only allows [root:universal] child workspaces, \
             but child type root:acme:lonely only implements [root:acme:lonely]"
        );
    }

    #[test]
    fn collects_initializers_and_terminators() {
        with_lookup(|lookup| {
            let closure = |name| {
                aliases(&resolve("root:acme", &reference(name), None, lookup).unwrap(), lookup)
                    .unwrap()
            };
            assert_eq!(
                initializers(&closure("special")),
                ["root:universal", "root-acme:special", "system:apibindings"]
            );
            assert_eq!(initializers(&closure("lonely")), [""; 0]);
            assert_eq!(terminators(&closure("organization")), ["root:organization"]);
        });
    }
}
