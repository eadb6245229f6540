//! Writes records to the target: each with the target's schema ids, into the partition of its key.

use std::collections::VecDeque;

use klamm_client::{
    Acks, Compression, Delivery, Header, Producer, ProducerConfig, ProducerRecord, Record,
};
use klamm_reader::{Partitioner, Placement};
use klamm_serdes::{KEY_HEADER, Payload, VALUE_HEADER};

use crate::Error;
use crate::limits::RECORD_BYTES_MAX;
use crate::schemas::Schemas;
use crate::target::Target;

/// The numbers by which `Schemas` tells keys from values.
const KEY_PART: usize = 0;
const VALUE_PART: usize = 1;

/// The way into the target.
pub(crate) struct Route {
    pub(crate) producer: Producer,
    topic: String,
    partition_count: i32,
    partitioner: Partitioner,
    /// Whether a record stays in the partition with its number.
    keeps_partitions: bool,
    /// Whether the partitioner has decided for any record.
    pub(crate) has_placed_keys: bool,
    /// How the keys that were sent are placed in the source.
    pub(crate) placement: Placement,
    pending: VecDeque<Delivery>,
    /// The records that the target has acknowledged.
    pub(crate) acknowledged: u64,
}

impl Route {
    pub(crate) fn new(
        config: ProducerConfig,
        compression: Compression,
        topic: &str,
        target: &Target,
        partitioner: Partitioner,
        keeps_partitions: bool,
    ) -> Result<Self, Error> {
        // A client's file cannot make the copy lose, repeat or reorder records.
        let config = ProducerConfig {
            acks: Acks::All,
            enable_idempotence: Some(true),
            transactional_id: None,
            compression,
            max_request_size: RECORD_BYTES_MAX,
            buffer_memory: RECORD_BYTES_MAX,
            ..config
        };
        let producer = Producer::new(config).map_err(Error::failed)?;
        // If the target is deleted meanwhile, a write must not create it again with default settings.
        producer.never_create(topic);

        Ok(Self {
            producer,
            topic: topic.to_owned(),
            partition_count: target.partition_count,
            partitioner,
            keeps_partitions,
            has_placed_keys: false,
            placement: Placement::new(target.source_partition_count),
            pending: VecDeque::new(),
            acknowledged: 0,
        })
    }

    /// Sends a record of this partition of the source.
    pub(crate) async fn send(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        schemas: &mut Schemas,
    ) -> Result<(), Error> {
        let key = RenumberedPayload::of(schemas, KEY_PART, Payload::key_of(record)).await?;
        let value = RenumberedPayload::of(schemas, VALUE_PART, Payload::value_of(record)).await?;

        // A schema id may be in a header instead of the data. The last header of that name gets the new id.
        let mut headers: Vec<Header<'_>> = record.headers.collect();
        for (name, part) in [(KEY_HEADER, &key), (VALUE_HEADER, &value)] {
            if let Some(new) = &part.header
                && let Some(header) = headers
                    .iter_mut()
                    .rfind(|header| header.key == name.as_bytes())
            {
                header.value = Some(new);
            }
        }

        // A key with another schema id has another hash, and the target's producers will use that.
        let new_key = key.bytes.as_deref().or(record.key);
        let new_partition = match new_key {
            Some(new_key) if !self.keeps_partitions || key.bytes.is_some() => {
                self.has_placed_keys = true;
                self.partitioner.partition(new_key, self.partition_count)
            }
            // Records without a key stay together, and so in order, also if the target has fewer partitions.
            _ => partition % self.partition_count,
        };
        if let Some(key) = record.key {
            self.placement.observe(key, partition);
        }

        let copy = ProducerRecord {
            topic: &self.topic,
            partition: Some(new_partition),
            timestamp_ms: Some(record.timestamp),
            key: new_key,
            value: value.bytes.as_deref().or(record.value),
            headers: &headers,
        };
        let delivery = self.producer.send(copy).await;
        self.pending.push_back(delivery.map_err(Error::failed)?);
        Ok(())
    }

    /// Counts the known outcomes in their order, up to the first failure.
    pub(crate) fn count_acknowledged(&mut self) -> Result<(), Error> {
        while let Some(outcome) = self.pending.front().and_then(Delivery::try_get) {
            self.pending.pop_front();
            outcome.map_err(Error::failed)?;
            self.acknowledged += 1;
        }
        Ok(())
    }
}

/// The parts of a key or value that have got the target's schema id.
#[derive(Default)]
struct RenumberedPayload {
    bytes: Option<Vec<u8>>,
    header: Option<Vec<u8>>,
}

impl RenumberedPayload {
    async fn of(
        schemas: &mut Schemas,
        part: usize,
        payload: Option<Payload<'_>>,
    ) -> Result<Self, Error> {
        let Some(payload) = payload else {
            return Ok(Self::default());
        };
        let Some(prefix) = schemas.new_prefix(part, payload).await? else {
            return Ok(Self::default());
        };

        let renumbered = |old: &[u8]| [&prefix, &old[prefix.len()..]].concat();
        Ok(Self {
            bytes: payload.header.is_none().then(|| renumbered(payload.bytes)),
            header: payload.header.map(renumbered),
        })
    }
}
