//! `klamm-streams` beside Kafka Streams. The target is the library here: both run against a Klamm broker,
//! on one core, with persistent stores and the same topologies, input and settings.

mod application;
mod input;
mod topics;

use std::time::Instant;

use self::application::Application;
use self::input::{CHUNK, Workload};
use self::topics::Topics;
use super::Goal::{AtLeast, AtMost};
use super::{Figures, Metric, Run, Scenario, Stage};
use crate::failure::{Failure, Result};

/// Chunks of input before the count begins, so that the JVM has compiled its code and the stores are filled.
const WARM_UP_CHUNKS: u64 = 3;
const COUNTED_CHUNKS: u64 = 2;
const RESTORED_KEYS: u64 = 5_000_000;
const PARTITIONS: i32 = 4;

pub(super) fn scenarios() -> Vec<Scenario> {
    let scenario = |name: &str, about: &str, metrics: &[Metric], run: Run| Scenario {
        name: format!("streams-{name}"),
        about: format!("klamm-streams beside Kafka Streams, each on one core: {about}"),
        floor: None,
        is_quick: false,
        metrics: metrics.to_vec(),
        rounds_max: 3,
        run,
    };
    let memory = || Metric::new("peak MiB");
    let rate = [
        Metric::new("records per CPU s").against_kafka(AtLeast(3.0)),
        memory().against_kafka(AtMost(0.1)),
    ];
    let restore_rate = [Metric::new("keys/s").against_kafka(AtLeast(3.0)), memory()];
    let processing = Workload::ALL.map(|it| {
        scenario(
            it.name(),
            it.about(),
            &rate,
            Box::new(move |stage| process(stage, it)),
        )
    });
    let others = [
        scenario(
            "restore",
            "a store of 5 million keys is restored to disk",
            &restore_rate,
            Box::new(restore),
        ),
        scenario(
            "start",
            "a new word count is started",
            &[Metric::new("first output ms")],
            Box::new(start),
        ),
    ];
    processing.into_iter().chain(others).collect()
}

fn process(stage: &Stage<'_>, workload: Workload) -> Result<Figures> {
    let topics = Topics::create(stage, PARTITIONS, &["input", "other", "output"])?;
    let chunks = WARM_UP_CHUNKS + COUNTED_CHUNKS;
    workload.send(&topics, 0..WARM_UP_CHUNKS * CHUNK)?;
    // After the pause below, Kafka Streams remembers a lag of zero for one side of a join. Unless it waits, it
    // runs ahead on the other side and misses pairs.
    let settings = if matches!(workload, Workload::StreamJoin) {
        "max.task.idle.ms=2000\n"
    } else {
        ""
    };
    let mut application = Application::start(stage, &topics, workload, settings)?;
    application.wait_until(|| topics.is_processed())?;
    application.while_stopped(|| workload.send(&topics, WARM_UP_CHUNKS * CHUNK..chunks * CHUNK))?;
    let before = application.cpu_seconds()?;
    application.wait_until(|| topics.is_processed())?;
    let figures = [
        (COUNTED_CHUNKS * CHUNK) as f64 / (application.cpu_seconds()? - before),
        application.peak_mib()?,
    ];
    expect(
        "records that the output accounts for",
        workload.accounted(&topics)?,
        chunks * CHUNK,
    )?;
    Ok(Figures::new(figures))
}

fn restore(stage: &Stage<'_>) -> Result<Figures> {
    let topics = Topics::create(stage, 1, &["input", "output", "counts-changelog"])?;
    input::send_changelog(&topics, RESTORED_KEYS)?;
    let mut application = Application::start(stage, &topics, Workload::WordCount, "")?;
    application.read_line("restoring")?;
    let began = Instant::now();
    expect(
        "restored records",
        application.read_line("restored ")?.parse().unwrap_or(0),
        RESTORED_KEYS,
    )?;
    Ok(Figures::new([
        RESTORED_KEYS as f64 / began.elapsed().as_secs_f64(),
        application.peak_mib()?,
    ]))
}

fn start(stage: &Stage<'_>) -> Result<Figures> {
    let topics = Topics::create(stage, PARTITIONS, &["input", "output"])?;
    Workload::WordCount.send(&topics, 0..10)?;
    let mut application = Application::start(
        stage,
        &topics,
        Workload::WordCount,
        "statestore.cache.max.bytes=0\n",
    )?;
    application.wait_until(|| topics.has_output())?;
    Ok(Figures::new([
        application.started.elapsed().as_secs_f64() * 1e3
    ]))
}

fn expect(what: &str, found: u64, expected: u64) -> Result<()> {
    if found == expected {
        Ok(())
    } else {
        Err(Failure::Other(format!("{what}: {found}, not {expected}")))
    }
}
