//! Reads chosen records as a consumer with `read_committed` would, and so tells whether they are real.
//!
//! A record does not say how its transaction ended. It is committed exactly if such a consumer gets it.

use std::sync::Arc;

use klamm_backlog::offsets::look_up;
use klamm_client::{
    Consumer, Event, IsolationLevel, OffsetSpec, Record, Records, StartAt, TopicPartition,
};

use super::{SHORT_WAIT_MS, consumer};
use crate::cluster::Offsets;
use crate::problem::{Problem, Result};
use crate::visit::Visit;

/// Why consumers with `read_committed` do not get a record.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum UncommittedReason {
    /// Its transaction was aborted. A record that is no longer in the log looks the same.
    Aborted,
    /// It lies in or behind an open transaction.
    Undecided,
}

/// Picks records of one topic. Ascending offsets are fastest, since neighbours share a fetch.
pub(crate) struct Picker {
    consumer: Consumer,
    topic: Arc<str>,
    last_stable_offsets: Offsets,
    /// The last offset that was fetched, and the first committed batch from there on.
    fetched: Option<(i64, Records)>,
}

impl Picker {
    pub(crate) fn new(visit: &Visit, topic: &str) -> Result<Self> {
        Ok(Self {
            consumer: consumer(visit, IsolationLevel::ReadCommitted, SHORT_WAIT_MS)?,
            topic: topic.into(),
            last_stable_offsets: Offsets::new(),
            fetched: None,
        })
    }

    /// Returns the committed batch that covers an offset. [`record_at`] finds the record in it.
    pub(crate) async fn pick(
        &mut self,
        partition: i32,
        offset: i64,
    ) -> Result<Result<Records, UncommittedReason>> {
        let name = TopicPartition {
            topic: self.topic.clone(),
            partition,
        };
        if offset >= self.last_stable_offset(&name).await? {
            return Ok(Err(UncommittedReason::Undecided));
        }

        let is_fetched = self.fetched.as_ref().is_some_and(|(from, batch)| {
            *batch.partition() == name && (*from..batch.next_offset()).contains(&offset)
        });
        if !is_fetched {
            self.consumer.assign([(name, StartAt::Offset(offset))])?;
            self.fetched = match self.consumer.next().await? {
                Event::Records(batch) => Some((offset, batch)),
                _ => None,
            };
        }

        let batch = self.fetched.as_ref().map(|(_, batch)| batch);
        Ok(batch
            .filter(|batch| batch.header().base_offset <= offset)
            .cloned()
            .ok_or(UncommittedReason::Aborted))
    }

    async fn last_stable_offset(&mut self, name: &TopicPartition) -> Result<i64> {
        if !self.last_stable_offsets.contains_key(name) {
            let admin = self.consumer.admin();
            let partitions = std::slice::from_ref(name);
            let found = look_up(
                &admin,
                partitions,
                OffsetSpec::Latest,
                IsolationLevel::ReadCommitted,
            )
            .await?;
            self.last_stable_offsets.extend(found);
        }

        let unknown = || {
            Problem::unavailable(format!(
                "The leader of {name} did not return its end offset."
            ))
        };
        self.last_stable_offsets
            .get(name)
            .copied()
            .ok_or_else(unknown)
    }
}

/// `None` if compaction has removed the record, or the batch is too large for the console.
pub(crate) fn record_at(batch: &Records, offset: i64) -> Option<Record<'_>> {
    batch
        .iter()
        .map_while(|record| record.ok())
        .find(|record| record.offset == offset)
}

/// Returns the state of a record that was read without isolation; `None` if it is real.
pub(crate) async fn uncommitted(
    visit: &Visit,
    batch: &Records,
    offset: i64,
) -> Result<Option<UncommittedReason>> {
    if !batch.header().attributes.is_transactional() {
        return Ok(None);
    }
    let TopicPartition { topic, partition } = batch.partition();
    Ok(Picker::new(visit, topic)?
        .pick(*partition, offset)
        .await?
        .err())
}

/// Refuses the field `uncommitted` where the records could not be marked.
pub(super) fn require_committed(visit: &Visit) -> Result<()> {
    if visit.fields.has("uncommitted") {
        Err(Problem::invalid(
            "Exports and the live tail include only committed records. Turn off “Include uncommitted”.",
        ))
    } else {
        Ok(())
    }
}
