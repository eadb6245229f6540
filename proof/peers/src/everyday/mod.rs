//! The load of an ordinary cluster: 20 idempotent producers of keyed records of 1,000 bytes, with a linger of
//! 5 ms and `acks=all`, and two groups of three members, named `TOPIC-0` and `TOPIC-1`.
//!
//! Each client's program takes `SERVERS TOPIC STYLE [AUTHORITY]`, and prints `ready` once its groups have
//! formed. For each line `RATE SETTLE_MS COUNTED_MS` of its input it runs a round:
//! 1. It produces by a timetable for both times. A record that is still unsent a second after their end is
//!    given up, and counts with the time by which it is late.
//! 2. It waits until all records are acknowledged and each group has read every one, and fails otherwise.
//! 3. It prints the median and the 99th percentile of the milliseconds from when a counted record was due
//!    until a group had it.
//!
//! Records without a key are not the load's, and are skipped.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use crate::failover::go_program;
use crate::{folder, jars, python};
use klamm_harness::process::Process;

/// Longer than the minute for which a program waits for missing records, so that it says how many they are.
const PATIENCE: Duration = Duration::from_secs(75);

/// The clients, and how they work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// franz-go.
    Plain,
    /// One franz-go producer without a linger. Records are timed from when they are sent.
    Lone,
    /// franz-go's producers commit every 100 ms, and its consumers read only what is committed.
    Transactions,
    /// franz-go with share groups, which must have `share.auto.offset.reset=earliest`.
    Shares,
    /// franz-go with `compression.type=lz4`.
    Lz4,
    /// franz-go with `compression.type=zstd`.
    Zstd,
    /// franz-go with records of 100 bytes.
    Small,
    /// Apache Kafka's own clients.
    Java,
    /// librdkafka, through confluent-kafka for Python.
    Librdkafka,
}

impl Clients {
    /// Fetches and compiles the program if that is needed, and returns its command.
    pub fn command(self) -> io::Result<Command> {
        let command = match self {
            Self::Java => jars::program("Everyday", include_str!("Everyday.java"), &["-Xmx1g"]),
            Self::Librdkafka => python::fetch(&folder()).map(|python| {
                let mut command = Command::new(python);
                command.arg("-c").arg(include_str!("librdkafka.py"));
                command
            }),
            _ => go_program(&folder(), "everyday", include_str!("main.go")),
        };
        command.map_err(io::Error::other)
    }

    fn style(self) -> &'static str {
        match self {
            Self::Plain | Self::Java | Self::Librdkafka => "plain",
            Self::Lone => "lone",
            Self::Transactions => "transactions",
            Self::Shares => "shares",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
            Self::Small => "small",
        }
    }
}

/// The clients, connected. They end when this is dropped.
pub struct Load {
    process: Process,
    orders: ChildStdin,
    answers: Receiver<String>,
}

impl Load {
    /// Starts the clients on a topic that exists, and waits until the groups have formed. With the certificate
    /// of an authority, franz-go uses TLS.
    pub fn start(
        clients: Clients,
        servers: &str,
        topic: &str,
        authority: Option<&Path>,
    ) -> io::Result<Self> {
        let mut command = clients.command()?;
        command
            .args([servers, topic, clients.style()])
            .args(authority);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let orders = process.stdin.take().expect("it is piped");
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        let (said, answers) = channel();
        thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| said.send(line))
        });
        let load = Self {
            process,
            orders,
            answers,
        };
        load.answer("the groups have not formed").map(|_| load)
    }

    /// Returns the id of the clients' process.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Begins a round, whose records count once `settle` has passed.
    pub fn begin_round(
        &mut self,
        per_second: u32,
        settle: Duration,
        counted: Duration,
    ) -> io::Result<()> {
        let line = format!(
            "{per_second} {} {}\n",
            settle.as_millis(),
            counted.as_millis()
        );
        self.orders.write_all(line.as_bytes())
    }

    /// Returns the round's median and 99th percentile in milliseconds. Call it when the round's time is over.
    /// Fails unless both groups have read every acknowledged record.
    pub fn end_round(&mut self) -> io::Result<[f64; 2]> {
        let line = self.answer("a round's records have not all arrived")?;
        let figures: Vec<f64> = line
            .split_whitespace()
            .filter_map(|word| word.parse().ok())
            .collect();
        figures
            .try_into()
            .map_err(|_| io::Error::other(format!("the load printed {line:?}")))
    }

    fn answer(&self, fault: &str) -> io::Result<String> {
        self.answers
            .recv_timeout(PATIENCE)
            .map_err(|error| match error {
                RecvTimeoutError::Timeout => io::Error::other(format!("{fault} in time")),
                RecvTimeoutError::Disconnected => {
                    io::Error::other(format!("{fault}, and the load has ended"))
                }
            })
    }
}
