//! The outputs of a shard's step.

use crate::answer::{Answer, RequestId, Response};
use crate::classic::ClassicGroup;
use crate::completion::{Completion, TransactionalBatch};
use crate::consumer::ConsumerGroup;
use crate::record::CoordinatorRecord;
use crate::streams::StreamsGroup;
use crate::turn::Turn;

/// The outputs of one input.
#[derive(Debug, Default, PartialEq)]
#[must_use]
pub struct Step<'a> {
    /// Answers that may be sent at once: they depend on no uncommitted record.
    pub answers: Vec<Answer>,
    /// Must be appended to the shard's partition before its next input, and handed back with
    /// [`Shard::appended`](crate::Shard::appended) or [`Shard::append_failed`](crate::Shard::append_failed).
    /// The answers that depend on it come out of [`Shard::committed`](crate::Shard::committed).
    pub write: Option<Write<'a>>,
}

impl Step<'_> {
    pub(crate) fn answer(request: RequestId, response: Response) -> Self {
        Self {
            answers: vec![Answer { request, response }],
            write: None,
        }
    }
}

/// Records for one batch, and what happens when they are committed.
#[derive(Debug, PartialEq)]
#[must_use]
pub struct Write<'a> {
    /// The records to append in this order, as one batch. Empty only for the marker of a
    /// transaction.
    pub records: Vec<CoordinatorRecord<'a>>,
    pub(crate) completion: Completion,
    pub(crate) conversion: Option<Conversion>,
}

/// A group changes its kind with a write. The group that is not in the shard travels with the write.
#[derive(Debug, PartialEq)]
pub(crate) enum Conversion {
    /// A classic group has replaced this empty consumer group, which is restored if the append
    /// fails.
    ReplacedConsumer(Box<ConsumerGroup>),
    /// A classic group has replaced this empty streams group, which is restored if the append fails.
    ReplacedStreams(Box<StreamsGroup>),
    /// This classic group takes the place of a consumer group once the records are appended.
    Downgrade {
        group: Box<ClassicGroup>,
        rebalances: bool,
    },
}

impl<'a> Write<'a> {
    pub(crate) fn new(records: Vec<CoordinatorRecord<'a>>, completion: Completion) -> Self {
        Self {
            records,
            completion,
            conversion: None,
        }
    }

    /// Returns how the batch belongs to a transaction; `None` if it belongs to none.
    #[must_use]
    pub fn transactional_batch(&self) -> Option<TransactionalBatch> {
        match &self.completion {
            Completion::Transactional { batch, .. } => Some(*batch),
            _ => None,
        }
    }
}

impl Turn<'_> {
    pub(crate) fn into_step(self) -> Step<'static> {
        let (answers, written) = self.into_outputs();
        Step {
            answers,
            write: written.map(|written| Write::new(written.records, written.completion)),
        }
    }
}
