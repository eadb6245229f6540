//! The three stores of a partition, changed together.
//!
//! Invariants after every call:
//! - `totals.pending` is the number of entries, and no entry has a key below `totals.next`.
//! - The store of ids has a row for exactly the entries with an id, beside those of the outbox.

use klamm_backlog::schedules::format::{
    Entry, EntryKey, IDS, PENDING, TOTALS, TOTALS_KEY, Totals, id_key,
};
use klamm_streams::{
    HasSerde, JsonSerde, KeyValueStore, ProcessError, ProcessResult, ProcessorContext, StoreBuilder,
};

use crate::limits::ID_KEY_BYTES_MAX;

pub(crate) type Bytes = Vec<u8>;
pub(crate) type Context<'c> = ProcessorContext<'c, Bytes, Bytes>;

/// Returns the stores. The totals change with every record, and their cache writes them once for each commit.
pub(crate) fn stores() -> [StoreBuilder; 3] {
    let totals = StoreBuilder::key_value::<String, Bytes>(TOTALS)
        .serdes(String::serde(), JsonSerde::shared::<Totals>());
    [
        StoreBuilder::key_value::<Bytes, Bytes>(PENDING),
        StoreBuilder::key_value::<Bytes, Bytes>(IDS),
        totals.cached(),
    ]
}

pub(crate) struct Ledger<'c, 't> {
    pending: KeyValueStore<'c, Bytes, Bytes>,
    pub(crate) ids: KeyValueStore<'c, Bytes, Bytes>,
    stored_totals: KeyValueStore<'c, String, Totals>,
    pub(crate) totals: &'t mut Totals,
}

impl<'c, 't> Ledger<'c, 't> {
    pub(crate) fn open(context: &Context<'c>, totals: &'t mut Totals) -> ProcessResult<Self> {
        Ok(Self {
            pending: context.key_value_store(PENDING)?,
            ids: context.key_value_store(IDS)?,
            stored_totals: context.key_value_store(TOTALS)?,
            totals,
        })
    }

    pub(crate) fn load(&mut self) -> ProcessResult {
        *self.totals = self
            .stored_totals
            .get(&TOTALS_KEY.to_owned())?
            .unwrap_or_default();
        Ok(())
    }

    /// Corrects the totals by reading all entries, and notes those that are missing as lost.
    pub(crate) fn recount(&mut self, now_ms: i64) -> ProcessResult {
        let expected = std::mem::take(&mut self.totals.pending);
        self.totals.next = None;
        for row in self.pending.all()? {
            let (key, _) = row?;
            let key = read_key(&key)?;
            self.totals.next.get_or_insert(key);
            self.totals.pending += 1;
            self.totals.accepted = self.totals.accepted.max(key.sequence + 1);
        }
        self.note_loss(expected.saturating_sub(self.totals.pending), now_ms);
        Ok(())
    }

    pub(crate) fn save(&self) -> ProcessResult {
        self.stored_totals
            .put(&TOTALS_KEY.to_owned(), Some(self.totals))
    }

    /// Stores a record that is due at this time, in place of the one with its key and id.
    pub(crate) fn insert(&mut self, time_ms: i64, entry: &Entry<'_>) -> ProcessResult {
        let key = EntryKey {
            time_ms: time_ms.max(0) as u64,
            sequence: self.totals.accepted,
        };
        if let Some(id) = entry.id() {
            self.totals.has_ids = true;
            self.totals.replaced += u64::from(self.remove_by_id(entry.key, id)?);
            self.ids
                .put(&id_key(entry.key, id), Some(&key.to_bytes()))?;
        }

        self.pending.put(&key.to_bytes(), Some(&entry.to_bytes()))?;
        self.totals.accepted += 1;
        self.totals.pending += 1;
        self.totals.next = Some(self.totals.next.map_or(key, |next| next.min(key)));
        Ok(())
    }

