//! Changes text by its words: runs of letters and digits, and every other character alone.

use fastrand::Rng;

use super::choices::{NUMBERS, range, repeats};

/// Characters that are more than they seem.
const ODD: [&str; 10] =
    ["\0", "\u{7f}", "é", "e\u{301}", "\u{2028}", "\u{feff}", "😀", "\u{10ffff}", "\\", "%"];

/// The text after `n` changes. `other` is what parts are taken from.
pub fn changed(text: &str, other: &str, words: &[&str], n: usize, rng: &mut Rng) -> String {
    let mut tokens = split(text);
    let other = split(other);
    for _ in 0..n {
        let at = rng.usize(..=tokens.len());
        let part = range(tokens.len(), rng);
        match rng.u8(..11) {
            0 => tokens.truncate(at),
            1 => drop(tokens.drain(part)),
            2 => drop(tokens.splice(at..at, other[range(other.len(), rng)].iter().copied())),
            3 => drop(tokens.splice(part, other[range(other.len(), rng)].iter().copied())),
            4 => {
                let size = tokens[part.clone()].iter().map(|token| token.len()).sum();
                let copies = tokens[part.clone()].repeat(repeats(size, rng));
                tokens.splice(part, copies);
            }
            5 if !part.is_empty() => tokens.swap(part.start, part.end - 1),
            6 => tokens.insert(at, rng.choice(NUMBERS).unwrap_or("0")),
            7 => tokens.insert(at, rng.choice(ODD).unwrap_or("\0")),
            8 if !part.is_empty() => tokens[part.start] = rng.choice(NUMBERS).unwrap_or("0"),
            _ => {
                if let Some(word) = rng.choice(words) {
                    tokens.insert(at, word);
                }
            }
        }
    }
    tokens.concat()
}

fn split(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len());
        let (token, behind) = rest.split_at(if word == 0 { first.len_utf8() } else { word });
        tokens.push(token);
        rest = behind;
    }
    tokens
}
