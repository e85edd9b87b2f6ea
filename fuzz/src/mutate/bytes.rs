//! Mutates raw bytes.

use fastrand::Rng;

use super::choices::{BOUNDARY_NUMBERS, random_range, repeat_count};

/// Bytes with a special meaning in varints, UTF-8 or JSON.
const SPECIAL_BYTES: [u8; 12] =
    [0, 1, 0x7f, 0x80, 0xc0, 0xed, 0xff, b'"', b'\\', b'{', b'[', b'\n'];

/// Applies one random mutation, which may splice in bytes from `other`.
pub fn mutate(bytes: &mut Vec<u8>, other: &[u8], words: &[&str], rng: &mut Rng) {
    let offset = rng.usize(..=bytes.len());
    let part = random_range(bytes.len(), rng);
    match rng.u8(..11) {
        0 => bytes.truncate(offset),
        1 => drop(bytes.drain(part)),
        2 if !part.is_empty() => bytes[part.start] ^= 1 << rng.u8(..8),
        3 if !part.is_empty() => bytes[part.start] = rng.u8(..),
        4 if !part.is_empty() => bytes[part.start] = bytes[part.start].wrapping_add(1),
        5 => bytes.insert(offset, *rng.choice(&SPECIAL_BYTES).unwrap_or(&0)),
        6 => drop(
            bytes.splice(offset..offset, other[random_range(other.len(), rng)].iter().copied()),
        ),
        7 => drop(bytes.splice(part, other[random_range(other.len(), rng)].iter().copied())),
        8 => {
            let copies = bytes[part.clone()].repeat(repeat_count(part.len(), rng));
            bytes.splice(part, copies);
        }
        9 => drop(bytes.splice(part, rng.choice(&BOUNDARY_NUMBERS).unwrap_or(&"0").bytes())),
        _ => {
            if let Some(word) = rng.choice(words) {
                bytes.splice(offset..offset, word.bytes());
            }
        }
    }
}
