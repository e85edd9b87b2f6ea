//! Converts OpenAPI schemas to merge types (`kube-openapi/pkg/schemaconv/{openapi,smd}.go`).

use std::collections::HashMap;

use fp_object::{Object, Value};

use super::{ComponentLookup, Field, List, ListKind, Map, Node, Scalar, Schema, TypeId};
use crate::structural::DEPTH_MAX;

const REF_PREFIX: &str = "#/components/schemas/";
const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const QUANTITY: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
const RAW_EXTENSION: &str = "io.k8s.apimachinery.pkg.runtime.RawExtension";

/// Returns the nodes that every schema starts with, in the order of the [`TypeId`] constants.
pub fn predefined_nodes() -> Vec<Node> {
    let anything = |member: TypeId, atomic: bool| Node {
        scalar: Some(Scalar::Untyped),
        list: Some(List { item: TypeId::ATOMIC, kind: ListKind::Atomic }),
        map: Some(Map { fields: Box::default(), additional: Some(member), atomic }),
        named: true,
    };
    let scalar = |scalar: Scalar| Node { scalar: Some(scalar), ..Node::default() };
    vec![
        anything(TypeId::ATOMIC, true),
        anything(TypeId::DEDUCED, false),
        scalar(Scalar::String),
        scalar(Scalar::Numeric),
        scalar(Scalar::Boolean),
        scalar(Scalar::Untyped),
    ]
}

pub fn custom(schema: &Value, component: ComponentLookup<'_>) -> Schema {
    let mut builder = Builder::new(component);
    let none = Object::new();
    let schema = schema.as_object().unwrap_or(&none);
    let root = builder.inline(schema, Context { is_resource_root: true, ..Context::default() });
    Schema { nodes: builder.nodes, root }
}

pub fn builtin(name: &str, component: ComponentLookup<'_>) -> Schema {
    let mut builder = Builder::new(component);
    let root = builder.named(name, None);
    Schema { nodes: builder.nodes, root }
}

struct Builder<'a> {
    component: ComponentLookup<'a>,
    nodes: Vec<Node>,
    /// The components built so far, keyed by name and by the reference's `x-kubernetes-map-type`
    /// override.
    named: HashMap<(String, Option<bool>), TypeId>,
}

/// The state that a schema inherits from its parent.
#[derive(Clone, Copy, Default)]
struct Context {
    /// Whether unknown fields are preserved.
    preserve_unknown: bool,
    /// Whether this is the root of a resource.
    is_resource_root: bool,
    depth: usize,
}

