//! Serves a sink task that keeps its offsets itself. Its consumer never moves a position on its own, so records
//! that were deleted before the task read them stop the task.

use std::collections::BTreeSet;

use klamm_client::{Consumer, StartAt, TopicPartition};

use crate::{Error, Offsets, SinkTaskContext};

#[derive(Default)]
pub(super) struct OwnOffsets {
    /// Partitions for which the consumer may still report that the group has no offset.
    unread: BTreeSet<TopicPartition>,
}

impl OwnOffsets {
    pub(super) fn on_open(&mut self, partitions: &[TopicPartition]) {
        self.unread.extend(partitions.iter().cloned());
    }

    pub(super) fn on_records(&mut self, partition: &TopicPartition) {
        self.unread.remove(partition);
    }

    /// The first report may be about the group's offset, and older than the task's seek. The position is then
    /// tried once more, and a second report is about the position itself.
    pub(super) fn on_no_offset(
        &mut self,
        consumer: &Consumer,
        partition: &TopicPartition,
    ) -> Result<(), Error> {
        match (self.unread.remove(partition), consumer.position(partition)) {
            (false, Some(offset)) => Err(Error::halt(format!(
                "{partition} does not have offset {offset}, where the connector must resume: records were deleted \
                 before it read them, or the log was truncated. To continue with a gap, stop the connector and set \
                 its offsets"
            ))),
            (_, position) => {
                // The consumer refuses a partition that it has just lost.
                let _ = consumer.seek(
                    partition,
                    position.map_or(StartAt::Earliest, StartAt::Offset),
                );
                Ok(())
            }
        }
    }

    /// Tells the task how far the consumer has come. All records before that are in the batch of the next `put`.
    pub(super) fn tell_positions(consumer: &Consumer, context: &SinkTaskContext) {
        let mut wishes = context.wishes().lock();
        let each = |of: fn(&Consumer, &TopicPartition) -> Option<i64>| -> Offsets {
            wishes
                .assignment
                .iter()
                .filter_map(|partition| Some((partition.clone(), of(consumer, partition)?)))
                .collect()
        };
        let positions = each(Consumer::position);
        let high_watermarks = each(Consumer::high_watermark);
        wishes.positions = positions;
        // A fetch session does not repeat the end of an idle partition that a rebalance has given back.
        wishes.high_watermarks.extend(high_watermarks);
    }
}
