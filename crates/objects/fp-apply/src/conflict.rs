//! Apply conflicts: fields that an apply would change but that other managers own.

use std::collections::BTreeMap;
use std::fmt;

use crate::element::{Element, Path};
use crate::managed::Manager;
use crate::set::Set;

/// The maximum number of reported conflicts. Kubernetes has no limit.
pub const CONFLICTS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub manager: Manager,
    pub path: Vec<Element>,
}

/// Conflicts, sorted by manager and then by path. `Display` produces the message of the Kubernetes
/// `Status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conflicts(pub Vec<Conflict>);

impl Conflicts {
    pub(crate) fn add(&mut self, manager: &Manager, set: &Set) {
        let room = CONFLICTS_MAX.saturating_sub(self.0.len());
        let mut paths = Vec::new();
        set.for_each_path(&mut |path| {
            if paths.len() < room {
                paths.push(path.to_vec());
            }
        });
        self.0.extend(paths.into_iter().map(|path| Conflict { manager: manager.clone(), path }));
    }

    /// Returns the message and field of each `Status` cause, such as `conflict with "x" using v1`
    /// and `.spec.y`.
    pub fn causes(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(|conflict| {
            let manager = DisplayManager(&conflict.manager);
            (format!("conflict with {manager}"), Path(&conflict.path).to_string())
        })
    }
}

impl fmt::Display for Conflicts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [Conflict { manager, path }] = self.0.as_slice() {
            let (manager, path) = (DisplayManager(manager), Path(path));
            return write!(f, "Apply failed with 1 conflict: conflict with {manager}: {path}");
        }
        let mut grouped: BTreeMap<String, (&Manager, Vec<&[Element]>)> = BTreeMap::new();
        for Conflict { manager, path } in &self.0 {
            let group = grouped.entry(manager.identity()).or_insert((manager, Vec::new()));
            group.1.push(path);
        }
        write!(f, "Apply failed with {} conflicts: ", self.0.len())?;
        for (i, (manager, paths)) in grouped.values().enumerate() {
            let line = if i > 0 { "\n" } else { "" };
            write!(f, "{line}conflicts with {}:", DisplayManager(manager))?;
            paths.iter().try_for_each(|path| write!(f, "\n- {}", Path(path)))?;
        }
        Ok(())
    }
}

/// Formats a manager for a conflict message.
struct DisplayManager<'a>(&'a Manager);

impl fmt::Display for DisplayManager<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Manager { name, is_apply, api_version, subresource } = self.0;
        f.write_str(&fp_go::quote(name))?;
        if !subresource.is_empty() {
            write!(f, " with subresource {}", fp_go::quote(subresource))?;
        }
        if *is_apply { Ok(()) } else { write!(f, " using {api_version}") }
    }
}
