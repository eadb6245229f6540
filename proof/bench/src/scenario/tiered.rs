//! Tiered storage: the cost of copying a topic to the store and of reading it back, and the tail meanwhile.
//!
//! The store is a folder, unless `KLAMM_BENCH_STORE` has other `klamm.remote.*` settings as
//! `name=value,name=value`. Apache Kafka ships no store, so it has no figures.

use std::time::{Duration, Instant};
use std::{env, fs, thread};

use klamm_harness::waiting::Wait;
use klamm_protocol::messages::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::end_to_end::produce_and_follow;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result, accepted};
use crate::load::{Tally, Timetable, fill};
use crate::process::{cpu_seconds, resident_mib};
use crate::target::{Node, Target};
use crate::wire::{BatchShape, Connection, FetchRange, Fetcher, PreparedBatch, Topic};

const PER_SECOND: u32 = 1_000;
const READ: FetchRange = FetchRange {
    bytes_max: 1 << 20,
    wait_ms_max: 500,
};
const LOOK: Duration = Duration::from_millis(10);
const COPY_TIME_MAX: Duration = Duration::from_secs(300);
const TOPIC: &[(&str, &str)] = &[
    ("segment.bytes", "134217728"),
    ("local.retention.bytes", "0"),
    ("retention.bytes", "-1"),
];
const METRICS: [&str; 10] = [
    "copy CPU s/GB",
    "copy MB/s",
    "copy peak MiB",
    "read CPU s/GB",
    "read MB/s",
    "read peak MiB",
    "tail p99 ms, alone",
    "tail p99 ms, copying",
    "tail p99 ms, reading",
    "tail p99 ms, reading locally",
];

pub(super) fn scenario() -> Scenario {
    Scenario {
        name: "tiered".to_owned(),
        about: format!(
            "a partition is copied to a store and read back; end to end at {PER_SECOND} records/s beside each"
        ),
        floor: None,
        is_quick: false,
        metrics: METRICS.map(Metric::new).into(),
        rounds_max: 3,
        run: Box::new(run),
    }
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    if stage.target == Target::Kafka {
        return Ok(Figures {
            values: vec![None; METRICS.len()],
            is_driver_bound: false,
        });
    }
    let store = tempfile::tempdir_in(&stage.launcher.folder)?;
    let (folder, other) = (
        store.path().to_string_lossy(),
        env::var("KLAMM_BENCH_STORE").unwrap_or_default(),
    );
    let mut settings = vec![
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.manager.task.interval.ms", "100"),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        (
            "rlmm.config.remote.log.metadata.topic.replication.factor",
            "1",
        ),
        ("klamm.remote.store", "folder"),
        ("klamm.remote.folder", &folder),
    ];
    settings.extend(
        other
            .split(',')
            .filter_map(|setting| setting.split_once('=')),
    );
    let (node, bytes) = (&stage.fresh(&settings)?, stage.scale.fetched_topic_bytes);
    let batch = PreparedBatch::new(BatchShape::filling(64 << 10, 1 << 10));
    let filled = |topic: &Topic| fill(node, topic, &batch, bytes).map(|_| rustix::fs::sync());
    let beside_reads_of = |topic: &Topic| {
        tail_beside(stage, node, stage.scale.counted, |tally| {
            (0..)
                .take_while(|_| !tally.is_stopped())
                .try_for_each(|_| read(node, topic, &batch))
        })
    };
    let (copying, reading, beside_reads) = stage.with_topic(node, 1, TOPIC, |topic| {
        filled(topic)?;
        let copying = cost(node, bytes, || copy(node, topic))?;
        let reading = cost(node, bytes, || read(node, topic, &batch))?;
        Ok((copying, reading, beside_reads_of(topic)?))
    })?;
    let tails = stage.with_topic(node, 1, TOPIC, |topic| {
        filled(topic)?;
        let alone = tail_beside(stage, node, stage.scale.counted, |_| Ok(()))?;
        let beside_local_reads = beside_reads_of(topic)?;
        let copy_time = Duration::from_secs_f64(bytes as f64 / 1e6 / copying[1]);
        Ok([
            alone,
            tail_beside(stage, node, copy_time, |_| copy(node, topic))?,
            beside_reads,
            beside_local_reads,
        ])
    })?;
    Ok(Figures::new([&copying[..], &reading, &tails].concat()))
}

/// Returns the node's CPU seconds per GB, the rate, and its largest resident memory during the work.
fn cost(node: &Node, bytes: u64, work: impl FnOnce() -> Result<()> + Send) -> Result<[f64; 3]> {
    let (begin, cpu, mut peak) = (Instant::now(), cpu_seconds(node.pid())?, 0.0_f64);
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            peak = peak.max(resident_mib(node.pid())?);
            thread::sleep(LOOK);
        }
        work.join()
            .map_err(|_| Failure::Other("the load panicked".to_owned()))?
    })?;
    let gigabytes = bytes as f64 / 1e9;
    Ok([
        (cpu_seconds(node.pid())? - cpu) / gigabytes,
        gigabytes * 1e3 / begin.elapsed().as_secs_f64(),
        peak,
    ])
}

fn tail_beside(
    stage: &Stage<'_>,
    node: &Node,
    time: Duration,
    work: impl FnOnce(&Tally) -> Result<()> + Send,
) -> Result<f64> {
    let tally = Tally::default();
    stage.with_topic(node, 1, &[], |tail| {
        thread::scope(|scope| {
            let work = scope.spawn(|| work(&tally));
            let latencies = produce_and_follow(
                node,
                tail,
                Timetable::new(PER_SECOND, time / 10, time * 9 / 10),
            );
            tally.stop();
            work.join()
                .map_err(|_| Failure::Other("the load panicked".to_owned()))??;
            Ok(latencies?.percentile_ms(99.0))
        })
    })
}

/// Turns tiering on, and waits until no record is left on the local disk.
fn copy(node: &Node, topic: &Topic) -> Result<()> {
    let configs = vec![AlterableConfig {
        name: "remote.storage.enable".into(),
        config_operation: 0,
        value: Some("true".into()),
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.name.as_str().into(),
        configs,
    }];
    let response = Connection::open(node.address())?.call(
        &IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        },
        1,
    )?;
    response
        .responses
        .iter()
        .try_for_each(|it| accepted("IncrementalAlterConfigs", it.error_code))?;
    let folder = node.data().join(format!("{}-0", topic.name));
    let has_records = |file: fs::DirEntry| {
        file.path().extension().is_some_and(|it| it == "log")
            && file.metadata().is_ok_and(|it| it.len() > 0)
    };
    let wait = Wait::new("the segments to be copied").within(COPY_TIME_MAX);
    wait.every(LOOK)
        .until(|| Ok(!fs::read_dir(&folder)?.flatten().any(has_records)))
}

fn read(node: &Node, topic: &Topic, batch: &PreparedBatch) -> Result<()> {
    let mut fetcher = Fetcher::new(Connection::open(node.address())?, topic, READ);
    let mut left = 0..i64::MAX;
    while !left.is_empty() {
        fetcher.fetch(&[(0, left.start)], |part| {
            left = left.start + (part.records.len() / batch.bytes.len() * batch.records) as i64
                ..part.high_watermark;
            Ok(())
        })?;
    }
    Ok(())
}
