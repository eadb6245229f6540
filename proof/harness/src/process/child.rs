//! A child process that ends with its owner.

use std::io::{self, Read, Write};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::Error;

/// How often a process is looked at. Benchmarks measure starts and stops with this resolution.
pub(super) const LOOK: Duration = Duration::from_millis(1);

/// A child process that is killed when it is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Starts the command with this input, and with both of its outputs piped.
    pub fn spawn_with_input(command: &mut Command, input: &[u8]) -> io::Result<Self> {
        command.stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Self::spawn(command)?;

        // A program may end without reading its input, so a failed write is no error.
        let stdin = process.stdin.take();
        let input = input.to_vec();
        thread::spawn(move || stdin.map(|mut stdin| stdin.write_all(&input)));
        Ok(process)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Returns whether the process has ended. Its exit status can still be waited for.
    pub fn has_ended(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        !matches!(
            waitid(WaitId::Pid(Pid::from_child(&self.0)), options),
            Ok(None)
        )
    }

    /// Waits for the end. Returns `None` if the limit passed, and the process was killed.
    pub fn wait_at_most(&mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.0.try_wait()? {
                return Ok(Some(status));
            }
            if Instant::now() >= deadline {
                return self.kill_and_wait().map(|()| None);
            }
            thread::sleep(LOOK);
        }
    }

    /// Waits for the end, and returns the outputs that are piped.
    pub fn output(&mut self) -> io::Result<Output> {
        let stdout = read_aside(self.0.stdout.take());
        let stderr = read_aside(self.0.stderr.take());
        Ok(Output {
            status: self.0.wait()?,
            stdout: stdout.join().unwrap_or_default(),
            stderr: stderr.join().unwrap_or_default(),
        })
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill_and_wait(&mut self) -> io::Result<()> {
        self.0.kill()?;
        self.0.wait().map(drop)
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already, and nobody is left to tell.
        let _ = self.kill_and_wait();
    }
}

/// Runs a command that has to succeed, and returns its standard output without outer white space.
pub fn output_of(command: &mut Command) -> Result<String, Error> {
    let output = command.output().map_err(|source| Error::Spawn {
        command: format!("{command:?}"),
        source,
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }

    let said = [output.stdout, output.stderr].concat();
    Err(Error::Ended {
        command: format!("{command:?}"),
        status: output.status,
        said: String::from_utf8_lossy(&said).trim().to_owned(),
    })
}

/// Reads a pipe to its end on a thread of its own, so that the process never waits for us.
pub fn read_aside(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            // The bytes before an error are still worth showing.
            let _ = pipe.read_to_end(&mut bytes);
        }
        bytes
    })
}
