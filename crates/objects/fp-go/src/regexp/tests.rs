//! Tests that patterns match and fail as they do in Go, with the same error messages.

use super::*;

/// Returns `"true"` or `"false"` depending on whether the pattern matches, or the compile error.
fn check(pattern: &str, text: &str) -> String {
    match compile(pattern, &Budget::default()) {
        Ok(regex) => regex.is_match(text, &Budget::default()).expect(pattern).to_string(),
        Err(reason) => reason,
    }
}

#[test]
fn accepts_go_syntax() {
    let cases = [
        (r"^\d+$", "12", "true"),
        (r"^\101\60$", "A0", "true"),
        (r"(?)^a{01}$", "a{01}", "true"),
        (r"^(?P<1>a)$", "a", "true"),
        (r"^\d+$", "\u{0663}", "false"),
        (r"^[\w.-]+$", "a-b.c_d", "true"),
        (r"^[\w.-]+$", "\u{e9}", "false"),
        (r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", "a-b", "true"),
        (r"^{[a-z]}$", "{b}", "true"),
        (r"^[[a]+$", "[a", "true"),
        (r"^[a&&b]$", "&", "true"),
        (r"^[+--]$", ",", "true"),
        (r"^[a-z-9]+$", "b-9", "true"),
        (r"^[]a]$", "]", "true"),
        (r"^[^]a]$", "b", "true"),
        (r"^[A-Za-z0-9_\-./]+$", "a/b-c", "true"),
        (r"^\Qa.b\E$", "a.b", "true"),
        (r"^\Qa.b\E$", "axb", "false"),
        (r"^a\/b$", "a/b", "true"),
        (r"^\<$", "<", "true"),
        (r"^(?i)ab$", "AB", "true"),
        (r"^(?:a|b)+?$", "ab", "true"),
        (r"^[[:alpha:]]+$", "ab", "true"),
        (r"^[[:]+$", "[:", "true"),
        (r"^\p{Lu}\pL$", "Ab", "true"),
        (r"^(?P<x>a)(?<y>b)$", "ab", "true"),
        (r"^a{2,3}$", "aaa", "true"),
        (r"^[0-9A-Fa-f]{8}-[0-9a-f]{4}$", "0123abcd-0123", "true"),
    ];
    for (pattern, text, want) in cases {
        assert_eq!(check(pattern, text), want, "{pattern} on {text}");
    }
}

#[test]
fn rejects_invalid_patterns_like_go() {
    let cases = [
        (r"(a{1000}){1000}", "error parsing regexp: invalid repeat count: `{1000}`"),
        (r"a{1001}", "error parsing regexp: invalid repeat count: `{1001}`"),
        (r"(?=a)", "error parsing regexp: invalid or unsupported Perl syntax: `(?=`"),
        (r"(?!a)", "error parsing regexp: invalid or unsupported Perl syntax: `(?!`"),
        (r"(?<!a)", "error parsing regexp: invalid named capture: `(?<!a)`"),
        (r"\C", r"error parsing regexp: invalid escape sequence: `\C`"),
        (r"(a)\1", r"error parsing regexp: invalid escape sequence: `\1`"),
        (r"a**", "error parsing regexp: invalid nested repetition operator: `**`"),
        (r"\6", r"error parsing regexp: invalid escape sequence: `\6`"),
        (r"(?id)", "error parsing regexp: invalid or unsupported Perl syntax: `(?id`"),
        (r"[[:foo:]]", "error parsing regexp: invalid character class range: `[:foo:]`"),
        (r"\p{foo}", r"error parsing regexp: invalid character class range: `\p{foo}`"),
        (r"\x{110000}", r"error parsing regexp: invalid escape sequence: `\x{110000`"),
        (r"\xg12", r"error parsing regexp: invalid escape sequence: `\xg1`"),
        (r"a*??", "error parsing regexp: invalid nested repetition operator: `*??`"),
        (r"*?a", "error parsing regexp: missing argument to repetition operator: `*?`"),
        (r"(a|+)", "error parsing regexp: missing argument to repetition operator: `+`"),
        (r"(?i)*", "error parsing regexp: missing argument to repetition operator: `*`"),
        (r"[b-a]", "error parsing regexp: invalid character class range: `b-a`"),
        (r"[\x61-\-]", r"error parsing regexp: invalid character class range: `\x61-\-`"),
        ("\\", "error parsing regexp: trailing backslash at end of expression: ``"),
        (r"(a", "error parsing regexp: missing closing ): `(a`"),
        (r"a)", "error parsing regexp: unexpected ): `a)`"),
        (r"[a", "error parsing regexp: missing closing ]: `[a`"),
    ];
    for (pattern, want) in cases {
        assert_eq!(check(pattern, ""), want, "{pattern}");
    }
}

#[test]
fn agrees_with_regex_crate() {
    let atoms = ["a", "b", "[ab]", "(?:a|ab)", "(?:ab|a|)", r"\b", "^", "$", "."];
    let repetitions = ["", "*", "+", "?", "*?", "+?", "{1,2}", "{2}", "{2,}?"];
    let parts: Vec<String> = atoms
        .iter()
        .flat_map(|atom| repetitions.map(|repetition| format!("{atom}{repetition}")))
        .collect();
    let texts = ["", "a", "ab", "ba a", "aabab\nb", "\u{e9}ab\u{e9}"];
    for first in &parts {
        for second in &parts {
            let pattern = format!("{first}{second}");
            let oracle = regex::Regex::new(&pattern.replace(r"\b", r"(?-u:\b)")).expect(&pattern);
            let compiled = compile(&pattern, &Budget::default()).expect(&pattern);
            for text in texts {
                let all: Vec<&str> = oracle.find_iter(text).map(|m| m.as_str()).collect();
                let found = compiled.find_all(text, usize::MAX, &Budget::default());
                assert_eq!(found, Ok(all), "{pattern} in {text:?}");
                let matches = compiled.is_match(text, &Budget::default());
                assert_eq!(matches, Ok(oracle.is_match(text)), "{pattern} in {text:?}");
            }
        }
    }
}

#[test]
fn budget_limits_compiling_and_matching() {
    for ordinary in [r"^[\p{L}\p{N} _-]{1,255}$", "^.{1,255}$", r"\pL{1000}", "^(?i)[a-z]{1,63}$"] {
        let patterns = Patterns::default();
        for n in 0..200 {
            let one_of_20 = format!("{ordinary}{}", "|a".repeat(n % 20));
            assert_eq!(patterns.compile(&one_of_20).err(), None, "{ordinary}");
        }
    }
    for large in [
        &".{1000}".repeat(1000),
        &r"\pL".repeat(100_000),
        r"(?i)(\pN{8}){99}".repeat(9_000).as_str(),
        &"a-b".repeat(1 << 20),
        &format!("(?i){}", r"[!-\x{10FFFF}]".repeat(100)),
        &format!("(?i){}", r"[\D]".repeat(100)),
    ] {
        let budget = Budget::default();
        assert!(
            compile(large, &budget).is_err_and(|reason| reason.contains("too large")),
            "{large:.20}"
        );
        assert!(compile("a", &budget).is_err(), "the budget should be exhausted");
    }
    let disjoint: String =
        (0..20_000).rev().filter_map(|n| char::from_u32(0x1_0000 + 2 * n)).collect();
    let disjoint = compile(&format!("[{disjoint}]"), &Budget::default());
    assert!(disjoint.is_err_and(|reason| reason.contains("too large")), "a class of 20,000 ranges");
    // These would take minutes if every opening delimiter scanned ahead for its closing one.
    for open in ["{", "[:"] {
        let many = format!("[{}]{}", open.repeat(1 << 19), "{".repeat(1 << 19));
        assert!(compile(&many, &Budget::default()).is_err(), "many {open}");
    }
    let costly = compile("(.{1,100}){1,10}b", &Budget::default()).expect("a small pattern");
    assert_eq!(
        costly.is_match(&"a".repeat(1 << 20), &Budget::default()),
        Err(crate::BudgetExhausted)
    );
    let large = compile(".{1000}{1,20}", &Budget::default()).expect_err("nested repetitions");
    assert!(large.contains("invalid"), "{large}");
    let (large, budget) = (compile(&".{1000}".repeat(20), &Budget::default()), Budget::default());
    let large = large.expect("a pattern of 20,000 states");
    assert!(
        (0..1_000_000).any(|_| large.is_match("", &budget).is_err()),
        "resetting the states should be charged to the budget"
    );
}
