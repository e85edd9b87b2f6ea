//! Macros: calls that stand for other trees (`parser/macro.go`, `cel/library.go` of optionals,
//! `ext/comprehensions.go`, `ext/lists.go`).

use std::sync::Arc;

use super::ACCUMULATOR;
use super::ast::{Comprehension, Id, Item, Kind, Literal};
use super::parser::{Parsed, Parser};

/// The accumulator as it was once called; no variable may have this name.
const OLD_ACCUMULATOR: &str = "__result__";
const UNUSED: &str = "#unused";
const SORTED: &str = "@__sortBy_input__";

/// The variables of a loop.
type Vars = (Arc<str>, Option<Arc<str>>);

/// Expands `has(a.b)`.
pub fn global(p: &mut Parser<'_>, at: u32, name: &str, args: &[Id]) -> Parsed<Option<Id>> {
    let ("has", [arg]) = (name, args) else { return Ok(None) };
    let node = p.ast.node(*arg);
    match &node.kind {
        Kind::Select { operand, field, test_only: false } => {
            let kind = Kind::Select { operand: *operand, field: field.clone(), test_only: true };
            p.node(at, kind).map(Some)
        }
        _ => {
            let at = node.at;
            p.error(at, "invalid argument to has() macro").map(Some)
        }
    }
}

