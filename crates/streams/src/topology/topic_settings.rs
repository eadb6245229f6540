//! What can be set on sources and sinks.

use std::time::Duration;

use super::OffsetReset;
use crate::serde::{HasSerde, SharedSerde};
use crate::task::{EventTime, MulticastFn, PartitionFn, TimestampExtractor};

/// How a topic is read.
pub struct Consumed<K, V> {
    pub(crate) name: Option<String>,
    pub(crate) key: SharedSerde<K>,
    pub(crate) value: SharedSerde<V>,
    pub(crate) timestamps: EventTime<K, V>,
    pub(crate) reset: Option<OffsetReset>,
}

impl<K: HasSerde, V: HasSerde> Consumed<K, V> {
    /// With the types' own serdes.
    pub fn new() -> Self {
        Self::with(K::serde(), V::serde())
    }
}

impl<K: HasSerde, V: HasSerde> Default for Consumed<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> Consumed<K, V> {
    /// With these serdes.
    pub fn with(key: SharedSerde<K>, value: SharedSerde<V>) -> Self {
        Self {
            name: None,
            key,
            value,
            timestamps: EventTime::default(),
            reset: None,
        }
    }

    /// Names the source.
    pub fn named(self, name: impl Into<String>) -> Self {
        Self {
            name: Some(name.into()),
            ..self
        }
    }

    /// Says where timestamps come from.
    pub fn timestamps(self, timestamps: TimestampExtractor<K, V>) -> Self {
        let timestamps = EventTime {
            extractor: timestamps,
            limits: self.timestamps.limits,
        };
        Self { timestamps, ..self }
    }

    /// Sets how long a partition without records holds the watermark back. It overrides
    /// `klamm.input.idle.ms`; with [`Duration::MAX`], windows always wait for this source.
    pub fn idle_after(mut self, idle: Duration) -> Self {
        self.timestamps.limits.idle = Some(idle);
        self
    }

    /// Sets how far a timestamp may be ahead of the wall clock and still advance the watermark. Records
    /// beyond the limit are processed too. It overrides `klamm.input.future.ms`.
    pub fn future_limit(mut self, limit: Duration) -> Self {
        self.timestamps.limits.future = Some(limit);
        self
    }

    /// Says where to start without a committed offset.
    pub fn offset_reset(self, reset: OffsetReset) -> Self {
        Self {
            reset: Some(reset),
            ..self
        }
    }
}

/// How a topic is written.
pub struct Produced<K, V> {
    pub(crate) key: SharedSerde<K>,
    pub(crate) value: SharedSerde<V>,
    pub(crate) partitioner: Option<PartitionFn<K, V>>,
    pub(crate) multicast: Option<MulticastFn<K, V>>,
}

impl<K: HasSerde, V: HasSerde> Produced<K, V> {
    /// With the types' own serdes.
    pub fn new() -> Self {
        Self::with(K::serde(), V::serde())
    }
}

impl<K: HasSerde, V: HasSerde> Default for Produced<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> Produced<K, V> {
    /// With these serdes.
    pub fn with(key: SharedSerde<K>, value: SharedSerde<V>) -> Self {
        Self {
            key,
            value,
            partitioner: None,
            multicast: None,
        }
    }

    /// Sends each record to all partitions that the function returns; to none if it returns none.
    pub fn multicast(self, partitions: MulticastFn<K, V>) -> Self {
        Self {
            multicast: Some(partitions),
            ..self
        }
    }

    /// Chooses the partition of each record.
    pub fn partitioner(self, partitioner: PartitionFn<K, V>) -> Self {
        Self {
            partitioner: Some(partitioner),
            ..self
        }
    }
}
