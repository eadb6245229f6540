//! Where a key belongs, and which partitioner has placed the keys of a topic.

use std::fmt;

use klamm_backlog::topics::Reader;
use klamm_backlog::{Error, Operation};
use klamm_client::{
    AclOperation, Admin, Record, Topic, crc32_partition_for_key, partition_for_key,
};

use crate::limits::{SAMPLED_BYTES_MAX, SAMPLED_OFFSETS, SAMPLED_PARTITIONS_MAX};

/// The way from a key to its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// The default of Java's client, franz-go and Klamm.
    Murmur2,
    /// The default of librdkafka and the clients that are built on it.
    Crc32,
}

/// The partitioners that explain all records so far, Kafka's own first.
#[derive(Clone, Debug)]
pub struct Placement {
    possible: Vec<Partitioner>,
    partition_count: i32,
}

impl Partitioner {
    /// Returns the partition of a key.
    pub fn partition(self, key: &[u8], partition_count: i32) -> i32 {
        (self.function())(key, partition_count)
    }

    /// Returns the function for `Producer::with_partitioner`.
    pub fn function(self) -> fn(&[u8], i32) -> i32 {
        match self {
            Self::Murmur2 => partition_for_key,
            Self::Crc32 => crc32_partition_for_key,
        }
    }
}

impl fmt::Display for Partitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
        })
    }
}

impl Placement {
    /// Returns the placement of a topic of which no record has been seen.
    pub fn new(partition_count: i32) -> Self {
        Self {
            possible: vec![Partitioner::Murmur2, Partitioner::Crc32],
            partition_count,
        }
    }

    /// Observes the newest records of some partitions.
    ///
    /// # Errors
    /// The user may not read the topic, or the cluster does not respond.
    pub fn sample<'a>(admin: &'a Admin, topic: &'a Topic) -> Operation<'a, Self> {
        Box::pin(async move {
            let mut placement = Self::new(topic.partitions.len() as i32);
            if topic.partitions.len() == 1 {
                return Ok(placement);
            }

            // Many producers may only write. A rejected fetch would look like an intrusion in the brokers' logs.
            let names = [topic.name.to_string()];
            let operations = admin.authorized_operations_on_names(&names).await?.concat();
            if !operations.contains(&AclOperation::Read) {
                let reason = format!(
                    "detecting the partitioner requires READ on topic {}",
                    topic.name
                );
                return Err(Error::Obstacles(vec![reason]));
            }

            let mut readers = Reader::of_topic(admin, topic).await?;
            readers.retain(|reader| reader.start_offset < reader.end_offset);
            for reader in readers.iter().take(SAMPLED_PARTITIONS_MAX) {
                let start = reader.start_offset.max(reader.end_offset - SAMPLED_OFFSETS);
                let mut observe = |record: &Record<'_>| {
                    if let Some(key) = record.key {
                        placement.observe(key, reader.partition.partition);
                    }
                };
                reader
                    .read(start..reader.end_offset, SAMPLED_BYTES_MAX, &mut observe)
                    .await?;
            }
            Ok(placement)
        })
    }

    /// Notes that a key is in this partition.
    pub fn observe(&mut self, key: &[u8], partition: i32) {
        // librdkafka gives an empty key any partition.
        if !key.is_empty() {
            let count = self.partition_count;
            self.possible
                .retain(|partitioner| partitioner.partition(key, count) == partition);
        }
    }

    /// Whether this partitioner explains the records, and the other does not.
    pub fn proves(&self, partitioner: Partitioner) -> bool {
        self.possible == [partitioner]
    }

    /// `None` if some key is not where either partitioner would have put all of them.
    pub fn partitioner(&self) -> Option<Partitioner> {
        self.possible.first().copied()
    }
}
