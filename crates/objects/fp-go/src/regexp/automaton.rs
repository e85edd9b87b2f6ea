//! Matches a pattern in one pass over the text by tracking all active NFA states (a Pike VM).
//!
//! The automaton consumes characters rather than bytes, and states share character classes. As a
//! result, `[\p{L}\p{N}]{1,255}` needs only 509 states and compiles quickly. In exchange, matching
//! is slower than with the `regex` crate: a few nanoseconds per character and state, which are
//! charged to a [`Budget`].

use std::collections::HashMap;

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use crate::{Budget, BudgetExhausted};

/// The cost of one state or class range. These are quick to build, but they occupy memory for the
/// lifetime of the pattern.
const STEPS_PER_STATE: u64 = 600;
/// The number of states that can be reset per budget step at the start of a search.
const STATES_PER_STEP: usize = 64;

/// The sorted, inclusive ranges of a character class.
type Ranges = Box<[(char, char)]>;

/// A compiled pattern.
#[derive(Debug)]
pub struct Regex {
    states: Box<[State]>,
    classes: Box<[Ranges]>,
    /// Whether the pattern can only match at the start of the text.
    is_anchored: bool,
}

/// An NFA state. Unless noted otherwise, it transitions to the next state in the list.
#[derive(Clone, Copy, Debug)]
enum State {
    /// Consumes this character.
    Char(char),
    /// Consumes any character in the class with this index.
    Class(u32),
    /// A zero-width assertion.
    Look(Look),
    Jump(u32),
    /// Transitions to both the next state and `to`. If `is_preferred` is set, `to` has priority.
    Split {
        to: u32,
        is_preferred: bool,
    },
    Match,
}

impl Regex {
    pub(super) fn new(pattern: &Hir, budget: &Budget) -> Result<Self, BudgetExhausted> {
        let mut compiler = Compiler {
            states: Vec::new(),
            classes: Vec::new(),
            class_indices: HashMap::new(),
            budget,
        };
        compiler.add(pattern)?;
        compiler.states.push(State::Match);
        Ok(Self {
            states: compiler.states.into(),
            classes: compiler.classes.into(),
            is_anchored: pattern.properties().look_set_prefix().contains(Look::Start),
        })
    }

    pub fn is_match(&self, text: &str, budget: &Budget) -> Result<bool, BudgetExhausted> {
        Ok(Search::new(self, text, budget)?.find(0, true)?.is_some())
    }

    /// Returns up to `max` non-overlapping matches, from left to right. Like Go, skips an empty
    /// match that directly follows the previous match.
    pub fn find_all<'t>(
        &self,
        text: &'t str,
        max: usize,
        budget: &Budget,
    ) -> Result<Vec<&'t str>, BudgetExhausted> {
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
    /// Indices into `classes`, keyed by the address of the HIR class, so that repetitions share one
    /// copy.
    class_indices: HashMap<*const Class, u32>,
    budget: &'a Budget,
}

impl Compiler<'_> {
    fn add(&mut self, pattern: &Hir) -> Result<(), BudgetExhausted> {
        self.budget.charge(STEPS_PER_STATE)?;
        match pattern.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => {
                self.budget.charge(literal.0.len() as u64 * STEPS_PER_STATE)?;
                self.states.extend(String::from_utf8_lossy(&literal.0).chars().map(State::Char));
            }
            HirKind::Class(class) => {
                let index = self.intern_class(class)?;
                self.states.push(State::Class(index));
            }
            HirKind::Look(look) => self.states.push(State::Look(*look)),
            HirKind::Capture(group) => self.add(&group.sub)?,
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part))?,
            HirKind::Alternation(parts) => self.add_alternation(parts)?,
            HirKind::Repetition(repetition) => {
                let (sub, is_greedy) = (&repetition.sub, repetition.greedy);
                let Some(max) = repetition.max else {
                    return self.add_at_least(repetition.min, sub, is_greedy);
                };
                for _ in 0..repetition.min {
                    self.add(sub)?;
                }
                let mut exits = Vec::new();
                for _ in repetition.min..max {
                    exits.push(self.add_split());
                    self.add(sub)?;
                }
                self.patch_splits(&exits, !is_greedy);
            }
        }
        Ok(())
    }

    fn add_alternation(&mut self, parts: &[Hir]) -> Result<(), BudgetExhausted> {
        let mut ends = Vec::new();
        for (i, part) in parts.iter().enumerate() {
            if i + 1 == parts.len() {
                self.add(part)?;
                break;
            }
            let other = self.add_split();
            self.add(part)?;
            ends.push(self.states.len());
            self.states.push(State::Jump(0));
            self.patch_splits(&[other], false);
        }
        let end = self.states.len() as u32;
        for at in ends {
            self.states[at] = State::Jump(end);
        }
        Ok(())
    }

    /// Compiles `sub{min,}`.
    fn add_at_least(
        &mut self,
        min: u32,
        sub: &Hir,
        is_greedy: bool,
    ) -> Result<(), BudgetExhausted> {
        let exit = (min == 0).then(|| self.add_split());
        for _ in 1..min {
            self.add(sub)?;
        }
        let loop_start = self.states.len() as u32;
        self.add(sub)?;
        self.states.push(State::Split { to: loop_start, is_preferred: is_greedy });
        self.patch_splits(exit.as_slice(), !is_greedy);
        Ok(())
    }

    /// Adds a split and returns its index. `patch_splits` fills in the target later.
    fn add_split(&mut self) -> usize {
        self.states.push(State::Split { to: 0, is_preferred: false });
        self.states.len() - 1
    }

    fn patch_splits(&mut self, splits: &[usize], is_preferred: bool) {
        let to = self.states.len() as u32;
        for at in splits {
            self.states[*at] = State::Split { to, is_preferred };
        }
    }

    fn intern_class(&mut self, class: &Class) -> Result<u32, BudgetExhausted> {
        if let Some(at) = self.class_indices.get(&std::ptr::from_ref(class)) {
            return Ok(*at);
        }
        let ranges: Ranges = match class {
            Class::Unicode(class) => class.iter().map(|r| (r.start(), r.end())).collect(),
            Class::Bytes(class) => {
                class.iter().map(|r| (r.start().into(), r.end().into())).collect()
            }
        };
        self.budget.charge(ranges.len() as u64 * STEPS_PER_STATE)?;
        let index = self.classes.len() as u32;
        self.classes.push(ranges);
        self.class_indices.insert(std::ptr::from_ref(class), index);
        Ok(index)
    }
}

