//! The offsets between two boundaries, as far as the log has them.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_backlog::Error;
use klamm_backlog::offsets::{Offsets, look_up};
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};

/// For each partition, the offsets to read.
pub type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// A place in every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boundary {
    /// The log start offset.
    Beginning,
    /// The end of the log; for committed records, the first open transaction.
    End,
    /// This offset.
    Offset(i64),
    /// The first record at or after a time, in milliseconds since 1970.
    Time(i64),
}

/// Returns the offsets from one boundary up to the other, which is left out. A boundary beyond
/// either end of a log stands for that end.
///
/// # Errors
/// The cluster does not answer, or refuses a partition.
pub async fn ranges(
    admin: &Admin,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
    from: Boundary,
    until: Boundary,
) -> Result<Ranges, Error> {
    let list = |spec| look_up(admin, partitions, spec, isolation);
    let starts = list(OffsetSpec::Earliest).await?;
    let ends = list(OffsetSpec::Latest).await?;
    let from_times = at_time(admin, partitions, isolation, from).await?;
    let until_times = at_time(admin, partitions, isolation, until).await?;

    let mut ranges = Ranges::new();
    for (partition, end) in ends {
        // The two offsets come from separate requests, and `clamp` panics if the start is above the end.
        let start = starts.get(&partition).map_or(0, |start| end.min(*start));
        let offset = |boundary, times: &Offsets| match boundary {
            Boundary::Beginning => start,
            Boundary::End => end,
            Boundary::Offset(offset) => offset.clamp(start, end),
            // A partition has no offset for a time after its last record.
            Boundary::Time(_) => times
                .get(&partition)
                .map_or(end, |at| end.min(start.max(*at))),
        };

        let first = offset(from, &from_times);
        // Boundaries in the wrong order give an empty range.
        let last = offset(until, &until_times).max(first);
        ranges.insert(partition, first..last);
    }
    Ok(ranges)
}

/// Returns the number of offsets that open transactions keep from readers of committed records.
///
/// # Errors
/// The cluster does not answer, or refuses a partition.
pub async fn held_back(admin: &Admin, partitions: &[TopicPartition]) -> Result<u64, Error> {
    let list_ends = |isolation| look_up(admin, partitions, OffsetSpec::Latest, isolation);

    // In this order, a record that arrives between the two calls does not look held back.
    let ends = list_ends(IsolationLevel::ReadUncommitted).await?;
    let stable_ends = list_ends(IsolationLevel::ReadCommitted).await?;
    Ok(ends
        .iter()
        .filter_map(|(name, end)| u64::try_from(end - stable_ends.get(name)?).ok())
        .sum())
}

/// Returns the offsets of a boundary that is a time; none for any other.
async fn at_time(
    admin: &Admin,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
    boundary: Boundary,
) -> Result<Offsets, Error> {
    match boundary {
        Boundary::Time(ms) => {
            look_up(admin, partitions, OffsetSpec::Timestamp(ms), isolation).await
        }
        _ => Ok(Offsets::new()),
    }
}
