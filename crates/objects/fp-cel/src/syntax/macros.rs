//! Macro expansion (`parser/macro.go`, the optional macros in `cel/library.go`,
//! `ext/comprehensions.go`, `ext/lists.go`).

use std::sync::Arc;

use super::ACCUMULATOR;
use super::ast::{Comprehension, ExprKind, Id, ListItem, Literal};
use super::parser::{ParseResult, Parser};

/// cel-go's former name for the accumulator. It is still reserved.
const OLD_ACCUMULATOR: &str = "__result__";
const UNUSED: &str = "#unused";
const SORT_INPUT: &str = "@__sortBy_input__";

/// The variables of a loop.
type Vars = (Arc<str>, Option<Arc<str>>);

/// Expands `has(a.b)`.
pub fn expand_global(
    p: &mut Parser<'_>,
    offset: u32,
    name: &str,
    args: &[Id],
) -> ParseResult<Option<Id>> {
    let ("has", [arg]) = (name, args) else { return Ok(None) };
    let node = p.ast.node(*arg);
    match &node.kind {
        ExprKind::Select { operand, field, test_only: false } => {
            let kind =
                ExprKind::Select { operand: *operand, field: field.clone(), test_only: true };
            p.node(offset, kind).map(Some)
        }
        _ => {
            let offset = node.offset;
            p.error(offset, "invalid argument to has() macro").map(Some)
        }
    }
}

/// Expands a member call if its name and number of arguments match a macro.
pub fn expand_member(
    p: &mut Parser<'_>,
    offset: u32,
    name: &str,
    target: Id,
    args: &[Id],
) -> ParseResult<Option<Id>> {
    let mut m = Expander { p, offset };
    let expanded = match (name, args) {
        ("all", [v, test]) => m.quantifier(Quantifier::All, target, *v, None, *test),
        ("exists", [v, test]) => m.quantifier(Quantifier::Exists, target, *v, None, *test),
        ("exists_one", [v, test]) => m.quantifier(Quantifier::One, target, *v, None, *test),
        ("all", [v, w, test]) => m.quantifier(Quantifier::All, target, *v, Some(*w), *test),
        ("exists", [v, w, test]) => m.quantifier(Quantifier::Exists, target, *v, Some(*w), *test),
        ("exists_one" | "existsOne", [v, w, test]) => {
            m.quantifier(Quantifier::One, target, *v, Some(*w), *test)
        }
        ("map", [v, to]) => m.map(target, *v, None, *to),
        ("map", [v, filter, to]) => m.map(target, *v, Some(*filter), *to),
        ("filter", [v, filter]) => m.map(target, *v, Some(*filter), *v),
        ("transformList", [v, w, to]) => {
            m.transform(target, (*v, *w), None, CollectInto::List(*to))
        }
        ("transformList", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), CollectInto::List(*to))
        }
        ("transformMap", [v, w, to]) => m.transform(target, (*v, *w), None, CollectInto::Map(*to)),
        ("transformMap", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), CollectInto::Map(*to))
        }
        ("transformMapEntry", [v, w, to]) => {
            m.transform(target, (*v, *w), None, CollectInto::Entry(*to))
        }
        ("transformMapEntry", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), CollectInto::Entry(*to))
        }
        ("optMap" | "optFlatMap", [v, to]) => m.optional(name, target, *v, *to),
        ("sortBy", [v, key]) => m.sort_by(target, *v, *key),
        _ => return Ok(None),
    };
    expanded.map(Some)
}

#[derive(Clone, Copy)]
enum Quantifier {
    All,
    Exists,
    One,
}

#[derive(Clone, Copy)]
enum CollectInto {
    List(Id),
    Map(Id),
    Entry(Id),
}

/// Creates AST nodes at the source position of the macro call.
struct Expander<'p, 't> {
    p: &'p mut Parser<'t>,
    offset: u32,
}

impl Expander<'_, '_> {
    fn call(&mut self, function: &str, args: &[Id]) -> ParseResult {
        self.p.call(self.offset, function, args)
    }

    fn expand_member(&mut self, function: &str, target: Id, args: &[Id]) -> ParseResult {
        let function = function.into();
        self.p
            .node(self.offset, ExprKind::Call { function, target: Some(target), args: args.into() })
    }

    fn literal(&mut self, literal: Literal) -> ParseResult {
        self.p.node(self.offset, ExprKind::Literal(literal))
    }

    fn ident(&mut self, name: &str) -> ParseResult {
        self.p.node(self.offset, ExprKind::Ident(name.into()))
    }

    fn accumulator(&mut self) -> ParseResult {
        self.ident(ACCUMULATOR)
    }

