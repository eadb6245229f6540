//! Replicas of a compacted or pruned topic, compared by what they replay to.
//!
//! Each replica compacts on its own, so their batches differ. But where one has a key's last committed record,
//! every other that has come as far has this record or a later one of the key. A tombstone may be gone,
//! but only where every replica has it: a value that outlives it on one replica is missed on the others.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;

use klamm_log::disk::simulated::SimulatedDisk;
use klamm_records::{Batch, ControlType, DecompressLimits};

use super::replicas::{Batches, agreed_end, read};

/// A snapshot of a share partition supersedes its updates, whose keys differ only in this prefix.
const SHARE_KEY_TYPE_BYTES: usize = 2;

/// The last committed record of each key.
type Latest = BTreeMap<Vec<u8>, Kept>;

struct Kept {
    offset: i64,
    /// The offset of its transaction's marker, or its own.
    committed_at: i64,
    value: Option<Vec<u8>>,
}

/// Returns the keys that a replica has lost. Each folder is named with the number of its node.
pub(crate) fn lost_by_compaction(
    replicas: &[(usize, &SimulatedDisk, PathBuf)],
) -> Result<Vec<String>, String> {
    let mut replayed = Vec::new();
    for (node, disk, dir) in replicas {
        let place = format!("{} of node {node}", dir.display());
        let skipped = if place.contains("__share_group_state") {
            SHARE_KEY_TYPE_BYTES
        } else {
            0
        };
        let batches = read(disk, dir).map_err(|error| format!("{place}: {error}"))?;
        let latest = replay(&batches, skipped).map_err(|error| format!("{place}: {error}"))?;
        replayed.push((place, batches, latest));
    }
    let mut found = Vec::new();
    for (place, batches, latest) in &replayed {
        for (other_place, other_batches, others) in &replayed {
            let lost = lost_key(latest, others, agreed_end(batches, other_batches));
            found.extend(lost.map(|(key, offset)| {
                format!(
                    "{other_place} has lost the key {}, which {place} has at {offset}",
                    key.escape_ascii()
                )
            }));
        }
    }
    Ok(found)
}

fn lost_key<'l>(latest: &'l Latest, others: &Latest, agreed_end: i64) -> Option<(&'l [u8], i64)> {
    let mut owed = latest
        .iter()
        .filter(|(_, kept)| kept.committed_at < agreed_end && kept.value.is_some());
    let is_kept = |key: &Vec<u8>, kept: &Kept| {
        let is_as_new = |other: &Kept| other.offset == kept.offset && other.value == kept.value;
        others
            .get(key)
            .is_some_and(|other| other.offset > kept.offset || is_as_new(other))
    };
    owed.find(|(key, kept)| !is_kept(key, kept))
        .map(|(key, kept)| (&key[..], kept.offset))
}

fn replay(batches: &Batches, skipped_key_bytes: usize) -> Result<Latest, Box<dyn Error>> {
    let mut latest = Latest::new();
    let mut open: BTreeMap<i64, Vec<(Vec<u8>, Kept)>> = BTreeMap::new();
    for bytes in batches.values() {
        let batch = Batch::parse(bytes)?;
        let (attributes, producer) = (batch.header().attributes, batch.header().producer_id);
        let mut records = batch.records(DecompressLimits::default())?;
        while let Some(record) = records.next_record()? {
            let key = record
                .key
                .and_then(|key| key.get(skipped_key_bytes..))
                .unwrap_or_default()
                .to_vec();
            let (offset, value) = (record.offset, record.value.map(<[u8]>::to_vec));
            let own = (
                key,
                Kept {
                    offset,
                    committed_at: offset,
                    value,
                },
            );
            let committed = if attributes.is_control() {
                let ended = open.remove(&producer).unwrap_or_default();
                if ControlType::of(&record)? == ControlType::Commit {
                    ended
                } else {
                    Vec::new()
                }
            } else if attributes.is_transactional() {
                open.entry(producer).or_default().push(own);
                continue;
            } else {
                vec![own]
            };
            for (key, kept) in committed {
                if latest
                    .get(&key)
                    .is_none_or(|known| known.offset < kept.offset)
                {
                    latest.insert(
                        key,
                        Kept {
                            committed_at: offset,
                            ..kept
                        },
                    );
                }
            }
        }
    }
    Ok(latest)
}
