//! Type unification: checks assignability and infers type variables (`checker/types.go`).

use std::cell::Cell;

use crate::types::Type;

/// The maximum number of types visited for one expression. Substituting nested type variables can
/// produce arbitrarily large types.
const STEPS_MAX: usize = 5_000_000;

/// The bindings of type variables.
#[derive(Debug, Default)]
pub struct Mapping {
    n_steps: Cell<usize>,
    /// The type that each variable is bound to, indexed by variable number.
    bound: Vec<Option<Type>>,
    /// The previous bindings, used to undo a failed unification.
    undo_log: Vec<(u32, Option<Type>)>,
}

impl Mapping {
    /// Returns whether [`STEPS_MAX`] was exceeded, in which case all results are unreliable.
    pub fn is_exhausted(&self) -> bool {
        self.n_steps.get() > STEPS_MAX
    }

    fn step_exceeds_limit(&self) -> bool {
        self.n_steps.set(self.n_steps.get() + 1);
        self.is_exhausted()
    }

    pub fn fresh(&mut self) -> Type {
        self.bound.push(None);
        Type::Fresh(self.bound.len() as u32 - 1)
    }

    fn find(&self, ty: &Type) -> Option<Type> {
        match ty {
            Type::Fresh(n) => self.bound.get(*n as usize).cloned().flatten(),
            _ => None,
        }
    }

    fn bind(&mut self, parameter: &Type, to: Type) {
        if let Type::Fresh(n) = parameter
            && let Some(bound) = self.bound.get_mut(*n as usize)
        {
            self.undo_log.push((*n, bound.replace(to)));
        }
    }

    /// Returns whether `from` is assignable to `to`. Type variables are only bound on success.
    pub fn assignable(&mut self, from: &Type, to: &Type) -> bool {
        self.assignable_all(std::slice::from_ref(from), std::slice::from_ref(to))
    }

    pub fn assignable_all(&mut self, from: &[Type], to: &[Type]) -> bool {
        self.undo_log.clear();
        let unified = from.len() == to.len() && from.iter().zip(to).all(|(a, b)| self.unify(a, b));
        if !unified {
            while let Some((n, before)) = self.undo_log.pop() {
                self.bound[n as usize] = before;
            }
        }
        unified
    }

    fn unify(&mut self, a: &Type, b: &Type) -> bool {
        if self.step_exceeds_limit() {
            return false;
        }
        if matches!(b, Type::Fresh(_)) {
            let (valid, bound) = self.try_bind(a, b);
            if valid {
                return true;
            }
            if bound {
                return false;
            }
        }
        if matches!(a, Type::Fresh(_)) {
            return self.try_bind(b, a).0;
        }
        match (a, b) {
            (Type::Dyn | Type::Error, _) | (_, Type::Dyn | Type::Error) => true,
            (Type::Null, other) | (other, Type::Null) => is_nullable(other),
            (Type::Type(_), Type::Type(_)) => true,
            (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => {
                self.unify(a, b)
            }
            (Type::Map(a), Type::Map(b)) => self.unify(&a.0, &b.0) && self.unify(&a.1, &b.1),
            (a, b) => a.is_exactly(b),
        }
    }

    /// Tries to bind `parameter` to `ty`. Returns whether that succeeded, and whether `parameter`
    /// was already bound.
    fn try_bind(&mut self, ty: &Type, parameter: &Type) -> (bool, bool) {
        if ty.is_exactly(parameter) {
            return (true, true);
        }
        if let Some(bound) = self.find(parameter) {
            if ty.is_exactly(&bound) {
                return (true, true);
            }
            if !self.unify(ty, &bound) {
                return (false, true);
            }
            let general = most_general(ty, &bound);
            if self.is_free_of(parameter, &general) {
                self.bind(parameter, general);
            }
            return (true, true);
        }
        if self.is_free_of(parameter, ty) {
            self.bind(parameter, ty.clone());
            return (true, false);
        }
        (false, false)
    }

    /// The occurs check: returns true if `parameter` does not appear in `within`.
    fn is_free_of(&self, parameter: &Type, within: &Type) -> bool {
        if self.step_exceeds_limit() {
            return false;
        }
        if parameter.is_exactly(within) {
            return false;
        }
        if matches!(within, Type::Fresh(_)) {
            return self.find(within).is_none_or(|bound| self.is_free_of(parameter, &bound));
        }
        within.params().into_iter().all(|inner| self.is_free_of(parameter, inner))
    }

    /// Replaces type variables with their bindings. If `to_dyn` is set, unbound variables become
    /// `dyn`.
    pub fn substitute(&self, ty: &Type, to_dyn: bool) -> Type {
        if self.step_exceeds_limit() {
            return Type::Error;
        }
        match ty {
            Type::Fresh(_) => match self.find(ty) {
                Some(bound) => self.substitute(&bound, to_dyn),
                None if to_dyn => Type::Dyn,
                None => ty.clone(),
            },
            Type::List(item) => Type::list(self.substitute(item, to_dyn)),
            Type::Optional(inner) => Type::optional(self.substitute(inner, to_dyn)),
            Type::Map(pair) => {
                Type::map(self.substitute(&pair.0, to_dyn), self.substitute(&pair.1, to_dyn))
            }
            Type::Type(Some(inner)) => Type::Type(Some(self.substitute(inner, to_dyn).into())),
            _ => ty.clone(),
        }
    }

    /// Replaces the type parameters of a signature with fresh type variables.
    pub fn instantiate(&mut self, types: &[Type]) -> Vec<Type> {
        let mut names = Vec::new();
        types.iter().map(|ty| self.with_fresh(ty, &mut names)).collect()
    }

    fn with_fresh(&mut self, ty: &Type, names: &mut Vec<(&'static str, Type)>) -> Type {
        match ty {
            Type::Param(name) => match names.iter().find(|(known, _)| known == name) {
                Some((_, fresh)) => fresh.clone(),
                None => {
                    let fresh = self.fresh();
                    names.push((name, fresh.clone()));
                    fresh
                }
            },
            Type::List(item) => Type::list(self.with_fresh(item, names)),
            Type::Optional(inner) => Type::optional(self.with_fresh(inner, names)),
            Type::Map(pair) => {
                Type::map(self.with_fresh(&pair.0, names), self.with_fresh(&pair.1, names))
            }
            Type::Type(Some(inner)) => Type::Type(Some(self.with_fresh(inner, names).into())),
            _ => ty.clone(),
        }
    }
}

fn is_nullable(ty: &Type) -> bool {
    matches!(
        ty,
        Type::Null
            | Type::Opaque(_)
            | Type::Optional(_)
            | Type::Object(_)
            | Type::Duration
            | Type::Timestamp
    )
}

/// Returns the less specific of two compatible types.
pub fn most_general(a: &Type, b: &Type) -> Type {
    if is_equal_or_less_specific(a, b) { a.clone() } else { b.clone() }
}

fn is_equal_or_less_specific(a: &Type, b: &Type) -> bool {
    match (a, b) {
        (Type::Dyn | Type::Fresh(_), _) => true,
        (_, Type::Dyn | Type::Fresh(_)) => false,
        (Type::Type(_), Type::Type(_)) => true,
        (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => {
            is_equal_or_less_specific(a, b)
        }
        (Type::Map(a), Type::Map(b)) => {
            is_equal_or_less_specific(&a.0, &b.0) && is_equal_or_less_specific(&a.1, &b.1)
        }
        (a, b) => a.is_exactly(b),
    }
}
