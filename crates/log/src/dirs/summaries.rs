//! `.klamm_log_summaries`: the summaries of a directory's logs, written by a clean stop with many of them.
//!
//! The file spares the next start from reading five files of each partition. It names the clean stop that it
//! belongs to, so it is ignored after Kafka or an older Klamm has run on the directory. A start removes it. A
//! missing or damaged file costs only time.
//!
//! Layout: a CRC-32C of the rest, the version, the stop, then for each log its folder's name and its summary.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_protocol::{Reader, Writer};

use super::{LogDirectory, LogDirs, Replica, in_parallel, is_missing};
use crate::bounds::{ROOM_BYTES_MIN, SUMMARIES_BYTES_MAX};
use crate::checkpoint::CleanShutdown;
use crate::disk;
use crate::error::StorageError;
use crate::log::{Log, LogOpening};

const SUMMARIES_FILE: &str = ".klamm_log_summaries";
const VERSION: i16 = 0;

/// Summaries by the name of their folder.
pub(super) type Summaries = HashMap<String, Vec<u8>>;

/// A clean stop: the broker's epoch, and when the stop was marked as clean.
type Stop = (i64, i64);

impl LogDirs {
    /// Writes the file, after the stop was marked as clean. Leaves the room that a start needs.
    pub(super) fn write_summaries(&self, directory: &Arc<LogDirectory>, broker_epoch: i64, threads: usize) {
        let Some(marked_ms) = CleanShutdown::written_ms(&*self.disk, directory.path()) else { return };
        let mut replicas = Vec::new();
        self.visit_replicas(directory, |name, replica| replicas.push((name.to_string(), replica.clone())));
        let entries = in_parallel(&replicas, threads, |(name, replica)| entry(name, replica));
        let bytes = encode((broker_epoch, marked_ms), entries.into_iter().flatten());
        let room = self.disk.space(directory.path()).map_or(0, |space| space.usable_bytes);
        let path = directory.path().join(SUMMARIES_FILE);
        if bytes.len() as u64 <= room.saturating_sub(ROOM_BYTES_MIN).min(SUMMARIES_BYTES_MAX)
            && let Err(error) = disk::replace_file(&*self.disk, &path, &bytes, true)
        {
            tracing::warn!("cannot write {}: {error}; the next start is slower", path.display());
        }
    }

    /// Removes the file. Returns its summaries if they belong to the last stop.
    pub(super) fn take_summaries(&self, directory: &LogDirectory) -> Result<Summaries, StorageError> {
        let path = directory.path().join(SUMMARIES_FILE);
        let bytes = disk::read_file(&*self.disk, &path, SUMMARIES_BYTES_MAX).unwrap_or_default();
        match self.disk.remove(&path) {
            Err(error) if !is_missing(&error) => return Err(StorageError::new("remove", &path, error)),
            _ => {}
        }
        let stop = directory.previous_broker_epoch().zip(directory.stopped_ms());
        Ok(stop.and_then(|stop| decode(&bytes, stop)).unwrap_or_default())
    }

    /// `None` if the summary does not fit the folder any more.
    pub(super) fn open_from_summary(
        &self,
        directory: &Arc<LogDirectory>,
        opening: LogOpening,
        summary: &[u8],
    ) -> Option<Replica> {
        let mut r = Reader::new(summary);
        let topic_id = Some(r.uuid().ok()?);
        let log = Log::from_summary(Arc::clone(&self.disk), Arc::clone(&self.files), opening, &mut r)?;
        Some(Replica { log: Arc::new(log), directory: Arc::clone(directory), topic_id })
    }
}

fn entry(name: &str, replica: &Replica) -> Option<Vec<u8>> {
    let (mut entry, mut summary) = (Writer::new(), Writer::new());
    summary.uuid(replica.topic_id?);
    replica.log.summarize(&mut summary)?;
    entry.string(true, name).ok()?;
    entry.bytes(true, summary.as_bytes()).ok()?;
    Some(entry.into_bytes())
}

fn encode(stop: Stop, entries: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut out = Writer::new();
    out.u32(0);
    out.i16(VERSION);
    out.i64(stop.0);
    out.i64(stop.1);
    entries.for_each(|entry| out.raw(&entry));
    let mut bytes = out.into_bytes();
    let (crc, rest) = bytes.split_at_mut(size_of::<u32>());
    crc.copy_from_slice(&crc32c::crc32c(rest).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8], stop: Stop) -> Option<Summaries> {
    let mut r = Reader::new(bytes);
    let is_intact = r.u32().ok()? == crc32c::crc32c(r.remaining());
    if !is_intact || r.i16().ok()? != VERSION || (r.i64().ok()?, r.i64().ok()?) != stop {
        return None;
    }
    let mut entries = Vec::new();
    while !r.remaining().is_empty() {
        entries.push((r.string(true).ok()?.into_owned(), r.bytes(true).ok()?.into_owned()));
    }
    Some(entries.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_file_of_the_last_stop_counts() {
        let bytes = encode((3, 99), [b"\x04t-0\x03ab".to_vec()].into_iter());
        assert_eq!(decode(&bytes, (3, 99)), Some([("t-0".to_owned(), b"ab".to_vec())].into()));
        assert_eq!((decode(&bytes, (4, 99)), decode(&bytes, (3, 100))), (None, None));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&flipped, (3, 99)), decode(&bytes[..bit / 8], (3, 99))), (None, None));
        }
    }
}
