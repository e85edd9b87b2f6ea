//! The bindings and CRDs of one logical cluster.

use std::sync::Arc;

use fp_base::{ClusterName, Segment};
use fp_verbs::Resolution;

use super::local::LocalCrds;
use super::view::{BindingContent, BoundRef, ResourceView, SharedView, ViewKey, Views};

/// The resolver's state for one cluster.
#[derive(Default)]
pub struct Cluster {
    /// Sorted by binding name.
    bindings: Vec<(Arc<str>, Arc<BindingContent>)>,
    pub local: LocalCrds,
    pub(super) shared_view: Option<Arc<SharedView>>,
}

impl Cluster {
    pub fn view(&self) -> Option<Arc<ResourceView>> {
        self.shared_view.as_ref().map(|shared_view| shared_view.view.read().clone())
    }

    pub fn is_empty(&self) -> bool {
        self.bindings.is_empty() && self.local.is_empty()
    }

    /// Returns the export that provides a bound resource.
    pub fn bound_export(
        &self,
        group: &str,
        resource: &str,
    ) -> Option<(Option<ClusterName>, Arc<str>)> {
        let view = self.view()?;
        // A resource listed in a binding may be shadowed by an earlier tier.
        let served = match view.find(group, resource, None)? {
            Resolution::Found(info) => Some(info.segment.clone()),
            _ => None,
        };
        let is_served = |r: &BoundRef| match &served {
            Some(segment) => *segment == Segment::Identity(r.identity.clone()),
            None => true,
        };
        let provides = |r: &BoundRef| r.is(group, resource) && is_served(r);
        let mut bindings = self.bindings.iter().map(|(_, content)| content);
        bindings
            .find(|content| content.resources.iter().any(provides))
            .map(|content| content.export.clone())
    }

    pub fn binding_of(&self, group: &str, resource: &str) -> Option<Arc<str>> {
        let provides =
            |content: &BindingContent| content.resources.iter().any(|r| r.is(group, resource));
        self.bindings.iter().find(|(_, content)| provides(content)).map(|(name, _)| name.clone())
    }

    /// Sets or removes a binding. Returns whether anything changed.
    pub fn set_binding(&mut self, name: &Arc<str>, content: Option<Arc<BindingContent>>) -> bool {
        let same =
            |old: &Arc<BindingContent>| content.as_ref().is_some_and(|new| Arc::ptr_eq(old, new));
        let index = self.bindings.binary_search_by(|(n, _)| n.cmp(name));
        if index.is_ok_and(|i| same(&self.bindings[i].1)) {
            return false;
        }
        match (index, content) {
            (Ok(index), Some(content)) => self.bindings[index].1 = content,
            (Ok(index), None) => drop(self.bindings.remove(index)),
            (Err(index), Some(content)) => self.bindings.insert(index, (name.clone(), content)),
            (Err(_), None) => return false,
        }
        self.bindings.shrink_to_fit();
        true
    }

    /// Switches to the view that matches the current bindings.
    pub fn refresh_view(
        &mut self,
        views: &mut Views,
        build: &mut dyn FnMut(&ViewKey) -> ResourceView,
    ) {
        let key = ViewKey(self.bindings.iter().map(|(_, content)| content.clone()).collect());
        let old = self.shared_view.take();
        if !self.bindings.is_empty() {
            self.shared_view = Some(views.get_or_build(key, build));
        }
        if let Some(old) = old {
            views.record_switch(old, self.shared_view.as_deref());
        }
    }
}
