//! A look at the newest records to be copied: how they were placed and compressed, and whether they
//! name schemas.

use klamm_client::{Compression, Consumer};
use klamm_reader::{Ranges, Scan};
use klamm_registry::{Payload, SchemaId};

use super::not_read;
use super::schemas::likely_id;
use crate::commands::consume::record::damaged;
use crate::commands::produce::placement::{Partitioner, Placement};
use crate::terminal::failure::Failure;

const OFFSETS_OF_PARTITION: i64 = 100;

pub(super) struct Sample {
    /// `None` if no usual partitioner has placed the keys.
    pub(super) partitioner: Option<Partitioner>,
    pub(super) compression: Compression,
    /// A schema that one of the keys names, and one that a value names.
    pub(super) schemas: [Option<SchemaId>; 2],
}

impl Sample {
    pub(super) async fn read(
        consumer: &mut Consumer,
        ranges: &Ranges,
        partition_count: i32,
    ) -> Result<Self, Failure> {
        let mut newest = ranges.clone();
        for range in newest.values_mut() {
            range.start = range.start.max(range.end - OFFSETS_OF_PARTITION);
        }

        // It finds the partitioner that explains in which partitions the keys are.
        let mut placement = Placement::new(partition_count);
        let mut compression = None;
        let mut schemas = [None; 2];
        let mut scan = Scan::begin(consumer, &newest).map_err(not_read)?;
        while let Some((records, end)) = scan.next(consumer).await.map_err(not_read)? {
            // The first compressed batch decides the codec.
            let codec = records.header().attributes.compression();
            compression = compression.or(codec.filter(|codec| *codec != Compression::None));

            for record in &records {
                let record = record.map_err(|error| damaged(&records, &error))?;
                // A batch may reach beyond the end of its partition's range.
                if record.offset >= end {
                    break;
                }
                if let Some(key) = record.key {
                    placement.observe(key, records.partition().partition);
                }
                let payloads = [Payload::key_of(&record), Payload::value_of(&record)];
                for (schema, payload) in schemas.iter_mut().zip(payloads) {
                    *schema = schema.or(payload.and_then(likely_id));
                }
            }
        }

        Ok(Self {
            partitioner: placement.partitioner(),
            compression: compression.unwrap_or(Compression::None),
            schemas,
        })
    }
}
