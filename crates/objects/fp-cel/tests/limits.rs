//! Hostile expressions end soon, and on a small stack.

use std::time::{Duration, Instant};

use fp_cel::check::Variable;
use fp_cel::library::Library;
use fp_cel::limits::Limits;
use fp_cel::program::{Effort, Env, Program};
use fp_cel::value::read_any;
use fp_cel::{Type, Val};

/// A part of what a thread of the server has.
const STACK_BYTES: usize = fp_object::json::STACK_BYTES / 8;

/// Compiles and runs on a thread with a small stack; the first line of what is wrong, or the value.
fn run(text: String) -> String {
    let whole = move || {
        let variables = [
            Variable { name: "x", ty: Type::Dyn },
            Variable { name: "l", ty: Type::list(Type::Int) },
        ];
        let effort = Effort::default();
        let library = Library::kubernetes();
        let env = Env { library, variables: &variables, root: None, effort: &effort };
        let program = match Program::compile(&text, &env) {
            Ok(program) => program,
            Err(error) => return error.to_string().lines().next().unwrap_or("").to_owned(),
        };
        let numbers = serde_json::json!((0..1000).collect::<Vec<i64>>());
        let values = [Val::Optional(None), read_any(&numbers)];
        let (out, _) = program.eval(&values, &Limits::per_call(&effort.patterns));
        out.map_or_else(|error| error.to_string(), |val| val.show())
    };
    let begin = Instant::now();
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(whole);
    let shown = thread.expect("start a thread").join().expect("it fits the stack");
    assert!(begin.elapsed() < Duration::from_secs(20), "took {:?}", begin.elapsed());
    shown
}

fn nested(open: &str, core: &str, close: &str, n: usize) -> String {
    open.repeat(n) + core + &close.repeat(n)
}

#[test]
fn depth() {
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
fn size() {
    assert_eq!(
        run("1 ".repeat(60_000)),
        "ERROR: <input>:-1:0: expression code point size exceeds limit: size: 120000, limit 100000"
    );
    // Each repeats what it is called on.
    assert_eq!(
        run("x".to_owned() + &".optMap(v, optional.of(v).value())".repeat(60)),
        "ERROR: <input>:-1:0: expression node limit exceeded: 200000"
    );
    assert_eq!(run("[".to_owned() + &"[],".repeat(30_000) + "[]]"), "<list>");
    assert_eq!(run("[".to_owned() + &"{},".repeat(30_000) + "{}]"), "<list>");
    assert_eq!(run("[".to_owned() + &"1,".repeat(49_000) + "1].size()"), "49001");
    assert_eq!(run("x.y + ".repeat(120) + "x.y"), "no such overload: _+_");
}

/// Patterns that come with the values take time that no cost tells.
#[test]
fn patterns() {
    let large = r"'b'.matches(r'[\pL\pN]{1,200}' + string(a))";
    let shown = run(format!(r"l.all(a, !{large})"));
    assert!(shown.contains("expression too large"), "{shown}");
    assert_eq!(
        run(r"l.all(a, string(a).matches('^[0-9]{1,' + string(4 + a % 2) + '}$'))".into()),
        "true"
    );
}

/// Types that are trees of themselves.
#[test]
fn types() {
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
fn cost() {
    const LIMIT: &str = "operation cancelled: actual cost limit exceeded";
    assert_eq!(run("l.all(a, l.all(b, l.all(c, a + b + c >= 0)))".into()), LIMIT);
    assert_eq!(run("l.map(a, l.map(b, l)).size() > 0".into()), LIMIT);
    assert_eq!(run("l.all(a, l.exists(b, b / 0 == 1) || true)".into()), LIMIT);
    // What grows does so in place.
    let many = "l.map(a, a)".to_owned() + &".map(a, a)".repeat(20) + ".size()";
    assert_eq!(run(many), "1000");
}
