//! `MirrorSourceConnector`: keeps remote topics in step with the source, and deals partitions out to tasks.

mod gaps;
mod syncs;
mod task;
mod topics;

use klamm_connect::config::{Config, ConfigDef, Report, Settings};
use klamm_connect::data::Map;
use klamm_connect::{Background, Error, SourceConnector, SourceConnectorContext};
use tokio::sync::watch;

pub use self::syncs::SyncSchedule;
pub(crate) use self::topics::{PartitionCounts, Topics};
use crate::connector::{Periodic, deal, ensure_internal_topic, first_of};
use crate::{Flow, settings, source_offsets};

const ASSIGNED: &str = "task.assigned.partitions";
/// A task's share of the flow's bandwidth.
const TASK_BANDWIDTH: &str = "klamm.task.bytes.per.second";

pub(crate) struct MirrorSource {
    flow: Flow,
    partitions: watch::Sender<Vec<String>>,
    _upkeep: Option<Background>,
}

impl SourceConnector for MirrorSource {
    type Task = task::CopyTask;

    fn config() -> ConfigDef {
        settings::source()
    }

    async fn start(config: Config, context: SourceConnectorContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        let partitions = watch::Sender::default();
        if !flow.is_on("enabled") {
            return Ok(Self {
                flow,
                partitions,
                _upkeep: None,
            });
        }

        let mut upkeep = Upkeep {
            topics: Topics::new(&flow)?,
            partitions: partitions.clone(),
            refresh: Periodic::new(&flow, "refresh.topics")?,
            configs: Periodic::new(&flow, "sync.topic.configs")?,
            acls: Periodic::new(&flow, "sync.topic.acls")?,
            lacks_syncs_topic: flow.is_on("emit.offset-syncs.enabled"),
            context,
        };

        let problems = Box::pin(upkeep.refresh()).await?;
        upkeep.refresh.done(first_of(&problems));
        Ok(Self {
            flow,
            partitions,
            _upkeep: Some(Background::spawn(Box::pin(upkeep.run()))),
        })
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        let mut tasks = deal(&self.flow, ASSIGNED, &self.partitions.borrow(), max_tasks);
        if let Some(limit) = self.flow.bandwidth()?.bytes_per_second() {
            let count = tasks.len() as u64;
            for task in &mut tasks {
                task.insert(TASK_BANDWIDTH.to_owned(), limit.div_ceil(count).to_string());
            }
        }
        Ok(tasks)
    }

    async fn validate(config: &Settings, report: &mut Report) {
        const EMIT: &str = "emit.offset-syncs.enabled";
        let is = |name: &str, value: &str| config.get(name).is_some_and(|given| given == value);
        if is("exactly.once.support", "required") && !reads_committed(config) {
            report.error(
                "exactly.once.support",
                "MirrorSourceConnector can only provide exactly-once guarantees when its source consumer is \
                 configured with isolation.level set to 'read_committed'; otherwise, records from aborted and \
                 uncommitted transactions will be replicated from the source cluster to the target cluster.",
            );
        }

        if is(EMIT, "false")
            && config.keys().any(|name| {
                name.starts_with("offset-syncs-") || name.starts_with("offset-syncs.topic.")
            })
        {
            report.error(
                EMIT,
                format!("MirrorSourceConnector can't setup offset-syncs feature while {EMIT} set to false"),
            );
        }
    }

    fn exactly_once_support(config: &Settings) -> Option<bool> {
        Some(reads_committed(config))
    }

    async fn alter_offsets(_: &Settings, offsets: &[(Map, Option<Map>)]) -> Result<bool, Error> {
        source_offsets::check(offsets, &["cluster", "topic", "partition"], i64::MAX - 1)
    }
}

pub(crate) fn reads_committed(config: &Settings) -> bool {
    let level = config
        .get("source.consumer.isolation.level")
        .or(config.get("consumer.isolation.level"));
    level.is_some_and(|level| level.trim() == "read_committed")
}

/// The connector's periodic work.
struct Upkeep {
    topics: Topics,
    partitions: watch::Sender<Vec<String>>,
    context: SourceConnectorContext,
    refresh: Periodic,
    configs: Periodic,
    acls: Periodic,
    lacks_syncs_topic: bool,
}

impl Upkeep {
    async fn run(mut self) {
        loop {
            tokio::select! {
                () = self.refresh.due() => {
                    let outcome = self.refresh().await.and_then(|problems| first_of(&problems));
                    self.refresh.done(outcome);
                }
                () = self.configs.due() => self.configs.done(self.topics.sync_configs().await),
                () = self.acls.due() => self.acls.done(self.topics.sync_acls().await),
            }
        }
    }

    /// Creates missing topics and has the tasks reconfigured. Returns the problems with single topics.
    ///
    /// Tasks get only partitions that the target has: a write could create a topic with the wrong settings.
    async fn refresh(&mut self) -> Result<Vec<String>, Error> {
        let flow = &self.topics.flow;
        let (ready, mut problems) = self.topics.create_missing().await?;
        if self.lacks_syncs_topic {
            let (side, topic) = flow.offset_syncs_topic();
            match ensure_internal_topic(flow, side, &topic, "offset-syncs").await {
                Ok(()) => self.lacks_syncs_topic = false,
                Err(error) => problems.push(format!("{error}; see offset-syncs.topic.location")),
            }
        }

        let names = ready
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(move |index| format!("{topic}-{index}")));
        let before = self.partitions.send_replace(names.collect());
        if before != *self.partitions.borrow() {
            self.context.request_task_reconfiguration();
        }
        Ok(problems)
    }
}
