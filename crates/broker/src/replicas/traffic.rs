//! Counters of the records that go in and out, and of replication.

use std::collections::BTreeMap;
use std::ops::Add;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use klamm_protocol::Uuid;
use klamm_replica::relay::ProducedBytes;
use parking_lot::Mutex;

use crate::node::Distance;

/// The way that bytes of records take between the racks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    ProducedInRack,
    ProducedAcross,
    ProducedUnknown,
    ConsumedInRack,
    ConsumedAcross,
    ConsumedUnknown,
    /// Sent directly to a follower in another rack; the leader counts them.
    ReplicatedAcross,
    /// Sent to a follower without a rack.
    ReplicatedUnknown,
    /// Read from the store; the follower counts them.
    Relayed,
}

const ROUTES: usize = Route::Relayed as usize + 1;

/// Counters of records. On cache lines of their own, because other threads count beside them.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Traffic {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    /// The part of `bytes_in` that was old when it arrived.
    late_bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    appends: AtomicU64,
    reads: AtomicU64,
    failed_reads: AtomicU64,
    refusals: AtomicU64,
    bytes_refused: AtomicU64,
    routes: [AtomicU64; ROUTES],
}

/// The values of some counters at one time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrafficSample {
    pub(crate) messages_in: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) appends: u64,
    pub(crate) reads: u64,
    pub(crate) failed_reads: u64,
    pub(crate) refusals: u64,
    pub(crate) bytes_refused: u64,
    routes: [u64; ROUTES],
}

impl Traffic {
    pub(crate) fn add_in(&self, records: u64, bytes: u64) {
        self.messages_in.fetch_add(records, Relaxed);
        self.bytes_in.fetch_add(bytes, Relaxed);
        self.appends.fetch_add(1, Relaxed);
    }

    pub(crate) fn add_late_in(&self, bytes: u64) {
        self.late_bytes_in.fetch_add(bytes, Relaxed);
    }

    /// Returns all that producers have written so far.
    pub(crate) fn produced(&self) -> ProducedBytes {
        ProducedBytes {
            bytes: self.bytes_in.load(Relaxed),
            late_bytes: self.late_bytes_in.load(Relaxed),
        }
    }

    pub(crate) fn add_out(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Relaxed);
        self.reads.fetch_add(1, Relaxed);
    }

    pub(crate) fn add_failed_read(&self) {
        self.failed_reads.fetch_add(1, Relaxed);
    }

    pub(crate) fn add_route(&self, route: Route, bytes: u64) {
        self.routes[route as usize].fetch_add(bytes, Relaxed);
    }

    /// Notes where the producer of bytes is that [`Traffic::add_in`] has counted.
    pub(crate) fn place_in(&self, producer: Distance, bytes: u64) {
        self.place(
            producer,
            [
                Route::ProducedInRack,
                Route::ProducedAcross,
                Route::ProducedUnknown,
            ],
            bytes,
        );
    }

    /// The same for a consumer and [`Traffic::add_out`].
    pub(crate) fn place_out(&self, consumer: Distance, bytes: u64) {
        self.place(
            consumer,
            [
                Route::ConsumedInRack,
                Route::ConsumedAcross,
                Route::ConsumedUnknown,
            ],
            bytes,
        );
    }

    /// Counts the bytes that a follower has fetched, unless they stay in the rack.
    pub(crate) fn place_replicated(&self, follower: Distance, bytes: u64) {
        match follower {
            Distance::SameRack => {}
            Distance::OtherRack => self.add_route(Route::ReplicatedAcross, bytes),
            Distance::Unknown => self.add_route(Route::ReplicatedUnknown, bytes),
        }
    }

    fn place(&self, client: Distance, [in_rack, across, unknown]: [Route; 3], bytes: u64) {
        let route = match client {
            Distance::SameRack => in_rack,
            Distance::OtherRack => across,
            Distance::Unknown => unknown,
        };
        self.add_route(route, bytes);
    }

    pub(crate) fn add_refused(&self, bytes: u64) {
        self.bytes_refused.fetch_add(bytes, Relaxed);
        self.refusals.fetch_add(1, Relaxed);
    }

    fn sample(&self) -> TrafficSample {
        TrafficSample {
            messages_in: self.messages_in.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            appends: self.appends.load(Relaxed),
            reads: self.reads.load(Relaxed),
            failed_reads: self.failed_reads.load(Relaxed),
            refusals: self.refusals.load(Relaxed),
            bytes_refused: self.bytes_refused.load(Relaxed),
            routes: self.routes.each_ref().map(|bytes| bytes.load(Relaxed)),
        }
    }
}

