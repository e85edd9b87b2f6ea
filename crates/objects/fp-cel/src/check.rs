//! The type checker (`cel-go/checker`). It assigns a type to every node and resolves every name.
//!
//! Protocol buffer messages are not supported.

mod calls;
mod checked;
mod formats;
mod literals;
mod unify;

use std::sync::Arc;

use fp_go::regexp::Patterns;

pub use self::checked::{Callee, CheckedAst, Ref, Variable};
use self::unify::Mapping;
use crate::issue::Issues;
use crate::library::Library;
use crate::syntax::ast::{Ast, Comprehension, ExprKind, Id, Literal};
use crate::types::Type;

/// The maximum number of nodes in a type. Without a limit, a few nested literals could produce a
/// type that exhausts memory.
const TYPE_NODES_MAX: usize = 1_000;

/// Type-checks an AST against a function library and the caller's variables.
pub fn check(
    ast: Ast,
    library: &'static Library,
    variables: &[Variable],
    patterns: &Patterns,
) -> Result<CheckedAst, Issues> {
    let n = ast.len();
    let root = ast.root;
    let mut checker = Checker {
        ast: &ast,
        library,
        variables,
        types: vec![Type::Error; n],
        refs: vec![Ref::None; n],
        mapping: Mapping::default(),
        scopes: Vec::new(),
        n_registers: 0,
        issues: Issues::default(),
    };
    checker.check_node(root);
    let Checker { mut types, refs, mapping, n_registers: n_slots, mut issues, .. } = checker;
    for ty in &mut types {
        *ty = mapping.substitute(ty, true);
    }
    if mapping.is_exhausted() {
        issues.push(None, "types are too large");
    }
    let checked = CheckedAst { ast, types, refs, n_registers: n_slots };
    if issues.is_empty() {
        literals::validate(&checked, patterns, &mut issues);
    }
    if issues.is_empty() { Ok(checked) } else { Err(issues) }
}

/// A comprehension variable.
struct Local {
    name: Arc<str>,
    ty: Type,
}

struct Checker<'c> {
    ast: &'c Ast,
    library: &'static Library,
    variables: &'c [Variable],
    types: Vec<Type>,
    refs: Vec<Ref>,
    mapping: Mapping,
    /// The comprehension variables in scope, innermost last. The index is the variable's register.
    scopes: Vec<Local>,
    n_registers: usize,
    issues: Issues,
}

