//! Consumer records that come from no broker, for unit tests of handlers.

use std::sync::Arc;

use klamm_records::{BatchBuilder, NO_PARTITION_LEADER_EPOCH};

use crate::consumer::UnreadRecords;
use crate::{ConsumerRecord, ProducerRecord, Records, TopicPartition};

impl ConsumerRecord {
    /// Returns `record` as a consumer would receive it at `offset`, so that a handler can be tested
    /// without a broker. The partition defaults to 0 and the timestamp to now. No consumer accepts
    /// the result for a commit.
    ///
    /// ```
    /// # use klamm_client::*;
    /// let order = ConsumerRecord::new(ProducerRecord::new("orders").key("ada").value("tea"), 7);
    /// assert_eq!((order.offset(), order.value()), (7, Some(&b"tea"[..])));
    /// ```
    ///
    /// # Panics
    /// If no log could hold the record: `offset` is negative or `i64::MAX`, or it exceeds 2 GiB.
    pub fn new(record: ProducerRecord<'_>, offset: i64) -> Self {
        assert!(
            (0..i64::MAX).contains(&offset),
            "{offset} is not a valid offset"
        );
        let mut builder =
            BatchBuilder::new(offset).partition_leader_epoch(NO_PARTITION_LEADER_EPOCH);
        builder.append(&record.stamped());
        let frame = Arc::new(builder.build());

        let partition = TopicPartition::new(record.topic, record.partition.unwrap_or(0));
        let batch = Records::read(partition, &frame, 0..frame.len(), offset, None).ok();
        // No position has the version 0, so this record's offset cannot be stored.
        let record = batch.and_then(|batch| UnreadRecords::new(batch).ok()?.take(0));
        record.expect("the record fits into a batch")
    }
}
