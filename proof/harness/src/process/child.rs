//! A process that ends with its owner: started, waited for until it is ready, signalled and stopped.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// How often a process is looked at. Benchmarks measure starts and stops with this resolution.
const LOOK: Duration = Duration::from_millis(1);
/// So many lines of a log are shown in one piece.
const LINES_SHOWN: usize = 10;

/// A child process that is killed when it is dropped.
#[derive(Debug)]
pub struct Process(Child);

/// The standard error of a Klamm process that has said that it is ready.
#[derive(Debug)]
pub struct Ready {
    /// The lines up to and including the one that says so.
    pub said: String,
    /// Returns the later lines once the process has ended. Reading them keeps the pipe from filling.
    pub rest: JoinHandle<Vec<u8>>,
}

impl Ready {
    /// Returns the word that follows `prefix`, such as the address after `PLAINTEXT://`, in the last line.
    pub fn word_after(&self, prefix: &str) -> Option<&str> {
        let (_, rest) = self.said.lines().last()?.split_once(prefix)?;
        rest.split([',', ' ']).next()
    }
}

impl Process {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Starts the command with both of its outputs appended to a file.
    pub fn spawn_logged(command: &mut Command, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        Self::spawn(command.stdout(log.try_clone()?).stderr(log))
    }

    /// Waits for the line with which Klamm's servers say that they are ready. Standard error must be piped.
    pub fn wait_until_ready(&mut self) -> io::Result<Ready> {
        let stderr = self
            .0
            .stderr
            .take()
            .ok_or_else(|| io::Error::other("standard error is not piped"))?;
        let (mut stderr, mut said) = (BufReader::new(stderr), String::new());
        while !said.contains(" is ready on ") {
            if stderr.read_line(&mut said)? == 0 {
                return Err(io::Error::other(format!(
                    "the process ended before it was ready: {said}"
                )));
            }
        }
        let rest = read_aside(Some(stderr));
        Ok(Ready { said, rest })
    }

    /// Waits until the address accepts connections. Fails if the process ends first or the limit passes.
    pub fn wait_until_it_accepts(
        &mut self,
        address: impl ToSocketAddrs,
        limit: Duration,
    ) -> io::Result<()> {
        let deadline = Instant::now() + limit;
        while TcpStream::connect(&address).is_err() {
            if let Some(status) = self.0.try_wait()? {
                return Err(io::Error::other(format!("the process ended with {status}")));
            }
            if Instant::now() > deadline {
                return Err(io::Error::other(format!(
                    "the process accepted no connection in {limit:?}"
                )));
            }
            thread::sleep(LOOK);
        }
        Ok(())
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Sends SIGTERM and waits for the end. Returns `None` if the limit passed, and the process was killed.
    pub fn stop(&mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        // The id of a process that was waited for may be another's by now.
        if self.0.try_wait()?.is_none() {
            self.signal(Signal::TERM)?;
        }
        self.wait_at_most(limit)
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
        let (stdout, stderr) = (
            read_aside(self.0.stdout.take()),
            read_aside(self.0.stderr.take()),
        );
        let status = self.0.wait()?;
        let [stdout, stderr] = [stdout, stderr].map(|reader| reader.join().unwrap_or_default());
        Ok(Output {
            status,
            stdout,
            stderr,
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

/// Returns the lines of a log that say most: the first error with the lines after it, and the last lines.
pub fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    let last = lines.len().saturating_sub(LINES_SHOWN);
    let is_error = |line: &&str| {
        ["ERROR", "FATAL", "Exception", "panicked"]
            .iter()
            .any(|word| line.contains(word))
    };
    match lines[..last].iter().position(is_error) {
        None => lines[last..].join("\n"),
        Some(first) => {
            let shown = [
                &lines[first..last.min(first + LINES_SHOWN)],
                &["…"],
                &lines[last..],
            ];
            shown.concat().join("\n")
        }
    }
}
