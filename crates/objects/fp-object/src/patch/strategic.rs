//! Applies strategic merge patches (`apimachinery/pkg/util/strategicpatch`).
//!
//! A message descriptor, or a custom resource's [`PatchSchema`], determines which lists are merged
//! and by which key. Go fails on data that no struct describes, such as map values and raw JSON.
//! For such data, we merge objects and replace lists.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{Error, PatchedObject, decode_object};
use crate::proto::{Field, FieldType, Label, Message};
use crate::{Object, Value, json};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_PREFIX: &str = "$deleteFromPrimitiveList";
const ORDER_PREFIX: &str = "$setElementOrder";

const BAD_ORDER: &str = "invalid patch format of setElementOrder list";
const BAD_PRIMITIVE_LIST: &str = "invalid patch format of primitive list";
const BAD_RETAIN_KEYS: &str = "invalid patch format of retainKeys";

/// The list merge rules for part of a custom resource, derived from its schema.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PatchSchema {
    /// The field by which list items are merged. An empty key merges by value, and `None` replaces
    /// the list.
    pub merge_key: Option<Box<str>>,
    /// The rules for fields that contain mergeable lists. For a list, these apply to each item.
    pub fields: BTreeMap<Box<str>, PatchSchema>,
    /// The rules for all other fields (`additionalProperties`).
    pub additional: Option<Box<PatchSchema>>,
}

impl PatchSchema {
    /// Returns `true` if there are no mergeable lists.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Applies a strategic merge patch to an object that `message` describes.
pub fn strategic_merge_patch(
    object: Object,
    body: &[u8],
    message: &'static Message,
) -> Result<PatchedObject, Error> {
    apply(object, body, Schema::Message(message))
}

/// Applies a strategic merge patch to a custom resource. `meta` is the descriptor of its metadata.
pub fn strategic_merge_custom(
    object: Object,
    body: &[u8],
    meta: &'static Message,
    patch_schema: &PatchSchema,
) -> Result<PatchedObject, Error> {
    apply(object, body, Schema::CustomRoot(meta, patch_schema))
}

fn apply(object: Object, body: &[u8], schema: Schema<'_>) -> Result<PatchedObject, Error> {
    let patch = decode_object(body)?;
    let object = merge_map(object, patch.object, schema)?;
    Ok(PatchedObject { object, strict_errors: patch.strict_errors })
}

fn malformed(message: impl Into<String>) -> Error {
    Error::Malformed(message.into())
}

/// The type information available for a value.
#[derive(Clone, Copy)]
enum Schema<'a> {
    Message(&'static Message),
    /// The root of a custom resource, with descriptions of its metadata and its other fields.
    CustomRoot(&'static Message, &'a PatchSchema),
    CustomField(&'a PatchSchema),
    /// A map whose values all have this type.
    MapOf(FieldType),
    /// No type information.
    Opaque,
}

/// The schema and merge strategy of a field.
struct FieldStrategy<'a> {
    schema: Schema<'a>,
    merge_key: &'a str,
    is_merged: bool,
    is_replaced: bool,
}

impl<'a> Schema<'a> {
    fn of(kind: FieldType) -> Self {
        if let FieldType::Message(message) = kind { Self::Message(message) } else { Self::Opaque }
    }

    fn lookup(self, key: &str) -> Result<FieldStrategy<'a>, Error> {
        let plain =
            |schema| FieldStrategy { schema, merge_key: "", is_merged: false, is_replaced: false };
        let message = match self {
            Self::Message(message) => message,
            Self::MapOf(kind) => return Ok(plain(Self::of(kind))),
            Self::CustomRoot(meta, _) if key == "metadata" => {
                return Ok(plain(Self::Message(meta)));
            }
            Self::CustomRoot(_, patch_schema) | Self::CustomField(patch_schema) => {
                return Ok(patch_schema.lookup(key));
            }
            Self::Opaque => return Ok(plain(Self::Opaque)),
        };
        let field = find_field(message, key).ok_or_else(|| {
            malformed(format!(
                "unable to find api field in struct {} for the json field {}",
                message.name,
                fp_go::quote(key)
            ))
        })?;
        let has = |strategy: &str| field.patch_strategy.split(',').any(|s| s == strategy);
        Ok(FieldStrategy {
            schema: if field.label == Label::Map {
                Self::MapOf(field.kind)
            } else {
                Self::of(field.kind)
            },
            merge_key: field.merge_key,
            is_merged: has("merge"),
            is_replaced: has("replace"),
        })
    }
}

