//! Generates random expressions, most of them well typed, as input for `tests/tools/celoracle
//! expr`.
//!
//! Usage: `cargo run -p fp-cel --example questions -- <seed> <n>`.

#[path = "../tests/shared/usual.rs"]
mod usual;

use serde_json::json;

use usual::standard_variables;

/// The `splitmix64` generator, which is tiny and produces the same sequence on every platform.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    fn pick<'t>(&mut self, from: &[&'t str]) -> &'t str {
        from[self.below(from.len())]
    }
}

#[derive(Clone, Copy)]
enum ExprType {
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    Ints,
    Strings,
    Map,
    Any,
    OptionalInt,
}

const ALL_TYPES: [ExprType; 13] = [
    ExprType::Bool,
    ExprType::Int,
    ExprType::Uint,
    ExprType::Double,
    ExprType::String,
    ExprType::Bytes,
    ExprType::Duration,
    ExprType::Timestamp,
    ExprType::Ints,
    ExprType::Strings,
    ExprType::Map,
    ExprType::Any,
    ExprType::OptionalInt,
];

struct Generator {
    random: Random,
    n_vars: usize,
}

/// Returns the expression templates for a type. `B I U D S Y R T L N M A O` are placeholders for
/// subexpressions, in the order of [`ExprType`]. `#` and `$` are new variables, and `@i` and `@s`
/// use `#` as an integer or a string.
fn templates(ty: ExprType) -> &'static [&'static str] {
    match ty {
        ExprType::Bool => &[
            "true",
            "false",
            "b",
            "(B && B)",
            "(B || B)",
            "!B",
            "(I == I)",
            "(S != S)",
            "(I < I)",
            "(S <= S)",
            "(D > D)",
            "(I >= D)",
            "(U < I)",
            "(L == L)",
            "(N == N)",
            "(M == M)",
            "(I in L)",
            "(S in N)",
            "(S in M)",
            "S.contains(S)",
            "S.startsWith(S)",
            "S.endsWith(S)",
            "S.matches('^[a-z]+$')",
            "S.matches(S)",
            "has(m.a)",
            "has(x.a.b)",
            "has(x.b)",
            "L.all(#, @i > I)",
            "L.exists(#, @i == I)",
            "L.exists_one(#, @i == I)",
            "N.all(#, @s.size() > I)",
            "M.exists(#, @s == S)",
            "M.all(#, m[@s] > I)",
            "L.exists(#, $, @i + $ > I)",
            "M.all(#, $, @s != S || $ == I)",
            "(B ? B : B)",
            "(A == A)",
            "O.hasValue()",
            "(T < T)",
            "(R >= R)",
            "(Y == Y)",
            "(type(I) == int)",
            "(type(x) == map)",
            "(I in [1, 2, 3])",
            "(S in ['a', 'b'])",
            "(D in [1.0, 2.5])",
            "bool('true')",
            "(x.a.b == I)",
            "(A in L)",
            "(I in x.l)",
            "(null == A)",
            "L.existsOne(#, $, @i > I)",
            "matches(S, S)",
            "(O == O)",
            "x.l.all(#, # > 0)",
        ],
        ExprType::Int => &[
            "0",
            "1",
            "-1",
            "3",
            "7",
            "9223372036854775807",
            "i",
            "j",
            "(I + I)",
            "(I - I)",
            "(I * I)",
            "(I / I)",
            "(I % I)",
            "-I",
            "size(S)",
            "S.size()",
            "L.size()",
            "size(M)",
            "size(Y)",
            "L[I]",
            "l[0]",
            "l[1]",
            "m.a",
            "m['b']",
            "M[S]",
            "(B ? I : I)",
            "int(D)",
            "int(U)",
            "int('42')",
            "int(S)",
            "O.orValue(I)",
            "O.value()",
            "T.getFullYear()",
            "T.getHours('+02:00')",
            "R.getMinutes()",
            "T.getDayOfWeek()",
            "T.getMonth()",
            "T.getDayOfYear('-07:30')",
            "x.a.b",
            "x.l[0]",
            "int(T)",
            "L.map(#, @i)[0]",
            "(B ? l : [I])[0]",
            "T.getMilliseconds()",
            "L[?I].orValue(I)",
            "m[?S].orValue(I)",
        ],
        ExprType::Uint => &[
            "0u",
            "1u",
            "42u",
            "uint(I)",
            "uint(D)",
            "(U + U)",
            "(U - U)",
            "(U * U)",
            "(U / U)",
            "(U % U)",
            "uint('7')",
        ],
        ExprType::Double => &[
            "0.0",
            "1.5",
            "-2.25",
            "1e10",
            "d",
            "(D + D)",
            "(D - D)",
            "(D * D)",
            "(D / D)",
            "double(I)",
            "double('2.5')",
            "(B ? D : D)",
            "-D",
            "double(S)",
        ],
        ExprType::String => &[
            "''",
            "'a'",
            "'ab'",
            "'hello'",
            "'h\u{e9}llo'",
            "s",
            "t",
            "(S + S)",
            "string(I)",
            "string(D)",
            "string(B)",
            "string(T)",
            "string(R)",
            "(B ? S : S)",
            "N[0]",
            "N[I]",
            "string(Y)",
            "string(U)",
            "'%s'.format([S])",
            "S.lowerAscii()",
            "S.upperAscii()",
            "S.substring(I)",
            "S.replace(S, S)",
            "N.join(S)",
            "S.trim()",
            "S.charAt(I)",
            "N.map(#, @s + S)[0]",
            "x.s",
        ],
        ExprType::Bytes => &["b''", "b'abc'", "bytes(S)", "(Y + Y)", "b'\\x01\\xff'"],
        ExprType::Duration => &[
            "duration('1h')",
            "duration('1.5s')",
            "duration('-3m')",
            "(R + R)",
            "(R - R)",
            "(T - T)",
            "duration(S)",
        ],
        ExprType::Timestamp => &[
            "timestamp('2024-02-29T12:30:45.123Z')",
            "timestamp('1999-12-31T23:59:59+01:00')",
            "(T + R)",
            "(T - R)",
            "timestamp(I)",
        ],
        ExprType::Ints => &[
            "[]",
            "[1]",
            "[1, 2, 3]",
            "[I, I]",
            "l",
            "(L + L)",
            "L.map(#, @i * I)",
            "L.filter(#, @i > I)",
            "L.map(#, @i > I, @i)",
            "(B ? L : L)",
            "[I, ?O]",
            "x.l",
            "L.transformList(#, $, @i + $)",
            "L.transformList(#, $, B, $)",
            "L.slice(0, I)",
            "L.reverse()",
            "L.sort()",
            "L.distinct()",
            "N.map(#, @s.size())",
            "M.map(#, m[@s])",
            "lists.range(I)",
            "L.sortBy(#, -@i)",
        ],
        ExprType::Strings => &[
            "['a']",
            "['a', 'b']",
            "[S, S]",
            "n",
            "(N + N)",
            "N.map(#, @s + S)",
            "N.filter(#, @s != S)",
            "M.map(#, @s)",
            "S.split(S)",
            "L.map(#, string(@i))",
        ],
        ExprType::Map => &[
            "{}",
            "{'a': 1}",
            "{S: I}",
            "m",
            "{'a': I, S: I}",
            "{?S: O}",
            "(B ? M : M)",
            "N.transformMap(#, $, $.size() > I, @i).transformMapEntry(#, $, {string(@i): $})",
            "L.transformMapEntry(#, $, {string(@i): $})",
            "M.transformMap(#, $, $ + I)",
        ],
        ExprType::Any => &[
            "dyn(I)",
            "dyn(S)",
            "dyn(L)",
            "x",
            "x.a",
            "x.l",
            "x.n",
            "dyn(D)",
            "dyn(B)",
            "x.q",
            "dyn(U)",
            "x[S]",
            "(B ? x : x.a)",
        ],
        ExprType::OptionalInt => &[
            "optional.of(I)",
            "optional.none()",
            "m.?a",
            "m.?q",
            "m[?S]",
            "l[?I]",
            "O.or(O)",
            "O.optMap(#, @i + I)",
            "O.optFlatMap(#, m.?a)",
            "x.?a.?b",
            "L.first()",
            "L.last()",
        ],
    }
}

