//! The facts that tasks need before they restore and run. They are looked up in the background, since
//! a former owner's open transaction can hold them up.
//!
//! The order matters. Committed offsets come first, and the coordinator withholds them while a
//! transaction may still change them. The changelogs' high watermarks come second, so they lie beyond
//! every record that belongs to those offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use klamm_client::{
    Admin, AdminError, ConfigEntry, ConfigResource, ErrorCode, GroupMetadata, GroupOffset,
    IsolationLevel, OffsetSpec, Refusal, TopicPartition, Uuid,
};

use super::StreamsError;
use super::plan::{PartitionCounts, Plan};
use crate::limits::TOMBSTONE_RETENTION_MS;
use crate::task::state::{RestoreSource, StoreSlot};
use crate::task::{NO_TIME, NameHash, Progress, TaskId};

/// Why a thread has a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Active,
    Standby,
}

#[derive(Default)]
pub(super) struct Lookup {
    pub tasks: BTreeMap<TaskId, Role>,
    /// The tasks that were left out, since only a newer version of the topology has inputs for them.
    pub without_input: BTreeSet<TaskId>,
    /// The plan with the topics that matched its patterns. Only its inputs are among `committed`.
    pub plan: Arc<Plan>,
    pub counts: Arc<PartitionCounts>,
    pub topic_ids: BTreeMap<Arc<str>, Uuid>,
    pub committed: BTreeMap<TopicPartition, GroupOffset>,
    ends: BTreeMap<TopicPartition, i64>,
    /// How long the stores' topics keep tombstones, as far as the application may see that.
    tombstone_ms: BTreeMap<String, i64>,
}

impl Lookup {
    /// Looks up the cluster's topics, the tasks' committed offsets and the ends of their changelogs.
    /// `is_stale` says that the group has a newer topology than this instance.
    pub(super) async fn run(
        admin: Admin,
        member: GroupMetadata,
        plan: Arc<Plan>,
        tasks: BTreeMap<TaskId, Role>,
        is_stale: bool,
    ) -> Result<Self, StreamsError> {
        let topics = admin.list_topics(/* include_internal */ false).await?;
        let mut lookup = Self {
            counts: Arc::new(
                topics
                    .iter()
                    .map(|topic| (topic.name.to_string(), topic.partitions.len() as i32))
                    .collect(),
            ),
            topic_ids: topics
                .iter()
                .map(|topic| (topic.name.clone(), topic.id))
                .collect(),
            tasks,
            ..Self::default()
        };

        // Sources with a pattern get the topics that match it now.
        let plan = plan.following(&lookup.counts)?;
        lookup.plan = plan.clone();
        if is_stale {
            let idle = lookup
                .tasks
                .extract_if(.., |task, _| plan.inputs(*task, &lookup.counts).is_empty());
            lookup.without_input = idle.map(|(task, _)| task).collect();
        }
        lookup.check_topics(&plan)?;
        plan.check_growth(&lookup.counts)?;
        for part in plan.0.values() {
            part.check_joins(&lookup.counts)?;
        }

        let mut inputs = Vec::new();
        let mut changelogs = BTreeMap::new();
        for (task, role) in &lookup.tasks {
            let part = plan.part(*task);
            let own_inputs = plan.inputs(*task, &lookup.counts);
            // A table's store may have its input topic as its changelog.
            let restored = own_inputs
                .iter()
                .filter(|input| part.restored_inputs.contains(&input.topic));
            changelogs.extend(restored.map(|input| (input.clone(), OffsetSpec::Latest)));
            // A standby needs the commits only if they limit its restore, or say which windows it has to keep.
            if *role == Role::Active || part.standbys_need_commits() {
                inputs.extend(own_inputs);
            }
            for topic in &part.topics.changelogs {
                changelogs.insert(
                    TopicPartition::new(&topic.name, task.partition),
                    OffsetSpec::Latest,
                );
            }
        }

        // The coordinator is asked even without inputs. A broker that has lost its cluster still lists topics, and
        // an idle thread would look ready.
        lookup.committed = admin.list_group_offsets_as(&member, &inputs).await?;
        if !changelogs.is_empty() {
            for (partition, end) in admin
                .list_offsets(&changelogs, IsolationLevel::ReadUncommitted)
                .await?
            {
                let end = end.map_err(|refusal| AdminError::Refused {
                    what: partition.to_string(),
                    refusal,
                })?;
                if let Some(end) = end.offset {
                    lookup.ends.insert(partition, end);
                }
            }
            lookup.tombstone_ms = tombstone_times(&admin, changelogs.keys()).await?;
        }

        // A store without a known end would pass for restored. The thread repeats the look-up after this error.
        let unanswered = changelogs
            .keys()
            .find(|partition| !lookup.ends.contains_key(partition));
        if let Some(partition) = unanswered {
            return Err(unknown(partition.to_string()).into());
        }
        Ok(lookup)
    }

    /// Fails if a topic or a task's input is missing. The broker that was asked may not have heard
    /// of new topics or partitions yet.
    fn check_topics(&self, plan: &Plan) -> Result<(), AdminError> {
        let mut needed = BTreeSet::new();
        for part in plan.0.values() {
            needed.extend(part.inputs.keys().map(|topic| &**topic));
            needed.extend(
                part.topics
                    .changelogs
                    .iter()
                    .map(|topic| topic.name.as_str()),
            );
        }

        if let Some(topic) = needed
            .iter()
            .find(|topic| self.counts.get(**topic).is_none_or(|count| *count == 0))
        {
            return Err(unknown(format!("topic `{topic}`")));
        }

        let idle = self
            .tasks
            .keys()
            .find(|task| plan.inputs(**task, &self.counts).is_empty());
        match idle {
            Some(task) => Err(unknown(format!("the input of task {task}"))),
            None => Ok(()),
        }
    }

