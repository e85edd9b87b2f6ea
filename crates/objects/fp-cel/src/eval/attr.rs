//! Evaluates variables, field selections and indexing.

use super::{EvalResult, Evaluator, work};
use crate::cost::SELECT_AND_IDENT;
use crate::error::EvalError;
use crate::plan::{Attr, Base, Qualifier, Selector};
use crate::value::{List, Map, Val, read};

impl<'a> Evaluator<'a> {
    /// Evaluates an attribute. A conditional has no cost beyond that of its operands.
    pub(super) fn attr(&mut self, attr: &'a Attr) -> EvalResult<'a> {
        let out = self.resolve(attr);
        match attr.base {
            Base::Conditional(_) => out,
            _ => self.with_cost(out, SELECT_AND_IDENT),
        }
    }

    /// Evaluates `has()`: returns whether the last selection exists. Only the selections are
    /// charged.
    pub(super) fn eval_has(&mut self, attr: &'a Attr) -> EvalResult<'a> {
        let Some((last, first)) = attr.qualifiers.split_last() else {
            return Err(EvalError::no_such_overload());
        };
        let (obj, optional) = match self.base(&attr.base).and_then(|obj| self.apply(obj, first)) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(Val::Bool(false)),
            Err(error) => return Err(error),
        };
        let optional = optional || last.optional;
        let found = self.qualify(&obj, last, optional, true)?;
        Ok(Val::Bool(found.is_some()))
    }

    fn base(&mut self, base: &'a Base) -> EvalResult<'a> {
        match base {
            Base::Global(i) => {
                self.globals.get(*i).cloned().ok_or_else(|| EvalError::new("no such attribute(s)"))
            }
            Base::Local(register) => self.register(*register),
            Base::Bound(register, bind) => {
                if self.registers[*register].is_none() {
                    let binds = self.binds;
                    let out = self.eval(&binds[*bind]);
                    self.registers[*register] = Some(out);
                }
                self.register(*register)
            }
            Base::Value(plan) => self.eval(plan),
            Base::Conditional(parts) => {
                let (condition, yes, no) = &**parts;
                match self.eval(condition)? {
                    Val::Bool(true) => self.resolve(yes),
                    Val::Bool(false) => self.resolve(no),
                    _ => Err(EvalError::no_such_overload()),
                }
            }
        }
    }

    fn register(&self, register: usize) -> EvalResult<'a> {
        match self.registers.get(register) {
            Some(Some(out)) => out.clone(),
            _ => Err(EvalError::new("no such attribute(s)")),
        }
    }

    pub(super) fn resolve(&mut self, attr: &'a Attr) -> EvalResult<'a> {
        let obj = self.base(&attr.base)?;
        if attr.qualifiers.is_empty() {
            return Ok(obj);
        }
        Ok(match self.apply(obj, &attr.qualifiers)? {
            None => Val::Optional(None),
            Some((obj, true)) => Val::some(obj),
            Some((obj, false)) => obj,
        })
    }

    /// Applies the qualifiers in order. Returns the value and whether any qualifier was optional,
    /// or `None` if an optional qualifier found nothing.
    fn apply(
        &mut self,
        obj: Val<'a>,
        by: &'a [Qualifier],
    ) -> EvalResult<'a, Option<(Val<'a>, bool)>> {
        let (mut obj, mut optional) = match obj {
            Val::Optional(None) => return Ok(None),
            Val::Optional(Some(value)) => ((*value).clone(), true),
            obj => (obj, false),
        };
        for qualifier in by {
            optional |= qualifier.optional;
            match self.qualify(&obj, qualifier, optional, false)? {
                Some(found) => obj = found,
                None => return Ok(None),
            }
        }
        Ok(Some((obj, optional)))
    }

    /// Applies one qualifier. A missing member is not an error for an optional selection or a
    /// presence test. An optional selection is only charged if the member exists.
    fn qualify(
        &mut self,
        obj: &Val<'a>,
        qualifier: &'a Qualifier,
        optional: bool,
        test: bool,
    ) -> EvalResult<'a, Option<Val<'a>>> {
        let found = self.select(obj, &qualifier.by, optional || test);
        if matches!(&found, Err(error) if error.is_fatal()) {
            return found;
        }
        if !optional || matches!(found, Ok(Some(_))) {
            self.charge(SELECT_AND_IDENT)?;
        }
        found
    }

    /// Selects a member. If it is missing, returns `None` when `lenient` is set and an error
    /// otherwise.
    fn select(
        &mut self,
        obj: &Val<'a>,
        by: &'a Selector,
        lenient: bool,
    ) -> EvalResult<'a, Option<Val<'a>>> {
        match by {
            Selector::Field(name, resolved) => {
                work::before_lookup(self.context.patterns.budget(), &Val::string(&**name))?;
                if let (Val::Map(Map::Object { members, decl }), Some((owner, i))) = (obj, resolved)
                    && std::ptr::eq(*decl, &**owner)
                {
                    let field = &decl.fields[*i];
                    return match members.get(&*field.name) {
                        None | Some(fp_object::Value::Null) => missing_field(name, lenient),
                        Some(value) => read(value, &field.decl).map(Some),
                    };
                }
                match obj {
                    Val::Map(map) => match map.member(name)? {
                        None => missing_field(name, lenient),
                        found => Ok(found),
                    },
                    Val::List(_) => Err(bad_index(&Val::string(&**name))),
                    _ => missing_field(name, lenient),
                }
            }
            Selector::Const(key) => {
                work::before_lookup(self.context.patterns.budget(), key)?;
                member(obj, key, lenient)
            }
            Selector::Attr(attr) => {
                let key = self.resolve(attr)?;
                work::before_lookup(self.context.patterns.budget(), &key)?;
                member(obj, &key, lenient)
            }
            Selector::Value(plan) => {
                let key = self.eval_key(plan)?;
                member(obj, &key, lenient)
            }
        }
    }
}

fn missing_field<'a>(name: &str, lenient: bool) -> EvalResult<'a, Option<Val<'a>>> {
    if lenient { Ok(None) } else { Err(EvalError::new(format!("no such key: {name}"))) }
}

