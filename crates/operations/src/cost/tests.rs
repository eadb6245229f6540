//! The prices and the advice for made-up measurements.

use super::measurement::{Bytes, Counters, Routes, TopicCounters};
use super::*;

const MIB: f64 = (1 << 20) as f64;

/// A topic that a broker leads at this rate, with three replicas in three racks, and one group of unknown racks.
fn topic(name: &str, rate: f64) -> TopicCounters {
    let unknown = Routes {
        unknown: rate,
        ..Routes::default()
    };
    let replicated = Routes {
        other_rack: 2.0 * rate,
        ..Routes::default()
    };
    TopicCounters {
        topic: name.to_owned(),
        is_relayed: false,
        bytes: Bytes {
            produced: unknown,
            consumed: unknown,
            replicated,
        },
        batches: 0.0,
    }
}

fn broker(rack: &str, topics: &[TopicCounters]) -> Counters {
    Counters {
        rack: Some(rack.to_owned()),
        has_store: true,
        selects_replicas_by_rack: true,
        beat_ms: 200.0,
        busy_beat_ms: 125.0,
        busy_bytes_per_second: 100.0 * MIB,
        object_bytes_min: MIB / 4.0,
        topics: topics.to_vec(),
        ..Counters::default()
    }
}

fn three_brokers(topics: &[TopicCounters]) -> Measurement {
    Measurement {
        brokers: ["a", "b", "c"].map(|rack| broker(rack, topics)).into(),
        racks: 3,
        partition_counts: topics
            .iter()
            .map(|topic| (topic.topic.clone(), 3))
            .collect(),
        coverage: topics
            .iter()
            .map(|topic| (topic.topic.clone(), 1.0))
            .collect(),
        strange_racks: Vec::new(),
        gaps: Vec::new(),
    }
}

/// Returns the topic, the rounded saving and the first word of each piece of advice.
fn advice(bill: &Bill) -> Vec<(&str, i64, &str)> {
    let shown = bill.advice.iter().map(|advice| {
        let word = advice.text.split([' ', ',']).next().unwrap();
        (
            advice.topic.as_deref().unwrap_or("*"),
            advice.saves_per_month.round() as i64,
            word,
        )
    });
    shown.collect()
}

#[test]
fn a_month_is_priced_and_clients_of_unknown_racks_are_estimated() {
    // 1 MiB/s is 2,566.4 GB in 730 hours, or 51.33 dollars. The brokers lead 30 MiB/s.
    let bill = three_brokers(&[topic("orders", 10.0 * MIB)])
        .bill(Prices::default())
        .unwrap();
    let orders = &bill.topics[0];
    let shown = [orders.produced, orders.replicated, orders.consumed].map(Flow::shown);
    assert_eq!(shown, ["~21.0 MB/s", "62.9 MB/s", "~21.0 MB/s"]);
    assert_eq!(orders.per_month.round(), 5133.0);
    // Each broker would pay 65.70 for 5 PUTs a second, and 10.51 for 10 GETs.
    assert_eq!(
        advice(&bill),
        [
            ("orders", 3080 - 229, "klamm.replication.relay=true"),
            ("orders", 1027, "client.rack")
        ]
    );
}

#[test]
fn the_relay_is_advised_with_what_the_measured_batches_need() {
    let relay_advice = |rate: f64, batch_bytes: f64| {
        let clicks = TopicCounters {
            batches: rate / batch_bytes,
            ..topic("clicks", rate)
        };
        let bill = three_brokers(&[clicks]).bill(Prices::default()).unwrap();
        let mut texts = bill.advice.into_iter().map(|advice| advice.text);
        texts.find(|text| text.contains("relay=true")).unwrap()
    };

    let small = relay_advice(2.5e6, 16_000.0);
    assert!(
        small.contains("need 102 batches in flight") && small.contains("set batch.size"),
        "{small}"
    );
    let large = relay_advice(3e6, 1e6);
    assert!(
        large
            .contains("idempotent librdkafka producer allows 1 in flight, so first add partitions"),
        "{large}"
    );
    assert!(!relay_advice(1.5e6, 1e6).contains("in flight"));
}

#[test]
fn small_topics_pay_only_together_and_the_clusters_own_never() {
    let mut topics = [
        topic("a", MIB),
        topic("b", MIB),
        topic("__consumer_offsets", 10.0 * MIB),
    ];
    topics
        .iter_mut()
        .for_each(|topic| topic.bytes.consumed = Routes::default());
    let bill = three_brokers(&topics).bill(Prices::default()).unwrap();
    assert_eq!(
        advice(&bill),
        [
            ("*", 616 - 229, "klamm.replication.relay=true"),
            ("a", 0, "relaying"),
            ("b", 0, "relaying")
        ]
    );
}

