//! The calls of the dispatcher behind `run` and `into_partitions`.
//!
//! A consumer with a dispatcher differs from others in four ways:
//! - It commits what is stored, with metadata, whatever `enable.auto.commit` says.
//! - It goes on delivering during a revocation, which ends with [`Consumer::hand_over`].
//! - The dispatcher sizes its fetches.
//! - It looks up the high watermarks of partitions that are not fetched.

use super::positions::Progress;
use super::{CommitError, Consumer, Revocation};
use crate::{ConsumerConfig, TopicPartition};

/// The consumer's state for its dispatcher.
#[derive(Debug)]
pub(super) struct Dispatch {
    pub(super) fetch_sizes: FetchSizes,
    /// The error of the last commit of revoked partitions, until the dispatcher takes it.
    pub(super) failed_handover: Option<CommitError>,
}

/// Limits of fetches, beside those of the settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchSizes {
    /// For the responses of all brokers together.
    pub(crate) responses_bytes: usize,
    /// For one partition in a response.
    pub(crate) partition_bytes: usize,
}

impl Consumer {
    pub(crate) fn begin_dispatch(&self, metadata_bytes_max: usize, fetch_sizes: FetchSizes) {
        let mut state = self.shared.state.lock();
        state.positions.begin_dispatch(metadata_bytes_max);
        state.dispatch = Some(Dispatch {
            fetch_sizes,
            failed_handover: None,
        });
        drop(state);

        // The dispatcher does not hear of a revocation that the application has taken before.
        self.hand_over();
    }

    pub(crate) fn size_fetches(&self, fetch_sizes: FetchSizes) {
        if let Some(dispatch) = &mut self.shared.state.lock().dispatch {
            dispatch.fetch_sizes = fetch_sizes;
        }
    }

    /// Keeps fetches short, for a caller that is about to resume partitions.
    pub(crate) fn poll_briefly(&self, is_on: bool) {
        self.shared.state.lock().polls_briefly = is_on;
    }

    /// Stops or resumes the fetches of a partition. What is fetched already is still delivered.
    pub(crate) fn hold(&self, partition: &TopicPartition, is_held: bool) {
        self.shared.state.lock().positions.hold(partition, is_held);
        self.shared.wake.notify_one();
    }

    /// Delivers a partition again from `offset`. Returns the new version of its position; `None`
    /// if that has moved otherwise.
    pub(crate) fn rewind(
        &self,
        partition: &TopicPartition,
        version: u64,
        offset: i64,
    ) -> Option<u64> {
        let positions = &mut self.shared.state.lock().positions;
        self.shared.wake.notify_one();
        positions.rewind(partition, version, offset)
    }

    /// Returns how far a partition is; `None` if it is not assigned.
    pub(crate) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        self.shared.state.lock().positions.progress(partition)
    }

    /// Stores an offset and its metadata for the next commit, unless `seen` is outdated.
    pub(crate) fn store_progress(
        &self,
        partition: &TopicPartition,
        seen: &Progress,
        offset: i64,
        metadata: String,
    ) {
        let positions = &mut self.shared.state.lock().positions;
        positions.store_progress(partition, seen, offset, metadata);
    }

    /// Returns the size of metadata that the coordinator is taken to accept.
    pub(crate) fn metadata_bytes_max(&self) -> usize {
        self.shared.state.lock().positions.metadata_bytes_max()
    }

    /// Delivers nothing more of the partitions that are being revoked.
    pub(crate) fn stop_delivering(&self, revoked: &[TopicPartition]) {
        let mut state = self.shared.state.lock();
        // After a revocation that has timed out, the partitions may be those of a new assignment.
        if state.revocation == Revocation::Taken {
            for partition in revoked {
                state.positions.stop_delivering(partition);
            }
        }
    }

    /// Lets the consumer commit the revoked partitions, and give them up.
    pub(crate) fn hand_over(&self) {
        let mut state = self.shared.state.lock();
        if state.revocation == Revocation::Taken {
            state.revocation = Revocation::Done;
        }
        self.shared.wake.notify_one();
    }

    /// Returns the error of a commit of revoked partitions, once.
    pub(crate) fn take_failed_handover(&self) -> Option<CommitError> {
        let mut state = self.shared.state.lock();
        state.dispatch.as_mut()?.failed_handover.take()
    }

    /// Returns whether the consumer has a subscription or an assignment.
    pub(crate) fn has_input(&self) -> bool {
        let state = self.shared.state.lock();
        let is_subscribed = !state.topics.is_empty() || state.pattern.is_some();
        is_subscribed || state.positions.partitions().next().is_some()
    }

    pub(crate) fn config(&self) -> &ConsumerConfig {
        &self.shared.config
    }
}
