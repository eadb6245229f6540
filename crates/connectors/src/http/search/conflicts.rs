//! Distinguishes a record that is read again from one that is lost, when its document has a higher
//! offset as its version.
//!
//! After a repeat, that version is the offset of a later record of the same partition for the same document. So
//! the record is lost if the partition ends before that offset, or has another document's record there.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::{Error, SinkRecord, SinkTaskContext, TopicPartition};

use super::bulk::{Action, ConflictVersions};
use crate::limits::CONFLICTS_MAX;

pub(super) const SETTING: &str = "klamm.version.conflicts";

pub(super) struct Conflicts {
    halts: bool,
    /// By the partition and offset of the record that has to explain them.
    open: BTreeMap<(TopicPartition, i64), Conflict>,
}

/// A record that was not written.
struct Conflict {
    index: String,
    id: String,
    offset: i64,
}

impl Conflicts {
    pub(super) fn new(halts: bool) -> Self {
        Self {
            halts,
            open: BTreeMap::new(),
        }
    }

    /// Goes through a written batch in its order. Each record closes the conflicts that waited for its offset, and
    /// opens one if the server has refused it. `outdated` has the stored version for each refused record.
    pub(super) async fn review(
        &mut self,
        context: &SinkTaskContext,
        batch: impl Iterator<Item = (&SinkRecord, &Action)>,
        outdated: &ConflictVersions,
    ) -> Result<(), Error> {
        if self.open.is_empty() && outdated.is_empty() {
            return Ok(());
        }

        let mut ends = BTreeMap::new();
        let mut assigned = BTreeSet::from_iter(context.assignment());
        for (record, action) in batch {
            let partition = record.origin();
            // A context without a consumer, as in tests, has no assignment and no end offsets.
            assigned.insert(partition.clone());
            self.close_up_to(context, &partition, record.offset, action)?;

            let index = action.index.clone();
            let id = action.id.clone();
            let offset = record.offset;
            let Some(&version) = outdated.get(&(index.clone(), id.clone(), offset)) else {
                continue;
            };
            if !ends.contains_key(&partition) {
                ends.insert(partition.clone(), context.end_offset(&partition).await?);
            }

            let conflict = Conflict { index, id, offset };
            // If the record is a repeat, the record that wrote its document is at this place.
            let place = (partition.clone(), version);
            if ends[&partition].is_some_and(|end| version >= end) {
                self.lose(context, &place, &conflict)?;
            } else if self.open.len() >= CONFLICTS_MAX {
                doubt(context, &place, &conflict);
            } else if let Some(other) = self.open.get(&place).filter(|other| !other.is_of(action)) {
                // One record cannot explain both.
                doubt(context, &place, other);
                self.open.insert(place, conflict);
            } else {
                self.open.insert(place, conflict);
            }
        }

        // The records that would explain these go to another task.
        self.open
            .retain(|(partition, _), _| assigned.contains(partition));
        if self.open.is_empty() {
            context.warnings().clear("repeats")
        } else {
            context.warnings().set(
                "repeats",
                "records whose documents have higher versions were not written; the task is checking whether they are \
                 duplicates",
            )
        }
        Ok(())
    }

    /// Closes the conflicts that a record up to this one had to explain.
    fn close_up_to(
        &mut self,
        context: &SinkTaskContext,
        partition: &TopicPartition,
        offset: i64,
        action: &Action,
    ) -> Result<(), Error> {
        let due = (partition.clone(), 0)..=(partition.clone(), offset);
        for (place, conflict) in self.open.extract_if(due, |_, _| true).collect::<Vec<_>>() {
            if conflict.is_of(action) {
                continue;
            }

            let (_, version) = &place;
            if *version == offset {
                self.lose(context, &place, &conflict)?;
            } else {
                // Compaction or a transform has removed the record that would tell.
                doubt(context, &place, &conflict);
            }
        }
        Ok(())
    }

    /// Reports a record that is known to be lost. It halts the task unless the settings say to
    /// warn.
    fn lose(
        &self,
        context: &SinkTaskContext,
        place: &(TopicPartition, i64),
        conflict: &Conflict,
    ) -> Result<(), Error> {
        let message = format!(
            "{}, which is not the offset of a later record for that document. Either the topic was recreated, or the \
             key is in several partitions or topics. Write to a new index, or use write.method=upsert or \
             opensearch-sink, and reset the offsets",
            conflict.describe(place)
        );
        if self.halts {
            return Err(Error::halt(format!(
                "{message}; {SETTING}=warn skips such records"
            )));
        }
        context
            .warnings()
            .set(&format!("lost {}", conflict.index), &message);
        Ok(())
    }
}

/// Warns of a record that may be lost.
fn doubt(context: &SinkTaskContext, place: &(TopicPartition, i64), conflict: &Conflict) {
    let message = format!(
        "{}, and no later record shows that it was a duplicate",
        conflict.describe(place)
    );
    context
        .warnings()
        .set(&format!("doubt {}", conflict.index), &message);
}

impl Conflict {
    fn is_of(&self, action: &Action) -> bool {
        self.id == action.id && self.index == action.index
    }

    fn describe(&self, (partition, version): &(TopicPartition, i64)) -> String {
        let Self { index, offset, .. } = self;
        format!(
            "the record at offset {offset} of {partition} was not written: its document in {index} has version {version}"
        )
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::SchemaAndValue;

    use super::super::bulk::Operation;
    use super::*;

    /// Reviews the record for `a` at offset 0, whose document has version 2, and then another. Returns the warnings.
    async fn after(offset: i64, id: &str) -> Result<Vec<String>, Error> {
        let (mut conflicts, context) = (Conflicts::new(true), SinkTaskContext::detached());
        let outdated = ConflictVersions::from([(("i".to_owned(), "a".to_owned(), 0), 2)]);
        for (offset, id) in [(0, "a"), (offset, id)] {
            let record = SinkRecord::new("t", 0, offset, SchemaAndValue::null());
            let (index, id, operation) = ("i".to_owned(), id.to_owned(), Operation::Delete);
            let action = Action {
                index,
                id,
                operation,
                version: Some(offset),
                schema: None,
            };
            conflicts
                .review(&context, [(&record, &action)].into_iter(), &outdated)
                .await?;
        }
        Ok(context.warnings().messages())
    }

    #[tokio::test]
    async fn only_a_later_record_for_the_document_explains_a_conflict() {
        assert!(after(1, "b").await.unwrap()[0].contains("checking whether they are duplicates"));
        assert!(after(2, "a").await.unwrap().is_empty());
        assert!(after(2, "b").await.unwrap_err().is_halt());
        assert!(after(3, "b").await.unwrap()[0].contains("no later record shows"));
    }
}