/// Expands a call of a member, if the name and number of arguments are those of a macro.
pub fn member(
    p: &mut Parser<'_>,
    at: u32,
    name: &str,
    target: Id,
    args: &[Id],
) -> Parsed<Option<Id>> {
    let mut m = Maker { p, at };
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
        ("transformList", [v, w, to]) => m.transform(target, (*v, *w), None, Into::List(*to)),
        ("transformList", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), Into::List(*to))
        }
        ("transformMap", [v, w, to]) => m.transform(target, (*v, *w), None, Into::Map(*to)),
        ("transformMap", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), Into::Map(*to))
        }
        ("transformMapEntry", [v, w, to]) => m.transform(target, (*v, *w), None, Into::Entry(*to)),
        ("transformMapEntry", [v, w, filter, to]) => {
            m.transform(target, (*v, *w), Some(*filter), Into::Entry(*to))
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
enum Into {
    List(Id),
    Map(Id),
    Entry(Id),
}

/// Makes nodes at the place of the macro's call.
struct Maker<'p, 't> {
    p: &'p mut Parser<'t>,
    at: u32,
}

impl Maker<'_, '_> {
    fn call(&mut self, function: &str, args: &[Id]) -> Parsed {
        self.p.call(self.at, function, args)
    }

    fn member(&mut self, function: &str, target: Id, args: &[Id]) -> Parsed {
        let function = function.into();
        self.p.node(self.at, Kind::Call { function, target: Some(target), args: args.into() })
    }

    fn literal(&mut self, literal: Literal) -> Parsed {
        self.p.node(self.at, Kind::Literal(literal))
    }

    fn ident(&mut self, name: &str) -> Parsed {
        self.p.node(self.at, Kind::Ident(name.into()))
    }

    fn accumulator(&mut self) -> Parsed {
        self.ident(ACCUMULATOR)
    }

    fn list(&mut self, items: &[Id]) -> Parsed {
        let items = items.iter().map(|value| Item { value: *value, optional: false }).collect();
        self.p.node(self.at, Kind::List { items })
    }

    /// The name of a variable, or an error node in its stead.
    fn var(&mut self, arg: Id, why: &str) -> Parsed<Result<Arc<str>, Id>> {
        let node = self.p.ast.node(arg);
        let at = node.at;
        let Kind::Ident(name) = &node.kind else { return self.p.error(at, why).map(Err) };
        if **name == *ACCUMULATOR || **name == *OLD_ACCUMULATOR {
            let why = "iteration variable overwrites accumulator variable";
            return self.p.error(at, why).map(Err);
        }
        Ok(Ok(name.clone()))
    }

    fn vars(&mut self, v: Id, w: Option<Id>) -> Parsed<Result<Vars, Id>> {
        const WHY: &str = "argument must be a simple name";
        let first = match self.var(v, WHY)? {
            Ok(name) => name,
            Err(error) => return Ok(Err(error)),
        };
        let Some(w) = w else { return Ok(Ok((first, None))) };
        let second = match self.var(w, WHY)? {
            Ok(name) => name,
            Err(error) => return Ok(Err(error)),
        };
        if first == second {
            let at = self.p.ast.node(w).at;
            let error = self.p.error(at, format!("duplicate variable name: {first}"))?;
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
    ) -> Parsed {
        let (var, var2) = match self.vars(v, w)? {
            Ok(vars) => vars,
            Err(error) => return Ok(error),
        };
        let (init, condition, step, result);
        match kind {
            Quantifier::All => {
                init = self.literal(Literal::Bool(true))?;
                let so_far = self.accumulator()?;
                condition = self.call("@not_strictly_false", &[so_far])?;
                let so_far = self.accumulator()?;
                step = self.call("_&&_", &[so_far, test])?;
                result = self.accumulator()?;
            }
            Quantifier::Exists => {
                init = self.literal(Literal::Bool(false))?;
                let so_far = self.accumulator()?;
                let not = self.call("!_", &[so_far])?;
                condition = self.call("@not_strictly_false", &[not])?;
                let so_far = self.accumulator()?;
                step = self.call("_||_", &[so_far, test])?;
                result = self.accumulator()?;
            }
            Quantifier::One => {
                init = self.literal(Literal::Int(0))?;
                condition = self.literal(Literal::Bool(true))?;
                let (so_far, one) = (self.accumulator()?, self.literal(Literal::Int(1))?);
                let more = self.call("_+_", &[so_far, one])?;
                let same = self.accumulator()?;
                step = self.call("_?_:_", &[test, more, same])?;
                let (so_far, one) = (self.accumulator()?, self.literal(Literal::Int(1))?);
                result = self.call("_==_", &[so_far, one])?;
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
    ) -> Parsed {
        let accumulator = ACCUMULATOR.into();
        let all = Comprehension { range, var, var2, accumulator, init, condition, step, result };
        self.p.node(self.at, Kind::Comprehension(Box::new(all)))
    }

    fn map(&mut self, range: Id, v: Id, filter: Option<Id>, to: Id) -> Parsed {
        let var = match self.var(v, "argument is not an identifier")? {
            Ok(name) => name,
            Err(error) => return Ok(error),
        };
        self.collect(range, (var, None), filter, Into::List(to))
    }

    fn transform(&mut self, range: Id, (v, w): (Id, Id), filter: Option<Id>, to: Into) -> Parsed {
        match self.vars(v, Some(w))? {
            Ok(vars) => self.collect(range, vars, filter, to),
            Err(error) => Ok(error),
        }
    }

    fn collect(&mut self, range: Id, vars: Vars, filter: Option<Id>, to: Into) -> Parsed {
        let init = match to {
            Into::List(_) => self.list(&[])?,
            _ => self.p.node(self.at, Kind::Map { entries: Box::default() })?,
        };
        let condition = self.literal(Literal::Bool(true))?;
        let so_far = self.accumulator()?;
        let mut step = match to {
            Into::List(to) => {
                let one = self.list(&[to])?;
                self.call("_+_", &[so_far, one])?
            }
            Into::Map(to) => {
                let key = self.ident(&vars.0)?;
                self.call("cel.@mapInsert", &[so_far, key, to])?
            }
            Into::Entry(to) => self.call("cel.@mapInsert", &[so_far, to])?,
        };
        if let Some(filter) = filter {
            let same = self.accumulator()?;
            step = self.call("_?_:_", &[filter, step, same])?;
        }
        let result = self.accumulator()?;
        self.comprehension(range, vars, init, condition, step, result)
    }

    /// A loop that never runs, whose accumulator gives a value a name.
    fn bind(&mut self, name: Arc<str>, value: Id, result: Id) -> Parsed {
        let range = self.list(&[])?;
        let condition = self.literal(Literal::Bool(false))?;
        let step = self.ident(&name)?;
        let (var, var2, init) = (UNUSED.into(), None, value);
        let all =
            Comprehension { range, var, var2, accumulator: name, init, condition, step, result };
        self.p.node(self.at, Kind::Comprehension(Box::new(all)))
    }

    fn optional(&mut self, name: &str, target: Id, v: Id, to: Id) -> Parsed {
        let node = self.p.ast.node(v);
        let Kind::Ident(var) = &node.kind else {
            let at = node.at;
            let why = format!("{name}() variable name must be a simple identifier");
            return self.p.error(at, why);
        };
        let var = var.clone();
        let has = self.member("hasValue", target, &[])?;
        let again = copy(self.p, target)?;
        let value = self.member("value", again, &[])?;
        let mut mapped = self.bind(var, value, to)?;
        if name == "optMap" {
            mapped = self.call("optional.of", &[mapped])?;
        }
        let none = self.call("optional.none", &[])?;
        self.call("_?_:_", &[has, mapped, none])
    }

    fn sort_by(&mut self, target: Id, v: Id, key: Id) -> Parsed {
        let node = self.p.ast.node(target);
        if matches!(node.kind, Kind::Literal(_) | Kind::Map { .. } | Kind::Struct { .. }) {
            let at = node.at;
            let why = "sortBy can only be applied to a list, identifier, comprehension, call or \
                       select expression";
            return self.p.error(at, why);
        }
        let range = self.ident(SORTED)?;
        let keys = self.map(range, v, None, key)?;
        let input = self.ident(SORTED)?;
        let sorted = self.member("@sortByAssociatedKeys", input, &[keys])?;
        self.bind(SORTED.into(), target, sorted)
    }
}

/// A copy of a tree, node by node.
fn copy(p: &mut Parser<'_>, id: Id) -> Parsed {
    let node = p.ast.node(id).clone();
    let all = |p: &mut Parser<'_>, ids: &[Id]| -> Parsed<Vec<Id>> {
        ids.iter().map(|id| copy(p, *id)).collect()
    };
    let kind = match node.kind {
        Kind::Literal(_) | Kind::Ident(_) => node.kind,
        Kind::Select { operand, field, test_only } => {
            Kind::Select { operand: copy(p, operand)?, field, test_only }
        }
        Kind::Call { function, target, args } => {
            let target = target.map(|t| copy(p, t)).transpose()?;
            Kind::Call { function, target, args: all(p, &args)?.into() }
        }
        Kind::List { mut items } => {
            for item in &mut items {
                item.value = copy(p, item.value)?;
            }
            Kind::List { items }
        }
        Kind::Map { mut entries } => {
            for entry in &mut entries {
                (entry.key, entry.value) = (copy(p, entry.key)?, copy(p, entry.value)?);
            }
            Kind::Map { entries }
        }
        Kind::Struct { name, mut fields } => {
            for (_, value) in &mut fields {
                *value = copy(p, *value)?;
            }
            Kind::Struct { name, fields }
        }
        Kind::Comprehension(mut c) => {
            for id in [&mut c.range, &mut c.init, &mut c.condition, &mut c.step, &mut c.result] {
                *id = copy(p, *id)?;
            }
            Kind::Comprehension(c)
        }
    };
    p.node(node.at, kind)
}
