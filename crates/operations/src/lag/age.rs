//! Lag as a time: the age of the oldest record that a group has yet to read.
//!
//! A `Position` has a group's offset in one partition, and the partition's end offset.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use klamm_backlog::Operation;
use klamm_backlog::age::age_ms;
use klamm_client::{Admin, Topic};

use super::Position;

const FETCHES_IN_FLIGHT_MAX: usize = 8;

/// Sets `behind_ms` of the positions. It stays `None` where the record cannot be read or has no timestamp.
#[inline(never)]
pub fn with_times<'a>(
    admin: &'a Admin,
    positions: &'a mut [Position],
    now_ms: i64,
) -> Operation<'a, ()> {
    Box::pin(async move {
        let mut lagging = Vec::new();
        for (index, position) in positions.iter_mut().enumerate() {
            match (position.lag, position.offset.zip(position.end)) {
                (Some(0), _) => position.behind_ms = Some(0),
                (_, Some((offset, end))) => {
                    lagging.push((index, position.partition.clone(), offset, end))
                }
                _ => {}
            }
        }
        if lagging.is_empty() {
            return Ok(());
        }

        let mut names: Vec<_> = lagging
            .iter()
            .map(|(_, partition, ..)| partition.topic.clone())
            .collect();
        names.sort();
        names.dedup();
        let described = admin.describe_topics(names).await?.into_iter();
        let topics: BTreeMap<String, Arc<Topic>> = described
            .filter_map(|(name, topic)| Some((name, topic.ok()?)))
            .collect();

        // Each `async move` block takes this reference, and not the map.
        let topics = &topics;
        let ages = stream::iter(lagging).map(|(index, partition, offset, end)| async move {
            // The topic was deleted, or the user may not describe it.
            let Some(topic) = topics.get(&*partition.topic) else {
                return (index, None);
            };
            (
                index,
                age_ms(admin, topic, &partition, offset, end, now_ms).await,
            )
        });
        let ages: Vec<_> = ages.buffer_unordered(FETCHES_IN_FLIGHT_MAX).collect().await;
        for (index, age_ms) in ages {
            positions[index].behind_ms = age_ms;
        }
        Ok(())
    })
}
