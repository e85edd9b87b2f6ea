//! Builds the plan of a tree.

use std::sync::Arc;

use fp_go::regexp::Patterns;

use super::{Attr, Base, By, Call, Fold, Growth, Init, LiteralSet, Plan, Qualifier, Step};
use crate::check::{Callee, Checked, Ref};
use crate::error::EvalError;
use crate::function::Context;
use crate::library::Library;
use crate::syntax::ACCUMULATOR;
use crate::syntax::ast::{Comprehension, Id, Kind, Literal};
use crate::types::Type;
use crate::value::{List, Map, Val};

/// The plan, and the plans of the values that `optMap` and its like give names.
pub fn build(
    checked: &Checked,
    library: &'static Library,
    patterns: &Patterns,
) -> Result<(Plan, Vec<Plan>), EvalError> {
    let mut builder = Builder { checked, library, patterns, binds: Vec::new(), bound: Vec::new() };
    let plan = builder.plan(checked.ast.root)?;
    Ok((plan, builder.binds))
}

/// The functions whose calls with a literal are made at once.
const CONVERSIONS: [&str; 10] =
    ["bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"];

type Built<T = Plan> = Result<T, EvalError>;

struct Builder<'c> {
    checked: &'c Checked,
    library: &'static Library,
    patterns: &'c Patterns,
    binds: Vec<Plan>,
    /// Slots that hold bound values, and their indices.
    bound: Vec<(usize, usize)>,
}

