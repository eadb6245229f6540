//! `klamm-streams` and Kafka Streams hand one application back and forth, and the examples run.
//!
//! Every instance starts with an empty state directory, so all that it knows comes from the other
//! library's changelogs, repartition topics and committed offsets.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use klamm_harness::process::{Process, tail};
use klamm_harness::waiting::Wait;
use klamm_peers::streams;

use crate::peers::QUICK_JVM;
use crate::program::{self, End};
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, expect, expect_all, rows};

pub(crate) const CHECKS: &[Check] = &[
    Check::new("klamm-streams", "examples", Needs::Broker, examples),
    Check::new(
        "klamm-streams",
        "from-java-and-back",
        Needs::Broker,
        from_java_and_back,
    ),
    Check::new(
        "klamm-streams",
        "in-one-group-with-java",
        Needs::Broker,
        in_one_group,
    ),
];

/// Each example, and a line that it prints.
const EXAMPLES: &[(&str, &str)] = &[
    ("word_count", "the: 3"),
    ("page_views", "nowhere: 1 in this minute"),
    ("card_alerts", "card 4000-01: 4 payments"),
    ("visits", "in 25 s"),
    ("orders", "order 7 is on its way"),
    ("silent_sensors", "cellar: "),
];

const LINES: usize = 2000;
const PATIENCE: Duration = Duration::from_secs(180);

fn only_in_full_runs(stage: &Stage<'_>) -> Verdict {
    stage
        .is_full
        .then_some(())
        .ok_or_else(|| Fault::Skipped("it builds programs: only with --full".to_owned()))
}

fn built<T>(result: Result<T, String>) -> Verdict<T> {
    result.map_err(|error| Fault::failed("the program to build", error))
}

fn examples(stage: &Stage<'_>) -> Verdict {
    only_in_full_runs(stage)?;
    for (name, line) in EXAMPLES {
        let mut command = Command::new(built(streams::example(name))?);
        expect_all(
            &stage
                .run(
                    command.arg(stage.bootstrap).env("TMPDIR", stage.scratch()),
                    "",
                )?
                .stdout,
            &[line],
        )?;
    }
    Ok(())
}

/// Java uses its default, the classic protocol. Each instance is stopped while input is arriving.
fn from_java_and_back(stage: &Stage<'_>) -> Verdict {
    let mut application = WordCount::create(stage, "at_least_once")?;
    for (command, protocol) in [
        (java()?, "classic"),
        (built(streams::rust())?, "streams"),
        (java()?, "classic"),
    ] {
        let instance = application.start(command, protocol)?;
        application.send_and_check(&instance)?;
        application.send()?;
        instance.stop()?;
    }
    let last = application.start(built(streams::rust())?, "streams")?;
    application.send_and_check(&last)?;
    application.finish(last)
}

/// A rolling move with exactly-once: Rust joins the Java instance's streams group, then Java leaves.
fn in_one_group(stage: &Stage<'_>) -> Verdict {
    let mut application = WordCount::create(stage, "exactly_once_v2")?;
    let java = application.start(java()?, "streams")?;
    application.send_and_check(&java)?;
    let rust = application.start(built(streams::rust())?, "streams")?;
    rust.wait_until("Rust to take over a task", || {
        Ok(std::fs::read_to_string(&rust.log)?.contains("restored "))
    })?;
    application.send_and_check(&rust)?;
    java.stop()?;
    application.send_and_check(&rust)?;
    application.finish(rust)
}

fn java() -> Verdict<Command> {
    streams::java(QUICK_JVM).map_err(Fault::Skipped)
}

struct WordCount<'w> {
    stage: &'w Stage<'w>,
    id: String,
    guarantee: &'static str,
    instances: usize,
    /// The counts of one uninterrupted run over the input so far.
    expected: BTreeMap<String, u64>,
}

struct Instance {
    process: Process,
    log: PathBuf,
}

