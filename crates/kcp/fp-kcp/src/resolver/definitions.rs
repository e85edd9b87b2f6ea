//! Stored CRDs, and a cache that shares their compiled form between identical definitions.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use fp_base::{Identity, Segment};
use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::{Object, Value, json};
use fp_schema::crd::from_crd;
use fp_schema::{Converter, ResourceInfo, resource};
use sha2::{Digest, Sha256};

use crate::names::{self, group};

/// The tier for which a definition is compiled.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    System {
        name: &'a Arc<str>,
    },
    /// `terminating` is true if the binding that provides the definition is being deleted.
    Bound {
        name: &'a Arc<str>,
        schema_name: &'a Arc<str>,
        identity: &'a Identity,
        terminating: bool,
    },
    Local {
        name: &'a Arc<str>,
    },
}

impl Origin<'_> {
    fn segment(self) -> Segment {
        match self {
            Self::System { .. } | Self::Local { .. } => Segment::CustomResources,
            Self::Bound { identity, .. } => Segment::Identity(identity.clone()),
        }
    }

    fn to_resource_origin(self) -> resource::Origin {
        match self {
            Self::System { name } => resource::Origin::System { name: name.clone() },
            Self::Bound { name, schema_name, .. } => {
                resource::Origin::Bound { name: name.clone(), schema_name: schema_name.clone() }
            }
            // Omit the UID, so that workspaces that install the same CRD can share its definition.
            Self::Local { name } => resource::Origin::Crd { name: name.clone(), uid: "".into() },
        }
    }

    /// Returns a string that distinguishes definitions compiled from the same CRD content.
    fn discriminator(self) -> String {
        match self {
            Self::System { name } => format!("system {name}"),
            Self::Bound { name, identity, terminating, .. } => {
                format!("bound {name} {identity} {terminating}")
            }
            Self::Local { name } => format!("local {name}"),
        }
    }
}

/// A stored CRD.
pub struct Definition {
    /// The raw CRD. Schemas are large, so it is only parsed if no other cluster has the same
    /// definition.
    json: Bytes,
    content: [u8; 32],
    established: bool,
    terminating: bool,
}

impl Definition {
    pub const FIELDS: &[&[&str]] = &[&["metadata", "annotations"], &["spec", "names"], &["status"]];

    /// `crd` must contain the entry's [`Definition::FIELDS`].
    pub fn read(entry: &Entry, crd: &Object) -> Self {
        let mut hash = Sha256::new();
        hash.update(json::member_slice(&entry.json, "spec").unwrap_or(&entry.json));
        for part in [
            crd.at(&["status", "acceptedNames"]),
            crd.at(&["metadata", "annotations", names::VALIDATE_NAME]),
        ] {
            hash.update([0]);
            hash.update(part.map(Value::to_string).unwrap_or_default());
        }
        let terminating = entry.deleting || is_condition_true(crd, "Terminating");
        Self {
            json: entry.json.clone(),
            content: hash.finalize().into(),
            established: is_condition_true(crd, "Established"),
            terminating,
        }
    }
}

/// Stops enforcing the rule that makes the selector of a binding's claim immutable. Consumers
/// narrow their claims in place, and kcp lets them although it publishes this rule.
fn allow_selector_changes(info: &mut ResourceInfo, mut crd: Object) {
    let versions = crd.map_mut(&["spec"]).get_mut("versions").and_then(Value::as_array_mut);
    for version in versions.into_iter().flatten() {
        for list in
            ["spec/properties/permissionClaims", "status/properties/appliedPermissionClaims"]
        {
            let path =
                format!("/schema/openAPIV3Schema/properties/{list}/items/properties/selector");
            if let Some(Value::Object(selector)) = version.pointer_mut(&path) {
                selector.remove("x-kubernetes-validations");
            }
        }
    }
    let Ok(relaxed) = from_crd(&crd, info.segment.clone(), info.origin.clone()) else { return };
    for (version, relaxed) in info.versions.iter_mut().zip(relaxed.versions) {
        version.schema = relaxed.schema;
    }
}

fn is_condition_true(crd: &Object, kind: &str) -> bool {
    let list = crd.at(&["status", "conditions"]).and_then(Value::as_array);
    list.into_iter().flatten().any(|c| c["type"] == kind && c["status"] == "True")
}

/// A hash that is equal for identical definitions.
pub type DefinitionKey = [u8; 32];

/// A cache of the compiled definitions that are in use.
pub struct Definitions {
    shared: HashMap<DefinitionKey, Weak<ResourceInfo>>,
    /// The size of `shared` above which dead entries are removed.
    sweep_at: usize,
}

const SWEEP_THRESHOLD_MIN: usize = 256;

impl Definitions {
    pub fn new() -> Self {
        Self { shared: HashMap::new(), sweep_at: SWEEP_THRESHOLD_MIN }
    }

    /// Returns the compiled definition, or `None` if the CRD is not established. An invalid CRD,
    /// which only another program can have stored, is logged and also returns `None`.
    pub fn get_or_compile(
        &mut self,
        definition: &Definition,
        origin: Origin<'_>,
    ) -> Option<Arc<ResourceInfo>> {
        let key = definition.key(origin)?;
        if let Some(cached) = self.find(&key) {
            return Some(cached);
        }
        let info = Arc::new(definition.compile(origin)?);
        self.insert(key, &info);
        Some(info)
    }

    pub fn find(&self, key: &DefinitionKey) -> Option<Arc<ResourceInfo>> {
        self.shared.get(key).and_then(Weak::upgrade)
    }

    /// Caches a definition for as long as it is in use.
    pub fn insert(&mut self, key: DefinitionKey, info: &Arc<ResourceInfo>) {
        self.shared.insert(key, Arc::downgrade(info));
        if self.shared.len() > self.sweep_at {
            self.shared.retain(|_, weak| weak.strong_count() > 0);
            self.sweep_at = (self.shared.len() * 2).max(SWEEP_THRESHOLD_MIN);
        }
    }
}

impl Definition {
    /// Returns the cache key, or `None` if the CRD is not established.
    pub fn key(&self, origin: Origin<'_>) -> Option<DefinitionKey> {
        if !self.established {
            return None;
        }
        let mut hash = Sha256::new();
        hash.update(self.content);
        hash.update([u8::from(self.terminating)]);
        hash.update(origin.discriminator());
        Some(hash.finalize().into())
    }

    /// Compiles the definition. This is slow for a large CRD.
    pub fn compile(&self, origin: Origin<'_>) -> Option<ResourceInfo> {
        let stored = json::decode_stored(&self.json);
        let mut crd = stored.expect("the JSON of an entry is an object");
        if matches!(origin, Origin::Bound { terminating: true, .. }) {
            // The CRDs of a terminating binding are treated as terminating too.
            crd.set_meta("deletionTimestamp", "");
        }

        let mut info = match from_crd(&crd, origin.segment(), origin.to_resource_origin()) {
            Ok(info) => info,
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(
                    crd = crd.name(),
                    error,
                    "a stored CustomResourceDefinition is not served"
                );
                return None;
            }
        };
        if matches!(origin, Origin::System { .. }) && &*info.gr.group == group::APIS {
            info.convert =
                crate::conversion::for_resource(&info.gr.resource).map(Converter::Function);
            if crate::claims::is_bindings(&info.gr) {
                allow_selector_changes(&mut info, crd);
            }
        }
        Some(info)
    }
}
