//! Builds a plan from a checked AST.

use std::sync::Arc;

use fp_go::regexp::Patterns;

use super::{
    Attr, Base, Call, Fold, FoldInit, FoldStep, Growth, LiteralSet, Plan, Qualifier, Selector,
};
use crate::check::{Callee, CheckedAst, Ref};
use crate::error::EvalError;
use crate::function::Context;
use crate::library::Library;
use crate::syntax::ACCUMULATOR;
use crate::syntax::ast::{Comprehension, ExprKind, Id, Literal};
use crate::types::Type;
use crate::value::{List, Map, Val};

/// Returns the expression's plan, and the plans of the variables that macros such as `optMap` bind.
pub fn build(
    checked: &CheckedAst,
    library: &'static Library,
    patterns: &Patterns,
) -> Result<(Plan, Vec<Plan>), EvalError> {
    let mut builder = Builder { checked, library, patterns, binds: Vec::new(), bound: Vec::new() };
    let plan = builder.plan(checked.ast.root)?;
    Ok((plan, builder.binds))
}

/// The conversion functions, which are evaluated at compile time if their argument is constant.
const CONVERSIONS: [&str; 10] =
    ["bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"];

type BuildResult<T = Plan> = Result<T, EvalError>;

struct Builder<'c> {
    checked: &'c CheckedAst,
    library: &'static Library,
    patterns: &'c Patterns,
    binds: Vec<Plan>,
    /// The register and the index in `binds` of each bound variable in scope.
    bound: Vec<(usize, usize)>,
}

