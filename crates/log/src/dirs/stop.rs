//! The clean shutdown.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_layout::names::TopicPartition;

use super::parallel::in_parallel;
use super::{LogDirectory, LogDirs, Replica};
use crate::error::StorageError;

/// From this many changed logs on, the whole volume is synced instead of each log's files.
const CHANGED_LOGS_FOR_VOLUME_SYNC: usize = 16;

impl LogDirs {
    /// Ends all moves, which go on after the next start. Closes all logs, those that were opened separately
    /// too, and marks the stop as clean in every directory where all went well. Only then is nothing verified
    /// on the next start.
    pub fn close(&self, broker_epoch: i64, threads: usize) -> Result<(), StorageError> {
        let futures = self.catalog.begin_closing();
        // Saving the manifests syncs logs. A directory that fails then must fail the shutdown too.
        let online = Vec::from_iter(self.directories.online());
        self.suspects.save_all_evidence();

        let mut result = Ok(());
        for directory in online {
            let closed = match directory.error() {
                Some(error) => Err(error),
                None => self.close_directory(directory, &futures, broker_epoch, threads),
            };
            result = result.and(self.directories.on(directory, closed));
            directory.unlock();
        }
        result
    }

    fn close_directory(
        &self,
        directory: &Arc<LogDirectory>,
        futures: &BTreeMap<TopicPartition, Replica>,
        broker_epoch: i64,
        threads: usize,
    ) -> Result<(), StorageError> {
        let futures = futures
            .values()
            .filter(|future| Arc::ptr_eq(&future.directory, directory));
        let mut logs = Vec::new();
        self.catalog
            .visit_logs(directory, |_, log| logs.push(Arc::clone(log)));
        logs.extend(futures.map(|future| Arc::clone(&future.log)));

        let volume = self.directories.volume(directory);
        let are_many = logs.len() >= self.disk.many_logs();
        // The journal, which makes the records of many logs durable with one sync, takes no more of them.
        let journal = volume.journal.get().inspect(|journal| journal.stop());
        let changed = logs
            .iter()
            .filter(|log| log.lifecycle().is_changed())
            .count();
        // One sync of the volume can replace those of all files only on a system where it reports lost writes.
        let syncs_volume =
            (are_many || changed >= CHANGED_LOGS_FOR_VOLUME_SYNC) && volume.reports_errors();
        // Closing raises the recovery points before the volume is synced: no checkpoint may record them yet.
        let checkpoints = directory.checkpoints();

        let closed = in_parallel(&logs, threads, |log| {
            log.close(/* sync */ !syncs_volume).map(drop)
        });
        if syncs_volume {
            self.directories.on(directory, volume.sync(&*self.disk))?;
        }
        closed.into_iter().collect::<Result<(), _>>()?;
        drop(checkpoints);

        self.checkpointer.write_checkpoints(directory)?;
        self.checkpointer.write_high_watermarks(directory)?;

        // The stop is not marked as clean if the next start has to recover a log. That holds for a failed log, whose
        // files may contradict each other, for one that misses records, and for one that was not recovered since a
        // crash. The summaries go too, since a start opens logs from them without reading their files.
        let has_unrecovered =
            !directory.was_clean() && !self.catalog.failed_in(directory).is_empty();
        if has_unrecovered
            || logs.iter().any(|log| {
                log.is_failed()
                    || log.damage().first_gap().is_some()
                    || log.damage_tracker().is_unsaved()
            })
        {
            return self.summaries.remove_summaries(directory);
        }

        // All logs are synced, so the journal is not needed any more.
        if let Some(journal) = journal {
            journal.remove(&*self.disk)?;
        }
        // This writes the marker of a clean stop.
        directory.end(&*self.disk, broker_epoch)?;
        // A summary also vouches for `partition.metadata`, which only the sync of the volume covers.
        if are_many && syncs_volume {
            self.summaries
                .write_summaries(directory, broker_epoch, threads);
        }
        Ok(())
    }
}
