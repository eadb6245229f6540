//! Executes a plan. A topic's role records its progress, so an interrupted restore continues when
//! it is run again.
//!
//! 1. Users, settings, ACLs and schemas, so that no record is ever readable without its denials or its schema.
//! 2. Each topic is created as a read-only copy, and gets its records and its groups' offsets.
//! 3. Its producers are reset, as in the promotion of a mirror, and it becomes writable.
//! 4. Quotas, which could have slowed the rest.
//!
//! The roles are those of a mirrored topic: `Copy` in step 2, `Promoting` in step 3, and then `Promoted`. Each has
//! the next mirror epoch, and a leader takes a write or a probe only in the epoch that it knows. A span has the
//! offsets to restore in one partition.

use std::cell::Cell;
use std::collections::BTreeMap;

use klamm_backlog::shares::{self, Destination};
use klamm_client::{
    AlterConfig, ConfigChange, ConfigResource, ErrorCode, GroupOffset, Outcomes, TopicPartition,
};
use klamm_exact::{PINNED, resets};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole};
use klamm_operations::definitions::Cluster;
use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_records::MirrorAction;
use tokio::time::Instant;

use super::appends::Appends;
use super::{Outcome, Restore, Step, Target};
use crate::cluster::{self, PartitionLeader, retry};
use crate::limits::{MARKERS_MAX, RESTORE_PATIENCE, TOPICS_PER_REQUEST_MAX};
use crate::{ClusterError, Error, Work};

/// The mirror epochs of the roles `Copy` and `Promoting`.
const COPY_EPOCH: i32 = 0;
const PROMOTING_EPOCH: i32 = 1;

impl Restore {
    /// Runs the restore. `progress` gets the bytes of batches so far. Dropping the future is safe.
    pub fn execute<'a>(&'a self, progress: &'a dyn Fn(u64)) -> Work<'a, Outcome> {
        Box::pin(async move {
            if !self.plan.obstacles.is_empty() {
                return Err(Error::Refused(self.plan.obstacles.join("\n")));
            }

            let cluster = Cluster {
                admin: &self.admin,
                registry: self.registry.as_ref(),
            };
            let [before_records, after_records] = &self.changes;
            let mut outcome = Outcome::default();
            for user in &self.users {
                retry(RESTORE_PATIENCE, async || user.write(&self.admin).await).await?;
            }
            before_records
                .apply(cluster, /* done */ &mut |_| {})
                .await?;

            let new = self
                .targets
                .iter()
                .filter(|target| target.step == Step::Create)
                .map(|target| target.topic.clone());
            for topics in new.collect::<Vec<_>>().chunks(TOPICS_PER_REQUEST_MAX) {
                all(
                    "topic",
                    self.admin
                        .create_topics(topics, /* validate_only */ false)
                        .await?,
                )?;
            }

            let copies: Vec<_> = self
                .targets
                .iter()
                .filter(|target| target.role == MirrorRole::Copy)
                .collect();
            retry(RESTORE_PATIENCE, async || self.pin(&copies).await).await?;
            let ends = self.write_records(&copies, &mut outcome, progress).await?;
            self.commit_offsets(&ends).await?;
            retry(RESTORE_PATIENCE, async || {
                self.set_role(&copies, MirrorRole::Promoting).await
            })
            .await?;

            // These include the topics that an interrupted run has left in `Promoting`.
            let open: Vec<_> = self
                .targets
                .iter()
                .filter(|target| target.step != Step::Done)
                .collect();
            retry(RESTORE_PATIENCE, async || {
                self.reset_producers(&open, &mut outcome).await
            })
            .await?;
            retry(RESTORE_PATIENCE, async || {
                self.set_role(&open, MirrorRole::Promoted).await
            })
            .await?;

            after_records.apply(cluster, /* done */ &mut |_| {}).await?;
            Ok(outcome)
        })
    }

