//! Counts the log lines that this process has dropped because standard error was not being read.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static AUDIT_LINES: AtomicU64 = AtomicU64::new(0);
static OTHER_LINES: AtomicU64 = AtomicU64::new(0);

/// Numbers of dropped log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DroppedLines {
    /// Records of the audit log.
    pub audit: u64,
    /// All other lines.
    pub other: u64,
}

impl DroppedLines {
    /// Adds these lines to the totals that the nodes of this process report.
    pub fn report(self) {
        AUDIT_LINES.fetch_add(self.audit, Relaxed);
        OTHER_LINES.fetch_add(self.other, Relaxed);
    }

    pub(crate) fn total() -> Self {
        Self {
            audit: AUDIT_LINES.load(Relaxed),
            other: OTHER_LINES.load(Relaxed),
        }
    }
}
