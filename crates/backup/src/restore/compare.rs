//! Reads restored topics back from their cluster, and compares them with the backup.
//!
//! A span has the offsets that were restored in one partition, and a piece has some of its batches from the backup.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures_util::TryStreamExt;
use klamm_backlog::offsets::GroupOffsets;
use klamm_backlog::shares::{self, PartitionState};
use klamm_client::TopicPartition;
use klamm_records::{AnyBatch, BatchHeader, any_batches};
use serde::Serialize;

use super::{Restore, source};
use crate::format::Group;
use crate::{Error, Work, cluster};

/// The result of a comparison.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The records of the backup. A batch of an old format counts as one.
    pub records: u64,
    /// A sentence for each partition or group that differs in the cluster.
    pub differences: Vec<String>,
}

/// The batches of a partition, in a few bytes.
#[derive(Clone, Copy, Default, PartialEq)]
struct Digest {
    batches: u64,
    records: u64,
    crc: u32,
}

impl Restore {
    /// Compares every batch and the offsets of groups, after the restore of a point. The cluster must not have
    /// compacted or deleted records since.
    pub fn compare(&self) -> Work<'_, Comparison> {
        Box::pin(async move {
            let targets: Vec<_> = self.targets.iter().collect();
            let spans: Vec<_> = targets.iter().flat_map(|target| &target.spans).collect();
            // `source::pieces` reads each span from these offsets on. They are cells because a restore advances them.
            let starts: Vec<_> = spans
                .iter()
                .map(|span| Cell::new(span.offsets.start))
                .collect();

            let mut expected = vec![Digest::default(); spans.len()];
            let mut pieces = source::pieces(&self.store, &self.stages, &spans, &starts);
            while let Some(pieces) = pieces.try_next().await? {
                for piece in pieces {
                    let offsets = &spans[piece.span].offsets;
                    // A piece is checked already, but may have batches outside its span.
                    let batches = any_batches(&piece.bytes).flatten();
                    let own = batches.filter(|batch| offsets.contains(&batch.last_offset()));
                    for batch in own {
                        expected[piece.span].add(&batch);
                    }
                }
            }

            // The cluster's partitions come in the order of the spans.
            let partitions = self.partitions(&targets).await?;
            let mut comparison = Comparison::default();
            for ((led, span), expected) in partitions.iter().zip(&spans).zip(expected) {
                let mut found = Digest::default();
                let add = |batch: &AnyBatch<'_>| {
                    if span.offsets.contains(&batch.last_offset()) {
                        found.add(batch);
                    }
                    Ok(())
                };
                cluster::read(&self.admin, led, span.offsets.clone(), add).await?;

                comparison.records += expected.records;
                if found != expected {
                    comparison.differences.push(format!(
                        "{} differs from the backup: it has {} records, and the backup has {}",
                        led.name, found.records, expected.records
                    ));
                }
            }

            let ends = partitions
                .iter()
                .zip(&spans)
                .map(|(led, span)| (led.name.clone(), span.offsets.end));
            comparison
                .differences
                .extend(self.compare_groups(&ends.collect()).await?);
            Ok(comparison)
        })
    }

    async fn compare_groups(
        &self,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> Result<Vec<String>, Error> {
        let mut differences = Vec::new();
        for (name, group) in &self.groups {
            if group.is_share_group {
                differences.extend(self.compare_share_group(name, group, ends).await?);
                continue;
            }
            let stored = GroupOffsets::new(&self.admin, name, "consumer")
                .list()
                .await?;

            for (topic, offsets) in &group.offsets {
                for (index, (offset, _)) in offsets {
                    let partition = TopicPartition::new(topic, *index);
                    let Some(wanted) = ends.get(&partition).map(|end| offset.min(end)) else {
                        continue;
                    };
                    if stored.get(&partition) != Some(wanted) {
                        differences.push(format!(
                            "group {name} differs from the backup: its committed offset for {partition} is not {wanted}"
                        ));
                    }
                }
            }
        }
        Ok(differences)
    }

    async fn compare_share_group(
        &self,
        name: &str,
        group: &Group,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> Result<Vec<String>, Error> {
        let stored = shares::read(&self.admin, name).await?;
        let mut differences = Vec::new();
        for (partition, wanted) in group.share_states(ends) {
            match stored.get(&partition).map(PartitionState::carried) {
                Some(found) if found == wanted => {}
                Some(found) => differences.push(format!(
                    "share group {name} has a different state in {partition} than in the backup, and would receive {} \
                     acknowledged records again",
                    wanted.count_repeated_by(&found)
                )),
                None => differences.push(format!("share group {name} has no state in {partition}, although the backup \
                    has one")),
            }
        }
        Ok(differences)
    }
}

impl Digest {
    /// Leaves out batches without records, with which a restore spans the gaps of compaction.
    fn add(&mut self, batch: &AnyBatch<'_>) {
        let (records, content) = match batch {
            AnyBatch::V2(v2) if v2.header().count == 0 => return,
            // The leader epoch before the content is the cluster's own.
            AnyBatch::V2(v2) => {
                let records = if v2.header().attributes.is_control() {
                    0
                } else {
                    v2.header().count
                };
                (
                    records.max(0) as u64,
                    &batch.bytes()[BatchHeader::ATTRIBUTES_AT..],
                )
            }
            AnyBatch::Legacy(_) => (1, batch.bytes()),
        };

        self.crc = crc32c::crc32c_append(
            crc32c::crc32c_append(self.crc, &batch.last_offset().to_be_bytes()),
            content,
        );
        self.batches += 1;
        self.records += records;
    }
}
