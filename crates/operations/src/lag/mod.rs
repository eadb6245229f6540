//! How far a group is behind the ends of its partitions.

mod age;
mod groups;

use std::collections::BTreeMap;

use klamm_client::{Admin, GroupDescription, OffsetSpec, TopicPartition};

pub use self::age::with_times;
pub use self::groups::GroupLag;
pub use crate::offsets::Progress;
use crate::offsets::{self, GroupOffsets, Offsets};
use crate::{Error, Operation};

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

/// Returns the sum of the known lags of each topic.
pub fn by_topic(positions: &[Position]) -> BTreeMap<&str, i64> {
    let mut topics = BTreeMap::new();
    for position in positions {
        let sum: &mut i64 = topics.entry(&*position.partition.topic).or_default();
        *sum = sum.saturating_add(position.lag.unwrap_or(0));
    }
    topics
}

/// Returns the age of the oldest record that is left in any partition; `None` if one of those is unknown.
pub fn behind_ms(positions: &[Position]) -> Option<i64> {
    let lagging = positions
        .iter()
        .filter(|position| position.offset.is_some() && position.lag != Some(0));
    lagging
        .map(|position| position.behind_ms)
        .try_fold(0, |oldest, ms| Some(ms?.max(oldest)))
}
