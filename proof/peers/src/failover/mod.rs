//! Producers and consumers of librdkafka, Java and franz-go, with default settings, that show how long a
//! fault stops them.
//!
//! Each is a process that works on the first partition of a topic and prints a line for every record that
//! gets through. Producers send a record every 20 ms, so a pause is never shorter than that.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

use klamm_harness::process::Process;

use crate::jars::{self, Jars};
use crate::{fetch_step, python};

/// A client that gets no record through for this long has failed.
const PAUSE_MAX: Duration = Duration::from_secs(90);

/// Each client's name, its library, and the argument that tells its program what to do.
const CLIENTS: [(&str, Library, &str); 9] = [
    ("librdkafka producer", librdkafka, "produce"),
    ("librdkafka idempotent", librdkafka, "produce-idempotent"),
    ("librdkafka consumer", librdkafka, "consume"),
    ("Java producer", java, "produce"),
    ("Java idempotent", java, "produce-idempotent"),
    ("Java consumer", java, "consume"),
    ("franz-go producer", franz_go, "produce"),
    ("franz-go idempotent", franz_go, "produce-idempotent"),
    ("franz-go consumer", franz_go, "consume"),
];

/// Fetches a library into the given folder and returns the command that runs its program.
type Library = fn(&Path) -> Result<Command, String>;

/// All clients at work. They end when this is dropped.
pub struct Clients(Vec<Client>);

impl Clients {
    /// Returns the clients' names, in the order of their pauses.
    pub fn names() -> impl Iterator<Item = &'static str> {
        CLIENTS.iter().map(|(name, ..)| *name)
    }

    /// Starts the clients, and waits until each has got a record through.
    pub fn start(bootstrap: &str, topic: &str) -> Result<Self, String> {
        let folder = crate::folder();
        let mut clients = Self(Vec::new());
        for (name, library, work) in CLIENTS {
            clients.0.push(Client::start(
                name,
                library(&folder)?.args([bootstrap, topic, work]),
            )?);
        }
        clients.pauses_since(Instant::now())?;
        Ok(clients)
    }

    /// Waits until each client gets a record through, and returns each one's longest pause since `begin`.
    pub fn pauses_since(&self, begin: Instant) -> Result<Vec<Duration>, String> {
        let now = Instant::now();
        let stopped =
            |name| format!("{name} has ended, or got no record through for {PAUSE_MAX:?}");
        let pause = |client: &Client| {
            longest_pause(&client.records, begin, now).ok_or_else(|| stopped(client.name))
        };
        self.0.iter().map(pause).collect()
    }
}

/// The longest time between two records from `begin` to the first record after `end`; `None` if that never
/// comes.
fn longest_pause(records: &Receiver<Instant>, begin: Instant, end: Instant) -> Option<Duration> {
    let (mut last, mut longest) = (begin, Duration::ZERO);
    while last <= end {
        let at = records.recv_timeout(PAUSE_MAX).ok()?.max(begin);
        longest = longest.max(at - last);
        last = at;
    }
    Some(longest)
}

struct Client {
    name: &'static str,
    _process: Process,
    /// The time of each record that got through.
    records: Receiver<Instant>,
}

impl Client {
    fn start(name: &'static str, command: &mut Command) -> Result<Self, String> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process =
            Process::spawn(command).map_err(|error| format!("cannot start {name}: {error}"))?;
        let output = process.stdout.take();
        let (arrived, records) = channel();
        thread::spawn(move || {
            let lines = output
                .into_iter()
                .flat_map(|output| BufReader::new(output).lines());
            lines
                .map_while(Result::ok)
                .try_for_each(|_| arrived.send(Instant::now()))
        });
        Ok(Self {
            name,
            _process: process,
            records,
        })
    }
}

fn librdkafka(folder: &Path) -> Result<Command, String> {
    let mut command = Command::new(python::fetch(folder)?);
    command.arg("-c").arg(include_str!("librdkafka.py"));
    Ok(command)
}

fn java(folder: &Path) -> Result<Command, String> {
    let options = ["-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
    let mut command = jars::jvm(&jars::fetch(folder, &Jars::BROKER)?, &options);
    command.arg(source(
        folder,
        "FailoverClient.java",
        include_str!("FailoverClient.java"),
    )?);
    Ok(command)
}

fn franz_go(folder: &Path) -> Result<Command, String> {
    go_program(folder, "failover", include_str!("franz_go/main.go"))
}

/// Builds a Go program that uses franz-go, and returns the command that runs it.
pub fn go_program(folder: &Path, name: &str, main: &str) -> Result<Command, String> {
    let _alone =
        crate::lock(folder, "go").map_err(|error| format!("{}: {error}", folder.display()))?;
    let folder = folder.join(format!("franz-go-{name}"));
    source(&folder, "main.go", main)?;
    source(&folder, "go.mod", include_str!("franz_go/go.mod.txt"))?;
    source(&folder, "go.sum", include_str!("franz_go/go.sum.txt"))?;
    let mut go = Command::new("go");
    fetch_step(
        go.args(["build", "-o", name, "."]).current_dir(&folder),
        "cannot build franz-go",
    )?;
    Ok(Command::new(folder.join(name)))
}

/// Writes a source file unless it is up to date: a client that was just started may be reading it.
fn source(folder: &Path, name: &str, text: &str) -> Result<PathBuf, String> {
    let path = folder.join(name);
    if fs::read_to_string(&path).ok().as_deref() != Some(text) {
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, text));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_from_the_fault_until_the_client_is_back() {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        let pause = |times: &[u64]| {
            let (arrived, records) = channel();
            times.iter().for_each(|ms| arrived.send(at(*ms)).unwrap());
            drop(arrived);
            longest_pause(&records, at(1000), at(1100)).map(|pause| pause.as_millis())
        };
        assert_eq!(pause(&[0, 1001, 1071, 1101]), Some(70));
        assert_eq!(pause(&[990, 1001, 9001]), Some(8000));
        assert_eq!(pause(&[990, 1001]), None);
    }
}
