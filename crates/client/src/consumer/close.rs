//! Ends a consumer: the last commit, leaving the group, and the end of its driver.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::{CommitError, Consumer};
use crate::close_error::CloseError;

impl Consumer {
    /// Commits if `enable.auto.commit` is on, leaves the group and ends the consumer. If no broker
    /// answers, that takes `default.api.timeout.ms`; [`Consumer::close_within`] has a limit of its
    /// own.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.close().await?;
    /// # Ok(()) }
    /// ```
    pub async fn close(mut self) -> Result<(), CommitError> {
        let committed = if self.commits_at_close() {
            self.commit().await
        } else {
            Ok(())
        };
        self.end_driver().await;
        committed
    }

    /// Closes as [`Consumer::close`] does, and gives up on the brokers after `patience`. A member that could not
    /// leave its group is removed when its session ends.
    ///
    /// # Errors
    /// The last commit failed or did not end in time. The error has its offsets.
    pub async fn close_within(self, patience: Duration) -> Result<(), CloseError> {
        let commits = self.commits_at_close();
        self.close_after_commit(commits, patience).await
    }

    /// Commits if `commits` is set, and then ends the driver, which is the background task that leaves the group. Both
    /// steps share `patience`.
    pub(crate) async fn close_after_commit(
        mut self,
        commits: bool,
        patience: Duration,
    ) -> Result<(), CloseError> {
        let began = Instant::now();
        let mut committed = Ok(());
        if commits {
            // These offsets are only for the error. They are read first, since a failed commit may end with the loss
            // of the partitions.
            let offsets = self
                .shared
                .state
                .lock()
                .positions
                .to_commit(/* only_processed */ false);
            let offsets = offsets
                .into_iter()
                .map(|(partition, at)| (partition, at.offset))
                .collect();
            committed = match timeout(patience, self.commit()).await {
                Ok(result) => result.map_err(|error| CloseError::commit_failed(offsets, error)),
                Err(_) => Err(CloseError::commit_timed_out(
                    offsets,
                    patience,
                    self.last_error(),
                )),
            };
        }

        let remaining = patience.saturating_sub(began.elapsed());
        let ended = timeout(remaining, self.end_driver()).await;
        // A member that could not leave is removed when its session ends, so this is no error.
        if ended.is_err()
            && let Some(driver) = &self.driver
        {
            driver.abort();
        }
        committed
    }

    fn commits_at_close(&self) -> bool {
        self.shared.config.enable_auto_commit && self.shared.config.group_id.is_some()
    }

    async fn end_driver(&mut self) {
        self.shared.is_closing.store(true, Ordering::Release);
        self.shared.wake.notify_one();
        if let Some(driver) = &mut self.driver {
            // The driver ends by itself. The caller can do nothing about a panic in it.
            let _ = driver.await;
        }
    }
}