    fn list(&mut self, items: &[Id]) -> ParseResult {
        let items = items.iter().map(|value| ListItem { value: *value, optional: false }).collect();
        self.p.node(self.offset, ExprKind::List { items })
    }

    /// Returns the name of a loop variable, or an error node if `arg` is not a valid name.
    fn var(&mut self, arg: Id, reason: &str) -> ParseResult<Result<Arc<str>, Id>> {
        let node = self.p.ast.node(arg);
        let offset = node.offset;
        let ExprKind::Ident(name) = &node.kind else {
            return self.p.error(offset, reason).map(Err);
        };
        if **name == *ACCUMULATOR || **name == *OLD_ACCUMULATOR {
            let reason = "iteration variable overwrites accumulator variable";
            return self.p.error(offset, reason).map(Err);
        }
        Ok(Ok(name.clone()))
    }

    fn vars(&mut self, v: Id, w: Option<Id>) -> ParseResult<Result<Vars, Id>> {
        const NOT_A_NAME: &str = "argument must be a simple name";
        let first = match self.var(v, NOT_A_NAME)? {
            Ok(name) => name,
            Err(error) => return Ok(Err(error)),
        };
        let Some(w) = w else { return Ok(Ok((first, None))) };
        let second = match self.var(w, NOT_A_NAME)? {
            Ok(name) => name,
            Err(error) => return Ok(Err(error)),
        };
        if first == second {
            let offset = self.p.ast.node(w).offset;
            let error = self.p.error(offset, format!("duplicate variable name: {first}"))?;
            return Ok(Err(error));
        }
        Ok(Ok((first, Some(second))))
    }

    fn quantifier(
        &mut self,
        kind: Quantifier,
        range: Id,
        v: Id,
        w: Option<Id>,
        test: Id,
    ) -> ParseResult {
        let (var, var2) = match self.vars(v, w)? {
            Ok(vars) => vars,
            Err(error) => return Ok(error),
        };
        let (init, condition, step, result);
        match kind {
            Quantifier::All => {
                init = self.literal(Literal::Bool(true))?;
                let accu = self.accumulator()?;
                condition = self.call("@not_strictly_false", &[accu])?;
                let accu = self.accumulator()?;
                step = self.call("_&&_", &[accu, test])?;
                result = self.accumulator()?;
            }
            Quantifier::Exists => {
                init = self.literal(Literal::Bool(false))?;
                let accu = self.accumulator()?;
                let not = self.call("!_", &[accu])?;
                condition = self.call("@not_strictly_false", &[not])?;
                let accu = self.accumulator()?;
                step = self.call("_||_", &[accu, test])?;
                result = self.accumulator()?;
            }
            Quantifier::One => {
                init = self.literal(Literal::Int(0))?;
                condition = self.literal(Literal::Bool(true))?;
                let (accu, one) = (self.accumulator()?, self.literal(Literal::Int(1))?);
                let incremented = self.call("_+_", &[accu, one])?;
                let unchanged = self.accumulator()?;
                step = self.call("_?_:_", &[test, incremented, unchanged])?;
                let (accu, one) = (self.accumulator()?, self.literal(Literal::Int(1))?);
                result = self.call("_==_", &[accu, one])?;
            }
        }
        self.comprehension(range, (var, var2), init, condition, step, result)
    }

    fn comprehension(
        &mut self,
        range: Id,
        (var, var2): Vars,
        init: Id,
        condition: Id,
        step: Id,
        result: Id,
    ) -> ParseResult {
        let accumulator = ACCUMULATOR.into();
        let all = Comprehension { range, var, var2, accumulator, init, condition, step, result };
        self.p.node(self.offset, ExprKind::Comprehension(Box::new(all)))
    }

    fn map(&mut self, range: Id, v: Id, filter: Option<Id>, to: Id) -> ParseResult {
        let var = match self.var(v, "argument is not an identifier")? {
            Ok(name) => name,
            Err(error) => return Ok(error),
        };
        self.collect(range, (var, None), filter, CollectInto::List(to))
    }

    fn transform(
        &mut self,
        range: Id,
        (v, w): (Id, Id),
        filter: Option<Id>,
        to: CollectInto,
    ) -> ParseResult {
        match self.vars(v, Some(w))? {
            Ok(vars) => self.collect(range, vars, filter, to),
            Err(error) => Ok(error),
        }
    }