impl<'c> Builder<'c> {
    fn kind(&self, id: Id) -> &'c ExprKind {
        self.checked.ast.kind(id)
    }

    fn plan(&mut self, id: Id) -> BuildResult {
        if let Some(plan) = self.plan_reference(id) {
            return Ok(plan);
        }
        match self.kind(id) {
            ExprKind::Literal(literal) => Ok(constant(literal)),
            ExprKind::Ident(name) => Err(EvalError::new(format!("no such attribute(s): {name}"))),
            ExprKind::Select { operand, field, test_only } => {
                let by = self.field(*operand, field);
                let attr = self.with_qualifier(*operand, Qualifier { by, optional: false })?;
                Ok(if *test_only { Plan::Has(attr) } else { Plan::Attr(attr) })
            }
            ExprKind::Call { target, args, .. } => self.plan_call(id, *target, args),
            ExprKind::List { items } => {
                let mut all = Vec::with_capacity(items.len());
                for item in items {
                    all.push((self.plan(item.value)?, item.optional));
                }
                let consts = all.iter().map(|(item, _)| as_constant(item));
                match consts.collect::<Option<Vec<_>>>() {
                    Some(items) => Ok(Plan::Const(Val::list(items))),
                    None => Ok(Plan::List(all.into())),
                }
            }
            ExprKind::Map { entries } => {
                let mut all = Vec::with_capacity(entries.len());
                for entry in entries {
                    let (key, value) = (self.plan(entry.key)?, self.plan(entry.value)?);
                    all.push((key, value, entry.optional));
                }
                let consts = all.iter().map(|(k, v, _)| as_constant(k).zip(as_constant(v)));
                match consts.collect::<Option<Vec<_>>>() {
                    Some(entries) => {
                        Map::from_entries(entries).map(|map| Plan::Const(Val::Map(map)))
                    }
                    None => Ok(Plan::Map(all.into())),
                }
            }
            ExprKind::Struct { name, .. } => Err(EvalError::new(format!("unknown type: {name}"))),
            ExprKind::Comprehension(c) => self.plan_comprehension(id, c),
        }
    }

    /// Returns the plan for a node that refers to a variable or a type.
    fn plan_reference(&self, id: Id) -> Option<Plan> {
        let base = match self.checked.reference(id) {
            Ref::Type(ty) => return Some(Plan::Const(Val::Type(ty.clone()))),
            Ref::Global(at) => Base::Global(*at),
            Ref::Local(register) if matches!(self.kind(id), ExprKind::Ident(_)) => {
                match self.bound.iter().rev().find(|(bound, _)| bound == register) {
                    Some((_, bind)) => Base::Bound(*register, *bind),
                    None => Base::Local(*register),
                }
            }
            _ => return None,
        };
        Some(Plan::Attr(Attr { base, qualifiers: Vec::new() }))
    }

    fn field(&self, operand: Id, name: &Arc<str>) -> Selector {
        let resolved = match self.checked.ty(operand) {
            Type::Object(object) => object.runtime_field(name).and_then(|field| {
                let index = object.fields.iter().position(|f| std::ptr::eq(f, field))?;
                Some((object.clone(), index))
            }),
            _ => None,
        };
        Selector::Field(name.clone(), resolved)
    }

    /// Plans `operand` and appends a qualifier to it.
    fn with_qualifier(&mut self, operand: Id, qualifier: Qualifier) -> BuildResult<Attr> {
        let mut attr = into_attr(self.plan(operand)?);
        attr.qualifiers.push(qualifier);
        Ok(attr)
    }

    fn plan_call(&mut self, id: Id, target: Option<Id>, args: &[Id]) -> BuildResult {
        let Ref::Call(callee) = self.checked.reference(id) else {
            return Err(EvalError::no_such_overload());
        };
        match (&*callee.function, args) {
            ("_[_]" | "_[?_]", [operand, index]) => {
                let by = match self.plan(*index)? {
                    Plan::Text(text) => Selector::Field(text, None),
                    Plan::Const(
                        val @ (Val::Bool(_)
                        | Val::Int(_)
                        | Val::Uint(_)
                        | Val::Double(_)
                        | Val::String(_)),
                    ) => Selector::Const(val),
                    Plan::Const(val) => {
                        let name = crate::eval::go_type_name(&val);
                        return Err(EvalError::new(format!("invalid qualifier type: {name}")));
                    }
                    Plan::Attr(attr) => Selector::Attr(attr),
                    plan => Selector::Value(plan),
                };
                let optional = &*callee.function == "_[?_]";
                return Ok(Plan::Attr(self.with_qualifier(*operand, Qualifier { by, optional })?));
            }
            ("_?._", [operand, field]) => {
                let ExprKind::Literal(Literal::String(name)) = self.kind(*field) else {
                    return Err(EvalError::no_such_overload());
                };
                let by = self.field(*operand, name);
                return Ok(Plan::Attr(
                    self.with_qualifier(*operand, Qualifier { by, optional: true })?,
                ));
            }
            ("_?_:_", [condition, yes, no]) => {
                let condition = self.plan(*condition)?;
                let (yes, no) = (into_attr(self.plan(*yes)?), into_attr(self.plan(*no)?));
                let base = Base::Conditional(Box::new((condition, yes, no)));
                return Ok(Plan::Attr(Attr { base, qualifiers: Vec::new() }));
            }
            _ => {}
        }
        let mut plans = Vec::with_capacity(args.len() + 1);
        for arg in target.iter().filter(|_| !callee.namespaced).chain(args) {
            plans.push(self.plan(*arg)?);
        }
        self.plan_function(callee, plans)
    }

    fn plan_function(&mut self, callee: &Callee, args: Vec<Plan>) -> BuildResult {
        let name = &*callee.function;
        if let ("find" | "findAll", Some(pattern)) = (name, args.get(1).and_then(as_constant_str)) {
            let regex = self.patterns.compile(&pattern).map_err(EvalError::new)?;
            let regex = Some(Box::new((pattern, regex)));
            return Ok(Plan::Call(Box::new(Call { regex, ..self.build_call(callee, args) })));
        }
        if let Ok([_, _]) = <&[Plan; 2]>::try_from(&args[..]) {
            return self.plan_binary(callee, args);
        }
        if let ("@not_strictly_false", [_]) = (name, &args[..]) {
            let arg = args.into_iter().next().map(Box::new);
            return arg.map(Plan::NotStrictlyFalse).ok_or_else(EvalError::no_such_overload);
        }
        let call = self.build_call(callee, args);
        if let ([arg], true) = (&*call.args, CONVERSIONS.contains(&name))
            && let Some(val) = as_constant(arg)
        {
            let result = crate::eval::dispatch(&call, &mut Context::default(), &[val])?;
            return Ok(Plan::Const(result));
        }
        Ok(Plan::Call(Box::new(call)))
    }

    fn plan_binary(&mut self, callee: &Callee, args: Vec<Plan>) -> BuildResult {
        let Ok(args) = <[Plan; 2]>::try_from(args) else {
            return Err(EvalError::no_such_overload());
        };
        let overload = match callee.overloads[..] {
            [one] => Some(one),
            _ => None,
        };
        let id = overload.map(|o| o.id).unwrap_or_default();
        let name = &*callee.function;
        let pattern = match &args[1] {
            pattern if name == "matches" => as_constant_str(pattern),
            _ => None,
        };
        let regex = pattern.as_deref().map(|text| self.patterns.compile(text));
        let regex = regex.transpose().map_err(EvalError::new)?;
        let plan = match (name, id) {
            ("_&&_", _) => Plan::And(Box::new(args)),
            ("_||_", _) => Plan::Or(Box::new(args)),
            ("_==_" | "_!=_", _) => Plan::Equal { args: Box::new(args), negated: name == "_!=_" },
            ("or", "" | "optional_or_optional") => {
                Plan::OptionalOr { args: Box::new(args), unwrap: false }
            }
            ("orValue", "" | "optional_orValue_value") => {
                Plan::OptionalOr { args: Box::new(args), unwrap: true }
            }
            ("@in", "in_list") if matches!(&args[1], Plan::Const(Val::List(_))) => {
                return self.plan_in_literal(callee, args);
            }
            ("matches", _) => match (overload, pattern, regex) {
                (Some(overload), Some(pattern), Some(regex)) => {
                    let [text, _] = args;
                    let text = Box::new(text);
                    Plan::Matches { text, pattern, regex, overload }
                }
                _ => self.generic_call(callee, args),
            },
            _ => self.generic_call(callee, args),
        };
        Ok(plan)
    }

    fn generic_call(&self, callee: &Callee, args: [Plan; 2]) -> Plan {
        Plan::Call(Box::new(self.build_call(callee, args.into())))
    }

    fn build_call(&self, callee: &Callee, args: Vec<Plan>) -> Call {
        let overload = match callee.overloads[..] {
            [one] => Some(one),
            _ => None,
        };
        let overloads = self.library.overloads(&callee.function).unwrap_or_default();
        let function = callee.function.clone();
        Call { function, overload, overloads, args: args.into(), regex: None }
    }

    fn plan_in_literal(&self, callee: &Callee, args: [Plan; 2]) -> BuildResult {
        let Plan::Const(Val::List(List::Owned(items))) = &args[1] else {
            return Ok(self.generic_call(callee, args));
        };
        if items.is_empty() {
            return Ok(Plan::Const(Val::Bool(false)));
        }
        match LiteralSet::new(items) {
            Some(set) => {
                let [item, _] = args;
                Ok(Plan::InSet { item: Box::new(item), set: Box::new(set) })
            }
            None => Ok(self.generic_call(callee, args)),
        }
    }

    fn plan_comprehension(&mut self, id: Id, c: &Comprehension) -> BuildResult {
        let Ref::Local(register) = self.checked.reference(id) else {
            return Err(EvalError::no_such_overload());
        };
        let register = *register;
        let init = self.plan(c.init)?;
        let range = self.plan(c.range)?;
        let n_bound = self.bound.len();
        // Only `@result` is a real accumulator. Any other name is a lazily bound variable.
        let init = if *c.accumulator == *ACCUMULATOR {
            FoldInit::Value(init)
        } else {
            self.binds.push(init);
            self.bound.push((register, self.binds.len() - 1));
            FoldInit::Bound
        };
        let condition = self.plan(c.condition)?;
        let step = match self.plan_growth(c)? {
            Some(step) => step,
            None => FoldStep::General(self.plan(c.step)?),
        };
        let result = self.plan(c.result)?;
        self.bound.truncate(n_bound);
        let two_vars = c.var2.is_some();
        Ok(Plan::Fold(Box::new(Fold { range, register, two_vars, init, condition, step, result })))
    }

    /// Recognizes the step of a collecting macro: `@result + [x]` or a map insertion, with an
    /// optional filter.
    fn plan_growth(&mut self, c: &Comprehension) -> BuildResult<Option<FoldStep>> {
        let starts_empty = match self.kind(c.init) {
            ExprKind::List { items } => items.is_empty(),
            ExprKind::Map { entries } => entries.is_empty(),
            _ => false,
        };
        if !starts_empty || *c.accumulator != *ACCUMULATOR {
            return Ok(None);
        }
        let (filter, step) = match self.kind(c.step) {
            ExprKind::Call { function, args, .. } if &**function == "_?_:_" => match args[..] {
                [filter, step, same] if self.is_accumulator(same) => (Some(filter), step),
                _ => return Ok(None),
            },
            _ => (None, c.step),
        };
        let ExprKind::Call { function, target: None, args } = self.kind(step) else {
            return Ok(None);
        };
        let growth = match (&**function, &args[..]) {
            (_, [first, ..]) if !self.is_accumulator(*first) => return Ok(None),
            ("_+_", [_, list]) => match self.kind(*list) {
                ExprKind::List { items } if items.len() == 1 && !items[0].optional => {
                    let item = self.plan(items[0].value)?;
                    let is_const = as_constant(&item).is_some();
                    Growth::Item { item, is_const }
                }
                _ => return Ok(None),
            },
            ("cel.@mapInsert", [_, key, value]) => {
                Growth::Entry { key: self.plan(*key)?, value: self.plan(*value)? }
            }
            ("cel.@mapInsert", [_, entries]) => Growth::Entries(self.plan(*entries)?),
            _ => return Ok(None),
        };
        let filter = filter.map(|filter| self.plan(filter)).transpose()?;
        Ok(Some(FoldStep::Grow { filter, growth }))
    }

    fn is_accumulator(&self, id: Id) -> bool {
        matches!(self.kind(id), ExprKind::Ident(name) if **name == *ACCUMULATOR)
    }
}

