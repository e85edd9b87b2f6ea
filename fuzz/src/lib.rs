//! A mutation fuzzer for the code that handles untrusted input. Each parser has a [`FuzzTarget`],
//! which must not panic, hang or use excessive memory on any input.
//!
//! Each input is determined by the target, the random seed and the input's index (see
//! [`mutate::Mutator`]), so runs can be reproduced and resumed. These environment variables control
//! a run:
//!
//! - `FUZZ_SECS`: how long each target runs.
//! - `FUZZ_SEED`: the random seed.
//! - `FUZZ_FROM`: the index of the first input.
//! - `FUZZ_INPUT`: a file to replay instead of fuzzing.
//!
//! If the process dies, for example from a stack overflow, `<target>.last` in
//! [`driver::Config::dir`] contains the seed and index of the last input.
//!
//! The fuzzer is not coverage-guided, because that requires nightly Rust. It doesn't cover code
//! that reads directly from the network.

pub mod driver;
pub mod mutate;
mod seeds;
pub mod targets;

/// The format of a target's input, which determines how it is mutated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputFormat {
    /// UTF-8 text, mutated token by token.
    Text,
    /// JSON, mutated as a tree so that it stays valid.
    Json,
    /// Arbitrary bytes.
    Bytes,
}

/// The code to fuzz and its seed inputs.
#[derive(Clone, Copy)]
pub struct FuzzTarget {
    pub name: &'static str,
    pub format: InputFormat,
    /// A dictionary of tokens that are significant to the parser. For JSON, these are used as keys
    /// and string values.
    pub words: &'static [&'static str],
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Runs the code on one input, and panics if an invariant is violated.
    pub check: fn(&[u8]),
}
