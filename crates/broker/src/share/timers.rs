//! One task for the acquisition locks of all shared partitions.

use std::sync::Arc;
use std::time::Duration;

use super::SharedPartitions;

pub(super) async fn run(shares: &Arc<SharedPartitions>) {
    loop {
        let now_ms = shares.node().environment().clock.monotonic_ms();
        let partitions: Vec<_> = shares.partitions.lock().values().cloned().collect();
        for shared in &partitions {
            if shared.deadline_ms() <= now_ms {
                shared.run_timer(shares, now_ms);
            }
        }

        let next_ms = partitions
            .iter()
            .map(|shared| shared.deadline_ms())
            .min()
            .unwrap_or(i64::MAX);
        let rescheduled = shares.rescheduled.notified();
        if next_ms == i64::MAX {
            rescheduled.await;
        } else {
            let wait = Duration::from_millis(next_ms.saturating_sub(now_ms).max(1) as u64);
            let _ = tokio::time::timeout(wait, rescheduled).await;
        }
    }
}
