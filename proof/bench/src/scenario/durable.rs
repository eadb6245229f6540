//! This scenario measures a single node's default, where each acknowledgement waits for a sync.

use super::{Figures, Metric, Scenario, Stage};
use crate::failure::Result;
use crate::load::ProduceLoad;
use crate::wire::{Acks, BatchShape, PreparedBatch};

const RECORD_BYTES: usize = 1 << 10;

#[derive(Clone, Copy)]
struct Variant {
    producers: usize,
    partitions: i32,
    records_per_request: usize,
}

pub(super) fn scenarios() -> Vec<Scenario> {
    let variants = [
        (1, 1, 1),
        (64, 1, 1),
        (64, 16, 1),
        (64, 16, 16),
        (64, 16, 256),
    ];
    let variants = variants.map(|(producers, partitions, records_per_request)| Variant {
        producers,
        partitions,
        records_per_request,
    });
    variants.map(scenario).into()
}

fn scenario(variant: Variant) -> Scenario {
    let Variant {
        producers,
        partitions,
        records_per_request,
    } = variant;
    Scenario {
        name: format!("durable-{producers}c-{partitions}p-{records_per_request}k"),
        about: format!(
            "{producers} producers that each wait for a request of {records_per_request} KiB with acks=all, to \
             {partitions} partitions of one node, with and without klamm.durable.writes.enable"
        ),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("requests/s by default"),
            Metric::new("requests/s without syncs"),
        ],
        rounds_max: u32::MAX,
        run: Box::new(move |stage| {
            let by_default = requests_per_second(stage, variant, "true")?;
            let without_syncs = requests_per_second(stage, variant, "false")?;
            Ok(Figures::new([by_default, without_syncs]))
        }),
    }
}

fn requests_per_second(stage: &Stage<'_>, variant: Variant, is_durable: &str) -> Result<f64> {
    let node = stage.fresh(&[("klamm.durable.writes.enable", is_durable)])?;
    let shape = match variant.records_per_request {
        1 => BatchShape::single(RECORD_BYTES),
        count => BatchShape::filling(count * RECORD_BYTES, RECORD_BYTES),
    };
    let load = ProduceLoad {
        depth: 1,
        acks: Acks::All,
        ..ProduceLoad::new(PreparedBatch::new(shape), variant.producers)
    };
    stage.with_topic(&node, variant.partitions, &[], |topic| {
        let reading = load.measure(&node, topic, stage.warm_up(), stage.counted())?;
        Ok(reading.requests / reading.seconds)
    })
}
