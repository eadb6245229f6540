//! A task's store: its rows, its changelog, and the changes that it holds back.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use super::blob::Blob;
use super::buffer::{ChangeBuffer, JoinBuffer};
use super::builder::{StoreBuilder, StoreKind};
use super::checkpoint::Home;
use super::held_back::{Change, Flush, HeldBack};
use super::rows::{PutOutcome, Reads, Segments};
use super::spill::Spill;
use super::table::Table;
use super::values::ValueFormat;
use super::verified_keys::VerifiedKeys;
use crate::config::StreamsConfig;
use crate::error::{OperatorError, ProcessResult, TableError};
use crate::record::Headers;
use crate::task::{Context, Reader, TaskGraph};

/// The bytes of a session's key from its time on: the session's end and start.
const SESSION_SUFFIX_BYTES: usize = 2 * size_of::<i64>();
/// The bytes of a window's key from its time on: the window's start and a sequence number.
const WINDOW_SUFFIX_BYTES: usize = size_of::<i64>() + size_of::<i32>();

/// An operator that is told of its store's changes when they are flushed.
pub(crate) trait FlushListener {
    /// `new` and `old` are rows; the context is that of the change.
    fn flushed(
        &self,
        context: &Context<'_>,
        key: &[u8],
        new: Option<&[u8]>,
        old: Option<&[u8]>,
    ) -> ProcessResult;
}

pub(crate) enum Contents {
    Rows(Table, Option<Recent>),
    Segments(Segments),
    Changes(ChangeBuffer),
    Joins(JoinBuffer),
}

impl Contents {
    /// Returns the tables with their numbers.
    pub(super) fn tables(&mut self) -> impl Iterator<Item = (i64, &mut Table)> {
        let (single, segments) = match self {
            Self::Rows(table, _) => (Some((0, table)), None),
            Self::Segments(segments) => (None, Some(&mut segments.tables)),
            Self::Changes(_) | Self::Joins(_) => (None, None),
        };
        segments
            .into_iter()
            .flatten()
            .map(|(number, table)| (*number, table))
            .chain(single)
    }
}

/// The keys of a store that evicts, in the order of their last use.
pub(crate) struct Recent {
    capacity: usize,
    next: u64,
    uses: HashMap<Vec<u8>, u64>,
    order: BTreeMap<u64, Vec<u8>>,
}

impl Recent {
    fn new(capacity: usize) -> Self {
        Self {
            capacity,
            next: 0,
            uses: HashMap::new(),
            order: BTreeMap::new(),
        }
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some(last) = self.uses.remove(key) {
            self.order.remove(&last);
        }
    }

    /// Notes a use. Returns the key that is evicted to make room, if any.
    fn used(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        self.forget(key);
        self.uses.insert(key.to_vec(), self.next);
        self.order.insert(self.next, key.to_vec());
        self.next += 1;
        if self.uses.len() <= self.capacity {
            return None;
        }

        let (_, eldest) = self.order.pop_first().expect("not empty");
        self.uses.remove(&eldest);
        Some(eldest)
    }
}

/// Which row a read gives of a key whose change is held back.
#[derive(Clone, Copy)]
enum RowVersion {
    Newest,
    Forwarded { was_behind: bool },
}

