//! Flink, Spark and Spring Kafka copy a topic exactly once while their jobs fail, and Debezium captures a table.
//!
//! The input of a job has aborted transactions between the committed ones. The job ends by itself, and
//! librdkafka then compares each of its output topics with the input, record by record.

use std::fs;
use std::process::Command;

use super::python;
use crate::peers::{Engine, QUICK_JVM};
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, expect};

pub(crate) const CHECKS: &[Check] = &[
    Check::new("flink", "exactly-once", Needs::Broker, |stage| {
        FLINK.run(stage)
    }),
    Check::new("spark", "exactly-once", Needs::Broker, |stage| {
        SPARK.run(stage)
    }),
    Check::new("spring-kafka", "exactly-once", Needs::Broker, |stage| {
        SPRING.run(stage)
    }),
    Check::new(
        "debezium",
        "postgres-through-restart",
        Needs::Broker,
        debezium,
    ),
];

const PARTITIONS: usize = 3;

/// A Java program with the arguments `BOOTSTRAP INPUT COUNT VARIANT..`. It copies the input to the topic
/// `INPUT-VARIANT` for each variant, and keeps each record's partition.
struct Job {
    engine: Engine,
    class: &'static str,
    source: &'static str,
    variants: &'static [&'static str],
    records: usize,
    /// Whether its planned failures must leave aborted records in the output.
    aborts: bool,
}

const FLINK: Job = Job {
    engine: Engine::FLINK,
    class: "FlinkCopy",
    source: include_str!("FlinkCopy.java"),
    variants: &["INCREMENTING", "POOLING"],
    records: 12_000,
    aborts: true,
};

const SPARK: Job = Job {
    engine: Engine::SPARK,
    class: "SparkCopy",
    source: include_str!("SparkCopy.java"),
    variants: &["files"],
    records: 6_000,
    aborts: false,
};

const SPRING: Job = Job {
    engine: Engine::SPRING,
    class: "SpringCopy",
    source: include_str!("SpringCopy.java"),
    variants: &["classic", "consumer"],
    records: 600,
    aborts: true,
};

/// Flink and Spark reach into these packages of the JDK.
const OPENED: &[&str] = &[
    "java.lang",
    "java.lang.invoke",
    "java.net",
    "java.nio",
    "java.util",
    "sun.nio.ch",
];

impl Job {
    fn run(&self, stage: &Stage<'_>) -> Verdict {
        only_in_full(stage)?;
        let (mut job, input) = (self.compile(stage)?, stage.own("numbers"));
        let outputs: Vec<_> = self
            .variants
            .iter()
            .map(|variant| format!("{input}-{variant}"))
            .collect();
        for topic in outputs.iter().chain([&input]) {
            stage.admin(
                "TopicCommand",
                &format!("--create --topic {topic} --partitions {PARTITIONS}"),
            )?;
        }
        self.script(stage, "fill", &input)?;
        job.args([stage.bootstrap, &input, &self.records.to_string()])
            .args(self.variants);
        stage.run_to_any_end(&mut job, "")?.successful(self.class)?;
        for (variant, output) in self.variants.iter().zip(&outputs) {
            let printed = self.script(stage, "compare", output)?;
            let aborted: usize = printed
                .trim()
                .parse()
                .map_err(|_| Fault::failed("a number", &printed))?;
            expect(
                aborted > 0 || !self.aborts,
                &format!("aborted records with {variant}"),
                || printed,
            )?;
            let count = self.records;
            stage.report(format!(
                "{variant}: {count} records once and in order, {aborted} aborted"
            ))?;
        }
        Ok(())
    }

    /// Returns the command that runs the job in the scratch folder.
    fn compile(&self, stage: &Stage<'_>) -> Verdict<Command> {
        let jars = stage.peers.engine_jars(&self.engine)?.join("*");
        let source = stage.file(&format!("{}.java", self.class), self.source)?;
        let mut javac = Command::new("javac");
        javac.args(QUICK_JVM.iter().map(|option| format!("-J{option}")));
        stage.run(javac.args(["-proc:none", "-cp"]).arg(&jars).arg(source), "")?;
        let mut java = Command::new("java");
        java.args(QUICK_JVM)
            .args(["-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]);
        java.args(
            OPENED
                .iter()
                .map(|package| format!("--add-opens=java.base/{package}=ALL-UNNAMED")),
        );
        java.arg(format!("-Djava.io.tmpdir={}", stage.scratch().display()));
        java.arg("-cp")
            .arg(format!(".:{}", jars.display()))
            .arg(self.class);
        java.env("SPARK_LOCAL_IP", "127.0.0.1")
            .current_dir(stage.scratch());
        Ok(java)
    }

    fn script(&self, stage: &Stage<'_>, action: &str, topic: &str) -> Verdict<String> {
        let args = [
            action,
            stage.bootstrap,
            topic,
            &PARTITIONS.to_string(),
            &self.records.to_string(),
        ];
        python::run(stage, "copies.py", include_str!("copies.py"), &args)
    }
}

macro_rules! from_systems {
    ($($name:literal),*) => {
        &[$(($name, include_str!(concat!("../../../../systems/harness/", $name)))),*]
    };
}

/// The tests of the connectors fetch and start PostgreSQL, Kafka's worker and Debezium with these files.
const SYSTEMS: &[(&str, &str)] = from_systems!(
    "cluster.py",
    "databases.py",
    "debezium.py",
    "launcher.py",
    "servers.py",
    "waiting.py",
    "maven/plugin.xml",
    "maven/worker.xml"
);

fn debezium(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    fs::create_dir_all(stage.scratch().join("harness/maven"))?;
    SYSTEMS
        .iter()
        .try_for_each(|(name, text)| stage.file(&format!("harness/{name}"), text).map(drop))?;
    let prefix = stage.own("db");
    stage.admin(
        "TopicCommand",
        &format!("--create --topic {prefix}.public.stock --partitions 1"),
    )?;
    let mut script = python::script(
        stage,
        "capture.py",
        include_str!("capture.py"),
        &[stage.bootstrap, &prefix],
    )?;
    script.env("KLAMM_PEERS", klamm_peers::folder());
    stage.report(python::finish(stage, "capture.py", &mut script)?.trim())
}

fn only_in_full(stage: &Stage<'_>) -> Verdict {
    stage
        .is_full
        .then_some(())
        .ok_or_else(|| Fault::Skipped("it fetches and starts an engine; --full does".to_owned()))
}
