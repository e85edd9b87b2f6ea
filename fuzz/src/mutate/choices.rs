//! Random choices that all mutators use.

use fastrand::Rng;

/// The largest input, in bytes: seeds above it are left out, changes above it undone.
pub const INPUT_BYTES_MAX: usize = 64 << 10;

/// Numbers that are at an edge of something.
pub(super) const NUMBERS: [&str; 18] = [
    "0",
    "-0",
    "1",
    "-1",
    "127",
    "128",
    "255",
    "256",
    "65536",
    "2147483648",
    "-2147483649",
    "9007199254740993",
    "9223372036854775807",
    "9223372036854775808",
    "-9223372036854775808",
    "18446744073709551616",
    "1e308",
    "4.9e-324",
];

/// A range inside `..len`, mostly short; empty only when `len` is 0.
pub(super) fn range(len: usize, rng: &mut Rng) -> std::ops::Range<usize> {
    if len == 0 {
        return 0..0;
    }
    let from = rng.usize(..len);
    let longest = if rng.u8(..16) == 0 { len - from } else { (len - from).min(8) };
    from..from + rng.usize(1..=longest)
}

/// How often something of `size` bytes is repeated: mostly a few times, sometimes more often than
/// is decent, never beyond what an input may have.
pub(super) fn repeats(size: usize, rng: &mut Rng) -> usize {
    let n = match rng.u8(..64) {
        0 => rng.usize(1_000..3_000),
        1..=5 => rng.usize(16..300),
        _ => rng.usize(1..6),
    };
    n.min(INPUT_BYTES_MAX / size.max(1))
}
