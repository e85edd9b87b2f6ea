//! Tests that hostile expressions finish quickly and do not overflow a small stack.

use std::time::{Duration, Instant};

use fp_cel::check::Variable;
use fp_cel::library::Library;
use fp_cel::limits::Limits;
use fp_cel::program::{CompileBudget, Env, Program};
use fp_cel::value::read_any;
use fp_cel::{Type, Val};

/// A fraction of a server thread's stack.
const STACK_BYTES: usize = fp_object::json::STACK_BYTES / 8;

/// Compiles and evaluates an expression on a small stack. Returns the value or the first line of
/// the error.
fn run(text: String) -> String {
    let compile_and_eval = move || {
        let variables = [
            Variable { name: "x", ty: Type::Dyn },
            Variable { name: "l", ty: Type::list(Type::Int) },
        ];
        let budget = CompileBudget::default();
        let library = Library::kubernetes();
        let env = Env { library, variables: &variables, root: None, budget: &budget };
        let program = match Program::compile(&text, &env) {
            Ok(program) => program,
            Err(error) => return error.to_string().lines().next().unwrap_or("").to_owned(),
        };
        let numbers = serde_json::json!((0..1000).collect::<Vec<i64>>());
        let values = [Val::Optional(None), read_any(&numbers)];
        let (out, _) = program.eval(&values, &Limits::per_call(&budget.patterns));
        out.map_or_else(|error| error.to_string(), |val| val.to_go_string())
    };
    let start = Instant::now();
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(compile_and_eval);
    let output = thread.expect("start a thread").join().expect("the thread does not panic");
    assert!(start.elapsed() < Duration::from_secs(20), "took {:?}", start.elapsed());
    output
}

fn nested(open: &str, core: &str, close: &str, n: usize) -> String {
    open.repeat(n) + core + &close.repeat(n)
}

#[test]
fn limits_nesting_depth() {
    const TOO_DEEP: &str = "ERROR: <input>:-1:0: expression recursion limit exceeded: 250";
    for n in [1_000, 30_000] {
        assert_eq!(run(nested("(", "1", ")", n)), TOO_DEEP);
        assert_eq!(run(nested("[", "1", "]", n)), TOO_DEEP);
        assert_eq!(run(nested("x[", "1", "]", n)), TOO_DEEP);
        assert_eq!(run("1+".repeat(n) + "1"), TOO_DEEP);
        assert_eq!(run("x".to_owned() + &".y".repeat(n)), TOO_DEEP);
        assert_eq!(run("true ? 1 : ".repeat(n.min(9_000)) + "1"), TOO_DEEP);
    }
    assert_eq!(run("!".repeat(90_001) + "true"), "false");
    assert_eq!(run(nested("(", "1", ")", 240)), "1");
    assert_eq!(run(nested("[", "1", "]", 240)), "<list>");
    assert_eq!(run(nested("size([", "1", "]) + 1", 100)), "2");
    assert_eq!(run("1+".repeat(240) + "1"), "241");
    assert_eq!(run("true ? 1 : ".repeat(240) + "1"), "1");
    assert_eq!(run(nested("[1].map(v, ", "1", ")", 120)), "<list>");
    assert_eq!(run(nested("{'a': ", "1", "}", 240)), "<map>");
    assert_eq!(run("true && ".repeat(10_000) + "true"), "true");
}

#[test]
fn limits_expression_size() {
    assert_eq!(
        run("1 ".repeat(60_000)),
        "ERROR: <input>:-1:0: expression code point size exceeds limit: size: 120000, limit 100000"
    );
    // Each `optMap` duplicates its target.
    assert_eq!(
        run("x".to_owned() + &".optMap(v, optional.of(v).value())".repeat(60)),
        "ERROR: <input>:-1:0: expression node limit exceeded: 200000"
    );
    assert_eq!(run("[".to_owned() + &"[],".repeat(30_000) + "[]]"), "<list>");
    assert_eq!(run("[".to_owned() + &"{},".repeat(30_000) + "{}]"), "<list>");
    assert_eq!(run("[".to_owned() + &"1,".repeat(49_000) + "1].size()"), "49001");
    assert_eq!(run("x.y + ".repeat(120) + "x.y"), "no such overload: _+_");
}