/// An active path through the automaton.
#[derive(Clone, Copy)]
struct Thread {
    state: u32,
    /// The text offset at which this thread started.
    start: usize,
}

struct Search<'a> {
    regex: &'a Regex,
    text: &'a str,
    budget: &'a Budget,
    /// The active threads at the current position, in priority order.
    threads: Vec<Thread>,
    /// The threads at the previous position.
    previous_threads: Vec<Thread>,
    /// The round in which each state was last entered. Entering a state twice in one round cannot
    /// produce a new match.
    entered: Vec<u32>,
    /// A counter that increases at every text position.
    round: u32,
    /// The stack of states still to be entered.
    pending: Vec<u32>,
}

impl<'a> Search<'a> {
    fn new(regex: &'a Regex, text: &'a str, budget: &'a Budget) -> Result<Self, BudgetExhausted> {
        budget.charge((regex.states.len() / STATES_PER_STEP) as u64)?;
        Ok(Self {
            regex,
            text,
            budget,
            threads: Vec::new(),
            previous_threads: Vec::new(),
            entered: vec![0; regex.states.len()],
            round: 0,
            pending: Vec::new(),
        })
    }

    /// Returns the first match that starts at or after `from`. If `earliest` is set, stops as soon
    /// as there is a match, so the returned range may be shorter than the full match.
    fn find(
        &mut self,
        from: usize,
        earliest: bool,
    ) -> Result<Option<(usize, usize)>, BudgetExhausted> {
        let mut found = None;
        let mut at = from;
        self.threads.clear();
        self.round += 1;
        loop {
            let mut n_steps = 1;
            if found.is_none() && (at == from || !self.regex.is_anchored) {
                n_steps += self.enter(0, at, at);
            }
            if self.threads.is_empty() && (found.is_some() || self.regex.is_anchored) {
                return Ok(found);
            }
            let next = self.text[at..].chars().next();
            let after = at + next.map_or(0, char::len_utf8);
            std::mem::swap(&mut self.threads, &mut self.previous_threads);
            self.threads.clear();
            self.round += 1;
            for i in 0..self.previous_threads.len() {
                let Thread { state, start } = self.previous_threads[i];
                let advances = match self.regex.states[state as usize] {
                    State::Char(expected) => next == Some(expected),
                    State::Class(class) => {
                        next.is_some_and(|c| self.regex.class_contains(class, c))
                    }
                    State::Match => {
                        found = Some((start, at));
                        // The remaining threads have lower priority.
                        break;
                    }
                    State::Look(_) | State::Jump(_) | State::Split { .. } => false,
                };
                n_steps += 1;
                if advances {
                    n_steps += self.enter(state + 1, start, after);
                }
            }
            self.budget.charge(n_steps)?;
            if next.is_none() || (earliest && found.is_some()) {
                return Ok(found);
            }
            at = after;
        }
    }

    /// Adds a thread for every state reachable from `state` without consuming input. Returns the
    /// number of states visited.
    fn enter(&mut self, state: u32, start: usize, at: usize) -> u64 {
        let mut n_visited = 0;
        self.pending.push(state);
        while let Some(state) = self.pending.pop() {
            n_visited += 1;
            let entered = &mut self.entered[state as usize];
            if std::mem::replace(entered, self.round) == self.round {
                continue;
            }
            match self.regex.states[state as usize] {
                State::Jump(to) => self.pending.push(to),
                State::Split { to, is_preferred: true } => self.pending.extend([state + 1, to]),
                State::Split { to, is_preferred: false } => self.pending.extend([to, state + 1]),
                State::Look(look) => {
                    if assertion_holds(look, self.text.as_bytes(), at) {
                        self.pending.push(state + 1);
                    }
                }
                State::Char(_) | State::Class(_) | State::Match => {
                    self.threads.push(Thread { state, start });
                }
            }
        }
        n_visited
    }
}

impl Regex {
    fn class_contains(&self, class: u32, c: char) -> bool {
        let ranges = &self.classes[class as usize];
        let index = ranges.partition_point(|(_, last)| *last < c);
        ranges.get(index).is_some_and(|(first, _)| *first <= c)
    }
}

/// Returns whether an assertion holds at offset `at`. Only handles the assertions that Go's syntax
/// supports.
fn assertion_holds(look: Look, text: &[u8], at: usize) -> bool {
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
