//! A bounded queue between the threads that log and the thread that writes to standard error.
//!
//! If nobody reads standard error, a write to it blocks for ever, and a server must keep serving. A full queue
//! therefore drops lines. It counts them, and marks the gap in the log as soon as it can write again.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use klamm_broker::DroppedLines;

/// Ordinary lines are dropped once the queue holds this many bytes.
const ORDINARY_BYTES_MAX: usize = 4 << 20;
/// Audit records have more room, so that a flood of ordinary lines does not displace them.
const AUDIT_BYTES_MAX: usize = 16 << 20;

/// Decides how long a line is still accepted while the queue fills.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineKind {
    Ordinary,
    Audit,
    /// One of the few messages about the process itself, such as why it exits. It is never dropped.
    Notice,
}

#[derive(Default)]
pub(super) struct LineQueue {
    state: Mutex<State>,
    has_lines: Condvar,
    has_written: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    /// This includes the line that is being written.
    unwritten_bytes: usize,
    /// The lines that were dropped since the last gap was marked.
    dropped: DroppedLines,
}

impl LineQueue {
    /// Queues or drops a line. It never waits for the output.
    pub(super) fn push(&self, kind: LineKind, line: &[u8]) {
        let mut state = self.state();
        let mut dropped = DroppedLines::default();
        match kind {
            LineKind::Ordinary if state.unwritten_bytes >= ORDINARY_BYTES_MAX => dropped.other = 1,
            LineKind::Audit if state.unwritten_bytes >= AUDIT_BYTES_MAX => dropped.audit = 1,
            _ => {
                state.unwritten_bytes += line.len();
                state.lines.push_back(line.to_vec());
                return self.has_lines.notify_one();
            }
        }

        state.dropped.audit += dropped.audit;
        state.dropped.other += dropped.other;
        dropped.report();
    }

    /// Waits for the next line and writes it. Returns the lines that were dropped before this write ended.
    pub(super) fn write_next(&self, output: &mut dyn Write) -> DroppedLines {
        let waiting = self
            .has_lines
            .wait_while(self.state(), |state| state.lines.is_empty());
        let line = waiting
            .unwrap_or_else(PoisonError::into_inner)
            .lines
            .pop_front()
            .unwrap_or_default();
        // A closed standard error cannot be reported anywhere.
        let _ = output.write_all(&line);

        let mut state = self.state();
        state.unwritten_bytes -= line.len();
        self.has_written.notify_all();
        // A reader that is merely slow would otherwise get a report after every line.
        if state.unwritten_bytes > ORDINARY_BYTES_MAX / 2 {
            return DroppedLines::default();
        }
        std::mem::take(&mut state.dropped)
    }

    /// Waits until all lines are written, or until no write has ended for `patience`.
    pub(super) fn drain(&self, patience: Duration) {
        let mut state = self.state();
        while state.unwritten_bytes > 0 {
            let waited = self.has_written.wait_timeout(state, patience);
            let (next, wait) = waited.unwrap_or_else(PoisonError::into_inner);
            if wait.timed_out() {
                return;
            }
            state = next;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_full_queue_drops_audit_records_last_and_reports_every_line() {
        let queue = LineQueue::default();
        for (kind, byte, count) in [
            (LineKind::Ordinary, b'o', 6),
            (LineKind::Audit, b'a', 15),
            (LineKind::Notice, b'n', 1),
        ] {
            for _ in 0..count {
                queue.push(kind, &vec![byte; MIB]);
            }
        }

        let mut output = Vec::new();
        let mut reports: Vec<_> = (0..17).map(|_| queue.write_next(&mut output)).collect();
        reports.retain(|report| *report != DroppedLines::default());
        let written: Vec<u8> = output.into_iter().step_by(MIB).collect();
        assert_eq!(written, b"ooooaaaaaaaaaaaan");
        assert_eq!(reports, [DroppedLines { audit: 3, other: 2 }]);
    }

    #[test]
    fn draining_gives_up_on_an_output_that_is_not_read() {
        let queue = LineQueue::default();
        queue.push(LineKind::Notice, b"the node has stopped\n");
        queue.drain(Duration::from_millis(1));
        assert_eq!(queue.state().lines.len(), 1);
    }
}
