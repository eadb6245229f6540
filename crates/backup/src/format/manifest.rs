//! A manifest: the cluster at one time, without its records. The names of the fields are a stored format.

use std::collections::BTreeMap;

use klamm_operations::definitions::{Definitions, Settings};
use serde::{Deserialize, Serialize};

use super::CatalogRef;
use crate::users::Credential;

/// The topic of a schema registry, on which the meaning of the other topics' records depends.
pub(crate) const SCHEMAS_TOPIC: &str = "_schemas";
/// A compacted topic with one of these in its name holds positions in other topics, as Connect's offsets do.
const POSITION_WORDS: [&str; 3] = ["offset", "position", "checkpoint"];

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// Counts from 1, without gaps.
    pub(crate) number: u64,
    /// The random name of the run that wrote it, and that of the manifest before.
    pub(crate) writer: String,
    pub(crate) parent_writer: String,
    pub(crate) cluster_id: String,
    /// The time at which the ends of the partitions were read. It falls only with a [`Setback`].
    pub(crate) taken_ms: i64,
    /// Whether its round has ended. Otherwise it only saves progress.
    pub(crate) is_point: bool,
    /// The number and the time of the newest restore point before it.
    pub(crate) earlier_point: Option<(u64, i64)>,
    /// The time at which retention last ran.
    pub(crate) swept_ms: i64,
    /// The id of the newest [`Log`].
    pub(crate) last_log_id: u64,
    pub(crate) topics: BTreeMap<String, TopicState>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) users: Vec<Credential>,
    /// Without topics, which stand above, and without schemas, which are the records of `_schemas`.
    pub(crate) definitions: Definitions,
    /// The catalogs of all records that it names, the oldest first.
    pub(crate) catalogs: Vec<CatalogRef>,
    /// Objects that the manifest before needs, and neither this one nor any later one.
    pub(crate) dropped: Vec<String>,
    /// Topics that only earlier manifests have.
    pub(crate) gone: Vec<Gone>,
    /// Recent losses in the cluster.
    pub(crate) notices: Vec<Notice>,
    /// Parts other than partitions that could not be read in this round, and are as old as they were.
    pub(crate) problems: Vec<String>,
    /// Parts that the cluster never shows to this client.
    pub(crate) unread: Vec<String>,
    /// Transactional ids that may have been committing while the ends were read.
    pub(crate) committing: Vec<String>,
    /// `None` in a manifest of 75f4ba5, which also lacks the fields below.
    #[serde(default)]
    pub(crate) policy: Option<Policy>,
    /// The gaps that nobody had accepted when its round began, and those of that round.
    #[serde(default)]
    pub(crate) gaps: Vec<Gap>,
    /// The number and the time of the newest whole restore point before it.
    #[serde(default)]
    pub(crate) earlier_whole_point: Option<(u64, i64)>,
    /// The end of the cluster's metadata log. It falls if the cluster has lost its disks.
    #[serde(default)]
    pub(crate) metadata_offset: i64,
    /// The ids of the topics that the cluster has for itself, and that nobody deletes on purpose.
    #[serde(default)]
    pub(crate) own_topic_ids: Vec<String>,
    #[serde(default)]
    pub(crate) hold: Option<Hold>,
    #[serde(default)]
    pub(crate) setbacks: Vec<Setback>,
    /// Sentences about objects that retention has read and found damaged.
    #[serde(default)]
    pub(crate) damage: Vec<String>,
}

/// The clock was corrected backwards, so the manifests before this one count as taken by `to_ms` at the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setback {
    pub(crate) number: u64,
    pub(crate) to_ms: i64,
}

/// The options that a run follows unless it is given others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Policy {
    /// The names and patterns of the selection.
    pub(crate) included: Vec<String>,
    pub(crate) excluded: Vec<String>,
    /// `None` keeps everything.
    pub(crate) retention_ms: Option<i64>,
    /// The expected time between two restore points.
    pub(crate) interval_ms: Option<i64>,
    /// Whether a point counts as whole although a transaction was committing while it was taken.
    pub(crate) allows_torn_transactions: bool,
}

/// Records that no restore point has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gap {
    /// The manifest that it first stands in.
    pub(crate) number: u64,
    pub(crate) at_ms: i64,
    pub(crate) text: String,
    /// Whether the cluster has lost all its topics. Earlier points are then their only copy, and do not expire.
    pub(crate) is_total: bool,
}

/// Retention counts back from `since_ms` instead of the present, until `until_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hold {
    pub(crate) since_ms: i64,
    pub(crate) until_ms: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicState {
    pub(crate) id: String,
    pub(crate) replicas: i16,
    /// The topic's own settings.
    pub(crate) settings: Settings,
    /// The brokers' values of the settings that decide which records it keeps.
    pub(crate) inherited: Settings,
    pub(crate) partitions: Vec<Log>,
    /// The first manifest that has it; 0 if that is of 75f4ba5.
    #[serde(default)]
    pub(crate) since_number: u64,
}

