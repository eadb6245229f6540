//! Standard error as the log's destination. A command writes to it directly, and a server through a queue.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klamm_broker::DroppedLines;
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::queue::{LineKind, LineQueue};
use super::{AUDIT_TARGET, NOTICE_TARGET};

/// An exiting process abandons its last lines if standard error accepts none for this long.
const EXIT_PATIENCE: Duration = Duration::from_secs(5);

/// `None` if the writing thread could not be started.
static QUEUE: OnceLock<Option<Arc<LineQueue>>> = OnceLock::new();

/// Chooses the kind of each line by its target.
pub(super) struct LogOutput;

/// Takes one whole line with each write.
pub(super) struct LineWriter(pub(super) LineKind);

/// Writes the queued lines when it is dropped, so also after a panic.
pub(crate) struct DrainGuard;

/// Makes logging non-blocking for the rest of the process. Servers call it before they serve.
pub(crate) fn use_queue() {
    QUEUE.get_or_init(|| {
        let queue = Arc::new(LineQueue::default());
        let written = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("klamm-log".to_owned());
        thread.spawn(move || write_all(&written)).ok()?;
        Some(queue)
    });
}

fn write_all(queue: &LineQueue) {
    loop {
        let DroppedLines { audit, other } = queue.write_next(&mut io::stderr());
        if audit + other > 0 {
            tracing::error!(
                target: NOTICE_TARGET,
                "dropped {audit} audit records and {other} other log lines, because standard error was not being read"
            );
        }
    }
}

fn queue() -> Option<&'static LineQueue> {
    QUEUE.get()?.as_deref()
}

impl MakeWriter<'_> for LogOutput {
    type Writer = LineWriter;

    fn make_writer(&self) -> LineWriter {
        LineWriter(LineKind::Ordinary)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LineWriter {
        LineWriter(match event.target() {
            AUDIT_TARGET => LineKind::Audit,
            NOTICE_TARGET => LineKind::Notice,
            _ => LineKind::Ordinary,
        })
    }
}

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match queue() {
            Some(queue) => queue.push(self.0, line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for DrainGuard {
    fn drop(&mut self) {
        if let Some(queue) = queue() {
            queue.drain(EXIT_PATIENCE);
        }
    }
}
