//! The pprof format: the parts of `profile.proto` that we need, compressed with gzip.

use std::collections::HashMap;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

/// The function that receives the CPU profiler's signal. The kernel's trampoline comes after it.
const SIGNAL_HANDLER: &str = "perf_signal_handler";
/// The entry points of the allocator. Which of them has a frame depends on inlining.
const ALLOCATOR: [&str; 3] = ["fp_profile::heap::count", "__rust_alloc", "__rust_realloc"];

/// Collects samples that have two values each.
pub struct Builder {
    profile: Profile,
    /// Indexes into `profile.strings`, by address. An index is also the id of the function with
    /// that name, and of its location.
    names: HashMap<usize, u64>,
}

impl Builder {
    /// `types` are the names and units of the values. `period` has the unit of the second one.
    pub fn new(types: [(&str, &str); 2], period: i64) -> Self {
        let [(first, first_unit), (second, second_unit)] = types;
        let sample_types = vec![ValueType { name: 1, unit: 2 }, ValueType { name: 3, unit: 4 }];
        let profile = Profile {
            strings: ["", first, first_unit, second, second_unit].map(str::to_owned).into(),
            period_type: Some(sample_types[1]),
            sample_types,
            period,
            ..Profile::default()
        };
        Self { profile, names: HashMap::new() }
    }

    /// Adds a stack of return addresses, innermost first.
    pub fn add(&mut self, stack: &[usize], values: [i64; 2]) {
        let ids: Vec<u64> = stack.iter().map(|&address| self.location(address)).collect();
        let names = ids.iter().map(|&id| self.profile.strings[id as usize].trim_start_matches('<'));
        let n_internal_frames = match names.clone().position(|name| name.contains(SIGNAL_HANDLER)) {
            Some(handler) => handler + 2,
            None => {
                let entry =
                    names.clone().rposition(|name| ALLOCATOR.iter().any(|a| name.contains(a)));
                let n_allocator = entry.map_or(0, |at| at + 1);
                n_allocator
                    + names.skip(n_allocator).take_while(|name| name.starts_with("alloc::")).count()
            }
        };
        let locations = ids.into_iter().skip(n_internal_frames).collect();
        self.profile.samples.push(Sample { locations, values: values.into() });
    }

    pub fn encode(mut self, duration: Duration) -> Vec<u8> {
        backtrace::clear_symbol_cache();
        let started = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(duration);
        self.profile.time_nanos = started.as_nanos() as i64;
        self.profile.duration_nanos = duration.as_nanos() as i64;
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(&self.profile.encode_to_vec()).expect("writing to a Vec cannot fail");
        gzip.finish().expect("writing to a Vec cannot fail")
    }

    fn location(&mut self, address: usize) -> u64 {
        let profile = &mut self.profile;
        *self.names.entry(address).or_insert_with(|| {
            let mut name = None;
            backtrace::resolve(std::ptr::without_provenance_mut(address), |symbol| {
                name = symbol.name().map(|name| format!("{name:#}"));
            });
            let id = profile.strings.len() as u64;
            profile.strings.push(name.unwrap_or_else(|| "[unknown]".into()));
            profile.functions.push(Function { id, name: id });
            profile.locations.push(Location { id, lines: vec![Line { function: id }] });
            id
        })
    }
}

#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
    #[prost(int64, tag = "9")]
    time_nanos: i64,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
}

#[derive(Clone, Copy, Message)]
struct ValueType {
    #[prost(uint64, tag = "1")]
    name: u64,
    #[prost(uint64, tag = "2")]
    unit: u64,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    name: u64,
}
