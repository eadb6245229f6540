//! The warnings that a running task shows to its operator.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::{WARNING_BYTES_MAX, WARNINGS_MAX};

/// The warnings in a task's status: what it leaves out or cannot promise while it goes on. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Warnings(Arc<Mutex<BTreeMap<String, String>>>);

impl Warnings {
    /// Shows a message until it is cleared or the task starts again, and logs it if it is new. It replaces
    /// the earlier one on the same subject. Subjects beyond the first 50 are dropped.
    pub fn set(&self, subject: &str, message: &str) {
        let message = &message[..message.floor_char_boundary(WARNING_BYTES_MAX)];
        let mut all = self.0.lock();
        if all
            .get(subject)
            .map_or(all.len() < WARNINGS_MAX, |known| known != message)
        {
            tracing::warn!("{message}");
            all.insert(subject.to_owned(), message.to_owned());
        }
    }

    /// Removes the message on this subject.
    pub fn clear(&self, subject: &str) {
        self.0.lock().remove(subject);
    }

    /// Returns the messages in the order of their subjects.
    pub fn messages(&self) -> Vec<String> {
        self.0.lock().values().cloned().collect()
    }
}
