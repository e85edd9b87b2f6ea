//! The nodes of a compiled schema.

use std::sync::Arc;

use fp_cel::{Decl, Program};
use fp_go::regexp::Regex;
use fp_object::Value;

use super::types::Types;
use super::validate::choices::Choices;
use super::validate::format::Format;

/// The index of `oldSelf` among the variables of a rule, of which `self` is the first.
const OLD_SELF: usize = 1;

/// How deep a schema may nest.
pub const MAX_DEPTH: usize = 200;
/// How many schemas, properties and their like included, one version may hold.
pub const MAX_NODES: usize = 20_000;

/// One schema of the tree.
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
    /// This node or one below it has a rule.
    pub has_rules: bool,
}

impl Node {
    pub fn property(&self, name: &str) -> Option<&Node> {
        let at = self.properties.binary_search_by(|(n, _)| (**n).cmp(name)).ok()?;
        Some(&self.properties[at].1)
    }

    /// The schema of a member: its own or that of `additionalProperties`.
    pub fn member(&self, name: &str) -> Option<&Node> {
        self.property(name).or_else(|| self.additional.schema())
    }
}

#[derive(Debug, Default)]
pub(crate) enum Additional {
    /// Not given: unknown members are pruned.
    #[default]
    None,
    /// `true` or `{}`... without a schema of its own.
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

/// The value validations, which most nodes lack.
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
    pub choices: Choices,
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

/// The rules of one schema.
#[derive(Debug)]
pub(crate) struct RuleSet {
    /// What the rules see; `None`: expressions cannot see the value.
    pub decl: Option<Arc<Decl>>,
    pub list: Box<[Rule]>,
}

#[derive(Debug)]
pub(crate) struct Rule {
    /// Trimmed, as are the messages.
    pub text: Box<str>,
    pub message: Box<str>,
    pub message_text: Box<str>,
    pub reason: Option<Box<str>>,
    /// Relative to the node, without the leading dot.
    pub field_path: Box<str>,
    pub optional_old_self: bool,
    /// `None`: there is no rule, or nothing to see. An error is why it does not compile.
    pub program: Option<Result<Program, Box<str>>>,
    /// Of `messageExpression`, if it and the rule are there.
    pub message_program: Option<Result<Program, Box<str>>>,
}

impl Rule {
    pub fn uses_old_self(&self) -> bool {
        matches!(&self.program, Some(Ok(program)) if program.uses(OLD_SELF))
    }
}
