//! The binary's allocator, and the thread that returns its free memory to the kernel.

use std::thread;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread that returns free memory to the kernel.
///
/// mimalloc keeps freed memory for a few seconds in case it is needed again, but checks that delay
/// only while threads allocate or free whole pages. Without this thread, a process that goes quiet
/// after a burst keeps the burst's memory.
pub(crate) fn start_purging() {
    let purge = || {
        loop {
            thread::sleep(PURGE_INTERVAL);
            // A forced collection would ignore the delay, and make a busy process fault its buffers in again.
            mimalloc::collect(false);
        }
    };
    // Commands such as `--help` must also work if the system allows no more threads.
    let _ = thread::Builder::new()
        .name("klamm-allocator".into())
        .spawn(purge);
}
