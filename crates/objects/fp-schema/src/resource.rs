//! [`ResourceInfo`]: one resource as data.

use std::sync::Arc;

use fp_base::{Gr, Gv, Gvk, Segment};
use fp_object::field::FieldError;
use fp_object::{Object, Value};
use sha2::Digest;

use crate::merge;
use crate::structural::Structural;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    Namespaced,
}

/// Where the resource comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Builtin,
    /// A CRD of the cluster, by name and uid.
    Crd {
        name: Arc<str>,
        uid: Arc<str>,
    },
    /// A CRD of `system:system-crds`: present in every cluster.
    System {
        name: Arc<str>,
    },
    /// A CRD of `system:bound-crds`, served through an APIBinding.
    Bound {
        name: Arc<str>,
        schema_name: Arc<str>,
    },
}

/// Which part of an object a write is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sub {
    Main,
    Status,
    /// The main part and the status of a custom resource at once. No URL means it: it is for
    /// callers in the process, who may write both.
    Whole,
    Scale,
    /// `finalize` of a namespace, `approval` of a certificate request, ...
    Other(&'static str),
}

/// A printer column (`metav1.TableColumnDefinition`) and where its cell comes from.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// `string`, `integer`, `number`, `boolean`, `date`.
    pub kind: String,
    pub format: String,
    pub description: String,
    pub priority: i32,
    pub cell: Cell,
}

#[derive(Clone, Debug)]
pub enum Cell {
    /// A CRD's JSONPath, `.spec.x`.
    JsonPath(String),
    /// A built-in's own function: the object to a cell.
    Fn(fn(&Object) -> Value),
}

/// The scale subresource's paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scale {
    pub spec_replicas: String,
    pub status_replicas: String,
    pub label_selector: Option<String>,
}

/// What a built-in resource does beyond what its descriptor says; `None` in a [`ResourceInfo`] is
/// a custom resource, which its schema rules.
pub struct Strategy {
    /// Fills in Kubernetes' defaults, on every decode.
    pub default: fn(&mut Object),
    /// Before validation of a create: drops status, sets generation, hashes, finalizers.
    pub prepare_create: fn(&mut Object),
    /// Before validation of an update: keeps what this part may not change, bumps generation.
    pub prepare_update: fn(&mut Object, &Object, Sub),
    pub validate: fn(&Object) -> Vec<FieldError>,
    pub validate_update: fn(&Object, &Object, Sub) -> Vec<FieldError>,
    /// Field labels that a selector may name beyond `metadata.name` and `metadata.namespace`.
    pub field_labels: &'static [&'static str],
    /// The value of such a field label.
    pub field_value: fn(&Object, &str) -> String,
    pub allow_create_on_update: bool,
    /// An update without resourceVersion is allowed.
    pub allow_unconditional_update: bool,
    /// Paths that a write of this part does not change, and so gives no manager
    /// (`GetResetFields`).
    pub reset_fields: fn(Sub) -> &'static [&'static [&'static str]],
    /// Subresources beside `status` and `scale`: `finalize`, `token`, `approval`.
    pub subresources: &'static [&'static str],
    /// How long a deleted object lives by default, seconds; `None`: deletion is never graceful.
    pub grace_secs: Option<i64>,
    /// Names the part that is missing when a create answers 501.
    pub create_not_built: Option<&'static str>,
    /// Not stored: its create is answered by the server (reviews).
    pub virtual_only: bool,
}

/// One version of a resource.
#[derive(Clone)]
pub struct VersionInfo {
    pub name: Arc<str>,
    pub served: bool,
    /// The warning that a deprecated version's requests carry.
    pub deprecated: Option<String>,
    /// Custom resources: prune, default and validate by it. Built-ins: `None`.
    pub schema: Option<Arc<Structural>>,
    /// Has a status subresource.
    pub status: bool,
    pub scale: Option<Scale>,
    pub columns: Vec<Column>,
    /// Paths of a CRD's `selectableFields`, `.spec.x`.
    pub selectable: Vec<String>,
    /// The OpenAPI v3 schema of the kind, as JSON, and the schemas it refers to by
    /// `#/components/schemas/<name>`; built when asked.
    pub openapi: Source,
}

impl VersionInfo {
    /// How a custom resource's objects merge; those with equal schemas share it. `None`: a
    /// built-in.
    pub fn merge_schema(&self, component: merge::Component<'_>) -> Option<&Arc<merge::Schema>> {
        let structural = self.schema.as_ref()?;
        Some(structural.merge.get_or_init(|| {
            Arc::new(match &self.openapi {
                Source::Crd(schema) => merge::Schema::custom(schema, component),
                _ => merge::Schema::deduced(),
            })
        }))
    }
}

