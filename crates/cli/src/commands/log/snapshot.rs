//! Producer snapshots: `.snapshot` files.

use std::path::Path;

use klamm_backlog::time::format_time;
use klamm_log::ProducerState;
use klamm_log::disk::{RealDisk, read_file};
use klamm_log::dump::read_snapshot;
use serde_json::json;

use crate::commands::log::findings::Report;
use crate::commands::log::index::unreadable;
use crate::terminal::failure::Failure;

/// A producer takes a few dozen bytes; larger files are something else.
const SIZE_MAX: u64 = 1024 * 1024 * 1024;

/// Prints the producers that the partition remembered at the offset in the file's name.
pub(crate) fn dump(report: &mut Report, path: &Path) -> Result<(), Failure> {
    let bytes = read_file(&RealDisk, path, SIZE_MAX).map_err(|error| unreadable(path, &error))?;
    let producers = match read_snapshot(&bytes) {
        Ok(producers) => producers,
        Err(problem) => return report.problem(problem.to_string()),
    };

    for producer in &producers {
        report.entry(describe(producer), || {
            json!({
                "type": "producer",
                "producer_id": producer.producer_id,
                "producer_epoch": producer.producer_epoch,
                "last_sequence": producer.last_sequence(),
                "last_offset": producer.last_offset(),
                "timestamp": producer.last_timestamp,
                "coordinator_epoch": producer.coordinator_epoch,
                "transaction_start": producer.current_transaction_start,
            })
        })?;
    }
    Ok(())
}

fn describe(producer: &ProducerState) -> String {
    let transaction = match producer.current_transaction_start {
        Some(offset) => format!("  transaction open since offset {offset}"),
        None => String::new(),
    };
    format!(
        "  producer {} epoch {}  last sequence {}  last offset {}  {}  coordinator epoch {}{transaction}",
        producer.producer_id,
        producer.producer_epoch,
        producer.last_sequence(),
        producer.last_offset(),
        format_time(producer.last_timestamp),
        producer.coordinator_epoch
    )
}
