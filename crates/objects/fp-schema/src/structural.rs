//! Structural schemas. Each `openAPIV3Schema` is compiled once into a compact tree, which is shared
//! by all CRD versions with the same schema.
//!
//! Invariants:
//!
//! - A tree has at most [`MAX_DEPTH`] levels and [`NODES_MAX`] nodes, which bounds recursion.
//! - Validation rules are always enforced, never silently skipped.

pub(crate) mod cel;
mod compile;
pub(crate) mod defaults;
pub(crate) mod embedded;
pub(crate) mod node;
mod patch_schema;
pub(crate) mod prune;
pub(crate) mod types;
pub(crate) mod validate;
mod value;

use std::borrow::Borrow;
use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

use fp_cel::program::CompileBudget;
use fp_go::Budget;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use self::cel::rules;
pub use self::compile::Error;
pub(crate) use self::compile::{UNSUPPORTED, check_size, for_each_child, is_set};
use self::node::Node;
pub use self::node::{DEPTH_MAX, NODES_MAX};
use self::validate::correlate::OldValue;
use self::validate::lists;
pub(crate) use self::validate::validate_at as value_errors;
use crate::canceled;

/// A structural schema. The root always allows `apiVersion`, `kind` and `metadata`.
#[derive(Debug)]
pub struct Structural {
    /// The JSON schema, which is compiled on first use.
    source: Arc<Value>,
    compiled: OnceLock<Result<Box<dyn Compiled>, Error>>,
    /// The merge schema, built on the first write.
    pub(crate) merge: OnceLock<Arc<crate::merge::Schema>>,
}

#[derive(Debug)]
struct CompiledSchema {
    root: Node,
    /// Whether any node has a CEL rule.
    has_rules: bool,
}

/// Hides a [`CompiledSchema`] from the compiler's `Send` check. That check takes most of a second
/// for the recursive CEL types, and is repeated for every async function that can reach a schema.
trait Compiled: Borrow<CompiledSchema> + fmt::Debug + Send + Sync {}

impl Compiled for CompiledSchema {}

impl CompiledSchema {
    fn boxed(self) -> Box<dyn Compiled> {
        Box::new(self)
    }

    /// Returns a schema that preserves all fields.
    fn preserving() -> Self {
        Self { root: Node { preserve_unknown: true, ..Node::default() }, has_rules: false }
    }
}

/// The fallback for schemas that fail to compile.
static PRESERVING: LazyLock<CompiledSchema> = LazyLock::new(CompiledSchema::preserving);

impl Structural {
    /// Compiles an `openAPIV3Schema` without pruning its defaults.
    ///
    /// A CEL rule that fails to compile is not an error here, because another server may have
    /// stored the CRD. Its objects remain readable but fail validation.
    pub fn compile(schema: &Value) -> Result<Self, Error> {
        Self::compile_with_budget(schema, &CompileBudget::default())
    }

    /// Like [`Self::compile`], but with a compilation budget shared with other schemas.
    pub fn compile_with_budget(schema: &Value, budget: &CompileBudget) -> Result<Self, Error> {
        let root = compile::compile(schema, budget)?;
        let compiled = CompiledSchema { has_rules: root.has_rules, root };
        Ok(Self { compiled: Ok(compiled.boxed()).into(), ..Self::for_serving(Arc::default()) })
    }

    /// Creates a schema for serving objects, with pruned defaults.
    ///
    /// It is compiled on first use, which can be slow (see [`Structural::is_compiled`]). If
    /// compilation fails, objects are left unmodified and always fail validation.
    pub fn for_serving(schema: Arc<Value>) -> Self {
        Self { source: schema, compiled: OnceLock::new(), merge: OnceLock::new() }
    }

    /// Returns a schema that preserves all fields, for versions that don't define one.
    pub fn preserving() -> Self {
        Self {
            compiled: Ok(CompiledSchema::preserving().boxed()).into(),
            ..Self::for_serving(Arc::default())
        }
    }

    /// Returns the `openAPIV3Schema` that was passed to [`Self::for_serving`].
    pub fn source(&self) -> &Arc<Value> {
        &self.source
    }

    pub fn is_compiled(&self) -> bool {
        self.compiled.get().is_some()
    }

    /// Compiles the schema if it has not been compiled yet.
    pub fn ensure_compiled(&self) -> Result<(), &Error> {
        self.compile_result().as_ref().map(drop)
    }

    fn compile_result(&self) -> &Result<Box<dyn Compiled>, Error> {
        self.compiled.get_or_init(|| {
            let compile = || compile::compile(&self.source, &CompileBudget::default());
            let mut root = canceled::suppress(compile)?;
            defaults::prune(&mut root, None);
            Ok(CompiledSchema { has_rules: root.has_rules, root }.boxed())
        })
    }

    fn compiled(&self) -> &CompiledSchema {
        self.compile_result().as_deref().map_or(&PRESERVING, Borrow::borrow)
    }

    /// Returns the list merge rules for strategic merge patches.
    pub fn patch_schema(&self) -> fp_object::patch::PatchSchema {
        patch_schema::build(self.root())
    }

