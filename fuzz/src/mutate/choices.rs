//! Random choices that all mutators use.

use fastrand::Rng;

/// The maximum input size. Larger seeds are dropped, and larger mutations fall back to their seed.
pub const INPUT_BYTES_MAX: usize = 64 << 10;

/// Boundary values of common numeric types.
pub(super) const BOUNDARY_NUMBERS: [&str; 18] = [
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

/// Returns a random, usually short range within `..len`. It is only empty if `len` is 0.
pub(super) fn random_range(len: usize, rng: &mut Rng) -> std::ops::Range<usize> {
    if len == 0 {
        return 0..0;
    }
    let from = rng.usize(..len);
    let longest = if rng.u8(..16) == 0 { len - from } else { (len - from).min(8) };
    from..from + rng.usize(1..=longest)
}

/// Picks how many times to repeat `size` bytes: usually a few, occasionally thousands, but never
/// beyond [`INPUT_BYTES_MAX`].
pub(super) fn repeat_count(size: usize, rng: &mut Rng) -> usize {
    let n = match rng.u8(..64) {
        0 => rng.usize(1_000..3_000),
        1..=5 => rng.usize(16..300),
        _ => rng.usize(1..6),
    };
    n.min(INPUT_BYTES_MAX / size.max(1))
}
