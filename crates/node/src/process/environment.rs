//! The real environment for a node of this process: sockets, files, clock, randomness and threads.

use std::sync::Arc;

use klamm_broker::environment::{Environment, SystemClock, SystemRandom};
use klamm_broker::{LogLevel, WorkerThreads};
use klamm_log::disk::{Disk, RealDisk};
use klamm_net::TcpNetwork;

use crate::ScratchDisk;
use crate::error::{Context, Error};

/// Raises the limit of open files to the most that this process may have, as a JVM does. Shells and systemd
/// set 1024, which a thousand connections use up.
pub fn raise_open_files_limit() {
    if let Err(error) = klamm_system::descriptors::raise_limit() {
        tracing::warn!("cannot raise the open file limit (ulimit -n): {error}");
    }
}

/// Starts the threads, which the caller has to stop. With 0 there is one worker for each core.
pub(super) fn start(
    worker_threads: usize,
    log_dirs: usize,
    log_level: Arc<LogLevel>,
) -> Result<(Environment, Arc<WorkerThreads>), Error> {
    let threads = WorkerThreads::start(worker_threads, log_dirs)
        .context(|| "cannot start the threads".to_owned())?;
    let threads = Arc::new(threads);
    let environment = Environment {
        network: Arc::new(TcpNetwork),
        disk: disk(),
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        executors: threads.clone(),
        log_level,
    };
    Ok((environment, threads))
}

/// Tests of the binary can ask for a [`ScratchDisk`]. Release builds ignore that, so no environment
/// variable can turn off their syncs.
fn disk() -> Arc<dyn Disk> {
    if cfg!(debug_assertions) && std::env::var_os("KLAMM_TEST_SCRATCH_DISK").is_some() {
        Arc::new(ScratchDisk)
    } else {
        Arc::new(RealDisk)
    }
}
