//! A Java program that runs beside a check, and is killed when dropped.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;

use klamm_harness::process::{Process, tail};

use crate::stage::Stage;
use crate::verdict::{Fault, Verdict, wait_until};

/// The process, and the files that take its output.
pub(super) struct Application {
    name: String,
    process: Process,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Application {
    /// Starts a class of Kafka's jars, or a source file. The output of an earlier `name` is dropped.
    pub(super) fn start(stage: &Stage<'_>, name: &str, class: &str, args: &str) -> Verdict<Self> {
        let [stdout, stderr] =
            ["out", "err"].map(|end| stage.scratch().join(format!("{name}.{end}")));
        stage.note(format!(
            "{}\nstarting {name}: {class} {args}",
            tail(&stderr)
        ))?;
        let mut command = stage.peers.tool_in_own_jvm(class)?;
        command
            .args(args.split_whitespace())
            .current_dir(stage.scratch())
            .stdin(Stdio::piped());
        command
            .stdout(File::create(&stdout)?)
            .stderr(File::create(&stderr)?);
        Ok(Self {
            name: name.to_owned(),
            process: Process::spawn(&mut command)?,
            stdout,
            stderr,
        })
    }

    pub(super) fn output(&self) -> Verdict<String> {
        Ok(fs::read_to_string(&self.stdout)?)
    }

    /// Returns whether the program has ended. Any exit status but 0 fails the check.
    pub(super) fn has_ended(&mut self) -> Verdict<bool> {
        match self.process.try_wait()? {
            Some(status) if !status.success() => Err(Fault::failed(
                format!("{} to run", self.name),
                format!("{status}: {}", tail(&self.stderr)),
            )),
            status => Ok(status.is_some()),
        }
    }

    /// Waits until the output so far is the expected one, or the program has ended with 0.
    pub(super) fn wait_for(&mut self, what: &str, is_expected: impl Fn(&str) -> bool) -> Verdict {
        wait_until(&format!("{what} of {}", self.name), || {
            let is_there = self.has_ended()? || is_expected(&self.output()?);
            Ok(if is_there {
                Ok(())
            } else {
                Err(tail(&self.stdout) + "\n" + &tail(&self.stderr))
            })
        })
    }

    /// Waits for `count` lines beyond those printed so far.
    pub(super) fn wait_for_lines(&mut self, count: usize) -> Verdict {
        let total = self.output()?.lines().count() + count;
        self.wait_for("progress", |output| output.lines().count() >= total)
    }

    pub(super) fn wait_for_end(&mut self) -> Verdict {
        self.wait_for("the end", |_| false)
    }

    /// Sends SIGKILL. The output stays readable.
    pub(super) fn kill(&mut self) -> Verdict {
        Ok(self.process.kill()?)
    }

    /// Writes an empty line to the program's standard input.
    pub(super) fn resume(&mut self) -> Verdict {
        Ok(self
            .process
            .stdin
            .as_mut()
            .map_or(Ok(()), |stdin| stdin.write_all(b"\n"))?)
    }
}
