//! Tests with worst-case objects and managed fields.

use fp_object::meta::Meta;
use fp_object::{Object, Value, json};
use fp_schema::merge::Schema;
use serde_json::json;

use super::{VERSION, field_manager, object};
use crate::{managed, set};

const NOW: &str = "2020-01-01T00:00:00Z";

/// Runs with the same stack size as the server's threads.
#[test]
fn fields_that_are_too_deep_have_no_manager() {
    let thread = std::thread::Builder::new().stack_size(json::STACK_BYTES);
    thread.spawn(check_depth_limit).unwrap().join().unwrap();
}

fn check_depth_limit() {
    let nest = |levels: usize| {
        let deep = (0..levels).fold(json!({}), |nested, _| json!({"f": nested}));
        json!({"apiVersion": VERSION, "kind": "Free", "metadata": {}, "spec": deep})
    };
    let (schema, empty) = (Schema::deduced(), object("{}"));
    let (schema_for, new_empty) = (|_: &str| Some(&schema), || empty.clone());
    let field_manager = field_manager("Free", &schema_for, &new_empty, NOW);
    for (levels, is_managed) in [(set::DEPTH_MAX - 1, true), (set::DEPTH_MAX, false)] {
        let config = nest(levels).as_object().unwrap().clone();
        let mut new = config.clone();
        field_manager.update(&empty, &mut new, "m");
        assert_eq!(managed::entries(&new).is_some(), is_managed);
        assert_eq!(field_manager.apply(&empty, &config, "m", false).is_ok(), is_managed);
    }
}

/// Updates every field of an object with 1.5 MiB of managed fields, in which each manager owns
/// different fields. The time must depend on the number of fields, not on fields times managers.
#[test]
fn update_scales_to_many_managers_and_fields() {
    let (n_managers, n_fields_per_manager) = (managed::MANAGERS_MAX, 100);
    let field = |m: usize, f: usize| format!("m{m}f{f}");
    let values = |value: &str| {
        let all = (0..n_managers).flat_map(|m| (0..n_fields_per_manager).map(move |f| field(m, f)));
        all.map(|name| (name, value.into())).collect::<Object>()
    };
    let entry = |m: usize| {
        let own = (0..n_fields_per_manager).map(|f| (format!("f:{}", field(m, f)), json!({})));
        json!({"manager": format!("m{m}"), "operation": "Apply", "apiVersion": VERSION,
            "fieldsType": "FieldsV1", "fieldsV1": {"f:spec": own.collect::<Object>()}})
    };
    let mut live = object("{metadata: {uid: u}}");
    live.insert("spec".into(), values("a").into());
    live.set_meta("managedFields", (0..n_managers).map(entry).collect::<Vec<_>>());
    let mut new = live.clone();
    new.insert("spec".into(), values("b").into());
    let (schema, empty) = (Schema::deduced(), object("{}"));
    let start = std::time::Instant::now();
    field_manager("Thing", &|_| Some(&schema), &|| empty.clone(), NOW)
        .update(&live, &mut new, "all");
    let names: Vec<&Value> =
        managed::entries(&new).unwrap().iter().map(|entry| &entry["manager"]).collect();
    assert_eq!(names, ["all"]);
    // The limit allows for a debug build on a busy machine. A quadratic algorithm would take
    // minutes.
    assert!(start.elapsed().as_secs() < 20, "{:?}", start.elapsed());
}
