//! A partition's current log and topic settings. Readers of either take no lock.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use klamm_invariants::Checker;
use klamm_log::Log;
use klamm_log::sync::{Mutex, rank};

use super::{Partition, PartitionSettings};

pub(super) struct ConfiguredLog {
    /// Replaced only while `replacing` and the role are locked.
    log: ArcSwap<Log>,
    settings: ArcSwap<PartitionSettings>,
    /// Held while the settings or the log are replaced, so that a new log cannot miss new settings.
    replacing: Mutex<(), rank::PartitionSettings>,
    checker: Checker,
}

impl ConfiguredLog {
    pub(super) fn new(log: Arc<Log>, settings: Arc<PartitionSettings>) -> Self {
        log.set_config(settings.log.clone());
        Self {
            log: ArcSwap::new(log),
            settings: ArcSwap::new(settings),
            replacing: Mutex::default(),
            checker: Checker::default(),
        }
    }

    pub(super) fn load(&self) -> Guard<Arc<Log>> {
        self.log.load()
    }

    /// Returns the log for use across a wait or on another thread.
    pub(super) fn load_full(&self) -> Arc<Log> {
        self.log.load_full()
    }

    pub(super) fn settings(&self) -> Guard<Arc<PartitionSettings>> {
        self.settings.load()
    }

    pub(super) fn check_invariants(&self) {
        self.checker.after_step(|| {
            let log = self.log.load();
            log.check_invariants();
            log.entry_count()
        });
    }
}

/// Replaces a partition's settings or its log.
#[derive(Clone, Copy)]
pub(crate) struct Configurator<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl Configurator<'_> {
    /// Replaces the topic settings.
    pub(crate) fn set_settings(&self, settings: Arc<PartitionSettings>) {
        let current = &self.partition.log;
        let _replacing = current.replacing.lock();
        current.load().set_config(settings.log.clone());
        current.settings.store(settings);

        // With a lower `flush.messages`, unflushed records no longer count for the high watermark.
        let flusher = self.partition.flusher();
        if flusher.owes_flush() {
            flusher.start();
        }
    }

    /// Replaces the log with a copy, such as the one in another log directory. The copy must be
    /// flushed.
    pub(crate) fn replace_log(&self, log: Arc<Log>) {
        let partition = self.partition;
        let current = &partition.log;
        {
            let _replacing = current.replacing.lock();
            let _role = partition.role.lock();
            let leadership = partition.leadership();
            log.set_config(current.settings().log.clone());
            let commits_on_append = leadership.commits_on_append(&current.settings());
            log.begin_epoch(leadership.leader_epoch, commits_on_append);
            if leadership.is_here {
                // The copy learns epochs from its batches, and the current epoch may have none yet.
                log.assign_epoch(leadership.leader_epoch);
            }

            // Followers fetched and records were deleted since the offsets were copied.
            let old = current.load();
            log.advance_high_watermark(old.high_watermark());
            log.retention().advance_log_start(old.log_start_offset());
            current.log.store(log.clone());
            current.check_invariants();
        }

        // The hints are positions in the old log's files.
        partition.read_hints.clear();
        partition.flusher().note_flushed(&log);
        partition.waiters.wake_all();
    }
}
