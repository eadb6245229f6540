//! Standard output, for people and for pipes.
//!
//! On a terminal every line appears as soon as it is complete; into a pipe or a file bytes travel in large
//! writes. Callers that have nothing more to write for the moment call [`Output::flush`], so that a slow
//! stream is never held back by the buffer.

use std::io::{self, BufWriter, IsTerminal, LineWriter, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::fs::FileType;
use serde_json::Value;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::time::{Instant, timeout};

use crate::terminal::failure::Failure;
use crate::terminal::printable::{printable_json, printable_lines};

const PIPE_BUFFER_BYTES: usize = 256 * 1024;
const PIPE_POLL_INTERVAL: Duration = Duration::from_millis(1);

static OUTLIVES_READER: AtomicBool = AtomicBool::new(false);

/// Lets the command go on after its reader has closed standard output, and drops what it prints
/// from then on.
///
/// A closed pipe otherwise ends a command with the status 0. That is right for `consume | head`. A
/// command that changes something would report a success between two of its steps.
pub(crate) fn outlive_reader() {
    OUTLIVES_READER.store(true, Ordering::Relaxed);
}

/// Standard output without a buffer of ours.
struct Stdout(io::Stdout);

impl Stdout {
    fn unless_outlived<T>(result: io::Result<T>, dropped: T) -> io::Result<T> {
        let is_closed = matches!(&result, Err(error) if error.kind() == io::ErrorKind::BrokenPipe);
        if is_closed && OUTLIVES_READER.load(Ordering::Relaxed) {
            return Ok(dropped);
        }
        result
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Self::unless_outlived(self.0.write(bytes), bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Self::unless_outlived(self.0.flush(), ())
    }
}

/// Buffered standard output whose errors are already [`Failure`]s.
pub(crate) struct Output {
    writer: Box<dyn Write>,
}

impl Output {
    pub(crate) fn stdout() -> Self {
        let stdout = io::stdout();
        // Both go around the line buffer inside `Stdout` where they can: `LineWriter` hands over whole lines,
        // `BufWriter` blocks of its own size.
        let writer: Box<dyn Write> = if stdout.is_terminal() {
            Box::new(LineWriter::new(stdout))
        } else {
            Box::new(BufWriter::with_capacity(PIPE_BUFFER_BYTES, Stdout(stdout)))
        };
        Self { writer }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.writer.write_all(bytes).map_err(Failure::from_output)
    }

    /// Writes one or more lines. Control characters in them are escaped.
    pub(crate) fn line(&mut self, line: impl AsRef<str>) -> Result<(), Failure> {
        self.bytes(printable_lines(line.as_ref()).as_bytes())?;
        self.bytes(b"\n")
    }

    /// Writes an indented JSON document, as the `--json` options print it.
    pub(crate) fn json(&mut self, value: &Value) -> Result<(), Failure> {
        self.bytes(printable_json(&format!("{value:#}\n")).as_bytes())
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.writer.flush().map_err(Failure::from_output)
    }
}

/// Waits until the reader of standard output has closed it. It never returns if that cannot be
/// known, as for a file.
pub(crate) async fn stdout_closed() {
    let pipe = io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .and_then(pipe::Sender::from_owned_fd_unchecked);
    if let Ok(pipe) = pipe
        && pipe.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Waits until the reader of a pipe has taken all that was flushed to standard output, but not beyond the deadline.
/// Fails if the reader closes the pipe first. It returns at once for other outputs, and on systems that do not tell.
pub(crate) async fn stdout_taken(deadline: Instant) -> Result<(), Failure> {
    if !is_stdout_pipe() {
        return Ok(());
    }

    let began = Instant::now();
    while is_stdout_unread() && Instant::now() < deadline {
        // Nothing signals an empty pipe. A quick reader needs far less than a timer's shortest wait.
        if began.elapsed() < PIPE_POLL_INTERVAL {
            std::thread::yield_now();
        } else if timeout(PIPE_POLL_INTERVAL, stdout_closed()).await.is_ok() && is_stdout_unread() {
            return Err(Failure::OutputClosed);
        }
    }
    Ok(())
}

pub(crate) fn is_stdout_pipe() -> bool {
    let stat = rustix::fs::fstat(io::stdout());
    stat.is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}

/// Whether standard output, if it is a pipe, has bytes that its reader has not taken.
pub(crate) fn is_stdout_unread() -> bool {
    matches!(rustix::io::ioctl_fionread(io::stdout()), Ok(1..))
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}
