//! Fuzzes CEL compilation and evaluation. Evaluation must be deterministic and stay within its cost
//! limit.

use std::sync::LazyLock;

use fp_cel::check::Variable;
use fp_cel::library::Library;
use fp_cel::limits::{COST_PER_CALL_MAX, Limits};
use fp_cel::program::{CompileBudget, Env};
use fp_cel::value::read_any;
use fp_cel::{Program, Type};
use fp_go::regexp::Patterns;
use fp_object::Value;
use serde_json::json;

use crate::{FuzzTarget, InputFormat, seeds};

static VALUES: LazyLock<Value> = LazyLock::new(|| {
    json!({
        "self": {"i": 5, "d": 2.5, "s": "the quick h\u{e9}llo", "l": [3, 1, 2], "m": {"a": 1, "b": [2]},
                 "big": "a".repeat(2_000), "many": vec![json!({"x": "y", "n": 1}); 300], "none": null},
        "l": ["b", "a", "c", "a"], "n": [3, 1, 2, -7], "s": "x,y,z", "d": {"a": 1}, "x": [1, "a", 2.5, null],
    })
});

const VARIABLES: [(&str, Type); 4] =
    [("self", Type::Dyn), ("s", Type::String), ("d", Type::Dyn), ("x", Type::Dyn)];

pub const CEL: FuzzTarget = FuzzTarget {
    name: "cel",
    format: InputFormat::Text,
    words: &[
        "self",
        "self.many",
        "self.big",
        ".all(x, ",
        ".exists(x, ",
        ".map(x, ",
        ".filter(x, ",
        ".size()",
        "(",
        ")",
        "[",
        "]",
        "{",
        "}",
        "&&",
        "||",
        "?",
        ":",
        "==",
        "+",
        "-",
        "*",
        "/",
        "%",
        "in",
        "has(",
        "dyn(",
        "int(",
        "uint(",
        "double(",
        "string(",
        "bytes(",
        "timestamp(",
        "duration(",
        "type(",
        ".matches(",
        ".replace(",
        ".split(",
        ".join()",
        ".format([",
        ".find(",
        ".sort()",
        "quantity(",
        "ip(",
        "cidr(",
        "url(",
        "semver(",
        "optional.of(",
        ".?a",
        "[?0]",
        ".orValue(",
        ".optMap(y, ",
        "cel.bind(z, ",
        "math.greatest(",
        "lists.range(",
        "b'\\x00'",
        "r'a'",
        "'''",
        "0x",
        "u",
        "null",
        "true",
        ".flatten()",
        ".transformMap(k, v, ",
        "sets.contains(",
    ],
    seeds: || {
        let recorded = ["expr-spec", "expr-errors", "expr-generated", "libraries"].into_iter();
        let recorded =
            recorded.flat_map(|f| seeds::json_lines(&format!("tests/oracle/cel/{f}.jsonl"), 3));
        let recorded = recorded.filter_map(|line| Some(line["expr"].as_str()?.as_bytes().to_vec()));
        let handwritten = [
            "self.many.all(a, self.many.all(b, self.many.all(c, a.x == b.x && b.n == c.n)))",
            "self.many.map(a, self.big).join('').size() > 0",
            "[1,2,3].map(a, [a,a,a].map(b, [b,b,b].map(c, [c,c,c])))",
            "self.big.matches('(a*)*(a*)*b') || self.big.replace('a', self.big).size() > 1",
            "'%s %d %.20f %x'.format([self, 1, 2.5, self.big])",
        ];
        let handwritten = handwritten.map(|text| text.as_bytes().to_vec());
        let chained =
            ["!", "-", "1+", "a.", "[", "{1:", "x?x:", "self.?a"].map(|text| text.repeat(2_000));
        let chained = chained.map(String::into_bytes);
        handwritten.into_iter().chain(chained).chain(seeds::hostile()).chain(recorded).collect()
    },
    check: |input| {
        let text = std::str::from_utf8(input).expect("the mutator keeps text UTF-8");
        let variables = VARIABLES.map(|(name, ty)| Variable { name, ty });
        let budget = CompileBudget::default();
        let library = Library::json_patch();
        let env = Env { library, variables: &variables, root: None, budget: &budget };
        let Ok(program) = Program::compile(text, &env) else { return };
        let values = VARIABLES.map(|(name, _)| read_any(&VALUES[name]));
        let evaluate = || {
            let (value, cost) = program.eval(&values, &Limits::per_call(&Patterns::default()));
            let aborted = matches!(&value, Err(error) if error.is_fatal());
            assert!(aborted || cost <= COST_PER_CALL_MAX, "{cost}");
            (value.map(|value| value.ty().to_string()).map_err(|e| e.to_string()), cost)
        };
        let once = evaluate();
        assert_eq!(evaluate(), once, "evaluation must be deterministic");
    },
};