    /// Sets the settings that a topic had inherited, if this cluster's defaults differ: those might
    /// retain fewer records.
    /// `PINNED` names the settings whose inherited values a backup stores.
    async fn pin(&self, targets: &[&Target]) -> Result<(), Error> {
        let names: Vec<_> = targets
            .iter()
            .map(|target| target.topic.name.as_str())
            .collect();
        let present =
            cluster::configs(&self.admin, &names, Some(&PINNED), |configs| configs).await?;

        for target in targets {
            let name = &target.topic.name;
            let present = match present.get(name) {
                Some(Ok(present)) => present,
                Some(Err(code)) if !code.is_retriable() => {
                    let words = format!("the settings of topic {name} cannot be read: ");
                    return Err(ClusterError::from(*code).after(words).into());
                }
                // The broker may not know the new topic yet. This error is retried.
                Some(Err(_)) | None => return Err(not_shown(name)),
            };

            let has = |name: &str, value: &str| {
                present
                    .iter()
                    .any(|config| config.name == name && config.value.as_deref() == Some(value))
            };
            let changes: Vec<_> = target
                .inherited
                .iter()
                .filter(|(name, value)| !has(name, value))
                .map(|(name, value)| set(name, value))
                .collect();

            if !changes.is_empty() {
                all(
                    "",
                    self.admin
                        .alter_configs(
                            &[(ConfigResource::topic(name), changes)],
                            /* validate_only */ false,
                        )
                        .await?,
                )?;
            }
        }
        Ok(())
    }

    /// Writes the records, and returns the end of each partition. It retries for as long as some
    /// partition advances.
    async fn write_records(
        &self,
        targets: &[&Target],
        outcome: &mut Outcome,
        progress: &dyn Fn(u64),
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let spans: Vec<_> = targets.iter().flat_map(|target| &target.spans).collect();
        let bytes = Cell::new(0);
        let mut furthest = 0;
        let mut stalled_since = None;

        loop {
            let attempt = async {
                let partitions = self.partitions(targets).await?;
                let mut appends = Appends::probe(&self.admin, &partitions, COPY_EPOCH).await?;
                let sent = |more| progress(bytes.replace(bytes.get() + more) + more);
                // This appends the batches that each partition still lacks. A failed attempt may have advanced too.
                let filled = self.fill(&mut appends, &spans, &sent).await;

                let reached: i128 = appends.ends.iter().map(|end| i128::from(*end)).sum();
                if reached > furthest {
                    furthest = reached;
                    stalled_since = None;
                }
                filled?;
                Ok(partitions
                    .iter()
                    .map(|led| led.name.clone())
                    .zip(appends.ends)
                    .collect())
            };

            let result = attempt.await;
            let first_failure = *stalled_since.get_or_insert_with(Instant::now);
            match result {
                Err(Error::Cluster(error))
                    if error.is_retriable() && first_failure.elapsed() < RESTORE_PATIENCE =>
                {
                    tracing::info!("the restore is retrying: {error}");
                    cluster::pause_after(first_failure).await;
                }
                result => {
                    outcome.bytes = bytes.get();
                    return result;
                }
            }
        }
    }

    /// Returns the partitions in the order of the spans. Fails if a topic no longer belongs to this
    /// restore.
    pub(super) async fn partitions(
        &self,
        targets: &[&Target],
    ) -> Result<Vec<PartitionLeader>, Error> {
        let topics = cluster::topics(&self.admin).await?;
        let names: Vec<_> = targets
            .iter()
            .map(|target| target.topic.name.as_str())
            .collect();
        let states = super::states(&self.admin, &names).await?;

        let mut partitions = Vec::new();
        for (target, name) in targets.iter().zip(names) {
            let is_own = states
                .get(name)
                .is_some_and(|state| target.state(state.role) == *state);
            let topic = topics
                .get(name)
                .filter(|topic| is_own && topic.partitions.len() >= target.spans.len());
            partitions.extend(
                cluster::partitions_of(topic.ok_or_else(|| not_shown(name))?)
                    .into_iter()
                    .take(target.spans.len()),
            );
        }
        Ok(partitions)
    }

    /// An offset beyond the end would skip new records, so it is committed as the end.
    async fn commit_offsets(&self, ends: &BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        for (name, group) in &self.groups {
            if group.is_share_group {
                // The states are limited to the restored partitions and their ends, like the offsets below.
                let states = group.share_states(ends).into_iter();
                let states: Vec<_> = states
                    .map(|(partition, state)| Destination::new(partition, state))
                    .collect();
                let write = async || Ok(shares::write(&self.admin, name, &states).await?);
                retry(RESTORE_PATIENCE, write).await?;
                continue;
            }

            let offsets = group.offsets.iter().flat_map(|(topic, offsets)| {
                offsets
                    .iter()
                    .filter_map(move |(index, (offset, metadata))| {
                        let partition = TopicPartition::new(topic, *index);
                        // A partition without an end is not written by this run, and gets no offset.
                        let offset = GroupOffset::new(*offset.min(ends.get(&partition)?));
                        Some((
                            partition,
                            GroupOffset {
                                metadata: metadata.clone(),
                                ..offset
                            },
                        ))
                    })
            });

            let offsets: BTreeMap<_, _> = offsets.collect();
            let commit = async || {
                let outcomes = self.admin.alter_group_offsets(name, &offsets).await?;
                let what = format!(
                    "to restore the offsets of group {name} (the group must have no members) for"
                );
                Ok(all(&what, outcomes)?)
            };
            if !offsets.is_empty() {
                retry(RESTORE_PATIENCE, commit).await?;
            }
        }
        Ok(())
    }

