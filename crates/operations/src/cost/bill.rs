//! Prices a measurement. All of this is pure.
//!
//! The relay replicates a topic through an object store, which replaces traffic between racks by requests. A leader
//! stores one object for all its relayed topics in each beat, which is a fixed interval. All counters here are rates
//! per second, and `with` combines two sets of them field by field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::measurement::{Bytes, Counters, DELETED, HIDDEN, Measurement, Routes, TopicCounters};
use crate::units::shown_bytes;

/// Clouds bill a month as 730 hours, and a gigabyte as 2^30 bytes.
const MONTH_SECONDS: f64 = 730.0 * 3600.0;
const GIGABYTE: f64 = (1_u64 << 30) as f64;
const MILLION: f64 = 1e6;
/// A relayed topic gets a remark if more than this share of its replication goes directly.
const DIRECT_SHARE_MAX: f64 = 0.1;
/// A smaller saving in a month is not worth a line.
const SAVING_MIN: f64 = 0.5;
/// About the time that a relayed batch waits for its acknowledgement.
const RELAYED_SECONDS: f64 = 0.65;
/// An idempotent producer of Java has this many batches of a partition in flight, and one of librdkafka has one.
const JAVA_IN_FLIGHT: f64 = 5.0;
/// Batches above this size cannot be made much larger under the default `max.message.bytes`.
const LARGE_BATCH_BYTES: f64 = 500_000.0;

/// Prices in any one currency. The default has those of AWS and S3 Standard, in dollars.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Prices {
    /// For a gigabyte from one rack to another, both ends together.
    pub gigabyte: f64,
    /// For a million PUT or LIST requests.
    pub million_puts: f64,
    /// For a million GET requests.
    pub million_gets: f64,
}

impl Default for Prices {
    fn default() -> Self {
        Self {
            gigabyte: 0.02,
            million_puts: 5.0,
            million_gets: 0.4,
        }
    }
}

impl Prices {
    /// Reads a price as people type it.
    ///
    /// # Errors
    /// If it is not a number, or is below 0.
    pub fn parse(text: &str) -> Result<f64, &'static str> {
        let price = text
            .trim()
            .parse::<f64>()
            .ok()
            .filter(|price| price.is_finite() && price.is_sign_positive());
        price.ok_or("expected a price such as 0.02")
    }

    fn of_bytes(&self, per_second: f64) -> f64 {
        per_second * MONTH_SECONDS / GIGABYTE * self.gigabyte
    }

    /// Deleting is free in all three clouds.
    fn of_requests(&self, Requests { put, get, list, .. }: Requests) -> f64 {
        ((put + list) * self.million_puts + get * self.million_gets) * MONTH_SECONDS / MILLION
    }
}

/// The relay's requests to the store in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Requests {
    /// Writes.
    pub put: f64,
    /// Reads.
    pub get: f64,
    /// Listings.
    pub list: f64,
    /// Removals.
    pub delete: f64,
}

impl Requests {
    pub(super) fn with(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            put: combine(self.put, other.put),
            get: combine(self.get, other.get),
            list: combine(self.list, other.list),
            delete: combine(self.delete, other.delete),
        }
    }
}

/// Bytes that go from one rack to another in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Flow {
    /// The bytes of clients and followers whose rack is known.
    pub measured: f64,
    /// The bytes of all others, on the assumption that they are spread evenly over the racks.
    pub estimated: f64,
}

impl Flow {
    /// Returns both together.
    pub fn total(self) -> f64 {
        self.measured + self.estimated
    }

    /// Returns the rate for people, with a `~` if it rests on an estimate.
    pub fn shown(self) -> String {
        format!(
            "{}{}/s",
            if self.is_estimate() { "~" } else { "" },
            shown_bytes(self.total() as u64)
        )
    }

    /// Whether any of it is estimated.
    pub fn is_estimate(self) -> bool {
        self.estimated >= 1.0
    }
}

/// The traffic of one topic between racks, and its cost.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct TopicCost {
    /// The topic, or `(hidden)` or `(deleted)` for the sum of such topics.
    pub topic: String,
    /// Whether it has `klamm.replication.relay`.
    pub is_relayed: bool,
    /// From producers to leaders.
    pub produced: Flow,
    /// From leaders directly to followers.
    pub replicated: Flow,
    /// From brokers to consumers.
    pub consumed: Flow,
    /// The bytes that followers read from the store in a second. They cost nothing but the requests.
    pub relayed: f64,
    /// The cost of a month, with the topic's share of the requests to the store.
    pub per_month: f64,
}

