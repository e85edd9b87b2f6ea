//! A compiled expression.

use std::cell::Cell;
use std::rc::Rc;

use fp_go::regexp::Patterns;

use crate::check::{Checked, Ref, Variable, check};
use crate::cost::Range;
use crate::decl::Decl;
use crate::error::EvalError;
use crate::estimate::estimate;
use crate::eval::Run;
use crate::issue::Issues;
use crate::library::Library;
use crate::limits::Limits;
use crate::plan::{Plan, build};
use crate::syntax::parse;
use crate::types::Type;
use crate::value::Val;

/// The nodes that all expressions of one definition may have together.
const NODES_MAX: usize = 500_000;

/// What compiling the expressions of one definition may still take. Clones share what is left.
#[derive(Clone, Debug)]
pub struct Effort {
    pub patterns: Patterns,
    nodes_left: Rc<Cell<usize>>,
}

impl Default for Effort {
    fn default() -> Self {
        Self { patterns: Patterns::default(), nodes_left: Rc::new(Cell::new(NODES_MAX)) }
    }
}

/// What an expression may speak of.
#[derive(Debug)]
pub struct Env<'d> {
    pub library: &'static Library,
    pub variables: &'d [Variable],
    /// The declaration by which sizes are estimated.
    pub root: Option<&'d Decl>,
    pub effort: &'d Effort,
}

/// Why an expression does not compile.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// Errors of syntax or types, printed with the text.
    #[error("{0}")]
    Issues(String),
    /// It is of another type than it must be.
    #[error("must evaluate to another type than {0}")]
    Type(String),
    /// A part made of literals cannot be evaluated.
    #[error("{0}")]
    Literal(EvalError),
    #[error("the expressions of this definition have more than {NODES_MAX} nodes together")]
    TooMany,
}

/// A compiled expression; it is shared and runs any number of times at once.
#[derive(Debug)]
pub struct Program {
    plan: Plan,
    binds: Vec<Plan>,
    n_slots: usize,
    cost: Range,
    ty: Type,
    /// By the index of the variable.
    uses: Box<[bool]>,
}

impl Program {
    pub fn compile(text: &str, env: &Env<'_>) -> Result<Self, Error> {
        Self::compile_to(text, env, None)
    }

    /// Compiles an expression that must be of a type, if one is given; `dyn` is no other.
    pub fn compile_to(text: &str, env: &Env<'_>, to: Option<&Type>) -> Result<Self, Error> {
        let shown = |issues: Issues| Error::Issues(issues.show(text).to_string());
        let left = env.effort.nodes_left.get();
        if left == 0 {
            return Err(Error::TooMany);
        }
        let (ast, n_nodes) = parse(text);
        env.effort.nodes_left.set(left.saturating_sub(n_nodes));
        let ast = ast.map_err(shown)?;
        let checked =
            check(ast, env.library, env.variables, &env.effort.patterns).map_err(shown)?;
        let ty = checked.ty(checked.ast.root);
        if to.is_some_and(|to| !to.is_exactly(ty)) {
            return Err(Error::Type(ty.to_string()));
        }
        let (plan, binds) =
            build(&checked, env.library, &env.effort.patterns).map_err(Error::Literal)?;
        Ok(Self {
            cost: estimate(&checked, env.root),
            ty: checked.ty(checked.ast.root).clone(),
            n_slots: checked.n_slots,
            uses: uses(&checked, env.variables.len()),
            plan,
            binds,
        })
    }

    /// The range of what an evaluation may cost.
    pub fn cost(&self) -> Range {
        self.cost
    }

    pub fn ty(&self) -> &Type {
        &self.ty
    }

    /// Whether the expression names a variable, by its index.
    pub fn uses(&self, variable: usize) -> bool {
        self.uses.get(variable).copied().unwrap_or(false)
    }

    /// The value, and what it has cost. `values` are those of the variables, in their order.
    pub fn eval<'a>(
        &'a self,
        values: &'a [Val<'a>],
        limits: &Limits<'a>,
    ) -> (Result<Val<'a>, EvalError>, u64) {
        let mut run = Run::new(values, &self.binds, self.n_slots, limits);
        let out = run.eval(&self.plan);
        (out, run.cost())
    }
}

fn uses(checked: &Checked, n: usize) -> Box<[bool]> {
    let mut uses = vec![false; n];
    for reference in &checked.refs {
        if let Ref::Global(at) = reference {
            uses[*at] = true;
        }
    }
    uses.into()
}
