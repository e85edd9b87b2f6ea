//! Overload resolution for function calls.

use std::sync::Arc;

use super::Checker;
use super::checked::{Callee, Ref};
use crate::function::Overload;
use crate::syntax::ast::{ExprKind, Id, Literal};
use crate::types::Type;

impl Checker<'_> {
    pub(super) fn check_call(
        &mut self,
        id: Id,
        function: &Arc<str>,
        target: Option<Id>,
        args: &[Id],
    ) {
        if &**function == "_?._" {
            return self.check_optional_select(id, args);
        }
        for arg in args {
            self.check_node(*arg);
        }
        let Some(target) = target else {
            let name = function.strip_prefix('.').unwrap_or(function);
            return match self.library.overloads(name) {
                Some(overloads) => self.resolve(id, &name.into(), overloads, None, args, false),
                None => self.report_undeclared(id, function),
            };
        };
        // The target may be the namespace of a function, as in `sets.contains`.
        if let Some((_, prefix)) = self.qualified_name(target) {
            let name = format!("{prefix}.{function}");
            let name = name.strip_prefix('.').unwrap_or(&name);
            if let Some(overloads) = self.library.overloads(name) {
                return self.resolve(id, &name.into(), overloads, None, args, true);
            }
        }
        self.check_node(target);
        match self.library.overloads(function) {
            Some(overloads) => self.resolve(id, function, overloads, Some(target), args, false),
            None => self.report_undeclared(id, function),
        }
    }

    fn check_optional_select(&mut self, id: Id, args: &[Id]) {
        let [operand, field] = args else { return self.set_type(id, Type::Error) };
        let ast = self.ast;
        let ExprKind::Literal(Literal::String(name)) = ast.kind(*field) else {
            return self.set_type(id, Type::Error);
        };
        let ty = self.check_field(id, *operand, name, true);
        let ty = self.mapping.substitute(&ty, false);
        self.set_type(*field, Type::String);
        self.set_type(id, ty);
        if let Some([overload]) = self.library.overloads("_?._") {
            let (function, overloads) = ("_?._".into(), vec![overload]);
            self.set_ref(
                id,
                Ref::Call(Box::new(Callee { function, overloads, namespaced: false })),
            );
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
        let mut matching = Vec::new();
        let mut result: Option<Type> = None;
        if matches!(&**function, "_&&_" | "_||_") {
            for (arg, ty) in all.iter().zip(&types) {
                if !self.mapping.assignable(ty, &Type::Bool) {
                    self.report_mismatch(*arg, &Type::Bool, ty);
                    result = Some(Type::Error);
                }
            }
            let first_error = result.is_some();
            self.set_type(id, if first_error { Type::Error } else { Type::Bool });
            matching.extend(overloads);
        } else {
            for overload in overloads.iter().filter(|o| o.member == target.is_some()) {
                if overload.params.len() != types.len() {
                    continue;
                }
                let mut signature = overload.params.to_vec();
                signature.push(overload.result.clone());
                let mut signature = self.mapping.instantiate(&signature);
                let Some(return_type) = signature.pop() else { continue };
                if !self.mapping.assignable_all(&types, &signature) {
                    continue;
                }
                matching.push(overload);
                let return_type = self.mapping.substitute(&return_type, false);
                result = Some(match result {
                    None => return_type,
                    Some(Type::Dyn) => Type::Dyn,
                    Some(before) if return_type.is_exactly(&before) => before,
                    Some(_) => Type::Dyn,
                });
            }
            let Some(result) = result else {
                self.report_no_overload(id, function, target.is_some(), &types);
                return self.set_type(id, Type::Error);
            };
            self.set_type(id, result);
        }
        let callee = Callee { function: function.clone(), overloads: matching, namespaced };
        self.set_ref(id, Ref::Call(Box::new(callee)));
    }

    fn report_no_overload(&mut self, id: Id, function: &str, member: bool, types: &[Type]) {
        let type_names: Vec<String> =
            types.iter().map(|ty| self.mapping.substitute(ty, true).to_string()).collect();
        let signature = match type_names.split_first() {
            Some((target, args)) if member => format!("{target}.({})", args.join(", ")),
            _ => format!("({})", type_names.join(", ")),
        };
        let reason = "found no matching overload for";
        self.error(id, format!("{reason} '{function}' applied to '{signature}'"));
    }
}