/// A resource. Shared by content: every workspace that binds an API holds the same one.
#[derive(Clone)]
pub struct ResourceInfo {
    pub gr: Gr,
    pub kind: Arc<str>,
    pub list_kind: Arc<str>,
    pub singular: Arc<str>,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub scope: Scope,
    pub segment: Segment,
    pub origin: Origin,
    /// In discovery order: the preferred one first.
    pub versions: Vec<VersionInfo>,
    /// Index of the version that is stored.
    pub storage: usize,
    pub strategy: Option<&'static Strategy>,
    /// Built-ins: how the value is written, on the wire and in the store.
    pub proto: Option<&'static fp_object::proto::Message>,
    /// Verbs in discovery, sorted.
    pub verbs: Vec<&'static str>,
    /// The CRD is being deleted: creates are refused.
    pub terminating: bool,
    /// kcp's `PathSegmentName`: names need only be a valid path segment.
    pub path_segment_names: bool,
    /// How an object of one version becomes another. `None` changes only `apiVersion`.
    pub convert: Option<Convert>,
    /// Distinguishes two infos with other content; equal for equal content.
    pub content_hash: u64,
}

/// How an object of one version becomes another.
#[derive(Clone)]
pub enum Convert {
    Function(ConvertFn),
    Webhook(Arc<Webhook>),
}

/// Turns an object of version `from` into version `to`, in place.
pub type ConvertFn = fn(&mut Object, from: &str, to: &str) -> Result<(), String>;

/// Who converts the objects of a CRD.
#[derive(Debug)]
pub struct Webhook {
    pub url: String,
    /// The authorities of its certificate, PEM; empty: the machine's.
    pub ca_bundle: Vec<u8>,
    /// The version of ConversionReview that both sides speak; `None`: there is none.
    pub review_version: Option<&'static str>,
}

impl ResourceInfo {
    /// Returns a built-in resource with the single version `v1` and no schema, as a base for tests.
    pub fn minimal(gr: Gr, kind: &str, scope: Scope) -> Self {
        let version = VersionInfo {
            name: "v1".into(),
            served: true,
            deprecated: None,
            schema: None,
            status: false,
            scale: None,
            columns: Vec::new(),
            selectable: Vec::new(),
            openapi: Source::None,
        };
        Self {
            gr,
            list_kind: format!("{kind}List").into(),
            singular: kind.to_lowercase().into(),
            kind: kind.into(),
            short_names: Vec::new(),
            categories: Vec::new(),
            scope,
            segment: Segment::Builtin,
            origin: Origin::Builtin,
            versions: vec![version],
            storage: 0,
            strategy: None,
            proto: None,
            verbs: Vec::new(),
            terminating: false,
            path_segment_names: false,
            convert: None,
            content_hash: 0,
        }
    }

    pub fn version(&self, name: &str) -> Option<&VersionInfo> {
        self.versions.iter().find(|v| &*v.name == name)
    }

    pub fn storage_version(&self) -> &VersionInfo {
        &self.versions[self.storage]
    }

    fn schemas(&self) -> impl Iterator<Item = &Structural> {
        self.versions.iter().filter_map(|version| version.schema.as_deref())
    }

    /// Whether the schemas of all versions are compiled, so that using them takes no time.
    pub fn is_compiled(&self) -> bool {
        self.schemas().all(Structural::is_compiled)
    }

    /// Compiles the schemas that are not compiled. Returns what is wrong with the first one that
    /// cannot be; no object is valid then.
    pub fn ensure_compiled(&self) -> Result<(), String> {
        let outcomes = self.schemas().map(|schema| schema.ensure_compiled());
        // All of them, whatever comes of the first.
        let failed: Vec<_> = outcomes.filter_map(Result::err).collect();
        failed.first().map_or(Ok(()), |error| Err(error.to_string()))
    }

    pub fn gvk(&self, version: &str) -> Gvk {
        Gvk::new(&self.gr.group, version, &self.kind)
    }

    pub fn api_version(&self, version: &str) -> String {
        Gv::new(&self.gr.group, version).to_string()
    }

    pub fn namespaced(&self) -> bool {
        self.scope == Scope::Namespaced
    }

    pub fn is_builtin(&self) -> bool {
        self.origin == Origin::Builtin
    }
}

/// Where a kind's OpenAPI schema comes from.
#[derive(Clone)]
pub enum Source {
    /// A built-in: the schema's component name; the table is in fp-builtin.
    Builtin(&'static str),
    /// A CRD: its `openAPIV3Schema` as written.
    Crd(Arc<Value>),
    /// Nothing is published.
    None,
}
