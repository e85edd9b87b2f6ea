//! Starts a slot's process, through the supervisor if one runs.
//!
//! A child of the supervisor gets the service's control group, limits and sandbox, and outlives the
//! operator's login session. The roll sends one JSON request and reads one JSON reply.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Instant;

use fp_base::error_chain;
use fp_front::SlotName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::error::Error;
use crate::limits;
use crate::process::{Process, Role};

/// A process to start.
#[derive(Serialize, Deserialize)]
pub struct Launch {
    pub slot: SlotName,
    pub role: Role,
    pub program: PathBuf,
    pub argv: Vec<String>,
    pub env: BTreeMap<String, String>,
}

type Reply = Result<(), String>;

impl Launch {
    /// Starts the process and returns once it holds the slot's lock.
    pub fn run(&self, cx: &Context) -> Result<(), Error> {
        if !cx.is_supervised {
            return self.spawn(cx);
        }
        let start = Instant::now();
        loop {
            match self.send_to_supervisor(cx) {
                Ok(reply) => return reply.map_err(Error::Failed),
                Err(_) if start.elapsed() < limits::SUPERVISOR_TIMEOUT => {
                    std::thread::sleep(limits::POLL_INTERVAL)
                }
                Err(error) => {
                    return Err(Error::Failed(format!(
                        "the supervisor is not responding: {error}"
                    )));
                }
            }
        }
    }

    fn send_to_supervisor(&self, cx: &Context) -> io::Result<Reply> {
        let stream = UnixStream::connect(cx.layout.supervisor_socket())?;
        send(&stream, self)?;
        stream.set_read_timeout(Some(2 * limits::SPAWN_TIMEOUT))?;
        receive(&stream)
    }

    fn spawn(&self, cx: &Context) -> Result<(), Error> {
        let process = Process::new(&cx.layout.slot(&self.slot), self.role);
        // The process may already have been started for an earlier roll that was killed.
        if !process.is_running()? {
            // The file at our own path may have been replaced or removed since we started.
            process.start("/proc/self/exe".as_ref(), &self.program, &self.argv, &self.env)?;
        }
        Ok(())
    }
}

/// Serves one request to the supervisor.
pub fn serve(cx: &Context, stream: &UnixStream) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(limits::SUPERVISOR_TIMEOUT))?;
    let launch: Launch = match receive(stream) {
        // A roll connected only to check that the supervisor is running.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
        launch => launch?,
    };
    let (slot, program) = (&launch.slot, launch.program.display());
    cx.events.step("start", &format!("start slot {slot} for a roll: {program}"));
    let reply: Reply = launch.spawn(cx).map_err(|error| error_chain(&error));
    send(stream, &reply)
}

fn send(mut stream: &UnixStream, value: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(value)?)?;
    stream.shutdown(Shutdown::Write)
}

fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<T> {
    Ok(serde_json::from_reader(io::BufReader::new(stream.take(limits::FILE_BYTES_MAX)))?)
}
