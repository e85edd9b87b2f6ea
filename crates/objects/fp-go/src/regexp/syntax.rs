//! Translates Go's regular expression syntax into that of the `regex` crate.
//!
//! The two are nearly identical, except that in Go:
//!
//! - `\d`, `\w`, `\s` and `\b` are ASCII-only.
//! - `[`, `&&` and `--` are literals inside a class.
//! - `{` is a literal unless it starts a repetition.
//! - `\Q..\E` quotes literal text.
//!
//! Go rejects look-around, backreferences and repetition counts above [`MAX_REPEAT`].

use crate::Budget;

/// The error message for a pattern that exhausts the budget.
pub const TOO_LARGE: &str = "expression too large, or the patterns of this definition are too large \
                             together: use smaller repetitions and fewer Unicode classes";

/// Go's maximum repetition count. It also applies to the product of nested repetitions.
const REPEAT_MAX: u32 = 1000;
/// The cost of looking up a Unicode property such as `\pL`.
const STEPS_PER_PROPERTY: u64 = 2_000;
/// The approximate number of character ranges in a large Unicode property.
const RANGES_PER_PROPERTY: u64 = 700;
/// The cost of case-folding one character of a class.
const STEPS_PER_FOLDED_CHAR: u64 = 2;
/// The cost of case-folding a class that may contain almost every character.
const STEPS_TO_FOLD_ALL: u64 = char::MAX as u64 * STEPS_PER_FOLDED_CHAR;

/// The valid names in `[[:name:]]`.
const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];
const TRAILING_BACKSLASH: &str = "trailing backslash at end of expression: ``";

/// Rewrites a Go pattern for the `regex` crate. Error messages match Go's.
pub fn rewrite(pattern: &str, budget: &Budget) -> Result<String, String> {
    Rewriter::new(pattern, budget).run()
}

struct Rewriter<'a> {
    pattern: &'a str,
    rest: &'a str,
    out: String,
    /// The largest product of nested repetition counts in each open group.
    group_repeats: Vec<u32>,
    /// The largest product of nested repetition counts in the most recent atom.
    atom_repeats: u32,
    /// Whether an `i` flag has appeared so far.
    folds_case: bool,
    budget: &'a Budget,
    last: LastToken,
    /// The cached offset of the next `:]`, or the pattern length if there is none. `None` until the
    /// first search.
    next_posix_end: Option<usize>,
}

/// The kind of the previous token, which determines whether a repetition may follow.
#[derive(Clone, Copy)]
enum LastToken {
    /// The start of a pattern, a group or an alternative.
    Nothing,
    Atom,
    /// A repetition that starts at this offset. It cannot be followed by another repetition.
    Repetition(usize),
}

impl<'a> Rewriter<'a> {
    fn new(pattern: &'a str, budget: &'a Budget) -> Self {
        Self {
            pattern,
            rest: pattern,
            out: String::new(),
            group_repeats: vec![1],
            atom_repeats: 1,
            folds_case: false,
            budget,
            last: LastToken::Nothing,
            next_posix_end: None,
        }
    }

    fn run(mut self) -> Result<String, String> {
        while let Some(c) = self.rest.chars().next() {
            match c {
                '\\' => self.escape()?,
                '[' => self.class()?,
                '(' => self.open_group()?,
                ')' => self.close_group()?,
                '*' | '+' | '?' => {
                    let start = self.offset();
                    self.take(1);
                    self.repeat(start, 1)?;
                }
                '|' => {
                    self.take(1);
                    self.last = LastToken::Nothing;
                    self.out.push('|');
                }
                '{' => self.braces()?,
                _ => {
                    self.take(c.len_utf8());
                    self.record_simple_atom();
                    self.out.push(c);
                }
            }
        }
        match self.group_repeats[..] {
            [_] => Ok(self.out),
            _ => Err(format!("missing closing ): `{}`", self.pattern)),
        }
    }

    /// Records that the last token was an atom without nested repetitions.
    fn record_simple_atom(&mut self) {
        self.atom_repeats = 1;
        self.last = LastToken::Atom;
    }

