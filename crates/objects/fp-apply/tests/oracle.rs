//! Replays random sequences of writes by several managers, and compares each step with the field
//! manager in k8s.io/apimachinery (`tests/tools/applyoracle`).
//!
//! The test runs `$TOOLS/applyoracle` if it exists, and uses recorded results otherwise.
//! `APPLY_HISTORIES` sets the number of sequences and `APPLY_SEED` the random seed.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use fp_apply::updater::Updater;
use fp_apply::{ConvertError, FieldManager, Set};
use fp_object::meta::Meta;
use fp_object::{Object, Value, json};
use fp_schema::merge::Schema;
use serde_json::json;

const HISTORIES: &str = "2000";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// A kind that the oracle uses, with the schema of each apiVersion.
struct TestKind {
    name: String,
    versions: BTreeMap<String, Schema>,
}

fn kinds() -> BTreeMap<String, TestKind> {
    let text = std::fs::read(root().join("tests/tools/applyoracle/schemas.json")).unwrap();
    let file: Object = serde_json::from_slice(&text).unwrap();
    let component = |name: &str| fp_builtin::openapi::component(name);
    let parse_kind = |kind: &Value| {
        let group = kind["group"].as_str().unwrap();
        let prefix = if group.is_empty() { String::new() } else { format!("{group}/") };
        let mut versions = BTreeMap::new();
        if let Some(name) = kind["component"].as_str() {
            versions.insert(format!("{prefix}v1"), Schema::builtin(name, &component));
        }
        for (version, schema) in kind["versions"].as_object().into_iter().flatten() {
            let schema = match schema {
                Value::Null => Schema::deduced(),
                schema => Schema::custom(schema, &component),
            };
            versions.insert(format!("{prefix}{version}"), schema);
        }
        TestKind { name: kind["kind"].as_str().unwrap().into(), versions }
    };
    file.iter().map(|(name, kind)| (name.clone(), parse_kind(kind))).collect()
}

/// Converts like the oracle: `spec.count` in v1 is `spec.amount` in v2.
fn convert(object: &Object, to: &str) -> Result<Object, ConvertError> {
    let mut out = object.clone();
    let names = match (object.api_version(), to) {
        ("example.dev/v1", "example.dev/v2") => Some(("count", "amount")),
        ("example.dev/v2", "example.dev/v1") => Some(("amount", "count")),
        _ => None,
    };
    if let (Some((from, to)), Some(spec)) =
        (names, out.get_mut("spec").and_then(Value::as_object_mut))
        && let Some(value) = spec.remove(from)
    {
        spec.insert(to.into(), value);
    }
    out.insert("apiVersion".into(), to.into());
    Ok(out)
}

fn replay(test_kind: &TestKind, step: &Value) -> (Result<Object, String>, Duration) {
    let text = |key: &str| step[key].as_str().unwrap_or("");
    let object = |key: &str| step[key].as_object().unwrap().clone();
    let (live, mut new) = (object("live"), object("object"));
    let api_version = live.api_version().to_owned();
    let reset = match text("sub") {
        "" => Set::field(&["status"]),
        _ => Set::union([Set::field(&["metadata"]), Set::field(&["spec"])]),
    };
    let reset: Vec<(String, Set)> =
        test_kind.versions.keys().map(|version| (version.clone(), reset.clone())).collect();
    let empty = json!({"apiVersion": api_version, "kind": test_kind.name});
    let manager = FieldManager {
        updater: Updater {
            api_version: &api_version,
            schema: &|version| test_kind.versions.get(version),
            convert: &convert,
            reset: &reset,
        },
        kind_name: &test_kind.name,
        subresource: text("sub"),
        empty: &|| empty.as_object().unwrap().clone(),
        now: text("now"),
    };
    let start = Instant::now();
    let result = if step["apply"] == true {
        let applied = manager.apply(&live, &new, text("manager"), step["force"] == true);
        applied.map_err(|e| e.to_string())
    } else {
        manager.update(&live, &mut new, text("manager"));
        Ok(new)
    };
    (result, start.elapsed())
}

/// Compares error messages. Go iterates over maps in random order, so messages that depend on that
/// order are treated as equal.
fn same_error(got: &str, want: &str) -> bool {
    let is_order_dependent =
        |text: &str| text.contains("errors:") || text.contains("not declared in schema");
    got == want || is_order_dependent(got) && is_order_dependent(want)
}

#[test]
fn every_step_matches_kubernetes() {
    let kinds = kinds();
    let tool = std::env::var("TOOLS").map(|dir| Path::new(&dir).join("applyoracle"));
    let mut child = None;
    let steps: Box<dyn BufRead> = match tool {
        Ok(tool) if tool.exists() => {
            let var = |name: &str, otherwise: &str| std::env::var(name).unwrap_or(otherwise.into());
            let oracle = child.insert(
                Command::new(tool)
                    .arg("-components")
                    .arg(root().join("crates/objects/fp-builtin/data/openapi.json"))
                    .arg("-schemas")
                    .arg(root().join("tests/tools/applyoracle/schemas.json"))
                    .args(["-histories", &var("APPLY_HISTORIES", HISTORIES)])
                    .args(["-seed", &var("APPLY_SEED", "1")])
                    .stderr(Stdio::null())
                    .stdout(Stdio::piped())
                    .spawn()
                    .unwrap(),
            );
            Box::new(BufReader::new(oracle.stdout.take().unwrap()))
        }
        _ => {
            let recorded = std::fs::File::open(root().join("tests/oracle/apply/steps.jsonl"));
            Box::new(BufReader::new(recorded.unwrap()))
        }
    };
    let (mut n_steps, mut n_mismatches, mut spent) = (0, 0, [(0, Duration::ZERO); 2]);
    for line in steps.lines() {
        let line = line.unwrap();
        let step = json::decode_value(line.as_bytes()).unwrap().0;
        let (got, took) = replay(&kinds[step["kind"].as_str().unwrap()], &step);
        n_steps += 1;
        let (n, sum) = &mut spent[usize::from(step["apply"] == true)];
        (*n, *sum) = (*n + 1, *sum + took);
        let is_same = match (&got, step["error"].as_str()) {
            (Err(got), Some(want)) => same_error(got, want),
            (Ok(got), None) => {
                let want = json::to_go_string(&step["want"]);
                json::to_go_string(got) == want
            }
            _ => false,
        };
        if !is_same {
            n_mismatches += 1;
            if n_mismatches <= 3 {
                let got = got.map(|object| json::to_go_string(&object));
                println!("{line}\ngot {got:?}\n");
            }
        }
    }
    if let Some(mut oracle) = child {
        assert!(oracle.wait().unwrap().success());
    }
    assert!(n_steps > 100, "only {n_steps} steps");
    let [update, apply] = spent.map(|(n, sum)| sum / n.max(1));
    println!("{n_steps} steps: {apply:?} per apply, {update:?} per update");
    assert_eq!(n_mismatches, 0, "mismatches in {n_steps} steps");
}
