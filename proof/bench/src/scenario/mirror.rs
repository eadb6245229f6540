//! A mirror between two brokers: its CPU under load and for a backlog, and the delay that it adds to a steady stream.
//!
//! The target is the mirror; the brokers are always Klamm. Both mirrors read the same file, and the
//! first load does not count, so that the JVM has compiled its code.

use std::fs;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::Goal::AtMost;
use super::program::{Program, wait_for};
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::load::{Latencies, OpenLoop, Timetable, fill, follow};
use crate::process::{cpu_seconds, resident_mib};
use crate::target::{Node, Target};
use crate::wire::{
    Acks, BatchShape, Connection, FetchRange, Fetcher, PreparedBatch, Topic, find_topic,
    produce_frame,
};

const PARTITIONS: i32 = 4;
const BATCH_BYTES: usize = 16 << 10;
const BYTES_PER_COUNTED_SECOND: u64 = 100_000_000;
const PER_SECOND: u32 = 1_000;
const LOOK: Duration = Duration::from_millis(100);

/// One way to run `klamm mirror`. MirrorMaker 2 is the measure for all of them.
struct Mode {
    name: &'static str,
    about: &'static str,
    /// The arguments before the file.
    arguments: &'static [&'static str],
    value_bytes: usize,
}

const MODES: &[Mode] = &[
    Mode {
        name: "mirror-1k",
        about: "a mirror",
        arguments: &["mirror", "--config"],
        value_bytes: 1 << 10,
    },
    Mode {
        name: "mirror-100",
        about: "a mirror",
        arguments: &["mirror", "--config"],
        value_bytes: 100,
    },
    Mode {
        name: "mirror-exact",
        about: "an exact mirror",
        arguments: &["mirror", "--exact", "--config"],
        value_bytes: 1 << 10,
    },
];

pub(super) fn scenarios() -> impl Iterator<Item = Scenario> {
    MODES.iter().map(|mode| Scenario {
        name: mode.name.to_owned(),
        about: format!(
            "{} copies records of {} bytes as they are written, then a backlog; then {PER_SECOND} records/s, \
             from when each was due at the source to a consumer of the target",
            mode.about, mode.value_bytes
        ),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("CPU s per GB").against_kafka(AtMost(0.2)),
            Metric::new("backlog CPU s per GB").against_kafka(AtMost(0.2)),
            Metric::new("delay p50 ms").against_kafka(AtMost(0.1)),
            Metric::new("delay p99 ms"),
            Metric::new("MiB after load"),
        ],
        rounds_max: 3,
        run: Box::new(move |stage| run(stage, mode)),
    })
}

fn run(stage: &Stage<'_>, mode: &Mode) -> Result<Figures> {
    let launch = || {
        stage
            .launcher
            .launch(Target::Klamm, &[("group.initial.rebalance.delay.ms", "0")])
    };
    let (source, target) = (launch()?, launch()?);
    let backlog = Topic::create(source.address(), "backlog", PARTITIONS, &[])?;
    let stream = Topic::create(source.address(), "stream", 1, &[])?;
    let folder = tempfile::tempdir_in(&stage.launcher.folder)?;
    let file = folder.path().join("mm2.properties");
    fs::write(&file, settings(&source, &target))?;
    let mirror = Program::start(
        stage,
        mode.arguments,
        "org.apache.kafka.connect.mirror.MirrorMaker",
        &file,
    )?;

    let batch = PreparedBatch::new(BatchShape::filling(BATCH_BYTES, mode.value_bytes));
    let bytes = stage.scale.counted.as_secs().max(1) * BYTES_PER_COUNTED_SECOND;
    let mut records = 0;
    let mut copy = |is_backlog: bool| {
        let before = cpu_seconds(mirror.id())?;
        if is_backlog {
            mirror.signal(Signal::STOP)?;
        }
        records += (fill(&source, &backlog, &batch, bytes)? * batch.records) as i64;
        mirror.signal(Signal::CONT)?;
        wait_for("the copy", LOOK, &|| {
            has_records(&target, &backlog, records).unwrap_or(false)
        })?;
        cpu_seconds(mirror.id()).map(|after| (after - before) / (bytes as f64 / 1e9))
    };
    copy(false)?;
    let (cpu, backlog_cpu) = (copy(false)?, copy(true)?);
    rustix::fs::sync();
    let timetable = Timetable::new(PER_SECOND, stage.scale.warm_up, stage.scale.open_loop);
    let delays = delays([&source, &target], &stream, mode.value_bytes, timetable)?;
    Ok(Figures::new([
        cpu,
        backlog_cpu,
        delays.percentile_ms(50.0),
        delays.percentile_ms(99.0),
        resident_mib(mirror.id())?,
    ]))
}

/// Whether each partition of a topic's copy has so many records.
fn has_records(target: &Node, topic: &Topic, records: i64) -> Result<bool> {
    let (copy, mut complete) = (find_topic(target.address(), &topic.name)?, 0);
    let mut fetcher = Fetcher::new(
        Connection::open(target.address())?,
        &copy,
        FetchRange {
            bytes_max: 1,
            wait_ms_max: 0,
        },
    );
    fetcher.fetch(
        &(0..copy.partitions)
            .map(|index| (index, 0))
            .collect::<Vec<_>>(),
        |part| {
            complete += i32::from(part.high_watermark >= records);
            Ok(())
        },
    )?;
    Ok(complete == topic.partitions)
}

fn delays(
    [source, target]: [&Node; 2],
    topic: &Topic,
    value_bytes: usize,
    timetable: Timetable,
) -> Result<Latencies> {
    let frame = produce_frame(
        topic,
        &[0],
        &PreparedBatch::new(BatchShape::single(value_bytes)),
        Acks::Leader,
    )?;
    let (load, copy) = (
        OpenLoop::spread(source.address(), vec![frame], 1),
        find_topic(target.address(), &topic.name)?,
    );
    let producer = thread::spawn(move || load.run(timetable));
    let delays = follow(target.address(), &copy, timetable);
    producer
        .join()
        .map_err(|_| Failure::Other("the producer panicked".to_owned()))?
        .and(delays)
}

/// MirrorMaker gets Klamm's larger batches and skips its slow scan for plug-ins. Each keeps its `linger.ms`.
fn settings(source: &Node, target: &Node) -> String {
    let topics = [
        "checkpoints.topic",
        "heartbeats.topic",
        "offset-syncs.topic",
        "config.storage",
        "offset.storage",
        "status.storage",
    ];
    format!(
        "clusters=A,B\nA.bootstrap.servers={}\nB.bootstrap.servers={}\nA->B.enabled=true\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         B->A.emit.heartbeats.enabled=false\nB.producer.batch.size=262144\nreplication.factor=1\n\
         plugin.discovery=service_load\nB.plugin.discovery=service_load\n{}",
        source.address(),
        target.address(),
        topics
            .map(|topic| format!("{topic}.replication.factor=1\n"))
            .concat()
    )
}
