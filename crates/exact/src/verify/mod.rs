//! Compares both sides of a flow: every batch, the topics' settings, and the groups' offsets.
//!
//! Each batch of the source must be in the copy, byte for byte. There are three exceptions, and each is counted:
//! - Each side compacts on its own, so a compacted topic may have records on one side only. A key must not be
//!   alive in the copy alone, though.
//! - The copy's retention may have deleted a batch first.
//! - A marker that ends no transaction is skipped: a fenced topic gets some, and a promotion writes its own.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. It is *mirrored* until a
//! *promotion* makes it writable. In names, `their` is the source and `our` the copy. `Leftovers` follows the keys
//! whose last value only the copy has.

mod leftovers;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use klamm_client::TopicPartition;
use klamm_records::AnyBatch;

use self::leftovers::{InSource, Leftovers};
use crate::cluster::compare::{RemoteLog, are_same};
use crate::cluster::requests::Bound;
use crate::cluster::site::describe;
use crate::cluster::site::{PartitionView, all_of};
use crate::cluster::topic_configs::Configs;
use crate::error::{Context, Error};
use crate::limits::CATCH_UP_LOOK;
use crate::plan::Surveys;
use crate::{Mirror, MirrorRole};

/// Each holds up to two fetches in memory.
const PARTITIONS_AT_ONCE: usize = 8;
/// The bytes of a batch up to and with its leader epoch, which is the target's in a copy.
const STAMP_BYTES: usize = 16;

/// The result of a comparison.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// The topics that were compared.
    pub topics: u64,
    /// Their partitions.
    pub partitions: u64,
    /// The records that are the same on both sides.
    pub records: u64,
    /// The bytes of their batches.
    pub bytes: u64,
    /// Batches of the source that the copy has compacted further, or deleted by its retention.
    pub cleaned_batches: u64,
    /// The groups whose offsets were compared.
    pub groups: u64,
    /// The groups that are further in the target, because they read there.
    pub advanced_groups: Vec<String>,
    /// The groups that have offsets of these topics only in the target: they began there, or the source has deleted
    /// them.
    pub own_groups: Vec<String>,
    /// A sentence for each thing that is missing or different in the target; none if it has
    /// everything.
    pub differences: Vec<String>,
    /// The topics among them whose copy has missed a tombstone or an abort marker.
    pub stale_topics: BTreeSet<String>,
}

/// The settings by which a copy may lack records of its source.
#[derive(Clone, Copy)]
struct CleanupSettings {
    is_compacted: bool,
    /// Whether only the mirror writes to the copy.
    is_mirrored: bool,
    /// Retention may have deleted the batches up to this time.
    expired_until_ms: i64,
}