    pub(crate) fn root(&self) -> &Node {
        &self.compiled().root
    }

    /// Returns whether any node has a CEL rule.
    pub fn has_rules(&self) -> bool {
        self.compiled().has_rules
    }

    /// Normalizes a freshly parsed object. Checks and prunes the `metadata` of the root and of
    /// embedded resources, and removes unknown fields and disallowed nulls.
    ///
    /// If `report` is set, returns the dotted paths of the unknown fields in three sorted groups:
    /// root metadata, regular fields and embedded metadata.
    ///
    /// Malformed metadata fails with Go's message, which Kubernetes returns with status 400. If
    /// `drop_invalid` is set, as it is for stored objects, malformed fields are removed instead.
    pub fn decode(
        &self,
        object: &mut Object,
        report: bool,
        drop_invalid: bool,
    ) -> Result<Vec<String>, String> {
        let mut unknown = embedded::coerce_root(object, report, drop_invalid)?;
        unknown.extend(self.prune(object, report));
        prune::remove_nulls(object, self.root());
        let embedded_unknown = embedded::coerce(object, self.root(), report, drop_invalid);
        unknown.extend(embedded_unknown.map_err(|e| e.to_string())?);
        Ok(unknown)
    }

    /// Removes unknown fields. Returns their dotted paths if `report` is set.
    pub fn prune(&self, object: &mut Object, report: bool) -> Vec<String> {
        prune::prune(object, self.root(), report)
    }

    /// Returns whether the top-level member `name` has a default.
    pub fn has_default_for(&self, name: &str) -> bool {
        self.root().property(name).is_some_and(|node| node.default.is_some())
    }

    /// Removes nulls that are neither allowed nor defaulted, then fills in defaults. Fails if they
    /// take too much memory.
    pub fn apply_defaults(&self, object: &mut Object) -> Result<(), String> {
        prune::remove_nulls(object, self.root());
        prune::apply_defaults(object, self.root())
    }

    /// Applies defaults without first pruning nulls, as server-side apply requires.
    pub fn apply_defaults_keeping_nulls(&self, object: &mut Object) -> Result<(), String> {
        prune::apply_defaults(object, self.root())
    }

    /// Validates an object, with the same messages as Kubernetes.
    ///
    /// On update, `old` is used for transition rules and for ratcheting, which allows unchanged
    /// values to remain invalid. CEL rule violations that ratcheting allows are appended to
    /// `warnings`.
    pub fn validate(
        &self,
        object: &Object,
        old: Option<&Object>,
        warnings: &mut Vec<FieldError>,
    ) -> Vec<FieldError> {
        if let Err(error) = self.compile_result() {
            return vec![error.to_validation_error()];
        }
        let (value_budget, rule_budget) = (Budget::default(), Budget::default());
        let mut errors = validate::validate(object, old, self.root(), &value_budget);
        embedded::validate(object, self.root(), &Path::Root, &mut errors);
        self.validate_lists(object, old, &mut errors);
        if self.has_rules() {
            rules::validate(object, old, self.root(), &rule_budget, &mut errors, warnings);
        }
        let is_exhausted = value_budget.is_exhausted() || rule_budget.is_exhausted();
        if is_exhausted && old.is_some_and(|old| only_metadata_differs(object, old)) {
            // Allow finalizers to be removed no matter how expensive the schema has become.
            errors.clear();
        }
        errors
    }

    /// Validates an update to the status subresource. Value validations only cover `status`.
    pub fn validate_status(
        &self,
        object: &Object,
        old: Option<&Object>,
        warnings: &mut Vec<FieldError>,
    ) -> Vec<FieldError> {
        if let Err(error) = self.compile_result() {
            return vec![error.to_validation_error()];
        }
        let budget = Budget::default();
        let mut errors = Vec::new();
        if let Some(status) = object.get("status")
            && let Some(node) = self.root().property("status")
        {
            let old_value = old.and_then(|old| OldValue::root(old, self.root()).member("status"));
            errors = validate::validate_at("status", status, old_value, node, &budget);
        }
        self.validate_lists(object, old, &mut errors);
        if self.has_rules() {
            rules::validate(object, old, self.root(), &budget, &mut errors, warnings);
        }
        errors
    }

    /// Checks set and map lists for duplicates. If the old object already had such an error, none
    /// are reported.
    fn validate_lists(&self, object: &Object, old: Option<&Object>, errors: &mut Vec<FieldError>) {
        let check = |object: &Object| {
            let mut list_errors = Vec::new();
            lists::validate_object(object, self.root(), &Path::Root, &mut list_errors);
            list_errors
        };
        let list_errors = check(object);
        if !list_errors.is_empty() && old.is_none_or(|old| check(old).is_empty()) {
            errors.extend(list_errors);
        }
    }
}

fn only_metadata_differs(new: &Object, old: &Object) -> bool {
    new.len() == old.len() && new.iter().all(|(k, v)| k == "metadata" || old.get(k) == Some(v))
}

#[cfg(test)]
mod tests;
