//! The partitions that wait for the journal of their log directory. One flush runs for each directory, with all
//! partitions that have come since the last one. It begins when that has ended, or on a busy node at the next
//! [beat](crate::replicas::gathering).

use std::sync::{Arc, Weak};

use klamm_log::{Journal, StorageError};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::Partition;
use crate::environment::{Environment, Place};
use crate::replicas::gathering::Gathering;

/// A directory has a queue while its flushes run.
pub(crate) struct FlushQueues {
    queues: Mutex<Vec<Queue>>,
    gathering: Arc<Gathering>,
}

struct Queue {
    journal: Arc<Journal>,
    /// Each partition refers to the queues, so a queue must not keep it alive.
    waiting: Vec<(Weak<Partition>, Asker)>,
}

/// The caller that has asked for a flush.
pub(super) enum Asker {
    /// [`Partition::start_flush`].
    Partition,
    /// A fetcher, which waits for the outcome.
    Fetcher(oneshot::Sender<Result<(), StorageError>>),
}

impl FlushQueues {
    pub(crate) fn new(gathering: Arc<Gathering>) -> Self {
        Self {
            queues: Mutex::default(),
            gathering,
        }
    }

    /// Has these replicas of followers flushed. Returns the outcome of each, which is missing if the broker stops.
    pub(crate) fn flush_followers(
        self: &Arc<Self>,
        partitions: &[(Arc<Journal>, Arc<Partition>)],
    ) -> Vec<oneshot::Receiver<Result<(), StorageError>>> {
        let (senders, outcomes): (Vec<_>, Vec<_>) =
            partitions.iter().map(|_| oneshot::channel()).unzip();
        let asked = partitions.iter().zip(senders);
        self.push(
            &mut asked
                .map(|((journal, partition), sender)| (journal, partition, Asker::Fetcher(sender))),
        );
        outcomes
    }

    /// Adds all partitions at once, so that no flush begins with only the first of them.
    pub(super) fn push(
        self: &Arc<Self>,
        asked: &mut dyn Iterator<Item = (&Arc<Journal>, &Arc<Partition>, Asker)>,
    ) {
        let mut queues = self.queues.lock();
        let mut begun = Vec::new();
        for (journal, partition, asker) in asked {
            let entry = (Arc::downgrade(partition), asker);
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

        for (journal, partition) in begun {
            self.clone().flush_at(
                self.time_for(partition),
                journal.clone(),
                partition.environment.clone(),
            );
        }
    }

    /// Returns the time until which a flush waits for more partitions. A lone replica has no followers to wait with.
    fn time_for(&self, first: &Partition) -> Option<Instant> {
        if first.leadership().is_alone {
            None
        } else {
            self.gathering.next_flush()
        }
    }

    fn flush_at(
        self: Arc<Self>,
        time: Option<Instant>,
        journal: Arc<Journal>,
        environment: Environment,
    ) {
        let executors = environment.executors.clone();
        let Some(time) = time else {
            return executors.run_blocking(Box::new(move || self.flush_all(journal, environment)));
        };
        environment
            .clone()
            .spawn(Place::Worker(0), move || async move {
                sleep_until(time).await;
                self.flush_at(None, journal, environment);
            });
    }

    /// The thread goes on while partitions wait and need not wait for a beat, which spares each round the start of a job.
    fn flush_all(self: Arc<Self>, journal: Arc<Journal>, environment: Environment) {
        loop {
            Partition::flush_as_asked(self.take(&journal));

            let mut queues = self.queues.lock();
            let Some(at) = queues
                .iter()
                .position(|queue| Arc::ptr_eq(&queue.journal, &journal))
            else {
                return;
            };
            let Some((next, _)) = queues[at].waiting.first() else {
                return drop(queues.swap_remove(at));
            };
            let next = next.upgrade();
            drop(queues);

            if let Some(time) = next.and_then(|next| self.time_for(&next)) {
                return self.flush_at(Some(time), journal, environment);
            }
        }
    }

    fn take(&self, journal: &Arc<Journal>) -> Vec<(Arc<Partition>, Asker)> {
        let mut queues = self.queues.lock();
        let queue = queues
            .iter_mut()
            .find(|queue| Arc::ptr_eq(&queue.journal, journal));
        let waiting = queue
            .map(|queue| std::mem::take(&mut queue.waiting))
            .unwrap_or_default();
        waiting
            .into_iter()
            .filter_map(|(partition, asker)| Some((partition.upgrade()?, asker)))
            .collect()
    }
}
