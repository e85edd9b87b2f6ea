//! The bindings of one namespace, or the ClusterRoleBindings of one cluster, indexed by subject.
//! A request only visits the bindings that name its caller.

use std::sync::Arc;

use fp_object::{Object, Value};
use rpds::RedBlackTreeMapSync;

use crate::User;
use crate::effective::SERVICE_ACCOUNT;

/// A persistent map keyed by name. Clones are cheap, so requests can search a snapshot while the
/// index is updated.
pub type ByName<T> = RedBlackTreeMapSync<Arc<str>, T>;

#[derive(Debug)]
pub struct Binding {
    /// Empty for a ClusterRoleBinding.
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub refers_to_cluster_role: bool,
    pub role: Box<str>,
    subjects: Box<[Subject]>,
}

/// A service account is stored as its user name.
#[derive(Debug)]
enum Subject {
    User(Arc<str>),
    Group(Arc<str>),
}

#[derive(Clone, Default)]
pub struct Bindings {
    by_name: ByName<Arc<Binding>>,
    by_user: ByName<ByName<Arc<Binding>>>,
    by_group: ByName<ByName<Arc<Binding>>>,
}

impl Binding {
    pub fn parse(namespace: &Arc<str>, name: &Arc<str>, object: &Object) -> Option<Self> {
        let role = object.get("roleRef")?;
        let subjects = object.get("subjects").and_then(Value::as_array).into_iter().flatten();
        Some(Self {
            namespace: namespace.clone(),
            name: name.clone(),
            refers_to_cluster_role: role["kind"] == "ClusterRole",
            role: role["name"].as_str()?.into(),
            subjects: subjects.filter_map(|subject| Subject::parse(subject, namespace)).collect(),
        })
    }

    pub fn describe(&self) -> String {
        let Self { namespace, name, role, .. } = self;
        let kind = if self.refers_to_cluster_role { "ClusterRole" } else { "Role" };
        // This runs for most requests, and `format!` would take several times as long.
        if namespace.is_empty() {
            ["ClusterRoleBinding \"", name, "\" of ", kind, " \"", role, "\""].concat()
        } else {
            ["RoleBinding \"", name, "/", namespace, "\" of ", kind, " \"", role, "\""].concat()
        }
    }
}

impl Subject {
    fn parse(subject: &Value, binding_namespace: &str) -> Option<Self> {
        let name = subject["name"].as_str()?;
        match subject["kind"].as_str()? {
            "User" => Some(Self::User(name.into())),
            "Group" => Some(Self::Group(name.into())),
            "ServiceAccount" => {
                let mut namespaces =
                    subject["namespace"].as_str().into_iter().chain([binding_namespace]);
                let namespace = namespaces.find(|namespace| !namespace.is_empty())?;
                Some(Self::User(format!("{SERVICE_ACCOUNT}{namespace}:{name}").into()))
            }
            _ => None,
        }
    }
}

impl Bindings {
    /// Adds or replaces a binding, or removes it if `binding` is `None`.
    pub fn set(&mut self, name: &Arc<str>, binding: Option<Arc<Binding>>) {
        if let Some(old) = self.by_name.get(name).cloned() {
            old.subjects.iter().for_each(|subject| self.index(subject, name, None));
        }
        for subject in binding.iter().flat_map(|binding| &binding.subjects) {
            self.index(subject, name, binding.clone());
        }
        set(&mut self.by_name, name, binding);
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the bindings that name the user or one of their groups. A binding is returned once
    /// for each matching subject.
    pub fn matching<'a>(&'a self, user: &'a User) -> impl Iterator<Item = &'a Arc<Binding>> {
        let groups = user.groups.iter().filter_map(|group| self.by_group.get(&**group));
        self.by_user.get(&*user.name).into_iter().chain(groups).flat_map(ByName::values)
    }

    fn index(&mut self, subject: &Subject, name: &Arc<str>, binding: Option<Arc<Binding>>) {
        match subject {
            Subject::User(user) => set_nested(&mut self.by_user, user, name, binding),
            Subject::Group(group) => set_nested(&mut self.by_group, group, name, binding),
        }
    }
}

/// Inserts a value, or removes the entry if `value` is `None`.
pub fn set<T>(all: &mut ByName<T>, name: &Arc<str>, value: Option<T>) {
    match value {
        Some(value) => all.insert_mut(name.clone(), value),
        None => drop(all.remove_mut(name)),
    }
}

/// Like [`set`], for a map of maps. Empty inner maps are removed.
pub fn set_nested<T>(
    all: &mut ByName<ByName<T>>,
    outer: &Arc<str>,
    name: &Arc<str>,
    value: Option<T>,
) {
    let mut inner = all.get(outer).cloned().unwrap_or_default();
    set(&mut inner, name, value);
    set(all, outer, Some(inner).filter(|inner| !inner.is_empty()));
}
