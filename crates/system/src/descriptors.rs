//! The process's limit on file descriptors, and how parallel tests share it.

use std::sync::{Condvar, Mutex, PoisonError};
use std::{io, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Enough for a few in-process nodes, their logs, and both ends of their connections.
const DESCRIPTORS_PER_TEST: u64 = 256;

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    arrived: 0,
    finished: 0,
});
static TEST_FINISHED: Condvar = Condvar::new();

/// Raises the soft limit to the hard limit.
///
/// # Errors
/// If the system rejects the new limit.
pub fn raise_limit() -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        setrlimit(Resource::Nofile, raised)?;
    }
    Ok(())
}

/// Waits until the process has enough descriptors for one more test with in-process nodes.
///
/// The test keeps its share until its thread exits. Only its first call waits, and calls from its
/// helper threads never do, so a test with several clusters cannot deadlock.
pub fn admit_test() {
    thread_local!(static SHARE: Share = Share::wait());

    // A test's thread is named after its function. Helper threads are unnamed, or have a hyphen.
    if thread::current()
        .name()
        .is_some_and(|name| !name.contains('-'))
    {
        SHARE.with(|_| ());
    }
}

/// Counts tests, which are admitted in order of arrival.
struct Queue {
    arrived: u64,
    finished: u64,
}

/// One running test's share of the descriptors.
struct Share;

impl Share {
    fn wait() -> Self {
        // If this fails, fewer tests run at once.
        let _ = raise_limit();
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let running_max = (limit / DESCRIPTORS_PER_TEST).max(1);

        let mut queue = QUEUE.lock().unwrap_or_else(PoisonError::into_inner);
        let position = queue.arrived;
        queue.arrived += 1;
        drop(TEST_FINISHED.wait_while(queue, |queue| position >= queue.finished + running_max));
        Self
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        QUEUE
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .finished += 1;
        TEST_FINISHED.notify_all();
    }
}
