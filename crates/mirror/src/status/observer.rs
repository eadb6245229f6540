//! Reads a flow's status from its two clusters. It writes nothing and needs no running mirror.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::BoxFuture;
use klamm_client::{
    Admin, AdminError, AutoOffsetReset, Consumer, ConsumerConfig, ErrorCode, IsolationLevel,
    OffsetSpec, TopicPartition,
};
use klamm_connect::{Context, Error};
use klamm_exact::{FlowStatus, GroupStatus, Skipped, TopicStatus};

use super::lag::{self, Progress};
use super::stored::StoredState;
use crate::checkpoint::{CommittedOffsets, committed_offsets, consumer_groups, group_refusal};
use crate::limits::STATUS_TIMEOUT;
use crate::source::{PartitionCounts, Topics};
use crate::tail::{list_offsets, partitions};
use crate::{Flow, Side};

/// Bytes of each lagging partition that are fetched to find one timestamp.
const PEEK_BYTES: i32 = 16 << 10;

type Ranges = BTreeMap<TopicPartition, Range<i64>>;
type Partitions = BTreeMap<TopicPartition, Progress>;

/// Watches one flow in MirrorMaker's mode. Each call reads only the new records of the internal
/// topics.
pub struct Observer {
    topics: Topics,
    /// The content of the flow's internal topics: the last copied offsets, offset syncs, checkpoints and failures.
    stored: StoredState,
    consumer: Consumer,
    isolation: IsolationLevel,
}

impl Observer {
    /// Returns an observer. It has to be called within a tokio runtime.
    pub fn new(flow: &Flow) -> Result<Self, Error> {
        let mut settings = flow.config.settings().clone();
        settings
            .entry("admin.timeout.ms".to_owned())
            .or_insert_with(|| STATUS_TIMEOUT.as_millis().to_string());
        let flow = Flow {
            worker: flow.worker.clone(),
            ..Flow::new(&settings)?
        };

        let config = ConsumerConfig {
            enable_partition_eof: true,
            auto_offset_reset: AutoOffsetReset::Earliest,
            max_partition_fetch_bytes: PEEK_BYTES,
            fetch_max_wait_ms: 10,
            ..flow.consumer_config(Side::Source)?
        };

        Ok(Self {
            topics: Topics::new(&flow)?,
            stored: StoredState::new(&flow)?,
            isolation: config.isolation_level,
            consumer: Consumer::new(config)
                .context("cannot create the consumer for the source cluster")?,
        })
    }

    /// Returns the flow.
    pub fn flow(&self) -> &Flow {
        &self.topics.flow
    }