impl PatchSchema {
    fn lookup(&self, key: &str) -> FieldStrategy<'_> {
        let patch_schema = self.fields.get(key).or(self.additional.as_deref());
        let merge_key = patch_schema.and_then(|s| s.merge_key.as_deref());
        FieldStrategy {
            schema: patch_schema.map_or(Schema::Opaque, Schema::CustomField),
            merge_key: merge_key.unwrap_or(""),
            is_merged: merge_key.is_some(),
            is_replaced: false,
        }
    }
}

/// Finds a field by its JSON name, also searching embedded messages.
fn find_field(message: &'static Message, key: &str) -> Option<&'static Field> {
    message.fields.iter().find_map(|field| match field.kind {
        FieldType::Message(inner) if field.json.is_empty() => find_field(inner, key),
        _ => (field.json == key).then_some(field),
    })
}

fn merge_map(mut original: Object, mut patch: Object, schema: Schema<'_>) -> Result<Object, Error> {
    if let Some(directive) = patch.remove(DIRECTIVE) {
        return match directive.as_str() {
            Some("replace") => Ok(sanitize_map(patch)),
            Some("delete") => Ok(Object::new()),
            _ => Err(unknown_patch_type(&directive, &patch)),
        };
    }
    retain_keys(&mut original, &mut patch)?;
    merge_ordered_lists(&mut original, &mut patch, schema)?;
    for (key, value) in patch {
        let (key, is_delete_list) = match directive_key(&key, DELETE_PREFIX, BAD_PRIMITIVE_LIST)? {
            Some(list) => (list.to_owned(), true),
            None => (key, false),
        };
        if value.is_null() {
            original.remove(&key);
            continue;
        }
        let Some(existing) = original.get_mut(&key) else {
            if !is_delete_list && let Some(value) = sanitize(value) {
                original.insert(key, value);
            }
            continue;
        };
        match (std::mem::take(existing), value) {
            (Value::Object(old), Value::Object(patch)) => {
                let strategy = schema.lookup(&key)?;
                *existing = Value::Object(if strategy.is_replaced {
                    sanitize_map(patch)
                } else {
                    merge_map(old, patch, strategy.schema)?
                });
            }
            (Value::Array(old), Value::Array(patch)) => {
                *existing =
                    Value::Array(merge_list(old, patch, &schema.lookup(&key)?, is_delete_list)?);
            }
            (old, _) if is_delete_list => *existing = old,
            (_, value) => match sanitize(value) {
                Some(value) => *existing = value,
                None => drop(original.remove(&key)),
            },
        }
    }
    Ok(original)
}

fn unknown_patch_type(directive: &Value, map: &Object) -> Error {
    let directive = directive.as_str().map_or_else(|| json::to_string(directive), str::to_owned);
    malformed(format!("unknown patch type: {directive} in map: {}", json::to_string(map)))
}

/// Extracts the list name from a `<prefix>/<list>` key. Returns `None` if the key lacks the prefix.
fn directive_key<'a>(key: &'a str, prefix: &str, error: &str) -> Result<Option<&'a str>, Error> {
    match key.strip_prefix(prefix) {
        None => Ok(None),
        Some(rest) => rest.strip_prefix('/').map(Some).ok_or_else(|| malformed(error)),
    }
}

/// Applies `$retainKeys` by removing all unlisted fields from `original`.
fn retain_keys(original: &mut Object, patch: &mut Object) -> Result<(), Error> {
    let Some(keys) = patch.remove(RETAIN_KEYS) else { return Ok(()) };
    let keys = keys.as_array().ok_or_else(|| malformed(BAD_RETAIN_KEYS))?;
    let keys: HashSet<&str> = keys.iter().filter_map(Value::as_str).collect();
    let is_directive = |key: &str| key.starts_with(DELETE_PREFIX) || key.starts_with(ORDER_PREFIX);
    if patch.iter().any(|(k, v)| !v.is_null() && !is_directive(k) && !keys.contains(k.as_str())) {
        return Err(malformed(BAD_RETAIN_KEYS));
    }
    original.retain(|key, _| keys.contains(key.as_str()));
    Ok(())
}