impl Builder<'_> {
    fn new(component: ComponentLookup<'_>) -> Builder<'_> {
        Builder { component, nodes: predefined_nodes(), named: HashMap::new() }
    }

    fn push(&mut self, node: Node) -> TypeId {
        self.nodes.push(node);
        TypeId(u32::try_from(self.nodes.len() - 1).expect("the node count fits in a u32"))
    }

    /// Builds the type of a nested schema.
    fn child(&mut self, schema: &Value, context: Context) -> TypeId {
        let Some(schema) = schema.as_object() else { return TypeId::DEDUCED };
        if context.depth > DEPTH_MAX {
            return TypeId::DEDUCED;
        }
        match reference(schema) {
            Some(name) => self.named(name, atomic_map(schema)),
            None => self.inline(schema, Context { is_resource_root: false, ..context }),
        }
    }

    fn named(&mut self, name: &str, atomic: Option<bool>) -> TypeId {
        match name {
            QUANTITY => return TypeId::SCALAR,
            RAW_EXTENSION => return TypeId::ATOMIC,
            _ => {}
        }
        let key = (name.to_owned(), atomic);
        if let Some(id) = self.named.get(&key) {
            return *id;
        }
        let Some(schema) = (self.component)(name).and_then(Value::as_object) else {
            return TypeId::DEDUCED;
        };
        // Register the ID before building the node, because the component may refer to itself.
        let id = self.push(Node::default());
        self.named.insert(key, id);
        let mut node = self.node(schema, Context::default());
        node.named = true;
        if let (Some(atomic), Some(map)) = (atomic, &mut node.map) {
            map.atomic = atomic;
        }
        self.nodes[id.0 as usize] = node;
        id
    }

    fn inline(&mut self, schema: &Object, context: Context) -> TypeId {
        let node = self.node(schema, context);
        match node {
            Node { scalar: Some(scalar), list: None, map: None, .. } => match scalar {
                Scalar::Numeric => TypeId::NUMERIC,
                Scalar::String => TypeId::STRING,
                Scalar::Boolean => TypeId::BOOLEAN,
                Scalar::Untyped => TypeId::SCALAR,
            },
            node => self.push(node),
        }
    }

    fn node(&mut self, schema: &Object, mut context: Context) -> Node {
        context.preserve_unknown |= is_true(schema, "x-kubernetes-preserve-unknown-fields");
        let mut node = Node::default();
        match schema.get("type").and_then(Value::as_str).unwrap_or("") {
            "object" => node.map = Some(self.map(schema, context)),
            "array" => node.list = Some(self.list(schema, context)),
            "integer" | "number" => node.scalar = Some(Scalar::Numeric),
            "boolean" => node.scalar = Some(Scalar::Boolean),
            "string" => {
                let format = schema.get("format").and_then(Value::as_str).unwrap_or("");
                let plain = matches!(format, "" | "byte");
                node.scalar = Some(if plain { Scalar::String } else { Scalar::Untyped });
            }
            _ => {
                node.scalar = Some(Scalar::Untyped);
                node.list = Some(self.list(schema, context));
                node.map = Some(self.map(schema, context));
            }
        }
        node
    }

    fn map(&mut self, schema: &Object, context: Context) -> Map {
        let child_context =
            Context { is_resource_root: false, depth: context.depth + 1, ..context };
        let mut fields: Vec<Field> = Vec::new();
        for (name, member) in
            schema.get("properties").and_then(Value::as_object).into_iter().flatten()
        {
            let default = member.get("default").filter(|value| !value.is_null()).cloned();
            fields.push(Field {
                name: name.as_str().into(),
                id: self.child(member, child_context),
                default,
            });
        }
        if context.is_resource_root || is_true(schema, "x-kubernetes-embedded-resource") {
            let metadata = self.named(OBJECT_META, None);
            for (name, id) in
                [("apiVersion", TypeId::STRING), ("kind", TypeId::STRING), ("metadata", metadata)]
            {
                fields.retain(|field| &*field.name != name);
                fields.push(Field { name: name.into(), id, default: None });
            }
        }
        fields.sort_by(|a, b| a.name.cmp(&b.name));
        let additional = match schema.get("additionalProperties") {
            None | Some(Value::Null) => {
                (context.preserve_unknown || fields.is_empty()).then_some(TypeId::DEDUCED)
            }
            Some(Value::Bool(allowed)) => allowed.then_some(TypeId::DEDUCED),
            Some(member) => Some(self.child(member, child_context)),
        };
        Map { fields: fields.into(), additional, atomic: atomic_map(schema).unwrap_or(false) }
    }

    fn list(&mut self, schema: &Object, context: Context) -> List {
        let child_context =
            Context { is_resource_root: false, depth: context.depth + 1, ..context };
        let item = match schema.get("items") {
            Some(items @ Value::Object(_)) => self.child(items, child_context),
            _ => TypeId::ATOMIC,
        };
        List { item, kind: list_kind(schema) }
    }
}

fn list_kind(schema: &Object) -> ListKind {
    let text = |key: &str| schema.get(key).and_then(Value::as_str);
    if let Some(kind) = text("x-kubernetes-list-type") {
        let keys = schema.get("x-kubernetes-list-map-keys").and_then(Value::as_array);
        return match (kind, keys) {
            ("set", _) => ListKind::Set,
            ("map", Some(keys)) => {
                ListKind::Map(keys.iter().filter_map(Value::as_str).map(Into::into).collect())
            }
            _ => ListKind::Atomic,
        };
    }
    match (text("x-kubernetes-patch-strategy"), text("x-kubernetes-patch-merge-key")) {
        (Some("merge" | "merge,retainKeys"), Some(key)) => ListKind::Map(Box::new([key.into()])),
        (Some("merge" | "merge,retainKeys"), None) => ListKind::Set,
        _ => ListKind::Atomic,
    }
}

/// Returns the name of the component that a schema references, either directly or through a
/// single-element `allOf`.
fn reference(schema: &Object) -> Option<&str> {
    let direct = schema.get("$ref").and_then(Value::as_str);
    let found = direct.or_else(|| match schema.get("allOf")?.as_array()?.as_slice() {
        [one] => one.get("$ref").and_then(Value::as_str),
        _ => None,
    });
    found.map(|target| target.strip_prefix(REF_PREFIX).unwrap_or(target))
}

fn atomic_map(schema: &Object) -> Option<bool> {
    match schema.get("x-kubernetes-map-type").and_then(Value::as_str)? {
        "atomic" => Some(true),
        _ => Some(false),
    }
}

fn is_true(schema: &Object, key: &str) -> bool {
    schema.get(key) == Some(&Value::Bool(true))
}

impl Schema {
    /// Builds the schema of a custom resource version from its `openAPIV3Schema`.
    pub fn custom(schema: &Value, component: ComponentLookup<'_>) -> Self {
        custom(schema, component)
    }

    /// Builds the schema of a built-in component.
    pub fn builtin(name: &str, component: ComponentLookup<'_>) -> Self {
        builtin(name, component)
    }

    /// Returns the fallback for kinds without an OpenAPI schema.
    pub fn deduced() -> Self {
        Self { nodes: predefined_nodes(), root: TypeId::DEDUCED }
    }
}
