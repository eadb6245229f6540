//! Puts every replica's new records on disk within about a second.
//!
//! An append lists its partition, so a round costs nothing for idle partitions. Each log directory
//! runs its own rounds, one at a time, so a slow disk holds one thread and delays no other disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use klamm_log::sync::Mutex;

use super::Partition;

/// The partitions of a node that have unsynced records.
#[derive(Default)]
pub(crate) struct BackgroundSync {
    /// Each partition refers to this list, so the list must not keep it alive.
    listed: Mutex<Vec<Weak<Partition>>>,
    /// The log directories in which a round is running.
    busy: Mutex<BTreeSet<PathBuf>>,
}

impl BackgroundSync {
    pub(super) fn list(&self, partition: &Arc<Partition>) {
        self.listed.lock().push(Arc::downgrade(partition));
    }

    /// Starts a round on a helper thread for each log directory that has listed partitions.
    pub(crate) fn start_rounds(self: &Arc<Self>) {
        let listed = std::mem::take(&mut *self.listed.lock());
        let mut by_directory: BTreeMap<PathBuf, Vec<Arc<Partition>>> = BTreeMap::new();
        for partition in listed.iter().filter_map(Weak::upgrade) {
            let mut directory = partition.log().dir();
            directory.pop();
            by_directory.entry(directory).or_default().push(partition);
        }

        for (directory, partitions) in by_directory {
            if !self.busy.lock().insert(directory.clone()) {
                self.listed
                    .lock()
                    .extend(partitions.iter().map(Arc::downgrade));
                continue;
            }

            let rounds = Arc::clone(self);
            let executors = Arc::clone(&partitions[0].environment.executors);
            executors.run_blocking(Box::new(move || {
                run_round(partitions);
                rounds.busy.lock().remove(&directory);
            }));
        }
    }
}

/// Waits for the disk.
fn run_round(mut partitions: Vec<Arc<Partition>>) {
    partitions.retain(|partition| partition.flusher().enter_background_round());
    let logs = Vec::from_iter(partitions.iter().map(|partition| partition.log.load_full()));
    let outcomes = klamm_log::sync_records(&logs);

    for ((partition, log), outcome) in partitions.iter().zip(logs).zip(outcomes) {
        match outcome {
            Ok(()) => partition.flusher().note_flushed(&log),
            Err(error) => {
                partition.log_dirs.suspects().note_error(&error);
                partition.flusher().note_failure(&error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::partition::DueFlushes;
    use crate::replicas::partition::tests::{follow_one_batch, led_partition, partition, produce};

    /// Runs a round on this thread, and returns how many partitions were listed.
    fn round_of(partition: &Partition) -> usize {
        let listed = std::mem::take(&mut *partition.flush.background().listed.lock());
        run_round(listed.iter().filter_map(Weak::upgrade).collect());
        listed.len()
    }

    #[test]
    fn a_round_syncs_a_leaders_new_records_and_skips_it_while_it_is_idle() {
        let partition = led_partition("t");
        assert_eq!(round_of(&partition), 0);
        for end_offset in [2, 4] {
            produce(&partition, &mut DueFlushes::default());
            produce(&partition, &mut DueFlushes::default());
            assert_eq!(partition.log().durable_offset(), end_offset - 2);
            assert_eq!(round_of(&partition), 1);
            assert_eq!(partition.log().durable_offset(), end_offset);
        }
        assert_eq!(round_of(&partition), 0);
    }

    #[test]
    fn a_round_syncs_a_followers_new_records() {
        let partition = partition("t");
        follow_one_batch(&partition);
        assert_eq!(round_of(&partition), 1);
        assert_eq!(partition.log().durable_offset(), 1);
    }
}
