//! Shows where the unfinished records of a share group stand.
//!
//! A record is running while a member holds it, and waiting until its next delivery. It is unwritten if it was given up
//! and is not in the dead-letter topic yet.

use klamm_backlog::shares::{Counts, PartitionState, Range, Standing, States};
use klamm_backlog::time::shown_duration;
use klamm_client::TopicPartition;
use serde_json::{Value, json};

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

/// A table has at most this many ranges; JSON has all.
const ROWS_MAX: usize = 20;

/// Prints nothing unless a record is running, waiting or given up.
pub(crate) fn print(output: &mut Output, states: &States) -> Result<(), Failure> {
    let Counts {
        ready,
        running,
        waiting,
        unwritten,
        ..
    } = counts(states);
    if running + waiting + unwritten == 0 {
        return Ok(());
    }
    output.line(format!(
        "{ready} ready, {running} running, {waiting} waiting for a retry, {unwritten} waiting to be \
         dead-lettered"
    ))?;
    print_ranges(output, states)?;

    for (partition, state) in states {
        if let Some(problem) = &state.dead_letter_problem {
            output.line(format!(
                "cannot write the dead-letter records of {partition}: {}",
                printable(problem)
            ))?;
        }
    }
    Ok(())
}

/// Prints the records that are running, waiting or given up.
pub(crate) fn print_ranges(output: &mut Output, states: &States) -> Result<(), Failure> {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        "OFFSETS",
        "STATE",
        ">DELIVERIES",
        ">RETRY IN",
    ]);
    let ranges = unfinished(states);
    for (partition, range) in ranges.iter().take(ROWS_MAX) {
        table.row([
            partition.topic.to_string(),
            partition.partition.to_string(),
            match range.count() {
                1 => range.first_offset.to_string(),
                _ => format!("{}-{}", range.first_offset, range.last_offset),
            },
            name_of(range.standing).to_owned(),
            range.delivery_count.to_string(),
            match range.standing {
                Standing::Waiting => shown_duration(range.wait_ms),
                _ => "-".to_owned(),
            },
        ]);
    }

    if !ranges.is_empty() {
        output.line(table.render())?;
    }
    if ranges.len() > ROWS_MAX {
        output.line(format!(
            "and {} more offset ranges, which --json lists",
            ranges.len() - ROWS_MAX
        ))?;
    }
    Ok(())
}

pub(crate) fn as_json(states: &States) -> Value {
    let counts = counts(states);
    let ranges = unfinished(states).into_iter().map(|(partition, range)| {
        let problem = if range.standing == Standing::Unwritten {
            states[partition].dead_letter_problem.as_ref()
        } else {
            None
        };
        json!({
            "topic": *partition.topic,
            "partition": partition.partition,
            "first_offset": range.first_offset,
            "last_offset": range.last_offset,
            "state": name_of(range.standing),
            "deliveries": range.delivery_count,
            "wait_ms": range.wait_ms,
            "problem": problem,
        })
    });
    json!({
        "ready": counts.ready,
        "running": counts.running,
        "waiting": counts.waiting,
        "unwritten": counts.unwritten,
        "ranges": ranges.collect::<Value>(),
    })
}

fn counts(states: &States) -> Counts {
    states.values().map(PartitionState::counts).sum()
}

fn unfinished(states: &States) -> Vec<(&TopicPartition, &Range)> {
    let ranges = states
        .iter()
        .flat_map(|(partition, state)| state.ranges.iter().map(move |range| (partition, range)));
    ranges
        .filter(|(_, range)| !matches!(range.standing, Standing::Finished | Standing::Ready))
        .collect()
}

fn name_of(standing: Standing) -> &'static str {
    match standing {
        Standing::Running => "running",
        Standing::Waiting => "waiting",
        Standing::Unwritten => "unwritten",
        _ => "ready",
    }
}
