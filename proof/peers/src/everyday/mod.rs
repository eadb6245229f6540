//! The load of an ordinary cluster, made with franz-go: 20 producers of keyed records of 1,000 bytes, with a
//! linger of 5 ms and `acks=all`, and two groups of three members.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{ChildStdin, ChildStdout, Stdio};

use crate::failover::go_program;
use crate::launcher::Process;

/// The clients at work. They end when this is dropped.
pub struct Load {
    process: Process,
    questions: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Load {
    /// Starts the clients on a topic that exists, and waits until the groups have formed.
    pub fn start(bootstrap: &str, topic: &str, per_second: u32) -> io::Result<Self> {
        let program = go_program(&crate::folder(), "everyday", include_str!("main.go"));
        let mut command = program.map_err(io::Error::other)?;
        command.args([bootstrap, topic, &per_second.to_string()]);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let questions = process.stdin.take().expect("it is piped");
        let answers = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut load = Self { process, questions, answers };
        load.latencies().map(|_| load)
    }

    /// Returns the median and the 99th percentile, in milliseconds, from the time when a record was due until
    /// a group had it. They cover the records since the last call, and are NaN if there were none.
    pub fn latencies(&mut self) -> io::Result<[f64; 2]> {
        let mut line = String::new();
        self.questions.write_all(b"\n")?;
        self.answers.read_line(&mut line)?;
        let figures: Vec<f64> = line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        figures.try_into().map_err(|_| io::Error::other("the load has ended"))
    }

    /// Stops the producers. Fails unless both groups then get all records.
    pub fn finish(self) -> io::Result<()> {
        let Self { mut process, questions, answers: _answers } = self;
        drop(questions);
        match process.wait()? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(format!("the load ended with {status}"))),
        }
    }
}
