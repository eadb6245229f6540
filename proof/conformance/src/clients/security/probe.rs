//! A foreign client in a process of its own, which takes one order a line and answers `ok` or its error.
//!
//! - `open ADDRESS MECHANISM USER SECRET` makes a new client, which trusts `ca.pem`. For `SSL` and
//!   `OAUTHBEARER` the secret is a file; `TOKEN` is SCRAM with a delegation token.
//! - `produce` writes a record to the topic `t`, over the connections that the client has.
//! - `consume` reads the first record of `t` as a member of the group `g`.
//!
//! Each order ends by itself within a time limit.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

use klamm_harness::process::Process;

use crate::stage::Stage;
use crate::verdict::{Fault, Verdict, expect};

const LOG: &str = "probe.log";

pub(super) struct Probe<'s> {
    stage: &'s Stage<'s>,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
    _process: Process,
}

impl<'s> Probe<'s> {
    pub(super) fn start(stage: &'s Stage<'s>, mut command: Command) -> io::Result<Self> {
        command
            .current_dir(stage.scratch())
            .stderr(File::create(stage.scratch().join(LOG))?);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (orders, answers) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(Self {
            stage,
            orders,
            answers: BufReader::new(answers),
            _process: process,
        })
    }

    /// Passes if the order succeeds.
    pub(super) fn succeeds(&mut self, order: &str) -> Verdict {
        let answer = self.ask(order)?;
        expect(answer == "ok", &format!("{order} to succeed"), || {
            answer.clone()
        })
    }

    /// Passes if the order fails with an error that has one of these words.
    pub(super) fn fails(&mut self, order: &str, words: &[&str]) -> Verdict {
        let answer = self.ask(order)?.to_lowercase();
        let is_expected = words.iter().any(|word| answer.contains(word));
        expect(
            is_expected,
            &format!("{order} to fail with one of {words:?}"),
            || answer.clone(),
        )
    }

    fn ask(&mut self, order: &str) -> Verdict<String> {
        let mut answer = String::new();
        if writeln!(self.orders, "{order}").is_err() || self.answers.read_line(&mut answer)? == 0 {
            return Err(Fault::failed(
                "the client to answer",
                fs::read_to_string(self.stage.scratch().join(LOG))?,
            ));
        }
        self.stage.note(format!("{order}: {}", answer.trim()))?;
        Ok(answer.trim().to_owned())
    }
}
