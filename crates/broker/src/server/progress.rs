//! How far a start has come, for a supervisor that must not interrupt a long recovery.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The start writes it, and any thread may read it.
#[derive(Debug, Default)]
pub struct StartProgress {
    is_loading_logs: AtomicBool,
    logs_left: AtomicUsize,
    accepts_controllers: AtomicBool,
}

impl StartProgress {
    /// Returns the number of partitions that the loading has not reached yet. `None` before and after the
    /// loading of logs, which includes their recovery.
    pub fn logs_left(&self) -> Option<usize> {
        self.is_loading_logs
            .load(Ordering::SeqCst)
            .then(|| self.logs_left.load(Ordering::SeqCst))
    }

    /// Whether the controller listeners accept connections. The quorum need not have a leader yet.
    pub fn accepts_controllers(&self) -> bool {
        self.accepts_controllers.load(Ordering::SeqCst)
    }

    pub(super) fn begin_loading(&self, log_count: usize) {
        self.logs_left.store(log_count, Ordering::SeqCst);
        self.is_loading_logs.store(true, Ordering::SeqCst);
    }

    pub(super) fn reach_log(&self) {
        let _ = self
            .logs_left
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| {
                left.checked_sub(1)
            });
    }

    pub(super) fn end_loading(&self) {
        self.is_loading_logs.store(false, Ordering::SeqCst);
    }

    pub(super) fn accept_controllers(&self) {
        self.accepts_controllers.store(true, Ordering::SeqCst);
    }
}
