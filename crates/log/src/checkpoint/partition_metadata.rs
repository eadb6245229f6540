//! `partition.metadata`: the topic id that a partition's folder belongs to (KIP-516).

use std::path::Path;

use klamm_protocol::Uuid;

use super::{property, read_replaceable_text, write_text};
use crate::disk::Disk;
use crate::error::StorageError;

pub(crate) const PARTITION_METADATA_FILE: &str = "partition.metadata";

/// The content of `partition.metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The topic's id.
    pub topic_id: Uuid,
}

impl PartitionMetadata {
    /// Reads the file in `dir`; `None` when there is none. An empty file, which a power loss may leave of one
    /// that was not synced, has the id [`Uuid::ZERO`].
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = dir.join(PARTITION_METADATA_FILE);
        let Some(text) = read_replaceable_text(disk, &path)? else {
            return Ok(None);
        };

        if text.bytes().all(|byte| byte == 0) {
            return Ok(Some(Self {
                topic_id: Uuid::ZERO,
            }));
        }

        Self::parse(&text)
            .map(Some)
            .map_err(|what| StorageError::damaged("read", &path, what))
    }

    /// Writes the file into `dir`. With `sync` it is durable on return.
    pub fn write(&self, disk: &dyn Disk, dir: &Path, sync: bool) -> Result<(), StorageError> {
        let text = format!("version: 0\ntopic_id: {}", self.topic_id);
        write_text(disk, &dir.join(PARTITION_METADATA_FILE), &text, sync)
    }

    /// Whether `found` is `topic_id` with one wrong character. The file has no checksum, and two topics never get
    /// random ids that are so alike.
    pub fn is_damaged_id(found: Uuid, topic_id: Uuid) -> bool {
        let found = found.to_string();
        let expected = topic_id.to_string();
        let differences = found
            .bytes()
            .zip(expected.bytes())
            .filter(|(one, other)| one != other);

        // Ids that are mostly zeros were counted, and not drawn.
        let is_random = topic_id.0.iter().filter(|byte| **byte == 0).count() < 8;
        is_random && differences.count() == 1
    }

    fn parse(text: &str) -> Result<Self, String> {
        match property(text, "version", ':') {
            Some("0") => {}
            other => return Err(format!("version 0 expected, found {other:?}")),
        }
        let topic_id = property(text, "topic_id", ':').ok_or("topic_id is missing")?;
        let topic_id = topic_id
            .parse()
            .map_err(|_| format!("topic_id {topic_id} is not a valid UUID"))?;
        Ok(Self { topic_id })
    }
}
