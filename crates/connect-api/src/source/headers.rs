//! Headers that the records of a source task have in common. In each record, they would cost more than its value.

use std::sync::{Arc, OnceLock};

use crate::Header;

/// The worker adds them after a record's own headers, before the transforms. Cheap to clone.
#[derive(Clone, Default)]
pub struct CommonHeaders(Arc<OnceLock<(Vec<Header>, Vec<String>)>>);

impl CommonHeaders {
    /// Sets the headers of all topics but `others`. A task does so once, before its first record.
    pub fn set(&self, headers: Vec<Header>, others: Vec<String>) {
        assert!(
            self.0.set((headers, others)).is_ok(),
            "a task sets its common headers once"
        );
    }

    /// Returns the headers, whatever the topic.
    pub fn all(&self) -> &[Header] {
        self.0.get().map_or(&[], |(headers, _)| headers)
    }

    /// Whether the records of this topic get them.
    pub fn are_for(&self, topic: &str) -> bool {
        self.0
            .get()
            .is_some_and(|(_, others)| others.iter().all(|other| other != topic))
    }
}
