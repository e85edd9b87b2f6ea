//! Short scripted sequences of writes. `tests/oracle.rs` covers many more, randomly generated ones.

mod hostile;

use expect_test::{Expect, expect};
use fp_object::meta::Meta;
use fp_object::{Object, Value, yaml};
use fp_schema::merge::Schema;
use serde_json::json;

use crate::updater::Updater;
use crate::{ConvertError, FieldManager, ManagedFields, Set, element, managed};

const VERSION: &str = "example.dev/v1";

fn schema() -> Schema {
    let text = json!({"type": "string"});
    let item = json!({"type": "object", "properties": {"name": text, "image": text}});
    Schema::custom(
        &json!({"type": "object", "properties": {
            "spec": {"type": "object", "properties": {
                "x": {"type": "integer"}, "w": text,
                "parts": {"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
                "tags": {"type": "array", "items": text, "x-kubernetes-list-type": "set"},
                "args": {"type": "array", "items": text},
            }},
            "status": {"type": "object", "properties": {"phase": text}},
        }}),
        &|_| None,
    )
}

fn object(text: &str) -> Object {
    let mut object = yaml::decode(text.as_bytes()).unwrap().object;
    object.insert("apiVersion".into(), VERSION.into());
    object.insert("kind".into(), "Thing".into());
    object.set_meta("name", "t");
    object
}

/// Returns a field manager with a single version and no reset fields.
fn field_manager<'a>(
    kind_name: &'a str,
    schema: &'a dyn Fn(&str) -> Option<&'a Schema>,
    empty: &'a dyn Fn() -> Object,
    now: &'a str,
) -> FieldManager<'a> {
    let updater = Updater {
        api_version: VERSION,
        schema,
        convert: &|_, to| Err(ConvertError(to.into())),
        reset: &[],
    };
    FieldManager { updater, kind_name, subresource: "", empty, now }
}

/// Replays lines such as `a applies {spec: {x: 1}}` (or `forces`, `updates`, `updates status`). For
/// each line, prints either the error or the object and its managers. Each manager is shown with
/// the number of the line that last changed it.
fn check(history: &str, want: Expect) {
    let schema = schema();
    let empty = object("{}");
    let mut live = empty.clone();
    let mut out = String::new();
    for (i, line) in history.lines().enumerate() {
        let mut words = line.trim().splitn(3, ' ');
        let (manager, verb) = (words.next().unwrap(), words.next().unwrap());
        let rest = words.next().unwrap();
        let (sub, body) = match rest.strip_prefix("status ") {
            Some(body) => ("status", body),
            None => ("", rest),
        };
        let fields: &[&str] = if sub.is_empty() { &["status"] } else { &["metadata", "spec"] };
        let reset = Set::union(fields.iter().map(|field| Set::field(&[*field])));
        let field_manager = FieldManager {
            updater: Updater {
                api_version: VERSION,
                schema: &|version| (version == VERSION).then_some(&schema),
                convert: &|_, to| Err(ConvertError(format!("no {to}"))),
                reset: &[(VERSION.to_owned(), reset)],
            },
            kind_name: "Thing",
            subresource: sub,
            empty: &|| empty.clone(),
            now: &format!("2020-01-01T00:{:02}:00Z", i + 1),
        };
        let mut new = object(body);
        let result = match verb {
            "updates" => {
                if let Some(sent) = live.at(&["metadata", "managedFields"])
                    && new.at(&["metadata", "managedFields"]).is_none()
                {
                    new.set_meta("managedFields", sent.clone());
                }
                field_manager.update(&live, &mut new, manager);
                Ok(new)
            }
            verb => field_manager.apply(&live, &new, manager, verb == "forces"),
        };
        match result {
            Err(error) => out.push_str(&format!("{}: {error}\n", i + 1)),
            Ok(mut object) => {
                object.set_meta("uid", "u");
                out.push_str(&show(i + 1, &object));
                live = object;
            }
        }
    }
    want.assert_eq(&out);
}

