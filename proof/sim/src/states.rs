//! The states that a run's partitions pass through, without their names and numbers. A seed that reaches a rare one
//! is worth keeping.

use std::collections::BTreeMap;
use std::fmt;

use klamm_metadata::MetadataImage;
use klamm_metadata::partition::LeaderRecoveryState;

/// Each state, with the virtual milliseconds from the beginning of the misfortunes to its first occurrence.
pub type States = BTreeMap<PartitionSituation, u64>;

/// A partition in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionSituation {
    /// Whether a coordinator lives on it.
    is_internal: bool,
    in_sync: usize,
    eligible: usize,
    has_leader: bool,
    has_last_known_leader: bool,
    is_moving: bool,
    is_recovering: bool,
    /// Of its replicas' brokers.
    fenced: usize,
    is_any_stopping: bool,
}

/// The state's name in the file of kept runs. Similar states share most of their words.
impl fmt::Display for PartitionSituation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            is_internal,
            in_sync,
            eligible,
            has_leader,
            has_last_known_leader,
            is_moving,
            is_recovering,
            fenced,
            is_any_stopping,
        } = *self;
        write!(f, "isr={in_sync} elr={eligible} fenced={fenced}")?;

        let words = [
            (!has_leader, "leaderless"),
            (has_last_known_leader, "last-known-leader"),
            (is_moving, "reassigning"),
            (is_recovering, "recovering"),
            (is_any_stopping, "shutting-down"),
            (is_internal, "internal"),
        ];
        for (applies, word) in words {
            if applies {
                write!(f, " {word}")?;
            }
        }
        Ok(())
    }
}

/// Adds the states of an image.
pub(crate) fn note(states: &mut States, image: &MetadataImage, at_ms: u64) {
    for topic in image.topics.iter() {
        for (_, partition) in topic.partitions() {
            let brokers = || {
                partition
                    .replicas
                    .iter()
                    .filter_map(|id| image.cluster.broker(*id))
            };
            let state = PartitionSituation {
                is_internal: topic.name.starts_with("__"),
                in_sync: partition.isr.len(),
                eligible: partition.elr.len(),
                has_leader: partition.has_leader(),
                has_last_known_leader: !partition.last_known_elr.is_empty(),
                is_moving: !partition.adding_replicas.is_empty()
                    || !partition.removing_replicas.is_empty(),
                is_recovering: partition.leader_recovery_state == LeaderRecoveryState::Recovering,
                fenced: brokers().filter(|broker| broker.fenced).count(),
                is_any_stopping: brokers()
                    .any(|broker| broker.in_controlled_shutdown && !broker.fenced),
            };
            states.entry(state).or_insert(at_ms);
        }
    }
}
