//! Changes of a cached store that neither the changelog nor the operators below have seen.

use std::sync::Arc;

use super::blob::{Blob, BlobMap};
use crate::record::Headers;
use crate::task::{Context, Source};

/// All changes of one key since the last flush.
#[derive(Default)]
pub(crate) struct Change {
    order: u64,
    /// The row before the first change.
    pub old: Option<Blob>,
    /// The row after the last change. It is kept here because its window may expire before the
    /// flush.
    pub new: Option<Blob>,
    pub timestamp: i64,
    topic: Option<Arc<str>>,
    partition: i32,
    offset: i64,
    /// The record's headers, key and value, if it has headers or a handler may want it.
    record: Option<Box<(Headers, [Option<Blob>; 2])>>,
}

impl Change {
    fn weight(&self) -> usize {
        self.old.as_deref().map_or(0, <[u8]>::len) + self.new.as_deref().map_or(0, <[u8]>::len)
    }

    /// Returns the size of the parts that came with the record.
    fn context_bytes(&self) -> usize {
        let Some(record @ (headers, parts)) = self.record.as_deref() else {
            return 0;
        };
        let headers = headers.iter().map(|header| {
            size_of_val(header) + header.name.len() + header.value.as_ref().map_or(0, Vec::len)
        });
        size_of_val(record)
            + headers
                .chain(parts.iter().flatten().map(Blob::heap_size))
                .sum::<usize>()
    }

    /// Takes the origin and the headers of the record that made the last change.
    pub(crate) fn take_record(&mut self) -> (Source, Headers) {
        let (headers, [key, value]) = self.record.take().map(|record| *record).unwrap_or_default();
        (
            Source {
                topic: self.topic.take(),
                partition: self.partition,
                offset: self.offset,
                key,
                value,
            },
            headers,
        )
    }
}

#[derive(Default)]
pub(crate) struct HeldBack {
    changes: BlobMap<Change>,
    next: u64,
    /// The size of all keys and rows.
    pub weight: usize,
    context_bytes: usize,
    /// The lowest timestamp of all changes.
    pub oldest: Option<i64>,
}

impl HeldBack {
    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<usize> {
        self.changes.get_index_of(key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Change> {
        self.changes.get(key)
    }

    /// Notes the row that a key had before its first change. Returns the index for [`HeldBack::update`].
    pub(crate) fn insert(&mut self, key: &[u8], old: Option<Blob>) -> usize {
        let change = Change {
            old,
            ..Change::default()
        };
        self.weight += key.len() + change.weight();
        self.changes.insert_full(key.into(), change).0
    }

    pub(crate) fn update(&mut self, index: usize, new: Option<&[u8]>, context: &Context<'_>) {
        let change = &mut self.changes[index];
        self.weight -= change.weight();
        self.context_bytes -= change.context_bytes();

        self.next += 1;
        self.oldest = Some(self.oldest.unwrap_or(i64::MAX).min(context.timestamp));
        change.order = self.next;
        change.timestamp = context.timestamp;
        change.new = new.map(Blob::from);

        let source = context.graph.source.borrow();
        if change.topic != source.topic {
            change.topic.clone_from(&source.topic);
        }
        change.partition = source.partition;
        change.offset = source.offset;
        let parts = context
            .graph
            .config
            .needs_source_bytes()
            .then(|| [source.key.clone(), source.value.clone()]);
        change.record = (parts.is_some() || !context.headers.is_empty())
            .then(|| Box::new((context.headers.clone(), parts.unwrap_or_default())));

        self.weight += change.weight();
        self.context_bytes += change.context_bytes();
    }

    /// Returns an estimate of the memory that the changes take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.weight
            + self.context_bytes
            + self.changes.capacity() * size_of::<(u64, Blob, Change)>()
    }

    /// Returns all changes, ordered by when each key was last changed.
    pub(crate) fn into_flush(self) -> Flush {
        let mut order: Vec<(u64, usize)> = self
            .changes
            .values()
            .map(|change| change.order)
            .zip(0..)
            .collect();
        order.sort_unstable();
        Flush {
            held: self,
            order: order.into_iter(),
        }
    }
}

/// The changes that a flush has yet to forward.
pub(crate) struct Flush {
    held: HeldBack,
    /// The number of each change, and its index.
    order: std::vec::IntoIter<(u64, usize)>,
}

impl Flush {
    pub(crate) fn oldest(&self) -> Option<i64> {
        self.held.oldest
    }

    pub(crate) fn remaining(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn pop(&mut self) -> Option<(Blob, Change)> {
        let (_, index) = self.order.next()?;
        let (key, change) = self.held.changes.get_index_mut(index)?;
        Some((key.clone(), std::mem::take(change)))
    }
}