    /// Returns the present status. It fails without the target; without the source, lags are unknown.
    #[inline(never)]
    pub fn status(&mut self) -> BoxFuture<'_, Result<FlowStatus, Error>> {
        Box::pin(async move {
            let present = self.topics.list(Side::Target).await?;
            Box::pin(self.stored.read_target()).await?;

            let mut status = FlowStatus {
                flow: self.flow().to_string(),
                ..FlowStatus::default()
            };
            status.problems.extend(
                self.stored
                    .failures
                    .iter()
                    .map(|(job, error)| format!("{job} fails: {error}")),
            );
            if let Err(error) = self.check_running().await {
                status.problems.push(error.to_string());
            }

            if let Err(error) = Box::pin(self.compare(&present, &mut status)).await {
                status.problems.push(error.to_string());
                self.describe_target(&present, &mut status);
            }
            Ok(status)
        })
    }

    async fn check_running(&self) -> Result<(), Error> {
        let group = self.flow().worker_setting("group.id");
        let members = match self.topics.target.describe_group(group).await {
            Err(AdminError::Refused { refusal, .. })
                if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND =>
            {
                Vec::new()
            }
            described => {
                described
                    .context("cannot determine whether a mirror is running")?
                    .members
            }
        };

        if members.is_empty() {
            return Err(Error::new(format!(
                "no mirror is running: group {group} of cluster {} has no members",
                self.flow().target
            )));
        }
        Ok(())
    }

    /// Adds the source's topics and groups to `status`, each with its state on the target or the reason why it is
    /// skipped. `present` has the target's topics.
    async fn compare(
        &mut self,
        present: &PartitionCounts,
        status: &mut FlowStatus,
    ) -> Result<(), Error> {
        let mut wanted = PartitionCounts::new();
        for (topic, count) in self.topics.list(Side::Source).await? {
            if let Some(reason) = self.flow().topic_refusal(&topic) {
                skip(status, "topic", topic, reason);
            } else {
                wanted.insert(topic, count);
            }
        }

        // The topics are only validated, to learn what the target would refuse.
        let validate_only = true;
        let refusals = self.topics.create(&wanted, present, validate_only).await?;
        status.problems.extend(
            refusals
                .iter()
                .map(|(topic, refusal)| format!("topic {topic}: {refusal}")),
        );

        let progress = self
            .progress(&wanted, present, &mut status.problems)
            .await?;
        status.topics = wanted
            .into_iter()
            .map(|topic| self.topic_status(topic, present, &progress))
            .collect();

        let mut groups = Vec::new();
        for group in consumer_groups(self.flow(), &self.topics.source).await? {
            if let Some(reason) = group_refusal(self.flow(), &group) {
                skip(status, "group", group, reason);
            } else {
                groups.push(group);
            }
        }

        let mut on_target = committed_offsets(&self.topics.target, &groups).await;
        for (group, committed) in committed_offsets(&self.topics.source, &groups).await {
            // A group whose offsets on the target cannot be read counts as having none there.
            let synced = on_target
                .remove(&group)
                .and_then(Result::ok)
                .unwrap_or_default();
            match committed.map(|offsets| self.group_status(&group, &offsets, &synced, &progress)) {
                Ok(Some(row)) => status.groups.push(row),
                Ok(None) => {
                    let reason = "has no offsets in copied topics".to_owned();
                    skip(status, "group", group, reason);
                }
                Err(error) => status.problems.push(error.to_string()),
            }
        }
        Ok(())
    }

    /// Returns the progress of each partition. The source is asked first, so that records written
    /// meanwhile don't count as lag.
    async fn progress(
        &mut self,
        wanted: &PartitionCounts,
        present: &PartitionCounts,
        problems: &mut Vec<String>,
    ) -> Result<Partitions, Error> {
        let names: Vec<_> = wanted
            .iter()
            .flat_map(|(topic, count)| partitions(topic, *count))
            .collect();
        let mut copies: Vec<_> = names.iter().map(|name| self.remote(name)).collect();
        copies.retain(|copy| {
            present
                .get(&*copy.topic)
                .is_some_and(|count| (copy.partition as usize) < *count)
        });

        // Only an offset that was stored before the source is asked can prove a truncation. A later one may belong to a
        // record that was written meanwhile.
        let earlier = self.stored.offsets.clone();
        let sources = ranges(&self.topics.source, &names, self.isolation).await?;
        self.stored.read_offsets().await?;
        // Stored offsets are only as new as the last flush, and syncs may be newer. With exactly-once, stored offsets
        // are always current.
        if self.flow().is_on("emit.offset-syncs.enabled")
            && !self.flow().is_exactly_once()
            && let Err(error) = self.stored.read_syncs().await
        {
            problems.push(error.to_string());
        }

        let mut targets =
            ranges(&self.topics.target, &copies, IsolationLevel::ReadCommitted).await?;
        if self.flow().is_exactly_once() {
            // The last offset of a remote partition is a transaction marker.
            for range in targets.values_mut() {
                range.end = range.start.max(range.end - 1);
            }
        }

        let mut all = Partitions::new();
        let lag_max = self.flow().config.get("offset.lag.max")?;
        for (name, source) in sources {
            // A remote partition that is missing or offline counts as empty.
            let target = targets.remove(&self.remote(&name)).unwrap_or_default();
            let stored = self
                .stored
                .offsets
                .get(&name)
                .map(|last| last.saturating_add(1));
            let synced = self
                .stored
                .syncs
                .get(&name)
                .and_then(|sync| lag::position_after(*sync, target.end, lag_max));
            // Both name the next source offset to copy, and either may be behind.
            let position = stored.max(synced).unwrap_or(source.start);

            if earlier.get(&name) >= Some(&source.end) {
                problems.push(format!("{name} ends at offset {}, but was copied up to {position}: it was truncated or created again", source.end));
            } else if position < source.start - 1 {
                // A single offset is usually a transaction marker.
                problems.push(format!(
                    "offsets {position} to {} of {name} were deleted before they were copied",
                    source.start - 1
                ));
            }

            all.insert(
                name,
                Progress {
                    position: position.max(source.start),
                    source,
                    target,
                    lag_ms: None,
                },
            );
        }

        // This fetches the first missing record of each partition, and fills in `lag_ms`.
        let dated = lag::date(&mut self.consumer, &mut all).await;
        self.consumer.unsubscribe();
        problems.extend(dated?);
        Ok(all)
    }

    /// Returns a topic's row. Its lags are unknown if that of one partition is. `all` lacks the partitions whose
    /// offsets the source did not list.
    fn topic_status(
        &self,
        (topic, count): (String, usize),
        present: &PartitionCounts,
        all: &Partitions,
    ) -> TopicStatus {
        let own: Vec<_> = partitions(&topic, count)
            .iter()
            .map(|name| all.get(name))
            .collect();
        let lag_records = own.iter().map(|progress| progress.map(Progress::lag)).sum();
        let lag_ms = own.iter().try_fold(0, |oldest: i64, progress| {
            Some(oldest.max((*progress)?.lag_ms?))
        });

        let remote_topic = self.flow().remote_topic(&topic);
        let state = match (present.get(&remote_topic), lag_records) {
            (None, _) => "not created yet",
            (Some(known), _) if *known < count => "lacks partitions",
            (_, None) => "offline",
            (_, Some(0)) => "caught up",
            _ => "behind",
        };
        TopicStatus {
            topic,
            remote_topic,
            partitions: count,
            lag_records,
            lag_ms,
            state: state.to_owned(),
        }
    }

    /// Returns a group's row; `None` if it reads no copied partition. `committed` has its offsets on the source, and
    /// `synced` those on the target.
    fn group_status(
        &self,
        group: &str,
        committed: &CommittedOffsets,
        synced: &CommittedOffsets,
        all: &Partitions,
    ) -> Option<GroupStatus> {
        let mut repeated = None;
        let mut missing = 0;
        let mut is_synced = true;
        for (name, upstream) in committed {
            let Some(progress) = all.get(name) else {
                continue;
            };

            let remote = self.remote(name);
            let checkpoint = self
                .stored
                .checkpoints
                .get(group, &remote)
                .map(|checkpoint| checkpoint.offsets.downstream);
            let on_target = synced.get(&remote).map(|committed| committed.offset);
            // These are the records that the group reads again if it fails over to the later of the two offsets.
            *repeated.get_or_insert(0) +=
                progress.repeated(upstream.offset, checkpoint.max(on_target));
            // An empty partition has no record to translate an offset by, so it needs no checkpoint.
            missing += usize::from(checkpoint.is_none() && !progress.source.is_empty());
            is_synced &= on_target >= checkpoint;
        }

        let state = match missing {
            0 if is_synced => format!("committed on {}", self.flow().target),
            0 => "checkpointed".to_owned(),
            _ => format!("no checkpoint for {missing} of its partitions"),
        };
        Some(GroupStatus {
            repeated_records: Some(repeated?),
            state,
            ..self.known_group(group)
        })
    }

    /// Lists the topics and groups that the target knows of.
    fn describe_target(&self, present: &PartitionCounts, status: &mut FlowStatus) {
        let mut topics: Vec<_> = self
            .stored
            .offsets
            .keys()
            .map(|partition| partition.topic.to_string())
            .collect();
        topics.dedup();

        let row = |topic: String| {
            let count = *present.get(&self.flow().remote_topic(&topic))?;
            Some(self.topic_status((topic, count), present, &Partitions::new()))
        };
        if status.topics.is_empty() {
            status.topics = topics.into_iter().filter_map(row).collect();
        }
        status.groups = self
            .stored
            .checkpoints
            .groups()
            .map(|group| self.known_group(group))
            .collect();
    }

    fn known_group(&self, group: &str) -> GroupStatus {
        let last_checkpoint_ms = self.stored.checkpoints.written_ms(group);
        GroupStatus {
            group: group.to_owned(),
            last_checkpoint_ms,
            repeated_records: None,
            state: "checkpointed".to_owned(),
        }
    }

    fn remote(&self, name: &TopicPartition) -> TopicPartition {
        TopicPartition::new(self.flow().remote_topic(&name.topic), name.partition)
    }
}

/// Lists a topic or group as skipped.
fn skip(status: &mut FlowStatus, kind: &'static str, name: String, reason: String) {
    status.skipped.push(Skipped { kind, name, reason });
}

async fn ranges(
    admin: &Admin,
    names: &[TopicPartition],
    isolation: IsolationLevel,
) -> Result<Ranges, Error> {
    let starts = list_offsets(admin, names, OffsetSpec::Earliest, isolation).await?;
    let ends = list_offsets(admin, names, OffsetSpec::Latest, isolation).await?;
    Ok(ends
        .into_iter()
        .filter_map(|(name, end)| starts.get(&name).map(|start| (name, *start..end)))
        .collect())
}
