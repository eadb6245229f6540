//! Works out each partition's traffic from the growth of its log, which Apache Kafka shows too, and its consumers'
//! reads from the counters that only Klamm's brokers show.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{Admin, TopicPartition};
use tokio::time::Instant;

use super::Picture;
use super::bounds::TRAFFIC_MEMORY;
use crate::nodes;

/// The sizes of the last picture, and the average growth before it.
#[derive(Debug, Default)]
pub(super) struct Meter {
    partitions: BTreeMap<TopicPartition, Gauge>,
    /// The bytes that consumers have read, by partition and broker.
    reads: BTreeMap<(TopicPartition, i32), Gauge>,
}

#[derive(Clone, Copy, Debug)]
struct Gauge {
    bytes: u64,
    at: Instant,
    per_second: f64,
    /// The time that `per_second` is the average of.
    watched: Duration,
}

impl Meter {
    /// Fills in the traffic and the reads of the partitions that were watched for `least`.
    pub(super) async fn watch(&mut self, admin: &Admin, picture: &mut Picture, least: Duration) {
        self.measure(picture, Instant::now(), least);

        // Reads only refine a plan, so a broker that does not report them counts as having none.
        let mut totals = BTreeMap::new();
        for (broker, answer) in nodes::partition_traffic(admin).await.unwrap_or_default() {
            for row in answer
                .known()
                .into_iter()
                .flat_map(|counters| &counters.rows)
            {
                if let Some(index) = row.partition {
                    let name = TopicPartition::new(&row.topic, index);
                    totals.insert((name, broker), row.bytes_out);
                }
            }
        }

        self.measure_reads(picture, totals, Instant::now(), least);
    }

    /// `totals` has the bytes that each broker has sent of a partition since it got its replica.
    pub(super) fn measure_reads(
        &mut self,
        picture: &mut Picture,
        totals: BTreeMap<(TopicPartition, i32), u64>,
        now: Instant,
        least: Duration,
    ) {
        let mut known = std::mem::take(&mut self.reads);
        for (replica, bytes) in totals {
            let gauge = known
                .remove(&replica)
                .map_or_else(|| Gauge::new(bytes, now), |gauge| gauge.with(bytes, now));
            let position = picture
                .partitions
                .binary_search_by(|partition| partition.name.cmp(&replica.0));
            // The averages of an old and a new leader add up to that of the partition.
            if let Ok(position) = position
                && gauge.watched >= least
            {
                picture.partitions[position].reads += gauge.per_second as u64;
            }
            self.reads.insert(replica, gauge);
        }
    }

    /// Takes the picture's sizes in, and fills in the traffic of partitions that were watched for `least`.
    pub(super) fn measure(&mut self, picture: &mut Picture, now: Instant, least: Duration) {
        let mut known = std::mem::take(&mut self.partitions);
        for partition in &mut picture.partitions {
            // The size of a partition that no broker has listed is unknown, and not zero.
            let is_listed = partition
                .replicas
                .iter()
                .any(|replica| replica.directory.is_some());
            let gauge = match known.remove(&partition.name) {
                Some(gauge) if is_listed => gauge.with(partition.bytes, now),
                Some(gauge) => gauge,
                None if is_listed => Gauge::new(partition.bytes, now),
                None => continue,
            };
            if gauge.watched >= least {
                partition.traffic = gauge.per_second as u64;
            }
            self.partitions.insert(partition.name.clone(), gauge);
        }
    }
}

impl Gauge {
    fn new(bytes: u64, at: Instant) -> Self {
        Self {
            bytes,
            at,
            per_second: 0.0,
            watched: Duration::ZERO,
        }
    }

    fn with(self, bytes: u64, now: Instant) -> Self {
        let passed = now - self.at;
        // A log that has shrunk was cleaned, which hides how much was appended.
        let grown = if passed.is_zero() {
            None
        } else {
            bytes.checked_sub(self.bytes)
        };
        let Some(grown) = grown else {
            return Self {
                bytes,
                at: now,
                ..self
            };
        };

        let watched = self.watched.min(TRAFFIC_MEMORY) + passed;
        let earlier = self.per_second * (watched - passed).as_secs_f64();
        Self {
            bytes,
            at: now,
            per_second: (earlier + grown as f64) / watched.as_secs_f64(),
            watched,
        }
    }
}
