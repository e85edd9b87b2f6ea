//! The supervisor: starts slots for rolls, and restarts them after a crash or a reboot.
//!
//! It has one thread and no state of its own, so it can be killed and restarted at any time. It
//! repairs nothing while a roll runs, because a roll handles the death of its slots itself.

mod backoff;
mod plan;
mod repair;

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use fp_base::error_chain;
use rustix::process::{Signal, WaitOptions, geteuid, wait};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{self, SignalKind};

use self::repair::Repairs;
use crate::context::Context;
use crate::error::Error;
use crate::process::{Process, Role};
use crate::{files, launch, layout, limits, lock};

/// The reason the supervisor exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// SIGTERM or SIGINT. The slots have been stopped.
    Stopped,
    /// SIGHUP. The slots are still running, and the caller should re-exec the binary.
    Reload,
}

/// Supervises the slots until a signal arrives.
pub fn run(cx: &Context) -> Result<ExitReason, Error> {
    files::create_private_dir(cx.layout.dir())?;
    let _lock = lock::for_supervisor(&cx.layout)?;
    let socket = cx.layout.supervisor_socket();
    files::remove(&socket)?;
    let inputs = Inputs::open(cx);
    let mut inputs =
        inputs.map_err(|e| Error::Failed(format!("cannot listen on {}: {e}", socket.display())))?;
    cx.events.step("supervise", &format!("supervising {}", cx.layout.dir().display()));
    let mut repairs = Repairs::default();
    let mut reported = None;
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        let problem = repairs.run(cx).err().map(|error| error_chain(&error));
        if let Some(problem) = problem.as_ref().filter(|_| problem != reported) {
            cx.events.warning(problem);
        }
        reported = problem;
        match cx.runtime.block_on(inputs.next()) {
            Input::Check => {}
            Input::Request(stream) => serve(cx, stream),
            Input::Exit(ExitReason::Reload) => return Ok(ExitReason::Reload),
            Input::Exit(ExitReason::Stopped) => break,
        }
    }
    drop(inputs);
    stop_slots(cx)?;
    Ok(ExitReason::Stopped)
}

fn serve(cx: &Context, stream: UnixStream) {
    // Check the peer's uid, because another user could connect before the socket's mode is set.
    if stream.peer_cred().is_ok_and(|peer| peer.uid() == geteuid().as_raw())
        && let Err(error) = stream.into_std().and_then(|stream| launch::serve(cx, &stream))
    {
        cx.events.warning(&format!("cannot serve a roll's request: {error}"));
    }
}

fn stop_slots(cx: &Context) -> Result<(), Error> {
    cx.events.step("stop", "stop all slots");
    for role in [Role::Server, Role::Store] {
        let all = || layout::slot_names().map(|slot| Process::new(&cx.layout.slot(&slot), role));
        all().try_for_each(|process| process.signal(Signal::TERM))?;
        let deadline = Instant::now() + limits::STOP_TIMEOUT;
        all().try_for_each(|process| process.kill_after(deadline - Instant::now()))?;
    }
    Ok(())
}

enum Input {
    Check,
    Request(UnixStream),
    Exit(ExitReason),
}

struct Inputs {
    listener: UnixListener,
    terminate: unix::Signal,
    interrupt: unix::Signal,
    hangup: unix::Signal,
    child: unix::Signal,
}

impl Inputs {
    fn open(cx: &Context) -> io::Result<Self> {
        let _in_runtime = cx.runtime.enter();
        let socket = cx.layout.supervisor_socket();
        let inputs = Self {
            terminate: unix::signal(SignalKind::terminate())?,
            interrupt: unix::signal(SignalKind::interrupt())?,
            hangup: unix::signal(SignalKind::hangup())?,
            child: unix::signal(SignalKind::child())?,
            listener: UnixListener::bind(&socket)?,
        };
        std::fs::set_permissions(&socket, Permissions::from_mode(0o600))?;
        Ok(inputs)
    }

    async fn next(&mut self) -> Input {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => Input::Exit(ExitReason::Stopped),
            _ = self.interrupt.recv() => Input::Exit(ExitReason::Stopped),
            Ok((stream, _)) = self.listener.accept() => Input::Request(stream),
            _ = self.hangup.recv() => Input::Exit(ExitReason::Reload),
            _ = self.child.recv() => Input::Check,
            () = tokio::time::sleep(limits::SUPERVISE_INTERVAL) => Input::Check,
        }
    }
}
