//! Mirrors as one cluster knows them, without their file and without the other cluster.
//!
//! An exact mirror copies topics with the same offsets. It records its progress on the target, as the committed offsets
//! of one group for each source. The metadata of each offset is a `RecordedProgress`, with the source's end offset.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_backlog::Operation;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, Topic, TopicPartition};
use klamm_metadata::mirror_progress::{GROUP_PREFIX, RecordedProgress, SILENCE_MS_MAX};
use klamm_metadata::mirror_state::MirrorRole;

use crate::policies::Policies;

/// A topic that has a role in an exact mirror.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Exact {
    /// Its name in both clusters.
    pub topic: String,
    /// The alias of the other cluster.
    pub peer: String,
    /// Its role here.
    pub role: MirrorRole,
    /// The offsets that it lacked at `seen_ms`.
    pub lag: Option<i64>,
    /// When the mirror last heard from the source.
    pub seen_ms: Option<i64>,
    /// The reason why a partition is not being copied.
    pub problem: Option<String>,
}

/// A flow of MirrorMaker 2 into this cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Flow {
    /// The alias of the source.
    pub source: String,
    /// The topics whose names begin with the alias.
    pub topics: usize,
    /// The time of the newest heartbeat that has arrived.
    pub heartbeat_ms: Option<i64>,
    /// The time of the newest checkpoint of a group.
    pub checkpoint_ms: Option<i64>,
}

impl Exact {
    /// Whether it is a copy that no mirror keeps up to date.
    pub fn is_stopped(&self, now_ms: i64) -> bool {
        self.role.is_mirrored()
            && self
                .seen_ms
                .is_some_and(|seen_ms| now_ms - seen_ms > SILENCE_MS_MAX)
    }
}

/// Returns the topics of exact mirrors. Their progress is unknown to a client that may not describe its group.
#[inline(never)]
pub fn exact<'a>(admin: &'a Admin, policies: &'a Policies) -> Operation<'a, Vec<Exact>> {
    Box::pin(async move {
        let mut all = BTreeMap::new();
        for (topic, state) in policies
            .iter()
            .filter_map(|(topic, policy)| Some((topic, policy.mirror.as_ref()?)))
        {
            let peer = state.peer_alias.clone();
            let role = state.role;
            all.insert(
                &**topic,
                Exact {
                    topic: topic.clone(),
                    peer,
                    role,
                    lag: None,
                    seen_ms: None,
                    problem: None,
                },
            );
        }

        let mut peers: Vec<_> = all.values().map(|exact| exact.peer.clone()).collect();
        peers.sort();
        peers.dedup();
        for peer in peers {
            let is_copy = |exact: &&mut Exact| exact.peer == peer && exact.role.is_mirrored();
            let mut seen_ms = None;
            let offsets = admin
                .list_group_offsets(&format!("{GROUP_PREFIX}{peer}"), /* partitions */ None)
                .await;
            for (name, committed) in offsets.unwrap_or_default() {
                // An offset that no mirror has committed has other metadata.
                let Some(recorded) = RecordedProgress::parse(&committed.metadata) else {
                    continue;
                };
                // Only partitions that have changed are recorded, so the newest time stands for all.
                seen_ms = seen_ms.max(Some(recorded.seen_ms));
                // The group may still have offsets of a topic that is no longer a copy.
                let Some(copy) = all.get_mut(&*name.topic).filter(is_copy) else {
                    continue;
                };
                let lag = recorded
                    .source_end_offset
                    .saturating_sub(committed.offset)
                    .max(0);
                copy.lag = Some(copy.lag.unwrap_or(0).saturating_add(lag));
                copy.problem = copy.problem.take().or(recorded.problem);
            }

            for copy in all.values_mut().filter(is_copy) {
                copy.seen_ms = seen_ms;
            }
        }
        Ok(all.into_values().collect())
    })
}

/// Returns the flows that have left a topic of checkpoints under the default naming.
#[inline(never)]
pub fn flows<'a>(admin: &'a Admin, topics: &'a [Arc<Topic>]) -> Operation<'a, Vec<Flow>> {
    Box::pin(async move {
        let mut flows = Vec::new();
        for source in topics
            .iter()
            .filter_map(|topic| topic.name.strip_suffix(".checkpoints.internal"))
        {
            // The topics named `SOURCE.REST`, each with that rest.
            let own = || {
                topics.iter().filter_map(|topic| {
                    Some((topic.name.strip_prefix(source)?.strip_prefix('.')?, topic))
                })
            };

            let mut times = [None; 2];
            for (time_ms, name) in times.iter_mut().zip(["heartbeats", "checkpoints.internal"]) {
                let Some((_, topic)) = own().find(|(rest, _)| *rest == name) else {
                    continue;
                };
                // MirrorMaker creates these topics with one partition.
                let specs = [(
                    TopicPartition::new(&topic.name, 0),
                    OffsetSpec::MaxTimestamp,
                )]
                .into();
                let listed = admin
                    .list_offsets(&specs, IsolationLevel::ReadUncommitted)
                    .await?;
                *time_ms = listed
                    .into_iter()
                    .find_map(|(_, outcome)| outcome.ok()?.timestamp_ms);
            }

            let topics = own()
                .filter(|(rest, _)| *rest != "heartbeats" && !rest.ends_with(".internal"))
                .count();
            let [heartbeat_ms, checkpoint_ms] = times;
            flows.push(Flow {
                source: source.to_owned(),
                topics,
                heartbeat_ms,
                checkpoint_ms,
            });
        }
        Ok(flows)
    })
}
