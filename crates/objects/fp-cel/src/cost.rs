//! Cost constants, and the types that function libraries use to declare their costs.
//!
//! The rules follow `cel-go/checker/cost.go`, `common/cost.go` and
//! `apiserver/pkg/cel/library/cost.go`.

use crate::decl::{Decl, DeclKind};
use crate::types::Type;
use crate::value::Val;

pub const LIST_CREATE: u64 = 10;
pub const MAP_CREATE: u64 = 30;
pub const STRUCT_CREATE: u64 = 40;
pub const SELECT_AND_IDENT: u64 = 1;
/// The cost per character of traversing a string once.
pub const STRING_TRAVERSAL: f64 = 0.1;
/// The cost per character of a regular expression. It is multiplied by the cost of traversing the
/// input.
pub const REGEX_LENGTH: f64 = 0.25;

/// A range of sizes or costs. Arithmetic saturates at `u64::MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub min: u64,
    pub max: u64,
}

impl Range {
    pub const UNKNOWN: Self = Self { min: 0, max: u64::MAX };
    pub const ZERO: Self = Self::fixed(0);
    pub const ONE: Self = Self::fixed(1);

    pub const fn fixed(n: u64) -> Self {
        Self { min: n, max: n }
    }

    pub const fn new(min: u64, max: u64) -> Self {
        Self { min, max }
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { min: self.min.saturating_add(other.min), max: self.max.saturating_add(other.max) }
    }

    #[must_use]
    pub fn times(self, other: Self) -> Self {
        Self { min: self.min.saturating_mul(other.min), max: self.max.saturating_mul(other.max) }
    }

    /// Multiplies both bounds by `by`, rounding up.
    #[must_use]
    pub fn scale(self, by: f64) -> Self {
        Self { min: scale(self.min, by), max: scale(self.max, by) }
    }

    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }
}

/// Multiplies `size` by `by`, rounding up.
pub fn scale(size: u64, by: f64) -> u64 {
    // The cast saturates, which matches the explicit check in cel-go.
    (size as f64 * by).ceil() as u64
}

/// The estimated cost of a call, excluding the cost of its arguments.
#[derive(Clone, Copy, Debug)]
pub struct CallEstimate {
    pub cost: Range,
    /// The size of the result, if it is a list, map, string or bytes.
    pub result_size: Option<Range>,
}

impl From<Range> for CallEstimate {
    fn from(cost: Range) -> Self {
        Self { cost, result_size: None }
    }
}

/// The position of a value in the declared schema.
#[derive(Clone, Copy, Debug)]
pub enum SchemaPos<'d> {
    Decl(&'d Decl),
    /// A map key. Kubernetes estimates its size as zero.
    Key,
    /// A position that the schema does not describe.
    Unknown,
}

impl<'d> SchemaPos<'d> {
    pub fn items(self) -> Self {
        match self {
            Self::Decl(Decl { kind: DeclKind::List(_, Some(d)) | DeclKind::Map(d), .. }) => {
                Self::Decl(d)
            }
            _ => Self::Unknown,
        }
    }

    pub fn keys(self) -> Self {
        match self {
            Self::Decl(Decl { kind: DeclKind::Map(_), .. }) => Self::Key,
            _ => Self::Unknown,
        }
    }

    pub fn field(self, name: &str) -> Self {
        match self {
            Self::Decl(Decl { kind: DeclKind::Object(object), .. }) => {
                object.by_escaped_name(name).map_or(Self::Unknown, |f| Self::Decl(&f.decl))
            }
            _ => Self::Unknown,
        }
    }

    /// Returns the range of sizes that the schema allows.
    pub fn size(self) -> Option<Range> {
        match self {
            Self::Decl(decl) => Some(Range::new(0, decl.max_elements)),
            Self::Key => Some(Range::ZERO),
            Self::Unknown => None,
        }
    }
}

/// The information about an argument that is available for cost estimation.
#[derive(Clone, Debug)]
pub struct Node<'d> {
    /// The position in the schema, or `None` if the value does not come from a declared variable.
    pub pos: Option<SchemaPos<'d>>,
    pub ty: Type,
    /// The size, if it can be derived from the expression.
    pub computed_size: Option<Range>,
    /// The value, if the argument is an integer literal.
    pub literal_int: Option<i64>,
}

impl<'d> Node<'d> {
    pub fn size(&self) -> Range {
        self.computed_size.or_else(|| self.pos.and_then(SchemaPos::size)).unwrap_or(Range::UNKNOWN)
    }

    /// Returns a node for the items of a list or, more generally, for the first type parameter.
    pub fn element(&self) -> Option<Node<'d>> {
        let ty = (*self.ty.params().first()?).clone();
        let pos = self.pos.map(SchemaPos::items);
        Some(Node { pos, ty, computed_size: None, literal_int: None })
    }
}

/// Estimates the cost of a call from its arguments. The target of a member call comes first. `None`
/// selects the default cost of 1.
pub type Estimate = fn(&[Node<'_>]) -> Option<CallEstimate>;

/// Computes the actual cost of a call from its arguments and result. `None` selects the default
/// cost of 1.
pub type RuntimeCost = fn(&[Val<'_>], Option<&Val<'_>>) -> Option<u64>;