/// Returns whether a template has no subexpression placeholders.
fn is_leaf(template: &str) -> bool {
    let unquoted = template.split('\'').step_by(2);
    unquoted.flat_map(str::chars).all(|c| !"BIUDSYRTLMAON".contains(c))
}

impl Generator {
    fn expr(&mut self, ty: ExprType, depth: usize) -> String {
        // Occasionally use the wrong type.
        let ty = if self.random.below(60) == 0 {
            ALL_TYPES[self.random.below(ALL_TYPES.len())]
        } else {
            ty
        };
        let all = templates(ty);
        let leaves: Vec<&str> = all.iter().copied().filter(|template| is_leaf(template)).collect();
        let template = if depth == 0 { self.random.pick(&leaves) } else { self.random.pick(all) };
        let n = self.n_vars;
        self.n_vars += 2;
        let mut out = String::new();
        let mut chars = template.chars().peekable();
        let mut quoted = false;
        while let Some(c) = chars.next() {
            let inner = match c {
                '\'' => {
                    quoted = !quoted;
                    None
                }
                _ if quoted => None,
                'B' => Some(ExprType::Bool),
                'I' => Some(ExprType::Int),
                'U' => Some(ExprType::Uint),
                'D' => Some(ExprType::Double),
                'S' => Some(ExprType::String),
                'Y' => Some(ExprType::Bytes),
                'R' => Some(ExprType::Duration),
                'T' => Some(ExprType::Timestamp),
                'L' => Some(ExprType::Ints),
                'N' => Some(ExprType::Strings),
                'M' => Some(ExprType::Map),
                'A' => Some(ExprType::Any),
                'O' => Some(ExprType::OptionalInt),
                _ => None,
            };
            // A capital letter inside an identifier is not a placeholder.
            let in_identifier = out.ends_with(|p: char| p.is_ascii_alphanumeric());
            match (inner, c) {
                (Some(ty), _) if !in_identifier => out.push_str(&self.expr(ty, depth - 1)),
                (_, '#') => out.push_str(&format!("v{n}")),
                (_, '$') => out.push_str(&format!("v{}", n + 1)),
                (_, '@') if !quoted => {
                    chars.next();
                    out.push_str(&format!("v{n}"));
                }
                _ => out.push(c),
            }
        }
        out
    }
}

fn main() {
    let args: Vec<u64> = std::env::args().skip(1).filter_map(|arg| arg.parse().ok()).collect();
    let [seed, n] = args[..] else { panic!("usage: questions <seed> <n>") };
    let mut generator = Generator { random: Random(seed), n_vars: 0 };
    let (types, values) = standard_variables();
    for _ in 0..n {
        let ty = ALL_TYPES[generator.random.below(ALL_TYPES.len())];
        let depth = 1 + generator.random.below(4);
        generator.n_vars = 0;
        let expr = generator.expr(ty, depth);
        println!("{}", json!({ "expr": expr, "types": types, "values": values }));
    }
}