/// One store of one task.
pub(crate) struct StoreSlot {
    pub spec: Arc<StoreBuilder>,
    /// The name of its folder, and its name in committed metadata. It is an earlier version's if a
    /// generated name has got another number.
    pub stored_name: String,
    /// The topic to which changes are written; `None` if there is none.
    pub changelog: Option<Arc<str>>,
    /// The topic from which a lost store is read back: its changelog, or the topic that it mirrors.
    pub restored_from: Option<Arc<str>>,
    /// Reads `restored_from` if that is an input topic.
    pub source: Option<Arc<dyn Reader>>,
    pub contents: RefCell<Contents>,
    held_back: RefCell<HeldBack>,
    /// The rest of a flush that has paused. Its changes are older than those in `held_back`.
    flushing: RefCell<Option<Flush>>,
    /// Whether its changes reach an async operator.
    pub feeds_calls: Cell<bool>,
    /// Rows expire by this time at most, however new the newest one is.
    watermark: Cell<i64>,
    version: Cell<RowVersion>,
    /// The bytes of changes that are held back before a flush; with 0, nothing is held back.
    cache_size_max: usize,
    /// Whether deletes in the changelog have the headers of the record that caused them.
    deletes_have_headers: bool,
    listener: RefCell<Option<(usize, Rc<dyn FlushListener>)>>,
    pub(super) sequence: Cell<i32>,
    /// The first record of `restored_from` that the store may lack.
    pub offset: Cell<i64>,
    /// The last time at which the store was known to have all records of `restored_from`.
    pub current_at_ms: Cell<i64>,
    /// A store that is behind for longer than this may miss a tombstone.
    pub age_ms_max: Cell<i64>,
    pub gets: Cell<u64>,
    pub puts: Cell<u64>,
    /// `None` for a store in memory.
    pub(super) home: RefCell<Option<Home>>,
    pub(super) spill: Spill,
    pub(super) verified_keys: VerifiedKeys,
    /// Reused for each row that is restored.
    restored_row: RefCell<Vec<u8>>,
}

impl StoreSlot {
    /// Makes an empty store in memory. `source_topic` is the input topic that a table's store is restored
    /// from in place of a changelog.
    pub(crate) fn new(
        spec: Arc<StoreBuilder>,
        (changelog, source_topic): (Option<Arc<str>>, Option<Arc<str>>),
        config: &StreamsConfig,
    ) -> Self {
        let cache_size_max = if spec.cached {
            config.cache_size_max
        } else {
            0
        };
        let segments = |retention_ms| {
            // Rows past the retention stay until their segment is dropped. As in Java's stores, a cached
            // store still reads them all, a persistent one for final results reads those that are just
            // closing, and others read none.
            let reads = match (cache_size_max > 0, spec.emits_closed && !spec.in_memory) {
                (true, _) => Reads::WhateverIsThere,
                (false, true) => Reads::Closed,
                (false, false) => Reads::Kept,
            };
            Contents::Segments(Segments::new(retention_ms, reads))
        };
        let contents = match spec.kind {
            StoreKind::KeyValue { capacity } => {
                Contents::Rows(Table::default(), capacity.map(Recent::new))
            }
            StoreKind::Versioned { .. } => Contents::Rows(Table::default(), None),
            StoreKind::Window(settings) => segments(settings.retention_ms),
            StoreKind::Session { retention_ms } => segments(retention_ms),
            StoreKind::Changes => Contents::Changes(ChangeBuffer::new(spec.wait_ms)),
            StoreKind::Joins => Contents::Joins(JoinBuffer::new(spec.wait_ms)),
        };

        Self {
            cache_size_max,
            // `keeps_headers` is `dsl.store.format=HEADERS`.
            deletes_have_headers: spec.values == ValueFormat::Headers
                || (spec.is_of_dsl && config.keeps_headers),
            stored_name: spec.name.clone(),
            spec,
            restored_from: source_topic.or_else(|| changelog.clone()),
            changelog,
            source: None,
            contents: RefCell::new(contents),
            held_back: RefCell::default(),
            flushing: RefCell::default(),
            feeds_calls: Cell::new(false),
            watermark: Cell::new(i64::MAX),
            version: Cell::new(RowVersion::Newest),
            listener: RefCell::default(),
            sequence: Cell::new(0),
            offset: Cell::new(0),
            current_at_ms: Cell::new(0),
            age_ms_max: Cell::new(i64::MAX),
            gets: Cell::new(0),
            puts: Cell::new(0),
            home: RefCell::default(),
            spill: Spill::new(config.records_ahead_max),
            verified_keys: VerifiedKeys::default(),
            restored_row: RefCell::default(),
        }
    }

