//! Compiles and evaluates expressions.

use std::cell::Cell;
use std::rc::Rc;

use fp_go::regexp::Patterns;

use crate::check::{CheckedAst, Ref, Variable, check};
use crate::cost::Range;
use crate::decl::Decl;
use crate::error::EvalError;
use crate::estimate::estimate;
use crate::eval::Evaluator;
use crate::issue::Issues;
use crate::library::Library;
use crate::limits::Limits;
use crate::plan::{Plan, build};
use crate::syntax::parse;
use crate::types::Type;
use crate::value::Val;

/// The maximum total number of AST nodes in the expressions of one definition.
const NODES_MAX: usize = 500_000;

/// The remaining budget for compiling the expressions of one definition. Clones share the budget.
#[derive(Clone, Debug)]
pub struct CompileBudget {
    pub patterns: Patterns,
    nodes_left: Rc<Cell<usize>>,
}

impl Default for CompileBudget {
    fn default() -> Self {
        Self { patterns: Patterns::default(), nodes_left: Rc::new(Cell::new(NODES_MAX)) }
    }
}

/// The functions and variables that are available to an expression.
#[derive(Debug)]
pub struct Env<'d> {
    pub library: &'static Library,
    pub variables: &'d [Variable],
    /// The declaration used to estimate sizes.
    pub root: Option<&'d Decl>,
    pub budget: &'d CompileBudget,
}

/// A compile error.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// Syntax or type errors, formatted with source snippets.
    #[error("{0}")]
    Issues(String),
    /// The result does not have the required type. Holds the actual type.
    #[error("unexpected result type {0}")]
    Type(String),
    /// Evaluating a constant subexpression failed.
    #[error("{0}")]
    Literal(EvalError),
    #[error("the expressions of this definition have more than {NODES_MAX} nodes in total")]
    TooManyNodes,
}

/// A compiled expression. It can be evaluated concurrently.
#[derive(Debug)]
pub struct Program {
    plan: Plan,
    binds: Vec<Plan>,
    n_registers: usize,
    cost: Range,
    ty: Type,
    /// Whether the expression refers to each variable, by index.
    uses: Box<[bool]>,
}

impl Program {
    pub fn compile(text: &str, env: &Env<'_>) -> Result<Self, Error> {
        Self::compile_with_type(text, env, None)
    }

    /// Compiles an expression. If `expected` is given, the result must have exactly that type, so
    /// `dyn` is not accepted in its place.
    pub fn compile_with_type(
        text: &str,
        env: &Env<'_>,
        expected: Option<&Type>,
    ) -> Result<Self, Error> {
        let to_error = |issues: Issues| Error::Issues(issues.display(text).to_string());
        let left = env.budget.nodes_left.get();
        if left == 0 {
            return Err(Error::TooManyNodes);
        }
        let (ast, n_nodes) = parse(text);
        env.budget.nodes_left.set(left.saturating_sub(n_nodes));
        let ast = ast.map_err(to_error)?;
        let checked =
            check(ast, env.library, env.variables, &env.budget.patterns).map_err(to_error)?;
        let ty = checked.ty(checked.ast.root);
        if expected.is_some_and(|expected| !expected.is_exactly(ty)) {
            return Err(Error::Type(ty.to_string()));
        }
        let (plan, binds) =
            build(&checked, env.library, &env.budget.patterns).map_err(Error::Literal)?;
        Ok(Self {
            cost: estimate(&checked, env.root),
            ty: checked.ty(checked.ast.root).clone(),
            n_registers: checked.n_registers,
            uses: uses(&checked, env.variables.len()),
            plan,
            binds,
        })
    }

    /// Returns the estimated cost range of one evaluation.
    pub fn cost(&self) -> Range {
        self.cost
    }

    pub fn ty(&self) -> &Type {
        &self.ty
    }

    /// Returns whether the expression refers to the variable with this index.
    pub fn uses(&self, variable: usize) -> bool {
        self.uses.get(variable).copied().unwrap_or(false)
    }

    /// Evaluates the expression and returns its result and cost. `values` holds the variables in
    /// declaration order.
    pub fn eval<'a>(
        &'a self,
        values: &'a [Val<'a>],
        limits: &Limits,
    ) -> (Result<Val<'a>, EvalError>, u64) {
        let mut evaluator = Evaluator::new(values, &self.binds, self.n_registers, limits);
        let out = evaluator.eval(&self.plan);
        (out, evaluator.cost())
    }
}

fn uses(checked: &CheckedAst, n: usize) -> Box<[bool]> {
    let mut uses = vec![false; n];
    for reference in &checked.refs {
        if let Ref::Global(index) = reference {
            uses[*index] = true;
        }
    }
    uses.into()
}