    /// Returns the partition that a store is restored from, and the offset up to which. An input topic
    /// counts only as far as it was processed, and its committed offset may lie beyond its end.
    pub(super) fn restore_range(
        &self,
        task: TaskId,
        store: &StoreSlot,
    ) -> Option<(TopicPartition, i64)> {
        let partition = TopicPartition {
            topic: store.restored_from.clone()?,
            partition: task.partition,
        };
        let end = self.ends.get(&partition).copied().unwrap_or(0);
        let end = match store.changelog {
            Some(_) => end,
            None => self
                .committed
                .get(&partition)
                .map_or(0, |committed| committed.offset.min(end)),
        };
        Some((partition, end))
    }

    /// Keeps a restore from forgetting windows that the task still needs. The newest row in a changelog
    /// may be far ahead of the task's watermark, or of the final results that it has sent.
    pub(super) fn hold_expiry(&self, task: TaskId, stores: &[Rc<StoreSlot>]) {
        let inputs = self.plan.inputs(task, &self.counts);
        let committed = inputs.iter().filter_map(|input| self.committed.get(input));
        let commits = Vec::from_iter(committed.filter_map(|at| Progress::decode(&at.metadata)));
        // Notes are Klamm's addition to the committed metadata. Java's library writes none.
        let notes = || commits.iter().filter_map(|commit| commit.notes.as_ref());

        // `kept` is the watermark of the task's stores, and the newest commit has the highest one. Without it, windows
        // have closed by the highest timestamp. Without any commit, `NO_TIME` lets no row expire.
        let highest = commits.iter().map(|commit| commit.partition_time).max();
        let watermark = notes().filter_map(|notes| notes.kept).max().or(highest);
        for store in stores {
            // The waiting stores are those behind a repartition topic, whose rows expire by the watermark.
            if self
                .plan
                .part(task)
                .waiting_stores
                .contains(&store.spec.name)
            {
                store.set_watermark(watermark.unwrap_or(NO_TIME));
            }

            // A store for final results also keeps the windows after the close time up to which those were sent.
            if store.spec.emits_closed {
                let name = &store.stored_name;
                let sent_until = commits
                    .iter()
                    .filter_map(|commit| commit.emitted.get(name))
                    .max();
                // Without such a time, the store keeps everything if the task has paused amid its first results. A
                // standby assumes so, since that can happen before its next look-up. `None` keeps nothing extra.
                let may_have_paused = self.tasks.get(&task) == Some(&Role::Standby)
                    || notes().any(|notes| notes.unfinished.contains_key(&NameHash::of(name)));
                store.keep_unsent(sent_until.copied().or(may_have_paused.then_some(NO_TIME)));
            }
        }
    }

    pub(super) fn restore_source(&self, task: TaskId, store: &StoreSlot) -> Option<RestoreSource> {
        let (TopicPartition { topic, .. }, end) = self.restore_range(task, store)?;
        Some(RestoreSource {
            topic_id: self.topic_ids[&topic].to_string(),
            end,
            age_ms_max: self.age_ms_max(&topic),
        })
    }

    /// Returns for how long a store may be behind its topic: half of the time that tombstones are kept. The other
    /// half is left for the restore, and for clocks that differ.
    pub(super) fn age_ms_max(&self, topic: &str) -> i64 {
        self.tombstone_ms
            .get(topic)
            .copied()
            .unwrap_or(TOMBSTONE_RETENTION_MS)
            / 2
    }
}

/// Returns the partition count of each topic of the cluster.
pub(super) async fn partition_counts(admin: &Admin) -> Result<PartitionCounts, AdminError> {
    let topics = admin.list_topics(/* include_internal */ false).await?;
    Ok(topics
        .iter()
        .map(|topic| (topic.name.to_string(), topic.partitions.len() as i32))
        .collect())
}

/// Returns how long each topic keeps tombstones. Topics whose settings cannot be read are left out.
async fn tombstone_times(
    admin: &Admin,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> Result<BTreeMap<String, i64>, AdminError> {
    let topics: BTreeSet<_> = partitions.map(|partition| &*partition.topic).collect();
    let topics: Vec<_> = topics.into_iter().map(ConfigResource::topic).collect();
    let described = admin
        .describe_configs(&topics, /* include_documentation */ false)
        .await?
        .into_iter();
    Ok(described
        .filter_map(|(topic, settings)| Some((topic.name, tombstone_ms(&settings.ok()?)?)))
        .collect())
}

fn tombstone_ms(settings: &[ConfigEntry]) -> Option<i64> {
    let value = |name: &str| {
        settings
            .iter()
            .find(|setting| setting.name == name)?
            .value
            .as_deref()
    };
    if value("cleanup.policy")?.contains("compact") {
        value("delete.retention.ms")?.parse().ok()
    } else {
        Some(i64::MAX)
    }
}

pub(super) fn unknown(what: String) -> AdminError {
    AdminError::Refused {
        what,
        refusal: Refusal {
            code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            message: None,
        },
    }
}