#[test]
fn a_busy_broker_pays_for_its_shorter_beat() {
    let saving = |busy_bytes_per_second| {
        let mut measurement = three_brokers(&[topic("a", 10.0 * MIB)]);
        measurement
            .brokers
            .iter_mut()
            .for_each(|broker| broker.busy_bytes_per_second = busy_bytes_per_second);
        measurement.bill(Prices::default()).unwrap().advice[0].saves_per_month
    };
    // Five beats a second cost the three brokers 229, and eight cost three fifths more.
    assert_eq!((saving(11.0 * MIB) - saving(9.0 * MIB)).round(), 137.0);
}

#[test]
fn a_relayed_topic_pays_for_the_requests_and_is_named_if_it_goes_directly() {
    let relayed = |name, direct: f64, store: f64| {
        let replicated = Routes {
            other_rack: direct * MIB,
            store: store * MIB,
            ..Routes::default()
        };
        TopicCounters {
            is_relayed: true,
            bytes: Bytes {
                replicated,
                ..Bytes::default()
            },
            ..topic(name, 0.0)
        }
    };
    let mut measurement = three_brokers(&[relayed("well", 0.0, 3.0), relayed("ill", 1.0, 1.0)]);
    measurement.brokers[0].requests.put = 10.0;
    let bill = measurement.bill(Prices::default()).unwrap();
    let costs: Vec<_> = bill
        .topics
        .iter()
        .map(|topic| (&*topic.topic, topic.per_month.round()))
        .collect();
    assert_eq!(
        (costs, bill.total.per_month.round()),
        (vec![("ill", 187.0), ("well", 99.0)], 285.0)
    );
    assert!(
        bill.advice[0]
            .text
            .starts_with("the topic uses relay replication, but 50 %"),
        "{:?}",
        bill.advice
    );
    assert_eq!(bill.advice.len(), 1);
    measurement.strange_racks.push("zone1".to_owned());
    let bill = measurement
        .bill(Prices {
            gigabyte: 0.0,
            ..Prices::default()
        })
        .unwrap();
    assert_eq!(
        advice(&bill),
        [
            ("*", 131, "klamm.replication.relay=false"),
            ("*", 0, "klamm.rack.subnets")
        ]
    );
}

#[test]
fn a_rack_without_a_replica_saves_nothing_by_client_rack() {
    let mut lone = topic("lone", 10.0 * MIB);
    lone.bytes.replicated = Routes::default();
    let mut measurement = three_brokers(&[lone]);
    measurement.coverage.insert("lone".to_owned(), 1.0 / 3.0);
    assert_eq!(advice(&measurement.bill(Prices::default()).unwrap()), []);
}

#[test]
fn rates_survive_a_restart_and_a_topic_that_is_created_again() {
    let reading = |since_ms, uptime_ms, bytes| Counters {
        since_ms,
        uptime_ms,
        ..broker("a", &[topic("t", bytes)])
    };
    let earlier = reading(1, 8000, 500.0);
    let rate = |now: Counters| {
        now.rates_since(Some(&earlier)).topics[0]
            .bytes
            .produced
            .unknown
    };
    let readings = [
        reading(1, 10_000, 700.0),
        reading(1, 10_000, 60.0),
        reading(2, 1000, 600.0),
    ];
    assert_eq!(readings.map(rate), [100.0, 30.0, 600.0]);
}

#[test]
fn a_deleted_topic_keeps_its_share_of_the_requests() {
    let relayed = |store| Bytes {
        replicated: Routes {
            store,
            ..Routes::default()
        },
        ..Bytes::default()
    };
    let named = |name, store| TopicCounters {
        bytes: relayed(store),
        ..topic(name, 0.0)
    };
    let earlier = Counters {
        uptime_ms: 1000,
        ..broker("a", &[named("gone", 600.0), named("kept", 100.0)])
    };
    let mut now = Counters {
        uptime_ms: 2000,
        deleted_topics: relayed(800.0),
        ..broker("a", &[named("kept", 200.0)])
    };
    now.requests.put = 10.0;
    let shares = |earlier| {
        let measurement = Measurement {
            brokers: vec![now.clone().rates_since(earlier)],
            ..three_brokers(&[])
        };
        let bill = measurement.bill(Prices::default()).unwrap();
        let percent = |cost: &TopicCost| 100.0 * cost.per_month / bill.requests_per_month;
        Vec::from_iter(
            bill.topics
                .iter()
                .map(|cost| format!("{} {:.0}", cost.topic, percent(cost))),
        )
    };
    assert_eq!(shares(None), ["(deleted) 80", "kept 20"]);
    assert_eq!(shares(Some(&earlier)), ["(deleted) 67", "kept 33"]);
}

#[test]
fn a_cluster_in_one_rack_has_no_bill() {
    let refusal = Measurement {
        racks: 1,
        ..three_brokers(&[])
    }
    .bill(Prices::default())
    .unwrap_err();
    assert!(refusal.contains("broker.rack"));
    assert!(
        ["-1", "NaN", "inf", "0,02", ""]
            .iter()
            .all(|text| Prices::parse(text).is_err())
    );
}
