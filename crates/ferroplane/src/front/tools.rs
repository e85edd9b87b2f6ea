//! `ferroplane front status` and `flip`: operator commands for a running front.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Command, value_parser};
use fp_front::control::{Client, FrontStatus};
use fp_front::{SlotName, limits};

pub fn commands() -> [Command; 2] {
    let dir = || {
        Arg::new("state-directory")
            .long("state-directory")
            .value_name("DIR")
            .required(true)
            .value_parser(value_parser!(PathBuf))
            .help("The front's state directory")
    };
    let slot = Arg::new("slot").value_name("SLOT").required(true).help("The slot to make live");
    let slot = slot.value_parser(|name: &str| name.parse::<SlotName>());
    [
        Command::new("status").about("Shows the slots and which of them is live").arg(dir()),
        Command::new("flip").about("Sends new connections to a slot").arg(dir()).arg(slot),
    ]
}

/// Runs the subcommand `name` and prints the resulting status.
pub fn run(name: &str, args: &ArgMatches) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("create the async runtime")?;
    let dir =
        args.get_one::<PathBuf>("state-directory").context("--state-directory is required")?;
    let front = Client::new(dir);
    let status = match name {
        "flip" => {
            let slot = args.get_one::<SlotName>("slot").context("a slot is required")?;
            let registered = runtime.block_on(front.status())?.slots.remove(slot);
            if let Some(address) =
                registered.map(|slot| slot.address).filter(|at| !accepts_connections(at))
            {
                bail!(
                    "slot {slot} does not accept connections at {address}; `ferroplane roll` starts a new slot"
                );
            }
            runtime.block_on(front.flip(slot))?
        }
        _ => runtime.block_on(front.status())?,
    };
    std::io::stdout()
        .write_all(format_status(&status, accepts_connections).as_bytes())
        .context("print the status")
}

fn accepts_connections(address: &SocketAddr) -> bool {
    TcpStream::connect_timeout(address, limits::FAIL_OVER_TIMEOUT).is_ok()
}

fn format_status(status: &FrontStatus, accepts_connections: fn(&SocketAddr) -> bool) -> String {
    let connections = &status.connections;
    let (open, limit) = (connections.open, connections.limit);
    let mut out = format!("{}: {open} of {limit} connections", status.listen);
    if connections.refused > 0 {
        let _ = write!(out, ", {} refused", connections.refused);
    }
    if !status.fail_over {
        out.push_str("; does not switch to the standby automatically (--fail-over)");
    }
    out.push('\n');
    if status.slots.is_empty() {
        out.push_str("no slots: `ferroplane roll` starts one\n");
    }
    for (name, slot) in &status.slots {
        let role = match (status.live.as_ref(), status.standby.as_ref()) {
            (Some(live), _) if live == name => "live",
            (_, Some(standby)) if standby == name => "standby",
            _ => "-",
        };
        let state = match accepts_connections(&slot.address) {
            _ if slot.draining && slot.open > 0 => "draining",
            true => "up",
            false => "down",
        };
        let (address, open, binary) = (slot.address, slot.open, &slot.binary);
        let _ =
            writeln!(out, "{name:<6} {role:<8} {state:<9} {address:<21} {open:>6} open  {binary}");
    }
    out
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn status_shows_slot_roles_and_states() {
        let slot = |port: u16, open: u32, draining: bool| {
            serde_json::json!({
                "address": format!("127.0.0.1:{port}"), "kind": "ferroplane", "binary": "/bin/x",
                "store": "", "invocationID": null, "open": open, "draining": draining,
                "deadlineSeconds": null,
            })
        };
        let status = serde_json::json!({
            "listen": "127.0.0.1:6443", "live": "b", "standby": "c", "generation": 7,
            "uptimeSeconds": 93,
            "connections": {
                "open": 12, "limit": 8000, "wanted": 20000, "fileDescriptors": 20000,
                "accepted": 345, "refused": 0,
            },
            "slots": {"a": slot(1, 2, true), "b": slot(2, 10, false), "c": slot(3, 0, false)},
        });
        let status: FrontStatus = serde_json::from_value(status).expect("a status");
        expect![[r#"
            127.0.0.1:6443: 12 of 8000 connections; does not switch to the standby automatically (--fail-over)
            a      -        draining  127.0.0.1:1                2 open  /bin/x
            b      live     up        127.0.0.1:2               10 open  /bin/x
            c      standby  down      127.0.0.1:3                0 open  /bin/x
        "#]]
        .assert_eq(&format_status(&status, |address| address.port() == 2));
    }
}
