//! The requests that a running connector sends to the worker.

#![allow(missing_docs)]

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Error;

/// Requests of one connector, kept until the worker takes them.
#[derive(Clone, Default)]
pub struct ConnectorEvents(Arc<Mailbox>);

#[derive(Default)]
struct Mailbox {
    waiting: Mutex<Waiting>,
    changed: Notify,
}

#[derive(Debug, Default)]
pub struct Waiting {
    /// `task_configs` is to be called again.
    pub reconfigure: bool,
    /// The connector cannot go on.
    pub error: Option<Error>,
}

impl ConnectorEvents {
    pub fn request_task_reconfiguration(&self) {
        self.0.waiting.lock().reconfigure = true;
        self.0.changed.notify_one();
    }

    pub fn raise_error(&self, error: Error) {
        self.0.waiting.lock().error = Some(error);
        self.0.changed.notify_one();
    }

    /// Waits for requests and takes them.
    pub async fn next(&self) -> Waiting {
        loop {
            let waiting = std::mem::take(&mut *self.0.waiting.lock());
            if waiting.reconfigure || waiting.error.is_some() {
                return waiting;
            }
            self.0.changed.notified().await;
        }
    }
}
