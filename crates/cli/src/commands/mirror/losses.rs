//! The losses of a fail-over, as `promote` and `drill` print them.

use klamm_exact::Report;
use serde_json::{Value, json};

use super::status;
use crate::terminal::count::counted;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

/// Whether the fail-over has happened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tense {
    Past,
    Conditional,
}

/// Returns the number of offsets that are not copied; `None` if that of a topic is unknown.
pub(super) fn lost(report: &Report) -> Option<u64> {
    let is_read = !report.status.topics.is_empty() || report.status.problems.is_empty();
    let lags = report
        .status
        .topics
        .iter()
        .map(|topic| topic.lag_records.map(i64::unsigned_abs));
    if is_read {
        lags.sum::<Option<u64>>()
    } else {
        None
    }
}

pub(super) fn render(report: &Report, tense: Tense) -> String {
    let mut lines = vec![summary(report, tense)];
    lines.extend(
        report
            .status
            .problems
            .iter()
            .map(|problem| format!("problem: {problem}")),
    );
    if tense == Tense::Past && !report.active_groups.is_empty() {
        let groups = report.active_groups.join(", ");
        lines.push(format!(
            "These groups still have members in the source cluster, and any offsets that they commit from now on \
             are not copied: {groups}"
        ));
    }

    let mut text: String = lines
        .iter()
        .map(|line| format!("{}\n", printable(line)))
        .collect();

    // A fail-over aborts the transactions that are open on the target.
    let aborted = if tense == Tense::Past {
        "TRANSACTION ABORTED IN"
    } else {
        "TRANSACTION OPEN IN"
    };
    let open = report.open_transactions.iter();
    let groups = report.status.groups.iter();
    text += &missing(report);
    text += &table(
        [aborted, ">PRODUCER", ">FROM"],
        open.map(|transaction| {
            [
                transaction.partition.to_string(),
                transaction.producer_id.to_string(),
                transaction.first_offset.to_string(),
            ]
        }),
    );
    text += &table(
        ["GROUP", ">READS AGAIN", "STATE"],
        groups.map(|group| {
            [
                group.group.clone(),
                number(group.repeated_records),
                group.state.clone(),
            ]
        }),
    );
    text + &table(
        ["LEFT OUT", "WHY"],
        report.status.skipped.iter().map(|skipped| {
            [
                format!("{} {}", skipped.kind, skipped.name),
                skipped.reason.clone(),
            ]
        }),
    )
}

fn summary(report: &Report, tense: Tense) -> String {
    let amount = lost(report).map_or_else(
        || "an unknown number of offsets".to_owned(),
        |offsets| counted(offsets, "offset"),
    );
    let label = if tense == Tense::Past {
        "Not copied"
    } else {
        "Would be lost"
    };

    match report.silence_ms {
        Some(ms) if report.source_error.is_some() => format!(
            "{label}: {amount}, plus everything that was written to the source after the mirror last saw \
             it, {:.1} s ago.",
            ms as f64 / 1000.0
        ),
        _ => format!("{label}: {amount}."),
    }
}

fn missing(report: &Report) -> String {
    if report.status.is_exact {
        let rows = report.missing.iter().map(|(name, range)| {
            [
                name.to_string(),
                range.start.to_string(),
                (range.end - 1).to_string(),
            ]
        });
        return table(["NOT COPIED", ">FROM", ">TO"], rows);
    }

    let behind = report
        .status
        .topics
        .iter()
        .filter(|topic| topic.lag_records != Some(0));
    table(
        ["NOT COPIED", ">OFFSETS"],
        behind.map(|topic| [topic.topic.clone(), number(topic.lag_records)]),
    )
}

fn number(number: Option<i64>) -> String {
    number.map_or_else(|| "unknown".to_owned(), |number| number.to_string())
}

/// Returns nothing for a table without rows.
fn table<const N: usize>(
    head: [&'static str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new(&head);
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return String::new();
    }
    for row in rows {
        table.row(row);
    }
    format!("\n{}", table.render())
}

pub(super) fn to_json(report: &Report) -> Value {
    let missing = report.missing.iter().map(|(name, range)| {
        json!({ "topic": &*name.topic, "partition": name.partition, "from": range.start, "to": range.end - 1 })
    });
    let open = report.open_transactions.iter().map(|transaction| {
        let name = &transaction.partition;
        json!({ "topic": &*name.topic, "partition": name.partition, "producer_id": transaction.producer_id, "from": transaction.first_offset })
    });
    let ends = report.copy_ends.iter().map(
        |(name, end)| json!({ "topic": &*name.topic, "partition": name.partition, "offset": end }),
    );

    let mut value = status::to_json(&report.status);
    value["lost_offsets"] = lost(report).into();
    value["copy_ends"] = ends.collect();
    value["missing"] = missing.collect();
    value["open_transactions"] = open.collect();
    value["source_error"] = report.source_error.clone().into();
    value["source_fenced"] = report.is_source_fenced.into();
    value["source_seen_ms_ago"] = report.silence_ms.into();
    value["groups_active_in_source"] = report.active_groups.clone().into();
    value
}
