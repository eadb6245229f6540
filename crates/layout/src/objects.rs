//! The names of objects:
//! `CLUSTER_ID/TOPIC-PARTITION-TOPIC_ID/FIRST_OFFSET-LAST_OFFSET-SEGMENT_ID/FIRST_OFFSET.log`.
//!
//! A file's further objects add `.0000001` and so on, so that the objects in the order of their names give
//! the file. An empty file has no object. The cluster's marker is `CLUSTER_ID/klamm-store`.

use std::ops::Range;

use klamm_protocol::Uuid;

use crate::epochs::LEADER_EPOCH_CHECKPOINT;
use crate::names::{FileKind, RemoteFile, file_name};

/// Characters of an id in text.
const ID_CHARS: usize = 22;

/// The objects of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentObjects {
    /// Their folder.
    pub folder: String,
    /// The segment's offsets.
    pub offsets: Range<i64>,
    /// The size of all objects but a file's last; a power of two.
    pub object_bytes: u64,
    /// The sizes of the files, in the order of [`RemoteFile::ALL`].
    pub sizes: [u32; 6],
}

impl SegmentObjects {
    /// Returns the size of a file.
    pub fn size(&self, file: RemoteFile) -> u64 {
        self.sizes[file as usize].into()
    }

    /// Returns the part of a file that each object holds.
    pub fn parts(&self) -> impl Iterator<Item = (RemoteFile, Range<u64>)> + '_ {
        RemoteFile::ALL.into_iter().flat_map(move |file| {
            let starts = (0..self.size(file)).step_by(self.object_bytes as usize);
            starts.map(move |start| (file, start..self.size(file).min(start + self.object_bytes)))
        })
    }

    /// Returns the key of an object that every whole segment has, and the range of its last byte: the end of
    /// the batches, or without batches that of the producer snapshot.
    pub fn last_byte(&self) -> (String, Range<u64>) {
        let file = if self.size(RemoteFile::Log) > 0 {
            RemoteFile::Log
        } else {
            RemoteFile::Snapshot
        };
        let position = self.size(file).saturating_sub(1);
        let within = position % self.object_bytes;
        (self.key(file, position), within..within + 1)
    }

    /// Returns the key of the object that holds a position of a file.
    pub fn key(&self, file: RemoteFile, position: u64) -> String {
        let name = match file {
            RemoteFile::Log => file_name(self.offsets.start, FileKind::Log),
            RemoteFile::OffsetIndex => file_name(self.offsets.start, FileKind::OffsetIndex),
            RemoteFile::TimeIndex => file_name(self.offsets.start, FileKind::TimeIndex),
            RemoteFile::TransactionIndex => {
                file_name(self.offsets.start, FileKind::TransactionIndex)
            }
            RemoteFile::Snapshot => file_name(self.offsets.end, FileKind::Snapshot),
            RemoteFile::LeaderEpochs => LEADER_EPOCH_CHECKPOINT.to_owned(),
        };
        match position / self.object_bytes {
            0 => format!("{}/{name}", self.folder),
            number => format!("{}/{name}.{number:07}", self.folder),
        }
    }
}

/// Returns the key of the object that marks a store as the one that holds a cluster's segments.
pub fn marker_key(cluster_id: &str) -> String {
    format!("{cluster_id}/klamm-store")
}

/// Returns the folder of relay replication, whose name no partition's folder can have.
pub fn relay_folder(cluster_id: &str) -> String {
    format!("{cluster_id}/klamm-relay")
}

/// Returns the folder of a partition. A long topic name is shortened to fit file systems.
pub fn partition_folder(cluster_id: &str, topic: &str, partition: i32, topic_id: Uuid) -> String {
    format!("{cluster_id}/{topic:.200}-{partition}-{topic_id}")
}

/// Returns the folder of a segment.
pub fn segment_folder(partition_folder: &str, offsets: &Range<i64>, id: Uuid) -> String {
    format!(
        "{partition_folder}/{:020}-{:020}-{id}",
        offsets.start,
        offsets.end - 1
    )
}

/// Returns the partition and the topic's id in the name of a partition's folder.
pub fn parse_partition_folder(name: &str) -> Option<(i32, Uuid)> {
    number_and_id(name)
}

/// Returns the last offset and the id in the name of a segment's folder.
pub fn parse_segment_folder(name: &str) -> Option<(i64, Uuid)> {
    number_and_id(name)
}

fn number_and_id<N: std::str::FromStr>(name: &str) -> Option<(N, Uuid)> {
    let (rest, id) = name.split_at_checked(name.len().checked_sub(ID_CHARS)?)?;
    let (_, number) = rest.strip_suffix('-')?.rsplit_once('-')?;
    Some((number.parse().ok()?, id.parse().ok()?))
}
