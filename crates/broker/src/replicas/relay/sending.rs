//! A leader's broker makes beats, for as long as followers ask for pointers.
//!
//! The *relay* replicates to other racks through an object store. At each *beat* the broker stores the new records of
//! its partitions, their *tails*, in an object, and withholds them from Fetch responses. A *pointer* names a follower's
//! *section* of the object, and the followers that ask for pointers are the *listeners*. Records that no object takes
//! go *directly*, by Fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use klamm_layout::store::{Bytes, RemoteStore};
use klamm_replica::FetchKey;
use klamm_replica::relay::{
    Backlog, Beats, Breaker, Gate, Permit, Pointer, ProducedBytes, Span, Way,
};
use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval};

use super::objects::{self, Object, Tail};
use super::requests::in_time;
use super::{Relay, StoreRequest};
use crate::environment::TaskThread;
use crate::limits::{
    RELAY_BEAT_MS, RELAY_BUSY_BEAT_MS, RELAY_BUSY_BYTES_PER_SECOND, RELAY_STORING_BYTES_MAX,
};
use crate::node::Distance;
use crate::replicas::Replicas;
use crate::replicas::partition::TopicFeature;
use crate::replicas::replication::key_of;

struct Sender {
    relay: Arc<Relay>,
    replicas: Arc<Replicas>,
    store: Arc<dyn RemoteStore>,
    /// Stops the use of a store that has failed, until a probe succeeds. Its permit is `Relied` if records may wait for
    /// the store, and `Probe` if an object only tests it while the records go directly.
    breaker: Mutex<Breaker>,
    /// The size of the objects that are being stored.
    storing_bytes: Arc<AtomicUsize>,
}

/// An object's bytes, which count until the store's client lets go of them. A folder that hangs keeps them for longer
/// than their request lasts.
struct TrackedBytes {
    bytes: Vec<u8>,
    storing_bytes: Arc<AtomicUsize>,
}

impl TrackedBytes {
    fn new(bytes: Vec<u8>, storing_bytes: Arc<AtomicUsize>) -> Self {
        storing_bytes.fetch_add(bytes.len(), Relaxed);
        Self {
            bytes,
            storing_bytes,
        }
    }
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for TrackedBytes {
    fn drop(&mut self) {
        self.storing_bytes.fetch_sub(self.bytes.len(), Relaxed);
    }
}

/// Makes a beat at each tick, and sleeps while no follower listens. Never returns.
pub(super) async fn run(relay: Arc<Relay>, replicas: Arc<Replicas>) {
    // This is the store's client for requests that producers wait for.
    let store = relay.prompt_store().await;
    let breaker = Mutex::default();
    let sender = Arc::new(Sender {
        relay,
        replicas,
        store,
        breaker,
        storing_bytes: Arc::default(),
    });

    let mut ticks = interval(Duration::from_millis(RELAY_BEAT_MS));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut beat_ms = RELAY_BEAT_MS;
    let bytes_min = sender
        .relay
        .node
        .environment()
        .bounds()
        .relay_object_bytes_min;
    // Two machines can pause the beats. The gate closes while too little is produced to fill objects. The backlog finds
    // producers that the wait for the store throttles; it compares rates from half an object's size on.
    let mut gate = Gate::new(bytes_min as u64);
    let mut backlog = Backlog::new(bytes_min as u64 / 2, sender.relay.now_ms());
    let mut was_open = true;
    let mut counters = BTreeMap::new();
    loop {
        let began = ticks.tick().await;
        // This also gives up the beats that are overdue.
        let listeners = sender.relay.beats.lock().tick(sender.relay.now_ms());

        let now_ms = sender.relay.now_ms();
        let produced = sender.newly_produced(&mut counters);
        let fills_beats = gate.beat(produced.values().map(|new| new.bytes).sum(), now_ms);
        let way = backlog.beat(&produced, was_open, now_ms);
        if let Way::Throttled { hold_ms } = way {
            tracing::warn!(
                "replication through the object store is slowing down a producer, so this broker replicates directly \
                 for {} s; `klamm cluster cost` shows the batch size that the producer needs",
                hold_ms / 1000
            );
        }

        let is_open = fills_beats && way == Way::Store;
        if std::mem::replace(&mut was_open, is_open) != is_open {
            let change = if is_open { Beats::resume } else { Beats::pause };
            sender.relay.change_beats(change);
        }
        let tails = if is_open {
            sender.tails(&listeners)
        } else {
            Vec::new()
        };
        let bytes = sender.send(tails).await;

        // A busy broker beats faster, since its further requests cost little beside what its bytes save.
        let is_busy = bytes as u64 * 1000 >= RELAY_BUSY_BYTES_PER_SECOND * beat_ms;
        beat_ms = if is_busy {
            RELAY_BUSY_BEAT_MS
        } else {
            RELAY_BEAT_MS
        };
        if is_busy {
            ticks.reset_at(began + Duration::from_millis(beat_ms));
        }
        if listeners.is_empty() {
            sender.relay.asked.notified().await;
        }
    }
}

impl Sender {
    /// Returns the bytes that were produced to relayed partitions since their counters were `last`, and updates those.
    fn newly_produced(
        &self,
        last: &mut BTreeMap<FetchKey, ProducedBytes>,
    ) -> BTreeMap<FetchKey, ProducedBytes> {
        let earlier = std::mem::take(last);
        let hosted = self.replicas.hosted();

        let mut produced = BTreeMap::new();
        for partition in hosted.partitions_with(TopicFeature::Relay) {
            let key = key_of(partition);
            let now = partition.traffic().produced();
            last.insert(key, now);
            if let Some(before) = earlier.get(&key).filter(|before| **before != now) {
                let new = ProducedBytes {
                    bytes: now.bytes.saturating_sub(before.bytes),
                    late_bytes: now.late_bytes.saturating_sub(before.late_bytes),
                };
                produced.insert(key, new);
            }
        }
        produced
    }