impl TopicCost {
    /// Whether the cost rests on an estimate.
    pub fn is_estimate(&self) -> bool {
        self.produced.is_estimate() || self.replicated.is_estimate() || self.consumed.is_estimate()
    }

    /// Whether it stands for all hidden topics, or for all deleted ones.
    pub fn is_sum(&self) -> bool {
        is_sum(&self.topic)
    }
}

/// A change that would lower the bill, or the reason why one would not.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Advice {
    /// The topic; `None` for advice on all of them.
    pub topic: Option<String>,
    /// Its saving in a month; 0 if it would not pay.
    pub saves_per_month: f64,
    /// A sentence.
    pub text: String,
}

/// The cost of a month of the measured traffic.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Bill {
    /// The prices that it uses.
    pub prices: Prices,
    /// The number of racks that have a broker.
    pub racks: usize,
    /// The topics with traffic, the most expensive first.
    pub topics: Vec<TopicCost>,
    /// Their sum, and the requests that belong to no topic. It has no name.
    pub total: TopicCost,
    /// The relay's requests.
    pub requests: Requests,
    /// The cost of those requests in a month.
    pub requests_per_month: f64,
    /// The largest saving first.
    pub advice: Vec<Advice>,
    /// A sentence for each broker whose traffic is missing.
    pub gaps: Vec<String>,
}

impl Measurement {
    /// Returns the bill.
    ///
    /// # Errors
    /// A sentence, if the brokers are in fewer than two racks, or none has reported its traffic.
    pub fn bill(&self, prices: Prices) -> Result<Bill, String> {
        if self.racks < 2 {
            return Err(
                "the brokers do not span two or more racks; set broker.rack on each broker to its zone"
                    .to_owned(),
            );
        }
        if self.brokers.is_empty() {
            return Err(format!(
                "no broker has reported its traffic: {}",
                self.gaps.join("; ")
            ));
        }

        let add = |one: f64, other: f64| one + other;
        let requests = self
            .brokers
            .iter()
            .fold(Requests::default(), |sum, broker| {
                sum.with(broker.requests, add)
            });
        let mut topics: BTreeMap<&str, TopicCounters> = BTreeMap::new();
        for on_broker in self.brokers.iter().flat_map(|broker| &broker.topics) {
            let sum = topics.entry(&on_broker.topic).or_default();
            sum.topic.clone_from(&on_broker.topic);
            sum.is_relayed |= on_broker.is_relayed;
            sum.bytes = sum.bytes.with(on_broker.bytes, add);
            sum.batches += on_broker.batches;
        }
        topics.retain(|_, TopicCounters { bytes, .. }| {
            bytes.produced.sum() + bytes.consumed.sum() + bytes.replicated.sum() > 0.0
        });

        let all = topics
            .values()
            .fold(Bytes::default(), |sum, topic| sum.with(topic.bytes, add));
        let requests_per_month = prices.of_requests(requests);
        // Topics share the cost of the requests by their bytes through the store. `max` prevents a division by zero.
        let per_relayed_byte = requests_per_month / all.replicated.store.max(1.0);
        let cost = |topic: &TopicCounters| {
            self.cost(
                topic,
                &prices,
                topic.bytes.replicated.store * per_relayed_byte,
            )
        };
        let mut costs: Vec<_> = topics.values().map(cost).collect();
        costs.sort_by(|one, other| other.per_month.total_cmp(&one.per_month));

        let mut advice: Vec<_> = topics
            .values()
            .flat_map(|topic| self.advise(topic, &prices))
            .collect();
        advice.extend(self.advise_relay_for_all(&advice, &prices));
        advice.extend(advise_against_relay(
            &prices,
            all.replicated.store,
            requests_per_month,
        ));
        advice.extend(self.strange_racks.iter().map(|rack| Advice {
            topic: None,
            saves_per_month: 0.0,
            text: format!(
                "klamm.rack.subnets lists the rack {rack}, which has no broker, so all its traffic counts as \
                 cross-zone"
            ),
        }));
        advice.sort_by(|one, other| other.saves_per_month.total_cmp(&one.saves_per_month));

        let total = self.cost(
            &TopicCounters {
                bytes: all,
                ..TopicCounters::default()
            },
            &prices,
            requests_per_month,
        );
        let racks = self.racks;
        let gaps = self.gaps.clone();
        Ok(Bill {
            prices,
            racks,
            topics: costs,
            total,
            requests,
            requests_per_month,
            advice,
            gaps,
        })
    }

    fn flow(&self, routes: Routes) -> Flow {
        Flow {
            measured: routes.other_rack,
            estimated: routes.unknown * (1.0 - 1.0 / self.racks as f64),
        }
    }

