//! The text of one transaction of the SQL sink.

use std::collections::HashSet;

/// The statements of a transaction. The last one may be an `INSERT` that takes further rows.
#[derive(Default)]
pub(super) struct Script {
    pub(super) text: String,
    /// The open `INSERT`: its text before and after the rows, and their keys.
    pub(super) head: String,
    pub(super) tail: String,
    pub(super) keys: HashSet<String>,
    /// The columns that it updates.
    pub(super) assigned: Vec<String>,
}

impl Script {
    /// Ends the open statement, and begins a new one with this text.
    pub(super) fn statement(&mut self, start: &str) {
        let Self { text, tail, .. } = std::mem::take(self);
        self.text = text + &tail + ";\n" + start;
    }

    pub(super) fn finish(self) -> String {
        self.text + &self.tail
    }
}