    /// Returns the current offset in the pattern.
    fn offset(&self) -> usize {
        self.pattern.len() - self.rest.len()
    }

    fn consumed_since(&self, start: usize) -> &'a str {
        &self.pattern[start..self.offset()]
    }

    fn take(&mut self, n: usize) -> &'a str {
        let (head, tail) = self.rest.split_at(n);
        self.rest = tail;
        head
    }

    fn open_group(&mut self) -> Result<(), String> {
        let after = &self.rest[1..];
        if let Some(flags) = after.strip_prefix('?') {
            let named = named_group_prefix(after);
            if let Some(head) = named {
                self.check_name(head)?;
            }
            let end = flags.find([':', ')']);
            let plain = end.is_some_and(|end| flags[..end].chars().all(|c| "imsU-".contains(c)));
            if named.is_none() && !plain {
                // Report the text up to and including the first invalid flag.
                let valid_len = flags.find(|c| !"imsU-".contains(c)).unwrap_or(flags.len());
                let bad = flags[valid_len..].chars().next().map_or(0, char::len_utf8);
                let excerpt = &self.rest[..2 + valid_len + bad];
                return Err(format!("invalid or unsupported Perl syntax: `{excerpt}`"));
            }
            if plain {
                let end = end.expect("plain flags have an end");
                let flags_only = flags.as_bytes()[end] == b')';
                let head = self.take(end + 3);
                self.out.push_str(if head == "(?)" { "" } else { head });
                self.folds_case |= head.contains('i');
                if !flags_only {
                    self.group_repeats.push(1);
                }
                self.last = LastToken::Nothing;
                return Ok(());
            }
        }
        self.take(1);
        self.out.push('(');
        if let Some(head) = named_group_prefix(self.rest) {
            let end = self.rest.find('>').map_or(self.rest.len(), |at| at + 1);
            let (opening, name) = self.take(end).split_at(head.len());
            // The `regex` crate does not allow group names to start with a digit.
            self.out.push_str(opening);
            self.out.push('_');
            self.out.push_str(name);
        }
        self.group_repeats.push(1);
        self.last = LastToken::Nothing;
        Ok(())
    }

    /// Checks that a group name consists of letters, digits and underscores.
    fn check_name(&self, head: &str) -> Result<(), String> {
        let name = &self.rest[1 + head.len()..];
        let end = name.find('>');
        let is_word =
            |n: &str| !n.is_empty() && n.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if end.is_some_and(|end| is_word(&name[..end])) {
            return Ok(());
        }
        let excerpt = end.map_or(self.rest, |end| &self.rest[..1 + head.len() + end + 1]);
        Err(format!("invalid named capture: `{excerpt}`"))
    }

    fn close_group(&mut self) -> Result<(), String> {
        if self.group_repeats.len() < 2 {
            return Err(format!("unexpected ): `{}`", self.pattern));
        }
        self.take(1);
        self.out.push(')');
        self.atom_repeats = self.group_repeats.pop().expect("length checked above");
        self.propagate_repeats();
        self.last = LastToken::Atom;
        Ok(())
    }

    /// Propagates the last atom's repetition count to the enclosing group.
    fn propagate_repeats(&mut self) {
        let group = self.group_repeats.last_mut().expect("the outermost group is never popped");
        *group = (*group).max(self.atom_repeats);
    }

    /// Validates and emits a repetition. Its operator starts at `start` and has already been
    /// consumed.
    fn repeat(&mut self, start: usize, times: u32) -> Result<(), String> {
        let is_lazy = self.rest.starts_with('?');
        let operator = self.consumed_since(start);
        if is_lazy {
            self.take(1);
        }
        match self.last {
            LastToken::Repetition(first) => {
                let both = self.consumed_since(first);
                return Err(format!("invalid nested repetition operator: `{both}`"));
            }
            LastToken::Nothing => {
                let whole = self.consumed_since(start);
                return Err(format!("missing argument to repetition operator: `{whole}`"));
            }
            LastToken::Atom => {}
        }
        self.atom_repeats = self.atom_repeats.saturating_mul(times.max(1));
        if self.atom_repeats > REPEAT_MAX {
            return Err(format!("invalid repeat count: `{}`", self.consumed_since(start)));
        }
        self.propagate_repeats();
        self.out.push_str(operator);
        if is_lazy {
            self.out.push('?');
        }
        self.last = LastToken::Repetition(start);
        Ok(())
    }

    /// Parses `{n}`, `{n,}` or `{n,m}`. Any other `{` is a literal.
    fn braces(&mut self) -> Result<(), String> {
        let inside = &self.rest[1..];
        let len = inside.bytes().take_while(|b| b.is_ascii_digit() || *b == b',').count();
        let inside = inside[len..].starts_with('}').then(|| &inside[..len]);
        let counts = inside.and_then(|inside| {
            let (low, high) = inside.split_once(',').unwrap_or((inside, inside));
            let number = |t: &str| {
                let is_padded = t.len() > 1 && t.starts_with('0');
                (!t.is_empty() && !is_padded && t.bytes().all(|b| b.is_ascii_digit()))
                    .then(|| t.parse::<u32>().unwrap_or(u32::MAX))
            };
            let low = number(low)?;
            Some((len + 2, low, if high.is_empty() { low } else { number(high)? }))
        });
        let Some((len, low, high)) = counts else {
            self.take(1);
            self.out.push_str("\\{");
            self.record_simple_atom();
            return Ok(());
        };
        let start = self.offset();
        let operator = self.take(len);
        if low > high || high > REPEAT_MAX {
            return Err(format!("invalid repeat count: `{operator}`"));
        }
        self.repeat(start, high)
    }

    fn escape(&mut self) -> Result<(), String> {
        if let Some(quoted) = self.rest.strip_prefix("\\Q") {
            let end = quoted.find("\\E").unwrap_or(quoted.len());
            self.record_simple_atom();
            self.out.push_str(&regex_syntax::escape(&quoted[..end]));
            self.rest = quoted[end..].strip_prefix("\\E").unwrap_or("");
            return Ok(());
        }
        let Some(c) = self.rest[1..].chars().next() else {
            return Err(TRAILING_BACKSLASH.to_owned());
        };
        match c {
            'b' => self.out.push_str("(?-u:\\b)"),
            'B' => self.out.push_str("\\B"),
            'A' | 'z' => {
                self.out.push('\\');
                self.out.push(c);
            }
            _ => {
                let text = self.class_escape()?;
                self.record_simple_atom();
                let bare = matches!(c, 'd' | 'w' | 's' | 'D' | 'W' | 'S');
                self.out.push_str(&if bare { format!("[{text}]") } else { text });
                return Ok(());
            }
        }
        self.take(2);
        self.record_simple_atom();
        Ok(())
    }

    /// Consumes an escape that is also valid inside a class and returns its translation.
    fn class_escape(&mut self) -> Result<String, String> {
        let c = self.rest[1..].chars().next().ok_or(TRAILING_BACKSLASH)?;
        let text = match c {
            'd' => "0-9".to_owned(),
            'D' => "[^0-9]".to_owned(),
            'w' => "0-9A-Za-z_".to_owned(),
            'W' => "[^0-9A-Za-z_]".to_owned(),
            's' => "\\t\\n\\f\\r ".to_owned(),
            'S' => "[^\\t\\n\\f\\r ]".to_owned(),
            'a' | 'f' | 't' | 'n' | 'r' | 'v' => format!("\\{c}"),
            'p' | 'P' => return self.property(),
            'x' => return self.hex(),
            '0'..='7' => return self.octal(),
            _ if c.is_ascii_punctuation() => regex_syntax::escape(c.encode_utf8(&mut [0; 4])),
            _ => return Err(format!("invalid escape sequence: `\\{c}`")),
        };
        if matches!(c, 'D' | 'W' | 'S') {
            self.charge_for_folding(STEPS_TO_FOLD_ALL)?;
        }
        self.take(1 + c.len_utf8());
        Ok(text)
    }

    fn charge(&self, n_steps: u64) -> Result<(), String> {
        self.budget.charge(n_steps).map_err(|_| TOO_LARGE.to_owned())
    }

    fn charge_for_folding(&self, n_steps: u64) -> Result<(), String> {
        if self.folds_case { self.charge(n_steps) } else { Ok(()) }
    }

    /// Consumes `\p{..}` or `\pL`, which need no translation.
    fn property(&mut self) -> Result<String, String> {
        self.charge(STEPS_PER_PROPERTY)?;
        self.charge_for_folding(STEPS_TO_FOLD_ALL)?;
        let after = &self.rest[2..];
        let len = match after.chars().next() {
            Some('{') => after.find('}').map_or(after.len(), |at| at + 1),
            first => first.map_or(0, char::len_utf8),
        };
        let text = self.take(2 + len);
        // Unlike Go, the `regex` crate accepts `name=value` properties and ignores non-ASCII
        // characters in names.
        let is_plain = text.is_ascii() && !text.contains(['=', ':']);
        if !is_plain || regex_syntax::parse(text).is_err() {
            return Err(format!("invalid character class range: `{text}`"));
        }
        Ok(text.to_owned())
    }

    /// Consumes `\x{..}` or `\xff`, which need no translation.
    fn hex(&mut self) -> Result<String, String> {
        let start = self.offset();
        self.take(2);
        let in_braces = self.rest.starts_with('{');
        let (mut value, mut n_digits) = (0_u32, 0);
        if in_braces {
            self.take(1);
        }
        loop {
            if !in_braces && n_digits == 2 {
                return Ok(self.consumed_since(start).to_owned());
            }
            let next = self.rest.chars().next();
            self.take(next.map_or(0, char::len_utf8));
            match next.map(|c| (c, c.to_digit(16))) {
                Some(('}', _)) if in_braces && n_digits > 0 => {
                    return Ok(self.consumed_since(start).to_owned());
                }
                Some((_, Some(digit))) if value * 16 + digit <= char::MAX as u32 => {
                    value = value * 16 + digit;
                    n_digits += 1;
                }
                // Go consumes the second character even if the first is not a hex digit.
                Some((_, None)) if !in_braces && n_digits == 0 => {
                    let second = self.rest.chars().next().map_or(0, char::len_utf8);
                    self.take(second);
                    return Err(self.bad_escape(start));
                }
                _ => return Err(self.bad_escape(start)),
            }
        }
    }

    /// Consumes an escape of up to three octal digits. Rejects a single non-zero digit, which would
    /// be a backreference.
    fn octal(&mut self) -> Result<String, String> {
        let start = self.offset();
        self.take(1);
        let digits = self.rest.bytes().take(3).take_while(|b| matches!(b, b'0'..=b'7')).count();
        let text = self.take(digits);
        if digits == 1 && text != "0" {
            return Err(self.bad_escape(start));
        }
        Ok(format!("\\x{{{:x}}}", u32::from_str_radix(text, 8).unwrap_or_default()))
    }

    fn bad_escape(&self, start: usize) -> String {
        format!("invalid escape sequence: `{}`", self.consumed_since(start))
    }

    fn class(&mut self) -> Result<(), String> {
        let whole = self.rest;
        let missing = || format!("missing closing ]: `{whole}`");
        self.take(1);
        self.out.push('[');
        let inside = self.out.len();
        if self.rest.starts_with('^') {
            self.take(1);
            self.out.push('^');
        }
        let mut first = true;
        let mut item_start = self.offset();
        let mut n_ranges = 0;
        loop {
            let Some(c) = self.rest.chars().next() else { return Err(missing()) };
            // `regex_syntax` rescans all ranges after each item.
            let is_property = self.rest.starts_with("\\p") || self.rest.starts_with("\\P");
            n_ranges += if is_property { RANGES_PER_PROPERTY } else { 1 };
            self.charge(n_ranges)?;
            match c {
                ']' if !first => break,
                '[' if let Some(end) = self.posix_len() => {
                    let posix = self.take(end);
                    let name = posix[2..posix.len() - 2].trim_start_matches('^');
                    if !POSIX_CLASSES.contains(&name) || posix.contains("^^") {
                        return Err(format!("invalid character class range: `{posix}`"));
                    }
                    if posix.contains('^') {
                        self.charge_for_folding(STEPS_TO_FOLD_ALL)?;
                    }
                    self.out.push_str(posix);
                }
                // A dash between two items forms a range. Anywhere else it is a literal.
                '-' if !first
                    && !self.rest[1..].starts_with(']')
                    && self.range_may_start(inside) =>
                {
                    self.take(1);
                    if self.rest.is_empty() {
                        return Err(missing());
                    }
                    self.out.push('-');
                    let from = self.consumed_since(item_start);
                    let end_start = self.offset();
                    let end = self.class_item()?;
                    let ends = (
                        class_char(&from[..from.len() - 1]),
                        class_char(self.consumed_since(end_start)),
                    );
                    if let (Some(low), Some(high)) = ends {
                        if low > high {
                            let range = self.consumed_since(item_start);
                            return Err(format!("invalid character class range: `{range}`"));
                        }
                        let n_chars = high as u64 - low as u64;
                        self.charge_for_folding(n_chars * STEPS_PER_FOLDED_CHAR)?;
                    }
                    self.out.push_str(&end);
                }
                _ => {
                    item_start = self.offset();
                    let item = self.class_item()?;
                    self.out.push_str(&item);
                }
            }
            first = false;
        }
        self.take(1);
        self.out.push(']');
        self.record_simple_atom();
        Ok(())
    }

    /// Returns the length of the `[:name:]` at the current position, if any. `[:]` does not count.
    fn posix_len(&mut self) -> Option<usize> {
        const OPEN: &str = "[:";
        const CLOSE: &str = ":]";
        if !self.rest.starts_with(OPEN) {
            return None;
        }
        let name = self.offset() + OPEN.len();
        if self.next_posix_end.is_none_or(|end| end < name) {
            let end = self.pattern[name..].find(CLOSE);
            self.next_posix_end = Some(end.map_or(self.pattern.len(), |end| name + end));
        }
        let end = self.next_posix_end.filter(|end| *end < self.pattern.len())?;
        Some(end + CLOSE.len() - self.offset())
    }

    /// Returns whether the previous class item is a single character, in which case a dash starts a
    /// range. `start` is the offset of the class contents in the output.
    fn range_may_start(&self, start: usize) -> bool {
        let inside = &self.out[start..];
        let before: Vec<char> = inside.chars().rev().take(3).collect();
        let ends_range = before.len() == 3 && before[1] == '-' && before[2] != '\\';
        let class = self.out.ends_with(']') && !self.out.ends_with("\\]");
        !ends_range && !class && !inside.is_empty() && inside != "^"
    }

    /// Consumes one class item and returns its translation.
    fn class_item(&mut self) -> Result<String, String> {
        match self.rest.chars().next() {
            Some('\\') => self.class_escape(),
            Some(c) => {
                self.take(c.len_utf8());
                Ok(regex_syntax::escape(c.encode_utf8(&mut [0; 4])))
            }
            None => Err(format!("missing closing ]: `{}`", self.pattern)),
        }
    }
}

/// Returns the character that a class item denotes, if it denotes exactly one.
fn class_char(item: &str) -> Option<char> {
    let Some(escape) = item.strip_prefix('\\') else { return item.chars().next() };
    let c = escape.chars().next()?;
    match c {
        'a' => Some('\x07'),
        'f' => Some('\x0c'),
        't' => Some('\t'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        'v' => Some('\x0b'),
        'x' => {
            let digits = escape[1..].trim_start_matches('{').trim_end_matches('}');
            char::from_u32(u32::from_str_radix(digits, 16).ok()?)
        }
        _ => c.is_ascii_punctuation().then_some(c),
    }
}

/// Returns the `?P<` or `?<` prefix if `rest` starts a named group.
fn named_group_prefix(rest: &str) -> Option<&'static str> {
    ["?P<", "?<"].into_iter().find(|head| rest.starts_with(head))
}
