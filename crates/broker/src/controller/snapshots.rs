//! When a metadata snapshot is due, and taking it on a helper thread.

use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::MetadataImage;
use klamm_metadata::snapshot::{QuorumRecords, Snapshot, SnapshotId};
use klamm_quorum::{Quorum, VoterSet};

use super::driver::DriverError;
use super::metadata_log::{MetadataLog, MetadataLogError};
use crate::condition::reserve::is_full;
use crate::limits::STOP_SNAPSHOT_RECORDS_MIN;

/// How often files of deleted segments are looked for.
const REMOVAL_INTERVAL_MS: i64 = 10_000;

/// Counts what came since the last snapshot, against `metadata.log.max.record.bytes.between.snapshots` and
/// `metadata.log.max.snapshot.interval.ms`.
pub(crate) struct SnapshotPolicy {
    pub(crate) bytes_max: u64,
    pub(crate) interval_ms: i64,
    pub(crate) retention: Retention,
    /// The log end that the bytes are counted from, as the log's size at that time.
    size_at_last: u64,
    /// The last offset in the latest snapshot.
    last_offset: i64,
    last_ms: i64,
    has_new: bool,
    next_removal_ms: i64,
}

/// When what a snapshot replaces is deleted: log and snapshots before it.
#[derive(Clone, Copy)]
pub(crate) struct Retention {
    /// `metadata.max.retention.bytes`: once both have more.
    bytes: u64,
    /// `metadata.max.retention.ms`: once the oldest snapshot is older.
    ms: Option<i64>,
}

/// Work for a helper thread.
pub(super) struct SnapshotJob {
    log: Arc<MetadataLog>,
    /// None where only files of deleted segments are removed.
    snapshot: Option<DueSnapshot>,
    timestamp_ms: i64,
}

struct DueSnapshot {
    image: MetadataImage,
    quorum: QuorumRecords,
    retention: Retention,
}

/// A snapshot that is complete on disk.
pub(super) struct WrittenSnapshot {
    pub(super) id: SnapshotId,
    /// The current log start offset.
    pub(super) log_start_offset: i64,
}

impl SnapshotPolicy {
    pub(crate) fn new(
        config: &BrokerConfig,
        log: &MetadataLog,
        last: &MetadataImage,
        now_ms: i64,
    ) -> Self {
        Self {
            bytes_max: config
                .metadata_log_max_record_bytes_between_snapshots
                .max(1) as u64,
            interval_ms: config.metadata_log_max_snapshot_interval_ms,
            retention: Retention {
                bytes: u64::try_from(config.metadata_max_retention_bytes).unwrap_or(u64::MAX),
                ms: Some(config.metadata_max_retention_ms).filter(|ms| *ms >= 0),
            },
            size_at_last: log.log().size(),
            last_offset: last.provenance.last_offset,
            last_ms: now_ms,
            has_new: false,
            next_removal_ms: now_ms + REMOVAL_INTERVAL_MS,
        }
    }

    /// The image has new committed batches.
    pub(super) fn note_commit(&mut self) {
        self.has_new = true;
    }

    /// The log has only the records behind a new snapshot now.
    pub(super) fn on_log_rewritten(&mut self) {
        self.size_at_last = 0;
        self.has_new = false;
    }

    /// Returns the disk work that is due: a snapshot of the committed records, the removal of
    /// files, or nothing. `now_ms` is for intervals, and `timestamp_ms` is written into the files.
    pub(super) fn next_job(
        &mut self,
        log: Arc<MetadataLog>,
        quorum: &Quorum,
        image: &MetadataImage,
        (now_ms, timestamp_ms): (i64, i64),
    ) -> Option<SnapshotJob> {
        let snapshot = if self.is_due(&log, now_ms) {
            self.size_at_last = log.log().size();
            self.last_ms = now_ms;
            self.has_new = false;
            Some(self.take(quorum, image))
        } else {
            None
        };

        let removes = now_ms >= self.next_removal_ms;
        if removes {
            self.next_removal_ms = now_ms + REMOVAL_INTERVAL_MS;
        }
        (removes || snapshot.is_some()).then_some(SnapshotJob {
            log,
            snapshot,
            timestamp_ms,
        })
    }

