//! How far a group is behind the ends of its partitions.

mod age;
mod groups;

use std::collections::BTreeMap;

use klamm_backlog::offsets::{self, GroupOffsets, Offsets, Progress};
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, GroupDescription, OffsetSpec, TopicPartition};

pub use self::age::with_times;
pub use self::groups::GroupLag;

/// A group's position in a partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Position {
    /// The partition.
    pub partition: TopicPartition,
    /// As in [`Progress`].
    pub offset: Option<i64>,
    /// The partition's end offset; `None` if its leader refused to name it.
    pub end: Option<i64>,
    /// The records that are left, if that is known.
    pub lag: Option<i64>,
    /// The age of the oldest record that is left, 0 if none is. Only [`with_times`] sets it.
    pub behind_ms: Option<i64>,
}

impl Position {
    /// Returns a position whose time is not known yet.
    pub fn new(
        partition: TopicPartition,
        offset: Option<i64>,
        end: Option<i64>,
        lag: Option<i64>,
    ) -> Self {
        Self {
            partition,
            offset,
            end,
            lag,
            behind_ms: None,
        }
    }

    /// Returns the lag. A partition that never had a record has none, even if the offset is unknown.
    fn known_lag(&self) -> Option<i64> {
        self.lag.or((self.end == Some(0)).then_some(0))
    }
}

/// Returns the group's position in each partition that it has a state of.
#[inline(never)]
pub fn positions<'a>(
    admin: &'a Admin,
    group: &'a GroupDescription,
) -> Operation<'a, Vec<Position>> {
    Box::pin(async move {
        let progress = GroupOffsets::new(admin, &group.id, &group.protocol_type)
            .progress()
            .await?;
        let ends = ends(admin, progress.keys().cloned().collect()).await?;
        Ok(progress
            .into_iter()
            .map(|(partition, progress)| position(partition, progress, &ends))
            .collect())
    })
}

fn position(partition: TopicPartition, progress: Progress, ends: &Offsets) -> Position {
    let end = ends.get(&partition).copied();
    Position {
        partition,
        offset: progress.offset,
        end,
        lag: progress.lag(end),
        behind_ms: None,
    }
}

async fn ends(admin: &Admin, partitions: Vec<TopicPartition>) -> Result<Offsets, Error> {
    offsets::known(admin, partitions, OffsetSpec::Latest).await
}

/// Returns the sum of the lags; `None` if one of them is unknown, or if there is no position.
pub fn total(positions: &[Position]) -> Option<i64> {
    positions.iter().map(Position::known_lag).reduce(add)?
}

/// Returns the lag of each topic. A topic is left out if the lag of one of its partitions is unknown.
pub fn by_topic(positions: &[Position]) -> BTreeMap<&str, i64> {
    let mut topics = BTreeMap::new();
    for position in positions {
        let sum = topics.entry(&*position.partition.topic).or_insert(Some(0));
        *sum = add(*sum, position.known_lag());
    }
    topics
        .into_iter()
        .filter_map(|(topic, sum)| Some((topic, sum?)))
        .collect()
}

fn add(lag: Option<i64>, other: Option<i64>) -> Option<i64> {
    Some(lag?.saturating_add(other?))
}

/// Returns the age of the oldest record that is left in any partition; `None` if one of those is unknown, or if
/// there is no position.
pub fn behind_ms(positions: &[Position]) -> Option<i64> {
    let ages = positions.iter().map(|position| match position.known_lag() {
        Some(0) => Some(0),
        _ => position.behind_ms,
    });
    ages.reduce(|oldest, ms| Some(oldest?.max(ms?)))?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(topic: &str, end: Option<i64>, lag: Option<i64>) -> Position {
        let offset = end.zip(lag).map(|(end, lag)| end - lag);
        Position::new(TopicPartition::new(topic, 0), offset, end, lag)
    }

    #[test]
    fn an_unknown_lag_never_counts_as_0() {
        let caught_up = position("a", Some(5), Some(0));
        let without_state = position("b", Some(5), None);
        let without_end = position("b", None, None);

        for unknown in [without_state, without_end] {
            let positions = [caught_up.clone(), unknown];
            assert_eq!((total(&positions), behind_ms(&positions)), (None, None));
            assert_eq!(by_topic(&positions), BTreeMap::from([("a", 0)]));
        }
        assert_eq!((total(&[]), behind_ms(&[])), (None, None));
    }

    #[test]
    fn a_partition_that_never_had_a_record_has_no_lag() {
        let positions = [
            position("a", Some(5), Some(2)),
            position("a", Some(0), None),
        ];
        assert_eq!(total(&positions), Some(2));
        assert_eq!(behind_ms(&positions[1..]), Some(0));
    }
}
