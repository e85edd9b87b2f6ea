//! Calls: which overloads fit the arguments.

use std::sync::Arc;

use super::Checker;
use super::checked::{Callee, Ref};
use crate::function::Overload;
use crate::syntax::ast::{Id, Kind, Literal};
use crate::types::Type;

impl Checker<'_> {
    pub(super) fn call(&mut self, id: Id, function: &Arc<str>, target: Option<Id>, args: &[Id]) {
        if &**function == "_?._" {
            return self.optional_select(id, args);
        }
        for arg in args {
            self.node(*arg);
        }
        let Some(target) = target else {
            let name = function.strip_prefix('.').unwrap_or(function);
            return match self.library.overloads(name) {
                Some(overloads) => self.resolve(id, &name.into(), overloads, None, args, false),
                None => self.undeclared(id, function),
            };
        };
        // The target may be the first part of a function's name.
        if let Some((_, prefix)) = self.qualified(target) {
            let name = format!("{prefix}.{function}");
            let name = name.strip_prefix('.').unwrap_or(&name);
            if let Some(overloads) = self.library.overloads(name) {
                return self.resolve(id, &name.into(), overloads, None, args, true);
            }
        }
        self.node(target);
        match self.library.overloads(function) {
            Some(overloads) => self.resolve(id, function, overloads, Some(target), args, false),
            None => self.undeclared(id, function),
        }
    }

    fn optional_select(&mut self, id: Id, args: &[Id]) {
        let [operand, field] = args else { return self.set(id, Type::Error) };
        let ast = self.ast;
        let Kind::Literal(Literal::String(name)) = ast.kind(*field) else {
            return self.set(id, Type::Error);
        };
        let ty = self.field(id, *operand, name, true);
        let ty = self.mapping.substitute(&ty, false);
        self.set(*field, Type::String);
        self.set(id, ty);
        if let Some([overload]) = self.library.overloads("_?._") {
            let (function, overloads) = ("_?._".into(), vec![overload]);
            self.refer(id, Ref::Call(Box::new(Callee { function, overloads, namespaced: false })));
        }
    }

    fn resolve(
        &mut self,
        id: Id,
        function: &Arc<str>,
        overloads: &'static [Overload],
        target: Option<Id>,
        args: &[Id],
        namespaced: bool,
    ) {
        let all: Vec<Id> = target.into_iter().chain(args.iter().copied()).collect();
        let types: Vec<Type> = all.iter().map(|arg| self.ty(*arg)).collect();
        let mut fitting = Vec::new();
        let mut result: Option<Type> = None;
        if matches!(&**function, "_&&_" | "_||_") {
            for (arg, ty) in all.iter().zip(&types) {
                if !self.mapping.assignable(ty, &Type::Bool) {
                    self.mismatch(*arg, &Type::Bool, ty);
                    result = Some(Type::Error);
                }
            }
            let failed = result.is_some();
            self.set(id, if failed { Type::Error } else { Type::Bool });
            fitting.extend(overloads);
        } else {
            for overload in overloads.iter().filter(|o| o.member == target.is_some()) {
                if overload.params.len() != types.len() {
                    continue;
                }
                let mut signature = overload.params.to_vec();
                signature.push(overload.result.clone());
                let mut signature = self.mapping.instantiate(&signature);
                let Some(to) = signature.pop() else { continue };
                if !self.mapping.assignable_all(&types, &signature) {
                    continue;
                }
                fitting.push(overload);
                let to = self.mapping.substitute(&to, false);
                result = Some(match result {
                    None => to,
                    Some(Type::Dyn) => Type::Dyn,
                    Some(before) if to.is_exactly(&before) => before,
                    Some(_) => Type::Dyn,
                });
            }
            let Some(result) = result else {
                self.no_overload(id, function, target.is_some(), &types);
                return self.set(id, Type::Error);
            };
            self.set(id, result);
        }
        let callee = Callee { function: function.clone(), overloads: fitting, namespaced };
        self.refer(id, Ref::Call(Box::new(callee)));
    }

    fn no_overload(&mut self, id: Id, function: &str, member: bool, types: &[Type]) {
        let shown: Vec<String> =
            types.iter().map(|ty| self.mapping.substitute(ty, true).to_string()).collect();
        let signature = match shown.split_first() {
            Some((target, args)) if member => format!("{target}.({})", args.join(", ")),
            _ => format!("({})", shown.join(", ")),
        };
        let why = "found no matching overload for";
        self.error(id, format!("{why} '{function}' applied to '{signature}'"));
    }
}
