//! The server's runtimes: one for requests, and a lower-priority one for controllers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_object::json::STACK_BYTES;
use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Runtime};

use crate::allocator;

/// Under load, this gives controllers about a third of the CPU time that requests get.
const BACKGROUND_NICENESS: i32 = 5;
/// The longest time that a busy thread can prevent connections from being polled.
const IO_STALL_MAX: Duration = Duration::from_millis(20);

/// Builds the runtime that serves requests.
pub fn for_requests() -> Result<Runtime> {
    let n_parked = Arc::<AtomicUsize>::default();
    let (on_park, on_unpark) = (n_parked.clone(), n_parked.clone());
    let runtime = one_per_core("requests")
        .on_thread_park(move || {
            allocator::collect();
            on_park.fetch_add(1, Ordering::Relaxed);
        })
        .on_thread_unpark(move || {
            on_unpark.fetch_sub(1, Ordering::Relaxed);
        })
        .build()
        .context("start threads")?;
    spawn_io_watchdog(&runtime, n_parked)?;
    Ok(runtime)
}

/// Builds the runtime for controllers. It is separate so that requests never wait for a slow
/// reconcile of a large object.
pub fn for_controllers() -> Result<Runtime> {
    let niceness = getpriority_process(None).unwrap_or_default() + BACKGROUND_NICENESS;
    one_per_core("controllers")
        .on_thread_park(allocator::collect)
        .on_thread_start(move || {
            // On Linux, this only affects the calling thread. A failure is harmless.
            let _ = setpriority_process(None, niceness);
        })
        .build()
        .context("start threads")
}

fn one_per_core(name: &str) -> Builder {
    let mut threads = Builder::new_multi_thread();
    threads.enable_all().thread_name(name).thread_stack_size(STACK_BYTES);
    threads
}

/// Ensures that some thread polls for I/O while others are busy.
///
/// In tokio, one of the parked threads polls for I/O. When data arrives, it serves the request
/// itself without waking another thread, so a CPU-heavy request would delay all others. Spawning an
/// empty task wakes a thread, which takes over polling when it parks again.
fn spawn_io_watchdog(runtime: &Runtime, n_parked: Arc<AtomicUsize>) -> Result<()> {
    let n_threads = runtime.metrics().num_workers();
    let runtime = runtime.handle().clone();
    let watchdog = move || loop {
        thread::sleep(IO_STALL_MAX);
        if (1..n_threads).contains(&n_parked.load(Ordering::Relaxed)) {
            runtime.spawn(async {});
        }
    };
    thread::Builder::new().name("io-watchdog".into()).spawn(watchdog).context("start threads")?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Serves connections on which each byte requests a busy loop of that many tens of
    /// milliseconds.
    async fn serve(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                while let Ok(tens) = stream.read_u8().await {
                    let end = Instant::now() + Duration::from_millis(10) * tens.into();
                    while Instant::now() < end {}
                    stream.write_u8(tens).await.expect("write the response");
                }
            });
        }
    }

    #[test]
    fn busy_request_does_not_delay_others() {
        let server = for_requests().expect("threads");
        let client = Builder::new_current_thread().enable_all().build().expect("threads");
        client.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let address = listener.local_addr().expect("bound");
            // Register the listener with the server's runtime, so that its threads poll it.
            let listener = listener.into_std().expect("a socket");
            server.spawn(async { serve(TcpListener::from_std(listener).expect("async")).await });
            let mut alice = TcpStream::connect(address).await.expect("connect");
            let mut bob = TcpStream::connect(address).await.expect("connect");
            for _ in 0..3 {
                tokio::time::sleep(Duration::from_millis(30)).await;
                alice.write_u8(150).await.expect("send the request");
                tokio::time::sleep(Duration::from_millis(30)).await;
                let started = Instant::now();
                bob.write_u8(0).await.expect("send the request");
                bob.read_u8().await.expect("read the response");
                assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
                alice.read_u8().await.expect("read the response");
            }
        });
        server.shutdown_background();
    }
}
