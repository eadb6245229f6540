//! Ends the back-off of a queue's jobs that wait for a retry.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use klamm_backlog::Operation;
use klamm_backlog::shares::{self, Standing};
use klamm_client::Admin;

use super::Queue;

/// Has all jobs that wait for a retry delivered now, and returns their number. Their delivery counts stay.
#[inline(never)]
pub fn end_waits<'a>(admin: &'a Admin, queue: &'a Queue) -> Operation<'a, i64> {
    Box::pin(async move {
        let topic = queue.find(admin).await?;
        let mut count = 0;
        for (partition, state) in shares::read(admin, queue.name()).await? {
            let has_waits = state
                .ranges
                .iter()
                .any(|range| range.standing == Standing::Waiting);
            if has_waits && partition.topic == topic.name {
                count += shares::end_waits(admin, queue.name(), &partition, 0..=i64::MAX).await?;
            }
        }
        Ok(count)
    })
}
