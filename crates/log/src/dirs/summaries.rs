//! `.klamm_log_summaries`: the summaries of a directory's logs, written by a clean stop with many of them.
//!
//! The file spares the next start from reading five files of each partition. It names the clean stop that it
//! belongs to, so it is ignored after Kafka or an older Klamm has run on the directory. A missing or damaged file
//! costs only time.
//!
//! A start writes it again, with the machine's boot id. If the process is then killed, the next
//! start recovers only the logs that have changed. After a loss of power, modification times prove
//! nothing.
//!
//! Layout: a CRC-32C of the rest, the [`Validity`], then for each log its folder's name and its summary.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_protocol::{Reader, Writer};

use super::parallel::in_parallel;
use super::{Catalog, Directories, LogDirectory, Replica, is_missing};
use crate::bounds::{ROOM_BYTES_MIN, SUMMARIES_BYTES_MAX};
use crate::checkpoint::CleanShutdown;
use crate::disk::{self, Disk};
use crate::error::StorageError;
use crate::log::{LogOpening, summary};

const SUMMARIES_FILE: &str = ".klamm_log_summaries";
/// The coarsest modification times of common file systems. A change within that time of the last may not show.
const TIMESTAMP_STEP_MS: i64 = 2000;

/// Summaries by the name of their folder.
pub(super) type Summaries = HashMap<String, Vec<u8>>;

/// The start for which a file counts.
#[derive(Clone, Copy)]
enum Validity {
    /// The one after a clean stop, by the broker's epoch and the time at which the stop was marked as clean.
    Stop(i64, i64),
    /// Any that follows a crash while the machine has this boot id.
    Boot(u128),
}

impl Validity {
    /// The kinds 0 and 1 are those of earlier releases, whose summaries have no manifest.
    fn fields(self) -> (i16, i64, i64) {
        match self {
            Self::Stop(broker_epoch, marked_ms) => (2, broker_epoch, marked_ms),
            Self::Boot(id) => (3, (id >> 64) as i64, id as i64),
        }
    }
}

/// Reads and writes the summary file of each directory.
#[derive(Debug)]
pub(super) struct SummaryStore {
    disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
}

impl SummaryStore {
    pub(super) fn new(directories: &Arc<Directories>, catalog: &Arc<Catalog>) -> Self {
        Self {
            disk: Arc::clone(&directories.disk),
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
        }
    }

    /// Writes the file, after the stop was marked as clean. Leaves the room that a start needs.
    pub(super) fn write_summaries(
        &self,
        directory: &Arc<LogDirectory>,
        broker_epoch: i64,
        threads: usize,
    ) {
        let Some(marked_ms) = CleanShutdown::written_ms(&*self.disk, directory.path()) else {
            return;
        };

        let mut replicas = Vec::new();
        self.catalog.visit_replicas(directory, |name, replica| {
            replicas.push((name.to_string(), replica.clone()))
        });
        let entries = in_parallel(&replicas, threads, |(name, replica)| entry(name, replica));

        let validity = Validity::Stop(broker_epoch, marked_ms);
        self.store_summaries(
            directory,
            &encode(validity, entries.into_iter().flatten()),
            /* sync */ true,
        );
    }

    fn store_summaries(&self, directory: &LogDirectory, bytes: &[u8], sync: bool) {
        let room = self
            .disk
            .space(directory.path())
            .map_or(0, |space| space.usable_bytes);
        let path = directory.path().join(SUMMARIES_FILE);

        if bytes.len() as u64 <= room.saturating_sub(ROOM_BYTES_MIN).min(SUMMARIES_BYTES_MAX)
            && let Err(error) = disk::replace_file(&*self.disk, &path, bytes, sync)
        {
            tracing::warn!(
                "cannot write {}: {error}; the next startup will be slower",
                path.display()
            );
        }
    }

    /// Returns the summaries that count for this start, and leaves those that may count after a crash.
    pub(super) fn take_summaries(
        &self,
        directory: &LogDirectory,
        now_ms: i64,
    ) -> Result<Summaries, StorageError> {
        let path = directory.path().join(SUMMARIES_FILE);
        let bytes = disk::read_file(&*self.disk, &path, SUMMARIES_BYTES_MAX).unwrap_or_default();
        let boot = self.disk.boot_id().map(Validity::Boot);

        // The process was killed and the machine has not rebooted, so the file of the last start counts, and stays.
        if !directory.was_clean()
            && let Some(summaries) = boot.and_then(|boot| decode(&bytes, boot))
        {
            return Ok(summaries);
        }

        // The file of a clean stop counts for this start only.
        self.remove_summaries(directory)?;
        let stop = directory
            .previous_broker_epoch()
            .zip(directory.stopped_ms());
        let stop = stop.map(|(broker_epoch, marked_ms)| Validity::Stop(broker_epoch, marked_ms));
        let Some(summaries) = stop.and_then(|stop| decode(&bytes, stop)) else {
            return Ok(Summaries::new());
        };

        if let Some(boot) = boot {
            let settled = summaries
                .iter()
                .filter(|(_, summary)| is_settled(summary, now_ms));
            let entries = settled.filter_map(|(name, summary)| named(name, summary));
            self.store_summaries(directory, &encode(boot, entries), /* sync */ false);
        }
        Ok(summaries)
    }

