//! Tells whether records lie in the partitions that producers would choose for their keys.

use klamm_client::{crc32_partition_for_key, partition_for_key};

/// The way from a key to its partition.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub(crate) enum Partitioner {
    /// As Java's client, franz-go and Klamm place keys
    Murmur2,
    /// As librdkafka and the clients that are built on it place keys
    Crc32,
}

/// The partitioners that explain all records so far, Kafka's own first.
pub(crate) struct Placement {
    possible: Vec<Partitioner>,
    partition_count: i32,
}

impl Partitioner {
    pub(crate) fn partition(self, key: &[u8], partition_count: i32) -> i32 {
        match self {
            Self::Murmur2 => partition_for_key(key, partition_count),
            Self::Crc32 => crc32_partition_for_key(key, partition_count),
        }
    }
}

impl Placement {
    pub(crate) fn new(partition_count: i32) -> Self {
        Self {
            possible: vec![Partitioner::Murmur2, Partitioner::Crc32],
            partition_count,
        }
    }

    pub(crate) fn observe(&mut self, key: &[u8], partition: i32) {
        // librdkafka gives an empty key any partition.
        if !key.is_empty() {
            let count = self.partition_count;
            self.possible
                .retain(|partitioner| partitioner.partition(key, count) == partition);
        }
    }

    /// Whether this partitioner explains the records, and the other does not.
    pub(crate) fn proves(&self, partitioner: Partitioner) -> bool {
        self.possible == [partitioner]
    }

    /// `None` if some key is not where either partitioner would have put all of them.
    pub(crate) fn partitioner(&self) -> Option<Partitioner> {
        self.possible.first().copied()
    }
}
