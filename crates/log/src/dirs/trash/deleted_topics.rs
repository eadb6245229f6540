//! The data that the trash keeps so that a topic can be undeleted.
//!
//! The file `.klamm-deleted-ID` in a log directory holds the topic's description. It is not synced:
//! a deletion must not wait for the disk, and the checksum reveals a loss.

use std::path::{Path, PathBuf};

use klamm_protocol::Uuid;

use super::expiry::ClockCorrection;
use super::{FolderKey, Trash, TrashError};
use crate::checkpoint::summed;
use crate::dirs::LogDirectory;
use crate::disk::Disk;
use crate::error::StorageError;

const TOPIC_FILE_PREFIX: &str = ".klamm-deleted-";

/// A topic in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its name.
    pub name: String,
    /// Its id, which an undelete keeps.
    pub topic_id: Uuid,
    /// The offset of its deletion in the metadata log.
    pub metadata_offset: i64,
    /// When it was deleted.
    pub deleted_ms: i64,
    /// When it expires.
    pub expires_ms: i64,
}

/// A deleted topic, and the file with its description.
#[derive(Clone, Debug)]
pub(super) struct KeptTopic {
    topic: DeletedTopic,
    path: PathBuf,
    correction: ClockCorrection,
}

impl KeptTopic {
    fn new(topic: DeletedTopic, path: PathBuf) -> Self {
        Self {
            topic,
            path,
            correction: ClockCorrection::default(),
        }
    }

    pub(super) fn clamp_future_times(&mut self, now_ms: i64) {
        self.correction.update(self.topic.deleted_ms, now_ms);
    }

    fn expires_ms(&self) -> i64 {
        self.correction.apply(self.topic.expires_ms)
    }

    fn describe(&self) -> DeletedTopic {
        DeletedTopic {
            deleted_ms: self.correction.apply(self.topic.deleted_ms),
            expires_ms: self.expires_ms(),
            ..self.topic.clone()
        }
    }
}

/// Returns a topic and its description.
fn read_topic(disk: &dyn Disk, path: &Path) -> Result<(DeletedTopic, Vec<u8>), StorageError> {
    let lines = summed::read(disk, path, |line| Some(line.to_owned()))?;
    lines.and_then(|lines| parse_topic(&lines)).ok_or_else(|| {
        StorageError::damaged(
            "read",
            path,
            "the file does not contain a topic description",
        )
    })
}