    /// Returns the partitions that have new records, or that join the relay. All others that it had leave it.
    fn tails(&self, listeners: &BTreeSet<i32>) -> Vec<Tail> {
        let node = &self.relay.node;
        let hosted = self.replicas.hosted();
        let image = node.image();
        let is_far = |id: &&i32| node.distance_to_broker(&image, **id) == Distance::OtherRack;
        let far_listeners: BTreeSet<i32> = listeners.iter().filter(is_far).copied().collect();

        let mut tails = Vec::new();
        let mut relayed = BTreeSet::new();
        for partition in hosted.partitions_with(TopicFeature::Relay) {
            let key = key_of(partition);
            let leader_epoch = partition.leadership().leader_epoch;
            // The metadata's ISR needs no lock. A follower that has left it since only gets a section too many.
            let isr = image
                .topics
                .partition(key)
                .map_or(&[][..], |state| &state.isr);
            let followers = || isr.iter().copied().filter(|id| far_listeners.contains(id));
            // A partition is relayed only while it is led here, and has an in-sync listener in another rack.
            if !partition.mirror().leads_untruncated_in(leader_epoch)
                || followers().next().is_none()
            {
                continue;
            }

            relayed.insert(key);
            let end_offset = partition.log().log_end_offset();
            // A partition without a next offset joins the relay, with an empty span at its log end.
            let next_offset = self.relay.beats.lock().next_offset(key, leader_epoch);
            if next_offset != Some(end_offset) {
                let span = Span {
                    key,
                    leader_epoch,
                    offsets: next_offset.unwrap_or(end_offset)..end_offset,
                };
                tails.push(Tail {
                    partition: partition.clone(),
                    span,
                    followers: followers().collect(),
                });
            }
        }

        self.relay.beats.lock().retain(|key| relayed.contains(key));
        tails
    }

