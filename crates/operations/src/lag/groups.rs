//! The lag of many groups at once, with one look at the ends of all their partitions.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use klamm_backlog::Operation;
use klamm_backlog::offsets::GroupOffsets;
use klamm_client::{Admin, GroupListing};

use super::{Position, behind_ms, ends, position, total, with_times};

const GROUPS_IN_FLIGHT_MAX: usize = 16;

/// A group and how far it is behind.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupLag {
    /// The group.
    pub group: GroupListing,
    /// Its position in each partition.
    pub positions: Vec<Position>,
    /// The reason why its offsets are unknown.
    pub error: Option<String>,
}

impl GroupLag {
    /// Returns the records that are left; `None` if the group's offsets or the end of a partition are unknown.
    pub fn records(&self) -> Option<i64> {
        if self.error.is_some() {
            return None;
        }
        total(&self.positions)
    }

    /// Returns the age of the oldest record that is left, once [`GroupLag::measure_times`] has found it.
    pub fn behind_ms(&self) -> Option<i64> {
        if self.error.is_some() {
            return None;
        }
        behind_ms(&self.positions)
    }

    /// Returns the lag of each of these groups in records.
    #[inline(never)]
    pub fn of(admin: &Admin, groups: Vec<GroupListing>) -> Operation<'_, Vec<Self>> {
        Box::pin(async move {
            let asked = stream::iter(groups).map(|group| async move {
                let progress = GroupOffsets::new(admin, &group.id, &group.protocol_type)
                    .progress()
                    .await;
                (group, progress)
            });
            let asked: Vec<_> = asked.buffered(GROUPS_IN_FLIGHT_MAX).collect().await;

            let partitions = asked
                .iter()
                .flat_map(|(_, progress)| progress.iter().flat_map(BTreeMap::keys));
            let ends = ends(admin, partitions.cloned().collect()).await?;
            let lags = asked.into_iter().map(|(group, progress)| Self {
                group,
                error: progress.as_ref().err().map(ToString::to_string),
                positions: progress
                    .into_iter()
                    .flatten()
                    .map(|(name, progress)| position(name, progress, &ends))
                    .collect(),
            });
            Ok(lags.collect())
        })
    }

    /// Finds the lag of these groups as a time, which takes a fetch for each partition with a lag.
    #[inline(never)]
    pub fn measure_times<'a>(
        admin: &'a Admin,
        groups: &'a mut [Self],
        now_ms: i64,
    ) -> Operation<'a, ()> {
        Box::pin(async move {
            let mut all: Vec<_> = groups
                .iter()
                .flat_map(|group| &group.positions)
                .cloned()
                .collect();
            with_times(admin, &mut all, now_ms).await?;

            let positions = groups.iter_mut().flat_map(|group| &mut group.positions);
            for (position, timed) in positions.zip(all) {
                *position = timed;
            }
            Ok(())
        })
    }
}
