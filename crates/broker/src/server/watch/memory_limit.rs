//! Keeps the memory budget in step with the memory limit, which an operator or Kubernetes can change at run time.

use std::sync::Arc;
use std::time::Duration;

use crate::broker::Broker;

const READ_INTERVAL: Duration = Duration::from_secs(5);

/// The limit comes from the kernel's memory, so reading it waits for no disk.
pub(super) async fn follow(broker: Arc<Broker>) {
    let budget = broker.memory_budget();
    while !broker.is_stopping() {
        if let Some(limit_bytes) = broker.environment().executors.memory_limit()
            && limit_bytes != budget.limit_bytes()
        {
            budget.set_limit(limit_bytes);
            tracing::info!(
                "the memory limit is now {} MiB; resized the memory budget",
                limit_bytes >> 20
            );
        }
        tokio::time::sleep(READ_INTERVAL).await;
    }
}
