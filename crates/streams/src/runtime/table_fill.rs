//! Fills a table that has gained a store from the records that its topic had before.
//!
//! The task reads the topic once more up to the committed offset, and writes the rows to the store and
//! its changelog. Nothing is forwarded, since an earlier version has processed those records. The
//! committed offset stays where it is, and the notes beside it say how far the fill has come. At the
//! end the task starts again, as any other.

use std::rc::Rc;
use std::sync::Arc;

use klamm_client::{GroupOffset, Records, TopicPartition};

use super::StreamsError;
use super::input_rows::InputRows;
use crate::record::Headers;
use crate::task::state::StoreSlot;
use crate::task::{NameHash, Notes, Reader, TaskGraph};

pub(super) struct TableFill {
    store: Rc<StoreSlot>,
    reader: Arc<dyn Reader>,
    /// The offset up to which the table is filled.
    pub committed: GroupOffset,
    /// The first offset that the store may lack.
    pub next: i64,
    /// Whether a commit has noted the fill. A changelog with a part of the rows would otherwise pass for
    /// complete after a crash.
    pub is_noted: bool,
}

impl TableFill {
    /// `None` if the store has all rows up to the committed offset.
    pub(super) fn begin(
        store: &Rc<StoreSlot>,
        reader: Arc<dyn Reader>,
        committed: &GroupOffset,
        notes: Option<&Notes>,
    ) -> Option<Self> {
        let filling = notes.and_then(|notes| notes.filling);
        let was_there = match notes.and_then(|notes| notes.stores.as_ref()) {
            Some(stores) => stores.contains_key(&NameHash::of(&store.stored_name)),
            // Without descriptions, only an empty changelog tells that a store is new.
            None => store.offset.get() > 0,
        };
        if committed.offset == 0 || (was_there && filling.is_none()) {
            return None;
        }

        Some(Self {
            store: store.clone(),
            reader,
            committed: committed.clone(),
            next: filling.unwrap_or(0),
            is_noted: filling.is_some(),
        })
    }

    pub(super) fn is_done(&self) -> bool {
        self.next >= self.committed.offset
    }

    /// Stores the rows of a batch. Returns the number of its records below the committed offset.
    pub(super) fn take(
        &mut self,
        partition: &TopicPartition,
        batch: &Records,
        graph: &TaskGraph,
    ) -> Result<usize, StreamsError> {
        let rows = InputRows {
            task: graph.id,
            partition,
            store: &self.store,
            reader: &*self.reader,
            config: &graph.config,
        };

        let mut count = 0;
        for record in batch {
            let record = record?;
            if record.offset >= self.committed.offset {
                break;
            }
            count += 1;
            // `restore` writes the record to the store with the store's serdes, and returns those bytes for the
            // changelog. It returns `None` for an unreadable record that the deserialization handler skips.
            if record.key.is_some()
                && let Some(row) = rows.restore(record)?
                && let (Some(changelog), Some(key)) = (&self.store.changelog, &row.key)
            {
                let value = row.value.as_deref();
                graph.log(changelog, key, value, Some(row.timestamp), Headers::NONE);
            }
        }

        self.next = batch.next_offset();
        Ok(count)
    }
}
