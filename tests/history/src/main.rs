//! The `history` command, which runs stores under injected faults and checks saved histories.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use history::bugs::Bug;
use history::check::check;
use history::faults::FaultKind;
use history::model;
use history::run::{Plan, Report, run};
use history::site::Backend;
use history::{kill_loop, worker};

const USAGE: &str = "usage:
  history run   --backend B --fault F --seed N [--bug BUG] [--leases] [--postgres URL]
  history suite --backend B [--runs N] [--seed N]   N runs, cycling through the faults
  history kill-loop --backend B [--secs N] [--mib N]   repeatedly kill -9 a store of N MiB
  history check FILE                                 check a saved history
backends: memory, sqlite, postgres, etcd (from $TOOLS), grpc (ferroplane store on sqlite); faults and bugs: pass an unknown name to list them";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Runtime::new().expect("start the runtime");
    match runtime.block_on(command(&args)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("{e:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs a subcommand. Returns `true` if there were no violations.
async fn command(args: &[String]) -> Result<bool> {
    let (verb, rest) = args.split_first().context(USAGE)?;
    match verb.as_str() {
        "worker" => worker::work(worker::Job::parse(rest)?).await.map(|()| true),
        "run" => run_once(rest).await,
        "suite" => suite(rest).await,
        "kill-loop" => {
            let backend = backend(rest)?;
            let number = |name, otherwise| number(rest, name).map(|n| n.unwrap_or(otherwise));
            kill_loop::run(backend, number("--secs", 600)?, number("--mib", 0)?).await
        }
        "check" => {
            let path = rest.first().context(USAGE)?;
            let text = std::fs::read_to_string(path).with_context(|| format!("read {path}"))?;
            let violations = check(&model::parse(&text)?);
            violations.iter().for_each(|v| println!("{:?}: {}", v.property, v.text));
            Ok(violations.is_empty())
        }
        _ => bail!("{USAGE}"),
    }
}

fn value<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    let index = args.iter().position(|arg| arg == name)?;
    args.get(index + 1).map(String::as_str)
}

fn number(args: &[String], name: &str) -> Result<Option<u64>> {
    value(args, name).map(|n| n.parse().with_context(|| format!("{name} {n}"))).transpose()
}

fn backend(args: &[String]) -> Result<Backend> {
    let name = value(args, "--backend").context("--backend")?;
    let found = Backend::ALL.into_iter().find(|backend| backend.name() == name);
    found.with_context(|| {
        format!("unknown backend {name}, expected one of {:?}", Backend::ALL.map(Backend::name))
    })
}

fn fault(args: &[String]) -> Result<FaultKind> {
    let name = value(args, "--fault").unwrap_or("none");
    let found = FaultKind::ALL.into_iter().find(|fault| fault.name() == name);
    found.with_context(|| {
        format!("unknown fault {name}, expected one of {:?}", FaultKind::ALL.map(FaultKind::name))
    })
}

fn bug(args: &[String]) -> Result<Option<Bug>> {
    let Some(name) = value(args, "--bug") else { return Ok(None) };
    let found = Bug::ALL.iter().copied().find(|bug| format!("{bug:?}") == name);
    found.map(Some).with_context(|| format!("no bug {name}: {:?}", Bug::ALL))
}

async fn run_once(args: &[String]) -> Result<bool> {
    let plan = Plan {
        backend: backend(args)?,
        fault: fault(args)?,
        seed: number(args, "--seed")?.unwrap_or(1),
        postgres: value(args, "--postgres").map(str::to_owned),
        leases: args.iter().any(|arg| arg == "--leases"),
        bug: bug(args)?,
    };
    let report = run(&plan).await?;
    print_summary(&plan, &report)?;
    for violation in &report.violations {
        println!("{:?}: {}", violation.property, violation.text);
    }
    Ok(report.violations.is_empty())
}

fn print_summary(plan: &Plan, report: &Report) -> Result<()> {
    println!(
        "{} {} seed {}: {} calls, {} events, {} violations",
        plan.backend.name(),
        plan.fault.name(),
        plan.seed,
        report.history.calls.len(),
        report.n_events(),
        report.violations.len()
    );
    if !report.violations.is_empty() {
        println!("the history is in {}", report.save(plan)?.display());
    }
    Ok(())
}

async fn suite(args: &[String]) -> Result<bool> {
    let backend = backend(args)?;
    let n_runs = number(args, "--runs")?.unwrap_or(200);
    let first_seed = number(args, "--seed")?.unwrap_or(1);
    let faults = FaultKind::for_backend(backend);
    let started = Instant::now();
    let (mut n_calls, mut n_events, mut n_violations) = (0, 0, 0);
    for n in 0..n_runs {
        let fault = faults[n as usize % faults.len()];
        let seed = first_seed + n;
        // Every tenth run of each fault waits for keys to expire.
        let leases = (n as usize / faults.len()) % 10 == 9;
        let plan = Plan { backend, fault, seed, postgres: None, leases, bug: None };
        let report = run(&plan).await.with_context(|| format!("run {plan:?}"))?;
        n_calls += report.history.calls.len();
        n_events += report.n_events();
        n_violations += report.violations.len();
        if !report.violations.is_empty() {
            print_summary(&plan, &report)?;
            for violation in report.violations.iter().take(5) {
                println!("  {:?}: {}", violation.property, violation.text);
            }
        }
    }
    println!(
        "{}: {n_runs} runs from seed {first_seed}, {n_calls} calls, {n_events} events, {n_violations} violations, {} s",
        backend.name(),
        started.elapsed().as_secs()
    );
    Ok(n_violations == 0)
}
