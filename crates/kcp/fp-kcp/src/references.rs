//! Records the clusters that a WorkspaceType's references resolved to when they were written.
//!
//! A reference identifies a workspace by path, and another tenant may reuse that path after the
//! workspace is deleted. Admission therefore records each reference's cluster in an annotation, and
//! the reference is only valid while its path resolves to that cluster. References to `root` are
//! not recorded.

use std::collections::BTreeMap;

use fp_object::Object;
use fp_object::meta::Meta;
use serde::{Deserialize, Serialize};

use crate::names;

/// Returns `path:name`, or just the name if the path is empty.
pub fn key(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}:{name}") }
}

/// The cluster name for each reference of a WorkspaceType, indexed by [`key`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedReferences {
    /// The extended types.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub types: BTreeMap<String, String>,
    /// The exports of the default bindings.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub exports: BTreeMap<String, String>,
}

impl RecordedReferences {
    pub fn read(workspace_type: &Object) -> Self {
        let text = workspace_type.annotation(names::REFERENCES);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub fn write(&self, workspace_type: &mut Object) {
        if *self == Self::default() {
            workspace_type.remove_at(&["metadata", "annotations", names::REFERENCES]);
        } else {
            let text = serde_json::to_string(self).expect("string maps are serializable");
            workspace_type.set_annotation(names::REFERENCES, &text);
        }
    }
}
