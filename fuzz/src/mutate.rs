//! Generates fuzz inputs: first the unmodified seeds, then random mutations of them.

mod bytes;
mod choices;
mod text;
mod tree;

use fastrand::Rng;
use fp_object::{Value, json};

pub use self::choices::INPUT_BYTES_MAX;
use crate::InputFormat;

/// The maximum number of mutations per input.
const MUTATIONS_MAX: usize = 8;
/// Spreads consecutive input indices across the RNG's seed space. This is 2^64 divided by the
/// golden ratio.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct Mutator {
    format: InputFormat,
    words: &'static [&'static str],
    seeds: Vec<Vec<u8>>,
    /// The parsed seeds, if the format is JSON.
    trees: Vec<Value>,
}

impl Mutator {
    pub fn new(
        format: InputFormat,
        words: &'static [&'static str],
        mut seeds: Vec<Vec<u8>>,
    ) -> Self {
        seeds.retain(|seed| seed.len() <= INPUT_BYTES_MAX);
        assert!(!seeds.is_empty(), "a target needs at least one seed");
        let trees = match format {
            InputFormat::Json => seeds.iter().map(|seed| parse_seed(seed)).collect(),
            InputFormat::Text | InputFormat::Bytes => Vec::new(),
        };
        Self { format, words, seeds, trees }
    }

    /// Returns the `n`-th input for a random seed.
    pub fn input(&self, seed: u64, n: u64) -> Vec<u8> {
        if let Some(unmodified) = usize::try_from(n).ok().and_then(|n| self.seeds.get(n)) {
            return unmodified.clone();
        }
        let mut rng = Rng::with_seed(seed.wrapping_add(n.wrapping_mul(STRIDE)));
        let index = rng.usize(..self.seeds.len());
        let other = rng.usize(..self.seeds.len());
        let n_mutations = rng.usize(1..=MUTATIONS_MAX).min(rng.usize(1..=MUTATIONS_MAX));
        let input = match self.format {
            InputFormat::Json => {
                let mut value = self.trees[index].clone();
                for _ in 0..n_mutations {
                    tree::mutate(&mut value, &self.trees[other], self.words, &mut rng);
                }
                json::to_vec(&value)
            }
            InputFormat::Text => {
                let text = |index: usize| String::from_utf8_lossy(&self.seeds[index]).into_owned();
                text::mutate(&text(index), &text(other), self.words, n_mutations, &mut rng)
                    .into_bytes()
            }
            InputFormat::Bytes => {
                let mut bytes = self.seeds[index].clone();
                for _ in 0..n_mutations {
                    bytes::mutate(&mut bytes, &self.seeds[other], self.words, &mut rng);
                }
                bytes
            }
        };
        if input.len() > INPUT_BYTES_MAX { self.seeds[index].clone() } else { input }
    }
}

fn parse_seed(seed: &[u8]) -> Value {
    json::decode_value(seed).expect("the seed is valid JSON").0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_deterministic() {
        let thread = std::thread::Builder::new().stack_size(json::STACK_BYTES);
        thread.spawn(check_inputs).unwrap().join().unwrap();
    }

    fn check_inputs() {
        let seeds = || vec![br#"{"a": [1, 2, {"b": "text"}]}"#.to_vec(), b"[]".to_vec()];
        for format in [InputFormat::Text, InputFormat::Json, InputFormat::Bytes] {
            let mutator = Mutator::new(format, &["word"], seeds());
            let inputs = |seed| (0..500).map(|n| mutator.input(seed, n)).collect::<Vec<_>>();
            assert_eq!(inputs(1), inputs(1));
            assert_ne!(inputs(1), inputs(2));
            for input in inputs(1) {
                assert!(input.len() <= INPUT_BYTES_MAX);
                assert!(format == InputFormat::Bytes || std::str::from_utf8(&input).is_ok());
                assert!(format != InputFormat::Json || json::decode_value(&input).is_ok());
            }
        }
    }
}