/// One history of a partition. A partition that is copied again from its start gets a new log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Log {
    /// Unique within the backup location. Extents refer to it.
    pub(crate) id: u64,
    /// The offsets that the extents cover.
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The high watermark that the round copies up to.
    pub(crate) target: i64,
    /// The leader's epoch when the cluster was last seen to have the last batch.
    pub(crate) leader_epoch: i32,
    pub(crate) last: Option<LastBatch>,
    /// The bytes of all extents so far.
    pub(crate) bytes: u64,
    /// The value of `bytes` when the log first reached its target.
    pub(crate) first_bytes: Option<u64>,
    /// The time of the last target that it has reached.
    pub(crate) copied_ms: i64,
    /// The time of the first target that it has reached.
    #[serde(default)]
    pub(crate) began_ms: Option<i64>,
    /// The reason why the round gave up on this partition.
    pub(crate) problem: Option<String>,
}

/// The batch by which a later round knows that the partition still has the same history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
    pub(crate) crc: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) is_share_group: bool,
    /// The offset and its metadata, by topic and partition.
    pub(crate) offsets: BTreeMap<String, BTreeMap<i32, (i64, String)>>,
    /// A share group's records behind those offsets that were delivered, by topic and partition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ranges: BTreeMap<String, BTreeMap<i32, Vec<ShareRange>>>,
    /// Its finished records that the cluster has counted and not named, by topic. `None` in a manifest that was
    /// written before there were ranges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unnamed_finished: Option<BTreeMap<String, i64>>,
}

/// Consecutive records of a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareRange {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) state: ShareState,
    pub(crate) deliveries: i16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ShareState {
    Finished,
    /// Given up, and not in the dead-letter topic yet.
    Unwritten,
    /// To be delivered again.
    Ready,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gone {
    pub(crate) topic: String,
    /// The last restore point that has it.
    pub(crate) point: u64,
    pub(crate) at_ms: i64,
    /// The offsets that its partitions had, which tell one life of a name from another.
    #[serde(default)]
    pub(crate) offsets: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// The manifest that it first stands in.
    pub(crate) number: u64,
    pub(crate) at_ms: i64,
    pub(crate) text: String,
}

impl Manifest {
    /// Returns the number and the time of the newest restore point up to this manifest.
    pub(crate) fn newest_point(&self) -> Option<(u64, i64)> {
        if self.is_point {
            Some((self.number, self.taken_ms))
        } else {
            self.earlier_point
        }
    }

    /// Returns a sentence for each part that this manifest lacks.
    pub(crate) fn lacks(&self) -> Vec<String> {
        let of_topics = self.topics.iter().flat_map(|(name, topic)| {
            let logs = topic.partitions.iter().zip(0..);
            logs.filter_map(move |(log, index): (_, i32)| {
                Some(format!("{name}-{index} {}", log.lack()?))
            })
        });

        let since = self.earlier_point.map_or(0, |(number, _)| number);
        let gaps = self
            .gaps
            .iter()
            .filter(|gap| gap.number > since)
            .map(|gap| gap.text.clone());
        let torn = if self.allows_torn_transactions() {
            None
        } else {
            self.torn_transactions()
        };

        self.problems
            .iter()
            .chain(&self.damage)
            .cloned()
            .chain(gaps)
            .chain(torn)
            .chain(of_topics)
            .collect()
    }

    /// Returns a sentence if no moment between the commits of transactions was found.
    pub(crate) fn torn_transactions(&self) -> Option<String> {
        let ids = self.committing.join(", ");
        (!ids.is_empty()).then(|| {
            format!("in this restore point, the last transaction of {ids} may be committed in only some partitions")
        })
    }

    pub(crate) fn allows_torn_transactions(&self) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|policy| policy.allows_torn_transactions)
    }

    /// Returns the time of an earlier manifest, as corrected by the setbacks since. These times never fall.
    pub(crate) fn time_of(&self, earlier: &Self) -> i64 {
        let later = self
            .setbacks
            .iter()
            .filter(|setback| setback.number > earlier.number);
        later
            .map(|setback| setback.to_ms)
            .fold(earlier.taken_ms, i64::min)
    }

    pub(crate) fn is_whole_point(&self) -> bool {
        self.is_point && self.lacks().is_empty()
    }

    /// Returns the number and the time of the newest whole restore point up to this manifest.
    pub(crate) fn newest_whole_point(&self) -> Option<(u64, i64)> {
        if self.is_whole_point() {
            Some((self.number, self.taken_ms))
        } else {
            self.earlier_whole_point
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.catalogs.iter().map(|catalog| catalog.pack_bytes).sum()
    }
}

impl TopicState {
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings
            .get(name)
            .or_else(|| self.inherited.get(name))
            .map(String::as_str)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.setting("cleanup.policy")
            .is_some_and(|policy| policy.contains("compact"))
    }

    /// Whether its records say how far a program has written other topics. It must never be ahead of those.
    pub(crate) fn holds_positions(&self, name: &str) -> bool {
        self.is_compacted()
            && POSITION_WORDS
                .iter()
                .any(|word| name.to_ascii_lowercase().contains(word))
    }
}

impl Log {
    /// Returns the rest of a sentence about the partition if it has not reached its target.
    pub(crate) fn lack(&self) -> Option<String> {
        match &self.problem {
            Some(problem) => Some(format!(
                "is copied only up to offset {}: {problem}",
                self.end
            )),
            None if self.end < self.target => {
                Some(format!("lacks offsets {} to {}", self.end, self.target - 1))
            }
            None => None,
        }
    }
}
