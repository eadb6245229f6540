//! Tells an observer what a mirror copies. A mirror reads no single record, so all records of an append count with
//! the age of the newest, and bytes are those of whole batches.

use std::sync::Arc;

use klamm_client::TopicPartition;

use super::Mirror;
use super::progress::{AppendStats, Route};

/// Counts what a mirror copies.
pub trait Meter: Send + Sync {
    /// Batches have come from the source.
    fn fetched(&self, partition: &TopicPartition, bytes: u64, records: u64, age_ms: i64);
    /// The target has committed them.
    fn committed(&self, partition: &TopicPartition, records: u64, age_ms: i64);
    /// Only these partitions are still copied.
    fn keep_only(&self, is_copied: &dyn Fn(&TopicPartition) -> bool);
}

impl Mirror {
    /// Reports everything that is copied from now on to `meter`. Only the first call has an effect.
    pub fn count_with(&self, meter: Arc<dyn Meter>) {
        self.meter.get_or_init(|| meter);
    }

    /// Whether it has worked on any partition.
    pub fn has_copied(&self) -> bool {
        !self.progress.all().is_empty()
    }

    pub(super) fn forget_ended_partitions(&self) {
        if let Some(meter) = self.meter.get() {
            meter.keep_only(&|partition| self.progress.of(partition).is_some());
        }
    }

    pub(super) fn count_fetched(&self, route: &Route, copied: AppendStats) {
        if let Some(meter) = self.meter.get() {
            meter.fetched(
                route.name(),
                copied.bytes,
                copied.records,
                self.age_of_newest_ms(copied),
            );
        }
    }

    pub(super) fn count_committed(&self, route: &Route, copied: AppendStats) {
        if let Some(meter) = self.meter.get() {
            meter.committed(route.name(), copied.records, self.age_of_newest_ms(copied));
        }
    }

    fn age_of_newest_ms(&self, copied: AppendStats) -> i64 {
        copied
            .max_timestamp
            .map_or(0, |timestamp| self.now_ms() - timestamp)
    }
}
