//! The process of a Streams application, bound to one core.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Lines};
use std::process::{ChildStdout, Stdio};
use std::time::{Duration, Instant};

use klamm_harness::process::{Process, Signal};
use klamm_harness::waiting::Wait;
use klamm_peers::streams;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use tempfile::TempDir;

use super::input::Workload;
use super::topics::{APPLICATION, Topics};
use crate::failure::{Failure, Result};
use crate::scenario::Stage;
use crate::target::Target;

const TIME_MAX: Duration = Duration::from_secs(600);
const LOOK: Duration = Duration::from_millis(20);

/// Killed when dropped.
pub(super) struct Application {
    pub(super) started: Instant,
    process: Process,
    lines: Lines<BufReader<ChildStdout>>,
    folder: TempDir,
}

impl Application {
    /// Both libraries keep their defaults, except that they commit every second and send batches of one size.
    pub(super) fn start(
        stage: &Stage<'_>,
        topics: &Topics,
        workload: Workload,
        settings: &str,
    ) -> Result<Self> {
        let command = if stage.target == Target::Kafka {
            streams::java(&[])
        } else {
            streams::rust()
        };
        let mut command = command.map_err(Failure::Other)?;
        let folder = TempDir::with_prefix_in("klamm-bench-", &stage.launcher.folder)?;
        let (file, state, broker) = (
            folder.path().join("settings"),
            folder.path().display(),
            topics.node.address(),
        );
        let usual = format!(
            "application.id={APPLICATION}\nbootstrap.servers={broker}\nstate.dir={state}\n"
        );
        fs::write(
            &file,
            usual + "commit.interval.ms=1000\nbatch.size=65536\n" + settings,
        )?;
        command.arg(workload.name()).arg(file);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(folder.path().join("log"))?);
        let started = Instant::now();
        let mut process = on_one_core(|| Process::spawn(&mut command))
            .map_err(Failure::doing("starting the application"))?;
        let lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        Ok(Self {
            started,
            process,
            lines,
            folder,
        })
    }

    pub(super) fn wait_until(&mut self, holds: impl Fn() -> Result<bool>) -> Result<()> {
        let left = TIME_MAX.saturating_sub(self.started.elapsed());
        let wait = Wait::new("the application's results").within(left);
        let waited = wait.every(LOOK).until(|| match holds()? {
            false if self.process.has_ended() => Err(self.failure()),
            holds => Ok(holds),
        });
        match waited {
            Err(Failure::TimedOut(_)) => Err(self.failure()),
            waited => waited,
        }
    }

    /// Waits for a line of output that begins like this, and returns its rest.
    pub(super) fn read_line(&mut self, start: &str) -> Result<String> {
        let rest = self
            .lines
            .by_ref()
            .map_while(io::Result::ok)
            .find_map(|line| Some(line.strip_prefix(start)?.to_owned()));
        rest.ok_or_else(|| self.failure())
    }

    fn failure(&self) -> Failure {
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        Failure::Other(format!("the application has ended or is stuck: {log}"))
    }

    /// Keeps the application from running meanwhile, so that it finds all new input at once.
    pub(super) fn while_stopped(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.process.signal(Signal::STOP)?;
        work()?;
        Ok(self.process.signal(Signal::CONT)?)
    }

    /// Returns the CPU time of all threads but the JVM's compilers, which a long run would not notice.
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        let mut nanoseconds = 0.0;
        for thread in fs::read_dir(format!("/proc/{}/task", self.process.id()))?.flatten() {
            let read =
                |file: &str| fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            if !read("comm").contains("Compiler") {
                nanoseconds += first_number(&read("schedstat"));
            }
        }
        Ok(nanoseconds / 1e9)
    }

    /// Returns the most resident memory that the process has had.
    pub(super) fn peak_mib(&self) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        Ok(first_number(status.split_once("VmHWM:").unwrap_or_default().1) / 1024.0)
    }
}

fn first_number(text: &str) -> f64 {
    text.split_whitespace()
        .next()
        .and_then(|word| word.parse().ok())
        .unwrap_or(0.0)
}

/// A child inherits the cores of the thread that starts it.
fn on_one_core(spawn: impl FnOnce() -> io::Result<Process>) -> io::Result<Process> {
    let (all, mut one) = (sched_getaffinity(None)?, CpuSet::new());
    one.set(sched_getcpu());
    sched_setaffinity(None, &one)?;
    let child = spawn();
    sched_setaffinity(None, &all)?;
    child
}
