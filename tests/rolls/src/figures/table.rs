//! Formats statistics as a table with one row per metric and one column per run.

use super::{Percentiles, RunStats};

pub fn table(runs: &[RunStats]) -> String {
    let columns: Vec<Vec<(String, String)>> = runs.iter().map(cells).collect();
    let all = || columns.iter().flatten();
    let name_width = all().map(|(name, _)| name.len()).max().unwrap_or(0);
    let width = all().map(|(_, cell)| cell.len()).max().unwrap_or(0);
    let Some(first) = columns.first() else { return String::new() };
    let mut out = String::new();
    for (row, (name, _)) in first.iter().enumerate() {
        out += &format!("{name:name_width$}");
        for column in &columns {
            out += &format!("  {:>width$}", column[row].1);
        }
        out.push('\n');
    }
    out
}

/// Returns the label and value of each row for one run. All runs have the same rows.
fn cells(run: &RunStats) -> Vec<(String, String)> {
    let mut cells = vec![(String::new(), run.slots.clone())];
    let mut count = |name: &str, value: String| cells.push((name.to_owned(), value));
    count("swaps", run.swaps.to_string());
    count("requests", run.requests.to_string());
    count("  failed", run.failed.to_string());
    count("  failed watches", run.failed_watches.to_string());
    count("  retried inside client-go", run.retried_inside.to_string());
    count("  not sent in time", run.late.to_string());
    count("informers", run.informers.to_string());
    count("  events", run.events.to_string());
    count("  relists", run.relists.to_string());
    count("  missed", run.missed.to_string());
    count("  repeated", run.repeated.to_string());
    cells.extend(percentile_rows("gap per watch", run.watch_gap));
    cells.extend(percentile_rows("controller gap", run.controller_gap));
    cells.push(("  probes".into(), run.probes.to_string()));
    cells.push(("  probes that failed".into(), run.probe_faults.to_string()));
    cells.extend(percentile_rows("latency, steady", run.latency_steady));
    cells.extend(percentile_rows("latency, in a swap", run.latency_in_swap));
    let (steady, in_swap) = (run.latency_steady.p99, run.latency_in_swap.p99);
    let ratio = if steady > 0.0 { format!("{:.2}", in_swap / steady) } else { "-".into() };
    cells.push(("  p99 over steady".into(), ratio));
    cells.extend(percentile_rows("swap duration", run.swap_took));
    cells.push(("longest harness pause".into(), format!("{:.1} ms", run.own_pause_ms)));
    cells
}

fn percentile_rows(name: &str, values: Percentiles) -> [(String, String); 4] {
    let millis = |ms: f64| format!("{ms:.1} ms");
    [
        (name.into(), format!("{} times", values.n)),
        ("  p50".into(), millis(values.p50)),
        ("  p99".into(), millis(values.p99)),
        ("  max".into(), millis(values.max)),
    ]
}
