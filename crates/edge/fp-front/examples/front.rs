//! A standalone front, for tests and benchmarks that need a separate process.
//!
//! Usage: `front <dir> <listen> [--take] [--drain-seconds=N]`. It prints its address once it is
//! serving and exits on SIGTERM.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use fp_front::{Front, FrontOptions, limits, systemd};
use tokio::signal::unix::{SignalKind, signal};

fn main() -> ExitCode {
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let mut cause = error.source();
            eprint!("{error}");
            while let Some(error) = cause {
                eprint!(": {error}");
                cause = error.source();
            }
            eprintln!();
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn serve() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let usage = "front <dir> <listen> [--take] [--drain-seconds=N]";
    let mut options = FrontOptions {
        dir: args.next().ok_or(usage)?.into(),
        listen: args.next().ok_or(usage)?.parse()?,
        connections: limits::CONNECTIONS_DEFAULT,
        drain: Duration::from_secs(60),
        take: false,
        fail_over: false,
        inherited: systemd::inherited()?,
        notify: systemd::Notify::from_env(),
    };
    for arg in args {
        match arg.split_once('=') {
            None if arg == "--take" => options.take = true,
            Some(("--drain-seconds", secs)) => options.drain = Duration::from_secs(secs.parse()?),
            _ => return Err(usage.into()),
        }
    }
    let mut term = signal(SignalKind::terminate())?;
    let mut running = Front::start(options).await?;
    println!("{}", running.address());
    std::io::stdout().flush()?;
    tokio::select! {
        _ = running.wait() => {}
        _ = term.recv() => drop(running.stop().await),
    }
    Ok(())
}