/// The cost model does not cover compiling patterns that are built at run time.
#[test]
fn limits_dynamic_patterns() {
    let large = r"'b'.matches(r'[\pL\pN]{1,200}' + string(a))";
    let output = run(format!(r"l.all(a, !{large})"));
    assert!(output.contains("cost limit exceeded"), "{output}");
    assert_eq!(
        run(r"l.all(a, string(a).matches('^[0-9]{1,' + string(4 + a % 2) + '}$'))".into()),
        "true"
    );
}

/// Types can double in size with every step.
#[test]
fn limits_type_size() {
    let mut text = "[1]".to_owned();
    for _ in 0..60 {
        text.push_str(".map(v, {'a': [v, v]})");
    }
    assert_eq!(run(text), "<list>");
    let mut text = "[]".to_owned();
    for _ in 0..60 {
        text.push_str(".map(v, {v: v})");
    }
    assert!(run(text).contains("type is too large"));
}

#[test]
fn limits_runtime_cost() {
    const LIMIT: &str = "operation cancelled: actual cost limit exceeded";
    assert_eq!(run("l.all(a, l.all(b, l.all(c, a + b + c >= 0)))".into()), LIMIT);
    assert_eq!(run("l.map(a, l.map(b, l)).size() > 0".into()), LIMIT);
    assert_eq!(run("l.all(a, l.exists(b, b / 0 == 1) || true)".into()), LIMIT);
    // Accumulators grow in place instead of being copied.
    let many = "l.map(a, a)".to_owned() + &".map(a, a)".repeat(20) + ".size()";
    assert_eq!(run(many), "1000");
}

#[test]
fn extreme_numbers_in_strings_do_not_panic() {
    assert_eq!(run("'%.70000e'.format([1.0]).size()".into()), "70000");
    assert!(run("timestamp(0).getHours('-2147483648:00')".into()).starts_with("strconv.Atoi"));
}

#[test]
fn limits_work_on_values_that_double() {
    const EXCEEDED: &str = "operation cancelled: actual cost limit exceeded";
    assert_eq!(run(format!("[l]{}[0].size()", ".map(v, v + v)".repeat(5))), "32000");
    assert_eq!(run(format!("[l]{}[0].size()", ".map(v, v + v)".repeat(24))), EXCEEDED);
    for seed in ["'aaaaaaaa'", "b'aaaaaaaa'"] {
        let doubled = format!("[dyn({seed})]{}.size()", ".map(v, dyn(v + v))".repeat(25));
        assert_eq!(run(doubled), EXCEEDED, "{seed}");
    }
    let copies = "l.map(n, 'aaaaaaaaaaaaaaa'.replace('', b)).size() > 0";
    assert_eq!(run(format!("['{}'].all(b, {copies})", "a".repeat(10_000))), EXCEEDED);
    let copies = "l.map(n, [0].transformMapEntry(k, v, m)).size() > 0";
    assert_eq!(run(format!("[l.transformMap(k, v, v)].all(m, {copies})")), EXCEEDED);
    let tree = format!("[dyn(l)]{}", ".map(v, dyn([v, v, v, v]))".repeat(30));
    for test in ["v == v", "v in [v]", "'%s'.format([v]) != ''", "sets.contains([v], [v])"] {
        assert_eq!(run(format!("{tree}.all(v, {test})")), EXCEEDED, "{test}");
    }
    assert_eq!(run(format!("{tree}.all(v, l.all(n, size(v) == 4))")), "true");
}

#[test]
fn limits_work_that_kubernetes_does_not_count() {
    const EXCEEDED: &str = "operation cancelled: actual cost limit exceeded";
    let literal = format!("[i,{}]", ["1"; 10_000].join(","));
    assert_eq!(run(format!("l.map(i, {literal}).size()")), EXCEEDED);
    let long = format!("['{}']{}", "a".repeat(1000), ".map(v, dyn(v + v))".repeat(9));
    for test in ["!(s in ['a', 'b'])", "{s: 1}.size() > 0", "{'a': 1}[s] == 1 || true"] {
        assert_eq!(run(format!("{long}.all(s, l.all(i, l.all(j, {test})))")), EXCEEDED, "{test}");
    }
}
