//! Moves metadata work that grows with the cluster off the quorum thread.
//!
//! Small work runs where it arises, since a trip to another thread would cost more than the work.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use klamm_metadata::MetadataImage;

use super::driver::Work;
use crate::environment::{Environment, Help, Stopped};

/// Work on a helper thread. Dropping the job discards its result.
pub(super) struct Job<T> {
    pub(super) result: Work<Stopped<T>>,
    pub(super) started_ms: i64,
}

impl<T: Send + 'static> Job<T> {
    pub(super) fn start(
        environment: &Environment,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Self {
        let started_ms = environment.clock.monotonic_ms();
        let environment = environment.clone();
        let result = async move {
            // A panic continues in the caller, which would otherwise mistake it for a shutdown.
            let work = move || catch_unwind(AssertUnwindSafe(work));
            let result = environment.helped(Help::Metadata, work).await?;
            Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))
        };
        Self {
            result: Box::pin(result),
            started_ms,
        }
    }
}

/// Whether work on this many records or image entries belongs on a helper thread.
pub(super) fn is_large(environment: &Environment, entry_count: usize) -> bool {
    entry_count > environment.bounds().inline_metadata_entries_max
}

/// Returns how many entries one decision may have to visit.
pub(super) fn entry_count(image: &MetadataImage) -> usize {
    image.topics.len() + image.topics.partition_count() + image.acls.iter().len()
}

/// Runs work on `entry_count` entries, on a helper thread if that is many.
pub(super) async fn run<T: Send + 'static>(
    environment: &Environment,
    entry_count: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Stopped<T> {
    if is_large(environment, entry_count) {
        Job::start(environment, work).result.await
    } else {
        Ok(work())
    }
}