    /// Makes the beats for these tails. Whatever no object takes goes directly. Returns the bytes of the objects.
    async fn send(self: &Arc<Self>, tails: Vec<Tail>) -> usize {
        if tails.is_empty() {
            return 0;
        }

        // `rest` keeps the part of each tail that no object has taken so far.
        let mut rest: BTreeMap<_, _> = tails
            .iter()
            .map(|tail| (tail.span.key, tail.span.clone()))
            .collect();
        let reading = self.clone();
        let Ok((permit, objects)) = self
            .relay
            .node
            .environment()
            .blocking(move || reading.read(&tails))
            .await
        else {
            // The broker is stopping.
            return 0;
        };

        let bytes = objects.iter().map(|object| object.bytes.len()).sum();
        for mut object in objects {
            let beat = if permit == Permit::Relied {
                for span in &object.spans {
                    if let Some(tail) = rest
                        .remove(&span.key)
                        .filter(|tail| span.offsets.end < tail.offsets.end)
                    {
                        rest.insert(
                            span.key,
                            Span {
                                offsets: span.offsets.end..tail.offsets.end,
                                ..tail
                            },
                        );
                    }
                }
                let spans = std::mem::take(&mut object.spans);
                Some(self.relay.beats.lock().begin(spans, self.relay.now_ms()))
            } else {
                None
            };

            let storing = self.clone();
            self.relay
                .node
                .environment()
                .spawn(TaskThread::Control, move || {
                    storing.store(object, permit, beat)
                });
        }

        // A beat that ends without pointers has its records sent directly.
        if !rest.is_empty() {
            let now_ms = self.relay.now_ms();
            self.relay.change_beats(|beats| {
                let beat = beats.begin(rest.into_values(), now_ms);
                beats.stored(beat, BTreeMap::new());
            });
        }
        bytes
    }

    /// Returns the objects to store; none if that would not pay, or if the store is failing. Waits for the disk.
    fn read(&self, tails: &[Tail]) -> (Permit, Vec<Object>) {
        let bounds = self.relay.node.environment().bounds();
        // The records of a partition that is about to get another leader do not wait for the store.
        let hand_over = self.relay.node.condition().hand_over();
        let staying = tails
            .iter()
            .filter(|tail| !tail.partition.early_acks().is_handed_over(hand_over));
        let pieces: Vec<_> = staying
            .flat_map(|tail| objects::pieces(tail, bounds.relay_object_bytes_max))
            .collect();

        let bytes = objects::batch_bytes(&pieces);
        let has_room = self.storing_bytes.load(Relaxed) + bytes <= RELAY_STORING_BYTES_MAX;
        if bytes < bounds.relay_object_bytes_min || !has_room {
            return (Permit::Denied, Vec::new());
        }

        let permit = self.breaker.lock().permit(self.relay.now_ms());
        let pieces = match permit {
            Permit::Relied => &pieces[..],
            Permit::Probe => &pieces[..1],
            Permit::Denied => &[],
        };
        let objects =
            objects::read(pieces, bounds.relay_object_bytes_max).unwrap_or_else(|error| {
                tracing::debug!("replicating these records directly instead of through the object store: {error}");
                // The breaker permits nothing more until it has the outcome of its probe.
                if permit == Permit::Probe {
                    self.breaker.lock().ended(
                        permit,
                        /* has_succeeded */ false,
                        self.relay.now_ms(),
                    );
                }
                Vec::new()
            });
        (permit, objects)
    }

    /// Stores an object, and ends its beat. A probe has none.
    async fn store(
        self: Arc<Self>,
        Object {
            bytes, sections, ..
        }: Object,
        permit: Permit,
        beat: Option<i64>,
    ) {
        let relay = &self.relay;
        let bytes = Bytes::from_owner(TrackedBytes::new(bytes, self.storing_bytes.clone()));
        let stored = match relay.next_key(&self.replicas) {
            Some(key) => {
                relay.requests.count(StoreRequest::Put, 1);
                in_time(self.store.put(&key, bytes), key.clone())
                    .await
                    .map(|()| key)
            }
            None => Err(
                "cannot generate an object store key for relay replication, because no log directory has a directory id"
                    .to_owned(),
            ),
        };

        self.breaker
            .lock()
            .ended(permit, stored.is_ok(), relay.now_ms());
        if let Err(reason) = &stored {
            relay
                .requests
                .fail(StoreRequest::Put, relay.node.node_id(), reason);
        }

        let Some(beat) = beat else { return };
        relay.change_beats(|beats| match stored {
            Ok(key) => {
                let point = |(id, (bytes, checksum))| {
                    (
                        id,
                        Pointer {
                            key: key.clone(),
                            bytes,
                            checksum,
                        },
                    )
                };
                beats.stored(beat, sections.into_iter().map(point).collect());
            }
            // The records of this beat and of all earlier ones go directly now.
            Err(_) => beats.failed(beat),
        });
    }
}
