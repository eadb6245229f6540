//! The cost and the latency of an ordinary load on three nodes, with real clients, and its variants.

use std::time::Duration;

use klamm_peers::everyday::Clients;

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::load::everyday::{
    Everyday, LONE_RATE, PARTITIONS, RATE, Round, SETTINGS, is_warm, warm_up,
};
use crate::target::{Cluster, Target};

const WARM_UP_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
struct Variant {
    name: &'static str,
    about: &'static str,
    per_second: u32,
    partitions: i32,
    clients: Clients,
    topic_settings: &'static [(&'static str, &'static str)],
    has_tls: bool,
}

const PLAIN: Variant = Variant {
    name: "2000-into-96",
    about: "2,000 keyed records/s of 1,000 bytes from 20 franz-go producers into 96 partitions of three \
            replicas, read by two groups; timed from when each was due until a group has it",
    per_second: RATE,
    partitions: PARTITIONS,
    clients: Clients::Plain,
    topic_settings: &[],
    has_tls: false,
};

const fn slow(name: &'static str, partitions: i32) -> Variant {
    Variant {
        name,
        about: "the same at 500 records/s",
        per_second: 500,
        partitions,
        ..PLAIN
    }
}

const fn with(name: &'static str, clients: Clients, about: &'static str) -> Variant {
    Variant {
        name,
        about,
        clients,
        ..PLAIN
    }
}

const VARIANTS: [Variant; 14] = [
    PLAIN,
    Variant {
        name: "2000-into-9600",
        about: "the same with 9,600 partitions",
        partitions: 100 * PARTITIONS,
        ..PLAIN
    },
    slow("500-into-6", 6),
    slow("500-into-960", 960),
    Variant {
        per_second: LONE_RATE,
        ..with(
            "lone",
            Clients::Lone,
            "20 records/s from one producer without a linger, timed from sending",
        )
    },
    with(
        "transactions",
        Clients::Transactions,
        "the everyday load in transactions of 100 ms",
    ),
    with(
        "shares",
        Clients::Shares,
        "the everyday load, read by share groups",
    ),
    with(
        "lz4",
        Clients::Lz4,
        "the everyday load, compressed with lz4",
    ),
    with(
        "zstd",
        Clients::Zstd,
        "the everyday load, compressed with zstd",
    ),
    Variant {
        per_second: 100_000,
        partitions: 6,
        ..with(
            "small",
            Clients::Small,
            "100,000 records/s of 100 bytes into 6 partitions",
        )
    },
    with(
        "java",
        Clients::Java,
        "the everyday load with Java's clients",
    ),
    with(
        "librdkafka",
        Clients::Librdkafka,
        "the everyday load with librdkafka, driven from Python",
    ),
    Variant {
        topic_settings: &[("flush.messages", "1")],
        ..with(
            "flush",
            Clients::Plain,
            "the everyday load with flush.messages=1",
        )
    },
    Variant {
        has_tls: true,
        ..with(
            "tls",
            Clients::Plain,
            "the everyday load with TLS, between nodes too",
        )
    },
];

pub(super) fn scenarios() -> Vec<Scenario> {
    let scenario = |variant: Variant| {
        let aimed = |name, goal| match variant.name == PLAIN.name {
            true => Metric::new(name).against_kafka(AtMost(goal)),
            false => Metric::new(name),
        };
        Scenario {
            name: format!("everyday-{}", variant.name),
            about: variant.about.to_owned(),
            floor: None,
            is_quick: false,
            metrics: vec![
                Metric::new("cores"),
                Metric::new("clients' cores"),
                Metric::new("stolen cores"),
                Metric::new("MiB"),
                Metric::new("p50 ms"),
                aimed("p99 ms", 0.1),
            ],
            rounds_max: u32::MAX,
            run: Box::new(move |stage| run(stage, variant)),
        }
    };
    VARIANTS.map(scenario).into()
}

fn run(stage: &Stage<'_>, variant: Variant) -> Result<Figures> {
    let kind = if variant.has_tls {
        "everyday with TLS"
    } else {
        "everyday"
    };
    let cluster = stage.cluster_of_kind(kind, || {
        let mut cluster = Cluster::create(stage.launcher, stage.target, &SETTINGS)?;
        if variant.has_tls {
            cluster.add_tls(stage.launcher)?;
        }
        Ok(cluster)
    })?;
    let window = 2 * stage.scale.counted;
    let (mut cluster, settings) = (cluster.borrow_mut(), variant.topic_settings);
    stage.with_replicated_topic(
        &mut cluster,
        variant.partitions,
        settings,
        |cluster, topic| {
            let mut load = Everyday::start(cluster, topic, variant.clients)?;
            // The clients connect in this round. Java's are compiled, and share groups spread their partitions.
            let is_slow = matches!(variant.clients, Clients::Java | Clients::Shares);
            load.round(
                variant.per_second,
                if is_slow { 3 * window } else { window },
            )?;
            if stage.is_first && stage.target == Target::Kafka {
                // A lone record's path would not be compiled at its own rate.
                let windows = warm_up(WARM_UP_MAX, || load.round(RATE, window))?;
                if !is_warm(&windows) {
                    return Err(Failure::Other(format!(
                        "the cost still falls after {WARM_UP_MAX:?}"
                    )));
                }
            }
            let Round {
                cores,
                client_cores,
                stolen_cores,
                mib,
                p50_ms,
                p99_ms,
                ..
            } = load.round(variant.per_second, window)?;
            Ok(Figures::new([
                cores,
                client_cores,
                stolen_cores,
                mib,
                p50_ms,
                p99_ms,
            ]))
        },
    )
}
