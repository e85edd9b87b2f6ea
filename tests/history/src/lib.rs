//! Records the history of a store under faults and checks it against the store contract.
//!
//! [`drive`] generates traffic, [`faults`] injects failures, and [`run`] combines the two. [`check`]
//! verifies the resulting [`model::History`]. To test the checker itself, [`bugs`] wraps a store
//! with known bugs.

pub mod bugs;
pub mod check;
pub mod drive;
pub mod faults;
pub mod kill_loop;
pub mod model;
pub mod record;
pub mod rng;
pub mod run;
pub mod servers;
pub mod site;
pub mod worker;
