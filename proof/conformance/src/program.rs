//! Running a program to its end: its input, its output, its exit status, within a time limit.

use std::io;
use std::process::{Child, Command};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use klamm_harness::process::{Process, read_aside};

use crate::verdict::{Fault, Verdict};

/// How often a running program is looked at.
const LOOK: Duration = Duration::from_millis(5);

/// What a program left.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) end: End,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Itself, if the program exited with 0.
    pub(crate) fn successful(self, command: &str) -> Verdict<Self> {
        if self.end == End::Exit(0) {
            return Ok(self);
        }
        let said = [self.stdout.trim(), self.stderr.trim()].join("\n");
        Err(Fault::failed(
            format!("{command} to exit with 0"),
            format!("{:?}: {}", self.end, said.trim()),
        ))
    }
}

/// How a program ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum End {
    Exit(i32),
    Signal,
    /// It was killed after its time was up.
    TimedOut(Duration),
}

/// Runs it with this input. A program that is not done within the limit is killed.
pub(crate) fn run(command: &mut Command, input: &[u8], limit: Duration) -> io::Result<Output> {
    let mut process = Process::spawn_with_input(command, input)?;
    let read = Reading::begin(&mut process);
    let end = wait(&mut process, limit)?;
    Ok(read.output(end))
}

/// The same without input, and with something to do again and again until the program ends. Its failure ends
/// the program too.
pub(crate) fn run_beside(
    command: &mut Command,
    limit: Duration,
    mut beside: impl FnMut() -> Verdict,
) -> Verdict<Output> {
    let mut program = Process::spawn_with_input(command, b"")?;
    let read = Reading::begin(&mut program);
    let deadline = Instant::now() + limit;
    while program.try_wait()?.is_none() && Instant::now() < deadline {
        beside()?;
        thread::sleep(LOOK);
    }
    let end = wait(
        &mut program,
        deadline.saturating_duration_since(Instant::now()),
    )?;
    Ok(read.output(end))
}

/// What a program writes, read beside it so that it never waits for us.
struct Reading {
    stdout: JoinHandle<Vec<u8>>,
    stderr: JoinHandle<Vec<u8>>,
}

impl Reading {
    fn begin(child: &mut Child) -> Self {
        Self {
            stdout: read_aside(child.stdout.take()),
            stderr: read_aside(child.stderr.take()),
        }
    }

    /// All of it, once the program has ended so.
    fn output(self, end: End) -> Output {
        let [stdout, stderr] = [self.stdout, self.stderr]
            .map(|reader| String::from_utf8_lossy(&reader.join().unwrap_or_default()).into_owned());
        Output {
            end,
            stdout,
            stderr,
        }
    }
}

/// Waits for a process that runs already; kills it when the limit is over.
pub(crate) fn wait(process: &mut Process, limit: Duration) -> io::Result<End> {
    let status = process.wait_at_most(limit)?;
    Ok(status.map_or(End::TimedOut(limit), |status| {
        status.code().map_or(End::Signal, End::Exit)
    }))
}
