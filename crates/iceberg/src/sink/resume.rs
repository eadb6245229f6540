//! Checks that a partition still has the records that the table has, before the task reads the ones
//! after them.
//!
//! A log that has lost its end gives the lost offsets to new records, which the task would skip. So the task asks
//! where the leader epoch of the table's last record ends, which works even if compaction has taken that
//! record. A lone broker or a restored disk may go on in the same epoch, so it also reads that record again.
//! Once retention has taken both the record and the end of its epoch, nothing can be proven, and the task warns.
//!
//! That last record is the partition's witness. The table's mark stores it beside the partition's next offset.

use std::collections::BTreeMap;

use klamm_connect_api::{Error, SinkRecord, SinkTaskContext, TopicPartition};

use crate::limits::WITNESS_DISTANCE_MAX;
use crate::table::mark::{Mark, Offsets, Witness};

/// The partitions whose check has not ended.
#[derive(Default)]
pub(super) struct Resume(BTreeMap<i32, Check>);

struct Check {
    witness: Witness,
    /// The offset at which the table continues.
    next: i64,
    /// Whether the partition is paused at its start. Retention may have taken the witness, and a seek to an offset
    /// that is gone would stop the task.
    is_locating: bool,
    /// The end of the witness's leader epoch, if a later one has begun.
    epoch_end: Option<i64>,
}

impl Resume {
    /// Seeks to the table's offsets, or begins the check that ends there.
    pub(super) fn begin(
        context: &SinkTaskContext,
        partitions: Vec<TopicPartition>,
        mark: &Mark,
        epoch_ends: &Offsets,
    ) -> Self {
        let mut checks = BTreeMap::new();
        for partition in partitions {
            let number = partition.partition;
            match (
                mark.offsets.get(&number).copied(),
                mark.witnesses.get(&number).copied(),
            ) {
                // A witness far behind is not worth reading again. For a near one, the seek to the start makes the
                // next position tell the log start offset.
                (Some(next), Some(witness))
                    if (1..=WITNESS_DISTANCE_MAX).contains(&(next - witness.offset)) =>
                {
                    let epoch_end = epoch_ends.get(&number).copied();
                    checks.insert(
                        number,
                        Check {
                            witness,
                            next,
                            is_locating: true,
                            epoch_end,
                        },
                    );
                    context.seek_to_start(&[partition]);
                }
                (Some(next), _) => context.seek([(partition, next)]),
                (None, _) => context.seek_to_start(&[partition]),
            }
        }
        Self(checks)
    }

    pub(super) fn is_checking(&self, partition: i32) -> bool {
        self.0.contains_key(&partition)
    }

    pub(super) fn is_locating(&self, partition: i32) -> bool {
        self.0
            .get(&partition)
            .is_some_and(|check| check.is_locating)
    }

    /// Takes a partition's position. Returns whether that tells how far the task has read.
    pub(super) fn on_position(
        &mut self,
        context: &SinkTaskContext,
        partition: TopicPartition,
        position: i64,
    ) -> bool {
        let number = partition.partition;
        let Some(check) = self.0.get_mut(&number) else {
            return true;
        };

        if check.is_locating {
            // The position is the log start offset.
            let has_witness = position <= check.witness.offset;
            check.is_locating = false;
            // A broker names the log's start as the end of an epoch that it no longer has, so that end proves
            // nothing. A start beyond `next` needs no warning, since the seek below then stops the task.
            if !has_witness
                && position <= check.next
                && check.epoch_end.is_some_and(|end| end <= position)
            {
                let message = format!(
                    "retention has removed the last record of {partition} that was written to the table, and its \
                     leader has changed or restarted since. If its log was truncated then, for example by a power \
                     failure, the table lacks records"
                );
                context
                    .warnings()
                    .set(&format!("cut of {}", partition.topic), &message);
            }

            let offset = if has_witness {
                check.witness.offset
            } else {
                check.next
            };
            context.seek([(partition, offset)]);
            return false;
        }

        // The consumer is still reading again what the table has.
        if position < check.next {
            return false;
        }
        self.0.remove(&number);
        // The group gets an offset only once the consumer has reached it.
        context.request_commit();
        true
    }

    /// Whether the table has the record already. Fails if it has another one at that offset. A witness that does not
    /// come proves nothing, since compaction may have removed it.
    #[inline]
    pub(super) fn is_repeated(&self, record: &SinkRecord) -> Result<bool, Error> {
        let check = self
            .0
            .get(&record.original_partition)
            .filter(|check| record.offset < check.next);
        let Some(check) = check else { return Ok(false) };

        // A mark from before leader epochs were stored has none to compare.
        let leader_epoch = check.witness.leader_epoch.and(record.leader_epoch());
        let Witness {
            offset,
            timestamp_ms,
            ..
        } = witness(record);
        // Only these three fields identify a record. The witness was the last record before `next`, so a record at
        // any other offset is a new one too.
        if (Witness {
            offset,
            timestamp_ms,
            leader_epoch,
            ..check.witness
        }) == check.witness
        {
            return Ok(true);
        }

        let partition = record.origin();
        let topic = &record.original_topic;
        let otherwise = if offset == check.witness.offset {
            String::new()
        } else {
            format!(
                ". If instead a converter or a transform dropped this record when it was first read, set the \
                 connector's offset to {}",
                check.next
            )
        };
        Err(Error::halt(format!(
            "{partition} has a different record at offset {offset} than the table: its log was truncated and has \
             grown \
             again, so the table has records that the topic has lost, and lacks their successors. Run klamm table \
             rebuild {topic}; or stop the connector and set its offset to the first record after the truncation \
             point{otherwise}"
        )))
    }
}

/// Halts if the leader epoch of a partition's last record in the table ends before that record. Returns the ends of
/// those epochs that a later one has followed.
pub(super) async fn check_epochs(
    context: &SinkTaskContext,
    partitions: Vec<TopicPartition>,
    mark: &Mark,
) -> Result<Offsets, Error> {
    let epoch = |partition: TopicPartition| {
        let epoch = mark.witnesses.get(&partition.partition)?.leader_epoch?;
        Some((partition, epoch))
    };
    let epochs: BTreeMap<_, _> = partitions.into_iter().filter_map(epoch).collect();
    let ends = context.epoch_ends(epochs.clone()).await?;

    for (partition, &end) in &ends {
        if let Some(&Witness { offset, .. }) = mark.witnesses.get(&partition.partition)
            && offset >= end
        {
            return Err(Error::halt(format!(
                "{partition} has lost the offsets {end} to {offset}, which the table has: its log was truncated, and \
                 new records reuse these offsets. Run klamm table rebuild {}; or stop the connector and set its \
                 offset to {end}",
                partition.topic
            )));
        }
    }

    // A leader knows the next epoch only once that has begun, and the answer leaves out unknown epochs.
    let followed = context
        .epoch_ends(
            epochs
                .into_iter()
                .map(|(partition, epoch)| (partition, epoch + 1))
                .collect(),
        )
        .await?;

    Ok(ends
        .into_iter()
        .filter(|(partition, _)| followed.contains_key(partition))
        .map(|(partition, end)| (partition.partition, end))
        .collect())
}

pub(super) fn witness(record: &SinkRecord) -> Witness {
    Witness {
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        leader_epoch: record.leader_epoch(),
        ..Witness::default()
    }
}
