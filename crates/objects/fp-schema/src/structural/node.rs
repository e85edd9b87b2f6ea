//! The nodes of a compiled schema.

use std::sync::Arc;

use fp_cel::{Decl, Program};
use fp_go::regexp::Regex;
use fp_object::Value;

use super::types::Types;
use super::validate::enum_values::EnumValues;
use super::validate::format::Format;

/// The index of the `oldSelf` variable. `self` has index 0.
const OLD_SELF: usize = 1;

/// The maximum nesting depth of a schema.
pub const DEPTH_MAX: usize = 200;
/// The maximum number of nodes (properties, items and other subschemas) in one version's schema.
pub const NODES_MAX: usize = 20_000;

/// A node in the compiled schema tree.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub types: Types,
    pub format: Option<Format>,
    pub nullable: bool,
    pub preserve_unknown: bool,
    pub embedded: bool,
    pub list: ListType,
    pub default: Option<Value>,
    pub items: Option<Box<Node>>,
    /// Sorted by name.
    pub properties: Box<[(Box<str>, Node)]>,
    pub additional: Additional,
    pub checks: Option<Box<Checks>>,
    pub rules: Option<Box<RuleSet>>,
    /// Whether this node or any descendant has a CEL rule.
    pub has_rules: bool,
}

impl Node {
    pub fn property(&self, name: &str) -> Option<&Node> {
        let index = self.properties.binary_search_by(|(n, _)| (**n).cmp(name)).ok()?;
        Some(&self.properties[index].1)
    }

    /// Returns the schema of a member, falling back to `additionalProperties`.
    pub fn member(&self, name: &str) -> Option<&Node> {
        self.property(name).or_else(|| self.additional.schema())
    }
}

#[derive(Debug, Default)]
pub(crate) enum Additional {
    /// Unset, so unknown members are pruned.
    #[default]
    None,
    /// `true`, so any member is allowed.
    Any,
    /// `false`.
    Forbidden,
    Schema(Box<Node>),
}

impl Additional {
    pub fn schema(&self) -> Option<&Node> {
        match self {
            Self::Schema(node) => Some(node),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) enum ListType {
    #[default]
    Atomic,
    Set,
    Map(Box<[Box<str>]>),
}

/// The value validations of a node. Most nodes have none.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    pub maximum: Option<Bound>,
    pub minimum: Option<Bound>,
    pub multiple_of: Option<f64>,
    pub max_length: Option<i64>,
    pub min_length: Option<i64>,
    pub pattern: Option<Pattern>,
    pub max_items: Option<i64>,
    pub min_items: Option<i64>,
    pub max_properties: Option<i64>,
    pub min_properties: Option<i64>,
    pub required: Box<[Box<str>]>,
    pub enum_values: EnumValues,
    pub all_of: Box<[Node]>,
    pub any_of: Box<[Node]>,
    pub one_of: Box<[Node]>,
    pub not: Option<Box<Node>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    pub value: f64,
    pub exclusive: bool,
}

#[derive(Debug)]
pub(crate) struct Pattern {
    pub text: Box<str>,
    pub regex: Arc<Regex>,
}

/// The rules of one schema node.
#[derive(Debug)]
pub(crate) struct RuleSet {
    /// The type of `self`, or `None` if expressions cannot access the value.
    pub decl: Option<Arc<Decl>>,
    pub list: Box<[Rule]>,
}

#[derive(Debug)]
pub(crate) struct Rule {
    /// The source of the rule, trimmed.
    pub text: Box<str>,
    pub message: Box<str>,
    pub message_expression: Box<str>,
    pub reason: Option<Box<str>>,
    /// The path to report errors at, relative to the node and without the leading dot.
    pub field_path: Box<str>,
    pub optional_old_self: bool,
    /// The compiled rule or its compile error. `None` if the rule is empty or the value is
    /// inaccessible.
    pub program: Option<Result<Program, Box<str>>>,
    /// The compiled `messageExpression`. Only set if there is one and the rule itself compiled.
    pub message_program: Option<Result<Program, Box<str>>>,
}

impl Rule {
    pub fn uses_old_self(&self) -> bool {
        matches!(&self.program, Some(Ok(program)) if program.uses(OLD_SELF))
    }
}