impl Mirror {
    /// Compares the source with the target, or only the `last` offsets of each partition. `progress` gets the
    /// partitions that are done and their total. It works before and after a promotion.
    // Boxing the future and not inlining the function keep the machine code small.
    #[inline(never)]
    pub fn compare<'a>(
        &'a self,
        last: Option<i64>,
        progress: &'a mut dyn FnMut(u64, usize),
    ) -> LocalBoxFuture<'a, Result<Comparison, Error>> {
        Box::pin(async move {
            let surveys = self.surveys().await?;
            let mut comparison = Comparison::default();
            let pairs = self.compare_topics(&surveys, &mut comparison).await?;

            let total = pairs.len();
            let mut ends = BTreeMap::new();
            let compared = stream::iter(&pairs).map(|(source, copy, cleaning)| async move {
                (
                    &source.name,
                    self.compare_partition(source, copy, *cleaning, last).await,
                )
            });
            let mut compared = compared.buffer_unordered(PARTITIONS_AT_ONCE);
            while let Some((name, outcome)) = compared.next().await {
                let (part, copy_end) = outcome.context(format!("{name} cannot be compared"))?;
                comparison.partitions += 1;
                comparison.records += part.records;
                comparison.bytes += part.bytes;
                comparison.cleaned_batches += part.cleaned_batches;
                comparison.differences.extend(
                    part.differences
                        .iter()
                        .map(|difference| format!("{name}: {difference}")),
                );
                comparison.stale_topics.extend(part.stale_topics);
                ends.insert(name.clone(), copy_end);
                progress(comparison.partitions, total);
            }

            let sources: Vec<_> = pairs.iter().map(|(source, ..)| source.clone()).collect();
            self.compare_groups(&surveys, &sources, &ends, &mut comparison)
                .await?;
            // Partitions finish in any order, and the result must not depend on it.
            comparison.differences.sort();
            Ok(comparison)
        })
    }

    /// Reads the compacted topics of both sides, and returns those whose copy has a key that the source has deleted.
    /// A copy that is behind may be named without need.
    #[inline(never)]
    pub fn stale_topics(&self) -> LocalBoxFuture<'_, Result<BTreeSet<String>, Error>> {
        Box::pin(async move {
            let pairs = self
                .compare_topics(&self.surveys().await?, &mut Comparison::default())
                .await?;
            let compacted =
                stream::iter(pairs.iter().filter(|(.., cleaning)| cleaning.is_compacted));
            let compared = compacted.map(|(source, copy, cleaning)| async move {
                let compared = self.compare_partition(source, copy, *cleaning, None).await;
                compared.context(format!("{} cannot be compared", source.name))
            });
            let mut compared = compared.buffer_unordered(PARTITIONS_AT_ONCE);
            let mut stale = BTreeSet::new();
            while let Some(outcome) = compared.next().await {
                let (part, _) = outcome?;
                stale.extend(part.stale_topics);
            }
            Ok(stale)
        })
    }

    /// Compares the topics' partition counts and settings. Returns each partition that both sides have: in the
    /// source, in the copy, and how it is cleaned.
    async fn compare_topics(
        &self,
        surveys: &Surveys,
        comparison: &mut Comparison,
    ) -> Result<Vec<(PartitionView, PartitionView, CleanupSettings)>, Error> {
        let differences = &mut comparison.differences;
        differences.extend(
            surveys
                .source
                .unreadable
                .iter()
                .map(|(name, error)| format!("topic {name}: {error}")),
        );

        let names: Vec<&str> = surveys.source.topics.keys().map(|name| &**name).collect();
        let any_broker = None;
        let all_settings = None;
        let sources = describe(&self.source, any_broker, &names, all_settings).await?;
        let copies = describe(&self.target, any_broker, &names, all_settings).await?;
        differences.extend(self.outdated(surveys).map(|name| {
            format!(
                "the copy of {name} was mirrored from a source topic that has since been deleted"
            )
        }));

        let mut pairs = Vec::new();
        for name in names {
            // There is a pair only if the target's topic was copied from this very topic, by its id.
            let pair = surveys
                .target
                .topics
                .get(name)
                .and_then(|copy| surveys.pair(copy));
            let (Some(pair), Some(Ok(source)), Some(Ok(copy))) =
                (pair, sources.get(name), copies.get(name))
            else {
                differences.push(format!("topic {name} has no copy"));
                continue;
            };

            comparison.topics += 1;
            let wanted = pair.source.topic.partitions.len();
            let present = pair.copy.topic.partitions.len();
            if wanted != present {
                differences.push(format!(
                    "topic {name} has {wanted} partitions, but its copy has {present}"
                ));
            }
            // Only the settings that a mirror copies have to agree.
            for (setting, value) in self.wanted_configs(source) {
                let copied = copy.get(&setting).map_or("nothing", |config| &config.value);
                if copied != value {
                    differences.push(format!(
                        "topic {name} has {setting}={value}, but its copy has {copied}"
                    ));
                }
            }

            let cleaning = CleanupSettings {
                is_compacted: pair.source.is_compacted(),
                is_mirrored: pair.copy.role().is_some_and(MirrorRole::is_mirrored),
                expired_until_ms: expired_until_ms(copy, self.now_ms()),
            };
            pairs.extend(
                pair.source
                    .partitions()
                    .zip(pair.copy.partitions())
                    .map(|(source, copy)| (source, copy, cleaning)),
            );
        }
        Ok(pairs)
    }

    /// Returns the partition's part of the comparison, and the end of its copy. It stops at the first difference.
    async fn compare_partition(
        &self,
        source: &PartitionView,
        copy: &PartitionView,
        cleaning: CleanupSettings,
        last: Option<i64>,
    ) -> Result<(Comparison, i64), Error> {
        let leader = self.source.leader_of(source).await?;
        let copy_leader = self.target.leader_of(copy).await?;
        // `ranges` has one answer for each partition: its offsets from the log start to the high watermark.
        let offsets = self
            .source
            .ranges(&leader, std::slice::from_ref(source))
            .await?
            .remove(0)?;

        let copy_range = async || {
            self.target
                .ranges(&copy_leader, std::slice::from_ref(copy))
                .await?
                .remove(0)
        };
        let mut copied = copy_range().await?;
        // Under load a running mirror is always a moment behind, so this waits for as long as the copy advances.
        while cleaning.is_mirrored && (copied.end < offsets.end || copied.start < offsets.start) {
            tokio::time::sleep(CATCH_UP_LOOK).await;
            let before = std::mem::replace(&mut copied, copy_range().await?);
            if copied.end <= before.end && copied.start <= before.start {
                break;
            }
        }

        // The source has deleted these offsets, and the copy still has them.
        let erased = copied.start..offsets.start.min(copied.end);
        let mut walk = Walk::new(cleaning, copied.start);
        if cleaning.is_mirrored && !erased.is_empty() {
            let newest = erased.end - 1..erased.end;
            let log = RemoteLog {
                site: &self.target,
                leader: &copy_leader,
                view: copy,
                offsets: newest.clone(),
            };
            // That is no difference if even the newest of them has expired: the source's retention only came first.
            let is_young = |batch: AnyBatch<'_>| batch.max_timestamp() > cleaning.expired_until_ms;
            let mut reader = log.reader(newest);
            if self
                .target
                .explain(reader.peek().await)?
                .is_some_and(is_young)
            {
                let first = erased.start;
                let last = erased.end - 1;
                walk.result.differences.push(format!(
                    "the target still has offsets {first} to {last}, which the source has deleted"
                ));
            }
        }

        let start = last.map_or(offsets.start, |count| {
            offsets.start.max(offsets.end.saturating_sub(count))
        });
        let source = RemoteLog {
            site: &self.source,
            leader: &leader,
            view: source,
            offsets: start..offsets.end,
        };
        let copy = RemoteLog {
            site: &self.target,
            leader: &copy_leader,
            view: copy,
            offsets: start.max(copied.start)..copied.end,
        };

        let mut theirs = source.reader(source.offsets.clone());
        let mut ours = copy.reader(copy.offsets.clone());
        while let Some(their) = self.source.explain(theirs.peek().await)?
            && walk.result.differences.is_empty()
        {
            match walk
                .step(&their, self.target.explain(ours.peek().await)?.as_ref())
                .context("a compared batch is damaged")?
            {
                FinishedSides::Source => theirs.advance(),
                FinishedSides::Copy => ours.advance(),
                FinishedSides::Both => {
                    theirs.advance();
                    ours.advance();
                }
            }
        }

        if walk.result.differences.is_empty() && cleaning.is_compacted {
            // The copy's batches behind the source's last record may hold leftovers too. They are not read after a
            // promotion, since the copy then has records of its own where the source has only markers.
            let is_copied =
                |our: &AnyBatch<'_>| cleaning.is_mirrored && our.last_offset() < offsets.end;
            while let Some(our) = self.target.explain(ours.peek().await)?.filter(is_copied) {
                walk.leftovers
                    .take(&our, InSource::Nothing)
                    .context("a compared batch is damaged")?;
                ours.advance();
            }
            walk.result.differences.extend(walk.leftovers.verdict());
            if !walk.result.differences.is_empty() {
                walk.result
                    .stale_topics
                    .insert(source.view.name.topic.to_string());
            }
        }
        Ok((walk.result, copied.end))
    }

    /// Compares the groups' offsets in the partitions `sources`. `ends` has the end of the copy of each.
    async fn compare_groups(
        &self,
        surveys: &Surveys,
        sources: &[PartitionView],
        ends: &BTreeMap<TopicPartition, i64>,
        comparison: &mut Comparison,
    ) -> Result<(), Error> {
        let source_ends = all_of(self.source.bounds(sources, Bound::HighWatermark).await)?;
        let copies = self
            .target
            .groups(&surveys.target.brokers, /* require_stable */ false)
            .await?;
        let copies: BTreeMap<_, _> = copies
            .into_iter()
            .map(|group| (group.name, group.offsets))
            .collect();

        let groups = self
            .source
            .groups(&surveys.source.brokers, /* require_stable */ false)
            .await?;
        let known: BTreeSet<_> = groups.iter().map(|group| &group.name).collect();
        let own = copies.iter().filter(|(name, offsets)| {
            !known.contains(name) && offsets.keys().any(|partition| ends.contains_key(partition))
        });
        comparison.own_groups = own.map(|(name, _)| name.clone()).collect();

        for mut group in groups {
            if group.is_share_group && self.flow.groups.allows(&group.name) {
                self.compare_share_group(&group.name, ends, comparison)
                    .await?;
                continue;
            }

            group.offsets.retain(|name, _| ends.contains_key(name));
            if group.offsets.is_empty() || !self.flow.groups.allows(&group.name) {
                continue;
            }
            comparison.groups += 1;
            for (name, committed) in &group.offsets {
                // An offset is never copied beyond the end of the copy. A promoted copy may have grown since, so
                // the source's end bounds it too.
                let wanted = committed.offset.min(ends[name]).min(source_ends[name]);
                match copies
                    .get(&group.name)
                    .and_then(|offsets| offsets.get(name))
                    .map(|stored| stored.offset)
                {
                    Some(copied) if copied > committed.offset => {
                        comparison.advanced_groups.push(group.name.clone())
                    }
                    Some(copied) if copied >= wanted => {}
                    copied => comparison.differences.push(format!(
                        "group {} is at offset {} of {name} in the source, but at {} in the target",
                        group.name,
                        committed.offset,
                        copied.map_or_else(|| "none".to_owned(), |offset| offset.to_string())
                    )),
                }
            }
        }
        // A group was added once for each partition in which it is ahead.
        comparison.advanced_groups.dedup();
        Ok(())
    }

    async fn compare_share_group(
        &self,
        group: &str,
        ends: &BTreeMap<TopicPartition, i64>,
        comparison: &mut Comparison,
    ) -> Result<(), Error> {
        let gaps = self
            .share_gaps(group, &|name| ends.get(name).copied())
            .await?;
        comparison.groups += u64::from(!gaps.is_empty());
        for (name, gap) in gaps {
            if !gap.is_copied {
                let difference =
                    format!("share group {group} has no state for {name} in the target");
                comparison.differences.push(difference);
            } else if gap.is_ahead && gap.missing == 0 {
                comparison.advanced_groups.push(group.to_owned());
            } else if gap.missing > 0 {
                comparison.differences.push(format!(
                    "share group {group} has acknowledged {} records of {name} that the target would deliver again",
                    gap.missing
                ));
            }
        }
        Ok(())
    }
}

