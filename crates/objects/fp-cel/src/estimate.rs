//! Estimates the cost of an expression without evaluating it (`checker/cost.go`). Sizes come from
//! the schema, as in `apiextensions/apiserver/schema/cel/compilation.go`.

use std::sync::Arc;

use crate::check::{Callee, CheckedAst, Ref};
use crate::cost::{
    CallEstimate, LIST_CREATE, MAP_CREATE, Node, Range, SELECT_AND_IDENT, STRUCT_CREATE, SchemaPos,
};
use crate::decl::Decl;
use crate::function::Overload;
use crate::syntax::ast::{Comprehension, ExprKind, Id, Literal};
use crate::types::Type;

/// Returns the range of possible costs. `root` is the declaration of `self`. Like Kubernetes, we
/// resolve the paths of all variables against it.
pub fn estimate(checked: &CheckedAst, root: Option<&Decl>) -> Range {
    let n = checked.types.len();
    let mut estimator = Estimator {
        checked,
        root: root.map_or(SchemaPos::Unknown, SchemaPos::Decl),
        paths: vec![None; n],
        sizes: vec![None; n],
        entries: vec![None; n],
        locals: Vec::new(),
    };
    estimator.cost(checked.ast.root)
}

/// The sizes of a container's keys and values.
#[derive(Clone, Copy)]
struct EntrySize {
    is_list: bool,
    key: Range,
    value: Range,
}

struct Local<'d> {
    name: Arc<str>,
    pos: Option<SchemaPos<'d>>,
    size: Option<Range>,
    entry: Option<EntrySize>,
}

struct Estimator<'d> {
    checked: &'d CheckedAst,
    root: SchemaPos<'d>,
    paths: Vec<Option<SchemaPos<'d>>>,
    sizes: Vec<Option<Range>>,
    entries: Vec<Option<EntrySize>>,
    locals: Vec<Local<'d>>,
}