    fn collect(
        &mut self,
        range: Id,
        vars: Vars,
        filter: Option<Id>,
        to: CollectInto,
    ) -> ParseResult {
        let init = match to {
            CollectInto::List(_) => self.list(&[])?,
            _ => self.p.node(self.offset, ExprKind::Map { entries: Box::default() })?,
        };
        let condition = self.literal(Literal::Bool(true))?;
        let accu = self.accumulator()?;
        let mut step = match to {
            CollectInto::List(to) => {
                let one = self.list(&[to])?;
                self.call("_+_", &[accu, one])?
            }
            CollectInto::Map(to) => {
                let key = self.ident(&vars.0)?;
                self.call("cel.@mapInsert", &[accu, key, to])?
            }
            CollectInto::Entry(to) => self.call("cel.@mapInsert", &[accu, to])?,
        };
        if let Some(filter) = filter {
            let unchanged = self.accumulator()?;
            step = self.call("_?_:_", &[filter, step, unchanged])?;
        }
        let result = self.accumulator()?;
        self.comprehension(range, vars, init, condition, step, result)
    }

    /// Binds `value` to `name`, by making it the accumulator of a loop that never runs.
    fn bind(&mut self, name: Arc<str>, value: Id, result: Id) -> ParseResult {
        let range = self.list(&[])?;
        let condition = self.literal(Literal::Bool(false))?;
        let step = self.ident(&name)?;
        let (var, var2, init) = (UNUSED.into(), None, value);
        let all =
            Comprehension { range, var, var2, accumulator: name, init, condition, step, result };
        self.p.node(self.offset, ExprKind::Comprehension(Box::new(all)))
    }

    fn optional(&mut self, name: &str, target: Id, v: Id, to: Id) -> ParseResult {
        let node = self.p.ast.node(v);
        let ExprKind::Ident(var) = &node.kind else {
            let offset = node.offset;
            let reason = format!("{name}() variable name must be a simple identifier");
            return self.p.error(offset, reason);
        };
        let var = var.clone();
        let has = self.expand_member("hasValue", target, &[])?;
        let target_copy = copy(self.p, target)?;
        let value = self.expand_member("value", target_copy, &[])?;
        let mut mapped = self.bind(var, value, to)?;
        if name == "optMap" {
            mapped = self.call("optional.of", &[mapped])?;
        }
        let none = self.call("optional.none", &[])?;
        self.call("_?_:_", &[has, mapped, none])
    }

    fn sort_by(&mut self, target: Id, v: Id, key: Id) -> ParseResult {
        let node = self.p.ast.node(target);
        if matches!(
            node.kind,
            ExprKind::Literal(_) | ExprKind::Map { .. } | ExprKind::Struct { .. }
        ) {
            let offset = node.offset;
            let reason = "sortBy can only be applied to a list, identifier, comprehension, call or \
                       select expression";
            return self.p.error(offset, reason);
        }
        let range = self.ident(SORT_INPUT)?;
        let keys = self.map(range, v, None, key)?;
        let input = self.ident(SORT_INPUT)?;
        let sorted = self.expand_member("@sortByAssociatedKeys", input, &[keys])?;
        self.bind(SORT_INPUT.into(), target, sorted)
    }
}

/// Makes a deep copy of a subtree.
fn copy(p: &mut Parser<'_>, id: Id) -> ParseResult {
    let node = p.ast.node(id).clone();
    let all = |p: &mut Parser<'_>, ids: &[Id]| -> ParseResult<Vec<Id>> {
        ids.iter().map(|id| copy(p, *id)).collect()
    };
    let kind = match node.kind {
        ExprKind::Literal(_) | ExprKind::Ident(_) => node.kind,
        ExprKind::Select { operand, field, test_only } => {
            ExprKind::Select { operand: copy(p, operand)?, field, test_only }
        }
        ExprKind::Call { function, target, args } => {
            let target = target.map(|t| copy(p, t)).transpose()?;
            ExprKind::Call { function, target, args: all(p, &args)?.into() }
        }
        ExprKind::List { mut items } => {
            for item in &mut items {
                item.value = copy(p, item.value)?;
            }
            ExprKind::List { items }
        }
        ExprKind::Map { mut entries } => {
            for entry in &mut entries {
                (entry.key, entry.value) = (copy(p, entry.key)?, copy(p, entry.value)?);
            }
            ExprKind::Map { entries }
        }
        ExprKind::Struct { name, mut fields } => {
            for (_, value) in &mut fields {
                *value = copy(p, *value)?;
            }
            ExprKind::Struct { name, fields }
        }
        ExprKind::Comprehension(mut c) => {
            for id in [&mut c.range, &mut c.init, &mut c.condition, &mut c.step, &mut c.result] {
                *id = copy(p, *id)?;
            }
            ExprKind::Comprehension(c)
        }
    };
    p.node(node.offset, kind)
}