impl<'w> WordCount<'w> {
    fn create(stage: &'w Stage<'w>, guarantee: &'static str) -> Verdict<Self> {
        only_in_full_runs(stage)?;
        let id = stage.own("words");
        for topic in ["input", "output"] {
            stage.admin(
                "TopicCommand",
                &format!("--create --topic {id}-{topic} --partitions 4"),
            )?;
        }
        Ok(Self {
            stage,
            id,
            guarantee,
            instances: 0,
            expected: BTreeMap::new(),
        })
    }

    fn start(&mut self, mut command: Command, protocol: &str) -> Verdict<Instance> {
        self.instances += 1;
        let Self {
            stage,
            id,
            guarantee,
            instances,
            ..
        } = self;
        let state = stage.scratch().join(instances.to_string());
        let settings = format!(
            "application.id={id}\nbootstrap.servers={}\nstate.dir={}\ngroup.protocol={protocol}\n\
             processing.guarantee={guarantee}\ncommit.interval.ms=500\n",
            stage.bootstrap,
            state.display()
        );
        command
            .arg("word-count")
            .arg(stage.file(&format!("{instances}.properties"), &settings)?);
        let log = state.with_extension("log");
        let file = File::create(&log)?;
        Ok(Instance {
            process: Process::spawn(
                command
                    .stdin(Stdio::piped())
                    .stdout(file.try_clone()?)
                    .stderr(file),
            )?,
            log,
        })
    }

    fn kcat(&self, topic: &str, arguments: &[&str], input: &str) -> Verdict<String> {
        let mut kcat = Command::new(self.stage.peers.kcat()?);
        kcat.args([
            "-b",
            self.stage.bootstrap,
            "-t",
            &format!("{}-{topic}", self.id),
        ])
        .args(arguments);
        Ok(self.stage.run(&mut kcat, input)?.stdout)
    }

    fn send(&mut self) -> Verdict {
        let mut lines = String::new();
        for line in 0..LINES {
            let words = [7, 31, 101].map(|words| format!("wört{}", line * line % words));
            lines += &format!("{line}:{}\n", words.join(" "));
            words
                .into_iter()
                .for_each(|word| *self.expected.entry(word).or_default() += 1);
        }
        self.kcat("input", &["-P", "-K:"], &lines).map(drop)
    }

    /// Returns whether the last committed count of each word is the expected one.
    fn is_exact(&self) -> Verdict<bool> {
        let output = self.kcat(
            "output",
            &["-C", "-e", "-q", "-s", "value=>q", "-f", "%k %s\n"],
            "",
        )?;
        let counts = rows(&output)
            .into_iter()
            .filter_map(|row| Some((row.first()?.to_string(), row.get(1)?.parse().ok()?)));
        Ok(self.expected == counts.collect())
    }

    fn send_and_check(&mut self, instance: &Instance) -> Verdict {
        self.send()?;
        instance.wait_until("the counts of an uninterrupted run", || self.is_exact())
    }

    fn finish(self, last: Instance) -> Verdict {
        last.stop()?;
        expect(self.is_exact()?, "the counts to stay", || {
            "they changed".to_owned()
        })?;
        let words: u64 = self.expected.values().sum();
        self.stage.report(format!(
            "{words} words counted once by {} instances, {}",
            self.instances, self.guarantee
        ))
    }
}

impl Instance {
    fn wait_until(&self, expected: &str, holds: impl Fn() -> Verdict<bool>) -> Verdict {
        let wait = Wait::new(expected).within(PATIENCE);
        wait.every(Duration::from_millis(500))
            .until(|| Ok(holds()?.then_some(()).ok_or_else(|| tail(&self.log))))
    }

    fn stop(mut self) -> Verdict {
        drop(self.process.stdin.take());
        let end = program::wait(&mut self.process, PATIENCE)?;
        expect(end == End::Exit(0), "the instance to close", || {
            tail(&self.log)
        })
    }
}