/// Applies each `$setElementOrder/<list>` directive by merging and then ordering the list. Removes
/// both the directive and the list from `patch`.
fn merge_ordered_lists(
    original: &mut Object,
    patch: &mut Object,
    schema: Schema<'_>,
) -> Result<(), Error> {
    let directives: Vec<String> =
        patch.keys().filter(|k| k.starts_with(ORDER_PREFIX)).cloned().collect();
    for directive in directives {
        let order = into_array(patch.remove(&directive).unwrap_or(Value::Null))?;
        let Some(key) = directive_key(&directive, ORDER_PREFIX, BAD_ORDER)? else { continue };
        let strategy = schema.lookup(key)?;
        let patch_list = patch.remove(key).map(into_array).transpose()?;
        check_order(patch_list.as_deref().unwrap_or_default(), &order, strategy.merge_key)?;
        let old_list = original.remove(key).map(into_array).transpose()?;
        let ItemPositions(old_order) =
            ItemPositions::of(old_list.as_deref().unwrap_or_default(), strategy.merge_key)?;
        let merged = match (old_list, patch_list) {
            (None, None) => continue,
            (Some(old), None) => old,
            (None, Some(patch)) => patch.into_iter().filter_map(sanitize).collect(),
            (Some(old), Some(patch)) => merge_list(old, patch, &strategy, false)?,
        };
        let order = ItemPositions::of(&order, strategy.merge_key)?;
        let ordered = order_list(merged, &order, &ItemPositions(old_order), strategy.merge_key)?;
        original.insert(key.to_owned(), Value::Array(ordered));
    }
    Ok(())
}

/// Checks that the patch items appear in `$setElementOrder` in the same order. Ignores items with a
/// `$patch` directive.
fn check_order(patch: &[Value], order: &[Value], merge_key: &str) -> Result<(), Error> {
    if patch.is_empty() || order.is_empty() {
        return Ok(());
    }
    let mut remaining_order = order.iter();
    for item in patch.iter().filter(|item| item.get(DIRECTIVE).is_none()) {
        let id = id(item, merge_key)?;
        let mut found = false;
        for candidate in remaining_order.by_ref() {
            if self::id(candidate, merge_key)? == id {
                found = true;
                break;
            }
        }
        if !found {
            let (patch, order) = (json::to_string(&patch), json::to_string(&order));
            return Err(malformed(format!(
                "The order in patch list:\n{patch}\n doesn't match {ORDER_PREFIX} list:\n{order}\n"
            )));
        }
    }
    Ok(())
}

fn merge_list(
    old: Vec<Value>,
    patch: Vec<Value>,
    strategy: &FieldStrategy<'_>,
    is_delete_list: bool,
) -> Result<Vec<Value>, Error> {
    if !strategy.is_merged && !is_delete_list {
        return Ok(patch.into_iter().filter_map(sanitize).collect());
    }
    if old.is_empty() && patch.is_empty() {
        return Ok(old);
    }
    let merge_key = strategy.merge_key;
    if !all_maps(&old, &patch)? {
        if is_delete_list {
            let deleted: HashSet<String> = patch.iter().map(json::to_string).collect();
            return Ok(old
                .into_iter()
                .filter(|v| !deleted.contains(&json::to_string(v)))
                .collect());
        }
        let mut seen = HashSet::new();
        let (old_positions, patch_positions) =
            (ItemPositions::of(&old, "")?, ItemPositions::of(&patch, "")?);
        let both = old.into_iter().chain(patch);
        let merged = both.filter(|v| seen.insert(json::to_string(v))).collect();
        return order_list(merged, &patch_positions, &old_positions, "");
    }
    if merge_key.is_empty() {
        return Err(malformed("cannot merge lists without merge key for struct"));
    }
    let (mut merged, patch) = apply_list_directives(old, patch, merge_key)?;
    let (old_positions, patch_positions) =
        (ItemPositions::of(&merged, merge_key)?, ItemPositions::of(&patch, merge_key)?);
    let mut positions = old_positions.0.clone();
    for item in patch {
        match positions.get(&id(&item, merge_key)?) {
            Some(index) => {
                let (Value::Object(old), Value::Object(patch)) =
                    (std::mem::take(&mut merged[*index]), item)
                else {
                    return Err(malformed("expected a map"));
                };
                merged[*index] = Value::Object(merge_map(old, patch, strategy.schema)?);
            }
            None => {
                positions.insert(id(&item, merge_key)?, merged.len());
                merged.extend(sanitize(item));
            }
        }
    }
    order_list(merged, &patch_positions, &old_positions, merge_key)
}

