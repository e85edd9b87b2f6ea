//! The structural schema: what a CRD version's `openAPIV3Schema` says, compiled once into a compact
//! tree and shared by content.
//!
//! Invariants: a tree is at most [`MAX_DEPTH`] deep and holds at most [`MAX_NODES`] nodes, so that
//! every recursion over it is bounded; a rule of the schema is enforced, never skipped.

pub(crate) mod cel;
mod compile;
pub(crate) mod defaults;
pub(crate) mod embedded;
pub(crate) mod node;
pub(crate) mod prune;
mod shape;
pub(crate) mod types;
pub(crate) mod validate;
mod value;

use std::sync::{Arc, LazyLock, OnceLock};

use fp_cel::program::Effort;
use fp_go::Budget;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use self::cel::rules;
pub use self::compile::Error;
pub(crate) use self::compile::{UNSUPPORTED, each_child, is_set, size};
use self::node::Node;
pub use self::node::{MAX_DEPTH, MAX_NODES};
use self::validate::correlate::Before;
use self::validate::lists;
pub(crate) use self::validate::validate_at as value_errors;
use crate::canceled;

/// A schema. At the root, `apiVersion`, `kind` and `metadata` are always known.
#[derive(Debug)]
pub struct Structural {
    /// What it is compiled from when it is first used.
    source: Arc<Value>,
    compiled: OnceLock<Result<Compiled, Error>>,
    /// Made when the first object is written.
    pub(crate) merge: OnceLock<Arc<crate::merge::Schema>>,
}

#[derive(Debug)]
struct Compiled {
    root: Node,
    /// Some node has a rule.
    has_rules: bool,
}

impl Compiled {
    /// Keeps everything as it is.
    fn preserving() -> Self {
        Self { root: Node { preserve_unknown: true, ..Node::default() }, has_rules: false }
    }
}

/// What stands in for a schema that does not compile.
static PRESERVING: LazyLock<Compiled> = LazyLock::new(Compiled::preserving);

impl Structural {
    /// Compiles an `openAPIV3Schema` as it is written. A rule that does not compile may stand in a
    /// CRD that another server has stored: its objects are read, and none is valid.
    pub fn compile(schema: &Value) -> Result<Self, Error> {
        Self::compile_within(schema, &Effort::default())
    }

    /// The same with an effort that other schemas share.
    pub fn compile_within(schema: &Value, effort: &Effort) -> Result<Self, Error> {
        let root = compile::compile(schema, effort)?;
        let compiled = Compiled { has_rules: root.has_rules, root };
        Ok(Self { compiled: Ok(compiled).into(), ..Self::serving(Arc::default()) })
    }

    /// The schema as it serves objects: its defaults hold nothing that would be pruned. It is
    /// compiled when it is first used, which takes long for a few schemas: see
    /// [`Structural::is_compiled`]. One that does not compile keeps objects as they are, and none
    /// is valid.
    pub fn serving(schema: Arc<Value>) -> Self {
        Self { source: schema, compiled: OnceLock::new(), merge: OnceLock::new() }
    }

    /// The schema of a version without one: everything is kept as it is.
    pub fn preserving() -> Self {
        Self { compiled: Ok(Compiled::preserving()).into(), ..Self::serving(Arc::default()) }
    }

    /// The `openAPIV3Schema` of one that serves objects.
    pub fn source(&self) -> &Arc<Value> {
        &self.source
    }

    pub fn is_compiled(&self) -> bool {
        self.compiled.get().is_some()
    }

    /// Compiles the schema unless it is compiled.
    pub fn ensure_compiled(&self) -> Result<(), &Error> {
        self.outcome().as_ref().map(drop)
    }

    fn outcome(&self) -> &Result<Compiled, Error> {
        self.compiled.get_or_init(|| {
            let compile = || compile::compile(&self.source, &Effort::default());
            let mut root = canceled::never(compile)?;
            defaults::prune(&mut root, None);
            Ok(Compiled { has_rules: root.has_rules, root })
        })
    }

    fn compiled(&self) -> &Compiled {
        self.outcome().as_ref().unwrap_or(&PRESERVING)
    }

    /// How its lists merge under a strategic merge patch.
    pub fn shape(&self) -> fp_object::patch::Shape {
        shape::shape(self.root())
    }

    pub(crate) fn root(&self) -> &Node {
        &self.compiled().root
    }

    /// Whether some part has a rule.
    pub fn has_rules(&self) -> bool {
        self.compiled().has_rules
    }

