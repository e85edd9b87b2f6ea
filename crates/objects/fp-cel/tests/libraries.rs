//! Compares the function libraries with results recorded from Kubernetes' own packages.
//! `tests/tools/celoracle` generates cases for all functions (`questions`) and evaluates them
//! (`library`).

#[path = "shared/print.rs"]
mod print;

use std::sync::Arc;

use fp_cel::check::Variable;
use fp_cel::library::authorizer::{Attributes, Authorizer, CheckTarget, Decision};
use fp_cel::library::{Cidr, Format, Ip, Library, LibraryUrl, Version};
use fp_cel::limits::Limits;
use fp_cel::program::{CompileBudget, Env, Error, Program};
use fp_cel::value::read_any;
use fp_cel::{Type, Val};
use fp_go::quantity::Quantity;
use fp_go::quote;
use fp_object::Value;
use serde_json::json;

use print::print;

const COST_ERROR: &str = "operation cancelled: actual cost limit exceeded";

fn print_opaque(val: &Val<'_>) -> Option<String> {
    let show = |name: &str, text: String| Some(format!("{name}({})", quote(&text)));
    if let Some(value) = val.downcast::<Quantity>() {
        return show("quantity", value.to_string());
    }
    if let Some(value) = val.downcast::<Version>() {
        return show("semver", value.to_string());
    }
    if let Some(value) = val.downcast::<Ip>() {
        return show("ip", value.0.to_string());
    }
    if let Some(value) = val.downcast::<Cidr>() {
        return show("cidr", value.0.to_string());
    }
    if let Some(value) = val.downcast::<LibraryUrl>() {
        return show("url", value.to_string());
    }
    val.downcast::<Format>().and_then(|value| show("format", value.name.into()))
}

/// Mirrors the function of the same name in celoracle.
fn decide(attributes: &Attributes) -> Decision {
    let user = match &attributes.service_account {
        Some((namespace, name)) => format!("system:serviceaccount:{namespace}:{name}"),
        None => "alice".into(),
    };
    let none = fp_cel::library::authorizer::Resource::default();
    let (path, r) = match &attributes.target {
        CheckTarget::Path(path) => (&**path, &none),
        CheckTarget::Resource(resource) => ("", resource),
    };
    let version = if path.is_empty() { "*" } else { "" };
    let reason = format!(
        "user={user} verb={} path={path} group={} version={version} resource={}/{} namespace={} name={} fields=[] <nil> labels= <nil>",
        attributes.verb, r.group, r.resource, r.subresource, r.namespace, r.name,
    );
    let error = (&*r.resource == "broken").then(|| "broken is broken".into());
    let allowed = path == "/healthz" || &*r.resource == "pods";
    Decision { allowed, reason: reason.into(), error }
}

fn variables() -> (Vec<Variable>, Value) {
    let list = Type::list;
    let types = [
        ("d", Type::Dyn),
        ("e", Type::Dyn),
        ("l", list(Type::String)),
        ("m", Type::map(Type::String, list(Type::Int))),
        ("n", list(Type::Int)),
        ("s", Type::String),
        ("u", list(Type::Double)),
        ("x", Type::Dyn),
        ("authorizer", Type::Opaque("kubernetes.authorization.Authorizer")),
    ];
    let values = json!({
        "s": "the quick brown fox jumps over the lazy dog: \u{e9} \u{65e5}\u{672c} \u{1f600}",
        "l": ["b", "a", "c", "a", "d\u{142}ugi", ""],
        "n": [3, 1, 2, 3, -7],
        "d": {"a": 1},
        "m": {"a": [1, 2], "b": []},
        "u": [1.5, -0.5, 1e10],
        "e": [],
        "x": [1, "a", 2.5, null],
    });
    (types.map(|(name, ty)| Variable { name, ty }).into(), values)
}

fn evaluate(expr: &str, variables: &[Variable], values: &[Val<'_>]) -> Value {
    let budget = CompileBudget::default();
    let env = Env { library: Library::json_patch(), variables, root: None, budget: &budget };
    let program = match Program::compile(expr, &env) {
        Ok(program) => program,
        Err(Error::Issues(text)) => return json!({ "error": text }),
        Err(reason) => {
            return json!({ "error": format!("program instantiation failed: {reason}") });
        }
    };
    let (out, cost) = program.eval(values, &Limits::per_call(&budget.patterns));
    let range = program.cost();
    let mut result = json!({ "min": range.min, "max": range.max, "cost": cost });
    match out {
        Ok(val) => result["value"] = print(&val, print_opaque).into(),
        Err(error) => result["failed"] = error.to_string().into(),
    }
    if result["failed"] == COST_ERROR {
        result.as_object_mut().expect("an object").remove("cost");
    }
    result
}

#[test]
fn libraries_match_kubernetes() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/oracle/cel/libraries.jsonl");
    let recorded = std::fs::read_to_string(path).expect(path);
    let (variables, stored) = variables();
    let authorizer = Val::opaque(Authorizer::new(Arc::new(decide)));
    let values: Vec<Val<'_>> = variables
        .iter()
        .map(|v| stored.get(v.name).map_or_else(|| authorizer.clone(), read_any))
        .collect();
    let (mut n, mut differences) = (0, Vec::new());
    for line in recorded.lines() {
        let mut want: Value = serde_json::from_str(line).expect(line);
        let fields = want.as_object_mut().expect("an object");
        let expr = fields.remove("expr").expect("an expression");
        let expr = expr.as_str().expect("text");
        fields.remove("type");
        if fields.contains_key("error") {
            fields.remove("min");
            fields.remove("max");
        }
        n += 1;
        if fields.get("failed").is_some_and(|f| f == COST_ERROR) {
            // We stop before doing work that exceeds the limit, so the final cost differs.
            fields.remove("cost");
        }
        let got = evaluate(expr, &variables, &values);
        if got != want {
            differences.push(format!("{expr}\n   got {got}\n  want {want}"));
        }
    }
    assert!(differences.is_empty(), "{} of {n}\n{}", differences.len(), differences.join("\n"));
}