impl<'c> Builder<'c> {
    fn kind(&self, id: Id) -> &'c Kind {
        self.checked.ast.kind(id)
    }

    fn plan(&mut self, id: Id) -> Built {
        if let Some(plan) = self.reference(id) {
            return Ok(plan);
        }
        match self.kind(id) {
            Kind::Literal(literal) => Ok(constant(literal)),
            Kind::Ident(name) => Err(EvalError::new(format!("no such attribute(s): {name}"))),
            Kind::Select { operand, field, test_only } => {
                let by = self.field(*operand, field);
                let attr = self.qualified(*operand, Qualifier { by, optional: false })?;
                Ok(if *test_only { Plan::Has(attr) } else { Plan::Attr(attr) })
            }
            Kind::Call { target, args, .. } => self.call(id, *target, args),
            Kind::List { items } => {
                let mut all = Vec::with_capacity(items.len());
                for item in items {
                    all.push((self.plan(item.value)?, item.optional));
                }
                let consts = all.iter().map(|(item, _)| constant_of(item));
                match consts.collect::<Option<Vec<_>>>() {
                    Some(items) => Ok(Plan::Const(Val::list(items))),
                    None => Ok(Plan::List(all.into())),
                }
            }
            Kind::Map { entries } => {
                let mut all = Vec::with_capacity(entries.len());
                for entry in entries {
                    let (key, value) = (self.plan(entry.key)?, self.plan(entry.value)?);
                    all.push((key, value, entry.optional));
                }
                let consts = all.iter().map(|(k, v, _)| constant_of(k).zip(constant_of(v)));
                match consts.collect::<Option<Vec<_>>>() {
                    Some(entries) => Map::of(entries).map(|map| Plan::Const(Val::Map(map))),
                    None => Ok(Plan::Map(all.into())),
                }
            }
            Kind::Struct { name, .. } => Err(EvalError::new(format!("unknown type: {name}"))),
            Kind::Comprehension(c) => self.comprehension(id, c),
        }
    }

    /// The plan of a node that is a name.
    fn reference(&self, id: Id) -> Option<Plan> {
        let base = match self.checked.reference(id) {
            Ref::Type(ty) => return Some(Plan::Const(Val::Type(ty.clone()))),
            Ref::Global(at) => Base::Global(*at),
            Ref::Local(slot) if matches!(self.kind(id), Kind::Ident(_)) => {
                match self.bound.iter().rev().find(|(bound, _)| bound == slot) {
                    Some((_, bind)) => Base::Bound(*slot, *bind),
                    None => Base::Local(*slot),
                }
            }
            _ => return None,
        };
        Some(Plan::Attr(Attr { base, qualifiers: Vec::new() }))
    }

    fn field(&self, operand: Id, name: &Arc<str>) -> By {
        let known = match self.checked.ty(operand) {
            Type::Object(object) => object.written(name).and_then(|field| {
                let at = object.fields.iter().position(|f| std::ptr::eq(f, field))?;
                Some((object.clone(), at))
            }),
            _ => None,
        };
        By::Field(name.clone(), known)
    }

    /// The operand with one more selection.
    fn qualified(&mut self, operand: Id, qualifier: Qualifier) -> Built<Attr> {
        let mut attr = attribute(self.plan(operand)?);
        attr.qualifiers.push(qualifier);
        Ok(attr)
    }

    fn call(&mut self, id: Id, target: Option<Id>, args: &[Id]) -> Built {
        let Ref::Call(callee) = self.checked.reference(id) else {
            return Err(EvalError::no_such_overload());
        };
        match (&*callee.function, args) {
            ("_[_]" | "_[?_]", [operand, index]) => {
                let by = match self.plan(*index)? {
                    Plan::Text(text) => By::Field(text, None),
                    Plan::Const(
                        val @ (Val::Bool(_)
                        | Val::Int(_)
                        | Val::Uint(_)
                        | Val::Double(_)
                        | Val::String(_)),
                    ) => By::Const(val),
                    Plan::Const(val) => {
                        let name = crate::eval::go_name(&val);
                        return Err(EvalError::new(format!("invalid qualifier type: {name}")));
                    }
                    Plan::Attr(attr) => By::Attr(attr),
                    plan => By::Value(plan),
                };
                let optional = &*callee.function == "_[?_]";
                return Ok(Plan::Attr(self.qualified(*operand, Qualifier { by, optional })?));
            }
            ("_?._", [operand, field]) => {
                let Kind::Literal(Literal::String(name)) = self.kind(*field) else {
                    return Err(EvalError::no_such_overload());
                };
                let by = self.field(*operand, name);
                return Ok(Plan::Attr(self.qualified(*operand, Qualifier { by, optional: true })?));
            }
            ("_?_:_", [condition, yes, no]) => {
                let condition = self.plan(*condition)?;
                let (yes, no) = (attribute(self.plan(*yes)?), attribute(self.plan(*no)?));
                let base = Base::Conditional(Box::new((condition, yes, no)));
                return Ok(Plan::Attr(Attr { base, qualifiers: Vec::new() }));
            }
            _ => {}
        }
        let mut plans = Vec::with_capacity(args.len() + 1);
        for arg in target.iter().filter(|_| !callee.namespaced).chain(args) {
            plans.push(self.plan(*arg)?);
        }
        self.planned(callee, plans)
    }

    fn planned(&mut self, callee: &Callee, args: Vec<Plan>) -> Built {
        let name = &*callee.function;
        if let ("find" | "findAll", Some(pattern)) = (name, args.get(1).and_then(text_of)) {
            let regex = self.patterns.compile(&pattern).map_err(EvalError::new)?;
            let regex = Some(Box::new((pattern, regex)));
            return Ok(Plan::Call(Box::new(Call { regex, ..self.call_of(callee, args) })));
        }
        if let Ok([_, _]) = <&[Plan; 2]>::try_from(&args[..]) {
            return self.binary(callee, args);
        }
        if let ("@not_strictly_false", [_]) = (name, &args[..]) {
            let arg = args.into_iter().next().map(Box::new);
            return arg.map(Plan::NotStrictlyFalse).ok_or_else(EvalError::no_such_overload);
        }
        let call = self.call_of(callee, args);
        if let ([arg], true) = (&*call.args, CONVERSIONS.contains(&name))
            && let Some(val) = constant_of(arg)
        {
            let result = crate::eval::dispatch(&call, &mut Context::default(), &[val])?;
            return Ok(Plan::Const(result));
        }
        Ok(Plan::Call(Box::new(call)))
    }

    fn binary(&mut self, callee: &Callee, args: Vec<Plan>) -> Built {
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
            pattern if name == "matches" => text_of(pattern),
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
                return self.in_literal(callee, args);
            }
            ("matches", _) => match (overload, pattern, regex) {
                (Some(overload), Some(pattern), Some(regex)) => {
                    let [text, _] = args;
                    let text = Box::new(text);
                    Plan::Matches { text, pattern, regex, overload }
                }
                _ => self.plain(callee, args),
            },
            _ => self.plain(callee, args),
        };
        Ok(plan)
    }

    fn plain(&self, callee: &Callee, args: [Plan; 2]) -> Plan {
        Plan::Call(Box::new(self.call_of(callee, args.into())))
    }

    fn call_of(&self, callee: &Callee, args: Vec<Plan>) -> Call {
        let overload = match callee.overloads[..] {
            [one] => Some(one),
            _ => None,
        };
        let overloads = self.library.overloads(&callee.function).unwrap_or_default();
        let function = callee.function.clone();
        Call { function, overload, overloads, args: args.into(), regex: None }
    }

    fn in_literal(&self, callee: &Callee, args: [Plan; 2]) -> Built {
        let Plan::Const(Val::List(List::Made(items))) = &args[1] else {
            return Ok(self.plain(callee, args));
        };
        if items.is_empty() {
            return Ok(Plan::Const(Val::Bool(false)));
        }
        match LiteralSet::new(items) {
            Some(set) => {
                let [item, _] = args;
                Ok(Plan::InSet { item: Box::new(item), set: Box::new(set) })
            }
            None => Ok(self.plain(callee, args)),
        }
    }

    fn comprehension(&mut self, id: Id, c: &Comprehension) -> Built {
        let Ref::Local(slot) = self.checked.reference(id) else {
            return Err(EvalError::no_such_overload());
        };
        let slot = *slot;
        let init = self.plan(c.init)?;
        let range = self.plan(c.range)?;
        let n_bound = self.bound.len();
        // Only a macro's own accumulator is used in every round.
        let init = if *c.accumulator == *ACCUMULATOR {
            Init::Value(init)
        } else {
            self.binds.push(init);
            self.bound.push((slot, self.binds.len() - 1));
            Init::Bound
        };
        let condition = self.plan(c.condition)?;
        let step = match self.growth(c)? {
            Some(step) => step,
            None => Step::Any(self.plan(c.step)?),
        };
        let result = self.plan(c.result)?;
        self.bound.truncate(n_bound);
        let two_vars = c.var2.is_some();
        Ok(Plan::Fold(Box::new(Fold { range, slot, two_vars, init, condition, step, result })))
    }

    /// The step of the macros that collect: `@result + [x]` or an insertion, perhaps under a
    /// filter.
    fn growth(&mut self, c: &Comprehension) -> Built<Option<Step>> {
        let starts_empty = match self.kind(c.init) {
            Kind::List { items } => items.is_empty(),
            Kind::Map { entries } => entries.is_empty(),
            _ => false,
        };
        if !starts_empty || *c.accumulator != *ACCUMULATOR {
            return Ok(None);
        }
        let (filter, step) = match self.kind(c.step) {
            Kind::Call { function, args, .. } if &**function == "_?_:_" => match args[..] {
                [filter, step, same] if self.is_accumulator(same) => (Some(filter), step),
                _ => return Ok(None),
            },
            _ => (None, c.step),
        };
        let Kind::Call { function, target: None, args } = self.kind(step) else { return Ok(None) };
        let what = match (&**function, &args[..]) {
            (_, [first, ..]) if !self.is_accumulator(*first) => return Ok(None),
            ("_+_", [_, list]) => match self.kind(*list) {
                Kind::List { items } if items.len() == 1 && !items[0].optional => {
                    let item = self.plan(items[0].value)?;
                    let is_const = constant_of(&item).is_some();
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
        Ok(Some(Step::Grow { filter, what }))
    }

    fn is_accumulator(&self, id: Id) -> bool {
        matches!(self.kind(id), Kind::Ident(name) if **name == *ACCUMULATOR)
    }
}

/// What can be selected from.
fn attribute(plan: Plan) -> Attr {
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

fn constant_of(plan: &Plan) -> Option<Val<'static>> {
    match plan {
        Plan::Const(val) => Some(val.clone()),
        Plan::Text(text) => Some(Val::String(crate::value::Str::Shared(text.clone()))),
        _ => None,
    }
}

/// The text that a literal, or a conversion of one, is.
fn text_of(plan: &Plan) -> Option<Arc<str>> {
    match plan {
        Plan::Text(text) => Some(text.clone()),
        Plan::Const(Val::String(text)) => Some((**text).into()),
        _ => None,
    }
}
