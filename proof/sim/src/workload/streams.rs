//! Instances of a Streams application with exactly-once: they stop, crash, and stall until they are fenced.
//!
//! The application repartitions the input by a new key and keeps a tally for each key in a store.

use std::error::Error;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use klamm_broker::environment::Random;
use klamm_client::{ConfigError, Consumer, ConsumerConfig, Producer, ProducerConfig};
use klamm_streams::{Environment, Streams, StreamsBuilder, StreamsConfig, Topology, TopologyError};
use tempfile::TempDir;
use tokio::time::timeout;

use super::admin::Admin;
use super::{INPUT, OUTPUT, Workload, common};
use crate::check::{EMPTY_TALLY, Stamp, key_of, tally};

const APPLICATION: &str = "tallies";
/// A byte of the first data block of a saved run.
const DAMAGED_BYTE: usize = 40;

/// Gives the group standby tasks, if the seed says so.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    admin
        .configure_group(
            APPLICATION,
            &[(
                "streams.num.standby.replicas",
                *workload.dice.pick(&["0", "1"]),
            )],
        )
        .await
}

/// Runs one instance after the other, until the workload stops.
pub(super) async fn run(workload: Workload) {
    // Stores have no simulated disk. A real folder outlives crashes, and nothing of it depends on time.
    let folder = workload
        .dice
        .percent(30)
        .then(|| TempDir::new().expect("the temporary folder is writable"));
    while !workload.is_stopping() {
        workload.pause(1500).await;
        let name = workload.name("instance");
        workload
            .live(
                &name,
                process(&workload, &name, folder.as_ref().map(TempDir::path)),
            )
            .await;
        if let Some(folder) = folder.as_ref().filter(|_| workload.dice.percent(30)) {
            workload
                .trace
                .note(format_args!("the stores of {name} are damaged"));
            damage(folder.path()).expect("the temporary folder is writable");
        }
    }
}

/// Changes a byte of each saved run below the folder, which only a read of the store finds.
fn damage(folder: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            damage(&path)?;
        } else if folder.ends_with("tables") {
            let mut bytes = std::fs::read(&path)?;
            bytes
                .get_mut(DAMAGED_BYTE)
                .into_iter()
                .for_each(|byte| *byte = byte.wrapping_add(1));
            std::fs::write(&path, bytes)?;
        }
    }
    Ok(())
}

/// Runs an instance until the dice close it. No failure of the cluster may end it.
pub(super) async fn process(
    workload: &Workload,
    name: &str,
    folder: Option<&Path>,
) -> Result<(), Box<dyn Error>> {
    let instance = Instance::new(workload, name);
    let (streams, thread) = Streams::on_this_thread(
        topology()?,
        config(workload, name, folder)?,
        Arc::new(instance),
    )?;
    let mut thread = pin!(thread);
    while workload.is_stopping() || workload.is_stranded || !workload.dice.percent(3) {
        if timeout(Duration::from_millis(workload.dice.below(600)), &mut thread)
            .await
            .is_ok()
        {
            let reason = streams.close().await;
            workload
                .trace
                .violation(format_args!("{name} gives up: {reason:?}"));
            return Ok(());
        }
        workload.maybe_stall(name, 5).await;
    }
    workload.trace.note(format_args!("{name} closes"));
    Ok(tokio::join!(streams.close(), thread).0?)
}

fn topology() -> Result<Topology, TopologyError> {
    let stamp = |value: &[u8]| Stamp::parse(value).expect("all values of a run are stamps");
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, Vec<u8>>(INPUT)
        .group_by(move |_, value| key_of(stamp(value)))
        .aggregate(
            || EMPTY_TALLY.value(0),
            move |_, value, before| tally(stamp(&before), stamp(value)).value(0),
            "tallies",
        )
        .to_stream()
        .to(OUTPUT);
    builder.build()
}

fn config(
    workload: &Workload,
    name: &str,
    folder: Option<&Path>,
) -> Result<StreamsConfig, TopologyError> {
    let mut config = StreamsConfig::new(APPLICATION, workload.shape.bootstrap_servers(0));
    common(workload, name)
        .iter()
        .try_for_each(|(name, value)| config.set(name, value))?;
    let settings = [
        ("processing.guarantee", "exactly_once_v2"),
        (
            "state.dir",
            folder.and_then(Path::to_str).unwrap_or_default(),
        ),
        (
            "statestore.uncommitted.max.bytes",
            *workload.dice.pick(&["300", "100000"]),
        ),
        ("repartition.purge.interval.ms", "3000"),
        ("commit.interval.ms", *workload.dice.pick(&["100", "500"])),
        (
            "statestore.cache.max.bytes",
            *workload.dice.pick(&["0", "100000"]),
        ),
        (
            "transaction.timeout.ms",
            *workload.dice.pick(&["2000", "6000"]),
        ),
        ("max.poll.interval.ms", "8000"),
        ("max.block.ms", "5000"),
        (
            "topic.internal.segment.bytes",
            if workload.is_compacting() {
                "1500"
            } else {
                "1000000"
            },
        ),
        // A broker refuses a batch that is larger than a segment, and those of the output have 2000 bytes or more.
        (
            "producer.batch.size",
            if workload.is_compacting() {
                "1000"
            } else {
                "1900"
            },
        ),
    ];
    settings
        .into_iter()
        .try_for_each(|(name, value)| config.set(name, value))?;
    Ok(config)
}

/// The world as an instance sees it.
pub(super) struct Instance {
    workload: Workload,
    name: String,
    /// How far its clock is ahead of the true time.
    pub(super) ahead_ms: AtomicI64,
}

impl Instance {
    pub(super) fn new(workload: &Workload, name: &str) -> Self {
        Self {
            workload: workload.clone(),
            name: name.to_owned(),
            ahead_ms: AtomicI64::new(0),
        }
    }
}

impl Environment for Instance {
    fn consumer(&self, config: ConsumerConfig) -> Result<Consumer, ConfigError> {
        Consumer::with_network(config, self.workload.network(&self.name))
    }

    fn producer(&self, config: ProducerConfig) -> Result<Producer, ConfigError> {
        Producer::with_network(config, self.workload.network(&self.name))
    }

    fn now_ms(&self) -> i64 {
        self.workload.now_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }

    fn random(&self) -> u128 {
        self.workload.dice.next_u128()
    }
}