fn show(step: usize, object: &Object) -> String {
    let content = |key: &str| object.get(key).map(|v| format!(" {key}={v}")).unwrap_or_default();
    let mut out = format!("{step}:{}{}\n", content("spec"), content("status"));
    for entry in managed::entries(object).into_iter().flatten() {
        let text = |key: &str| entry.get(key).and_then(Value::as_str).unwrap_or("");
        let minute = text("time").get(14..16).unwrap_or("-");
        let set = Set::from_value(&entry["fieldsV1"]).unwrap();
        let mut paths = Vec::new();
        set.for_each_path(&mut |path| paths.push(element::Path(path).to_string()));
        out.push_str(&format!(
            "   {} {} {}{minute}: {}\n",
            text("manager"),
            text("operation"),
            text("subresource"),
            paths.join(" ")
        ));
    }
    out
}

#[test]
fn second_manager_conflicts() {
    check(
        "a applies {spec: {x: 1, w: p}}
         b applies {spec: {x: 2}}
         b applies {spec: {x: 1}}
         b forces {spec: {x: 2, w: q}}
         a applies {spec: {x: 1, w: p}}",
        expect![[r#"
            1: spec={"w":"p","x":1}
               a Apply 01: .spec.w .spec.x
            2: Apply failed with 1 conflict: conflict with "a": .spec.x
            3: spec={"w":"p","x":1}
               b Apply -: .spec.x
               a Apply 01: .spec.w .spec.x
            4: spec={"w":"q","x":2}
               b Apply 04: .spec.w .spec.x
            5: Apply failed with 2 conflicts: conflicts with "b":
            - .spec.w
            - .spec.x
        "#]],
    );
}

#[test]
fn update_and_forced_apply_take_ownership() {
    check(
        "a applies {spec: {x: 1}}
         u updates {spec: {x: 2}}
         a applies {spec: {x: 1}}
         a forces {spec: {x: 1}}
         u updates {spec: {x: 1}}
         u updates {spec: {}}",
        expect![[r#"
            1: spec={"x":1}
               a Apply 01: .spec.x
            2: spec={"x":2}
               u Update 02: .spec.x
            3: Apply failed with 1 conflict: conflict with "u" using example.dev/v1: .spec.x
            4: spec={"x":1}
               a Apply 04: .spec.x
            5: spec={"x":1}
               a Apply 04: .spec.x
            6: spec={}
        "#]],
    );
}

#[test]
fn prunes_omitted_fields_unless_co_owned() {
    check(
        "a applies {spec: {x: 1, w: p, tags: [k, l], parts: [{name: g, image: i}, {name: m}]}}
         b applies {spec: {w: p, tags: [l], parts: [{name: g}]}}
         a applies {spec: {tags: [z]}}
         a applies {spec: {tags: [z]}}",
        expect![[r#"
            1: spec={"parts":[{"image":"i","name":"g"},{"name":"m"}],"tags":["k","l"],"w":"p","x":1}
               a Apply 01: .spec.w .spec.x .spec.parts[name="g"] .spec.parts[name="m"] .spec.parts[name="g"].image .spec.parts[name="g"].name .spec.parts[name="m"].name .spec.tags[="k"] .spec.tags[="l"]
            2: spec={"parts":[{"image":"i","name":"g"},{"name":"m"}],"tags":["k","l"],"w":"p","x":1}
               b Apply -: .spec.w .spec.parts[name="g"] .spec.parts[name="g"].name .spec.tags[="l"]
               a Apply 01: .spec.w .spec.x .spec.parts[name="g"] .spec.parts[name="m"] .spec.parts[name="g"].image .spec.parts[name="g"].name .spec.parts[name="m"].name .spec.tags[="k"] .spec.tags[="l"]
            3: spec={"parts":[{"name":"g"}],"tags":["l","z"],"w":"p"}
               b Apply -: .spec.w .spec.parts[name="g"] .spec.parts[name="g"].name .spec.tags[="l"]
               a Apply 03: .spec.tags[="z"]
            4: spec={"parts":[{"name":"g"}],"tags":["l","z"],"w":"p"}
               b Apply -: .spec.w .spec.parts[name="g"] .spec.parts[name="g"].name .spec.tags[="l"]
               a Apply 03: .spec.tags[="z"]
        "#]],
    );
}

#[test]
fn subresources_have_separate_managers() {
    check(
        "a updates {spec: {x: 1}, status: {phase: p}}
         a updates status {spec: {x: 2}, status: {phase: q}}",
        expect![[r#"
            1: spec={"x":1} status={"phase":"p"}
               a Update 01: .spec .spec.x
            2: spec={"x":2} status={"phase":"q"}
               a Update 01: .spec .spec.x
               a Update status02: .status.phase
        "#]],
    );
}

#[test]
fn handles_managed_fields_in_request() {
    check(
        "a updates {spec: {x: 1}}
         a updates {metadata: {managedFields: []}, spec: {x: 1}}
         b updates {spec: {x: 2}}
         b applies {spec: {w: q}}
         b applies {metadata: {managedFields: []}, spec: {w: q}}",
        expect![[r#"
            1: spec={"x":1}
               a Update 01: .spec .spec.x
            2: spec={"x":1}
            3: spec={"x":2}
            4: spec={"w":"q","x":2}
               b Apply 04: .spec.w
               before-first-apply Update 04: .spec .spec.x
            5: metadata.managedFields must be nil
        "#]],
    );
}

#[test]
fn rejects_configurations_that_violate_schema() {
    check(
        "a applies {spec: {x: s}}
         a applies {spec: {z: 1}}
         a applies {spec: {tags: [k, k]}}
         a applies {spec: {parts: [{image: i}]}}
         a applies {spec: {w: 1, x: {}}}",
        expect![[r#"
            1: failed to create typed patch object (/t; example.dev/v1, Kind=Thing): .spec.x: expected numeric (int or float), got string
            2: failed to create typed patch object (/t; example.dev/v1, Kind=Thing): .spec.z: field not declared in schema
            3: failed to create typed patch object (/t; example.dev/v1, Kind=Thing): .spec.tags: duplicate entries for key [="k"]
            4: failed to create typed patch object (/t; example.dev/v1, Kind=Thing): .spec.parts: element 0: associative list with keys has an element that omits all key fields ["name"] (and doesn't have default values for any key fields)
            5: failed to create typed patch object (/t; example.dev/v1, Kind=Thing): errors:
              .spec.w: expected string, got &value.valueUnstructured{Value:1}
              .spec.x: expected numeric (int or float), got map[string]interface {}
        "#]],
    );
}

#[test]
fn migrates_from_client_side_apply() {
    let last =
        r#"{"apiVersion":"example.dev/v1","kind":"Thing","metadata":{"name":"t"},"spec":{"x":1}}"#;
    let annotated = format!(
        "{{metadata: {{annotations: {{kubectl.kubernetes.io/last-applied-configuration: '{last}'}}}}, spec: {{x: 1, w: p}}}}"
    );
    check(
        &format!(
            "kubectl-client-side-apply updates {annotated}\nother applies {{spec: {{x: 2}}}}\nkubectl applies {{spec: {{x: 2, w: q}}}}\nkubectl applies {{spec: {{x: 2}}}}"
        ),
        expect![[r#"
            1: spec={"w":"p","x":1}
               kubectl-client-side-apply Update 01: .spec .metadata.annotations .metadata.annotations.kubectl.kubernetes.io/last-applied-configuration .spec.w .spec.x
            2: Apply failed with 1 conflict: conflict with "kubectl-client-side-apply" using example.dev/v1: .spec.x
            3: Apply failed with 1 conflict: conflict with "kubectl-client-side-apply" using example.dev/v1: .spec.w
            4: spec={"w":"p","x":2}
               kubectl Apply 04: .spec.x
               kubectl-client-side-apply Update 01: .spec .metadata.annotations .metadata.annotations.kubectl.kubernetes.io/last-applied-configuration .spec.w
        "#]],
    );
}

#[test]
fn caps_update_managers_at_ten() {
    let schema = schema();
    let empty = object("{}");
    let mut live = empty.clone();
    for i in 0..11 {
        let mut new = live.clone();
        let tags: Vec<Value> = (0..=i).map(|n| format!("t{n}").into()).collect();
        new.map_mut(&["spec"]).insert("tags".into(), tags.into());
        let now = format!("2020-01-01T00:{:02}:00Z", i + 1);
        field_manager("Thing", &|_| Some(&schema), &|| empty.clone(), &now).update(
            &live,
            &mut new,
            &format!("m{i:02}"),
        );
        new.set_meta("uid", "u");
        live = new;
    }
    let managed = ManagedFields::decode(managed::entries(&live).unwrap()).unwrap();
    let names: Vec<&str> = managed.managers.keys().map(|m| m.name.as_str()).collect();
    assert_eq!(names.len(), 10);
    assert!(names.contains(&"ancient-changes") && !names.contains(&"m01"), "{names:?}");
}
