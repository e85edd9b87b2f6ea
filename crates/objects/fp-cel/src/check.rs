//! The type checker (`cel-go/checker`): every node gets a type, every name what it refers to.
//!
//! Deliberately absent: messages of protocol buffers; no type of one can be made.

mod calls;
mod checked;
mod formats;
mod literals;
mod unify;

use std::sync::Arc;

use fp_go::regexp::Patterns;

pub use self::checked::{Callee, Checked, Ref, Variable};
use self::unify::Mapping;
use crate::issue::Issues;
use crate::library::Library;
use crate::syntax::ast::{Ast, Comprehension, Id, Kind, Literal};
use crate::types::Type;

/// Nodes of one type; what is larger is refused. Types of a few nested literals can be larger than
/// any memory.
const TYPE_NODES_MAX: usize = 1_000;

/// Checks a tree with the functions of a library and variables of the caller.
pub fn check(
    ast: Ast,
    library: &'static Library,
    variables: &[Variable],
    patterns: &Patterns,
) -> Result<Checked, Issues> {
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
        n_slots: 0,
        issues: Issues::default(),
    };
    checker.node(root);
    let Checker { mut types, refs, mapping, n_slots, mut issues, .. } = checker;
    for ty in &mut types {
        *ty = mapping.substitute(ty, true);
    }
    if mapping.is_exhausted() {
        issues.push(None, "types are too large");
    }
    let checked = Checked { ast, types, refs, n_slots };
    if issues.is_empty() {
        literals::validate(&checked, patterns, &mut issues);
    }
    if issues.is_empty() { Ok(checked) } else { Err(issues) }
}

/// A variable of a comprehension.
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
    /// Slots in use, innermost last.
    scopes: Vec<Local>,
    n_slots: usize,
    issues: Issues,
}

