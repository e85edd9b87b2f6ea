//! Mutates text token by token. A token is a run of letters and digits, or any other single
//! character.

use fastrand::Rng;

use super::choices::{BOUNDARY_NUMBERS, random_range, repeat_count};

/// Characters that parsers often mishandle.
const SPECIAL_CHARS: [&str; 10] =
    ["\0", "\u{7f}", "é", "e\u{301}", "\u{2028}", "\u{feff}", "😀", "\u{10ffff}", "\\", "%"];

/// Returns `text` after `n` random mutations, which may splice in tokens from `other`.
pub fn mutate(text: &str, other: &str, words: &[&str], n: usize, rng: &mut Rng) -> String {
    let mut tokens = tokenize(text);
    let other = tokenize(other);
    for _ in 0..n {
        let index = rng.usize(..=tokens.len());
        let part = random_range(tokens.len(), rng);
        match rng.u8(..11) {
            0 => tokens.truncate(index),
            1 => drop(tokens.drain(part)),
            2 => drop(
                tokens.splice(index..index, other[random_range(other.len(), rng)].iter().copied()),
            ),
            3 => drop(tokens.splice(part, other[random_range(other.len(), rng)].iter().copied())),
            4 => {
                let size = tokens[part.clone()].iter().map(|token| token.len()).sum();
                let copies = tokens[part.clone()].repeat(repeat_count(size, rng));
                tokens.splice(part, copies);
            }
            5 if !part.is_empty() => tokens.swap(part.start, part.end - 1),
            6 => tokens.insert(index, rng.choice(BOUNDARY_NUMBERS).unwrap_or("0")),
            7 => tokens.insert(index, rng.choice(SPECIAL_CHARS).unwrap_or("\0")),
            8 if !part.is_empty() => {
                tokens[part.start] = rng.choice(BOUNDARY_NUMBERS).unwrap_or("0")
            }
            _ => {
                if let Some(word) = rng.choice(words) {
                    tokens.insert(index, word);
                }
            }
        }
    }
    tokens.concat()
}

fn tokenize(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len());
        let (token, tail) = rest.split_at(if word == 0 { first.len_utf8() } else { word });
        tokens.push(token);
        rest = tail;
    }
    tokens
}
