//! Answers to interactive queries, and how a stream thread gives its part of one.

use std::collections::BTreeMap;
use std::rc::Rc;

use klamm_client::TopicPartition;

use crate::error::{BoxError, ErrorOrigin, ProcessResult};
use crate::processor::ProcessorContext;
use crate::record::Headers;
use crate::runtime::lookup::Role;
use crate::runtime::thread::StreamThread;
use crate::task::state::StoreSlot;
use crate::task::{Context, TaskGraph, TaskId};

/// The offset of the last record of each input partition that a store reflects.
pub type Position = BTreeMap<TopicPartition, i64>;

/// The stores of one task as a query sees them; they cannot be changed.
pub type StoreReader<'t> = ProcessorContext<'t, (), ()>;

/// The result of a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer<T> {
    /// The value that was read.
    pub value: T,
    /// The input that it reflects; as a bound, it keeps a later query from going back in time.
    pub position: Position,
}

/// Why a query has no answer.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The topology has no such store.
    #[error("the topology has no store {0}")]
    UnknownStore(String),
    /// The instance has not joined its group yet, or has closed.
    #[error("the instance is not running")]
    NotRunning,
    /// Another instance has this partition.
    #[error("partition {0} of the store is not on this instance: query the instance that hosts it")]
    NotPresent(i32),
    /// This partition is a standby here, or is being restored.
    #[error(
        "partition {0} of the store is restoring or a standby: try again, or allow stale results"
    )]
    NotActive(i32),
    /// The store has not processed this input partition up to the bound.
    #[error("the store has not reached the position bound on {0}: try again")]
    NotUpToBound(TopicPartition),
    /// The store has other types or another kind, or could not be read.
    #[error("{0}")]
    Store(BoxError),
}

/// The answers of the partitions that an instance has.
pub(super) type Answers<T> = BTreeMap<i32, Result<Answer<T>, QueryError>>;

/// The store that a query reads, and its conditions.
#[derive(Clone, Default)]
pub(super) struct Terms {
    pub store: String,
    pub partition: Option<i32>,
    pub bound: Position,
    pub allows_stale: bool,
    pub needs_commit: bool,
}

type Read<'r, T> = &'r dyn Fn(&StoreReader<'_>) -> ProcessResult<T>;

impl StreamThread {
    /// Returns the answers of this thread's partitions of the store; `None` while the thread is not in its group.
    pub(super) fn answer<T>(&self, terms: &Terms, read: Read<'_, T>) -> Option<Answers<T>> {
        if self
            .globals
            .stores
            .iter()
            .any(|store| store.spec.name == terms.store)
        {
            // A global store answers as the single partition 0, and has no position.
            let is_usable = self.globals.is_loaded() || terms.allows_stale;
            let value = if is_usable {
                self.read(TaskId::GLOBAL, /* task's stores */ &[], read)
            } else {
                Err(QueryError::NotActive(0))
            };
            let answer = value.map(|value| Answer {
                value,
                position: Position::new(),
            });
            return Some([(0, answer)].into());
        }

        let mut answers = Answers::new();
        for (&task, &role) in self.assigned.as_ref()? {
            // A standby reports `NotActive` unless stale answers are allowed. That must not fail a query of
            // all partitions.
            let is_wanted = match terms.partition {
                Some(partition) => partition == task.partition,
                None => role == Role::Active || terms.allows_stale,
            };
            if is_wanted && self.plan.part(task).stores.contains(&terms.store) {
                answers.insert(task.partition, self.answer_for(task, terms, read));
            }
        }
        Some(answers)
    }

    fn answer_for<T>(
        &self,
        task: TaskId,
        terms: &Terms,
        read: Read<'_, T>,
    ) -> Result<Answer<T>, QueryError> {
        let mut position = Position::new();
        let stores = match (self.active.get(&task), self.restorer.followers.get(&task)) {
            // A table that is still filled lacks rows from below its input's position, so it counts as restoring.
            (Some(active), _) if active.is_filling() => {
                if !terms.allows_stale {
                    return Err(QueryError::NotActive(task.partition));
                }
                &active.stores
            }
            (Some(active), _) => {
                let inputs = active.inputs.iter();
                // An input's position is its next offset, and a query's position is the last processed one.
                position.extend(inputs.filter_map(|input| {
                    Some((input.partition.clone(), input.position(&active.task)? - 1))
                }));
                &active.stores
            }
            // A follower is a standby, or an active task that still restores.
            (None, Some(follower)) if terms.allows_stale => &follower.stores,
            (None, _) => return Err(QueryError::NotActive(task.partition)),
        };

        // Only the task's own inputs count. An unknown position is taken as -1, which is before the first record.
        for (partition, offset) in &terms.bound {
            if self.plan.reader_of(partition) == Some(task)
                && position.get(partition).unwrap_or(&-1) < offset
            {
                return Err(QueryError::NotUpToBound(partition.clone()));
            }
        }

        Ok(Answer {
            value: self.read(task, &stores.slots, read)?,
            position,
        })
    }

    fn read<T>(
        &self,
        task: TaskId,
        stores: &[Rc<StoreSlot>],
        read: Read<'_, T>,
    ) -> Result<T, QueryError> {
        let now_ms = self.application.environment.now_ms();
        let graph = TaskGraph::new(
            task,
            &self.application.config,
            stores,
            &self.globals.stores,
            now_ms,
        );
        let reader = ProcessorContext::new(graph.context(Context::READER, now_ms, Headers::NONE));
        read(&reader).map_err(|error| match error.into_raised() {
            ErrorOrigin::Here(_, error) => QueryError::Store(error),
            ErrorOrigin::Fatal(error) => QueryError::Store(error.into()),
        })
    }
}