    /// Succeeds once every leader has the role, so that no producer is refused afterwards.
    async fn set_role(&self, targets: &[&Target], role: MirrorRole) -> Result<(), Error> {
        for targets in targets.chunks(TOPICS_PER_REQUEST_MAX) {
            let names: Vec<_> = targets
                .iter()
                .map(|target| target.topic.name.as_str())
                .collect();
            let states = super::states(&self.admin, &names).await?;
            let due = targets
                .iter()
                .filter(|target| states.get(&target.topic.name) != Some(&target.state(role)));
            let changes: Vec<_> = due
                .map(|target| {
                    (
                        ConfigResource::topic(&target.topic.name),
                        vec![set(MIRROR_STATE, &target.state(role).to_string())],
                    )
                })
                .collect();
            if !changes.is_empty() {
                // A broker that is behind makes this a repeat, which the controller refuses.
                all(
                    "",
                    self.admin
                        .alter_configs(&changes, /* validate_only */ false)
                        .await?,
                )
                .map_err(|error| error.retriable_on(ErrorCode::INVALID_CONFIG))?;
            }
        }

        // All topics have the same epoch in one role. A probe in it fails until each leader knows the role.
        let Some(epoch) = targets.first().map(|target| target.state(role).epoch) else {
            return Ok(());
        };
        let probe = async || {
            Appends::probe(&self.admin, &self.partitions(targets).await?, epoch)
                .await
                .map(drop)
        };
        retry(RESTORE_PATIENCE, probe).await
    }

    /// Appends an abort marker with the epoch -1 for each restored producer, which makes the log forget its state.
    /// This cluster gives the same producer ids to its own producers, whose records would be taken for duplicates.
    async fn reset_producers(
        &self,
        targets: &[&Target],
        outcome: &mut Outcome,
    ) -> Result<(), Error> {
        let partitions = self.partitions(targets).await?;
        let mut appends = Appends::probe(&self.admin, &partitions, PROMOTING_EPOCH).await?;
        let numbers: BTreeMap<_, _> = partitions
            .iter()
            .map(|led| led.name.clone())
            .zip(0..)
            .collect();

        for (name, described) in self
            .admin
            .describe_producers(&numbers.keys().cloned().collect::<Vec<_>>())
            .await?
        {
            let mut described = described.map_err(|refusal| {
                ClusterError::from(refusal).after(format!("the producers of {name}: "))
            })?;
            // A producer with a negative epoch is reset already.
            described.retain(|producer| producer.producer_epoch >= 0);

            let open = described
                .iter()
                .filter_map(|producer| producer.current_transaction_start_offset);
            outcome
                .aborted
                .extend(open.map(|offset| format!("{name} from offset {offset}")));

            // Only an answer about a partition that was not asked for has no number.
            let Some(&at) = numbers.get(&name) else {
                continue;
            };
            let states = described.iter().map(|producer| ProducerState {
                producer_id: producer.producer_id,
                last_timestamp: producer.last_timestamp_ms,
                ..Default::default()
            });
            let mut end_offset = appends.ends[at];
            for producers in states.collect::<Vec<_>>().chunks(MARKERS_MAX) {
                let batches = resets(end_offset, producers).into();
                appends
                    .send(vec![(
                        at,
                        MirrorAction::Append {
                            end_offset,
                            // The log start stays where it is.
                            log_start_offset: -1,
                            batches,
                        },
                    )])
                    .await?;
                end_offset += producers.len() as i64;
            }
        }
        // This waits until no append is in flight.
        appends.settle(0).await
    }
}

fn set(name: &str, value: &str) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value.to_owned()),
    }
}

fn not_shown(topic: &str) -> Error {
    Error::not_ready(format!(
        "topic {topic}, which this restore created, does not yet appear in the cluster's metadata as expected"
    ))
}

/// Returns the first refusal as an error.
fn all<K: std::fmt::Debug, T>(what: &str, outcomes: Outcomes<K, T>) -> Result<(), ClusterError> {
    let Some((item, Err(refusal))) = outcomes.into_iter().find(|(_, outcome)| outcome.is_err())
    else {
        return Ok(());
    };
    Err(ClusterError::from(refusal).after(format!("the cluster refuses {what} {item:?}: ")))
}
