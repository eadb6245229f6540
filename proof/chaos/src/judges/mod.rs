//! The Java client and librdkafka as judges: both write transactions into one topic, and read it with
//! `read_committed` in consumer groups. Java also reads it in a share group.

mod testimony;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigResource, ConsumeError, Consumer, ConsumerConfig,
    Event, IsolationLevel, NewTopic, OffsetSpec, StartAt, TopicPartition,
};
use klamm_harness::process::Process;
use klamm_harness::waiting::Wait;
use klamm_peers::{jars, python};
use tokio::time::{Instant, sleep, timeout};

use crate::check::{Violation, check};
use crate::failure::{Failure, Result};
use crate::history::{ByPartition, History, Shared, TRANSACTION_RECORDS};
use crate::load::placed;

const TOPIC: &str = "transactions";
const PARTITIONS: i32 = 3;
/// `Judge.java` has this name too.
const SHARE_GROUP: &str = "shared";
/// How long a client may take to start, to commit once more after the last fault, and to read to the end.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(500);

/// Settings of the nodes that let members and their locks expire within a fault.
pub(crate) const NODE_SETTINGS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.min.session.timeout.ms=6000",
    "group.consumer.session.timeout.ms=6000",
    "group.consumer.min.heartbeat.interval.ms=1000",
    "group.consumer.heartbeat.interval.ms=1000",
    "group.share.min.session.timeout.ms=6000",
    "group.share.session.timeout.ms=6000",
    "group.share.min.heartbeat.interval.ms=1000",
    "group.share.heartbeat.interval.ms=1000",
    "group.share.min.record.lock.duration.ms=8000",
    "group.share.record.lock.duration.ms=8000",
    "group.share.delivery.count.limit=10",
    "share.coordinator.state.topic.num.partitions=3",
];