    /// What follows the decoding of a body: checks and prunes `metadata` of the root and of
    /// embedded resources, removes fields that the schema does not know and nulls that it does not
    /// allow. Returns the dotted paths of the unknown fields, sorted in each group, when `report`
    /// is set.
    ///
    /// An error is Go's message about malformed metadata, which Kubernetes answers with 400; with
    /// `drop_invalid` such fields are removed instead, as for stored objects.
    pub fn decode(
        &self,
        object: &mut Object,
        report: bool,
        drop_invalid: bool,
    ) -> Result<Vec<String>, String> {
        let mut unknown = embedded::coerce_root(object, report, drop_invalid)?;
        unknown.extend(self.prune(object, report));
        prune::nulls(object, self.root());
        let within = embedded::coerce(object, self.root(), report, drop_invalid);
        unknown.extend(within.map_err(|e| e.to_string())?);
        Ok(unknown)
    }

    /// Removes what the schema does not know. Returns the dotted paths that were removed when
    /// `report` is set.
    pub fn prune(&self, object: &mut Object, report: bool) -> Vec<String> {
        prune::prune(object, self.root(), report)
    }

    /// Whether an object without this member gets one.
    pub fn defaults_member(&self, name: &str) -> bool {
        self.root().property(name).is_some_and(|node| node.default.is_some())
    }

    /// Removes nulls that are neither allowed nor defaulted, then fills in defaults. Fails if they
    /// take too much memory.
    pub fn default(&self, object: &mut Object) -> Result<(), String> {
        prune::nulls(object, self.root());
        prune::default(object, self.root())
    }

    /// Fills in defaults and leaves nulls alone, as an apply does.
    pub fn fill(&self, object: &mut Object) -> Result<(), String> {
        prune::default(object, self.root())
    }

    /// Checks the object with Kubernetes' messages. `old` is given on update: for transition rules,
    /// and because what is not changed may stay wrong. `kept` gets the rules that are broken there,
    /// of which Kubernetes warns.
    pub fn validate(
        &self,
        object: &Object,
        old: Option<&Object>,
        kept: &mut Vec<FieldError>,
    ) -> Vec<FieldError> {
        if let Err(error) = self.outcome() {
            return vec![error.broken()];
        }
        let (values, rules) = (Budget::default(), Budget::default());
        let mut errors = validate::validate(object, old, self.root(), &values);
        embedded::validate(object, self.root(), &Path::Root, &mut errors);
        self.validate_lists(object, old, &mut errors);
        if self.has_rules() {
            rules::validate(object, old, self.root(), &rules, &mut errors, kept);
        }
        let is_spent = values.is_spent() || rules.is_spent();
        if is_spent && old.is_some_and(|old| differs_in_metadata_alone(object, old)) {
            // Finalizers can be removed, however costly the schema has become.
            errors.clear();
        }
        errors
    }

    /// Checks only `status` by its part of the schema, as an update of the subresource does.
    pub fn validate_status(
        &self,
        object: &Object,
        old: Option<&Object>,
        kept: &mut Vec<FieldError>,
    ) -> Vec<FieldError> {
        if let Err(error) = self.outcome() {
            return vec![error.broken()];
        }
        let budget = Budget::default();
        let mut errors = Vec::new();
        if let Some(status) = object.get("status")
            && let Some(node) = self.root().property("status")
        {
            let before = old.and_then(|old| Before::root(old, self.root()).member("status"));
            errors = validate::validate_at("status", status, before, node, &budget);
        }
        self.validate_lists(object, old, &mut errors);
        if self.has_rules() {
            rules::validate(object, old, self.root(), &budget, &mut errors, kept);
        }
        errors
    }

    /// An object whose lists were wrong before may keep them, and may make others wrong.
    fn validate_lists(&self, object: &Object, old: Option<&Object>, errors: &mut Vec<FieldError>) {
        let check = |object: &Object| {
            let mut found = Vec::new();
            lists::validate_object(object, self.root(), &Path::Root, &mut found);
            found
        };
        let found = check(object);
        if !found.is_empty() && old.is_none_or(|old| check(old).is_empty()) {
            errors.extend(found);
        }
    }
}

fn differs_in_metadata_alone(new: &Object, old: &Object) -> bool {
    new.len() == old.len() && new.iter().all(|(k, v)| k == "metadata" || old.get(k) == Some(v))
}

#[cfg(test)]
mod tests;
