//! The task that writes checkpoints and commits them on the target.
//!
//! A round takes many requests and a poll may be cancelled at any time, so rounds run in the background.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{Admin, GroupOffset, TopicPartition};
use klamm_connect::config::Config;
use klamm_connect::data::Value;
use klamm_connect::{
    Background, Context, Error, MetricSource, RecordMetadata, SourceRecord, SourceTask,
    SourceTaskContext, now_ms,
};
use tokio::sync::mpsc;

use super::{ASSIGNED, Checkpoints, SyncHistory, committed_offsets, sync_group};
use crate::connector::{Periodic, first_of, internal_record};
use crate::metrics::{Metric, Summary, TaskMetrics};
use crate::source_offsets::source_partition;
use crate::tail::Tail;
use crate::{CHECKPOINT_CONNECTOR, Checkpoint, Flow, OffsetPair, OffsetSync, Side};

pub(crate) struct CheckpointTask {
    records: mpsc::Receiver<Vec<SourceRecord>>,
    metrics: Arc<TaskMetrics>,
    _rounds: Background,
}

impl SourceTask for CheckpointTask {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        let earlier = Checkpoints::read(&flow).await;
        if let Err(error) = &earlier {
            tracing::warn!(
                "{flow} cannot read its earlier checkpoints, so it translates only offsets that are copied \
                from now on: {error}"
            );
        }

        let (side, topic) = flow.offset_syncs_topic();
        // The channel holds one round's records, so the rounds wait when Connect stops polling.
        let (output, records) = mpsc::channel(1);
        let translator = Translator {
            groups: config.get(ASSIGNED)?,
            source: flow.admin(Side::Source)?,
            target: flow.admin(Side::Target)?,
            syncs: Tail::new(&flow, side, topic)?,
            histories: BTreeMap::new(),
            skips_old_syncs: earlier.is_err(),
            checkpoints: earlier.unwrap_or_default(),
            flow: flow.clone(),
            output,
        };
        // Each timer reads the settings `NAME.enabled` and `NAME.interval.seconds`.
        let rounds = translator.run(
            Periodic::new(&flow, "emit.checkpoints")?,
            Periodic::new(&flow, "sync.group.offsets")?,
        );

        let metrics = TaskMetrics::new(&flow, CHECKPOINT_CONNECTOR, &context)?;
        Ok(Self {
            records,
            metrics,
            _rounds: Background::spawn(Box::pin(rounds)),
        })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        self.records
            .recv()
            .await
            .ok_or_else(|| Error::new("the translation of offsets has panicked"))
    }

    fn commit_record(&mut self, record: &SourceRecord, delivered: Option<RecordMetadata>) {
        let member = |name| record.source_partition.get(name);
        if let (Some(delivered), Some(Value::String(topic)), Some(&Value::Int32(index))) =
            (delivered, member("topic"), member("partition"))
        {
            let group = member("group").and_then(Value::as_str);
            let latency = Summary::of(now_ms() - delivered.timestamp_ms);
            self.metrics.record(
                Metric::CheckpointLatency,
                &TopicPartition::new(topic, index),
                group,
                latency,
            );
        }
    }

    fn metrics(&self) -> Option<Arc<dyn MetricSource>> {
        Some(self.metrics.clone())
    }
}

struct Translator {
    flow: Flow,
    groups: Vec<String>,
    source: Admin,
    target: Admin,
    /// Reads the topic of offset syncs, each time from where the last read has ended.
    syncs: Tail,
    histories: BTreeMap<TopicPartition, SyncHistory>,
    /// Without the earlier checkpoints, an old sync could replace one of them with a lower one.
    skips_old_syncs: bool,
    checkpoints: Checkpoints,
    output: mpsc::Sender<Vec<SourceRecord>>,
}

impl Translator {
    async fn run(mut self, mut emit: Periodic, mut sync: Periodic) {
        loop {
            tokio::select! {
                biased;
                () = emit.due() => emit.done(self.emit().await),
                () = sync.due() => sync.done(self.sync_groups().await),
            }
        }
    }

    async fn emit(&mut self) -> Result<(), Error> {
        self.read_syncs().await?;

        let mut records = Vec::new();
        let mut problems = Vec::new();
        for (group, committed) in committed_offsets(&self.source, &self.groups).await {
            match committed {
                Ok(offsets) => records.extend(
                    offsets
                        .into_iter()
                        .filter_map(|entry| self.checkpoint(&group, entry)),
                ),
                Err(error) => problems.push(error.to_string()),
            }
        }

        self.output
            .send(records)
            .await
            .context("the task has stopped")?;
        first_of(&problems)
    }

    async fn read_syncs(&mut self) -> Result<(), Error> {
        let mut apply = |OffsetSync { partition, offsets }| match self.histories.get_mut(&partition)
        {
            Some(history) if !self.skips_old_syncs => history.add(offsets),
            _ => _ = self.histories.insert(partition, SyncHistory::new(offsets)),
        };
        self.syncs
            .read(&mut |key, value, _| OffsetSync::decode(key, value).map(&mut apply))
            .await?;
        self.skips_old_syncs = false;
        Ok(())
    }

    /// Returns the checkpoint of a committed offset, if there is a new one.
    fn checkpoint(
        &mut self,
        group: &str,
        (partition, committed): (TopicPartition, GroupOffset),
    ) -> Option<SourceRecord> {
        // An offset has no translation unless its topic is copied, and an offset sync lies at or before it.
        let history = self.histories.get(&partition)?;
        if !self.flow.topics.allows(&partition.topic) {
            return None;
        }
        let checkpoint = Checkpoint {
            group: group.to_owned(),
            partition: TopicPartition::new(
                self.flow.remote_topic(&partition.topic),
                partition.partition,
            ),
            offsets: OffsetPair {
                upstream: committed.offset,
                downstream: history.translate(committed.offset)?,
            },
            metadata: committed.metadata,
        };

        let connect_partition = source_partition("group", group, &checkpoint.partition);
        let now = now_ms();
        // A checkpoint is new if it translates further than the last one, or the group went back on the source.
        if !self.checkpoints.advance(&checkpoint, now) {
            return None;
        }
        Some(internal_record(
            &self.flow.checkpoints_topic(),
            checkpoint.encode(),
            connect_partition,
            now,
        ))
    }

    async fn sync_groups(&self) -> Result<(), Error> {
        let mut problems = Vec::new();
        for group in &self.groups {
            if let Err(error) = sync_group(&self.target, group, &self.checkpoints).await {
                problems.push(error.to_string());
            }
        }
        first_of(&problems)
    }
}