    /// Has the next start read every log.
    pub(super) fn remove_summaries(&self, directory: &LogDirectory) -> Result<(), StorageError> {
        let path = directory.path().join(SUMMARIES_FILE);
        match self.disk.remove(&path) {
            Err(error) if !is_missing(&error) => Err(StorageError::new("remove", &path, error)),
            _ => Ok(()),
        }
    }

    /// `None` if the summary does not fit the folder any more.
    pub(super) fn open_from_summary(
        &self,
        directory: &Arc<LogDirectory>,
        opening: LogOpening,
        summary: &[u8],
    ) -> Option<Replica> {
        let mut reader = Reader::new(summary);
        let topic_id = Some(reader.uuid().ok()?);
        let log = summary::open(
            Arc::clone(&self.disk),
            Arc::clone(self.directories.files()),
            opening,
            &mut reader,
        )?;
        Some(Replica {
            log: Arc::new(log),
            directory: Arc::clone(directory),
            topic_id,
        })
    }
}

fn entry(name: &str, replica: &Replica) -> Option<Vec<u8>> {
    let mut summary = Writer::new();
    summary.uuid(replica.topic_id?);
    summary::write(&replica.log, &mut summary)?;
    named(name, summary.as_bytes())
}

fn named(name: &str, summary: &[u8]) -> Option<Vec<u8>> {
    let mut entry = Writer::new();
    entry.string(true, name).ok()?;
    entry.bytes(true, summary).ok()?;
    Some(entry.into_bytes())
}

/// Whether each change of the log from now on gives it another modification time than its summary has.
fn is_settled(summary: &[u8], now_ms: i64) -> bool {
    let mut reader = Reader::new(summary);
    let changed_ms = reader
        .uuid()
        .ok()
        .and_then(|_| summary::changed_ms(&mut reader));
    changed_ms.is_some_and(|changed_ms| changed_ms < now_ms.saturating_sub(TIMESTAMP_STEP_MS))
}

fn encode(validity: Validity, entries: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut out = Writer::new();
    // This is the place of the checksum, which is filled in last.
    out.u32(0);
    let (kind, first, second) = validity.fields();
    out.i16(kind);
    out.i64(first);
    out.i64(second);
    for entry in entries {
        out.raw(&entry);
    }

    let mut bytes = out.into_bytes();
    let (crc, rest) = bytes.split_at_mut(size_of::<u32>());
    crc.copy_from_slice(&crc32c::crc32c(rest).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8], validity: Validity) -> Option<Summaries> {
    let mut reader = Reader::new(bytes);
    let is_intact = reader.u32().ok()? == crc32c::crc32c(reader.remaining());
    if !is_intact
        || (reader.i16().ok()?, reader.i64().ok()?, reader.i64().ok()?) != validity.fields()
    {
        return None;
    }

    let mut entries = Vec::new();
    while !reader.remaining().is_empty() {
        entries.push((
            reader.string(true).ok()?.into_owned(),
            reader.bytes(true).ok()?.into_owned(),
        ));
    }
    Some(entries.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_file_of_the_last_stop_counts() {
        let bytes = encode(
            Validity::Stop(3, 99),
            [b"\x04t-0\x03ab".to_vec()].into_iter(),
        );
        assert_eq!(
            decode(&bytes, Validity::Stop(3, 99)),
            Some([("t-0".to_owned(), b"ab".to_vec())].into())
        );
        assert_eq!(
            (
                decode(&bytes, Validity::Stop(4, 99)),
                decode(&bytes, Validity::Stop(3, 100))
            ),
            (None, None)
        );
        assert_eq!(decode(&bytes, Validity::Boot(3 << 64 | 99)), None);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                (
                    decode(&flipped, Validity::Stop(3, 99)),
                    decode(&bytes[..bit / 8], Validity::Stop(3, 99))
                ),
                (None, None)
            );
        }
    }
}
