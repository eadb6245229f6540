//! Which partitions to read, from where, and up to where.

use std::collections::BTreeMap;

use klamm_backlog::offsets::look_up;
use klamm_client::{
    Admin, AutoOffsetReset, Consumer, ConsumerConfig, IsolationLevel, OffsetSpec, StartAt,
    TopicPartition,
};
use klamm_reader::{Boundary, Ranges, ScanError};

use crate::commands::consume::position::Position;
use crate::commands::consume::reader::failure;
use crate::terminal::advice::sort_out;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};

/// The fetch wait of a consumer that reads only existing records. A seek waits for the fetch in flight.
const SCAN_WAIT_MS: i32 = 5;

/// Returns the partitions of the topics: those with these numbers, or all if `numbers` is `None`.
pub(crate) async fn partitions(
    admin: &Admin,
    topics: &[String],
    numbers: Option<&[i32]>,
) -> Result<Vec<TopicPartition>, Failure> {
    // `missing` is one failure that names all topics which the cluster has refused.
    let (topics, missing) = sort_out(admin.describe_topics(topics).await?, |name| {
        format!("topic {name}")
    });
    missing?;

    let mut partitions = Vec::new();
    for (name, topic) in topics {
        let existing: Vec<i32> = topic
            .partitions
            .iter()
            .map(|partition| partition.index)
            .collect();
        let wanted = numbers.unwrap_or(&existing);
        if let Some(number) = wanted.iter().find(|number| !existing.contains(number)) {
            return Err(Failure::new(format!(
                "topic {name} has no partition {number}: it has {}",
                existing.len()
            )));
        }
        partitions.extend(
            wanted
                .iter()
                .map(|number| TopicPartition::new(&name, *number)),
        );
    }
    Ok(partitions)
}

/// Where reading begins.
pub(super) struct Starts {
    pub(super) partitions: Vec<(TopicPartition, StartAt)>,
    /// The ends from which records were counted back. A later end would add records to the count.
    pub(super) counted_ends: Option<BTreeMap<TopicPartition, i64>>,
}

/// Returns where to begin in each partition. A number of records is counted back from `until`.
pub(super) async fn starts(
    admin: &Admin,
    config: &ConsumerConfig,
    partitions: &[TopicPartition],
    position: Position,
    until: Boundary,
) -> Result<Starts, Failure> {
    let same = |start| {
        let starts = partitions
            .iter()
            .map(|partition| (partition.clone(), start));
        Ok(Starts {
            partitions: starts.collect(),
            counted_ends: None,
        })
    };
    let ranges = match position {
        Position::Beginning => return same(StartAt::Earliest),
        Position::End => return same(StartAt::Latest),
        // `ranges` clamps an offset to the end, which for `read_committed` is the last stable offset. An offset
        // beyond that is in the log, and its records may still come.
        Position::Offset(_) => {
            let whole_log = ConsumerConfig {
                isolation_level: IsolationLevel::ReadUncommitted,
                ..config.clone()
            };
            ranges(admin, &whole_log, partitions, position, Boundary::End).await?
        }
        _ => ranges(admin, config, partitions, position, until).await?,
    };

    let mut starts = Vec::new();
    let mut ends = BTreeMap::new();
    for (partition, range) in ranges {
        starts.push((partition.clone(), StartAt::Offset(range.start)));
        ends.insert(partition, range.end);
    }
    Ok(Starts {
        partitions: starts,
        counted_ends: matches!(position, Position::BeforeEnd(_)).then_some(ends),
    })
}

/// Returns the offsets between two places, for a consumer with these settings. It says so if an
/// offset to begin at is not in the log.
pub(crate) async fn ranges(
    admin: &Admin,
    config: &ConsumerConfig,
    partitions: &[TopicPartition],
    from: Position,
    until: Boundary,
) -> Result<Ranges, Failure> {
    // Only `BeforeEnd` has no boundary. It begins with the whole log, which is shortened below.
    let start = from.boundary().unwrap_or(Boundary::Beginning);
    let mut ranges =
        klamm_reader::ranges(admin, partitions, config.isolation_level, start, until).await?;

    match from {
        Position::Offset(offset) => {
            // The offset was clamped to each partition's log. One example is shown for each direction.
            let moved = |is_moved: fn(i64, i64) -> bool| {
                ranges
                    .iter()
                    .find(|(_, range)| is_moved(range.start, offset))
            };
            if let Some((partition, range)) = moved(|start, wanted| start > wanted) {
                note(&format!(
                    "{partition} begins at offset {}: earlier records have been deleted",
                    range.start
                ));
            }
            if let Some((partition, range)) = moved(|start, wanted| start < wanted) {
                note(&format!(
                    "{partition} ends at offset {}, before offset {offset}",
                    range.start
                ));
            }
        }
        Position::BeforeEnd(count) => {
            // Transaction markers and compaction leave gaps in the offsets, so the records are counted by reading.
            let counter = Consumer::new(for_scanning(config.clone()));
            let mut counter = counter.map_err(|error| Failure::new(error.to_string()))?;
            klamm_reader::keep_last(&mut counter, &mut ranges, count)
                .await
                .map_err(|error| match error {
                    ScanError::Consume(error) => failure(error),
                    other => Failure::new(other.to_string()),
                })?;
        }
        _ => {}
    }
    Ok(ranges)
}

/// Returns the settings of a consumer that reads ranges of existing records, without a group.
pub(crate) fn for_scanning(config: ConsumerConfig) -> ConsumerConfig {
    ConsumerConfig {
        group_id: None,
        enable_auto_commit: false,
        enable_partition_eof: true,
        allow_auto_create_topics: false,
        auto_offset_reset: AutoOffsetReset::Earliest,
        fetch_max_wait_ms: SCAN_WAIT_MS,
        ..config
    }
}

/// Says so if a reader of committed records will end before the end of the log.
pub(crate) async fn note_open_transactions(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<(), Failure> {
    if let held @ 1.. = klamm_reader::held_back(admin, partitions).await? {
        note(&format!(
            "an open transaction holds back the newest {} from read_committed consumers",
            counted(held, "offset")
        ));
    }
    Ok(())
}

/// Returns the current end offset of each partition.
pub(super) async fn ends(
    admin: &Admin,
    partitions: &[TopicPartition],
    isolation_level: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let mut offsets = look_up(admin, partitions, OffsetSpec::Latest, isolation_level).await?;
    for partition in partitions {
        offsets.entry(partition.clone()).or_insert(0);
    }
    Ok(offsets)
}
