//! Builds and parses storage keys:
//!
//! ```text
//! <prefix>/<group|core>/<resource>[/customresources | /<identity>]/<cluster>[/<namespace>]/<name>
//! ```
//!
//! A key with five components after the prefix is ambiguous: it can be a namespaced built-in or a
//! cluster-scoped object of a bound API. Built-in resources have no identity segment, so the parser
//! decides by the resource and never guesses from the format of a component.

use fp_base::{ClusterName, ClusterScope, Identity, Segment};
use fp_schema::ResourceInfo;
use fp_store::Key;

use crate::{Error, Layout, ObjectLocation, stored_gr};

/// The name of the core group in keys.
const CORE: &str = "core";

/// The components of a storage key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyParts<'a> {
    /// The API group. Empty for the core group, as in Kubernetes.
    pub group: &'a str,
    pub resource: &'a str,
    pub segment: Segment,
    pub cluster: ClusterName,
    /// Empty for cluster-scoped objects.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl Layout {
    /// Builds the key of the `info` object at `location`. The namespace must be set if and only if
    /// the resource is namespaced.
    pub fn key(&self, info: &ResourceInfo, location: ObjectLocation<'_>) -> Result<Key, Error> {
        if location.namespace.is_empty() == info.namespaced() {
            return Err(Error::Segment(location.namespace.to_owned()));
        }
        let extra_capacity =
            location.cluster.as_str().len() + location.namespace.len() + location.name.len();
        let mut key = self.table_prefix(info, extra_capacity);
        key.push_str(location.cluster.as_str());
        key.push('/');
        if info.namespaced() {
            key.push_str(check_component(location.namespace)?);
            key.push('/');
        }
        key.push_str(check_component(location.name)?);
        Ok(key.into())
    }

    /// Builds a key from its components. The inverse of [`Layout::split`].
    pub fn join(&self, parts: &KeyParts<'_>) -> Key {
        let group = if parts.group.is_empty() { CORE } else { parts.group };
        let cluster = parts.cluster.as_str();
        let components =
            [group, parts.resource, parts.segment.as_str(), cluster, parts.namespace, parts.name];
        let mut key = self.prefix.to_string();
        for part in components.iter().filter(|part| !part.is_empty()) {
            key.push('/');
            key.push_str(part);
        }
        key.into()
    }

    /// Returns the key prefix of all `info` objects in `scope`, including the trailing slash.
    /// `namespace` is ignored unless the scope is a single cluster.
    pub fn prefix(
        &self,
        info: &ResourceInfo,
        scope: &ClusterScope,
        namespace: Option<&str>,
    ) -> Result<String, Error> {
        let mut prefix = self.table_prefix(info, 64);
        if let ClusterScope::One(cluster) = scope {
            prefix.push_str(cluster.as_str());
            prefix.push('/');
            if let Some(namespace) = namespace {
                prefix.push_str(check_component(namespace)?);
                prefix.push('/');
            }
        }
        Ok(prefix)
    }

    /// Returns the key prefix of all objects of the resource, across all its definitions.
    pub fn prefix_across_definitions(&self, info: &ResourceInfo) -> String {
        let mut prefix = self.resource_prefix(info, 1);
        prefix.push('/');
        prefix
    }

    /// Parses a key. Returns `None` if it does not follow this layout.
    pub fn split<'a>(&self, key: &'a str) -> Option<KeyParts<'a>> {
        let rest = key.strip_prefix(&*self.prefix)?.strip_prefix('/')?;
        let mut components = rest.split('/');
        let (group, resource, third) = (components.next()?, components.next()?, components.next()?);
        let group = if group == CORE { "" } else { group };
        let (segment, cluster) = if third == Segment::CustomResources.as_str() {
            (Segment::CustomResources, components.next()?)
        } else if self.builtin(group, resource).is_some() {
            (Segment::Builtin, third)
        } else {
            (Segment::Identity(Identity::parse(third)?), components.next()?)
        };
        let cluster = ClusterName::parse(cluster).ok()?;
        let (namespace, name) = match (components.next()?, components.next(), components.next()) {
            (name, None, _) => ("", name),
            (namespace, Some(name), None) => (check_component(namespace).ok()?, name),
            _ => return None,
        };
        check_component(name).ok()?;
        Some(KeyParts { group, resource, segment, cluster, namespace, name })
    }

    /// Returns `<prefix>/<group>/<resource>/[<segment>/]`.
    fn table_prefix(&self, info: &ResourceInfo, extra_capacity: usize) -> String {
        let segment = info.segment.as_str();
        let mut key = self.resource_prefix(info, segment.len() + extra_capacity + 4);
        if !segment.is_empty() {
            key.push('/');
            key.push_str(segment);
        }
        key.push('/');
        key
    }

    /// Returns `<prefix>/<group>/<resource>`.
    fn resource_prefix(&self, info: &ResourceInfo, extra_capacity: usize) -> String {
        let gr = stored_gr(info);
        let group = if gr.group.is_empty() { CORE } else { &*gr.group };
        let len = self.prefix.len() + group.len() + gr.resource.len() + extra_capacity + 2;
        let mut key = String::with_capacity(len);
        for part in [&*self.prefix, "/", group, "/", &gr.resource] {
            key.push_str(part);
        }
        key
    }
}

/// Checks that a name or namespace is safe to use as a single key component.
fn check_component(part: &str) -> Result<&str, Error> {
    let bad = part.is_empty() || part == "." || part == ".." || part.contains(['/', '\0']);
    if bad { Err(Error::Segment(part.to_owned())) } else { Ok(part) }
}

#[cfg(test)]
mod tests;