fn bad_index(key: &Val<'_>) -> EvalError {
    EvalError::new(format!("unsupported index type '{}' in list", key.ty().name()))
}

fn member<'a>(obj: &Val<'a>, key: &Val<'a>, lenient: bool) -> EvalResult<'a, Option<Val<'a>>> {
    match obj {
        Val::Map(map) => match map.find(key)? {
            None if !lenient => Err(EvalError::new(format!("no such key: {}", key.to_go_string()))),
            found => Ok(found),
        },
        Val::List(list) => match index(list, key)? {
            None if !lenient => {
                Err(EvalError::new(format!("index out of bounds: {}", key.to_go_string())))
            }
            Some(i) => list.get(i).map(Some),
            None => Ok(None),
        },
        _ if lenient => Ok(None),
        _ => Err(EvalError::new(format!("no such key: {}", key.to_go_string()))),
    }
}

/// Converts a key to a list index. Returns `None` if it is out of bounds.
fn index(list: &List<'_>, key: &Val<'_>) -> Result<Option<usize>, EvalError> {
    let lossy =
        || EvalError::new(format!("unsupported index value {} in list", key.to_go_string()));
    let i = match key {
        Val::Int(n) => *n,
        Val::Uint(n) => i64::try_from(*n).map_err(|_| lossy())?,
        Val::Double(d) => {
            let n = *d as i64;
            if n as f64 != *d || n == i64::MAX || n == i64::MIN {
                return Err(lossy());
            }
            n
        }
        _ => return Err(bad_index(key)),
    };
    let i = usize::try_from(i).ok().filter(|i| *i < list.len());
    if i.is_some() && list.is_typed() && !matches!(key, Val::Int(_)) {
        // A list with a declared type only accepts `int` indexes.
        return Err(EvalError::new(format!("unsupported index: {}", key.to_go_string())));
    }
    Ok(i)
}
