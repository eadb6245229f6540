//! The expiry of offsets, and the scans that delete them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::store::CommittedOffset;
use super::transactions::Offsets;
use crate::bounds::SCAN_SLICE_BYTES_MAX;
use crate::expiry::Expiry;
use crate::moment::{AgeTracker, Moment};
use crate::record::CoordinatorRecord;

/// The size of a tombstone in a batch, excluding its names, rounded up.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// The inputs for measuring an offset's age.
#[derive(Debug)]
pub(crate) struct ExpiryClock<'a> {
    pub(crate) expiry: Expiry,
    pub(crate) now: Moment,
    pub(crate) ages: &'a mut AgeTracker,
    pub(crate) retention_ms: i64,
}

impl ExpiryClock<'_> {
    fn has_expired(&mut self, offset: &CommittedOffset) -> bool {
        let since_ms = match self.expiry {
            Expiry::Never => return false,
            Expiry::Since(since_ms) => since_ms,
            Expiry::SinceCommit => offset.commit_timestamp_ms,
        };
        match offset.expire_timestamp_ms {
            Some(expire_ms) => self.now.wall_ms >= expire_ms,
            None => self.ages.age_ms(since_ms, self.now) >= self.retention_ms,
        }
    }
}

/// A deleted topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeletedTopic {
    pub(crate) id: Uuid,
    pub(crate) name: Box<str>,
}

/// A walk over groups, done in slices.
#[derive(Debug)]
pub(crate) struct Scan {
    /// When the scan became due.
    pub(crate) since_ms: i64,
    pub(crate) remaining: VecDeque<Arc<str>>,
    /// The topics whose offsets are removed; `None` for a scan that removes expired offsets.
    pub(crate) deleted_topics: Option<Vec<DeletedTopic>>,
}

/// The tombstones of one slice of a scan.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    bytes: usize,
}

impl Tombstones {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= SCAN_SLICE_BYTES_MAX
    }

    pub(crate) fn push_group(&mut self, group_id: &str, records: Vec<CoordinatorRecord<'static>>) {
        self.bytes += records.len() * (group_id.len() + RECORD_OVERHEAD_BYTES);
        self.records.extend(records);
    }

    fn push(&mut self, group_id: &str, topic: &str, partition: i32) {
        self.bytes += group_id.len() + topic.len() + RECORD_OVERHEAD_BYTES;
        self.records.push(CoordinatorRecord::offset_tombstone(
            group_id, topic, partition,
        ));
    }
}

impl Offsets {
    /// Deletes the expired offsets of a group, until the slice is full. Returns whether the group
    /// then has none left, including those of open transactions.
    pub(crate) fn expire(
        &self,
        group_id: &str,
        mut clock: ExpiryClock<'_>,
        is_subscribed: impl Fn(&str) -> bool,
        tombstones: &mut Tombstones,
    ) -> bool {
        // An offset stays while the group subscribes to its topic, or a transaction is about to
        // replace it.
        let mut all_expired = !self.has_open(group_id);
        for (topic, partitions) in self.group(group_id).into_iter().flatten() {
            let in_use = is_subscribed(topic);
            for (index, offset) in partitions {
                let expires =
                    !in_use && clock.has_expired(offset) && !self.is_open(group_id, topic, *index);
                if expires && !tombstones.is_full() {
                    tombstones.push(group_id, topic, *index);
                } else {
                    all_expired = false;
                }
            }
        }
        all_expired
    }

    /// Deletes a group's offsets of deleted topics, until the slice is full. Offsets of a topic
    /// with the same name and another id stay.
    pub(crate) fn forget_topics(
        &self,
        group_id: &str,
        deleted: &[DeletedTopic],
        tombstones: &mut Tombstones,
    ) {
        let stores = std::iter::once(&self.committed).chain(self.pending_stores());
        let groups: Vec<_> = stores.filter_map(|store| store.group(group_id)).collect();

        for topic in deleted {
            let partitions = groups
                .iter()
                .filter_map(|topics| topics.get(&topic.name))
                .flatten();
            let gone = partitions
                .filter(|(_, offset)| offset.topic_id == Uuid::ZERO || offset.topic_id == topic.id);
            let indexes: BTreeSet<i32> = gone.map(|(index, _)| *index).collect();
            for index in indexes {
                if !tombstones.is_full() {
                    tombstones.push(group_id, &topic.name, index);
                }
            }
        }
    }
}