/// The clients' programs. Fetching them blocks, so it is done before the proxies run.
pub(crate) struct Programs([(&'static str, Command); 2]);

pub(crate) struct Judges(Vec<Judge>);

struct Judge {
    name: &'static str,
    process: Process,
    lines: PathBuf,
}

impl Programs {
    pub(crate) fn fetch() -> Result<Self> {
        let options = ["-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
        let java =
            jars::program("Judge", include_str!("Judge.java"), &options).map_err(Failure::new)?;
        let mut librdkafka =
            Command::new(python::fetch(&klamm_peers::folder()).map_err(Failure::new)?);
        librdkafka.args(["-c", include_str!("judge.py")]);
        Ok(Self([("Java", java), ("librdkafka", librdkafka)]))
    }
}

impl Judges {
    /// Creates the topic, and waits until every client has written and read.
    pub(crate) async fn start(
        programs: Programs,
        admin: &Admin,
        bootstrap: &str,
        folder: &Path,
    ) -> Result<Self> {
        prepare(admin).await?;
        let mut judges = Self(Vec::new());
        for (producer, (name, mut command)) in (1_u8..).zip(programs.0) {
            let lines = folder.join(format!("{name}.txt"));
            command.args([bootstrap, TOPIC]);
            command.args([
                producer.to_string(),
                PARTITIONS.to_string(),
                TRANSACTION_RECORDS.to_string(),
            ]);
            command.stdin(Stdio::piped()).stdout(File::create(&lines)?);
            command.stderr(File::create(lines.with_extension("log"))?);
            judges.0.push(Judge {
                name,
                process: Process::spawn(&mut command)?,
                lines,
            });
        }
        for judge in &mut judges.0 {
            judge.wait_for("committed").await?;
            judge.wait_for("read").await?;
        }
        judges.0[0].wait_for("accepted").await?;
        Ok(judges)
    }

    /// Stops the writers, lets the readers catch up, and returns the history.
    pub(crate) async fn finish(mut self, bootstrap: &str) -> Result<History> {
        for judge in &mut self.0 {
            judge.check_alive()?;
            judge
                .process
                .stdin
                .as_mut()
                .map_or(Ok(()), |input| input.write_all(b"\n"))?;
        }
        for judge in &mut self.0 {
            judge.wait_for("stopped").await?;
        }
        let stuck = |_| {
            Failure::new(format!(
                "{TOPIC} cannot be read to its end; a transaction may hang"
            ))
        };
        let stored = timeout(CATCH_UP_TIME_MAX, read_committed(bootstrap))
            .await
            .map_err(stuck)??;
        let deadline = Instant::now() + CATCH_UP_TIME_MAX;
        loop {
            let mut history = History {
                stored: stored.clone(),
                shared: Some(Shared::default()),
                ..History::default()
            };
            for judge in &mut self.0 {
                judge.check_alive()?;
                testimony::add(&mut history, judge.name, &fs::read_to_string(&judge.lines)?)?;
            }
            let is_behind = check(&history)
                .iter()
                .any(|it| matches!(it, Violation::NotDelivered { .. }));
            if !is_behind || Instant::now() >= deadline {
                return Ok(history);
            }
            sleep(4 * LOOK).await;
        }
    }
}

impl Judge {
    fn check_alive(&mut self) -> Result<()> {
        let Some(status) = self.process.try_wait()? else {
            return Ok(());
        };
        Err(self.failure(&format!("has ended with {status}")))
    }

    async fn wait_for(&mut self, event: &str) -> Result<()> {
        let what = format!(
            "{} to get to \"{event}\" on a cluster without faults; see {}",
            self.name,
            self.lines.with_extension("log").display()
        );
        let wait = Wait::new(&what).within(CATCH_UP_TIME_MAX).every(LOOK);
        wait.until_async(async || {
            let lines = fs::read_to_string(&self.lines)?;
            if lines.lines().any(|line| line.starts_with(event)) {
                return Ok(true);
            }
            self.check_alive().map(|()| false)
        })
        .await
    }

    fn failure(&self, what: &str) -> Failure {
        Failure::new(format!(
            "{} {what}; see {}",
            self.name,
            self.lines.with_extension("log").display()
        ))
    }
}

async fn prepare(admin: &Admin) -> Result<()> {
    let topic = NewTopic {
        partitions: Some(PARTITIONS),
        ..NewTopic::new(TOPIC)
    };
    for (name, created) in admin.create_topics(&[topic], false).await? {
        created.map_err(|refusal| Failure::new(format!("topic {name}: {refusal}")))?;
    }
    let settings = [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", "read_committed"),
    ];
    let set = |(name, value): (&str, &str)| AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value.to_owned()),
    };
    let changes = [(
        ConfigResource::group(SHARE_GROUP),
        settings.map(set).to_vec(),
    )];
    for (_, altered) in admin.alter_configs(&changes, false).await? {
        altered.map_err(|refusal| Failure::new(format!("group {SHARE_GROUP}: {refusal}")))?;
    }
    Ok(())
}

/// Reads up to the high watermarks, so every transaction that has a record must have ended.
async fn read_committed(bootstrap: &str) -> Result<ByPartition> {
    let mut config = ConsumerConfig::new(bootstrap)?;
    (config.isolation_level, config.enable_partition_eof) = (IsolationLevel::ReadCommitted, true);
    let (mut consumer, mut stored) = (Consumer::new(config)?, ByPartition::new());
    let partitions = (0..PARTITIONS).map(|index| TopicPartition::new(TOPIC, index));
    partitions
        .clone()
        .for_each(|partition| consumer.assign_also(partition, StartAt::Earliest));
    let latest = partitions
        .map(|partition| (partition, OffsetSpec::Latest))
        .collect();
    for (partition, end) in consumer
        .admin()
        .list_offsets(&latest, IsolationLevel::ReadUncommitted)
        .await?
    {
        let end = end
            .map_err(|refusal| Failure::new(format!("{partition}: {refusal}")))?
            .offset;
        while consumer.position(&partition) < end {
            match consumer.next().await {
                Ok(Event::Records(records)) => {
                    stored
                        .entry(records.partition().partition)
                        .or_default()
                        .extend(placed(&records));
                }
                Ok(_) | Err(ConsumeError::Request(_)) => {}
                Err(error) => return Err(Failure::new(format!("{TOPIC} cannot be read: {error}"))),
            }
        }
    }
    Ok(stored)
}
