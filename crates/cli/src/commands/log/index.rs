//! The indexes beside a segment: `.index`, `.timeindex`, `.txnindex`.

use std::io;

use klamm_backlog::time::format_time;
use klamm_log::TimestampOffset;
use klamm_log::disk::File;
use klamm_log::dump::{read_offset_index, read_time_index, read_transaction_index};
use serde_json::json;

use crate::commands::log::findings::Report;
use crate::terminal::failure::Failure;

/// Prints an offset index.
pub(crate) fn dump_offsets(
    report: &mut Report,
    file: &dyn File,
    base_offset: i64,
) -> Result<(), Failure> {
    let entries = match read_offset_index(file, base_offset) {
        Ok(entries) => entries,
        Err(error) => return report.problem(error.to_string()),
    };

    for entry in &entries {
        let text = format!("  offset {}  at byte {}", entry.offset, entry.position);
        report.entry(
            text,
            || json!({ "type": "offset", "offset": entry.offset, "position": entry.position }),
        )?;
    }
    Ok(())
}

/// Prints a time index.
pub(crate) fn dump_times(
    report: &mut Report,
    file: &dyn File,
    base_offset: i64,
) -> Result<(), Failure> {
    let entries = match read_time_index(file, base_offset) {
        Ok(entries) => entries,
        Err(error) => return report.problem(error.to_string()),
    };

    let describe = |entry: &TimestampOffset| {
        format!(
            "  {}  offset {}",
            format_time(entry.timestamp),
            entry.offset
        )
    };
    for entry in &entries {
        report.entry(
            describe(entry),
            || json!({ "type": "time", "timestamp": entry.timestamp, "offset": entry.offset }),
        )?;
    }
    Ok(())
}

/// Prints the aborted transactions of a segment.
pub(crate) fn dump_aborted(report: &mut Report, file: &dyn File) -> Result<(), Failure> {
    let aborted = match read_transaction_index(file) {
        Ok(aborted) => aborted,
        Err(error) => return report.problem(error.to_string()),
    };

    for transaction in aborted {
        let text = format!(
            "  producer {}  offsets {}-{} aborted  last stable offset {}",
            transaction.producer_id,
            transaction.first_offset,
            transaction.last_offset,
            transaction.last_stable_offset
        );
        report.entry(text, || {
            json!({
                "type": "aborted",
                "producer_id": transaction.producer_id,
                "first_offset": transaction.first_offset,
                "last_offset": transaction.last_offset,
                "last_stable_offset": transaction.last_stable_offset,
            })
        })?;
    }
    Ok(())
}

/// Returns the failure for a file that cannot be read, with the system's reason.
pub(crate) fn unreadable(path: &std::path::Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot read {}: {error}", path.display()))
}