impl Checker<'_> {
    fn ty(&self, id: Id) -> Type {
        self.types[id.0 as usize].clone()
    }

    fn set(&mut self, id: Id, ty: Type) {
        let mut left = TYPE_NODES_MAX;
        let ty = if ty.fits(&mut left) {
            ty
        } else {
            self.error(id, "type is too large");
            Type::Error
        };
        self.types[id.0 as usize] = ty;
    }

    fn refer(&mut self, id: Id, to: Ref) {
        self.refs[id.0 as usize] = to;
    }

    fn error(&mut self, id: Id, message: impl Into<String>) {
        self.issues.push(Some(self.ast.node(id).at), message);
    }

    fn undeclared(&mut self, id: Id, name: &str) {
        self.error(id, format!("undeclared reference to '{name}' (in container '')"));
        self.set(id, Type::Error);
    }

    fn mismatch(&mut self, id: Id, expected: &Type, found: &Type) {
        self.error(id, format!("expected type '{expected}' but found '{found}'"));
    }

    fn node(&mut self, id: Id) {
        let ast = self.ast;
        match ast.kind(id) {
            Kind::Literal(literal) => self.set(id, literal_type(literal)),
            Kind::Ident(name) => self.ident(id, name),
            Kind::Select { operand, field, test_only } => {
                self.select(id, *operand, field, *test_only);
            }
            Kind::Call { function, target, args } => self.call(id, function, *target, args),
            Kind::List { items } => {
                let mut all = None;
                for item in items {
                    self.node(item.value);
                    let ty = self.element(item.value, item.optional);
                    all = Some(self.join(all, ty));
                }
                let item = all.unwrap_or_else(|| self.mapping.fresh());
                self.set(id, Type::list(item));
            }
            Kind::Map { entries } => {
                let (mut keys, mut values) = (None, None);
                for entry in entries {
                    self.node(entry.key);
                    let key = self.ty(entry.key);
                    keys = Some(self.join(keys, key));
                    self.node(entry.value);
                    let value = self.element(entry.value, entry.optional);
                    values = Some(self.join(values, value));
                }
                let key = keys.unwrap_or_else(|| self.mapping.fresh());
                let value = values.unwrap_or_else(|| self.mapping.fresh());
                self.set(id, Type::map(key, value));
            }
            Kind::Struct { name, .. } => self.undeclared(id, name),
            Kind::Comprehension(comprehension) => self.comprehension(id, comprehension),
        }
    }

    /// What an element of a list or map adds to it: of an optional one, what is in it.
    fn element(&mut self, id: Id, optional: bool) -> Type {
        let ty = self.ty(id);
        match &ty {
            Type::Optional(inner) if optional => (**inner).clone(),
            Type::Dyn => ty,
            _ if optional => {
                self.mismatch(id, &Type::optional(ty.clone()), &ty);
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
        // Members that differ are refused once all types are known, but for those of `format`.
        Type::Dyn
    }

    fn local(&self, name: &str) -> Option<usize> {
        self.scopes.iter().rposition(|local| *local.name == *name)
    }

    /// A variable of the caller or a type, by its full name.
    fn global(&self, name: &str) -> Option<(Type, Ref)> {
        let name = name.strip_prefix('.').unwrap_or(name);
        if let Some(at) = self.variables.iter().position(|v| v.name == name) {
            return Some((self.variables[at].ty.clone(), Ref::Global(at)));
        }
        let ty = named_type(name)?;
        Some((Type::Type(Some(Arc::new(ty.clone()))), Ref::Type(ty)))
    }

    fn ident(&mut self, id: Id, name: &str) {
        let found = match self.local(name) {
            Some(slot) => Some((self.scopes[slot].ty.clone(), Ref::Local(slot))),
            None => self.global(name),
        };
        let Some((ty, reference)) = found else { return self.undeclared(id, name) };
        self.set(id, ty);
        self.refer(id, reference);
    }

    fn select(&mut self, id: Id, operand: Id, field: &str, test_only: bool) {
        if !test_only
            && let Some((first, full)) = self.qualified(id)
            && (first.starts_with('.') || self.local(&first).is_none())
            && let Some((ty, reference)) = self.global(&full)
        {
            self.set(id, ty);
            self.refer(id, reference);
            return;
        }
        let ty = self.field(id, operand, field, false);
        let ty = if test_only { Type::Bool } else { ty };
        let ty = self.mapping.substitute(&ty, false);
        self.set(id, ty);
    }

    /// The first name and all names of a chain of selections, joined by dots.
    fn qualified(&self, id: Id) -> Option<(Arc<str>, String)> {
        let mut names = Vec::new();
        let mut at = id;
        let first = loop {
            match self.ast.kind(at) {
                Kind::Select { operand, field, test_only: false } => {
                    names.push(field.clone());
                    at = *operand;
                }
                Kind::Ident(name) => break name.clone(),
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

    /// The type of a field of the operand, which is checked here.
    fn field(&mut self, id: Id, operand: Id, field: &str, optional: bool) -> Type {
        self.node(operand);
        let operand = self.mapping.substitute(&self.ty(operand), false);
        let (target, was_optional) = match &operand {
            Type::Optional(inner) => ((**inner).clone(), true),
            _ => (operand, false),
        };
        let found = match &target {
            Type::Map(pair) => pair.1.clone(),
            Type::Object(object) => match object.selected(field) {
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

    fn enter(&mut self, name: &Arc<str>, ty: Type) {
        self.scopes.push(Local { name: name.clone(), ty });
        self.n_slots = self.n_slots.max(self.scopes.len());
    }

    fn comprehension(&mut self, id: Id, c: &Comprehension) {
        self.node(c.range);
        self.node(c.init);
        let range = self.mapping.substitute(&self.ty(c.range), false);
        let accumulator = self.ty(c.init);
        let depth = self.scopes.len();
        self.enter(&c.accumulator, accumulator.clone());
        let (var, var2) = match &range {
            Type::List(item) if c.var2.is_some() => (Type::Int, (**item).clone()),
            Type::List(item) => ((**item).clone(), Type::Error),
            Type::Map(pair) => (pair.0.clone(), pair.1.clone()),
            Type::Dyn | Type::Error | Type::Fresh(_) => {
                self.mapping.assignable(&Type::Dyn, &range);
                (Type::Dyn, Type::Dyn)
            }
            _ => {
                let why = "cannot be range of a comprehension (must be list, map, or dynamic)";
                self.error(c.range, format!("expression of type '{range}' {why}"));
                (Type::Error, Type::Error)
            }
        };
        self.enter(&c.var, var);
        if let Some(name) = &c.var2 {
            self.enter(name, var2);
        }
        self.node(c.condition);
        self.expect(c.condition, &Type::Bool);
        self.node(c.step);
        self.expect(c.step, &accumulator);
        self.scopes.truncate(depth + 1);
        self.node(c.result);
        self.scopes.truncate(depth);
        let ty = self.mapping.substitute(&self.ty(c.result), false);
        self.refer(id, Ref::Local(depth));
        self.set(id, ty);
    }

    fn expect(&mut self, id: Id, expected: &Type) {
        let found = self.ty(id);
        if !self.mapping.assignable(expected, &found) {
            self.mismatch(id, expected, &found);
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

/// The types that have a name in expressions.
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
