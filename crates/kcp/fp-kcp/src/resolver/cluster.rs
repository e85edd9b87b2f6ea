//! The bindings and CRDs of one logical cluster.

use std::sync::Arc;

use fp_base::{ClusterName, Segment};
use fp_verbs::Resolved;

use super::local::Local;
use super::view::{BindingContent, BoundRef, SharedView, View, ViewKey, Views};

/// One cluster's entry.
#[derive(Default)]
pub struct Cluster {
    /// By binding name, sorted.
    bindings: Vec<(Arc<str>, Arc<BindingContent>)>,
    pub local: Local,
    pub(super) slot: Option<Arc<SharedView>>,
}

impl Cluster {
    pub fn view(&self) -> Option<Arc<View>> {
        self.slot.as_ref().map(|slot| slot.view.read().clone())
    }

    pub fn is_empty(&self) -> bool {
        self.bindings.is_empty() && self.local.is_empty()
    }

    /// The export through which a resource is bound.
    pub fn bound_export(
        &self,
        group: &str,
        resource: &str,
    ) -> Option<(Option<ClusterName>, Arc<str>)> {
        let view = self.view()?;
        // A binding may list what an earlier tier serves.
        let served = match view.find(group, resource, None)? {
            Resolved::Found(info) => Some(info.segment.clone()),
            _ => None,
        };
        let is_served = |r: &BoundRef| match &served {
            Some(segment) => *segment == Segment::Identity(r.identity.clone()),
            None => true,
        };
        let has = |r: &BoundRef| r.is(group, resource) && is_served(r);
        let mut bindings = self.bindings.iter().map(|(_, content)| content);
        bindings
            .find(|content| content.resources.iter().any(has))
            .map(|content| content.export.clone())
    }

    pub fn binding_of(&self, group: &str, resource: &str) -> Option<Arc<str>> {
        let has =
            |content: &BindingContent| content.resources.iter().any(|r| r.is(group, resource));
        self.bindings.iter().find(|(_, content)| has(content)).map(|(name, _)| name.clone())
    }

    /// Answers whether anything changed.
    pub fn set_binding(&mut self, name: &Arc<str>, content: Option<Arc<BindingContent>>) -> bool {
        let same =
            |old: &Arc<BindingContent>| content.as_ref().is_some_and(|new| Arc::ptr_eq(old, new));
        let at = self.bindings.binary_search_by(|(n, _)| n.cmp(name));
        if at.is_ok_and(|i| same(&self.bindings[i].1)) {
            return false;
        }
        match (at, content) {
            (Ok(at), Some(content)) => self.bindings[at].1 = content,
            (Ok(at), None) => drop(self.bindings.remove(at)),
            (Err(at), Some(content)) => self.bindings.insert(at, (name.clone(), content)),
            (Err(_), None) => return false,
        }
        self.bindings.shrink_to_fit();
        true
    }

    /// Takes the view that fits the bindings.
    pub fn renew(&mut self, views: &mut Views, build: &mut dyn FnMut(&ViewKey) -> View) {
        let key = ViewKey(self.bindings.iter().map(|(_, content)| content.clone()).collect());
        let old = self.slot.take();
        if !self.bindings.is_empty() {
            self.slot = Some(views.slot(key, build));
        }
        if let Some(old) = old {
            views.left(old, self.slot.as_deref());
        }
    }
}
