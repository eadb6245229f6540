//! The brokers' counters of bytes between racks, as rates.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::Operation;
use klamm_client::{Admin, Topic};
use klamm_protocol::extensions::facts;
use serde::Deserialize;

use super::Requests;
use crate::nodes::{Answers, ask_all};

/// The name for all topics that the user may not see. No topic can have it.
pub(super) const HIDDEN: &str = "(hidden)";
/// The name for all topics that were deleted in the measured time.
pub(super) const DELETED: &str = "(deleted)";

/// The traffic of all brokers that could be measured.
#[derive(Debug, Clone)]
pub struct Measurement {
    /// Their counters hold bytes and requests per second.
    pub(super) brokers: Vec<Counters>,
    /// The number of racks that have a broker.
    pub(super) racks: usize,
    /// For each topic, the share of racks that have a replica, as a mean over its partitions.
    pub(super) coverage: BTreeMap<String, f64>,
    /// The number of partitions of each topic.
    pub(super) partition_counts: BTreeMap<String, usize>,
    /// The racks in `klamm.rack.subnets` that have no broker.
    pub(super) strange_racks: Vec<String>,
    /// A sentence for each broker whose traffic is missing.
    pub(super) gaps: Vec<String>,
}

/// A broker's answer when it is asked for `facts::RACKS`.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Counters {
    pub(super) uptime_ms: i64,
    /// When the counters began. It changes with a restart.
    pub(super) since_ms: i64,
    pub(super) rack: Option<String>,
    pub(super) subnet_racks: Vec<String>,
    pub(super) has_store: bool,
    pub(super) selects_replicas_by_rack: bool,
    pub(super) beat_ms: f64,
    /// The shorter beat from `busy_bytes_per_second` of relayed records on.
    pub(super) busy_beat_ms: f64,
    pub(super) busy_bytes_per_second: f64,
    pub(super) object_bytes_min: f64,
    pub(super) requests: Requests,
    pub(super) topics: Vec<TopicCounters>,
    /// The sum of the topics that were deleted since the start. Among rates they are the topic [`DELETED`].
    #[serde(default)]
    pub(super) deleted_topics: Bytes,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct TopicCounters {
    pub(super) topic: String,
    pub(super) is_relayed: bool,
    pub(super) bytes: Bytes,
    /// The produced batches; 0 if the broker does not count them.
    #[serde(default)]
    pub(super) batches: f64,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
pub(super) struct Bytes {
    pub(super) produced: Routes,
    pub(super) consumed: Routes,
    pub(super) replicated: Routes,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub(super) struct Routes {
    pub(super) same_rack: f64,
    pub(super) other_rack: f64,
    pub(super) unknown: f64,
    pub(super) store: f64,
}

impl Routes {
    pub(super) fn sum(self) -> f64 {
        self.same_rack + self.other_rack + self.unknown + self.store
    }

    fn with(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            same_rack: combine(self.same_rack, other.same_rack),
            other_rack: combine(self.other_rack, other.other_rack),
            unknown: combine(self.unknown, other.unknown),
            store: combine(self.store, other.store),
        }
    }
}

impl Bytes {
    pub(super) fn with(self, other: Self, combine: impl Fn(f64, f64) -> f64 + Copy) -> Self {
        Self {
            produced: self.produced.with(other.produced, combine),
            consumed: self.consumed.with(other.consumed, combine),
            replicated: self.replicated.with(other.replicated, combine),
        }
    }
}

impl Counters {
    /// Returns the rates since an earlier reading of the same process, or since its start.
    pub(super) fn rates_since(mut self, earlier: Option<&Self>) -> Self {
        let start = Self::default();
        let earlier = earlier
            .filter(|earlier| earlier.since_ms == self.since_ms)
            .unwrap_or(&start);
        let seconds = (self.uptime_ms - earlier.uptime_ms).max(1) as f64 / 1000.0;

        // The counters of a topic that was created again have fallen, and count from 0.
        let growth = |now: f64, before: f64| if now >= before { now - before } else { now };
        let less = |one: f64, other: f64| (one - other).max(0.0);
        // `with` combines two values, so `x.with(x, rate)` only scales each field of `x`.
        let rate = |count: f64, _| count / seconds;

        // `rest` begins as the growth of all bytes. Less the growth of each present topic, it is the new bytes of
        // deleted topics. The growth of `deleted_topics` would not do, since a deletion adds a topic's old bytes too.
        let mut rest = self.all_bytes().with(earlier.all_bytes(), less);
        let before: BTreeMap<_, _> = earlier
            .topics
            .iter()
            .map(|topic| (&topic.topic, topic))
            .collect();
        for topic in &mut self.topics {
            let before = before.get(&topic.topic);
            let batches_before = before.map_or(0.0, |before| before.batches);
            topic.batches = growth(topic.batches, batches_before) / seconds;

            let bytes_before = before.map(|before| before.bytes).unwrap_or_default();
            let new = topic.bytes.with(bytes_before, growth);
            rest = rest.with(new, less);
            topic.bytes = new.with(new, rate);
        }

        let bytes = rest.with(rest, rate);
        self.topics.push(TopicCounters {
            topic: DELETED.to_owned(),
            bytes,
            ..TopicCounters::default()
        });
        self.requests = self.requests.with(earlier.requests, |now, before| {
            growth(now, before) / seconds
        });
        self
    }

    fn all_bytes(&self) -> Bytes {
        self.topics.iter().fold(self.deleted_topics, |sum, topic| {
            sum.with(topic.bytes, |one, other| one + other)
        })
    }
}

/// Measures the traffic for this long. With no time at all, it takes each broker's mean since its start.
#[inline(never)]
pub fn measure(admin: &Admin, time: Duration) -> Operation<'_, Measurement> {
    Box::pin(async move {
        let mut earlier = Answers::<Counters>::new();
        if !time.is_zero() {
            earlier = ask_all(admin, facts::RACKS).await?;
            tokio::time::sleep(time).await;
        }

        let mut brokers = Vec::<Counters>::new();
        let mut gaps = Vec::new();
        let mut named_racks = BTreeSet::new();
        for (id, answer) in ask_all::<Counters>(admin, facts::RACKS).await? {
            gaps.extend(answer.why_unknown().map(|why| format!("broker {id} {why}")));
            match answer.known() {
                Some(now) if now.rack.is_none() => {
                    gaps.push(format!("broker {id} has no broker.rack"))
                }
                Some(now) => {
                    named_racks.extend(now.subnet_racks.iter().cloned());
                    brokers.push(
                        now.clone()
                            .rates_since(earlier.get(&id).and_then(|answer| answer.known())),
                    )
                }
                None => {}
            }
        }

        let include_fenced = true;
        let nodes = admin
            .describe_cluster(include_fenced)
            .await?
            .brokers
            .into_iter();
        let rack_of: BTreeMap<_, _> = nodes
            .filter_map(|node| Some((node.broker.id, node.broker.rack?)))
            .collect();
        let racks = rack_of.values().collect::<BTreeSet<_>>().len();
        let is_strange = |rack: &String| !rack_of.values().any(|known| known == rack);
        let strange_racks = named_racks.into_iter().filter(is_strange).collect();

        let include_internal = true;
        let topics = admin.list_topics(include_internal).await?;
        // The traffic of topics that the user may not see still belongs to the sum.
        let visible: BTreeSet<_> = topics.iter().map(|topic| &*topic.name).collect();
        for counted in brokers.iter_mut().flat_map(|broker| &mut broker.topics) {
            if !visible.contains(&*counted.topic) && counted.topic != DELETED {
                HIDDEN.clone_into(&mut counted.topic);
            }
        }

        let coverage = topics.iter().map(|topic| {
            (
                topic.name.to_string(),
                mean_racks(topic, &rack_of) / racks as f64,
            )
        });
        let partition_counts = topics
            .iter()
            .map(|topic| (topic.name.to_string(), topic.partitions.len()));
        Ok(Measurement {
            partition_counts: partition_counts.collect(),
            brokers,
            racks,
            coverage: coverage.collect(),
            strange_racks,
            gaps,
        })
    })
}

/// Returns the number of racks that have a replica, as a mean over the partitions.
fn mean_racks(topic: &Topic, rack_of: &BTreeMap<i32, String>) -> f64 {
    let racks = topic.partitions.iter().map(|partition| {
        partition
            .replicas
            .iter()
            .filter_map(|id| rack_of.get(id))
            .collect::<BTreeSet<_>>()
            .len()
    });
    racks.sum::<usize>() as f64 / topic.partitions.len().max(1) as f64
}
