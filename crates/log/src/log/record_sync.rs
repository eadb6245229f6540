//! Makes records durable with less work than a flush, for logs that are synced all the time.
//!
//! Like the [journal](super::journaled), this raises the [durable offset](Log::durable_offset) and
//! not the recovery point. A recovery rebuilds the leader epochs and producer state of these
//! records, so neither has to be written.

use std::sync::Arc;

use super::Log;
use super::journaled::Era;
use crate::bounds::VOLUME_SYNC_LOGS_MIN;
use crate::error::StorageError;
use crate::volume::Ticket;

/// A log's end before a sync of its volume.
struct AwaitedEnd {
    end_offset: i64,
    era: Era,
    ticket: Ticket,
}

/// Makes all records of these logs durable, and returns the outcome for each. Waits for the disk.
///
/// Many logs share one sync of their volume. A few are synced one by one, because that does not
/// wait for other programs' writes to the same file system.
pub fn sync_records(logs: &[Arc<Log>]) -> Vec<Result<(), StorageError>> {
    // All ends are read first, so that the first sync of a volume covers all of its logs.
    let ends = Vec::from_iter(logs.iter().map(|log| {
        let many = VOLUME_SYNC_LOGS_MIN.min(log.home.disk().many_logs());
        (logs.len() >= many && log.home.volume().reports_errors()).then(|| await_volume(log))
    }));

    let sync = |(log, end): (&Arc<Log>, Option<AwaitedEnd>)| {
        // A volume's error may concern any file on it. The log's own sync shows whether it is affected.
        if end.is_some_and(|end| sync_volume(log, &end)) {
            Ok(())
        } else {
            sync_own_files(log)
        }
    };
    logs.iter().zip(ends).map(sync).collect()
}

fn await_volume(log: &Log) -> AwaitedEnd {
    // A truncation begins its era under this lock, so the end belongs to the era.
    let _state = log.lock();
    let end = AwaitedEnd {
        end_offset: log.log_end_offset(),
        era: log.journaled.era(),
        ticket: Ticket::default(),
    };
    log.home.volume().issue(&end.ticket);
    end
}

/// Returns whether the log's records are durable up to `end`.
fn sync_volume(log: &Log, end: &AwaitedEnd) -> bool {
    let synced = log.home.volume().cover(log.home.disk(), &end.ticket);
    synced.is_ok() && !log.is_failed() && log.journaled.raise(end.era, end.end_offset)
}

/// Syncs the segments that have new records, and their names. This needs no disk space.
pub(super) fn sync_own_files(log: &Log) -> Result<(), StorageError> {
    let _exclusion = log.flush.exclude();
    let era = log.journaled.era();
    let durable_offset = log.durable_offset();
    let end_offset = log.log_end_offset();
    if durable_offset >= end_offset {
        return Ok(());
    }

    let synced = log
        .flusher()
        .sync_segments(durable_offset, end_offset)
        .and_then(|()| log.home.sync_names());
    match synced {
        Ok(()) => {
            log.journaled.raise(era, end_offset);
            Ok(())
        }
        // The directory has moved to the trash, which is no failure of the disk.
        Err(_) if log.has_left() => Ok(()),
        Err(error) => Err(log.failed(error)),
    }
}