    /// Returns the memory that held-back changes take.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.held_back.borrow().memory_bytes()
    }

    /// Returns the number of rows. It is exact in memory, and may be too high on disk.
    pub(crate) fn approximate_len(&self) -> usize {
        self.contents
            .borrow_mut()
            .tables()
            .map(|(_, table)| table.approximate_len())
            .sum()
    }

    /// Whether changes are held back, and so reach the operators below later.
    pub(crate) fn holds_back(&self) -> bool {
        self.cache_size_max > 0
    }

    /// Returns whether changes wait for a flush.
    pub(crate) fn has_changes(&self) -> bool {
        self.changed_keys() > 0
    }

    /// Returns the number of changes that a flush would forward.
    pub(crate) fn changed_keys(&self) -> usize {
        let paused = self.flushing.borrow().as_ref().map_or(0, Flush::remaining);
        paused + self.held_back.borrow().len()
    }

    /// Returns whether a flush has paused.
    pub(crate) fn is_flushing(&self) -> bool {
        self.flushing.borrow().is_some()
    }

    /// Returns the lowest timestamp of the changes that this operator has yet to forward.
    pub(crate) fn oldest_held(&self, node: usize) -> Option<i64> {
        if self.listener.borrow().as_ref()?.0 != node {
            return None;
        }
        let paused = self.flushing.borrow().as_ref().and_then(Flush::oldest);
        paused
            .into_iter()
            .chain(self.held_back.borrow().oldest)
            .min()
    }

    pub(crate) fn watermark(&self) -> i64 {
        self.watermark.get()
    }

    /// Lets windows and versions expire only as far as this time has come; `i64::MAX` sets no limit.
    pub(crate) fn set_watermark(&self, time: i64) {
        self.watermark.set(time);
        if let Contents::Segments(segments) = &mut *self.contents.borrow_mut() {
            segments.watermark = time;
        }
    }

    /// Keeps the windows that close after this time, since their final results are not sent yet.
    pub(crate) fn keep_unsent(&self, sent_until: Option<i64>) {
        if let Contents::Segments(segments) = &mut *self.contents.borrow_mut() {
            segments.sent_until = sent_until.unwrap_or(i64::MAX);
        }
    }

    /// Makes [`StoreSlot::read`] give the rows that were last forwarded, until [`StoreSlot::read_newest`].
    pub(crate) fn read_forwarded(&self) {
        self.version
            .set(RowVersion::Forwarded { was_behind: false });
    }

    /// Returns whether a read has left out a held-back change since [`StoreSlot::read_forwarded`].
    pub(crate) fn read_newest(&self) -> bool {
        matches!(
            self.version.replace(RowVersion::Newest),
            RowVersion::Forwarded { was_behind: true }
        )
    }

    /// Returns the latest start of a window, or end of a session, that was ever stored.
    pub(crate) fn latest_time(&self) -> Option<i64> {
        match &*self.contents.borrow() {
            Contents::Segments(segments) => Some(segments.observed),
            _ => None,
        }
    }

    /// Whether a window that starts at this time, or a session that ends at it, would push older ones out.
    pub(crate) fn forgets_at(&self, time: i64) -> bool {
        matches!(&*self.contents.borrow(), Contents::Segments(segments) if segments.forgets_at(time))
    }

    /// Returns the close time up to which final results are read at once, after those up to `time`.
    /// A watermark may jump over more windows than fit into memory.
    pub(crate) fn closing_step(&self, time: i64) -> i64 {
        match &*self.contents.borrow() {
            Contents::Segments(segments) => segments.step_after(time).unwrap_or(i64::MAX),
            _ => i64::MAX,
        }
    }

    /// Names the operator that forwards changes when they are flushed.
    pub(crate) fn listen(&self, node: usize, listener: Rc<dyn FlushListener>) {
        self.listener.replace(Some((node, listener)));
    }

    pub(crate) fn forget_listener(&self) {
        self.listener.take();
    }

    /// Returns the next sequence number for a window's values; they start at 1.
    pub(crate) fn next_sequence(&self) -> i32 {
        self.sequence
            .set(self.sequence.get().wrapping_add(1) & i32::MAX);
        self.sequence.get()
    }

    /// Returns the time by which a window or session is kept, from its key in the store.
    fn time_of(&self, key: &[u8]) -> i64 {
        let from_end = if matches!(self.spec.kind, StoreKind::Session { .. }) {
            SESSION_SUFFIX_BYTES
        } else {
            WINDOW_SUFFIX_BYTES
        };
        let time = key
            .len()
            .checked_sub(from_end)
            .and_then(|start| key[start..].first_chunk());
        time.map_or(0, |time| i64::from_be_bytes(*time))
    }

    /// Calls `read` with the key's row if there is one.
    pub(crate) fn read(
        &self,
        key: &[u8],
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<(), OperatorError> {
        self.gets.update(|count| count + 1);
        if matches!(self.version.get(), RowVersion::Forwarded { .. })
            && self.listener.borrow().is_some()
            && let Some(change) = self.held_back.borrow().get(key)
        {
            self.version.set(RowVersion::Forwarded { was_behind: true });
            if let Some(old) = change.old.as_deref() {
                read(old);
            }
            return Ok(());
        }

        let result = match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, recent) => table.get(key, &mut |row| {
                if let Some(recent) = recent {
                    recent.used(key);
                }
                read(row);
            }),
            Contents::Segments(segments) => segments.get(self.time_of(key), key, read),
            Contents::Changes(_) | Contents::Joins(_) => Ok(()),
        };
        result.map_err(storage)
    }

    /// The key's row, copied.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, OperatorError> {
        let mut found = None;
        self.read(key, &mut |row| found = Some(row.to_vec()))?;
        Ok(found)
    }

    /// Writes or deletes a row, and its changelog record; a cached store does the latter when it is
    /// flushed.
    pub(crate) fn write(
        &self,
        context: &Context<'_>,
        key: &[u8],
        row: Option<&[u8]>,
    ) -> ProcessResult {
        self.puts.update(|count| count + 1);
        if !self.holds_back() {
            self.write_row(context, key, row)?;
            self.log_row(context, key, row);
            return Ok(());
        }

        let known = self.held_back.borrow().find(key);
        let mut old = None;
        if known.is_none() {
            self.read(key, &mut |row| old = Some(Blob::from(row)))?;
        }
        self.write_row(context, key, row)?;
        let index = known.unwrap_or_else(|| self.held_back.borrow_mut().insert(key, old));
        self.held_back.borrow_mut().update(index, row, context);

        if self.held_back.borrow().weight > self.cache_size_max && self.can_flush(context.graph) {
            self.flush(context.graph)?;
        }
        Ok(())
    }

    /// Returns false while an operator downstream of the store is running, such as a processor that writes
    /// to its upstream table. A flush would call it again, so the changes wait for the thread's next flush.
    fn can_flush(&self, graph: &TaskGraph) -> bool {
        let listener = self.listener.borrow();
        listener
            .as_ref()
            .is_none_or(|(node, _)| !graph.has_running_descendant(*node))
    }

    fn write_row(
        &self,
        context: &Context<'_>,
        key: &[u8],
        row: Option<&[u8]>,
    ) -> Result<(), OperatorError> {
        let mut evicted = None;
        let put = match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, recent) => {
                evicted = put_row(table, recent, key, row).map_err(storage)?;
                PutOutcome::Done
            }
            Contents::Segments(segments) => {
                segments.put(self.time_of(key), key, row).map_err(storage)?
            }
            Contents::Changes(_) | Contents::Joins(_) => PutOutcome::Done,
        };

        if let Some(evicted) = evicted {
            self.log_row(context, &evicted, None);
        }
        // On disk, Kafka notices a late row only when its segment is gone; in memory, always.
        if put == PutOutcome::Expired || (put == PutOutcome::Late && self.spec.in_memory) {
            context
                .drop_record("the record's timestamp is too old for the store's retention period");
        }
        self.spill_if_due(Some(context.graph))
    }

    /// Writes the changelog record of a row. The timestamp and headers before the row's value
    /// become the record's own.
    pub(crate) fn log_row(&self, context: &Context<'_>, key: &[u8], row: Option<&[u8]>) {
        let Some(changelog) = &self.changelog else {
            return;
        };
        self.note_logged_key(key);
        let format = self.spec.values;
        let parts = row.and_then(|row| format.read(row));

        let timestamp = parts
            .as_ref()
            .and_then(|parts| parts.timestamp)
            .unwrap_or(context.timestamp);
        let headers = match &parts {
            Some(parts) => parts.headers.clone().unwrap_or_default(),
            None if self.deletes_have_headers => context.headers.clone(),
            None => Headers::default(),
        };

        let value = parts.map(|parts| parts.value);
        context
            .graph
            .log(changelog, key, value, Some(timestamp), &headers);
    }

    /// Flushes the held-back changes to the changelog and to the operators below. It pauses while an
    /// async operator is full, and the next flush goes on there.
    pub(crate) fn flush(&self, graph: &TaskGraph) -> ProcessResult {
        if let Some(paused) = self.flushing.take() {
            self.forward_changes(graph, paused)?;
        }
        if !self.is_flushing() {
            self.forward_changes(graph, self.held_back.take().into_flush())?;
        }

        match &mut *self.contents.borrow_mut() {
            Contents::Changes(buffer) => buffer.log_changes(graph, self.changelog.as_ref()),
            _ => Ok(()),
        }
    }

    fn forward_changes(&self, graph: &TaskGraph, mut flush: Flush) -> ProcessResult {
        while !(self.feeds_calls.get() && graph.awaits_calls())
            && let Some((key, change)) = flush.pop()
        {
            self.forward_change(graph, &key, change)?;
        }

        if flush.remaining() > 0 {
            self.flushing.replace(Some(flush));
        }
        Ok(())
    }

    fn forward_change(&self, graph: &TaskGraph, key: &[u8], mut change: Change) -> ProcessResult {
        let listener = self.listener.borrow().clone();
        let (source, headers) = change.take_record();
        let new = change.new;
        // The operators below have never seen a key that was added and deleted since the last flush.
        if listener.is_some() && new.is_none() && change.old.is_none() {
            return Ok(());
        }

        let in_process = graph.source.replace(source);
        let node = listener.as_ref().map_or(0, |(node, _)| *node);
        let context = graph.context(node, change.timestamp, &headers);
        self.log_row(&context, key, new.as_deref());
        if let Some((_, listener)) = listener {
            listener.flushed(&context, key, new.as_deref(), change.old.as_deref())?;
        }
        graph.source.replace(in_process);
        Ok(())
    }

    /// Puts a changelog record into the store.
    pub(crate) fn restore(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: i64,
        headers: &Headers,
    ) -> Result<(), OperatorError> {
        // One row holds all versions of a key, so the record is merged into it.
        if let StoreKind::Versioned { retention_ms } = self.spec.kind {
            return super::versions::put(self, key, value, timestamp, retention_ms).map(|_| ());
        }

        // This undoes `log_row`: the record's timestamp and headers go before the value, if the format has them.
        let mut row_bytes = self.restored_row.borrow_mut();
        row_bytes.clear();
        self.spec
            .values
            .write_prefix(timestamp, headers, &mut row_bytes);
        row_bytes.extend_from_slice(value.unwrap_or_default());
        let row = value.map(|_| &row_bytes[..]);
        if let (StoreKind::Window(_), Some(sequence)) = (self.spec.kind, key.last_chunk()) {
            // Numbering on from here keeps a new value from replacing one of the same key and time.
            self.sequence
                .set(self.sequence.get().max(i32::from_be_bytes(*sequence)));
        }

        // A restore writes no changelog records and counts no drops, so it ignores evicted keys and expired rows.
        match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, recent) => put_row(table, recent, key, row).map(drop),
            Contents::Segments(segments) => segments.put(self.time_of(key), key, row).map(drop),
            Contents::Changes(buffer) => buffer.restore(key, value),
            Contents::Joins(buffer) => buffer.restore(key, value),
        }
        .map_err(storage)?;
        self.spill_if_due(None)
    }
}

/// Writes or deletes a row. Returns the key that was evicted for it.
fn put_row(
    table: &mut Table,
    recent: &mut Option<Recent>,
    key: &[u8],
    row: Option<&[u8]>,
) -> Result<Option<Vec<u8>>, TableError> {
    table.put(key, row)?;
    let Some(recent) = recent else {
        return Ok(None);
    };
    recent.forget(key);
    let evicted = row.and_then(|_| recent.used(key));
    if let Some(evicted) = &evicted {
        table.put(evicted, None)?;
    }
    Ok(evicted)
}

pub(crate) fn storage(error: TableError) -> OperatorError {
    match error {
        TableError::KeyTooLong(_) => OperatorError::Unstorable(error.to_string()),
        TableError::Disk(text) => OperatorError::Storage(text),
    }
}
