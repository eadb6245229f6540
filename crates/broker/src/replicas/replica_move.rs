//! Moving replicas to other log directories of this broker (KIP-113): copied step by step, then swapped.
//!
//! One replica moves at a time, and each step is a piece of work of its own for a helper thread: moves of
//! hundreds of replicas leave the threads to flushes and reads in between.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::{LogDirs, Move, MoveError, ReadError};
use klamm_metadata::TopicIdPartition;
use klamm_protocol::Uuid;
use parking_lot::Mutex;

use crate::environment::TaskThread;
use crate::limits::REPAIR_RETRY_MS;
use crate::replicas::partition::Partition;
use crate::replicas::{Replicas, directory_assignments};

/// How often a waiting move checks whether its throttle has changed.
const BOUND_LOOK_MS: i64 = 1000;
/// Bytes copied in a step.
const STEP_BYTES: usize = 16 * 1024 * 1024;

/// Replicas that wait for their move.
pub(crate) struct Moves<T = Arc<Partition>>(Mutex<Option<VecDeque<T>>>);

impl<T> Default for Moves<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Moves<T> {
    /// Queues a move. Returns true if no task moves replicas, so that the caller must start one.
    fn add(&self, one: T) -> bool {
        let mut waiting = self.0.lock();
        let must_begin = waiting.is_none();
        waiting.get_or_insert_default().push_back(one);
        must_begin
    }

    /// Takes the next move. After `None`, the next `add` has to start a new task.
    fn next(&self) -> Option<T> {
        let mut waiting = self.0.lock();
        let next = waiting.as_mut()?.pop_front();
        if next.is_none() {
            *waiting = None;
        }
        next
    }
}

/// Moves a replica whose move the log directories know of, when its turn comes.
pub(crate) fn start(replicas: &Arc<Replicas>, partition: Arc<Partition>, target: Uuid) {
    tracing::info!("moving {} to log directory {target}", partition.name());
    if replicas.moves.add(partition) {
        let replicas = replicas.clone();
        replicas
            .clone()
            .node()
            .environment()
            .spawn(TaskThread::Control, move || run(replicas));
    }
}

/// Goes on with the moves that the last stop interrupted. A copy whose original is not served stays as it is: the
/// original's disk may be gone for good.
pub(crate) fn resume(replicas: &Arc<Replicas>) {
    let hosted = replicas.hosted();
    for (name, future) in replicas.log_dirs().catalog().futures() {
        let current = hosted.partition(&name.topic, name.partition);
        if let (Some(partition), Some(target)) = (current, future.directory.id()) {
            start(replicas, partition.clone(), target);
        }
    }
}

async fn run(replicas: Arc<Replicas>) {
    while let Some(partition) = replicas.moves.next() {
        move_one(&replicas, partition).await;
    }
}

/// Copies until nothing is missing, lets the copy take the log's place and tells the controller.
async fn move_one(replicas: &Arc<Replicas>, partition: Arc<Partition>) {
    let name = partition.name();
    loop {
        wait_for_bound(replicas).await;
        let worker = replicas.clone();
        let moving = partition.clone();
        match replicas
            .node()
            .environment()
            .blocking(move || step(&worker, &moving))
            .await
        {
            Ok(Ok(None)) => {}
            Ok(Ok(Some(target))) => {
                tracing::info!("{name} was moved to log directory {target}");
                let id = TopicIdPartition {
                    topic_id: partition.topic_id(),
                    partition: partition.index(),
                };
                return directory_assignments::report(replicas, &replicas.node().image(), [&id]);
            }
            Ok(Err(MoveError::Suspect)) => {
                // The log is damaged and has to be repaired first. Its move goes to the end of the queue, so that other
                // replicas may move meanwhile.
                tokio::time::sleep(Duration::from_millis(REPAIR_RETRY_MS)).await;
                replicas.moves.add(partition);
                return;
            }
            Ok(Err(MoveError::NoReplica(_))) => {
                return tracing::info!("cancelled the move of {name}");
            }
            Ok(Err(error)) => {
                return tracing::error!("{name} cannot be moved: {error}");
            }
            Err(_) => return tracing::debug!("stopping replica moves: the broker is stopping"),
        }
    }
}

