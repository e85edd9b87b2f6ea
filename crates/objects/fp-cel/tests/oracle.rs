//! Expressions against what Kubernetes' own packages answer, recorded under `tests/oracle/cel`: one
//! line holds a question of `tests/tools/celoracle` and its answer.

#[path = "shared/print.rs"]
mod print;
#[path = "shared/usual.rs"]
mod usual;

use std::collections::BTreeMap;

use fp_cel::check::Variable;
use fp_cel::library::Library;
use fp_cel::limits::Limits;
use fp_cel::program::{Effort, Env, Error, Program};
use fp_cel::value::read_any;
use fp_cel::{Type, Val};
use fp_object::Value;
use serde_json::json;

use print::print;
use usual::usual;

/// `int`, `list(string)`, `map(string, dyn)`, `optional(int)`, and what follows it.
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
                _ => panic!("type {text}"),
            };
            return (ty, rest);
        }
    };
    (simple, rest)
}

/// The answer to a question of the mode `expr`.
fn answer(question: &Value) -> Value {
    let expr = question["expr"].as_str().expect("expr");
    let values = question["values"].as_object().cloned().unwrap_or_default();
    let types: BTreeMap<&str, Type> = question["types"]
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
    let effort = Effort::default();
    let library = Library::kubernetes();
    let env = Env { library, variables: &variables, root: None, effort: &effort };
    let program = match Program::compile(expr, &env) {
        Ok(program) => program,
        Err(Error::Issues(text)) => return json!({ "error": text }),
        Err(why) => {
            return json!({ "error": format!("program instantiation failed: {why}") });
        }
    };
    let bound: Vec<Val<'_>> = names.iter().map(|name| read_any(&values[*name])).collect();
    let (out, cost) = program.eval(&bound, &Limits::per_call(&effort.patterns));
    let range = program.cost();
    let mut answer = json!({ "min": range.min, "max": range.max, "cost": cost });
    match out {
        Ok(val) => answer["value"] = print(&val, |_| None).into(),
        Err(error) => answer["failed"] = error.to_string().into(),
    }
    answer
}

/// What of the recorded answer this crate answers too.
fn expected(recorded: &Value) -> Value {
    let mut recorded = recorded.clone();
    let fields = recorded.as_object_mut().expect("an answer");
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
        let mut question: Value = serde_json::from_str(line).expect(line);
        if question.get("skip").is_some() {
            continue;
        }
        let want = expected(&question["answer"].take());
        if generated {
            let (types, values) = usual();
            (question["types"], question["values"]) = (types, values);
        }
        let got = answer(&question);
        n += 1;
        if got != want {
            let expr = question["expr"].as_str().unwrap_or_default();
            differences.push(format!("{expr}\n   got {got}\n  want {want}"));
        }
    }
    (n, differences)
}

#[test]
fn answers_as_kubernetes() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel");
    let mut n_all = 0;
    for entry in std::fs::read_dir(folder).expect(folder) {
        let path = entry.expect("entry").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !name.starts_with("expr") {
            continue;
        }
        let lines = std::fs::read_to_string(&path).expect("read");
        let (n, differences) = check(&lines, name == "expr-generated.jsonl");
        let shown = differences.join("\n");
        assert!(differences.is_empty(), "{name}: {} of {n}\n{shown}", differences.len());
        n_all += n;
    }
    assert!(n_all > 0, "no questions");
}

/// The vectors of the specification (`tests/tools/celspec`), to which [`answers_as_kubernetes`]
/// gives the answers of Kubernetes' environment: those that it answers as the specification has it.
/// The rest needs what the environment forbids, mostly literals whose members differ in type.
#[test]
fn conforms() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel/expr-spec.jsonl");
    let lines = std::fs::read_to_string(path).expect(path);
    let conforms = |line: &str| {
        let question: Value = serde_json::from_str(line).expect(line);
        let spec = question.get("spec")?;
        let got = answer(&question);
        Some(match spec.get("value") {
            Some(value) => got.get("value") == Some(value),
            None => got.get("value").is_none(),
        })
    };
    let all: Vec<bool> = lines.lines().filter_map(conforms).collect();
    let n_conform = all.iter().filter(|conforms| **conforms).count();
    assert_eq!((n_conform, all.len()), (1111, 1187));
}