/// Converts a plan to an attribute, so that qualifiers can be appended.
fn into_attr(plan: Plan) -> Attr {
    match plan {
        Plan::Attr(attr) => attr,
        plan => Attr { base: Base::Value(Box::new(plan)), qualifiers: Vec::new() },
    }
}

fn constant(literal: &Literal) -> Plan {
    Plan::Const(match literal {
        Literal::String(text) => return Plan::Text(text.clone()),
        Literal::Null => Val::Null,
        Literal::Bool(b) => Val::Bool(*b),
        Literal::Int(n) => Val::Int(*n),
        Literal::Uint(n) => Val::Uint(*n),
        Literal::Double(d) => Val::Double(*d),
        Literal::Bytes(bytes) => Val::Bytes(bytes.clone()),
    })
}

fn as_constant(plan: &Plan) -> Option<Val<'static>> {
    match plan {
        Plan::Const(val) => Some(val.clone()),
        Plan::Text(text) => Some(Val::String(crate::value::Str::Shared(text.clone()))),
        _ => None,
    }
}

/// Returns the value of a constant string.
fn as_constant_str(plan: &Plan) -> Option<Arc<str>> {
    match plan {
        Plan::Text(text) => Some(text.clone()),
        Plan::Const(Val::String(text)) => Some((**text).into()),
        _ => None,
    }
}
