//! The partitions that wait for the journal of their log directory. One flush runs for each directory, with all
//! partitions that have come since the last one. It begins when that has ended.
//!
//! A *journal* holds a copy of the latest appends of a directory's logs, so that one sync makes all of them durable.

use std::sync::{Arc, Weak};

use klamm_log::sync::Mutex;
use klamm_log::{Journal, StorageError};
use tokio::sync::oneshot;

use super::Partition;
use super::background_sync::BackgroundSync;
use super::flush::flush_as_requested;

/// A directory has a queue while its flushes run.
#[derive(Default)]
pub(crate) struct FlushQueues {
    queues: Mutex<Vec<Queue>>,
    /// The partitions whose records no request waits for.
    pub(crate) background: Arc<BackgroundSync>,
}

struct Queue {
    journal: Arc<Journal>,
    /// Each partition refers to the queues, so a queue must not keep it alive.
    waiting: Vec<(Weak<Partition>, Requester)>,
}

/// The caller that has requested a flush.
pub(super) enum Requester {
    /// [`Flusher::start`](super::flush::Flusher::start).
    Partition,
    /// A fetcher, which waits for the outcome.
    Fetcher(oneshot::Sender<Result<(), StorageError>>),
}

impl FlushQueues {
    /// Has these replicas of followers flushed. Returns the outcome of each, which is missing if the broker stops.
    pub(crate) fn flush_followers(
        self: &Arc<Self>,
        partitions: &[(Arc<Journal>, Arc<Partition>)],
    ) -> Vec<oneshot::Receiver<Result<(), StorageError>>> {
        let (senders, outcomes): (Vec<_>, Vec<_>) =
            partitions.iter().map(|_| oneshot::channel()).unzip();
        let requests = partitions.iter().zip(senders);
        self.push(&mut requests.map(|((journal, partition), sender)| {
            (journal, partition, Requester::Fetcher(sender))
        }));
        outcomes
    }

    /// Adds all partitions at once, so that no flush begins with only the first of them.
    pub(super) fn push(
        self: &Arc<Self>,
        requests: &mut dyn Iterator<Item = (&Arc<Journal>, &Arc<Partition>, Requester)>,
    ) {
        let mut queues = self.queues.lock();
        let mut begun = Vec::new();
        for (journal, partition, requester) in requests {
            let entry = (Arc::downgrade(partition), requester);
            match queues
                .iter_mut()
                .find(|queue| Arc::ptr_eq(&queue.journal, journal))
            {
                Some(queue) => queue.waiting.push(entry),
                None => {
                    queues.push(Queue {
                        journal: journal.clone(),
                        waiting: vec![entry],
                    });
                    begun.push((journal, partition));
                }
            }
        }
        drop(queues);

        // Only a new queue needs a thread. That of an existing queue takes the added partitions in its next round.
        for (journal, partition) in begun {
            let queues = self.clone();
            let journal = journal.clone();
            let executors = &partition.environment.executors;
            executors.run_blocking(Box::new(move || queues.flush_all(&journal)));
        }
    }

    /// The thread continues while partitions wait, which spares each round the start of a job.
    fn flush_all(&self, journal: &Arc<Journal>) {
        loop {
            flush_as_requested(self.take(journal));

            let mut queues = self.queues.lock();
            let Some(at) = queues
                .iter()
                .position(|queue| Arc::ptr_eq(&queue.journal, journal))
            else {
                return;
            };
            if queues[at].waiting.is_empty() {
                return drop(queues.swap_remove(at));
            }
        }
    }

    fn take(&self, journal: &Arc<Journal>) -> Vec<(Arc<Partition>, Requester)> {
        let mut queues = self.queues.lock();
        let queue = queues
            .iter_mut()
            .find(|queue| Arc::ptr_eq(&queue.journal, journal));
        let waiting = queue
            .map(|queue| std::mem::take(&mut queue.waiting))
            .unwrap_or_default();
        waiting
            .into_iter()
            .filter_map(|(partition, requester)| Some((partition.upgrade()?, requester)))
            .collect()
    }
}
