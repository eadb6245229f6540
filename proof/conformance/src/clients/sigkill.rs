//! SIGKILL under load: a process that dies loses nothing that it acknowledged, since the page cache survives
//! it.

use super::numbered::{Numbered, Producer};
use crate::nodes::Software;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::Verdict;

pub(crate) const CHECKS: &[Check] = &[
    Check::new("sigkill", "acks-1", Needs::Program, |stage| {
        kills(stage, false)
    }),
    Check::new("sigkill", "idempotent", Needs::Program, |stage| {
        kills(stage, true)
    }),
];

/// How often, usually and in a full run. Kafka needs half a minute for each.
fn kill_count(stage: &Stage<'_>, software: &Software) -> usize {
    match software {
        Software::Klamm(_) => stage.records(5, 20),
        Software::Kafka => stage.records(1, 5),
    }
}

fn kills(stage: &Stage<'_>, is_idempotent: bool) -> Verdict {
    let software = stage.software()?;
    let mut node = stage.node(software, &[])?;
    node.start()?;

    let topic = stage.own("numbered");
    let what = Numbered {
        bootstrap: &node.address().to_string(),
        topic,
        is_idempotent,
        replication_factor: 1,
        rate: 0,
    };
    let producer = Producer::start(stage, what)?;
    let count = kill_count(stage, software);
    for kill in 0..count {
        // Never at the same point of a batch, a segment or a checkpoint.
        producer
            .wait_for(2_000 + kill * 12_370 % 20_000)
            .map_err(|fault| fault.with_log_of(&node))?;
        node.kill()?;
        node.start()?;
    }
    producer
        .wait_for(1)
        .map_err(|fault| fault.with_log_of(&node))?;
    let records = producer.finish()?;
    stage.report(format!(
        "{count} times, {records} records acknowledged, none lost"
    ))?;
    node.stop()?;
    Ok(())
}
