//! The offsets of a topic in its table.
//!
//! They are in the summary of the snapshot that has the records, and in a table property that the same commit sets.
//! The property outlasts the snapshot's expiry, and a rollback, which it thereby reveals. Later snapshots repeat
//! the mark, for catalogs that show no ancestors.

use std::collections::BTreeMap;

use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use super::Target;
use super::refusals::Refusals;
use crate::format::metadata::{Metadata, Properties, Snapshot};

pub(crate) const PREFIX: &str = "klamm.offsets.";
/// A property that Nessie adds to each table.
const NESSIE_COMMIT: &str = "nessie.commit.id";

/// The next offset of each partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

/// The last record of a partition that the table has. A log that was cut since has another one at that offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Witness {
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader_epoch: Option<i32>,
    /// The time at which an upsert's task last had all of the partition's records, or else began to read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) caught_up_ms: Option<i64>,
    /// The first offset at which compaction may have removed a tombstone before the task read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missed_from: Option<i64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Mark {
    /// `None` after an operator has set the offsets; the next commit adopts the topic.
    pub(crate) topic_id: Option<String>,
    pub(crate) offsets: Offsets,
    /// The id and the sequence number of the snapshot that has set them.
    pub(crate) snapshot: Option<(i64, i64)>,
    /// By partition. Summaries lack them, and so do the marks that an operator or release 75f4ba5 has set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) witnesses: BTreeMap<i32, Witness>,
    /// The offsets at which an upsert's table began, since retention had deleted the earlier records.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) lost_starts: Offsets,
    /// The rows before the offsets that a database copy's table could not store.
    #[serde(default, skip_serializing_if = "Refusals::is_empty")]
    pub(crate) refusals: Refusals,
}

impl Mark {
    pub(crate) fn stored(metadata: &Metadata, topic: &str) -> Result<Self, Error> {
        let Some(json) = metadata.properties.get(&format!("{PREFIX}{topic}")) else {
            return Ok(Self::default());
        };
        serde_json::from_str(json)
            .map_err(|_| Error::halt(format!("the table's property {PREFIX}{topic} is damaged")))
    }

    /// Returns the mark as a snapshot's summary has it.
    pub(super) fn in_summary(&self) -> String {
        serde_json::json!(Self {
            witnesses: BTreeMap::new(),
            lost_starts: Offsets::new(),
            refusals: Refusals::default(),
            ..self.clone()
        })
        .to_string()
    }

    /// Returns the marks that the next snapshot repeats: that of its topic, and all others if the catalog shows no
    /// ancestors. A mark whose records the table has lost is not among them.
    pub(super) fn repeated(metadata: &Metadata, own_topic: &str) -> Properties {
        let ancestry = metadata.ancestry(metadata.current().map(|current| current.snapshot_id));
        let topics = metadata
            .properties
            .keys()
            .filter_map(|name| name.strip_prefix(PREFIX));

        let held = |topic: &str| {
            let mark = Self::stored(metadata, topic)
                .ok()
                .filter(|mark| mark.is_held(metadata, &ancestry, topic))?;
            Some((format!("{PREFIX}{topic}"), mark.in_summary()))
        };
        topics
            .filter(|topic| *topic == own_topic || ancestry.len() == 1)
            .filter_map(held)
            .collect()
    }

    /// Whether the current snapshot, whose ancestry this is, has the records before the mark.
    fn is_held(&self, metadata: &Metadata, ancestry: &[&Snapshot], topic: &str) -> bool {
        let Some((id, sequence_number)) = self.snapshot else {
            return true;
        };
        if ancestry.iter().any(|ancestor| ancestor.snapshot_id == id) {
            return true;
        }

        // The snapshot may be among the ancestors that have expired, or that the catalog hides. In Nessie a rollback
        // takes the properties back too.
        let Some(oldest) = ancestry
            .last()
            .filter(|ancestor| ancestor.sequence_number > sequence_number)
        else {
            return false;
        };
        oldest.parent_snapshot_id.is_some()
            || metadata.properties.contains_key(NESSIE_COMMIT)
            || Self::of_snapshot(oldest, topic)
                .is_some_and(|repeated| repeated.snapshot == self.snapshot)
    }

    fn of_snapshot(snapshot: &Snapshot, topic: &str) -> Option<Self> {
        serde_json::from_str(snapshot.summary().get(&format!("{PREFIX}{topic}"))?).ok()
    }

    /// Returns the topic's mark. Fails if a rollback has taken the records before it out of the
    /// table.
    pub(super) fn checked(metadata: &Metadata, target: &Target) -> Result<Self, Error> {
        let mark = Self::stored(metadata, &target.topic)?;
        let ancestry = metadata.ancestry(metadata.current().map(|current| current.snapshot_id));
        let Some((id, _)) = mark.snapshot else {
            return Ok(mark);
        };
        if mark.is_held(metadata, &ancestry, &target.topic) {
            return Ok(mark);
        }

        let reached = ancestry
            .iter()
            .find_map(|ancestor| Self::of_snapshot(ancestor, &target.topic));
        let advice = match reached {
            Some(reached) => format!(
                "set its offsets to {:?}, which the table has now",
                reached.offsets
            ),
            None => "reset its offsets".to_owned(),
        };
        Err(Error::halt(format!(
            "the table {} was rolled back or replaced, and lacks records of {}. Make snapshot {id} current again, or \
             stop the connector and {advice}",
            target.name, target.topic
        )))
    }

    /// Fails if the topic was deleted and created again since the mark was set.
    pub(crate) fn check_topic(&self, topic_id: Option<&str>, target: &Target) -> Result<(), Error> {
        match (self.topic_id.as_deref(), topic_id) {
            (Some(stored), Some(found)) if stored != found => Err(Error::halt(format!(
                "the table {} has the records of another topic {} with the same name: the topic id was {stored} and \
                 is now {found}. To add the new topic's records, stop the connector and reset its offsets",
                target.name, target.topic
            ))),
            _ => Ok(()),
        }
    }
}
