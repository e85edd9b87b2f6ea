//! Finds a pattern in one pass over the text, with every state that its automaton can be in.
//!
//! The automaton reads characters, not bytes, and shares its classes. So `[\p{L}\p{N}]{1,255}` has
//! 509 states, and compiles in no time. The price is that a text takes longer than with the `regex`
//! crate: some nanoseconds for each character and state. A [`Budget`] pays for that.

use std::collections::HashMap;

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use crate::{Budget, Spent};

/// A state or a range of a class. It takes little time, but memory for as long as the pattern is
/// kept.
const STEPS_OF_STATE: u64 = 600;
/// So many states are cleared in one step, before each search.
const STATES_PER_STEP: usize = 64;

/// The characters of a class, sorted.
type Ranges = Box<[(char, char)]>;

/// A compiled pattern.
#[derive(Debug)]
pub struct Regex {
    states: Box<[State]>,
    classes: Box<[Ranges]>,
    /// It matches at the start of a text only.
    is_anchored: bool,
}

/// Unless it says otherwise, a state leads to the next one.
#[derive(Clone, Copy, Debug)]
enum State {
    /// Reads this character.
    Char(char),
    /// Reads a character of this class.
    Class(u32),
    /// Reads nothing, and holds only at some places.
    Look(Look),
    Jump(u32),
    /// Leads to the next state and to another one, which comes first if it is preferred.
    Split {
        to: u32,
        is_preferred: bool,
    },
    Match,
}

impl Regex {
    pub(super) fn new(pattern: &Hir, budget: &Budget) -> Result<Self, Spent> {
        let mut compiler =
            Compiler { states: Vec::new(), classes: Vec::new(), known: HashMap::new(), budget };
        compiler.add(pattern)?;
        compiler.states.push(State::Match);
        Ok(Self {
            states: compiler.states.into(),
            classes: compiler.classes.into(),
            is_anchored: pattern.properties().look_set_prefix().contains(Look::Start),
        })
    }

    pub fn is_match(&self, text: &str, budget: &Budget) -> Result<bool, Spent> {
        Ok(Search::new(self, text, budget)?.find(0, true)?.is_some())
    }

    /// Up to `max` matches that do not overlap, from the left. Like Go, it drops an empty one that
    /// touches the one before.
    pub fn find_all<'t>(
        &self,
        text: &'t str,
        max: usize,
        budget: &Budget,
    ) -> Result<Vec<&'t str>, Spent> {
        let mut search = Search::new(self, text, budget)?;
        let (mut found, mut from, mut last_end) = (Vec::new(), 0, None);
        while found.len() < max
            && let Some((start, end)) = search.find(from, false)?
        {
            if start == end && last_end == Some(end) {
                let Some(skipped) = text[end..].chars().next() else { break };
                from = end + skipped.len_utf8();
                continue;
            }
            found.push(&text[start..end]);
            last_end = Some(end);
            from = end;
        }
        Ok(found)
    }
}

struct Compiler<'a> {
    states: Vec<State>,
    classes: Vec<Ranges>,
    /// The index of each class by its address in the pattern: a repetition compiles it repeatedly.
    known: HashMap<*const Class, u32>,
    budget: &'a Budget,
}

impl Compiler<'_> {
    fn add(&mut self, pattern: &Hir) -> Result<(), Spent> {
        self.budget.take(STEPS_OF_STATE)?;
        match pattern.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => {
                self.budget.take(literal.0.len() as u64 * STEPS_OF_STATE)?;
                self.states.extend(String::from_utf8_lossy(&literal.0).chars().map(State::Char));
            }
            HirKind::Class(class) => {
                let at = self.class(class)?;
                self.states.push(State::Class(at));
            }
            HirKind::Look(look) => self.states.push(State::Look(*look)),
            HirKind::Capture(group) => self.add(&group.sub)?,
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part))?,
            HirKind::Alternation(parts) => self.any_of(parts)?,
            HirKind::Repetition(repetition) => {
                let (sub, prefers_more) = (&repetition.sub, repetition.greedy);
                let Some(max) = repetition.max else {
                    return self.at_least(repetition.min, sub, prefers_more);
                };
                for _ in 0..repetition.min {
                    self.add(sub)?;
                }
                let mut exits = Vec::new();
                for _ in repetition.min..max {
                    exits.push(self.split());
                    self.add(sub)?;
                }
                self.lead_here(&exits, !prefers_more);
            }
        }
        Ok(())
    }

    fn any_of(&mut self, parts: &[Hir]) -> Result<(), Spent> {
        let mut ends = Vec::new();
        for (i, part) in parts.iter().enumerate() {
            if i + 1 == parts.len() {
                self.add(part)?;
                break;
            }
            let other = self.split();
            self.add(part)?;
            ends.push(self.states.len());
            self.states.push(State::Jump(0));
            self.lead_here(&[other], false);
        }
        let end = self.states.len() as u32;
        for at in ends {
            self.states[at] = State::Jump(end);
        }
        Ok(())
    }

    /// `sub{min,}`
    fn at_least(&mut self, min: u32, sub: &Hir, prefers_more: bool) -> Result<(), Spent> {
        let exit = (min == 0).then(|| self.split());
        for _ in 1..min {
            self.add(sub)?;
        }
        let again = self.states.len() as u32;
        self.add(sub)?;
        self.states.push(State::Split { to: again, is_preferred: prefers_more });
        self.lead_here(exit.as_slice(), !prefers_more);
        Ok(())
    }

    /// Adds a choice whose other way is not known yet.
    fn split(&mut self) -> usize {
        self.states.push(State::Split { to: 0, is_preferred: false });
        self.states.len() - 1
    }

    fn lead_here(&mut self, splits: &[usize], is_preferred: bool) {
        let to = self.states.len() as u32;
        for at in splits {
            self.states[*at] = State::Split { to, is_preferred };
        }
    }

    fn class(&mut self, class: &Class) -> Result<u32, Spent> {
        if let Some(at) = self.known.get(&std::ptr::from_ref(class)) {
            return Ok(*at);
        }
        let ranges: Ranges = match class {
            Class::Unicode(class) => class.iter().map(|r| (r.start(), r.end())).collect(),
            Class::Bytes(class) => {
                class.iter().map(|r| (r.start().into(), r.end().into())).collect()
            }
        };
        self.budget.take(ranges.len() as u64 * STEPS_OF_STATE)?;
        let at = self.classes.len() as u32;
        self.classes.push(ranges);
        self.known.insert(std::ptr::from_ref(class), at);
        Ok(at)
    }
}

