//! Produce while retention deletes as much as is written, and what recycling the files would save.

use std::io::{self, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::Duration;

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::Result;
use crate::load::{Phase, ProduceLoad};
use crate::target::segments::SEGMENT_BYTES;
use crate::target::{Node, Target};
use crate::wire::{BatchShape, PreparedBatch};

const PROMPT_RETENTION: [(&str, &str); 3] = [
    ("log.initial.task.delay.ms", "100"),
    ("log.retention.check.interval.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
];

pub(super) fn scenario(batch_kib: usize) -> Scenario {
    Scenario {
        name: format!("retention-{batch_kib}k"),
        about: format!(
            "{batch_kib} KiB batches to 4 partitions that keep one segment of 32 MiB, over 2 connections; the null \
             broker removes its old files, or overwrites them while they are still cached (recycled); on the whole path it also \
             syncs full segments and sends each batch to one reader"
        ),
        floor: Some(Target::Null),
        is_quick: false,
        metrics: vec![
            Metric::new("CPU s/GB")
                .against_kafka(AtMost(0.15))
                .against_floor(AtMost(1.0)),
            Metric::new("CPU s/GB, recycled"),
            Metric::new("CPU s/GB, whole path"),
            Metric::new("CPU s/GB, whole path, recycled"),
        ],
        rounds_max: u32::MAX,
        run: Box::new(move |stage| {
            let cost = |node: Result<Node>| cpu_per_gb(stage, &node?, batch_kib).map(Some);
            let null =
                |expired, reader| cost(stage.launcher.launch_null_with_retention(expired, reader));
            let values = match stage.target {
                Target::Null => {
                    let reader = Some(start_reader()?);
                    vec![
                        null("removed", None)?,
                        null("recycled", None)?,
                        null("removed", reader)?,
                        null("recycled", reader)?,
                    ]
                }
                _ => vec![cost(stage.fresh(&PROMPT_RETENTION))?, None, None, None],
            };
            Ok(Figures {
                values,
                is_driver_bound: false,
            })
        }),
    }
}

/// Returns the address of a server that reads everything and keeps nothing.
fn start_reader() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || {
                io::copy(
                    &mut BufReader::with_capacity(1 << 20, stream),
                    &mut io::sink(),
                )
            });
        }
    });
    Ok(address)
}

fn cpu_per_gb(stage: &Stage<'_>, node: &Node, batch_kib: usize) -> Result<f64> {
    let load = ProduceLoad::new(
        PreparedBatch::new(BatchShape::filling(batch_kib << 10, 1 << 10)),
        2,
    );
    let bytes = SEGMENT_BYTES.to_string();
    // Counting begins when files are being removed, and lasts for several rounds of that.
    let phase = |phase: Phase| Phase {
        time: phase.time.max(Duration::from_secs(2)),
        bytes: u64::MAX,
    };
    stage.with_topic(
        node,
        4,
        &[("segment.bytes", &bytes), ("retention.bytes", &bytes)],
        |topic| {
            Ok(load
                .measure(node, topic, phase(stage.warm_up()), phase(stage.counted()))?
                .cpu_per_gb())
        },
    )
}