fn expired_until_ms(configs: &Configs, now_ms: i64) -> i64 {
    let limit = |name: &str| {
        configs
            .get(name)?
            .value
            .parse::<i64>()
            .ok()
            .filter(|limit| *limit >= 0)
    };
    match (limit("retention.bytes"), limit("retention.ms")) {
        (Some(_), _) => i64::MAX,
        (None, ms) => ms.map_or(i64::MIN, |ms| now_ms.saturating_sub(ms)),
    }
}

/// The comparison of one partition, batch by batch.
struct Walk {
    cleaning: CleanupSettings,
    copy_start: i64,
    /// The producers whose transactions have records and no marker so far.
    open: BTreeSet<i64>,
    leftovers: Leftovers,
    result: Comparison,
}

/// The sides whose batch is done.
#[derive(Debug, PartialEq)]
enum FinishedSides {
    Source,
    Copy,
    Both,
}

impl Walk {
    fn new(cleaning: CleanupSettings, copy_start: i64) -> Self {
        Self {
            cleaning,
            copy_start,
            open: BTreeSet::new(),
            leftovers: Leftovers::default(),
            result: Comparison::default(),
        }
    }

    /// Compares the source's next batch with the copy's, and returns which side advances.
    fn step(
        &mut self,
        their: &AnyBatch<'_>,
        our: Option<&AnyBatch<'_>>,
    ) -> Result<FinishedSides, klamm_records::RecordError> {
        let header = if let AnyBatch::V2(batch) = their {
            Some(*batch.header())
        } else {
            None
        };
        let marker = header.filter(|header| header.attributes.is_control());
        // An empty batch, or a marker that ends no transaction, need not be in the copy.
        if records(their) == 0
            && !marker.is_some_and(|marker| self.open.contains(&marker.producer_id))
        {
            return Ok(FinishedSides::Source);
        }

        let offset = their.last_offset();
        // Only the copy has this batch. If it has records, only the source's compaction excuses that.
        if let Some(our) = our.filter(|our| our.last_offset() < offset) {
            if self.cleaning.is_compacted {
                self.leftovers.take(our, InSource::Nothing)?;
            } else if records(our) > 0 {
                self.result.differences.push(format!(
                    "only the copy has a batch that ends at offset {}",
                    our.last_offset()
                ));
            }
            return Ok(FinishedSides::Copy);
        }

        // The source's batch is consumed from here on, so its transaction is noted only now.
        if let Some(header) = header.filter(|header| header.attributes.is_transactional()) {
            if marker.is_some() {
                self.open.remove(&header.producer_id);
            } else {
                self.open.insert(header.producer_id);
            }
        }

        let difference = match our.filter(|our| our.last_offset() == offset) {
            Some(our) if our.bytes().get(STAMP_BYTES..) == their.bytes().get(STAMP_BYTES..) => {
                self.leftovers.take(our, InSource::All)?;
                self.result.records += records(their);
                self.result.bytes += their.bytes().len() as u64;
                return Ok(FinishedSides::Both);
            }
            // Compaction may have left different records of one batch. `are_same` is `None` if they share none.
            Some(our) if self.cleaning.is_compacted && are_same(our, their)? != Some(false) => {
                self.leftovers.take(our, InSource::Those(their))?;
                self.result.cleaned_batches += 1;
                return Ok(FinishedSides::Both);
            }
            Some(_) => Some(format!("the batches that end at offset {offset} differ")),
            // The copy's retention has deleted the batch.
            None if offset < self.copy_start
                && their.max_timestamp() <= self.cleaning.expired_until_ms =>
            {
                None
            }
            // The copy has later batches, so it is not behind: its compaction has removed this one.
            None if offset >= self.copy_start && our.is_some() && self.cleaning.is_compacted => {
                None
            }
            None => Some(format!(
                "the copy lacks the batch that ends at offset {offset}"
            )),
        };
        self.result.cleaned_batches += u64::from(difference.is_none());
        self.result.differences.extend(difference);
        Ok(FinishedSides::Source)
    }
}

