//! CRDs as the tiers keep them, and the compiled definitions, shared by content.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use fp_base::{Identity, Segment};
use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::{Object, Value, json};
use fp_schema::crd::from_crd;
use fp_schema::{Convert, ResourceInfo, resource};
use sha2::{Digest, Sha256};

use crate::names::{self, group};

/// The tier that a definition is wanted for.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    System {
        name: &'a Arc<str>,
    },
    /// `terminating`: the binding that brings it is being deleted.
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

    fn of_resource(self) -> resource::Origin {
        match self {
            Self::System { name } => resource::Origin::System { name: name.clone() },
            Self::Bound { name, schema_name, .. } => {
                resource::Origin::Bound { name: name.clone(), schema_name: schema_name.clone() }
            }
            // Without the uid, workspaces that install the same CRD share its definition.
            Self::Local { name } => resource::Origin::Crd { name: name.clone(), uid: "".into() },
        }
    }

    /// What distinguishes definitions made of the same CRD content.
    fn text(self) -> String {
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
    /// Parsed only if no other cluster has the same definition: schemas are large.
    json: Bytes,
    content: [u8; 32],
    established: bool,
    terminating: bool,
}

impl Definition {
    pub const FROM: &[&[&str]] = &[&["metadata", "annotations"], &["spec", "names"], &["status"]];

    /// `crd` has what [`Definition::FROM`] names of the entry.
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
        let terminating = entry.deleting || condition(crd, "Terminating");
        Self {
            json: entry.json.clone(),
            content: hash.finalize().into(),
            established: condition(crd, "Established"),
            terminating,
        }
    }
}

fn condition(crd: &Object, kind: &str) -> bool {
    let list = crd.at(&["status", "conditions"]).and_then(Value::as_array);
    list.into_iter().flatten().any(|c| c["type"] == kind && c["status"] == "True")
}

/// Equal for definitions with the same content.
pub type Key = [u8; 32];

/// The compiled definitions that someone holds.
pub struct Definitions {
    shared: HashMap<Key, Weak<ResourceInfo>>,
    /// When `shared` has grown to this, the dead ones are removed.
    sweep_at: usize,
}

const SWEEP_FIRST: usize = 256;

impl Definitions {
    pub fn new() -> Self {
        Self { shared: HashMap::new(), sweep_at: SWEEP_FIRST }
    }

    /// The definition, or `None` when the CRD is not established (or, stored by a foreign writer,
    /// cannot be served: that is logged).
    pub fn info(
        &mut self,
        definition: &Definition,
        origin: Origin<'_>,
    ) -> Option<Arc<ResourceInfo>> {
        let key = definition.key(origin)?;
        if let Some(known) = self.find(&key) {
            return Some(known);
        }
        let info = Arc::new(definition.compile(origin)?);
        self.keep(key, &info);
        Some(info)
    }

    pub fn find(&self, key: &Key) -> Option<Arc<ResourceInfo>> {
        self.shared.get(key).and_then(Weak::upgrade)
    }

    /// Shares a definition for as long as someone holds it.
    pub fn keep(&mut self, key: Key, info: &Arc<ResourceInfo>) {
        self.shared.insert(key, Arc::downgrade(info));
        if self.shared.len() > self.sweep_at {
            self.shared.retain(|_, weak| weak.strong_count() > 0);
            self.sweep_at = (self.shared.len() * 2).max(SWEEP_FIRST);
        }
    }
}

impl Definition {
    /// What definitions are shared by, if the CRD is established.
    pub fn key(&self, origin: Origin<'_>) -> Option<Key> {
        if !self.established {
            return None;
        }
        let mut hash = Sha256::new();
        hash.update(self.content);
        hash.update([u8::from(self.terminating)]);
        hash.update(origin.text());
        Some(hash.finalize().into())
    }

    /// Takes long for a large CRD.
    pub fn compile(&self, origin: Origin<'_>) -> Option<ResourceInfo> {
        let stored = json::decode_stored(&self.json);
        let mut crd = stored.expect("the JSON of an entry is an object");
        if matches!(origin, Origin::Bound { terminating: true, .. }) {
            // A binding under deletion makes its CRDs look as if they were, too.
            crd.set_meta("deletionTimestamp", "");
        }
        let mut info = match from_crd(&crd, origin.segment(), origin.of_resource()) {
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
            info.convert = crate::conversion::of(&info.gr.resource).map(Convert::Function);
        }
        Some(info)
    }
}
