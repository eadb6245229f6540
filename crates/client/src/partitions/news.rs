//! The signals between the application, the streams and the dispatcher.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Error;

/// Errors that wait for the application. Later ones are only logged.
const ERRORS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct News {
    /// A stream has room again, or is drained.
    pub(super) progress: Notify,
    errors: Mutex<VecDeque<Error>>,
    has_error: Notify,
}

impl News {
    pub(super) fn report(&self, error: Error) {
        let mut errors = self.errors.lock();
        if errors.len() >= ERRORS_MAX {
            return tracing::warn!("{error}");
        }
        errors.push_back(error);
        self.has_error.notify_one();
    }

    /// Waits for the next error. Cancel safe.
    pub(super) async fn error(&self) -> Error {
        loop {
            if let Some(error) = self.errors.lock().pop_front() {
                return error;
            }
            self.has_error.notified().await;
        }
    }
}
