//! The executable form of a checked AST (`interpreter/planner.go`, `interpreter/decorators.go`).
//! Variables are resolved to indexes, and calls to overloads. Constant lists, maps and conversions
//! are folded, so they cost nothing at run time.

mod build;
mod set;

use std::sync::Arc;

use fp_go::regexp::Regex;

pub use self::build::build;
pub use self::set::LiteralSet;
use crate::decl::ObjectDecl;
use crate::function::Overload;
use crate::value::Val;

#[derive(Debug)]
pub enum Plan {
    Const(Val<'static>),
    /// A string literal, which evaluations borrow.
    Text(Arc<str>),
    /// A variable or another value, followed by any number of selections.
    Attr(Attr),
    /// `has()`, which tests whether the last selection exists.
    Has(Attr),
    And(Box<[Plan; 2]>),
    Or(Box<[Plan; 2]>),
    Equal {
        args: Box<[Plan; 2]>,
        negated: bool,
    },
    NotStrictlyFalse(Box<Plan>),
    Call(Box<Call>),
    /// `matches` with a precompiled literal pattern.
    Matches {
        text: Box<Plan>,
        pattern: Arc<str>,
        regex: Arc<Regex>,
        overload: &'static Overload,
    },
    /// `in` with a constant list.
    InSet {
        item: Box<Plan>,
        set: Box<LiteralSet>,
    },
    /// `or`, or `orValue` if `unwrap` is set. The second argument is only evaluated if the first is
    /// empty.
    OptionalOr {
        args: Box<[Plan; 2]>,
        unwrap: bool,
    },
    /// The flag marks an optional item, which is omitted if it is empty.
    List(Box<[(Plan, bool)]>),
    Map(Box<[(Plan, Plan, bool)]>),
    Fold(Box<Fold>),
}

#[derive(Debug)]
pub struct Attr {
    pub base: Base,
    pub qualifiers: Vec<Qualifier>,
}

#[derive(Debug)]
pub enum Base {
    Global(usize),
    Local(usize),
    /// A variable that is evaluated on first use. Holds its register and its index in `binds`.
    Bound(usize, usize),
    Value(Box<Plan>),
    Conditional(Box<(Plan, Attr, Attr)>),
}

#[derive(Debug)]
pub struct Qualifier {
    pub by: Selector,
    pub optional: bool,
}

#[derive(Debug)]
pub enum Selector {
    /// A field name, with the object declaration and field index if they are known statically.
    Field(Arc<str>, Option<(Arc<ObjectDecl>, usize)>),
    Const(Val<'static>),
    Attr(Attr),
    Value(Plan),
}

#[derive(Debug)]
pub struct Call {
    pub function: Arc<str>,
    /// The overload, if the checker resolved the call to exactly one.
    pub overload: Option<&'static Overload>,
    /// All overloads of the function, for dynamic dispatch.
    pub overloads: &'static [Overload],
    pub args: Box<[Plan]>,
    /// The literal pattern of `find` or `findAll` and its compiled form. If this is set, the
    /// argument types are not checked at run time.
    pub regex: Option<Box<(Arc<str>, Arc<Regex>)>>,
}

#[derive(Debug)]
pub struct Fold {
    pub range: Plan,
    /// The accumulator's register. The loop variables use the next one or two.
    pub register: usize,
    pub two_vars: bool,
    pub init: FoldInit,
    pub condition: Plan,
    pub step: FoldStep,
    pub result: Plan,
}

#[derive(Debug)]
pub enum FoldInit {
    Value(Plan),
    /// A bound variable, which is evaluated on first use.
    Bound,
}

#[derive(Debug)]
pub enum FoldStep {
    General(Plan),
    /// Adds to a list or map accumulator if the filter passes.
    Grow {
        filter: Option<Plan>,
        growth: Growth,
    },
}

#[derive(Debug)]
pub enum Growth {
    /// Appends an item. If `is_const` is set, the one-item list around it is not charged.
    Item {
        item: Plan,
        is_const: bool,
    },
    Entry {
        key: Plan,
        value: Plan,
    },
    Entries(Plan),
}
