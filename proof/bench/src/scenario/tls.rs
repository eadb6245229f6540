//! Produce and fetch through a TLS listener. Neither broker can send from the page cache there.

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage, requests};
use crate::failure::Result;
use crate::load::{FetchLoad, Phase, ProduceLoad, fill};
use crate::wire::{BatchShape, PreparedBatch};

const VALUE_BYTES: usize = 1 << 10;
const BATCH_BYTES: usize = 16 << 10;
const CONNECTIONS: usize = 4;
const SMALL_REQUEST_CONNECTIONS: usize = 16;
const PRODUCED_PARTITIONS: i32 = 16;

pub(super) fn scenarios() -> Vec<Scenario> {
    vec![bulk_scenario(), request_scenario()]
}

fn request_scenario() -> Scenario {
    Scenario {
        name: "tls-requests".to_owned(),
        about: "the load of requests-16 over TLS 1.3 with AES-256-GCM".to_owned(),
        floor: None,
        is_quick: false,
        metrics: vec![Metric::new("requests/CPU s"), Metric::new("requests/s")],
        rounds_max: 3,
        run: Box::new(|stage| {
            let node = stage.launcher.launch_with_tls(stage.target)?;
            // The node is new in every round, so a JVM always needs the long warm-up.
            let stage = Stage {
                is_first: true,
                ..*stage
            };
            requests::measure(&stage, &node, SMALL_REQUEST_CONNECTIONS, 1)
        }),
    }
}

fn bulk_scenario() -> Scenario {
    let cpu = |name| Metric::new(name).against_kafka(AtMost(0.5));
    Scenario {
        name: "tls".to_owned(),
        about: "the loads of produce-16k-16p and fetch-hot over TLS 1.3 with AES-256-GCM"
            .to_owned(),
        floor: None,
        is_quick: false,
        metrics: vec![
            cpu("produce CPU s/GB"),
            Metric::new("produce MB/s"),
            cpu("fetch CPU s/GB"),
            Metric::new("fetch MB/s"),
        ],
        rounds_max: 3,
        run: Box::new(run),
    }
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    let node = stage.launcher.launch_with_tls(stage.target)?;
    // The node is new in every round, so a JVM always needs the long warm-up.
    let warm_up = Stage {
        is_first: true,
        ..*stage
    }
    .warm_up();
    let batch = PreparedBatch::new(BatchShape::filling(BATCH_BYTES, VALUE_BYTES));
    let produced = stage.with_topic(&node, PRODUCED_PARTITIONS, &[], |topic| {
        ProduceLoad::new(batch.clone(), CONNECTIONS).measure(&node, topic, warm_up, stage.counted())
    })?;
    let load = FetchLoad {
        connections: CONNECTIONS,
        partitions_per_request: 1,
        bytes_max: 1 << 20,
    };
    let fetched = stage.with_topic(&node, load.partitions(), &[], |topic| {
        let batches = fill(&node, topic, &batch, stage.scale.fetched_topic_bytes)?;
        load.measure(
            &node,
            topic,
            (&batch, batches),
            warm_up,
            Phase {
                bytes: u64::MAX,
                ..stage.counted()
            },
        )
    })?;
    let values = [produced, fetched].map(|reading| [reading.cpu_per_gb(), reading.mb_per_second()]);
    Ok(Figures {
        is_driver_bound: produced.is_driver_bound || fetched.is_driver_bound,
        ..Figures::new(values.concat())
    })
}