/// A way through the automaton.
#[derive(Clone, Copy)]
struct Way {
    state: u32,
    /// Where in the text it began.
    start: usize,
}

struct Search<'a> {
    regex: &'a Regex,
    text: &'a str,
    budget: &'a Budget,
    /// The ways that are open at the current place, the preferred ones first.
    ways: Vec<Way>,
    /// Those of the place before.
    old_ways: Vec<Way>,
    /// In which round a state was last entered: a second way to it would find nothing new.
    entered: Vec<u32>,
    /// One for each place of the text.
    round: u32,
    /// States to enter.
    pending: Vec<u32>,
}

impl<'a> Search<'a> {
    fn new(regex: &'a Regex, text: &'a str, budget: &'a Budget) -> Result<Self, Spent> {
        budget.take((regex.states.len() / STATES_PER_STEP) as u64)?;
        Ok(Self {
            regex,
            text,
            budget,
            ways: Vec::new(),
            old_ways: Vec::new(),
            entered: vec![0; regex.states.len()],
            round: 0,
            pending: Vec::new(),
        })
    }

    /// The first match at `from` or behind; with `any` it may end too early.
    fn find(&mut self, from: usize, any: bool) -> Result<Option<(usize, usize)>, Spent> {
        let mut found = None;
        let mut at = from;
        self.ways.clear();
        self.round += 1;
        loop {
            let mut n_steps = 1;
            if found.is_none() && (at == from || !self.regex.is_anchored) {
                n_steps += self.enter(0, at, at);
            }
            if self.ways.is_empty() && (found.is_some() || self.regex.is_anchored) {
                return Ok(found);
            }
            let next = self.text[at..].chars().next();
            let after = at + next.map_or(0, char::len_utf8);
            std::mem::swap(&mut self.ways, &mut self.old_ways);
            self.ways.clear();
            self.round += 1;
            for i in 0..self.old_ways.len() {
                let Way { state, start } = self.old_ways[i];
                let goes_on = match self.regex.states[state as usize] {
                    State::Char(wanted) => next == Some(wanted),
                    State::Class(class) => next.is_some_and(|c| self.regex.has(class, c)),
                    State::Match => {
                        found = Some((start, at));
                        // The others are not preferred.
                        break;
                    }
                    State::Look(_) | State::Jump(_) | State::Split { .. } => false,
                };
                n_steps += 1;
                if goes_on {
                    n_steps += self.enter(state + 1, start, after);
                }
            }
            self.budget.take(n_steps)?;
            if next.is_none() || (any && found.is_some()) {
                return Ok(found);
            }
            at = after;
        }
    }

    /// Opens all ways that lead from a state without reading; returns how many states it has seen.
    fn enter(&mut self, state: u32, start: usize, at: usize) -> u64 {
        let mut n_seen = 0;
        self.pending.push(state);
        while let Some(state) = self.pending.pop() {
            n_seen += 1;
            let entered = &mut self.entered[state as usize];
            if std::mem::replace(entered, self.round) == self.round {
                continue;
            }
            match self.regex.states[state as usize] {
                State::Jump(to) => self.pending.push(to),
                State::Split { to, is_preferred: true } => self.pending.extend([state + 1, to]),
                State::Split { to, is_preferred: false } => self.pending.extend([to, state + 1]),
                State::Look(look) => {
                    if holds(look, self.text.as_bytes(), at) {
                        self.pending.push(state + 1);
                    }
                }
                State::Char(_) | State::Class(_) | State::Match => {
                    self.ways.push(Way { state, start });
                }
            }
        }
        n_seen
    }
}

impl Regex {
    fn has(&self, class: u32, c: char) -> bool {
        let ranges = &self.classes[class as usize];
        let at = ranges.partition_point(|(_, last)| *last < c);
        ranges.get(at).is_some_and(|(first, _)| *first <= c)
    }
}

/// Whether an assertion holds at a place of the text. Go's syntax has these alone.
fn holds(look: Look, text: &[u8], at: usize) -> bool {
    let before = at.checked_sub(1).map(|at| text[at]);
    let after = text.get(at).copied();
    let is_word = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_');
    match look {
        Look::Start => before.is_none(),
        Look::End => after.is_none(),
        Look::StartLF => before.is_none_or(|b| b == b'\n'),
        Look::EndLF => after.is_none_or(|b| b == b'\n'),
        Look::WordAscii | Look::WordUnicode => is_word(before) != is_word(after),
        Look::WordAsciiNegate | Look::WordUnicodeNegate => is_word(before) == is_word(after),
        _ => false,
    }
}