fn parse_topic(lines: &[String]) -> Option<(DeletedTopic, Vec<u8>)> {
    let [name, id, offset, deleted_ms, expires_ms, digits] = lines else {
        return None;
    };
    let topic = DeletedTopic {
        name: name.clone(),
        topic_id: id.parse().ok()?,
        metadata_offset: offset.parse().ok()?,
        deleted_ms: deleted_ms.parse().ok()?,
        expires_ms: expires_ms.parse().ok()?,
    };

    let description: Option<Vec<u8>> = (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
        .collect();
    Some((topic, description?))
}

fn hexadecimal(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

impl Trash {
    /// Keeps a deleted topic's description until the topic expires. A deletion that is replayed keeps the first one.
    pub fn keep_deleted_topic(
        &self,
        topic: &DeletedTopic,
        description: &[u8],
    ) -> Result<(), StorageError> {
        let is_known = |kept: &KeptTopic| kept.topic.metadata_offset == topic.metadata_offset;
        let trash = &self.contents;
        if trash
            .lock()
            .topics
            .get(&topic.topic_id)
            .is_some_and(is_known)
        {
            return Ok(());
        }
        // A description with another offset is that of another deletion of the same topic.
        self.forget_deleted_topic(topic.topic_id);

        let lines = [
            topic.name.clone(),
            topic.topic_id.to_string(),
            topic.metadata_offset.to_string(),
            topic.deleted_ms.to_string(),
            topic.expires_ms.to_string(),
            hexadecimal(description),
        ];

        // One file is enough, so the loop ends at the first directory in which the write succeeds.
        let name = format!("{TOPIC_FILE_PREFIX}{}", topic.topic_id);
        let mut outcome = Ok(());
        for directory in self.directories.online() {
            let path = directory.path().join(&name);
            outcome = summed::create(&*self.disk, &path, lines.clone());
            if outcome.is_ok() {
                let topic = topic.clone();
                let mut contents = trash.lock();
                contents
                    .topics
                    .insert(topic.topic_id, KeptTopic::new(topic, path));
                break;
            }
            // The failed write may have left a part of the file.
            let _ = self.disk.remove(&path);
        }
        outcome
    }

    /// Takes note of the descriptions in a directory. One that a crash has damaged is removed.
    pub(in crate::dirs) fn find_deleted_topics(&self, directory: &LogDirectory) {
        let entries = self.disk.list(directory.path()).unwrap_or_default();
        let files = entries
            .iter()
            .filter(|entry| !entry.is_dir && entry.name.starts_with(TOPIC_FILE_PREFIX));

        for file in files {
            let path = directory.path().join(&file.name);
            let surplus = match read_topic(&*self.disk, &path) {
                Ok((topic, _)) => self.add_kept_topic(KeptTopic::new(topic, path)),
                Err(error) => {
                    tracing::warn!("{error}; this broker cannot describe that deleted topic");
                    error.is_damage().then_some(path)
                }
            };
            if let Some(path) = surplus {
                let _ = self.disk.remove(&path);
            }
        }
    }

    /// Returns the file of the earlier deletion, if the topic is known already.
    fn add_kept_topic(&self, kept: KeptTopic) -> Option<PathBuf> {
        let topics = &mut self.contents.lock().topics;
        let is_later = |known: &KeptTopic| known.topic.metadata_offset > kept.topic.metadata_offset;
        if topics.get(&kept.topic.topic_id).is_some_and(is_later) {
            return Some(kept.path);
        }
        let earlier = topics.insert(kept.topic.topic_id, kept);
        earlier.map(|earlier| earlier.path)
    }

    /// Returns the topics in the trash.
    pub fn deleted_topics(&self) -> Vec<DeletedTopic> {
        let contents = self.contents.lock();
        let kept = contents.topics.values();
        kept.map(KeptTopic::describe).collect()
    }

    /// Whether an undelete could still ask for this topic.
    pub fn has_deleted_topic(&self, topic_id: Uuid) -> bool {
        self.contents.lock().topics.contains_key(&topic_id)
    }

    /// Removes a topic's description, and ends its hold.
    pub fn forget_deleted_topic(&self, topic_id: Uuid) {
        let kept = {
            let mut contents = self.contents.lock();
            contents.holds.remove(&topic_id);
            contents.topics.remove(&topic_id)
        };
        // A file that stays expires after the next start.
        if let Some(kept) = kept {
            let _ = self.disk.remove(&kept.path);
        }
    }

    pub(super) fn expire_deleted_topics(&self, now_ms: i64) {
        let expired: Vec<(Uuid, KeptTopic)> = {
            let contents = &mut *self.contents.lock();
            contents.holds.retain(|_, until_ms| now_ms < *until_ms);
            let holds = &contents.holds;
            let is_due = |id: &Uuid, kept: &mut KeptTopic| {
                kept.expires_ms() <= now_ms && !holds.contains_key(id)
            };
            contents.topics.extract_if(.., is_due).collect()
        };
        let _ = self
            .cuts
            .remove_topics(&expired.iter().map(|(id, _)| *id).collect());
        for (_, kept) in expired {
            let _ = self.disk.remove(&kept.path);
        }
    }

    /// Removes a deleted topic for good, with its replicas and kept segments.
    pub fn remove_deleted_topic(&self, topic_id: Uuid, now_ms: i64) -> Result<(), TrashError> {
        let keys: Vec<FolderKey> = {
            let contents = self.contents.lock();
            if contents.is_held(topic_id, now_ms) {
                return Err(TrashError::Held(topic_id));
            }
            let replicas = contents.replicas_from(topic_id, 0);
            replicas.map(|(key, _)| key.clone()).collect()
        };

        let mut outcome = Ok(());
        if !keys.is_empty() || self.has_deleted_topic(topic_id) {
            outcome = self
                .cuts
                .remove_topics(&[topic_id].into())
                .map_err(TrashError::from);
        }
        self.forget_deleted_topic(topic_id);
        for key in &keys {
            outcome = outcome.and(self.remove_expiring(key, now_ms));
        }
        outcome
    }

    /// Keeps all of a deleted topic until `until_ms`, also on a disk that fills. Returns its description, or `None`
    /// if the topic is not in the trash. A restart ends the hold.
    pub fn hold_deleted_topic(
        &self,
        topic_id: Uuid,
        until_ms: i64,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let path = {
            let mut contents = self.contents.lock();
            let Some(path) = contents.topics.get(&topic_id).map(|kept| kept.path.clone()) else {
                return Ok(None);
            };
            let held_until_ms = contents.holds.entry(topic_id).or_default();
            *held_until_ms = until_ms.max(*held_until_ms);
            path
        };
        let (_, description) = read_topic(&*self.disk, &path)?;
        Ok(Some(description))
    }
}
