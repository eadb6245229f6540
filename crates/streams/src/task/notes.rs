//! The notes that a task commits for other tasks and for its next owner, beside the times that Kafka commits.
//!
//! The notes are JSON behind the last entry of [`Progress`](super::progress::Progress). Java's library
//! and earlier releases stop reading there, and leave them out of their own commits. So notes are
//! always as new as their offset, and atomic with the task's output.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::NOTES_BYTES_MAX;

/// Stands for the name of a topic or a store. The names themselves could outgrow an offset's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct NameHash(pub u32);

impl NameHash {
    pub(crate) fn of(name: &str) -> Self {
        Self(crc32c::crc32c(name.as_bytes()))
    }
}

/// The notes beside the offset of one input partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notes {
    /// The partition's own watermark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<InputTime>,
    /// The watermarks of a repartition topic that wait for their records to be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingMarks>,
    /// The task's watermark for each repartition topic that it writes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sinks: BTreeMap<NameHash, i64>,
    /// Whether a processor here or upstream has given a record an earlier timestamp.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backdated: bool,
    /// The lowest watermark of the task's stores. A restore must forget no row by a later time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<i64>,
    /// The stores whose closed windows are sent only in part.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unfinished: BTreeMap<NameHash, Unfinished>,
    /// The offset of this partition from which its table is still to be filled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filling: Option<i64>,
    /// All stores of the task; `None` if they are too many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stores: Option<BTreeMap<NameHash, StoreDescription>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InputTime {
    pub time: i64,
    /// Whether the partition has no records, and its time only follows that of the others.
    pub idle: bool,
}

/// Offsets name their topic by its id, since a mirror copies the notes beside translated offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingMarks {
    pub topic_id: String,
    pub marks: Vec<Mark>,
}

/// A watermark that counts once all records before `offset` are processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub offset: i64,
    pub time: i64,
}

/// The place at which an operator has paused in sending the windows that a time has closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unfinished {
    pub time: i64,
    /// The results that are sent, for a store that still has them afterwards.
    pub sent: usize,
}

/// The meaning of a store's rows. A new version is compared with it before it joins the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoreDescription {
    /// The input topics that fill it. Only a store without a name of its own has them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub source: Vec<NameHash>,
    /// The output topics that its results reach, likewise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sinks: Vec<NameHash>,
    /// The leading bytes of its keys, which name their schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Vec<u8>>,
    /// The kind of its rows, such as `windows of 60000 ms`.
    pub holds: String,
}

impl Notes {
    /// Leaves out the parts that a task can do without, if the notes would be refused for their size.
    pub(super) fn encode(&self) -> Vec<u8> {
        let json = |notes: &Self| serde_json::to_vec(notes).expect("notes are plain data");
        let whole = json(self);
        if whole.len() <= NOTES_BYTES_MAX {
            return whole;
        }
        json(&Self {
            stores: None,
            waiting: None,
            ..self.clone()
        })
    }

    /// `None` if the bytes are empty, or were written by something else.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}
