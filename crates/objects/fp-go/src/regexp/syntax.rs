//! Go's syntax of regular expressions in that of the `regex` crate, which is nearly the same.
//!
//! What differs is rewritten: `\d \w \s \b` are ASCII in Go, `[` `&&` `--` are plain inside a Go
//! class, `{` is plain when it opens no repetition, `\Q..\E` quotes. Go knows neither look-around
//! nor back-references, nor a repetition beyond [`MAX_REPEAT`], nested ones multiplied.

use crate::Budget;

/// Why a pattern is refused whose budget is spent.
pub const TOO_LARGE: &str = "expression too large, or the patterns of this definition are too large \
                             together: use smaller repetitions and fewer Unicode classes";

/// Go's limit of a repetition, and of the product of nested ones.
const MAX_REPEAT: u32 = 1000;
/// Looking up a Unicode property such as `\pL`.
const STEPS_OF_PROPERTY: u64 = 2_000;
/// How many ranges of characters a large Unicode property has.
const RANGES_OF_PROPERTY: u64 = 700;
/// Where case is ignored, each character of a class is looked up.
const STEPS_OF_FOLDED_CHAR: u64 = 2;
/// A class that may have nearly all characters.
const FOLDED_MOST: u64 = char::MAX as u64 * STEPS_OF_FOLDED_CHAR;

/// What `[[:name:]]` may name.
const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];
const TRAILING_BACKSLASH: &str = "trailing backslash at end of expression: ``";

/// Rewrites a Go pattern; an error is in Go's words.
pub fn rewrite(pattern: &str, budget: &Budget) -> Result<String, String> {
    Rewriter::new(pattern, budget).run()
}

struct Rewriter<'a> {
    whole: &'a str,
    rest: &'a str,
    out: String,
    /// For each open group, the largest product of nested repetitions in it.
    groups: Vec<u32>,
    /// The same of the atom that was read last.
    atom: u32,
    /// Case is ignored from some place on.
    folds: bool,
    budget: &'a Budget,
    /// What a repetition would follow.
    last: Last,
    /// Where the next `:]` is, or the end; `None` before anybody has looked for one.
    next_posix_end: Option<usize>,
}

/// The last token, as far as a repetition after it is concerned.
#[derive(Clone, Copy)]
enum Last {
    /// The start of a pattern, a group or an alternative.
    Nothing,
    Atom,
    /// A repetition, which begins at this offset: another one may not follow.
    Repetition(usize),
}

impl<'a> Rewriter<'a> {
    fn new(pattern: &'a str, budget: &'a Budget) -> Self {
        Self {
            whole: pattern,
            rest: pattern,
            out: String::new(),
            groups: vec![1],
            atom: 1,
            folds: false,
            budget,
            last: Last::Nothing,
            next_posix_end: None,
        }
    }

    fn run(mut self) -> Result<String, String> {
        while let Some(c) = self.rest.chars().next() {
            match c {
                '\\' => self.escape()?,
                '[' => self.class()?,
                '(' => self.open()?,
                ')' => self.close()?,
                '*' | '+' | '?' => {
                    let start = self.at();
                    self.take(1);
                    self.repeat(start, 1)?;
                }
                '|' => {
                    self.take(1);
                    self.last = Last::Nothing;
                    self.out.push('|');
                }
                '{' => self.braces()?,
                _ => {
                    self.take(c.len_utf8());
                    self.single();
                    self.out.push(c);
                }
            }
        }
        match self.groups[..] {
            [_] => Ok(self.out),
            _ => Err(format!("missing closing ): `{}`", self.whole)),
        }
    }

    /// Notes an atom that holds no other.
    fn single(&mut self) {
        self.atom = 1;
        self.last = Last::Atom;
    }

    /// The offset in the pattern.
    fn at(&self) -> usize {
        self.whole.len() - self.rest.len()
    }

