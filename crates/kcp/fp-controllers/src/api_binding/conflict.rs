//! Detects naming conflicts between a schema and the definitions in a cluster.
//!
//! Follows kcp's `pkg/reconciler/apis/apibinding/conflict_checker.go`.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::crd::names::{Name, claimed_names};

/// A definition that the cluster already serves.
pub struct ExistingDefinition {
    pub crd: Arc<Object>,
    pub holder: Holder,
}

/// The origin of a definition.
#[derive(PartialEq, Eq)]
pub enum Holder {
    BuiltIn,
    /// A system CRD, served in every cluster. Exports in `root` may define the same resources.
    System,
    Workspace,
    /// The binding that provides the definition, with the path and name of its export.
    Binding {
        name: String,
        path: String,
        export: String,
    },
}

/// The existing definitions, indexed by their accepted names because there may be thousands.
#[derive(Default)]
pub struct ExistingDefinitions {
    all: Vec<ExistingDefinition>,
    /// Indexes into `all`.
    by_name: HashMap<Name, Vec<usize>>,
}

impl ExistingDefinitions {
    pub fn new(all: Vec<ExistingDefinition>) -> Self {
        let mut by_name = HashMap::<_, Vec<_>>::new();
        for (index, other) in all.iter().enumerate() {
            let names = other.crd.at(&["status", "acceptedNames"]).and_then(Value::as_object);
            for name in names.map(claimed_names).unwrap_or_default() {
                by_name.entry(name).or_default().push(index);
            }
        }
        Self { all, by_name }
    }

    /// Returns the definitions that use one of the names that `schema` requests, sorted by UID.
    fn sharing_names_with(&self, schema: &Object) -> impl Iterator<Item = &ExistingDefinition> {
        let requested = schema.at(&["spec", "names"]).and_then(Value::as_object);
        let requested = requested.map(claimed_names).unwrap_or_default();
        let found = requested.iter().filter_map(|name| self.by_name.get(name)).flatten();
        let sorted: BTreeSet<_> = found.map(|index| (self.all[*index].crd.uid(), *index)).collect();
        sorted.into_iter().map(|(_, index)| &self.all[index])
    }
}

fn text<'a>(object: &'a Object, path: &[&str]) -> &'a str {
    object.text(path).unwrap_or("")
}

fn short_names(names: Option<&Value>) -> Vec<&str> {
    let list = names.and_then(|n| n.get("shortNames")).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Returns a message describing the conflict if `binding` cannot bind `schema`.
pub fn check(
    binding: &str,
    schema: &Object,
    is_root_export: bool,
    others: &ExistingDefinitions,
) -> Option<String> {
    let group = text(schema, &["spec", "group"]);
    let can_conflict = |other: &&ExistingDefinition| match &other.holder {
        Holder::System => !is_root_export,
        Holder::Binding { name, .. } => name != binding,
        Holder::BuiltIn | Holder::Workspace => true,
    };
    let in_group = |other: &&ExistingDefinition| text(&other.crd, &["spec", "group"]) == group;
    others.sharing_names_with(schema).filter(in_group).filter(can_conflict).find_map(|other| {
        let details = names_conflict(&other.crd, schema)?;
        let name = other.crd.name();
        Some(match &other.holder {
            Holder::BuiltIn => format!("{name} is built in: {details}"),
            Holder::System | Holder::Workspace => {
                format!("naming conflict with CustomResourceDefinition {name:?}: {details}")
            }
            Holder::Binding { name, path, export } => {
                let to = if path.is_empty() {
                    format!("local APIExport {export:?}")
                } else {
                    format!("APIExport {path}:{export}")
                };
                format!("naming conflict with APIBinding {name:?} bound to {to}: {details}")
            }
        })
    })
}

fn names_conflict(existing: &Object, incoming: &Object) -> Option<String> {
    let taken = |key: &str| text(existing, &["status", "acceptedNames", key]);
    let requested = |key: &str| text(incoming, &["spec", "names", key]);
    let mut resources = vec![taken("plural"), taken("singular")];
    resources.extend(short_names(existing.at(&["status", "acceptedNames"])));
    let kinds = [taken("kind"), taken("listKind")];
    for key in ["plural", "singular"] {
        if resources.contains(&requested(key)) {
            return Some(format!("spec.names.{key}={} is forbidden", requested(key)));
        }
    }
    let short = short_names(incoming.at(&["spec", "names"]));
    if short.iter().any(|s| resources.contains(s)) {
        return Some(format!("spec.names.shortNames=[{}] is forbidden", short.join(" ")));
    }
    ["kind", "listKind"]
        .into_iter()
        .find(|key| kinds.contains(&requested(key)))
        .map(|key| format!("spec.names.{key}={} is forbidden", requested(key)))
}
