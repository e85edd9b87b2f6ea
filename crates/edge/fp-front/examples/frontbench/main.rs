//! Benchmarks a front process against a direct connection and HAProxy in TCP mode. Measures
//! throughput, CPU per GB, the rate of small requests, and memory per idle connection.
//!
//! `frontbench [--connections=8] [--mib=512] [--idle=5000] [--haproxy=<binary>] [--rounds=3]`
//!
//! Build the `front` example first. The server and clients run in this process, so their CPU time
//! is not counted against the front. On a busy machine, compare CPU per GB rather than MB/s.

mod load;
mod proc;
mod target;

use std::process::ExitCode;

use target::{Direct, Proxy};

struct Arguments {
    connections: usize,
    mib: usize,
    idle: usize,
    rounds: usize,
    haproxy: Option<String>,
}

fn main() -> ExitCode {
    let measured = parse_arguments().and_then(|arguments| {
        let runtime = tokio::runtime::Runtime::new().map_err(|e| e.to_string())?;
        runtime.block_on(measure(&arguments)).map_err(|e| e.to_string())
    });
    match measured {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn parse_arguments() -> Result<Arguments, String> {
    let mut arguments =
        Arguments { connections: 8, mib: 512, idle: 5000, rounds: 3, haproxy: None };
    for arg in std::env::args().skip(1) {
        let (name, value) = arg.split_once('=').ok_or(format!("{arg} has no value"))?;
        let number = || value.parse().map_err(|e| format!("{arg}: {e}"));
        match name {
            "--connections" => arguments.connections = number()?,
            "--mib" => arguments.mib = number()?,
            "--idle" => arguments.idle = number()?,
            "--rounds" => arguments.rounds = number()?,
            "--haproxy" => arguments.haproxy = Some(value.to_owned()),
            _ => return Err(format!("unknown flag {name}")),
        }
    }
    Ok(arguments)
}

async fn measure(arguments: &Arguments) -> std::io::Result<()> {
    let server = load::serve().await?;
    let own_pid = std::process::id();
    let direct = Direct { server };
    let mut proxies = vec![Proxy::front(server).await?];
    if let Some(binary) = &arguments.haproxy {
        proxies.push(Proxy::haproxy(binary, server, false).await?);
        proxies.push(Proxy::haproxy(binary, server, true).await?);
    }
    for round in 1..=arguments.rounds {
        println!("round {round}");
        for (name, direction) in [("down", load::Direction::Down), ("up", load::Direction::Up)] {
            let run =
                |at| load::measure_bulk(at, direction, arguments.connections, arguments.mib << 20);
            let rate = run(direct.server).await?;
            println!("  {name:<5} {:<16} {rate:>7.0} MB/s", "direct");
            for proxy in &proxies {
                let gb = (arguments.connections * (arguments.mib << 20)) as f64 / 1e9;
                let before = (proxy.cpu_secs()?, proc::cpu_secs(own_pid)?);
                let rate = run(proxy.address).await?;
                let proxy_cpu = (proxy.cpu_secs()? - before.0) / gb;
                let endpoint_cpu = (proc::cpu_secs(own_pid)? - before.1) / gb;
                println!(
                    "  {name:<5} {:<16} {rate:>7.0} MB/s  CPU s/GB: {proxy_cpu:.3}, endpoints {endpoint_cpu:.3}",
                    proxy.name,
                );
            }
        }
        for proxy in &proxies {
            let before = proxy.cpu_secs()?;
            let (n, rate) = load::measure_requests(proxy.address, arguments.connections).await?;
            let cpu = proxy.cpu_secs()? - before;
            let each = cpu / n as f64 * 1e6;
            println!("  small {:<16} {rate:>7.0} /s    {each:.1} CPU us each", proxy.name);
        }
    }
    for proxy in &proxies {
        let before = proxy.rss_bytes()?;
        let held = load::open_idle(proxy.address, arguments.idle).await?;
        let each = (proxy.rss_bytes()?.saturating_sub(before)) as f64 / arguments.idle as f64;
        println!("idle {:<16} {:.0} bytes RSS each at {}", proxy.name, each, held.len());
    }
    Ok(())
}
