//! A look at the records to be copied: how old the first are, how the newest were placed and compressed, and whether
//! they have schemas.

use std::collections::BTreeMap;

use klamm_client::{Compression, Consumer};
use klamm_reader::{Placement, Ranges, Scan};
use klamm_serdes::{Payload, SchemaId};

use crate::Error;
use crate::limits::SAMPLED_OFFSETS;
use crate::schemas::likely_id;

pub(crate) struct Sample {
    /// How the source's producers place keys now.
    pub(crate) placement: Placement,
    pub(crate) has_keys: bool,
    pub(crate) compression: Compression,
    /// A schema that one of the keys names, and one that a value names.
    pub(crate) schemas: [Option<SchemaId>; 2],
    /// The oldest timestamp among the first records of the partitions, which retention deletes first.
    pub(crate) oldest_ms: Option<i64>,
}

impl Sample {
    pub(crate) async fn read(
        consumer: &mut Consumer,
        ranges: &Ranges,
        partition_count: i32,
    ) -> Result<Self, Error> {
        let mut newest = ranges.clone();
        for range in newest.values_mut() {
            range.start = range.start.max(range.end - SAMPLED_OFFSETS);
        }

        let mut placement = Placement::new(partition_count);
        let mut by_partition = BTreeMap::new();
        let mut compression = None;
        let mut schemas = [None; 2];
        let mut scan = Scan::begin(consumer, &newest)?;
        while let Some((records, end)) = scan.next(consumer).await? {
            // The first compressed batch decides the codec.
            let codec = records.header().attributes.compression();
            compression = compression.or(codec.filter(|codec| *codec != Compression::None));

            let index = records.partition().partition;
            for record in &records {
                let record = record.map_err(|error| Error::damaged(records.partition(), &error))?;
                // A batch may reach beyond the end of its partition's range.
                if record.offset >= end {
                    break;
                }
                if let Some(key) = record.key {
                    placement.observe(key, index);
                    let own = by_partition
                        .entry(index)
                        .or_insert_with(|| Placement::new(partition_count));
                    own.observe(key, index);
                }
                let payloads = [Payload::key_of(&record), Payload::value_of(&record)];
                for (schema, payload) in schemas.iter_mut().zip(payloads) {
                    *schema = schema.or(payload.and_then(likely_id));
                }
            }
        }

        let has_keys = !by_partition.is_empty();
        // The last partition of a topic that has grown has only records that were placed for the present count.
        if placement.partitioner().is_none()
            && let Some((_, of_last)) = by_partition.pop_last()
        {
            placement = of_last;
        }

        Ok(Self {
            placement,
            has_keys,
            compression: compression.unwrap_or(Compression::None),
            schemas,
            oldest_ms: oldest_timestamp(consumer, ranges).await?,
        })
    }
}

async fn oldest_timestamp(consumer: &mut Consumer, ranges: &Ranges) -> Result<Option<i64>, Error> {
    let mut first_offsets = ranges.clone();
    for range in first_offsets.values_mut() {
        range.end = range.end.min(range.start + 1);
    }

    let mut oldest_ms = None;
    let mut scan = Scan::begin(consumer, &first_offsets)?;
    while let Some((records, _)) = scan.next(consumer).await? {
        // If compaction has removed the first offset, this is the record after it. A negative timestamp is none.
        let first = records.iter().flatten().next();
        if let Some(timestamp_ms @ 0..) = first.map(|record| record.timestamp) {
            oldest_ms = Some(timestamp_ms.min(oldest_ms.unwrap_or(i64::MAX)));
        }
    }
    Ok(oldest_ms)
}