    fn cost(
        &self,
        counters: &TopicCounters,
        prices: &Prices,
        requests_per_month: f64,
    ) -> TopicCost {
        let Bytes {
            produced,
            replicated,
            consumed,
        } = counters.bytes;
        let relayed = replicated.store;
        let [produced, replicated, consumed] =
            [produced, replicated, consumed].map(|routes| self.flow(routes));
        let per_month = prices.of_bytes(produced.total() + replicated.total() + consumed.total())
            + requests_per_month;
        let topic = counters.topic.clone();
        let is_relayed = counters.is_relayed;
        TopicCost {
            topic,
            is_relayed,
            produced,
            replicated,
            consumed,
            relayed,
            per_month,
        }
    }

    fn advise(&self, topic: &TopicCounters, prices: &Prices) -> impl Iterator<Item = Advice> {
        let advice = [
            self.advise_relay(topic, prices),
            self.advise_rack(topic, prices),
        ];
        advice
            .into_iter()
            .flatten()
            .map(|(saves_per_month, text)| Advice {
                topic: Some(topic.topic.clone()),
                saves_per_month,
                text,
            })
    }

    /// Returns the monthly saving and the text of the advice on relaying one topic. A remark has the saving 0. `None`
    /// if its direct replication between racks is too small to matter.
    fn advise_relay(&self, topic: &TopicCounters, prices: &Prices) -> Option<(f64, String)> {
        let Routes {
            other_rack: direct,
            store,
            ..
        } = topic.bytes.replicated;
        if gets_no_advice(topic) || prices.of_bytes(direct) < SAVING_MIN {
            return None;
        }

        if topic.is_relayed {
            let share = direct / (direct + store);
            let text = format!(
                "the topic uses relay replication, but {:.0} % of its replication bypasses the object store. Possible \
                 causes: a leader receives less than {}, a follower is catching up, the added latency would throttle a \
                 producer, or the object store is failing (see klamm doctor){}",
                share * 100.0,
                self.shown_relay_rate_min(),
                self.producers_needs(topic),
            );
            return (share > DIRECT_SHARE_MAX).then_some((0.0, text));
        }

        let saving = self.relay_saving(prices, |other| other.topic == topic.topic);
        if saving >= SAVING_MIN {
            let text =
                self.relay_text("klamm.replication.relay=true") + &self.producers_needs(topic);
            Some((saving, text))
        } else {
            let text = format!(
                "relaying it through the object store would not pay off: relay replication saves money only with at \
                 least {} on one broker",
                self.shown_relay_rate_min()
            );
            Some((0.0, text))
        }
    }

    /// Topics that are too small by themselves may pay together, since they share the objects.
    fn advise_relay_for_all(&self, single: &[Advice], prices: &Prices) -> Option<Advice> {
        let saves_per_month = self.relay_saving(prices, |topic| !gets_no_advice(topic));
        let alone = |advice: &Advice| {
            self.relay_saving(prices, |topic| Some(&topic.topic) == advice.topic.as_ref())
        };
        let best_alone = single
            .iter()
            .filter(|advice| advice.saves_per_month > 0.0)
            .map(alone)
            .fold(0.0, f64::max);
        let text = self.relay_text("klamm.replication.relay=true on all topics together")
            + "; busy producers first need batch.size=1000000 and linger.ms=100";
        (saves_per_month >= best_alone + SAVING_MIN).then_some(Advice {
            topic: None,
            saves_per_month,
            text,
        })
    }

    /// Returns what the topic's producers must change to keep their rate behind the relay; empty if nothing.
    fn producers_needs(&self, topic: &TopicCounters) -> String {
        let partition_count = self
            .partition_counts
            .get(&topic.topic)
            .copied()
            .unwrap_or(1);
        let in_flight = topic.batches / partition_count as f64 * RELAYED_SECONDS;
        if in_flight <= 1.0 {
            return String::new();
        }

        let batch_bytes = topic.bytes.produced.sum() / topic.batches;
        let limited = if in_flight > JAVA_IN_FLIGHT {
            "an idempotent producer allows only 5 (Java) or 1 (librdkafka) in flight"
        } else {
            "an idempotent librdkafka producer allows 1 in flight"
        };
        let remedy = if batch_bytes < LARGE_BATCH_BYTES {
            "set batch.size=1000000 and linger.ms=100"
        } else {
            "add partitions, since batch.size is at its limit"
        };
        format!(
            "; with this topic's batch size of {}, producers need {in_flight:.0} batches in flight for each partition \
             to keep their throughput under relay replication, but {limited}, so first {remedy}",
            shown_bytes(batch_bytes as u64),
            in_flight = in_flight.ceil(),
        )
    }

