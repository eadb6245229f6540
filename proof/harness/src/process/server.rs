//! A command that runs beside a test, writes to a log file, and can be ended and started again.

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use tempfile::{NamedTempFile, TempPath};

use super::child::LOOK;
use super::{Error, Process, Signal};
use crate::waiting::{TimedOut, Wait, until};

/// Part of the line with which Klamm's servers say that they are ready.
pub const READY: &str = " is ready on ";

/// Enough for a JVM with many partitions on a busy machine.
const START_TIME_MAX: Duration = Duration::from_secs(300);
const STOP_TIME_MAX: Duration = Duration::from_secs(60);
/// So many lines of a log are shown in one piece.
const LINES_SHOWN: usize = 10;

/// A command, its log, and its process while it runs.
///
/// Dropping it kills the process. A failing test also prints the end of the log then.
#[derive(Debug)]
pub struct Server {
    command: Command,
    process: Option<Process>,
    log_file: PathBuf,
    /// Where the latest run begins in the log file.
    log_start: usize,
    _temporary_log: Option<TempPath>,
}

impl Server {
    /// Returns a server that does not run yet. Both outputs of each run are appended to the file.
    pub fn new(command: Command, log_file: PathBuf) -> Self {
        Self {
            command,
            process: None,
            log_file,
            log_start: 0,
            _temporary_log: None,
        }
    }

    /// Starts the command with a temporary log, and does not wait for it.
    pub fn launch(command: Command) -> Result<Self, Error> {
        let log = NamedTempFile::new()?.into_temp_path();
        let mut server = Self::new(command, log.to_path_buf());
        server._temporary_log = Some(log);
        server.spawn()?;
        Ok(server)
    }

    /// Runs another command from the next start on.
    pub fn set_command(&mut self, command: Command) {
        self.command = command;
    }

    /// Starts the process unless it runs, and does not wait for it.
    pub fn spawn(&mut self) -> Result<(), Error> {
        if self.process.is_some() {
            return Ok(());
        }

        let mut log = File::options()
            .create(true)
            .append(true)
            .open(&self.log_file)?;
        log.write_all(b"--- start\n")?;
        self.log_start = log.stream_position()? as usize;

        self.command.stdout(log.try_clone()?).stderr(log);
        let process = Process::spawn(&mut self.command).map_err(|source| Error::Spawn {
            command: self.command_line(),
            source,
        })?;
        self.process = Some(process);
        Ok(())
    }

    /// Waits until the address accepts connections. Fails if the process ends first.
    pub fn wait_until_it_accepts(&mut self, address: SocketAddr) -> Result<(), Error> {
        let what = format!("{address} to accept connections");
        let wait = Wait::new(&what).within(START_TIME_MAX).every(LOOK);
        let waited = wait.until(|| match TcpStream::connect(address) {
            Ok(_) => Ok(true),
            Err(_) => self.check_alive().map(|()| false),
        });
        match waited {
            Err(Error::TimedOut(_)) => Err(self.too_slow(&what, START_TIME_MAX)),
            waited => waited,
        }
    }