impl Checker<'_> {
    fn ty(&self, id: Id) -> Type {
        self.types[id.0 as usize].clone()
    }

    fn set_type(&mut self, id: Id, ty: Type) {
        let mut left = TYPE_NODES_MAX;
        let ty = if ty.fits(&mut left) {
            ty
        } else {
            self.error(id, "type is too large");
            Type::Error
        };
        self.types[id.0 as usize] = ty;
    }

    fn set_ref(&mut self, id: Id, to: Ref) {
        self.refs[id.0 as usize] = to;
    }

    fn error(&mut self, id: Id, message: impl Into<String>) {
        self.issues.push(Some(self.ast.node(id).offset), message);
    }

    fn report_undeclared(&mut self, id: Id, name: &str) {
        self.error(id, format!("undeclared reference to '{name}' (in container '')"));
        self.set_type(id, Type::Error);
    }

    fn report_mismatch(&mut self, id: Id, expected: &Type, found: &Type) {
        self.error(id, format!("expected type '{expected}' but found '{found}'"));
    }

    fn check_node(&mut self, id: Id) {
        let ast = self.ast;
        match ast.kind(id) {
            ExprKind::Literal(literal) => self.set_type(id, literal_type(literal)),
            ExprKind::Ident(name) => self.check_ident(id, name),
            ExprKind::Select { operand, field, test_only } => {
                self.check_select(id, *operand, field, *test_only);
            }
            ExprKind::Call { function, target, args } => {
                self.check_call(id, function, *target, args)
            }
            ExprKind::List { items } => {
                let mut all = None;
                for item in items {
                    self.check_node(item.value);
                    let ty = self.element_type(item.value, item.optional);
                    all = Some(self.join(all, ty));
                }
                let item = all.unwrap_or_else(|| self.mapping.fresh());
                self.set_type(id, Type::list(item));
            }
            ExprKind::Map { entries } => {
                let (mut keys, mut values) = (None, None);
                for entry in entries {
                    self.check_node(entry.key);
                    let key = self.ty(entry.key);
                    keys = Some(self.join(keys, key));
                    self.check_node(entry.value);
                    let value = self.element_type(entry.value, entry.optional);
                    values = Some(self.join(values, value));
                }
                let key = keys.unwrap_or_else(|| self.mapping.fresh());
                let value = values.unwrap_or_else(|| self.mapping.fresh());
                self.set_type(id, Type::map(key, value));
            }
            ExprKind::Struct { name, .. } => self.report_undeclared(id, name),
            ExprKind::Comprehension(comprehension) => self.check_comprehension(id, comprehension),
        }
    }

    /// Returns the type of a list or map element, unwrapped if the element is marked as optional.
    fn element_type(&mut self, id: Id, optional: bool) -> Type {
        let ty = self.ty(id);
        match &ty {
            Type::Optional(inner) if optional => (**inner).clone(),
            Type::Dyn => ty,
            _ if optional => {
                self.report_mismatch(id, &Type::optional(ty.clone()), &ty);
                ty
            }
            _ => ty,
        }
    }

    fn join(&mut self, previous: Option<Type>, current: Type) -> Type {
        let Some(previous) = previous else { return current };
        if self.mapping.assignable(&previous, &current) {
            return unify::most_general(&previous, &current);
        }
        // Mixed element types are rejected later, once all types are known, except in the arguments
        // of `format`.
        Type::Dyn
    }

    fn lookup_local(&self, name: &str) -> Option<usize> {
        self.scopes.iter().rposition(|local| *local.name == *name)
    }

    /// Looks up a caller-provided variable or a type by its qualified name.
    fn lookup_global(&self, name: &str) -> Option<(Type, Ref)> {
        let name = name.strip_prefix('.').unwrap_or(name);
        if let Some(at) = self.variables.iter().position(|v| v.name == name) {
            return Some((self.variables[at].ty.clone(), Ref::Global(at)));
        }
        let ty = named_type(name)?;
        Some((Type::Type(Some(Arc::new(ty.clone()))), Ref::Type(ty)))
    }

    fn check_ident(&mut self, id: Id, name: &str) {
        let found = match self.lookup_local(name) {
            Some(register) => Some((self.scopes[register].ty.clone(), Ref::Local(register))),
            None => self.lookup_global(name),
        };
        let Some((ty, reference)) = found else { return self.report_undeclared(id, name) };
        self.set_type(id, ty);
        self.set_ref(id, reference);
    }

    fn check_select(&mut self, id: Id, operand: Id, field: &str, test_only: bool) {
        if !test_only
            && let Some((first, full)) = self.qualified_name(id)
            && (first.starts_with('.') || self.lookup_local(&first).is_none())
            && let Some((ty, reference)) = self.lookup_global(&full)
        {
            self.set_type(id, ty);
            self.set_ref(id, reference);
            return;
        }
        let ty = self.check_field(id, operand, field, false);
        let ty = if test_only { Type::Bool } else { ty };
        let ty = self.mapping.substitute(&ty, false);
        self.set_type(id, ty);
    }

    /// Returns the first identifier and the full dotted name of a chain of selections.
    fn qualified_name(&self, id: Id) -> Option<(Arc<str>, String)> {
        let mut names = Vec::new();
        let mut current = id;
        let first = loop {
            match self.ast.kind(current) {
                ExprKind::Select { operand, field, test_only: false } => {
                    names.push(field.clone());
                    current = *operand;
                }
                ExprKind::Ident(name) => break name.clone(),
                _ => return None,
            }
        };
        let mut full = first.to_string();
        for name in names.iter().rev() {
            full.push('.');
            full.push_str(name);
        }
        Some((first, full))
    }

    /// Checks `operand` and returns the type of its field.
    fn check_field(&mut self, id: Id, operand: Id, field: &str, optional: bool) -> Type {
        self.check_node(operand);
        let operand = self.mapping.substitute(&self.ty(operand), false);
        let (target, was_optional) = match &operand {
            Type::Optional(inner) => ((**inner).clone(), true),
            _ => (operand, false),
        };
        let found = match &target {
            Type::Map(pair) => pair.1.clone(),
            Type::Object(object) => match object.resolve_selection(field) {
                Some(field) => field.decl.ty(),
                None => {
                    self.error(id, format!("undefined field '{field}'"));
                    Type::Error
                }
            },
            Type::Fresh(_) => {
                self.mapping.assignable(&Type::Dyn, &target);
                Type::Dyn
            }
            Type::Dyn | Type::Error => Type::Dyn,
            Type::Opaque(name) if name.starts_with("kubernetes.") => {
                self.error(id, format!("unexpected failed resolution of '{name}'"));
                Type::Error
            }
            _ => {
                self.error(id, format!("type '{target}' does not support field selection"));
                Type::Dyn
            }
        };
        if was_optional || optional { Type::optional(found) } else { found }
    }

    fn push_local(&mut self, name: &Arc<str>, ty: Type) {
        self.scopes.push(Local { name: name.clone(), ty });
        self.n_registers = self.n_registers.max(self.scopes.len());
    }

    fn check_comprehension(&mut self, id: Id, c: &Comprehension) {
        self.check_node(c.range);
        self.check_node(c.init);
        let range = self.mapping.substitute(&self.ty(c.range), false);
        let accumulator = self.ty(c.init);
        let depth = self.scopes.len();
        self.push_local(&c.accumulator, accumulator.clone());
        let (var, var2) = match &range {
            Type::List(item) if c.var2.is_some() => (Type::Int, (**item).clone()),
            Type::List(item) => ((**item).clone(), Type::Error),
            Type::Map(pair) => (pair.0.clone(), pair.1.clone()),
            Type::Dyn | Type::Error | Type::Fresh(_) => {
                self.mapping.assignable(&Type::Dyn, &range);
                (Type::Dyn, Type::Dyn)
            }
            _ => {
                let reason = "cannot be range of a comprehension (must be list, map, or dynamic)";
                self.error(c.range, format!("expression of type '{range}' {reason}"));
                (Type::Error, Type::Error)
            }
        };
        self.push_local(&c.var, var);
        if let Some(name) = &c.var2 {
            self.push_local(name, var2);
        }
        self.check_node(c.condition);
        self.expect(c.condition, &Type::Bool);
        self.check_node(c.step);
        self.expect(c.step, &accumulator);
        self.scopes.truncate(depth + 1);
        self.check_node(c.result);
        self.scopes.truncate(depth);
        let ty = self.mapping.substitute(&self.ty(c.result), false);
        self.set_ref(id, Ref::Local(depth));
        self.set_type(id, ty);
    }

    fn expect(&mut self, id: Id, expected: &Type) {
        let found = self.ty(id);
        if !self.mapping.assignable(expected, &found) {
            self.report_mismatch(id, expected, &found);
        }
    }
}

fn literal_type(literal: &Literal) -> Type {
    match literal {
        Literal::Null => Type::Null,
        Literal::Bool(_) => Type::Bool,
        Literal::Int(_) => Type::Int,
        Literal::Uint(_) => Type::Uint,
        Literal::Double(_) => Type::Double,
        Literal::String(_) => Type::String,
        Literal::Bytes(_) => Type::Bytes,
    }
}

/// Looks up a type by the name that expressions use for it.
fn named_type(name: &str) -> Option<Type> {
    Some(match name {
        "bool" => Type::Bool,
        "bytes" => Type::Bytes,
        "double" => Type::Double,
        "google.protobuf.Duration" => Type::Duration,
        "int" => Type::Int,
        "list" => Type::list(Type::Dyn),
        "net.CIDR" => Type::Opaque("net.CIDR"),
        "net.IP" => Type::Opaque("net.IP"),
        "map" => Type::map(Type::Dyn, Type::Dyn),
        "null_type" => Type::Null,
        "string" => Type::String,
        "google.protobuf.Timestamp" => Type::Timestamp,
        "type" => Type::Type(None),
        "uint" => Type::Uint,
        "optional_type" => Type::optional(Type::Dyn),
        _ => return None,
    })
}
