//! Reading records: a search page by page, a live tail, an export, and one record. No consumer joins a group.

mod csv;
mod export;
mod inboxes;
mod phrase;
mod picker;
mod query;
mod reader;
mod row;
mod schemas;
mod search;
mod sent;
mod sight;
mod tail;
mod terms;

use klamm_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, Event, IsolationLevel, RecordError, Records,
    StartAt, TopicPartition,
};
pub(crate) use klamm_reader::Content;

pub(crate) use self::export::{Format, export};
pub(crate) use self::picker::{Picker, UncommittedReason, record_at, uncommitted};
pub(crate) use self::query::{columns, partitions};
pub(crate) use self::reader::{MaskedRecord, Reader};
pub(crate) use self::row::{Layout, OPERATION, Row};
pub(crate) use self::search::{SearchResult, search};
pub(crate) use self::sent::find_copies;
pub(crate) use self::sight::Sight;
pub(crate) use self::tail::{News, Tail};
use crate::limits::{DECOMPRESSED_BYTES_MAX, FETCH_BYTES_MAX};
use crate::problem::{Problem, Result};
use crate::visit::Visit;

/// The fetch wait of a consumer that reads only existing records. A seek waits for the fetch in flight.
const SHORT_WAIT_MS: i32 = 5;

/// Returns a batch whose first record has this offset.
pub(crate) async fn read_at(
    visit: &Visit,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<Records> {
    let missing = || {
        let causes = "Retention or compaction may have removed it.";
        Problem::missing(format!(
            "Partition {partition} has no record at offset {offset}. {causes}"
        ))
    };
    let (Ok(index), Ok(offset @ 0..)) = (partition.parse::<i32>(), offset.parse::<i64>()) else {
        return Err(missing());
    };

    if visit
        .cluster
        .topic(topic)
        .await?
        .partitions
        .get(index as usize)
        .ok_or_else(missing)?
        .leader
        .is_none()
    {
        return Err(Problem::unavailable(format!(
            "Partition {index} has no leader."
        )));
    }

    // The turn limits how many searches read records at once.
    let _turn = visit.search_turn().await;
    // Aborted and open records can be looked at too. The end of the partition is an event, so `next` does not wait
    // for a record that does not exist.
    let mut consumer = consumer(visit, IsolationLevel::ReadUncommitted, SHORT_WAIT_MS)?;
    consumer.assign([(TopicPartition::new(topic, index), StartAt::Offset(offset))])?;
    let Event::Records(records) = consumer.next().await? else {
        return Err(missing());
    };
    if let Some(note) = oversize_note(&records) {
        return Err(Problem::invalid(note));
    }

    // The consumer skips a gap, and resets an offset that is out of range. Both give another record.
    let first = records
        .iter()
        .next()
        .transpose()?
        .map(|record| record.offset);
    if first == Some(offset) {
        Ok(records)
    } else {
        Err(missing())
    }
}

fn consumer(
    visit: &Visit,
    isolation_level: IsolationLevel,
    fetch_max_wait_ms: i32,
) -> Result<Consumer> {
    let consumer = Consumer::new(ConsumerConfig {
        client: visit.cluster.client.clone(),
        isolation_level,
        fetch_max_wait_ms,
        fetch_max_bytes: FETCH_BYTES_MAX,
        max_partition_fetch_bytes: FETCH_BYTES_MAX / 32,
        auto_offset_reset: AutoOffsetReset::Earliest,
        allow_auto_create_topics: false,
        enable_auto_commit: false,
        enable_partition_eof: true,
        ..ConsumerConfig::default()
    })?;
    consumer.limit_decompressed_bytes(DECOMPRESSED_BYTES_MAX);
    Ok(consumer)
}

/// Returns a note for the visitor if this batch is too large for the console.
fn oversize_note(records: &Records) -> Option<String> {
    let Some(Err(RecordError::BatchTooLarge { max })) = records.iter().next() else {
        return None;
    };
    let first = records.header().base_offset;
    let last = records.next_offset() - 1;
    Some(format!(
        "The offsets {first} to {last} of partition {} are not shown: their batch has more than {} MiB once \
         it is decompressed. Read them with klamm consume.",
        records.partition().partition,
        max >> 20
    ))
}
