//! Numbered records all the while: whatever is done to the brokers meanwhile, every acknowledged record is
//! found at its offset afterwards, in order, and with an idempotent producer none is there twice.

use std::fs;
use std::path::PathBuf;
use std::process::{ChildStdin, Stdio};
use std::time::Duration;

use klamm_harness::process::{Process, tail};
use klamm_harness::waiting::{TimedOut, Wait};

use super::python;
use crate::program::{self, End};
use crate::stage::Stage;
use crate::verdict::{Fault, Verdict};

/// For the producer to get on with its work, and at the end to be done with it.
const PROGRESS_TIME_MAX: Duration = Duration::from_secs(90);
const LOOK: Duration = Duration::from_millis(5);

/// What is produced, and where to.
pub(super) struct Numbered<'a> {
    /// A broker, or several with commas in between.
    pub(super) bootstrap: &'a str,
    pub(super) topic: String,
    pub(super) is_idempotent: bool,
    pub(super) replication_factor: usize,
    /// Records a second; 0 is as many as are taken.
    pub(super) rate: usize,
}

/// A producer that runs beside the check.
pub(super) struct Producer<'a> {
    stage: &'a Stage<'a>,
    args: [String; 6],
    process: Process,
    until_closed: Option<ChildStdin>,
}

impl<'a> Producer<'a> {
    /// Makes the topic unless it is there, and starts.
    pub(super) fn start(stage: &'a Stage<'a>, what: Numbered<'_>) -> Verdict<Self> {
        let acknowledged = stage.scratch().join(format!("{}.acknowledged", what.topic));
        let Numbered {
            bootstrap,
            topic,
            is_idempotent,
            replication_factor,
            rate,
        } = what;
        let path = acknowledged.to_string_lossy().into_owned();
        let [replicas, rate] = [replication_factor, rate].map(|number| number.to_string());
        let args = [
            bootstrap.to_owned(),
            topic,
            is_idempotent.to_string(),
            path,
            replicas,
            rate,
        ];
        let mut script = python::script(
            stage,
            "produce.py",
            include_str!("produce.py"),
            &args.each_ref().map(String::as_str),
        )?;
        let said = fs::File::create(Self::said_to(stage, &args))?;
        script
            .stdin(Stdio::piped())
            .stdout(said.try_clone()?)
            .stderr(said);
        let mut process = Process::spawn(&mut script)?;
        let until_closed = process.stdin.take();
        Ok(Self {
            stage,
            args,
            process,
            until_closed,
        })
    }

    fn said_to(stage: &Stage<'_>, args: &[String; 6]) -> PathBuf {
        stage.scratch().join(format!("{}.said", args[1]))
    }

    /// What it wrote to standard output and standard error last.
    pub(super) fn said(&self) -> String {
        tail(&Self::said_to(self.stage, &self.args))
    }

    /// How many records are acknowledged by now.
    pub(super) fn acknowledged(&self) -> usize {
        fs::read_to_string(&self.args[3])
            .unwrap_or_default()
            .lines()
            .count()
    }

    /// Waits for this many more records to be acknowledged.
    pub(super) fn wait_for(&self, more: usize) -> Verdict {
        let start = self.acknowledged();
        let what = format!("{more} records acknowledged");
        let wait = Wait::new(&what).within(PROGRESS_TIME_MAX).every(LOOK);
        wait.until(|| Ok(self.acknowledged() >= start + more))
            .map_err(|wait| {
                let last = format!("{}\nproducer: {}", self.acknowledged() - start, self.said());
                Fault::from(TimedOut {
                    last: Some(last),
                    ..wait
                })
            })
    }

    /// Lets it finish what it began. Waits for its end.
    pub(super) fn stop(&mut self) -> Verdict {
        drop(self.until_closed.take());
        let end = program::wait(&mut self.process, PROGRESS_TIME_MAX)?;
        if end != End::Exit(0) {
            return Err(Fault::failed(
                "the producer to end well",
                format!("{end:?}: {}", self.said()),
            ));
        }
        Ok(())
    }

    /// Stops it if it runs, then reads all that was acknowledged. Returns the number of those records.
    pub(super) fn finish(mut self) -> Verdict<usize> {
        self.stop()?;
        let args = self.args.each_ref().map(String::as_str);
        python::run(
            self.stage,
            "verify.py",
            include_str!("verify.py"),
            &args[..4],
        )?;
        Ok(self.acknowledged())
    }
}