/// Applies the `$patch` directives in a list. `delete` removes the matching item and `replace`
/// discards the old list. Returns the resulting list and the patch items that still need merging.
fn apply_list_directives(
    mut old: Vec<Value>,
    patch: Vec<Value>,
    merge_key: &str,
) -> Result<(Vec<Value>, Vec<Value>), Error> {
    let mut plain = Vec::with_capacity(patch.len());
    let mut deleted = HashSet::new();
    let mut is_replaced = false;
    for item in patch {
        match item.get(DIRECTIVE) {
            None => plain.push(item),
            Some(Value::String(d)) if d == "delete" => drop(deleted.insert(id(&item, merge_key)?)),
            Some(Value::String(d)) if d == "replace" => is_replaced = true,
            Some(Value::String(d)) if d == "merge" => {
                return Err(malformed("merging lists cannot yet be specified in the patch"));
            }
            Some(other) => {
                return Err(unknown_patch_type(other, item.as_object().unwrap_or(&Object::new())));
            }
        }
    }
    if is_replaced {
        // The patch items become the new list, so there is nothing left to merge.
        return Ok((plain, Vec::new()));
    }
    if !deleted.is_empty() {
        let is_deleted = |item: &Value| {
            item.get(merge_key).is_some_and(|v| deleted.contains(&json::to_string(v)))
        };
        old.retain(|item| !is_deleted(item));
    }
    Ok((old, plain))
}

/// Returns whether all items are maps. Rejects mixed lists and lists of lists.
fn all_maps(old: &[Value], patch: &[Value]) -> Result<bool, Error> {
    let mut kinds = old.iter().chain(patch).map(json::type_name);
    let first = kinds.next().unwrap_or("null");
    if first == "array" {
        return Err(Error::Rejected("lists of lists are not supported".into()));
    }
    if kinds.any(|k| k != first) {
        let lists = json::to_string(&[old, patch]);
        return Err(malformed(format!("list element types are not identical: {lists}")));
    }
    Ok(first == "object")
}

/// Maps each item's identity (its merge key value, or the scalar itself) to the index of its first
/// occurrence.
struct ItemPositions(HashMap<String, usize>);

impl ItemPositions {
    fn of(items: &[Value], merge_key: &str) -> Result<Self, Error> {
        let mut out = HashMap::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            out.entry(id(item, merge_key)?).or_insert(index);
        }
        Ok(Self(out))
    }
}

fn id(item: &Value, merge_key: &str) -> Result<String, Error> {
    if merge_key.is_empty() {
        return Ok(json::to_string(item));
    }
    let value = item.get(merge_key).map(json::to_string);
    value.ok_or_else(|| {
        malformed(format!(
            "map: {} does not contain declared merge key: {merge_key}",
            json::to_string(item)
        ))
    })
}

/// Sorts a merged list according to `order`. Server-only items keep their relative order, and each
/// is placed before the first item that followed it in the old list.
fn order_list(
    merged: Vec<Value>,
    order: &ItemPositions,
    old: &ItemPositions,
    merge_key: &str,
) -> Result<Vec<Value>, Error> {
    let mut ordered = Vec::new();
    let mut server_only = Vec::new();
    for item in merged {
        let id = id(&item, merge_key)?;
        let old_index = old.0.get(&id).copied();
        match order.0.get(&id) {
            Some(index) => ordered.push((*index, old_index, item)),
            None => server_only.push((old_index, item)),
        }
    }
    ordered.sort_by_key(|(index, _, _)| *index);
    server_only.sort_by_key(|(old_index, _)| old_index.unwrap_or(usize::MAX));
    let mut out = Vec::with_capacity(ordered.len() + server_only.len());
    let mut server_only = server_only.into_iter().peekable();
    for (_, right_index, right) in ordered {
        let came_before = |(left_index, _): &(Option<usize>, Value)| {
            left_index.zip(right_index).is_some_and(|(l, r)| l < r)
        };
        while let Some((_, left)) = server_only.next_if(came_before) {
            out.push(left);
        }
        out.push(right);
    }
    out.extend(server_only.map(|(_, item)| item));
    Ok(out)
}