    /// Removes the entry with this key and id. Returns whether there was one.
    pub(crate) fn remove_by_id(&mut self, key: Option<&[u8]>, id: &[u8]) -> ProcessResult<bool> {
        let id_key = id_key(key, id);
        let Some(entry_key) = self.ids.get(&id_key)? else {
            return Ok(false);
        };
        self.ids.put(&id_key, None)?;

        // The id of an entry that was lost stays behind.
        if self.totals.lost > 0 && self.pending.get(&entry_key)?.is_none() {
            return Ok(false);
        }
        self.pending.put(&entry_key, None)?;
        self.totals.pending = self.totals.pending.saturating_sub(1);
        Ok(true)
    }

    /// Removes the entry with this key and id, if `is_meant` holds for it. Returns whether it did.
    pub(crate) fn remove_by_id_if(
        &mut self,
        key: Option<&[u8]>,
        id: &[u8],
        is_meant: impl Fn(&Entry<'_>) -> bool,
    ) -> ProcessResult<bool> {
        let Some(entry_key) = self.ids.get(&id_key(key, id))? else {
            return Ok(false);
        };
        match self.pending.get(&entry_key)? {
            Some(stored) if is_meant(&read_entry(&stored)?) => self.remove_by_id(key, id),
            _ => Ok(false),
        }
    }

    /// Removes the entry with this key in the store. Returns whether there was one.
    pub(crate) fn remove_by_key(&mut self, key: EntryKey) -> ProcessResult<bool> {
        let Some(stored) = self.pending.get(&key.to_bytes())? else {
            return Ok(false);
        };
        self.erase(key, &read_entry(&stored)?)?;
        self.totals.pending = self.totals.pending.saturating_sub(1);
        Ok(true)
    }

    /// Offers the entries in their order, and removes those that `take` accepts, until it declines one.
    /// `totals.next` is exact afterwards.
    pub(crate) fn take_first(
        &mut self,
        now_ms: i64,
        take: &mut dyn FnMut(EntryKey, &Entry<'_>) -> ProcessResult<bool>,
    ) -> ProcessResult {
        // Beginning at the next key skips the tombstones of all that was delivered.
        let Some(from) = self.totals.next.take() else {
            return Ok(());
        };

        for row in self.pending.range(Some(&from.to_bytes()), None)? {
            let (key, stored) = row?;
            let key = read_key(&key)?;
            let entry = read_entry(&stored)?;
            if !take(key, &entry)? {
                self.totals.next = Some(key);
                return Ok(());
            }
            self.erase(key, &entry)?;
            self.totals.pending = self.totals.pending.saturating_sub(1);
        }

        // The totals count entries that the store does not have, so they were deleted from the
        // changelog.
        let missing = std::mem::take(&mut self.totals.pending);
        self.note_loss(missing, now_ms);
        Ok(())
    }

    pub(crate) fn note_loss(&mut self, count: u64, now_ms: i64) {
        if count > 0 {
            tracing::error!(
                "up to {count} records for {} were deleted before their delivery",
                self.totals.target
            );
            self.totals.lost += count;
            self.totals.lost_at_ms = now_ms;
        }
    }

    fn erase(&self, key: EntryKey, entry: &Entry<'_>) -> ProcessResult {
        if let Some(id) = entry.id() {
            self.ids.put(&id_key(entry.key, id), None)?;
        }
        self.pending.put(&key.to_bytes(), None)
    }
}

/// Returns whether a key and an id are too long for the store of ids.
pub(crate) fn is_too_long(key: Option<&[u8]>, id: &[u8]) -> bool {
    key.map_or(0, <[u8]>::len) + id.len() > ID_KEY_BYTES_MAX
}

fn read_key(bytes: &[u8]) -> ProcessResult<EntryKey> {
    EntryKey::from_bytes(bytes).ok_or_else(unreadable)
}

fn read_entry(bytes: &[u8]) -> ProcessResult<Entry<'_>> {
    Entry::from_bytes(bytes).ok_or_else(unreadable)
}

fn unreadable() -> ProcessError {
    ProcessError::other("a pending record is damaged, or was stored by a later version")
}
