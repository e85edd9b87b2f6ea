//! From a checked tree to what is evaluated: names are slots, literals are values, calls know their
//! functions (`interpreter/planner.go`, `interpreter/decorators.go`). What is made of literals
//! alone is made here, which is why it costs nothing later.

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
    /// A literal string, lent to the values of an evaluation.
    Text(Arc<str>),
    /// A variable or another value, and what is selected of it.
    Attr(Attr),
    /// `has`: whether the last selection finds something.
    Has(Attr),
    And(Box<[Plan; 2]>),
    Or(Box<[Plan; 2]>),
    Equal {
        args: Box<[Plan; 2]>,
        negated: bool,
    },
    NotStrictlyFalse(Box<Plan>),
    Call(Box<Call>),
    /// `matches` of a literal pattern.
    Matches {
        text: Box<Plan>,
        pattern: Arc<str>,
        regex: Arc<Regex>,
        overload: &'static Overload,
    },
    /// `in` a literal list.
    InSet {
        item: Box<Plan>,
        set: Box<LiteralSet>,
    },
    /// The second optional if the first has no value.
    OptionalOr {
        args: Box<[Plan; 2]>,
        unwrap: bool,
    },
    /// With whether the item is an optional, left out when empty.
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
    /// A name for a value, which is evaluated when the name is first used: slot and index among the
    /// bound values.
    Bound(usize, usize),
    Value(Box<Plan>),
    Conditional(Box<(Plan, Attr, Attr)>),
}

#[derive(Debug)]
pub struct Qualifier {
    pub by: By,
    pub optional: bool,
}

#[derive(Debug)]
pub enum By {
    /// A name, and the field of the declared object that it is, if that is known.
    Field(Arc<str>, Option<(Arc<ObjectDecl>, usize)>),
    Const(Val<'static>),
    Attr(Attr),
    Value(Plan),
}

#[derive(Debug)]
pub struct Call {
    pub function: Arc<str>,
    /// The one overload that fits, if one does.
    pub overload: Option<&'static Overload>,
    /// All overloads, of which one is chosen by the arguments.
    pub overloads: &'static [Overload],
    pub args: Box<[Plan]>,
    /// Of `find` and `findAll`, the literal pattern and what it is compiled to. Their arguments are
    /// not compared with the parameters then.
    pub regex: Option<Box<(Arc<str>, Arc<Regex>)>>,
}

#[derive(Debug)]
pub struct Fold {
    pub range: Plan,
    /// Accumulator, then one or two variables after it.
    pub slot: usize,
    pub two_vars: bool,
    pub init: Init,
    pub condition: Plan,
    pub step: Step,
    pub result: Plan,
}

#[derive(Debug)]
pub enum Init {
    Value(Plan),
    /// A bound value, which no one has used yet.
    Bound,
}

#[derive(Debug)]
pub enum Step {
    Any(Plan),
    /// The accumulator is a list or map that grows, if the filter holds.
    Grow {
        filter: Option<Plan>,
        what: Growth,
    },
}

#[derive(Debug)]
pub enum Growth {
    /// One more item; `is_const`: the list that holds it costs nothing.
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