    fn since(&self, start: usize) -> &'a str {
        &self.whole[start..self.at()]
    }

    fn take(&mut self, n: usize) -> &'a str {
        let (head, tail) = self.rest.split_at(n);
        self.rest = tail;
        head
    }

    fn open(&mut self) -> Result<(), String> {
        let after = &self.rest[1..];
        if let Some(flags) = after.strip_prefix('?') {
            let named = named_head(after);
            if let Some(head) = named {
                self.check_name(head)?;
            }
            let end = flags.find([':', ')']);
            let plain = end.is_some_and(|end| flags[..end].chars().all(|c| "imsU-".contains(c)));
            if named.is_none() && !plain {
                // Up to the first flag that is none.
                let known = flags.find(|c| !"imsU-".contains(c)).unwrap_or(flags.len());
                let bad = flags[known..].chars().next().map_or(0, char::len_utf8);
                let shown = &self.rest[..2 + known + bad];
                return Err(format!("invalid or unsupported Perl syntax: `{shown}`"));
            }
            if plain {
                let end = end.expect("plain flags have an end");
                let flags_only = flags.as_bytes()[end] == b')';
                let head = self.take(end + 3);
                self.out.push_str(if head == "(?)" { "" } else { head });
                self.folds |= head.contains('i');
                if !flags_only {
                    self.groups.push(1);
                }
                self.last = Last::Nothing;
                return Ok(());
            }
        }
        self.take(1);
        self.out.push('(');
        if let Some(head) = named_head(self.rest) {
            let end = self.rest.find('>').map_or(self.rest.len(), |at| at + 1);
            let (opening, name) = self.take(end).split_at(head.len());
            // Rust's names do not begin with a digit.
            self.out.push_str(opening);
            self.out.push('_');
            self.out.push_str(name);
        }
        self.groups.push(1);
        self.last = Last::Nothing;
        Ok(())
    }

    /// A named group's name is of letters, digits and underscores.
    fn check_name(&self, head: &str) -> Result<(), String> {
        let name = &self.rest[1 + head.len()..];
        let end = name.find('>');
        let is_word =
            |n: &str| !n.is_empty() && n.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if end.is_some_and(|end| is_word(&name[..end])) {
            return Ok(());
        }
        let shown = end.map_or(self.rest, |end| &self.rest[..1 + head.len() + end + 1]);
        Err(format!("invalid named capture: `{shown}`"))
    }

    fn close(&mut self) -> Result<(), String> {
        if self.groups.len() < 2 {
            return Err(format!("unexpected ): `{}`", self.whole));
        }
        self.take(1);
        self.out.push(')');
        self.atom = self.groups.pop().expect("counted just above");
        self.note_repeats();
        self.last = Last::Atom;
        Ok(())
    }

    /// Tells the open group of the repetitions in the last atom.
    fn note_repeats(&mut self) {
        let group = self.groups.last_mut().expect("the outermost group stays");
        *group = (*group).max(self.atom);
    }

    /// Takes a repetition whose operator was taken from `start` on.
    fn repeat(&mut self, start: usize, times: u32) -> Result<(), String> {
        let is_lazy = self.rest.starts_with('?');
        let operator = self.since(start);
        if is_lazy {
            self.take(1);
        }
        match self.last {
            Last::Repetition(first) => {
                let both = self.since(first);
                return Err(format!("invalid nested repetition operator: `{both}`"));
            }
            Last::Nothing => {
                let whole = self.since(start);
                return Err(format!("missing argument to repetition operator: `{whole}`"));
            }
            Last::Atom => {}
        }
        self.atom = self.atom.saturating_mul(times.max(1));
        if self.atom > MAX_REPEAT {
            return Err(format!("invalid repeat count: `{}`", self.since(start)));
        }
        self.note_repeats();
        self.out.push_str(operator);
        if is_lazy {
            self.out.push('?');
        }
        self.last = Last::Repetition(start);
        Ok(())
    }

    /// `{n}`, `{n,}`, `{n,m}`, or else a plain brace.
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
            self.single();
            return Ok(());
        };
        let start = self.at();
        let operator = self.take(len);
        if low > high || high > MAX_REPEAT {
            return Err(format!("invalid repeat count: `{operator}`"));
        }
        self.repeat(start, high)
    }

    fn escape(&mut self) -> Result<(), String> {
        if let Some(quoted) = self.rest.strip_prefix("\\Q") {
            let end = quoted.find("\\E").unwrap_or(quoted.len());
            self.single();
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
                self.single();
                let bare = matches!(c, 'd' | 'w' | 's' | 'D' | 'W' | 'S');
                self.out.push_str(&if bare { format!("[{text}]") } else { text });
                return Ok(());
            }
        }
        self.take(2);
        self.single();
        Ok(())
    }

    /// An escape that may also stand in a class; takes it and gives it in Rust's syntax.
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
            self.pay_for_folding(FOLDED_MOST)?;
        }
        self.take(1 + c.len_utf8());
        Ok(text)
    }

    fn pay(&self, n_steps: u64) -> Result<(), String> {
        self.budget.take(n_steps).map_err(|_| TOO_LARGE.to_owned())
    }

    fn pay_for_folding(&self, n_steps: u64) -> Result<(), String> {
        if self.folds { self.pay(n_steps) } else { Ok(()) }
    }

    /// `\p{..}` or `\pL`: alike in both syntaxes.
    fn property(&mut self) -> Result<String, String> {
        self.pay(STEPS_OF_PROPERTY)?;
        self.pay_for_folding(FOLDED_MOST)?;
        let after = &self.rest[2..];
        let len = match after.chars().next() {
            Some('{') => after.find('}').map_or(after.len(), |at| at + 1),
            first => first.map_or(0, char::len_utf8),
        };
        let text = self.take(2 + len);
        // Rust knows properties by `=` besides, and drops what is not ASCII from names.
        let is_plain = text.is_ascii() && !text.contains(['=', ':']);
        if !is_plain || regex_syntax::parse(text).is_err() {
            return Err(format!("invalid character class range: `{text}`"));
        }
        Ok(text.to_owned())
    }

    /// `\x{..}` or `\xff`: alike in both syntaxes.
    fn hex(&mut self) -> Result<String, String> {
        let start = self.at();
        self.take(2);
        let in_braces = self.rest.starts_with('{');
        let (mut value, mut n_digits) = (0_u32, 0);
        if in_braces {
            self.take(1);
        }
        loop {
            if !in_braces && n_digits == 2 {
                return Ok(self.since(start).to_owned());
            }
            let next = self.rest.chars().next();
            self.take(next.map_or(0, char::len_utf8));
            match next.map(|c| (c, c.to_digit(16))) {
                Some(('}', _)) if in_braces && n_digits > 0 => {
                    return Ok(self.since(start).to_owned());
                }
                Some((_, Some(digit))) if value * 16 + digit <= char::MAX as u32 => {
                    value = value * 16 + digit;
                    n_digits += 1;
                }
                // The second of two digits is read even if the first is none.
                Some((_, None)) if !in_braces && n_digits == 0 => {
                    let second = self.rest.chars().next().map_or(0, char::len_utf8);
                    self.take(second);
                    return Err(self.bad_escape(start));
                }
                _ => return Err(self.bad_escape(start)),
            }
        }
    }

    /// `\0` and up to three octal digits; one digit that is not zero would refer back.
    fn octal(&mut self) -> Result<String, String> {
        let start = self.at();
        self.take(1);
        let digits = self.rest.bytes().take(3).take_while(|b| matches!(b, b'0'..=b'7')).count();
        let text = self.take(digits);
        if digits == 1 && text != "0" {
            return Err(self.bad_escape(start));
        }
        Ok(format!("\\x{{{:x}}}", u32::from_str_radix(text, 8).unwrap_or_default()))
    }

    fn bad_escape(&self, start: usize) -> String {
        format!("invalid escape sequence: `{}`", self.since(start))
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
        let mut item_start = self.at();
        let mut n_ranges = 0;
        loop {
            let Some(c) = self.rest.chars().next() else { return Err(missing()) };
            // The parser looks at all ranges again after each item.
            let is_property = self.rest.starts_with("\\p") || self.rest.starts_with("\\P");
            n_ranges += if is_property { RANGES_OF_PROPERTY } else { 1 };
            self.pay(n_ranges)?;
            match c {
                ']' if !first => break,
                '[' if let Some(end) = self.posix_len() => {
                    let posix = self.take(end);
                    let name = posix[2..posix.len() - 2].trim_start_matches('^');
                    if !POSIX_CLASSES.contains(&name) || posix.contains("^^") {
                        return Err(format!("invalid character class range: `{posix}`"));
                    }
                    if posix.contains('^') {
                        self.pay_for_folding(FOLDED_MOST)?;
                    }
                    self.out.push_str(posix);
                }
                // A dash between two items is a range; elsewhere it is plain.
                '-' if !first
                    && !self.rest[1..].starts_with(']')
                    && self.range_may_start(inside) =>
                {
                    self.take(1);
                    if self.rest.is_empty() {
                        return Err(missing());
                    }
                    self.out.push('-');
                    let from = self.since(item_start);
                    let end_start = self.at();
                    let end = self.class_item()?;
                    let ends =
                        (class_char(&from[..from.len() - 1]), class_char(self.since(end_start)));
                    if let (Some(low), Some(high)) = ends {
                        if low > high {
                            let range = self.since(item_start);
                            return Err(format!("invalid character class range: `{range}`"));
                        }
                        let n_chars = high as u64 - low as u64;
                        self.pay_for_folding(n_chars * STEPS_OF_FOLDED_CHAR)?;
                    }
                    self.out.push_str(&end);
                }
                _ => {
                    item_start = self.at();
                    let item = self.class_item()?;
                    self.out.push_str(&item);
                }
            }
            first = false;
        }
        self.take(1);
        self.out.push(']');
        self.single();
        Ok(())
    }

    /// The length of the `[:name:]` that comes next; a colon does not open and close at once.
    fn posix_len(&mut self) -> Option<usize> {
        const OPEN: &str = "[:";
        const CLOSE: &str = ":]";
        if !self.rest.starts_with(OPEN) {
            return None;
        }
        let name = self.at() + OPEN.len();
        if self.next_posix_end.is_none_or(|end| end < name) {
            let end = self.whole[name..].find(CLOSE);
            self.next_posix_end = Some(end.map_or(self.whole.len(), |end| name + end));
        }
        let end = self.next_posix_end.filter(|end| *end < self.whole.len())?;
        Some(end + CLOSE.len() - self.at())
    }

    /// Whether what stands before a dash is a single character, so that the dash makes a range. A
    /// range or a class cannot start another one. What is inside the class begins at `start`.
    fn range_may_start(&self, start: usize) -> bool {
        let inside = &self.out[start..];
        let before: Vec<char> = inside.chars().rev().take(3).collect();
        let ends_range = before.len() == 3 && before[1] == '-' && before[2] != '\\';
        let class = self.out.ends_with(']') && !self.out.ends_with("\\]");
        !ends_range && !class && !inside.is_empty() && inside != "^"
    }

    /// An item of a class in Rust's syntax.
    fn class_item(&mut self) -> Result<String, String> {
        match self.rest.chars().next() {
            Some('\\') => self.class_escape(),
            Some(c) => {
                self.take(c.len_utf8());
                Ok(regex_syntax::escape(c.encode_utf8(&mut [0; 4])))
            }
            None => Err(format!("missing closing ]: `{}`", self.whole)),
        }
    }
}

/// The character that an item of a class is, where it is one.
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

/// How a named group begins after its parenthesis.
fn named_head(rest: &str) -> Option<&'static str> {
    ["?P<", "?<"].into_iter().find(|head| rest.starts_with(head))
}