    /// Returns the id of the process, or `None` while the server is down.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.id())
    }

    /// Fails if the process has ended by itself. The server is down afterwards.
    pub fn check_alive(&mut self) -> Result<(), Error> {
        let Some(mut process) = self.process.take_if(|process| process.has_ended()) else {
            return Ok(());
        };
        Err(Error::Ended {
            command: self.command_line(),
            status: process.wait()?,
            said: self.tail(),
        })
    }

    /// Sends a signal, unless the server is down.
    pub fn signal(&self, signal: Signal) -> Result<(), Error> {
        match &self.process {
            Some(process) => Ok(process.signal(signal)?),
            None => Ok(()),
        }
    }

    /// Keeps the process from running, as a machine that swaps would.
    pub fn pause(&self) -> Result<(), Error> {
        self.signal(Signal::STOP)
    }

    /// Lets a paused process go on.
    pub fn resume(&self) -> Result<(), Error> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) -> Result<(), Error> {
        match self.process.take() {
            Some(mut process) => Ok(process.kill_and_wait()?),
            None => Ok(()),
        }
    }

    /// Sends SIGTERM, and then does what [`Self::wait`] does.
    pub fn stop(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.stop_within(STOP_TIME_MAX)
    }

    /// The same for a stop that may take longer than a minute.
    pub fn stop_within(&mut self, limit: Duration) -> Result<Option<ExitStatus>, Error> {
        self.signal(Signal::TERM)?;
        self.wait_within(limit)
    }

    /// The same as [`Self::stop`], while other tasks of this thread go on.
    pub async fn stop_async(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.signal(Signal::TERM)?;

        let wait = Wait::new("the end").within(STOP_TIME_MAX);
        let waited = wait.until_async(async || Ok::<_, TimedOut>(!self.runs()));
        if waited.await.is_err() {
            self.kill()?;
            return Err(self.too_slow("the process to end", STOP_TIME_MAX));
        }
        self.wait()
    }

    /// Waits for the end of the process, and returns `None` if the server was down already.
    /// After a minute it kills the process and fails.
    pub fn wait(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.wait_within(STOP_TIME_MAX)
    }

    fn wait_within(&mut self, limit: Duration) -> Result<Option<ExitStatus>, Error> {
        let Some(mut process) = self.process.take() else {
            return Ok(None);
        };
        match process.wait_at_most(limit)? {
            None => Err(self.too_slow("the process to end", limit)),
            status => Ok(status),
        }
    }

    /// Returns the file with the output of all runs.
    pub fn log_file(&self) -> &Path {
        &self.log_file
    }

    /// Returns the output of the latest run.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log_file).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.log_start..).unwrap_or_default()).into_owned()
    }

    /// Returns the lines of the latest run that say most.
    pub fn tail(&self) -> String {
        telling_lines(&self.log())
    }

    /// Waits for a line of the latest run that contains `part`, and returns it.
    ///
    /// # Panics
    /// If the process ends without such a line, or the time is over. The same holds for the next two.
    #[track_caller]
    pub fn wait_for(&self, part: &str) -> String {
        self.wait_for_nth(part, 0)
    }

    /// Waits for the line with this index among those that contain `part`.
    #[track_caller]
    pub fn wait_for_nth(&self, part: &str, index: usize) -> String {
        let line = until(&format!("a line with {part:?}"), || {
            // The process is looked at first, so that its last lines are still read.
            let runs = self.runs();
            let log = self.log();
            let whole_lines = log.rsplit_once('\n').unwrap_or_default().0.lines();
            match whole_lines.filter(|line| line.contains(part)).nth(index) {
                None if runs => None,
                line => Some(line.map(str::to_owned)),
            }
        });
        match line {
            Some(line) => line,
            None => panic!("the process has ended without a line with {part:?}"),
        }
    }

    /// Waits until a server of Klamm is ready, and returns the address after `listener://`.
    #[track_caller]
    pub fn address_of(&self, listener: &str) -> String {
        let line = self.wait_for(READY);
        let Some((_, rest)) = line.split_once(&format!("{listener}://")) else {
            panic!("there is no listener {listener} in {line:?}");
        };
        rest.split([',', ' ']).next().unwrap_or(rest).to_owned()
    }

    fn runs(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| !process.has_ended())
    }

    fn command_line(&self) -> String {
        format!("{:?}", self.command)
    }

    fn too_slow(&self, what: &str, patience: Duration) -> Error {
        Error::TimedOut(TimedOut {
            what: what.to_owned(),
            patience,
            last: Some(self.tail()),
        })
    }
}

impl Drop for Server {
    #[allow(clippy::print_stderr, reason = "a test shows this with its failure")]
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("--- the log of {}\n{}", self.command_line(), self.tail());
        }
    }
}

/// Returns the lines of a log file that say most.
pub fn tail(log_file: &Path) -> String {
    telling_lines(&fs::read_to_string(log_file).unwrap_or_default())
}

/// Returns the first error with the lines after it, and the last lines.
fn telling_lines(log: &str) -> String {
    let lines: Vec<_> = log.lines().collect();
    let last = lines.len().saturating_sub(LINES_SHOWN);
    let first_error = lines[..last].iter().position(|line| {
        ["ERROR", "FATAL", "Exception", "panicked"]
            .iter()
            .any(|word| line.contains(word))
    });
    let Some(first) = first_error else {
        return lines[last..].join("\n");
    };

    let error = &lines[first..last.min(first + LINES_SHOWN)];
    [error, &["…"], &lines[last..]].concat().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::free_address;

    fn shell(script: &str) -> Server {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Server::launch(command).unwrap()
    }

    #[test]
    fn a_second_run_has_a_log_of_its_own_in_the_same_file() {
        let mut server = shell("echo process $$; exec sleep 600");
        let first = server.wait_for("process");
        assert!(server.stop().unwrap().is_some());
        assert_eq!(server.pid(), None);

        server.spawn().unwrap();
        let second = server.wait_for("process");
        assert_eq!(second, format!("process {}", server.pid().unwrap()));
        assert!(tail(server.log_file()).contains(&first));
    }

    #[test]
    fn a_start_that_fails_shows_the_log() {
        let mut server = shell("echo $((6 * 7)) is too many; exit 3");
        let waited = server.wait_until_it_accepts(free_address().unwrap());
        let Err(Error::Ended { status, said, .. }) = waited else {
            panic!("{waited:?}");
        };
        assert_eq!((status.code(), &*said), (Some(3), "42 is too many"));
    }

    #[test]
    fn a_process_that_ignores_sigterm_is_killed_and_fails_the_stop() {
        let mut server = shell("trap '' TERM; echo deaf; exec sleep 600");
        server.wait_for("deaf");
        let stopped = server.stop_within(Duration::from_millis(20));
        assert!(matches!(stopped, Err(Error::TimedOut(_))), "{stopped:?}");
    }

    #[test]
    #[should_panic(expected = "has ended without a line")]
    fn no_line_is_waited_for_after_the_end() {
        shell("true").wait_for(READY);
    }
}