/// Waits until the recent moves are within their throttle, which may change meanwhile.
async fn wait_for_bound(replicas: &Replicas) {
    let clock = &replicas.node().environment().clock;
    while let Some(due_ms) = replicas.throttles().moves.due_ms(clock.monotonic_ms()) {
        let wait_ms = (due_ms - clock.monotonic_ms()).clamp(1, BOUND_LOOK_MS);
        tokio::time::sleep(Duration::from_millis(wait_ms as u64)).await;
    }
}

/// Copies one step, and returns the new directory if it was the last. The partition then gets the
/// copy at once, because it takes no appends until then.
fn step(replicas: &Replicas, partition: &Arc<Partition>) -> Result<Option<Uuid>, MoveError> {
    let dirs = replicas.log_dirs();
    let now_ms = replicas.node().environment().clock.now_ms();
    let bound = &replicas.throttles().moves;
    // A throttled step copies at most the bytes of one second.
    let allowed = bound.bytes_per_second().map_or(STEP_BYTES, |bytes| {
        bytes.clamp(1, STEP_BYTES as u64) as usize
    });

    let moving = move_of(dirs, partition)?;
    let copied = dirs
        .moves()
        .copy_step(&moving, allowed, now_ms)
        .and_then(|copied| {
            bound.record(
                copied.bytes,
                replicas.node().environment().clock.monotonic_ms(),
            );
            if copied.is_caught_up {
                dirs.moves().finish_move(&moving, now_ms).map(Some)
            } else {
                Ok(None)
            }
        });

    let copied = copied.map_err(|error| {
        // The original was deleted or set aside meanwhile, so the error says nothing about the disk.
        if moving.current().has_left() {
            return MoveError::NoReplica(partition.name());
        }
        if let MoveError::Storage(cause) | MoveError::Read(ReadError::Storage(cause)) = &error {
            dirs.suspects().note_error(cause);
        }
        // The copy has met damage in the original, which is repaired first.
        if partition.log().damage().first_suspect_offset().is_some() {
            MoveError::Suspect
        } else {
            error
        }
    });

    // Until a move is over the log is not compacted, so one that failed must not stay.
    let moved = copied.inspect_err(|error| {
        if matches!(error, MoveError::Suspect) {
            return;
        }
        if let Err(error) = dirs.moves().give_up_move(&moving, now_ms) {
            replicas.note_storage_error(&error);
        }
    })?;
    Ok(moved.and_then(|moved| {
        partition.configurator().replace_log(moved.log);
        moved.directory.id()
    }))
}

/// Returns the move of this partition, and not that of a new partition with the same name.
fn move_of(dirs: &LogDirs, partition: &Partition) -> Result<Move, MoveError> {
    let name = partition.name();
    let moving = dirs
        .moves()
        .move_of(&name)
        .filter(|moving| Arc::ptr_eq(moving.current(), &partition.log()));
    moving.ok_or(MoveError::NoReplica(name))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use klamm_log::LogConfig;

    use super::*;
    use crate::replicas::partition::tests::{environment, partition_on};

    /// The partition that was deleted waits for its move still when its turn comes.
    #[test]
    fn a_move_of_a_new_partition_is_not_that_of_a_deleted_one_of_its_name() {
        let paths = ["/a", "/b"].map(PathBuf::from);
        let dirs = Arc::new(LogDirs::open(environment().disk, &paths, 10).unwrap());
        let mut ids = 1..;
        dirs.directories()
            .format("cluster", 1, || Uuid::from_u128(ids.next().unwrap()))
            .unwrap();
        let old = partition_on(&dirs, "t");
        let name = old.name();
        dirs.delete(&name, 0).unwrap();
        let log = dirs
            .create(&name, None, None, Arc::new(LogConfig::default()), 0)
            .unwrap()
            .log;
        dirs.moves()
            .start_move(&name, dirs.directories()[1].id().unwrap(), 0)
            .unwrap();
        assert!(matches!(move_of(&dirs, &old), Err(MoveError::NoReplica(_))));
        old.configurator().replace_log(log);
        assert!(move_of(&dirs, &old).is_ok());
    }

    #[test]
    fn one_mover_takes_all_that_wait() {
        let moves = Moves::default();
        assert!(moves.add(1));
        assert!(!moves.add(2));
        assert_eq!(moves.next(), Some(1));
        assert!(!moves.add(3), "the mover is at work on the first");
        assert_eq!(
            [moves.next(), moves.next(), moves.next()],
            [Some(2), Some(3), None]
        );
        assert!(moves.add(4), "it has gone");
    }
}