/// Returns the number of records that are no markers. A batch of an old format counts as one.
fn records(batch: &AnyBatch<'_>) -> u64 {
    match batch {
        AnyBatch::V2(batch) if batch.header().attributes.is_control() => 0,
        AnyBatch::V2(batch) => batch.header().count.max(0) as u64,
        AnyBatch::Legacy(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, EndTxnMarker, NewRecord};

    use super::*;

    /// One batch for each letter, at its position: `+` and `!` commit and abort, `T` is in a transaction, `.` is a gap.
    fn log(letters: &str) -> Vec<Vec<u8>> {
        let batch = |(letter, offset): (u8, i64)| {
            if let b'+' | b'!' = letter {
                let mut marker = EndTxnMarker {
                    committed: letter == b'+',
                    coordinator_epoch: 0,
                }
                .to_batch(1, 0, 5);
                marker.stamp(offset, 0);
                return marker.into_bytes();
            }
            let mut builder = BatchBuilder::new(offset);
            builder.append(&NewRecord {
                timestamp: offset,
                value: Some(&[letter]),
                ..Default::default()
            });
            let mut bytes = builder.build();
            if letter == b'T' {
                // The attributes' flag for transactions, and the producer id 1.
                bytes[22] |= 0x10;
                bytes[43..51].copy_from_slice(&1i64.to_be_bytes());
            }
            bytes
        };
        letters
            .bytes()
            .zip(0..)
            .filter(|(letter, _)| *letter != b'.')
            .map(batch)
            .collect()
    }

    #[test]
    fn only_compaction_retention_and_idle_markers_excuse_a_difference() {
        let table = [
            ("abc", "abcd", false, ""),
            ("ab!", "abx", false, ""),
            ("abc", "axc", false, "end at offset 1 differ"),
            ("abc", "a.c", false, "lacks the batch that ends at offset 1"),
            ("a.c", "abc", false, "only the copy"),
            ("abc", "ab", true, "lacks the batch that ends at offset 2"),
            ("abc", "a.c", true, ""),
            ("abc", "axc", true, "differ"),
            ("abc", ".bc", false, ""),
            ("abc", "..c", false, "lacks the batch that ends at offset 1"),
            ("T+", "T+!", false, ""),
            ("T+", "T!", false, "differ"),
            ("T+", "T", false, "lacks"),
        ];
        for (source, copy, is_compacted, expected) in table {
            let (cleaning, copy_start) = (
                CleanupSettings {
                    is_compacted,
                    is_mirrored: true,
                    expired_until_ms: 0,
                },
                copy.find(|c| c != '.').unwrap() as i64,
            );
            let mut walk = Walk::new(cleaning, copy_start);
            let (theirs, ours, mut at) = (log(source), log(copy), (0, 0));
            while at.0 < theirs.len() && walk.result.differences.is_empty() {
                let our = ours.get(at.1).map(|bytes| AnyBatch::parse(bytes).unwrap());
                let next = walk
                    .step(&AnyBatch::parse(&theirs[at.0]).unwrap(), our.as_ref())
                    .unwrap();
                at = (
                    at.0 + usize::from(next != FinishedSides::Copy),
                    at.1 + usize::from(next != FinishedSides::Source),
                );
            }
            let found = walk.result.differences.concat();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{source} and {copy}: {found}"
            );
        }
    }
}
