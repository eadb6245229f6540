//! Several folders of one partition's name: replicas of topics that have, or had, that name, and copies of one replica.
//!
//! A directory that was offline while a topic was deleted comes back with what it has of it, and the name may
//! be another topic's by then. All are kept until the metadata says which topic is meant.

use std::collections::btree_map::Entry;

use klamm_layout::names::TopicPartition;
use klamm_protocol::Uuid;

use super::{Contents, LogDirs, Replica};
use crate::log::Log;

/// Two copies of one replica.
pub(super) struct Duplicate {
    pub(super) kept: Replica,
    pub(super) surplus: Replica,
}

impl LogDirs {
    /// Makes this topic's replica the partition's current one, if loading has found one. The former
    /// current one becomes a namesake.
    pub(super) fn choose(&self, partition: &TopicPartition, topic_id: Uuid) {
        let _changing = self.changing.lock();
        let Contents {
            replicas,
            namesakes,
            ..
        } = &mut *self.contents.write();
        let Some(others) = namesakes.get_mut(partition) else {
            return;
        };

        let chosen = others
            .iter()
            .position(|other| other.topic_id == Some(topic_id));
        if let Some(chosen) = chosen.map(|index| others.swap_remove(index)) {
            others.extend(replicas.insert(partition.clone(), chosen));
        }
    }

    /// Makes strays of those that were not chosen. What the disk refuses stays for the next start.
    pub(super) fn set_namesakes_aside(&self, partition: &TopicPartition, now_ms: i64) {
        let others = self.contents.write().namesakes.remove(partition);
        for other in others.into_iter().flatten() {
            if !other.directory.is_online() {
                continue;
            }

            let reason = "it belongs to another topic of that name";
            let outcome = self
                .keep_as_stray(partition, &other, reason, now_ms)
                .and_then(|()| self.forget(&[other.directory], |name| name == partition));
            if let Err(error) = outcome {
                tracing::error!("{error}");
            }
        }
    }

    /// Adds a loaded replica. Returns both copies if its topic has one already.
    pub(super) fn add_replica(
        &self,
        partition: &TopicPartition,
        replica: Replica,
    ) -> Option<Duplicate> {
        let Contents {
            replicas,
            namesakes,
            ..
        } = &mut *self.contents.write();
        let first = match replicas.entry(partition.clone()) {
            Entry::Occupied(first) => first.into_mut(),
            Entry::Vacant(place) => {
                place.insert(replica);
                return None;
            }
        };

        let mut known =
            std::iter::once(first).chain(namesakes.get_mut(partition).into_iter().flatten());
        if let Some(known) = known.find(|known| known.topic_id == replica.topic_id) {
            return Some(keep_better(known, replica));
        }

        namesakes
            .entry(partition.clone())
            .or_default()
            .push(replica);
        None
    }
}

/// Leaves the better of two copies in `kept`.
pub(super) fn keep_better(kept: &mut Replica, mut other: Replica) -> Duplicate {
    if rank(&other) >= rank(kept) {
        std::mem::swap(kept, &mut other);
    }
    Duplicate {
        kept: kept.clone(),
        surplus: other,
    }
}

/// Ranks a copy of a replica. The better one has more of the latest leader's records, lacks none in
/// the middle, and has the higher log start.
fn rank(replica: &Replica) -> (Option<i32>, i64, bool, i64) {
    let log = &replica.log;
    (
        log.latest_epoch(),
        log.log_end_offset(),
        !log.is_suspect(),
        log.log_start_offset(),
    )
}

/// Whether `log` continues `copy`: it has the copy's last record from the same leader, or has deleted it.
pub(super) fn is_prefix(copy: &Log, log: &Log) -> bool {
    let last_offset = copy.log_end_offset() - 1;
    if copy.size() == 0 || last_offset < log.log_start_offset() {
        return true;
    }
    last_offset < log.log_end_offset()
        && copy.epoch_for_offset(last_offset) == log.epoch_for_offset(last_offset)
}

/// Whether `log` has every record of `copy` that is not deleted.
pub(super) fn adds_nothing(copy: &Log, log: &Log) -> bool {
    is_prefix(copy, log) && log.first_suspect_offset().is_none()
}