impl TrafficSample {
    pub(crate) fn on_route(&self, route: Route) -> u64 {
        self.routes[route as usize]
    }

    /// The sum of several counters.
    pub(crate) fn of<'t>(counters: impl IntoIterator<Item = &'t Traffic>) -> Self {
        counters
            .into_iter()
            .map(Traffic::sample)
            .fold(Self::default(), Self::add)
    }
}

impl Add for TrafficSample {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            messages_in: self.messages_in + other.messages_in,
            bytes_in: self.bytes_in + other.bytes_in,
            bytes_out: self.bytes_out + other.bytes_out,
            appends: self.appends + other.appends,
            reads: self.reads + other.reads,
            failed_reads: self.failed_reads + other.failed_reads,
            refusals: self.refusals + other.refusals,
            bytes_refused: self.bytes_refused + other.bytes_refused,
            routes: std::array::from_fn(|route| self.routes[route] + other.routes[route]),
        }
    }
}

/// The traffic of each topic on this broker. It keeps the counters of replicas that have moved away or gone
/// offline, so a topic's sum never falls.
#[derive(Default)]
pub(crate) struct TopicTraffic(Mutex<Topics>);

#[derive(Default)]
struct Topics {
    present: BTreeMap<Uuid, TopicCounters>,
    /// The sum of all topics that were deleted.
    deleted: TrafficSample,
}

struct TopicCounters {
    name: Arc<str>,
    /// The latest replica of each partition.
    partitions: BTreeMap<i32, Arc<Traffic>>,
    /// The sum of the replicas before them.
    earlier: TrafficSample,
}

impl TopicCounters {
    fn sum(&self) -> TrafficSample {
        self.earlier + TrafficSample::of(self.partitions.values().map(AsRef::as_ref))
    }
}

impl TopicTraffic {
    /// Adds the counters of a replica that is new here.
    pub(crate) fn add(&self, name: &Arc<str>, topic_id: Uuid, index: i32, traffic: Arc<Traffic>) {
        let new = || TopicCounters {
            name: name.clone(),
            partitions: BTreeMap::new(),
            earlier: TrafficSample::default(),
        };
        let mut topics = self.0.lock();
        let topic = topics.present.entry(topic_id).or_insert_with(new);
        topic.earlier =
            topic.earlier + TrafficSample::of(topic.partitions.insert(index, traffic).as_deref());
    }

    /// Moves a topic's traffic to the sum of the deleted ones.
    pub(crate) fn remove(&self, topic_id: Uuid) {
        let mut topics = self.0.lock();
        if let Some(topic) = topics.present.remove(&topic_id) {
            topics.deleted = topics.deleted + topic.sum();
        }
    }

    /// Returns the topics that have had traffic, by name.
    pub(crate) fn samples(&self) -> Vec<(Arc<str>, TrafficSample)> {
        self.samples_and_deleted().0
    }

    /// Also returns the sum of the deleted topics at the same moment.
    pub(crate) fn samples_and_deleted(&self) -> (Vec<(Arc<str>, TrafficSample)>, TrafficSample) {
        let topics = self.0.lock();
        let mut samples: Vec<_> = topics
            .present
            .values()
            .map(|topic| (topic.name.clone(), topic.sum()))
            .collect();
        let deleted = topics.deleted;
        drop(topics);

        samples.retain(|(_, sample)| *sample != TrafficSample::default());
        samples.sort_by(|one, other| one.0.cmp(&other.0));
        (samples, deleted)
    }
}

/// Counters of all replicas together.
#[derive(Debug, Default)]
pub(crate) struct ReplicaCounts {
    pub(crate) isr_shrinks: AtomicU64,
    pub(crate) isr_expands: AtomicU64,
    /// Bytes of record batches.
    pub(crate) replicated_in: AtomicU64,
    pub(crate) replicated_out: AtomicU64,
    pub(crate) dirty_percent_max: AtomicU64,
    /// On the monotonic clock.
    pub(crate) cleaner_ran_ms: AtomicI64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_keeps_the_traffic_of_a_replica_that_left_and_came_back() {
        let (topics, name, id) = (TopicTraffic::default(), Arc::from("t"), Uuid([1; 16]));
        for (index, expected) in [(0, 1000), (1, 2000), (1, 3000)] {
            let traffic = Arc::<Traffic>::default();
            topics.add(&name, id, index, traffic.clone());
            traffic.add_in(1000, 1);
            assert_eq!(topics.samples()[0].1.messages_in, expected);
        }
        topics.remove(id);
        let (present, deleted) = topics.samples_and_deleted();
        assert_eq!((present, deleted.messages_in), (vec![], 3000));
    }
}
