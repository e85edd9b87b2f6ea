//! Defines [`ResourceInfo`], the description of an API resource.

use std::sync::Arc;

use fp_base::{Gr, Gv, Gvk, Segment};
use fp_object::field::FieldError;
use fp_object::{Object, Value};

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
    /// A CRD defined in the cluster itself.
    Crd {
        name: Arc<str>,
        uid: Arc<str>,
    },
    /// A CRD in `system:system-crds`, available in every cluster.
    System {
        name: Arc<str>,
    },
    /// A CRD in `system:bound-crds`, served through an APIBinding.
    Bound {
        name: Arc<str>,
        schema_name: Arc<str>,
    },
}

/// The part of an object that a write targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subresource {
    Main,
    Status,
    /// Both the main resource and the status of a custom resource. No URL maps to this, so only
    /// in-process callers can use it.
    MainAndStatus,
    Scale,
    /// Any other subresource, such as a namespace's `finalize` or a certificate request's
    /// `approval`.
    Other(&'static str),
}

/// A printer column (`metav1.TableColumnDefinition`) and the source of its values.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// One of `string`, `integer`, `number`, `boolean` and `date`.
    pub kind: String,
    pub format: String,
    pub description: String,
    pub priority: i32,
    pub cell: CellSource,
}

#[derive(Clone, Debug)]
pub enum CellSource {
    /// A JSONPath from a CRD, such as `.spec.x`.
    JsonPath(String),
    /// A function that computes the cell for a built-in object.
    Fn(fn(&Object) -> Value),
}

/// The scale subresource's paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scale {
    pub spec_replicas: String,
    pub status_replicas: String,
    pub label_selector: Option<String>,
}

/// The kind-specific behaviour of a built-in resource. Custom resources have no strategy and are
/// driven by their schema instead.
pub struct Strategy {
    /// Applies Kubernetes' defaults. Runs on every decode.
    pub default: fn(&mut Object),
    /// Prepares a new object for validation, for example by clearing its status or setting its
    /// generation and finalizers.
    pub prepare_create: fn(&mut Object),
    /// Prepares an update for validation. Restores the fields that the subresource may not change
    /// and bumps the generation.
    pub prepare_update: fn(&mut Object, &Object, Subresource),
    pub validate: fn(&Object) -> Vec<FieldError>,
    pub validate_update: fn(&Object, &Object, Subresource) -> Vec<FieldError>,
    /// The fields that selectors can use in addition to `metadata.name` and `metadata.namespace`.
    pub field_labels: &'static [&'static str],
    /// Returns the value of one of the `field_labels`.
    pub field_value: fn(&Object, &str) -> String,
    pub allow_create_on_update: bool,
    /// Whether updates may omit `resourceVersion`.
    pub allow_unconditional_update: bool,
    /// Returns the paths that a write to the subresource cannot change, and therefore never takes
    /// ownership of (`GetResetFields`).
    pub reset_fields: fn(Subresource) -> &'static [&'static [&'static str]],
    /// Subresources other than `status` and `scale`, such as `finalize`, `token` and `approval`.
    pub subresources: &'static [&'static str],
    /// The default deletion grace period, or `None` if deletion is never graceful.
    pub grace_secs: Option<i64>,
    /// If set, creates fail with a 501 error that names this unimplemented feature.
    pub unimplemented_feature: Option<&'static str>,
    /// Whether the server computes the response to a create without storing anything, as it does
    /// for reviews.
    pub never_stored: bool,
}

/// One version of a resource.
#[derive(Clone)]
pub struct VersionInfo {
    pub name: Arc<str>,
    pub served: bool,
    /// The warning returned to clients if this version is deprecated.
    pub deprecated: Option<String>,
    /// The schema used to prune, default and validate custom resources. `None` for built-ins.
    pub schema: Option<Arc<Structural>>,
    /// Whether the version has a status subresource.
    pub status: bool,
    pub scale: Option<Scale>,
    pub columns: Vec<Column>,
    /// The paths in a CRD's `selectableFields`, such as `.spec.x`.
    pub selectable: Vec<String>,
    /// The source of the kind's OpenAPI v3 schema. Documents are built from it on demand.
    pub openapi: SchemaSource,
}

impl VersionInfo {
    /// Returns the merge schema of a custom resource, or `None` for a built-in. Versions with
    /// identical schemas share it.
    pub fn merge_schema(
        &self,
        component: merge::ComponentLookup<'_>,
    ) -> Option<&Arc<merge::Schema>> {
        let structural = self.schema.as_ref()?;
        Some(structural.merge.get_or_init(|| {
            Arc::new(match &self.openapi {
                SchemaSource::Crd(schema) => merge::Schema::custom(schema, component),
                _ => merge::Schema::deduced(),
            })
        }))
    }
}

/// The description of a resource. All workspaces that bind the same API share one instance.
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
    /// The versions in discovery order, starting with the preferred one.
    pub versions: Vec<VersionInfo>,
    /// The index of the storage version in `versions`.
    pub storage: usize,
    pub strategy: Option<&'static Strategy>,
    /// The protobuf descriptor for the wire and storage formats. Only set for built-ins.
    pub proto: Option<&'static fp_object::proto::Message>,
    /// The verbs listed in discovery.
    pub verbs: Vec<&'static str>,
    /// Whether the CRD is being deleted, in which case creates are rejected.
    pub terminating: bool,
    /// Whether any valid path segment is accepted as a name (kcp's `PathSegmentName`).
    pub path_segment_names: bool,
    /// Converts objects between versions. If `None`, conversion only changes `apiVersion`.
    pub convert: Option<Converter>,
    /// A hash of the definition, used to detect whether two instances differ.
    pub content_hash: u64,
}

/// A way to convert objects between versions.
#[derive(Clone)]
pub enum Converter {
    Function(ConvertFn),
    Webhook(Arc<Webhook>),
}

/// Converts an object in place from version `from` to version `to`.
pub type ConvertFn = fn(&mut Object, from: &str, to: &str) -> Result<(), String>;

/// A CRD's conversion webhook.
#[derive(Debug)]
pub struct Webhook {
    pub url: String,
    /// The PEM-encoded CAs that verify the webhook's certificate. If empty, the system roots are
    /// used.
    pub ca_bundle: Vec<u8>,
    /// The first ConversionReview version that both sides support, if any.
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
            openapi: SchemaSource::None,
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

    /// Returns whether the schemas of all versions are already compiled.
    pub fn is_compiled(&self) -> bool {
        self.schemas().all(Structural::is_compiled)
    }

    /// Compiles all remaining schemas and returns the first error. A schema that fails to compile
    /// rejects every object.
    pub fn ensure_compiled(&self) -> Result<(), String> {
        let results = self.schemas().map(|schema| schema.ensure_compiled());
        // Collect the results so that every schema is compiled even if an earlier one fails.
        let failed: Vec<_> = results.filter_map(Result::err).collect();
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
pub enum SchemaSource {
    /// The component name of a built-in kind. The schemas are in `fp-builtin`.
    Builtin(&'static str),
    /// The unmodified `openAPIV3Schema` of a CRD.
    Crd(Arc<Value>),
    /// No schema is published.
    None,
}