    fn relay_text(&self, change: &str) -> String {
        let needs = if self.brokers.iter().all(|broker| broker.has_store) {
            ""
        } else {
            "; first configure the object store for tiered storage on the brokers"
        };
        format!("{change}, which delays acknowledgements by up to a second{needs}")
    }

    /// Returns what relaying these topics too would save in a month.
    fn relay_saving(&self, prices: &Prices, is_added: impl Fn(&TopicCounters) -> bool) -> f64 {
        let saving = |broker: &Counters| {
            let sum =
                |is_meant: &dyn Fn(&TopicCounters) -> bool, bytes: fn(&Bytes) -> f64| -> f64 {
                    broker
                        .topics
                        .iter()
                        .filter(|topic| is_meant(topic))
                        .map(|topic| bytes(&topic.bytes))
                        .sum()
                };

            // `now` and `then` are the broker's PUT requests per second, before and after the change.
            let now = puts_per_second(
                broker,
                sum(&|topic| topic.is_relayed, |bytes| bytes.produced.sum()),
            );
            let is_relayed_then = |topic: &TopicCounters| topic.is_relayed || is_added(topic);
            let then = puts_per_second(broker, sum(&is_relayed_then, |bytes| bytes.produced.sum()));
            // The result is exactly 0 if the broker would still have too few bytes to use the relay.
            if then == 0.0 {
                return 0.0;
            }

            // A topic that is relayed already goes directly while the broker has too few such bytes.
            let is_new =
                |topic: &TopicCounters| is_added(topic) && (!topic.is_relayed || now == 0.0);
            // The estimate is that every broker of another rack reads each object once.
            let readers = self
                .brokers
                .iter()
                .filter(|other| other.rack != broker.rack)
                .count();
            let requests = Requests {
                put: then - now,
                get: (then - now) * readers as f64,
                ..Requests::default()
            };
            prices.of_bytes(sum(&is_new, |bytes| bytes.replicated.other_rack))
                - prices.of_requests(requests)
        };
        self.brokers.iter().map(saving).sum()
    }

    fn shown_relay_rate_min(&self) -> String {
        let rate_min = self.brokers.iter().map(relay_rate_min).fold(0.0, f64::max);
        format!("{}/s in relayed topics", shown_bytes(rate_min as u64))
    }

    fn advise_rack(&self, topic: &TopicCounters, prices: &Prices) -> Option<(f64, String)> {
        let consumed = self.flow(topic.bytes.consumed);
        // Consumers in a rack without a replica have to read across in any case.
        let unavoidable = topic.bytes.consumed.sum() * (1.0 - self.coverage.get(&topic.topic)?);
        let saving = prices.of_bytes(consumed.total() - unavoidable);

        let selector = if self
            .brokers
            .iter()
            .all(|broker| broker.selects_replicas_by_rack)
        {
            ""
        } else {
            ", and replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector on the brokers"
        };
        let estimate = if consumed.is_estimate() {
            " (an estimate)"
        } else {
            ""
        };
        (saving >= SAVING_MIN).then(|| {
            (
                saving,
                format!("client.rack on its consumers, set to a broker's rack{selector}{estimate}; share groups always read from leaders"),
            )
        })
    }
}

/// At some prices the requests cost more than the traffic that they save.
fn advise_against_relay(prices: &Prices, relayed: f64, requests_per_month: f64) -> Option<Advice> {
    let saves_per_month = requests_per_month - prices.of_bytes(relayed);
    let text =
        "klamm.replication.relay=false on all topics, since the object store requests cost more than they save"
            .to_owned();
    (relayed > 0.0 && saves_per_month >= SAVING_MIN).then_some(Advice {
        topic: None,
        saves_per_month,
        text,
    })
}

/// Returns the bytes in a second below which a broker sends its relayed topics directly.
fn relay_rate_min(broker: &Counters) -> f64 {
    broker.object_bytes_min * 1000.0 / broker.beat_ms
}

/// Returns the objects that a broker stores in a second at this rate of relayed bytes.
fn puts_per_second(broker: &Counters, rate: f64) -> f64 {
    if rate < relay_rate_min(broker) {
        return 0.0;
    }
    let beat_ms = if rate >= broker.busy_bytes_per_second {
        broker.busy_beat_ms
    } else {
        broker.beat_ms
    };
    1000.0 / beat_ms
}

fn gets_no_advice(topic: &TopicCounters) -> bool {
    topic.topic.starts_with("__") || is_sum(&topic.topic)
}

fn is_sum(topic: &str) -> bool {
    [HIDDEN, DELETED].contains(&topic)
}