/// Strips nulls and directives from a patch value that has nothing to merge with. Returns `None` if
/// the value is itself a directive.
fn sanitize(value: Value) -> Option<Value> {
    match value {
        Value::Object(map) if map.contains_key(DIRECTIVE) => None,
        Value::Object(map) => Some(Value::Object(sanitize_map(map))),
        Value::Array(items) => Some(Value::Array(items.into_iter().filter_map(sanitize).collect())),
        scalar => Some(scalar),
    }
}

fn sanitize_map(map: Object) -> Object {
    let is_directive =
        |k: &str| k == RETAIN_KEYS || k.starts_with(DELETE_PREFIX) || k.starts_with(ORDER_PREFIX);
    map.into_iter()
        .filter(|(k, v)| !v.is_null() && !is_directive(k))
        .filter_map(|(k, v)| Some((k, sanitize(v)?)))
        .collect()
}

fn into_array(value: Value) -> Result<Vec<Value>, Error> {
    match value {
        Value::Array(items) => Ok(items),
        other => Err(malformed(format!(
            "expected a []interface {{}}, but received a {}",
            json::type_name(&other)
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn field(
        json: &'static str,
        kind: FieldType,
        label: Label,
        strategy: &'static str,
        key: &'static str,
    ) -> Field {
        Field {
            tag: 1,
            position: 1,
            json,
            kind,
            label,
            omit_empty: true,
            merge_key: key,
            patch_strategy: strategy,
        }
    }

    static ITEM: Message = Message {
        name: "test.Item",
        type_meta: false,
        fields: &[
            field("name", FieldType::String, Label::Plain, "", ""),
            field("value", FieldType::String, Label::Plain, "", ""),
            field("ports", FieldType::Message(&PORT), Label::Repeated, "merge", "port"),
            field("env", FieldType::String, Label::Map, "", ""),
        ],
    };
    static PORT: Message = Message {
        name: "test.Port",
        type_meta: false,
        fields: &[field("port", FieldType::Int32, Label::Plain, "", "")],
    };
    static INLINE: Message = Message {
        name: "test.Inline",
        type_meta: false,
        fields: &[field("inner", FieldType::Message(&ITEM), Label::Pointer, "", "")],
    };
    static SPEC: Message = Message {
        name: "test.Spec",
        type_meta: false,
        fields: &[
            field("items", FieldType::Message(&ITEM), Label::Repeated, "merge,retainKeys", "name"),
            field("tags", FieldType::String, Label::Repeated, "merge", ""),
            field("atomic", FieldType::Message(&ITEM), Label::Repeated, "", ""),
            field("labels", FieldType::String, Label::Map, "", ""),
            field("byName", FieldType::Message(&ITEM), Label::Map, "", ""),
            field("whole", FieldType::Message(&ITEM), Label::Plain, "replace", ""),
            field("item", FieldType::Message(&ITEM), Label::Plain, "retainKeys", ""),
            field("", FieldType::Message(&INLINE), Label::Plain, "", ""),
            field("raw", FieldType::RawExtension, Label::Plain, "", ""),
        ],
    };

    #[test]
    fn merges_custom_resource_by_schema() {
        let list =
            |key: &str| PatchSchema { merge_key: Some(key.into()), ..PatchSchema::default() };
        let object = |fields: Vec<(&str, PatchSchema)>| PatchSchema {
            fields: fields
                .into_iter()
                .map(|(name, patch_schema)| (name.into(), patch_schema))
                .collect(),
            ..PatchSchema::default()
        };
        let containers =
            PatchSchema { fields: BTreeMap::from([("env".into(), list("name"))]), ..list("name") };
        let by_name =
            PatchSchema { additional: Some(Box::new(list(""))), ..PatchSchema::default() };
        let patch_schema =
            object(vec![("spec", object(vec![("containers", containers), ("byName", by_name)]))]);
        let check = |before: &str, patch: &str, want: &str| {
            let decoded = json::decode(before.as_bytes()).expect("an object").object;
            let patched = strategic_merge_custom(decoded, patch.as_bytes(), &SPEC, &patch_schema);
            let got = patched.map_or_else(|e| e.to_string(), |p| json::to_string(&p.object));
            assert_eq!(got, want, "{before} + {patch}");
        };
        let before = r#"{"spec":{"containers":[{"env":[{"name":"x"}],"name":"a","image":"1"},{"name":"b"}],"byName":{"k":["p"]},"args":["q"]}}"#;
        check(
            before,
            r#"{"spec":{"$setElementOrder/containers":[{"name":"b"},{"name":"a"}],"containers":[{"name":"a","image":"2","env":[{"name":"y"}]}]}}"#,
            r#"{"spec":{"args":["q"],"byName":{"k":["p"]},"containers":[{"name":"b"},{"env":[{"name":"y"},{"name":"x"}],"image":"2","name":"a"}]}}"#,
        );
        check(
            before,
            r#"{"spec":{"containers":[{"$patch":"delete","name":"a"}],"byName":{"k":["r"]},"args":["s"]}}"#,
            r#"{"spec":{"args":["s"],"byName":{"k":["r","p"]},"containers":[{"name":"b"}]}}"#,
        );
        // Metadata is merged according to the built-in descriptor.
        check(
            r#"{"metadata":{"tags":["a"],"atomic":[{"name":"x"}]}}"#,
            r#"{"metadata":{"tags":["b"],"atomic":[]}}"#,
            r#"{"metadata":{"atomic":[],"tags":["b","a"]}}"#,
        );
    }

    fn check(object: &str, patch: &str, want: &str) {
        let decoded = json::decode(object.as_bytes()).expect("an object").object;
        let got = match strategic_merge_patch(decoded, patch.as_bytes(), &SPEC) {
            Ok(p) => json::to_string(&p.object),
            Err(e) => e.to_string(),
        };
        assert_eq!(got, want, "{object} + {patch}");
    }

    #[test]
    fn merges_maps() {
        check(
            r#"{"labels":{"a":"1","b":"2"}}"#,
            r#"{"labels":{"a":null,"c":"3"}}"#,
            r#"{"labels":{"b":"2","c":"3"}}"#,
        );
        check("{}", r#"{"labels":{"a":null,"c":"3"}}"#, r#"{"labels":{"c":"3"}}"#);
        check(
            r#"{"item":{"name":"a","value":"b"}}"#,
            r#"{"item":{"$patch":"replace","value":"c"}}"#,
            r#"{"item":{"value":"c"}}"#,
        );
        check(r#"{"item":{"name":"a"}}"#, r#"{"item":{"$patch":"delete"}}"#, r#"{"item":{}}"#);
        check("{}", r#"{"item":{"$patch":"delete"}}"#, "{}");
        check(
            r#"{"whole":{"name":"a","value":"b"}}"#,
            r#"{"whole":{"value":"c"}}"#,
            r#"{"whole":{"value":"c"}}"#,
        );
        check(
            r#"{"item":{"name":"a","value":"b"}}"#,
            r#"{"item":{"$retainKeys":["value"],"value":"c"}}"#,
            r#"{"item":{"value":"c"}}"#,
        );
        check(
            r#"{"byName":{"x":{"name":"a","value":"b"}}}"#,
            r#"{"byName":{"x":{"value":"c"}}}"#,
            r#"{"byName":{"x":{"name":"a","value":"c"}}}"#,
        );
        check(
            r#"{"inner":{"ports":[{"port":1}]}}"#,
            r#"{"inner":{"ports":[{"port":2}]}}"#,
            r#"{"inner":{"ports":[{"port":2},{"port":1}]}}"#,
        );
        check(
            r#"{"raw":{"a":{"b":1},"l":[1]}}"#,
            r#"{"raw":{"a":{"c":2},"l":[2]}}"#,
            r#"{"raw":{"a":{"b":1,"c":2},"l":[2]}}"#,
        );
        check(r#"{"item":{}}"#, r#"{"item":"x"}"#, r#"{"item":"x"}"#);
    }

    #[test]
    fn merges_lists() {
        let items = r#"{"items":[{"name":"a","value":"1"},{"name":"b","value":"2"},{"name":"c"}]}"#;
        check(
            items,
            r#"{"items":[{"name":"b","value":"9"}]}"#,
            r#"{"items":[{"name":"a","value":"1"},{"name":"b","value":"9"},{"name":"c"}]}"#,
        );
        check(
            items,
            r#"{"items":[{"name":"z","value":null}]}"#,
            r#"{"items":[{"name":"z"},{"name":"a","value":"1"},{"name":"b","value":"2"},{"name":"c"}]}"#,
        );
        check(
            items,
            r#"{"items":[{"name":"b","$patch":"delete"}]}"#,
            r#"{"items":[{"name":"a","value":"1"},{"name":"c"}]}"#,
        );
        check(
            items,
            r#"{"items":[{"$patch":"replace"},{"name":"z"}]}"#,
            r#"{"items":[{"name":"z"}]}"#,
        );
        check(
            items,
            r#"{"$setElementOrder/items":[{"name":"c"},{"name":"n"},{"name":"a"}],"items":[{"name":"n"},{"name":"b","$patch":"delete"}]}"#,
            r#"{"items":[{"name":"c"},{"name":"n"},{"name":"a","value":"1"}]}"#,
        );
        check(
            items,
            r#"{"$setElementOrder/items":[{"name":"c"},{"name":"a"}]}"#,
            r#"{"items":[{"name":"b","value":"2"},{"name":"c"},{"name":"a","value":"1"}]}"#,
        );
        check(
            "{}",
            r#"{"$setElementOrder/items":[{"name":"a"}],"items":[{"name":"a"}]}"#,
            r#"{"items":[{"name":"a"}]}"#,
        );
        check(
            r#"{"items":[{"name":"a","ports":[{"port":1}]}]}"#,
            r#"{"items":[{"name":"a","ports":[{"port":2},{"port":1,"$patch":"delete"}]}]}"#,
            r#"{"items":[{"name":"a","ports":[{"port":2}]}]}"#,
        );
        check(
            r#"{"atomic":[{"name":"a"}]}"#,
            r#"{"atomic":[{"name":"b"}]}"#,
            r#"{"atomic":[{"name":"b"}]}"#,
        );
        check(r#"{"tags":["a","b"]}"#, r#"{"tags":["c","b"]}"#, r#"{"tags":["c","a","b"]}"#);
        check(
            r#"{"tags":["a","b"]}"#,
            r#"{"$deleteFromPrimitiveList/tags":["a"],"tags":["c"]}"#,
            r#"{"tags":["c","b"]}"#,
        );
        check(
            r#"{"tags":["a","b"]}"#,
            r#"{"$setElementOrder/tags":["b","a"],"tags":["b"]}"#,
            r#"{"tags":["b","a"]}"#,
        );
        check("{}", r#"{"$deleteFromPrimitiveList/tags":["a"]}"#, "{}");
    }

    #[test]
    fn rejects_invalid_patches() {
        check(
            "{}",
            "[]",
            "error decoding patch: json: cannot unmarshal array into Go value of type map[string]interface {}",
        );
        check("{}", r#"{"$patch":"x","a":1}"#, r#"unknown patch type: x in map: {"a":1}"#);
        check("{}", r#"{"$retainKeys":"x"}"#, BAD_RETAIN_KEYS);
        check("{}", r#"{"$retainKeys":["b"],"a":1}"#, BAD_RETAIN_KEYS);
        check(
            "{}",
            r#"{"$setElementOrder/items":"x"}"#,
            "expected a []interface {}, but received a string",
        );
        check("{}", r#"{"$setElementOrder":[]}"#, BAD_ORDER);
        check("{}", r#"{"$deleteFromPrimitiveList":[]}"#, BAD_PRIMITIVE_LIST);
        check(
            r#"{"items":[{"name":"a"}]}"#,
            r#"{"items":[{"value":"x"}]}"#,
            r#"map: {"value":"x"} does not contain declared merge key: name"#,
        );
        check(
            r#"{"tags":["a"]}"#,
            r#"{"tags":[["a"]]}"#,
            r#"list element types are not identical: [["a"],[["a"]]]"#,
        );
        check(r#"{"tags":[["a"]]}"#, r#"{"tags":[["a"]]}"#, "lists of lists are not supported");
        check(
            r#"{"nope":{}}"#,
            r#"{"nope":{}}"#,
            r#"unable to find api field in struct test.Spec for the json field "nope""#,
        );
        check(
            "{}",
            r#"{"$setElementOrder/tags":["b","a"],"tags":["a","b"]}"#,
            "The order in patch list:\n[\"a\",\"b\"]\n doesn't match $setElementOrder list:\n[\"b\",\"a\"]\n",
        );
    }
}
