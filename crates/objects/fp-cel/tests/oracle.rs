//! Compares expression results with those recorded from Kubernetes' own packages in
//! `tests/oracle/cel`. Each line holds an input for `tests/tools/celoracle` and its output.

#[path = "shared/print.rs"]
mod print;
#[path = "shared/usual.rs"]
mod usual;

use std::collections::BTreeMap;

use fp_cel::check::Variable;
use fp_cel::library::Library;
use fp_cel::limits::Limits;
use fp_cel::program::{CompileBudget, Env, Error, Program};
use fp_cel::value::read_any;
use fp_cel::{Type, Val};
use fp_object::Value;
use serde_json::json;

use print::print;
use usual::standard_variables;

/// Parses a type such as `int`, `list(string)`, `map(string, dyn)` or `optional(int)`. Returns it
/// and the remaining input.
fn parse_type(text: &str) -> (Type, &str) {
    let text = text.trim_start();
    let end = text.find(['(', ')', ',', ' ']).unwrap_or(text.len());
    let (name, mut rest) = text.split_at(end);
    let simple = match name {
        "dyn" => Type::Dyn,
        "bool" => Type::Bool,
        "int" => Type::Int,
        "uint" => Type::Uint,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "null" => Type::Null,
        "duration" => Type::Duration,
        "timestamp" => Type::Timestamp,
        _ => {
            let mut params = Vec::new();
            while let Some(after) = rest.strip_prefix(['(', ',']) {
                let (param, left) = parse_type(after);
                params.push(param);
                rest = left;
            }
            let rest = rest.strip_prefix(')').expect(text);
            let ty = match (name, &params[..]) {
                ("list", [item]) => Type::list(item.clone()),
                ("map", [key, value]) => Type::map(key.clone(), value.clone()),
                ("optional", [inner]) => Type::optional(inner.clone()),
                _ => panic!("unknown type {text}"),
            };
            return (ty, rest);
        }
    };
    (simple, rest)
}

/// Evaluates a test case like celoracle's `expr` mode.
fn evaluate(case: &Value) -> Value {
    let expr = case["expr"].as_str().expect("expr");
    let values = case["values"].as_object().cloned().unwrap_or_default();
    let types: BTreeMap<&str, Type> = case["types"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, ty)| (name.as_str(), parse_type(ty.as_str().expect("type")).0))
        .collect();
    let names: Vec<&'static str> =
        values.keys().map(|name| &*Box::leak(name.clone().into_boxed_str())).collect();
    let variables: Vec<Variable> = names
        .iter()
        .map(|name| Variable { name, ty: types.get(name).cloned().unwrap_or(Type::Dyn) })
        .collect();
    let budget = CompileBudget::default();
    let library = Library::kubernetes();
    let env = Env { library, variables: &variables, root: None, budget: &budget };
    let program = match Program::compile(expr, &env) {
        Ok(program) => program,
        Err(Error::Issues(text)) => return json!({ "error": text }),
        Err(reason) => {
            return json!({ "error": format!("program instantiation failed: {reason}") });
        }
    };
    let bound: Vec<Val<'_>> = names.iter().map(|name| read_any(&values[*name])).collect();
    let (out, cost) = program.eval(&bound, &Limits::per_call(&budget.patterns));
    let range = program.cost();
    let mut result = json!({ "min": range.min, "max": range.max, "cost": cost });
    match out {
        Ok(val) => result["value"] = print(&val, |_| None).into(),
        Err(error) => result["failed"] = error.to_string().into(),
    }
    result
}

/// Returns the recorded result without the fields that this crate does not produce.
fn expected(recorded: &Value) -> Value {
    let mut recorded = recorded.clone();
    let fields = recorded.as_object_mut().expect("an object");
    fields.remove("type");
    if fields.contains_key("error") {
        fields.remove("min");
        fields.remove("max");
    }
    recorded
}

fn check(lines: &str, generated: bool) -> (usize, Vec<String>) {
    let mut differences = Vec::new();
    let mut n = 0;
    for line in lines.lines().filter(|line| !line.is_empty()) {
        let mut case: Value = serde_json::from_str(line).expect(line);
        if case.get("skip").is_some() {
            continue;
        }
        let want = expected(&case["answer"].take());
        if generated {
            let (types, values) = standard_variables();
            (case["types"], case["values"]) = (types, values);
        }
        let got = evaluate(&case);
        n += 1;
        if got != want {
            let expr = case["expr"].as_str().unwrap_or_default();
            differences.push(format!("{expr}\n   got {got}\n  want {want}"));
        }
    }
    (n, differences)
}

#[test]
fn results_match_kubernetes() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel");
    let mut n_all = 0;
    for entry in std::fs::read_dir(dir).expect(dir) {
        let path = entry.expect("entry").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !name.starts_with("expr") {
            continue;
        }
        let lines = std::fs::read_to_string(&path).expect("read");
        let (n, differences) = check(&lines, name == "expr-generated.jsonl");
        let report = differences.join("\n");
        assert!(differences.is_empty(), "{name}: {} of {n}\n{report}", differences.len());
        n_all += n;
    }
    assert!(n_all > 0, "no test cases found");
}

/// Counts the CEL conformance vectors (`tests/tools/celspec`) whose result matches the
/// specification. The others need features that Kubernetes disables, mostly literals with mixed
/// element types. [`results_match_kubernetes`] checks all of them against Kubernetes.
#[test]
fn conforms_to_spec() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel/expr-spec.jsonl");
    let lines = std::fs::read_to_string(path).expect(path);
    let conforms = |line: &str| {
        let case: Value = serde_json::from_str(line).expect(line);
        let spec = case.get("spec")?;
        let got = evaluate(&case);
        Some(match spec.get("value") {
            Some(value) => got.get("value") == Some(value),
            None => got.get("value").is_none(),
        })
    };
    let all: Vec<bool> = lines.lines().filter_map(conforms).collect();
    let n_conform = all.iter().filter(|conforms| **conforms).count();
    assert_eq!((n_conform, all.len()), (1111, 1187));
}
