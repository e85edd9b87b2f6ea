//! Makes inputs of seeds: the seeds as they are first, then changed ones.

mod bytes;
mod choices;
mod text;
mod tree;

use fastrand::Rng;
use fp_object::{Value, json};

pub use self::choices::INPUT_BYTES_MAX;
use crate::Shape;

/// How many changes make one input, at most.
const CHANGES_MAX: usize = 8;
/// What tells the random numbers of neighbouring inputs apart: 2^64 over the golden ratio.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct Mutator {
    shape: Shape,
    words: &'static [&'static str],
    seeds: Vec<Vec<u8>>,
    /// The seeds parsed, when inputs are JSON.
    trees: Vec<Value>,
}

impl Mutator {
    pub fn new(shape: Shape, words: &'static [&'static str], mut seeds: Vec<Vec<u8>>) -> Self {
        seeds.retain(|seed| seed.len() <= INPUT_BYTES_MAX);
        assert!(!seeds.is_empty(), "a target has seeds");
        let trees = match shape {
            Shape::Json => seeds.iter().map(|seed| parsed(seed)).collect(),
            Shape::Text | Shape::Bytes => Vec::new(),
        };
        Self { shape, words, seeds, trees }
    }

    /// The input of that number.
    pub fn input(&self, seed: u64, n: u64) -> Vec<u8> {
        if let Some(whole) = usize::try_from(n).ok().and_then(|n| self.seeds.get(n)) {
            return whole.clone();
        }
        let mut rng = Rng::with_seed(seed.wrapping_add(n.wrapping_mul(STRIDE)));
        let at = rng.usize(..self.seeds.len());
        let other = rng.usize(..self.seeds.len());
        let n_changes = rng.usize(1..=CHANGES_MAX).min(rng.usize(1..=CHANGES_MAX));
        let input = match self.shape {
            Shape::Json => {
                let mut value = self.trees[at].clone();
                for _ in 0..n_changes {
                    tree::change(&mut value, &self.trees[other], self.words, &mut rng);
                }
                json::to_vec(&value)
            }
            Shape::Text => {
                let text = |at: usize| String::from_utf8_lossy(&self.seeds[at]).into_owned();
                text::changed(&text(at), &text(other), self.words, n_changes, &mut rng).into_bytes()
            }
            Shape::Bytes => {
                let mut bytes = self.seeds[at].clone();
                for _ in 0..n_changes {
                    bytes::change(&mut bytes, &self.seeds[other], self.words, &mut rng);
                }
                bytes
            }
        };
        if input.len() > INPUT_BYTES_MAX { self.seeds[at].clone() } else { input }
    }
}

fn parsed(seed: &[u8]) -> Value {
    json::decode_value(seed).expect("a seed of JSON is JSON").0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_a_function_of_seed_and_number() {
        let thread = std::thread::Builder::new().stack_size(json::STACK_BYTES);
        thread.spawn(same_inputs).unwrap().join().unwrap();
    }

    fn same_inputs() {
        let seeds = || vec![br#"{"a": [1, 2, {"b": "text"}]}"#.to_vec(), b"[]".to_vec()];
        for shape in [Shape::Text, Shape::Json, Shape::Bytes] {
            let mutator = Mutator::new(shape, &["word"], seeds());
            let inputs = |seed| (0..500).map(|n| mutator.input(seed, n)).collect::<Vec<_>>();
            assert_eq!(inputs(1), inputs(1));
            assert_ne!(inputs(1), inputs(2));
            for input in inputs(1) {
                assert!(input.len() <= INPUT_BYTES_MAX);
                assert!(shape == Shape::Bytes || std::str::from_utf8(&input).is_ok());
                assert!(shape != Shape::Json || json::decode_value(&input).is_ok());
            }
        }
    }
}
