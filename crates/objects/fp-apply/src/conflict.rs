//! Fields that an apply would change and others manage.

use std::collections::BTreeMap;
use std::fmt;

use crate::element::{Element, Path};
use crate::managed::Manager;
use crate::set::Set;

/// How many conflicts are told. Kubernetes tells all.
pub const CONFLICTS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub manager: Manager,
    pub path: Vec<Element>,
}

/// In the order of the managers, then of the paths. Displays as the message of Kubernetes'
/// `Status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conflicts(pub Vec<Conflict>);

impl Conflicts {
    pub(crate) fn add(&mut self, manager: &Manager, set: &Set) {
        let room = CONFLICTS_MAX.saturating_sub(self.0.len());
        let mut paths = Vec::new();
        set.each(&mut |path| {
            if paths.len() < room {
                paths.push(path.to_vec());
            }
        });
        self.0.extend(paths.into_iter().map(|path| Conflict { manager: manager.clone(), path }));
    }

    /// `conflict with "x" using v1` and `.spec.y`, for each: the causes of the `Status`.
    pub fn causes(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(|conflict| {
            let manager = Shown(&conflict.manager);
            (format!("conflict with {manager}"), Path(&conflict.path).to_string())
        })
    }
}

impl fmt::Display for Conflicts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [Conflict { manager, path }] = self.0.as_slice() {
            let (manager, path) = (Shown(manager), Path(path));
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
            write!(f, "{line}conflicts with {}:", Shown(manager))?;
            paths.iter().try_for_each(|path| write!(f, "\n- {}", Path(path)))?;
        }
        Ok(())
    }
}

/// A manager as messages name it.
struct Shown<'a>(&'a Manager);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Manager { name, applies, api_version, subresource } = self.0;
        f.write_str(&fp_go::quote(name))?;
        if !subresource.is_empty() {
            write!(f, " with subresource {}", fp_go::quote(subresource))?;
        }
        if *applies { Ok(()) } else { write!(f, " using {api_version}") }
    }
}