    /// Returns the snapshot of a stopping node, if it saves the next start from replaying many records.
    pub(super) fn last_job(
        &mut self,
        log: Arc<MetadataLog>,
        quorum: &Quorum,
        image: &MetadataImage,
        timestamp_ms: i64,
    ) -> Option<SnapshotJob> {
        let is_due = self.has_new
            && image.provenance.last_offset - self.last_offset >= STOP_SNAPSHOT_RECORDS_MIN;
        is_due.then(|| SnapshotJob {
            log,
            snapshot: Some(self.take(quorum, image)),
            timestamp_ms,
        })
    }

    fn take(&mut self, quorum: &Quorum, image: &MetadataImage) -> DueSnapshot {
        self.last_offset = image.provenance.last_offset;
        DueSnapshot {
            image: image.clone(),
            quorum: quorum_records(quorum, image.provenance.last_offset + 1),
            retention: self.retention,
        }
    }

    fn is_due(&self, log: &MetadataLog, now_ms: i64) -> bool {
        let grown = log.log().size().saturating_sub(self.size_at_last);
        let is_old = self.interval_ms > 0 && now_ms - self.last_ms >= self.interval_ms;
        self.has_new && (grown >= self.bytes_max || is_old)
    }
}

/// Returns the quorum's part of a snapshot that ends at `end_offset`.
pub(super) fn quorum_records(quorum: &Quorum, end_offset: i64) -> QuorumRecords {
    let kraft_version = quorum.kraft_version_before(end_offset);
    let voters = quorum
        .voters_before(end_offset)
        .filter(|voters| kraft_version > 0 && !voters.is_empty());
    QuorumRecords {
        kraft_version,
        voters: voters.map(VoterSet::to_record),
    }
}

impl SnapshotJob {
    /// Writes the snapshot, and forgets what it replaces.
    pub(super) fn run(self) -> Result<Option<WrittenSnapshot>, DriverError> {
        let Self {
            log,
            snapshot,
            timestamp_ms,
        } = self;
        let written = match snapshot.map(|due| due.write(&log, timestamp_ms)) {
            // The log has all records, and the next snapshot may find room.
            Some(Err(DriverError::Log(MetadataLogError::File { path, source })))
                if is_full(&source) =>
            {
                tracing::warn!(
                    "skipping metadata snapshot {}, because the disk is full",
                    path.display()
                );
                None
            }
            written => written.transpose()?,
        };

        log.remove_deleted_files(timestamp_ms)?;
        Ok(written)
    }
}

impl DueSnapshot {
    fn write(self, log: &MetadataLog, timestamp_ms: i64) -> Result<WrittenSnapshot, DriverError> {
        let Self {
            image,
            quorum,
            retention,
        } = self;
        let provenance = image.provenance;
        let id = SnapshotId {
            end_offset: provenance.last_offset + 1,
            epoch: provenance.last_epoch,
        };
        let snapshot = Snapshot {
            last_contained_log_timestamp_ms: provenance.last_timestamp_ms,
            quorum,
            records: image.to_records(),
        };
        log.save_snapshot(
            id,
            &snapshot.encode(id, timestamp_ms, image.metadata_version())?,
        )?;

        if retention.is_exceeded(log, timestamp_ms)? {
            log.delete_before(id, timestamp_ms)?;
        }
        Ok(WrittenSnapshot {
            id,
            log_start_offset: log.log().log_start_offset(),
        })
    }
}

impl Retention {
    fn is_exceeded(&self, log: &MetadataLog, timestamp_ms: i64) -> Result<bool, DriverError> {
        let bytes = log.snapshot_bytes()?;
        let oldest_ms = log.oldest_snapshot_ms()?.unwrap_or(timestamp_ms);
        let is_old = self
            .ms
            .is_some_and(|ms| timestamp_ms.saturating_sub(oldest_ms) > ms);
        Ok(is_old || bytes.saturating_add(log.log().size()) > self.bytes)
    }
}
