//! Changes of a cached store that neither the changelog nor the operators below have seen.

use super::blob::{Blob, BlobMap};
use crate::record::Headers;
use crate::task::{Context, Source};

/// All changes of one key since the last flush.
#[derive(Default)]
pub(crate) struct Change {
    order: u64,
    /// The row before the first change.
    pub old: Option<Blob>,
    /// The row after the last. It is kept here because its window may expire before the flush.
    pub new: Option<Blob>,
    pub timestamp: i64,
    pub headers: Headers,
    pub source: Source,
}

impl Change {
    fn weight(&self) -> usize {
        self.old.as_deref().map_or(0, <[u8]>::len) + self.new.as_deref().map_or(0, <[u8]>::len)
    }

    /// Returns the size of the parts that came with the record.
    fn context_bytes(&self) -> usize {
        let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|header| header.name.len() + size(&header.value));
        headers.sum::<usize>() + size(&self.source.key) + size(&self.source.value)
    }
}

#[derive(Default)]
pub(crate) struct HeldBack {
    changes: BlobMap<Change>,
    next: u64,
    /// The size of all keys and rows.
    pub weight: usize,
    context_bytes: usize,
}

impl HeldBack {
    pub(crate) fn find(&self, key: &[u8]) -> Option<usize> {
        self.changes.get_index_of(key)
    }

    /// Notes the row that a key had before its first change. Returns the index for [`HeldBack::update`].
    pub(crate) fn insert(&mut self, key: &[u8], old: Option<Blob>) -> usize {
        let change = Change { old, ..Change::default() };
        self.weight += key.len() + change.weight();
        self.changes.insert_full(key.into(), change).0
    }

    pub(crate) fn update(&mut self, index: usize, new: Option<&[u8]>, context: &Context<'_>) {
        let change = &mut self.changes[index];
        self.weight -= change.weight();
        self.context_bytes -= change.context_bytes();
        self.next += 1;
        (change.order, change.timestamp, change.new) = (self.next, context.timestamp, new.map(Blob::from));
        change.headers.clone_from(context.headers);
        change.source.copy_from(&context.graph.source.borrow(), context.graph.config.needs_source_bytes());
        self.weight += change.weight();
        self.context_bytes += change.context_bytes();
    }

    /// Returns an estimate of the memory that the changes take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.weight + self.context_bytes + self.changes.len() * size_of::<(Blob, Change)>()
    }

    /// Gives away all changes, in the order of each key's last one.
    pub(crate) fn into_changes(mut self) -> impl Iterator<Item = (Blob, Change)> {
        let mut order: Vec<(u64, usize)> =
            self.changes.values().map(|change| change.order).zip(0..).collect();
        order.sort_unstable();
        order.into_iter().filter_map(move |(_, index)| {
            self.changes.get_index_mut(index).map(|(key, change)| (key.clone(), std::mem::take(change)))
        })
    }
}