impl<'d> Estimator<'d> {
    fn kind(&self, id: Id) -> &'d ExprKind {
        self.checked.ast.kind(id)
    }

    fn local(&self, id: Id) -> Option<&Local<'d>> {
        let ExprKind::Ident(name) = self.kind(id) else { return None };
        self.locals.iter().rev().find(|local| local.name == *name)
    }

    fn path(&self, id: Id) -> Option<SchemaPos<'d>> {
        match self.local(id) {
            Some(local) => local.pos,
            None => self.paths[id.0 as usize],
        }
    }

    /// Returns the schema position one step below a node. If the node has no position, this returns
    /// the root. That matches Kubernetes, which drops the first element of a path even if it is the
    /// only one.
    fn child_pos(
        &self,
        id: Id,
        step: impl FnOnce(SchemaPos<'d>) -> SchemaPos<'d>,
    ) -> Option<SchemaPos<'d>> {
        Some(self.path(id).map_or(self.root, step))
    }

    fn cost(&mut self, id: Id) -> Range {
        match self.kind(id) {
            ExprKind::Literal(_) => Range::ZERO,
            ExprKind::Ident(_) => {
                let pos = match self.local(id) {
                    Some(local) => local.pos,
                    None => Some(self.root),
                };
                self.paths[id.0 as usize] = pos;
                Range::fixed(SELECT_AND_IDENT)
            }
            ExprKind::Select { operand, field, test_only } => {
                if !matches!(self.checked.reference(id), Ref::None) {
                    // A qualified name, not a field selection.
                    self.paths[id.0 as usize] = Some(self.root);
                    return Range::fixed(SELECT_AND_IDENT);
                }
                let mut sum = self.cost(*operand);
                if *test_only {
                    return sum;
                }
                if matches!(self.checked.ty(*operand), Type::Map(_) | Type::Object(_)) {
                    sum = sum.plus(Range::fixed(SELECT_AND_IDENT));
                }
                self.paths[id.0 as usize] = self.child_pos(*operand, |pos| pos.field(field));
                sum
            }
            ExprKind::Call { target, args, .. } => self.call_cost(id, *target, args),
            ExprKind::List { items } => {
                let start = if items.is_empty() { 0 } else { u64::MAX };
                let (mut sum, mut value) = (Range::ZERO, Range::new(start, 0));
                for item in items {
                    sum = sum.plus(self.cost(item.value));
                    value = value.union(self.size_or_unknown(item.value));
                }
                let entry = EntrySize { is_list: true, key: Range::ONE, value };
                self.entries[id.0 as usize] = Some(entry);
                sum.plus(Range::fixed(LIST_CREATE))
            }
            ExprKind::Map { entries } => {
                let start = if entries.is_empty() { 0 } else { u64::MAX };
                let (mut key, mut value) = (Range::new(start, 0), Range::new(start, 0));
                let mut sum = Range::ZERO;
                for entry in entries {
                    sum = sum.plus(self.cost(entry.key)).plus(self.cost(entry.value));
                    key = key.union(self.size_or_unknown(entry.key));
                    value = value.union(self.size_or_unknown(entry.value));
                }
                self.entries[id.0 as usize] = Some(EntrySize { is_list: false, key, value });
                sum.plus(Range::fixed(MAP_CREATE))
            }
            ExprKind::Struct { fields, .. } => {
                let all = fields.iter().map(|(_, value)| self.cost(*value));
                all.fold(Range::fixed(STRUCT_CREATE), Range::plus)
            }
            ExprKind::Comprehension(c) => self.comprehension_cost(id, c),
        }
    }

    fn push(&mut self, name: &Arc<str>, pos: Option<SchemaPos<'d>>, size: Option<Range>) {
        self.locals.push(Local { name: name.clone(), pos, size, entry: None });
    }

    fn push_value(&mut self, name: &Arc<str>, value_id: Id) {
        let (pos, entry, size) =
            (self.path(value_id), self.entry_size(value_id), self.size(value_id));
        self.locals.push(Local { name: name.clone(), pos, size, entry });
    }

    fn comprehension_cost(&mut self, id: Id, c: &Comprehension) -> Range {
        let is_empty = matches!(self.kind(c.range), ExprKind::List { items } if items.is_empty());
        let never_iterates =
            matches!(self.kind(c.condition), ExprKind::Literal(Literal::Bool(false)));
        let mut sum = self.cost(c.range).plus(self.cost(c.init));
        self.push_value(&c.accumulator, c.init);
        if is_empty && never_iterates {
            // This comprehension only binds a variable.
            sum = sum.plus(self.cost(c.result));
            self.locals.pop();
            if let Some(size) = self.size(c.result) {
                self.sizes[id.0 as usize] = Some(size);
            }
            self.entries[id.0 as usize] = self.entry_size(c.result);
            return sum;
        }
        let depth = self.locals.len();
        let entry = self.entry_size(c.range);
        let is_list = match entry {
            Some(entry) => entry.is_list,
            None => matches!(self.checked.ty(c.range), Type::List(_)),
        };
        let (key, value) = (entry.map(|e| e.key), entry.map(|e| e.value));
        let keys = |pos: SchemaPos<'d>| if is_list { SchemaPos::Unknown } else { pos.keys() };
        match &c.var2 {
            Some(var2) => {
                self.push(&c.var, self.child_pos(c.range, keys), key);
                self.push(var2, self.child_pos(c.range, SchemaPos::items), value);
            }
            None if is_list => self.push(&c.var, self.child_pos(c.range, SchemaPos::items), value),
            None => self.push(&c.var, self.child_pos(c.range, keys), key),
        }
        let iteration_cost = self.cost(c.condition).plus(self.cost(c.step));
        self.locals.truncate(depth);
        sum = sum.plus(self.cost(c.result));
        self.locals.pop();
        let n = self.size_or_unknown(c.range);
        sum = sum.plus(n.times(iteration_cost));
        match self.kind(c.init) {
            ExprKind::Literal(_) => {
                if let Some(size) = self.size(c.init) {
                    self.sizes[id.0 as usize] = Some(size);
                }
            }
            ExprKind::List { .. } | ExprKind::Map { .. } => {
                self.sizes[id.0 as usize] = Some(n);
                if let Some(entry) = self.entry_size(c.step) {
                    self.entries[id.0 as usize] = Some(entry);
                }
            }
            _ => {}
        }
        sum
    }

    fn call_cost(&mut self, id: Id, target: Option<Id>, args: &[Id]) -> Range {
        let Ref::Call(callee) = self.checked.reference(id) else { return Range::ZERO };
        if &*callee.function == "dyn" {
            let Some(arg) = args.first() else { return Range::ONE };
            let cost = self.cost(*arg);
            if let Some(size) = self.size(*arg) {
                self.sizes[id.0 as usize] = Some(size);
            }
            if let Some(entry) = self.entry_size(*arg) {
                self.entries[id.0 as usize] = Some(entry);
            }
            return cost.plus(Range::ONE);
        }
        let costs: Vec<Range> = args.iter().map(|arg| self.cost(*arg)).collect();
        let mut nodes: Vec<Node<'_>> = args.iter().map(|arg| self.node(*arg)).collect();
        let mut sum = Range::ZERO;
        if let Some(target) = target.filter(|_| !callee.namespaced) {
            sum = self.cost(target);
            nodes.insert(0, self.node(target));
        }
        let (all, mut result_size) = self.estimate_overloads(id, callee, args, &costs, &nodes);
        if result_size.is_none() {
            result_size = self.size(id);
        }
        if let Some(size) = result_size {
            self.sizes[id.0 as usize] = Some(size);
        }
        sum.plus(all)
    }

    /// Returns the cost range and the result size across all candidate overloads.
    fn estimate_overloads(
        &mut self,
        id: Id,
        callee: &Callee,
        args: &[Id],
        costs: &[Range],
        nodes: &[Node<'_>],
    ) -> (Range, Option<Range>) {
        let mut all = Range::new(u64::MAX, 0);
        let mut result_size: Option<Range> = None;
        for overload in &callee.overloads {
            let estimate = self.estimate_overload(id, overload, args, costs, nodes);
            all = all.union(estimate.cost);
            if let Some(size) = estimate.result_size {
                result_size = Some(result_size.map_or(size, |known| known.union(size)));
            }
            if matches!(overload.id, "index_list" | "index_map") {
                result_size = self.entry_size(args[0]).map(|entry| entry.value);
                self.paths[id.0 as usize] = self.child_pos(args[0], SchemaPos::items);
            }
            if result_size.is_none() {
                result_size = self.size(id);
            }
        }
        (all, result_size)
    }

    fn estimate_overload(
        &mut self,
        id: Id,
        overload: &Overload,
        args: &[Id],
        costs: &[Range],
        nodes: &[Node<'_>],
    ) -> CallEstimate {
        let sum = costs.iter().copied().fold(Range::ZERO, Range::plus);
        match (overload.id, costs) {
            // The operator may short-circuit.
            ("logical_and" | "logical_or", [a, b]) => {
                return Range::new(a.min, a.plus(*b).max).into();
            }
            ("conditional", [condition, yes, no]) => {
                let size = self.size_or_unknown(args[1]).union(self.size_or_unknown(args[2]));
                self.entries[id.0 as usize] = self.union_entry_sizes(args[1], args[2]);
                let cost = condition.plus(yes.union(*no));
                return CallEstimate { cost, result_size: Some(size) };
            }
            ("add_string" | "add_bytes" | "add_list", [_, _]) => {
                if let Some(entry) = self.union_entry_sizes(args[0], args[1]) {
                    self.entries[id.0 as usize] = Some(entry);
                }
            }
            _ => {}
        }
        match overload.estimate.and_then(|estimate| estimate(nodes)) {
            Some(estimate) => CallEstimate { cost: estimate.cost.plus(sum), ..estimate },
            None => Range::ONE.plus(sum).into(),
        }
    }

    fn union_entry_sizes(&self, a: Id, b: Id) -> Option<EntrySize> {
        let (a, b) = (self.entry_size(a)?, self.entry_size(b)?);
        Some(EntrySize {
            is_list: a.is_list,
            key: a.key.union(b.key),
            value: a.value.union(b.value),
        })
    }

    fn node(&mut self, id: Id) -> Node<'d> {
        let literal_int = match self.kind(id) {
            ExprKind::Literal(Literal::Int(n)) => Some(*n),
            _ => None,
        };
        let ty = self.checked.ty(id).clone();
        Node { pos: self.path(id), ty, computed_size: self.size(id), literal_int }
    }

    fn size_or_unknown(&mut self, id: Id) -> Range {
        self.size(id).unwrap_or(Range::UNKNOWN)
    }

    fn size(&mut self, id: Id) -> Option<Range> {
        if let Some(size) = self.sizes[id.0 as usize] {
            return Some(size);
        }
        let literal_len = match self.kind(id) {
            ExprKind::Literal(Literal::String(text)) => Some(text.chars().count()),
            ExprKind::Literal(Literal::Bytes(bytes)) => Some(bytes.len()),
            ExprKind::Literal(_) => Some(1),
            ExprKind::List { items } => Some(items.len()),
            ExprKind::Map { entries } => Some(entries.len()),
            _ => None,
        };
        if let Some(n) = literal_len {
            return Some(Range::fixed(n as u64));
        }
        if let Some(size) = self.path(id).and_then(SchemaPos::size) {
            self.sizes[id.0 as usize] = Some(size);
            return Some(size);
        }
        if is_scalar(self.checked.ty(id)) {
            return Some(Range::ONE);
        }
        self.local(id).and_then(|local| local.size)
    }

    fn entry_size(&self, id: Id) -> Option<EntrySize> {
        self.entries[id.0 as usize].or_else(|| self.local(id).and_then(|local| local.entry))
    }
}

/// Returns whether all values of the type have the same size.
fn is_scalar(ty: &Type) -> bool {
    match ty {
        Type::Bool | Type::Double | Type::Duration | Type::Int | Type::Timestamp | Type::Uint => {
            true
        }
        Type::Optional(inner) => is_scalar(inner),
        _ => false,
    }
}
