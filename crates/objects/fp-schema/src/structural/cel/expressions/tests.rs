//! Rules against what Kubernetes' own packages answer (`tests/tools/celoracle rule`): the first
//! line of the recorded file is schema, value and old value, the others are a rule and its answer
//! each.

use fp_cel::limits::Limits;
use fp_cel::value::read;
use fp_go::regexp::Patterns;
use serde_json::{Value, json};

use crate::structural::Structural;

/// What a rule at the root of the schema is worth.
fn answer(given: &Value, rule: &str) -> Value {
    let mut schema = given["schema"].clone();
    schema["x-kubernetes-validations"] = json!([{"rule": rule}]);
    let compiled = Structural::compile(&schema).expect("a schema");
    let set = compiled.root().rules.as_ref().expect("rules");
    let decl = set.decl.as_deref().expect("a visible schema");
    let program = match &set.list[0].program {
        None => return json!({}),
        Some(Err(why)) => return json!({ "error": why }),
        Some(Ok(program)) => program,
    };
    let val = |key: &str| read(&given[key], decl).expect("a value of the schema");
    let values = [val("value"), val("old")];
    let (out, cost) = program.eval(&values, &Limits::per_call(&Patterns::default()));
    let mut answer = json!({ "max": program.cost().max, "cost": cost });
    match out {
        Ok(val) => answer["value"] = val.show().into(),
        Err(error) => answer["failed"] = error.to_string().into(),
    }
    answer
}

/// Compares a recorded file.
fn check(file: &str) {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel/");
    let text = std::fs::read_to_string(format!("{folder}{file}")).expect(file);
    let mut lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    let given = lines.next().expect("what is given");
    let (mut n, mut differences) = (0, Vec::new());
    for line in lines {
        let rule = line["rule"].as_str().expect("a rule");
        let mut want = line.get("answer").unwrap_or(&line).clone();
        let fields = want.as_object_mut().expect("an answer");
        let with_error = fields.contains_key("error");
        fields.retain(|key, _| match key.as_str() {
            "error" => true,
            "max" | "cost" | "value" | "failed" => !with_error,
            _ => false,
        });
        let got = answer(&given, rule);
        n += 1;
        if got != want {
            differences.push(format!("{rule}\n   got {got}\n  want {want}"));
        }
    }
    let shown = differences.join("\n");
    assert!(differences.is_empty(), "{} of {n}\n{shown}", differences.len());
}

#[test]
fn answers_as_kubernetes() {
    check("rules.jsonl");
}

/// Of the function libraries, over all kinds of fields: `celoracle rules`, answered by `typed`.
#[test]
fn libraries_answer_as_kubernetes() {
    check("rules-libraries.jsonl");
}
