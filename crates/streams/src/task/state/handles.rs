//! Stores as processors see them: typed, and valid while a record or punctuation is handled.

use std::collections::VecDeque;
use std::ops::Bound;

use super::builder::StoreKind;
use super::slot::{Contents, StoreSlot, storage};
use super::typed::{put_version, serdes};
use super::versions::{self, Version};
use super::{session, window};
use crate::error::{OperatorError, ProcessResult, SerdeError};
use crate::record::Headers;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::Context;
use crate::windows::{Window, Windowed};

/// What all handles have.
pub(crate) struct Handle<'c, K, V> {
    context: Context<'c>,
    slot: &'c StoreSlot,
    key: SharedSerde<K>,
    value: SharedSerde<V>,
}

impl<'c, K: 'static, V: 'static> Handle<'c, K, V> {
    /// Opens a store that the operator may use. `fits` says whether it is of the right kind.
    pub(crate) fn open(
        context: Context<'c>,
        name: &str,
        wanted: &'static str,
        fits: fn(StoreKind) -> bool,
    ) -> Result<Self, OperatorError> {
        let slot = context.store(name)?;
        if !fits(slot.spec.kind) {
            return Err(OperatorError::StoreHoldsOther {
                store: name.to_owned(),
                wanted,
            });
        }
        let (key, value) = serdes(slot)?;
        Ok(Self {
            context,
            slot,
            key,
            value,
        })
    }

    fn check_writable(&self) -> Result<(), OperatorError> {
        let graph = self.context.graph;
        let is_global = graph
            .global_stores
            .iter()
            .any(|store| std::ptr::eq(&**store, self.slot));
        if self.context.node == Context::READER || (is_global && !graph.id.is_global()) {
            return Err(OperatorError::ReadOnly(self.slot.spec.name.clone()));
        }
        Ok(())
    }

    fn key_bytes(&self, key: &K) -> Result<Vec<u8>, SerdeError> {
        to_bytes(&*self.key, key)
    }

    fn row(
        &self,
        value: Option<&V>,
        timestamp: i64,
        headers: &Headers,
    ) -> Result<Option<Vec<u8>>, SerdeError> {
        let Some(value) = value else {
            return Ok(None);
        };
        let mut row = Vec::new();
        self.slot
            .spec
            .values
            .write_prefix(timestamp, headers, &mut row);
        self.value.serialize(value, &mut row)?;
        Ok(Some(row))
    }

    fn stamped(&self, row: &[u8]) -> Result<Stamped<V>, SerdeError> {
        let parts = self.slot.spec.values.read(row);
        let parts = parts.ok_or_else(|| SerdeError::Unreadable("damaged row".to_owned()))?;
        let headers = parts.headers.unwrap_or_default();
        let value = self
            .value
            .deserialize(parts.value)
            .map_err(|error| super::typed::unreadable_row(self.slot, &error))?;
        Ok(Stamped {
            value,
            timestamp: parts.timestamp,
            headers,
        })
    }
}

/// A value with what the store keeps beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamped<V> {
    /// The value.
    pub value: V,
    /// Its timestamp, if the store keeps them.
    pub timestamp: Option<i64>,
    /// Its headers; empty unless the store keeps them.
    pub headers: Headers,
}

/// A store with one value for each key.
pub struct KeyValueStore<'c, K, V>(pub(crate) Handle<'c, K, V>);

impl<'c, K: 'static, V: 'static> KeyValueStore<'c, K, V> {
    /// Returns the key's value.
    pub fn get(&self, key: &K) -> ProcessResult<Option<V>> {
        Ok(self.get_stamped(key)?.map(|found| found.value))
    }

    /// Returns the key's value with its timestamp and headers.
    pub fn get_stamped(&self, key: &K) -> ProcessResult<Option<Stamped<V>>> {
        let mut found = Ok(None);
        self.0.slot.read(&self.0.key_bytes(key)?, &mut |row| {
            found = self.0.stamped(row).map(Some)
        })?;
        Ok(found?)
    }

    /// Puts a value; `None` deletes the key. Stores with timestamps and headers take those of the
    /// record in process.
    pub fn put(&self, key: &K, value: Option<&V>) -> ProcessResult {
        self.put_stamped(key, value, self.0.context.timestamp, Headers::NONE)
    }

    /// Puts a value with its timestamp and headers, as far as the store keeps them.
    pub fn put_stamped(
        &self,
        key: &K,
        value: Option<&V>,
        timestamp: i64,
        headers: &Headers,
    ) -> ProcessResult {
        self.0.check_writable()?;
        let row = self.0.row(value, timestamp, headers)?;
        self.0
            .slot
            .write(&self.0.context, &self.0.key_bytes(key)?, row.as_deref())
    }

    /// Deletes the key and returns what was there.
    pub fn delete(&self, key: &K) -> ProcessResult<Option<V>> {
        let old = self.get(key)?;
        self.put(key, None)?;
        Ok(old)
    }

    /// Puts the value if the key has none; returns the one that was there.
    pub fn put_if_absent(&self, key: &K, value: Option<&V>) -> ProcessResult<Option<V>> {
        let old = self.get(key)?;
        if old.is_none() {
            self.put(key, value)?;
        }
        Ok(old)
    }

    /// Returns the entries from one key to another, both included, in the order of the keys' bytes.
    pub fn range(&self, from: Option<&K>, to: Option<&K>) -> ProcessResult<Scan<'_, K, V>> {
        self.scan(from, to, /* backwards */ false)
    }

    /// Like [`Self::range`], but backwards.
    pub fn reverse_range(&self, from: Option<&K>, to: Option<&K>) -> ProcessResult<Scan<'_, K, V>> {
        self.scan(from, to, /* backwards */ true)
    }

    /// Returns all entries in the order of the keys' bytes.
    pub fn all(&self) -> ProcessResult<Scan<'_, K, V>> {
        self.scan(None, None, /* backwards */ false)
    }

    /// Returns the number of entries. It is exact in memory, and may be too high on disk.
    pub fn approximate_len(&self) -> usize {
        self.0.slot.approximate_len()
    }

    /// Returns the entries whose keys start with these bytes.
    pub fn prefix_scan(&self, prefix: &[u8]) -> Scan<'_, K, V> {
        let end = increment(prefix).map_or(Bound::Unbounded, Bound::Excluded);
        Scan::new(
            &self.0,
            Bound::Included(prefix.to_vec()),
            end,
            /* backwards */ false,
        )
    }

    fn scan(
        &self,
        from: Option<&K>,
        to: Option<&K>,
        backwards: bool,
    ) -> ProcessResult<Scan<'_, K, V>> {
        let bound = |key: Option<&K>| {
            Ok::<_, SerdeError>(match key {
                Some(key) => Bound::Included(self.0.key_bytes(key)?),
                None => Bound::Unbounded,
            })
        };
        Ok(Scan::new(&self.0, bound(from)?, bound(to)?, backwards))
    }
}

/// Returns the first greater key that does not start with these bytes; `None` if there is none.
pub(crate) fn increment(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut next = prefix[..=last].to_vec();
    next[last] += 1;
    Some(next)
}

/// Rows that are read from the table at once.
const PAGE_ROWS: usize = 256;
/// A page of large rows ends earlier.
const PAGE_BYTES: usize = 1 << 20;

/// Entries of a store, read page by page. The store may be changed meanwhile, and the scan sees
/// changes of keys beyond its current page.
pub struct Scan<'s, K, V> {
    store: &'s Handle<'s, K, V>,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    backwards: bool,
    page: VecDeque<(Vec<u8>, Vec<u8>)>,
    is_done: bool,
}

impl<'s, K: 'static, V: 'static> Scan<'s, K, V> {
    fn new(
        store: &'s Handle<'_, K, V>,
        from: Bound<Vec<u8>>,
        to: Bound<Vec<u8>>,
        backwards: bool,
    ) -> Self {
        Self {
            store,
            from,
            to,
            backwards,
            page: VecDeque::new(),
            is_done: false,
        }
    }

    fn fill(&mut self) -> Result<(), OperatorError> {
        let mut bytes = 0;
        let mut has_room = true;
        if let Contents::Rows(table, _) = &*self.store.slot.contents.borrow() {
            let from = as_slice(&self.from);
            let to = as_slice(&self.to);
            let page = &mut self.page;
            let mut visit = |key: &[u8], row: &[u8]| {
                page.push_back((key.to_vec(), row.to_vec()));
                bytes += row.len();
                has_room = page.len() < PAGE_ROWS && bytes < PAGE_BYTES;
                has_room
            };
            table
                .scan(from, to, self.backwards, &mut visit)
                .map_err(storage)?;
        }

        // A page that is not full has reached the end of the range.
        self.is_done = has_room;
        if let Some((last, _)) = self.page.back() {
            let edge = if self.backwards {
                &mut self.to
            } else {
                &mut self.from
            };
            *edge = Bound::Excluded(last.clone());
        }
        Ok(())
    }

    fn read(&self, key: &[u8], row: &[u8]) -> Result<(K, V), SerdeError> {
        Ok((
            self.store.key.deserialize(key)?,
            self.store.stamped(row)?.value,
        ))
    }
}

fn as_slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}

impl<K: 'static, V: 'static> Iterator for Scan<'_, K, V> {
    type Item = ProcessResult<(K, V)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.page.is_empty()
            && !self.is_done
            && let Err(error) = self.fill()
        {
            self.is_done = true;
            return Some(Err(error.into()));
        }
        let (key, row) = self.page.pop_front()?;
        Some(self.read(&key, &row).map_err(Into::into))
    }
}

/// A store that keeps the history of each key.
pub struct VersionedStore<'c, K, V>(pub(crate) Handle<'c, K, V>);

impl<K: 'static, V: 'static> VersionedStore<'_, K, V> {
    /// Puts a value that is valid from this time on; `None` deletes the key from then on. Returns
    /// when the next version takes over: `Ok(None)` if there is none, `Err(())` if the value came
    /// too late and was not put.
    pub fn put(
        &self,
        key: &K,
        value: Option<&V>,
        timestamp: i64,
    ) -> ProcessResult<Result<Option<i64>, ()>> {
        self.0.check_writable()?;
        let key = self.0.key_bytes(key)?;
        let value = self.0.row(value, timestamp, Headers::NONE)?;
        let moment = (timestamp, self.retention_ms());
        let valid_to = put_version(self.0.slot, &self.0.context, &key, value.as_deref(), moment)?;
        Ok(match valid_to {
            super::NOT_PUT => Err(()),
            super::VALID_TO_UNDEFINED => Ok(None),
            valid_to => Ok(Some(valid_to)),
        })
    }

    /// Returns the newest version.
    pub fn get(&self, key: &K) -> ProcessResult<Option<Version<V>>> {
        let latest = versions::latest(self.0.slot, &self.0.key_bytes(key)?)?;
        latest
            .map(|(valid_from, value)| {
                self.read(Version {
                    value,
                    valid_from,
                    valid_to: None,
                })
            })
            .transpose()
    }

    /// Returns the version that was valid at a time.
    pub fn get_as_of(&self, key: &K, timestamp: i64) -> ProcessResult<Option<Version<V>>> {
        let key = self.0.key_bytes(key)?;
        let found = versions::as_of(self.0.slot, &key, timestamp, self.retention_ms())?;
        found.map(|found| self.read(found)).transpose()
    }

    /// Returns the key's versions that were valid at some moment within the times, the oldest
    /// first.
    pub fn history(&self, key: &K, from: i64, to: i64) -> ProcessResult<Vec<Version<V>>> {
        let mut versions = versions::of_key(self.0.slot, &self.0.key_bytes(key)?)?;
        versions.retain(|version| {
            version.valid_from <= to && version.valid_to.is_none_or(|end| end > from)
        });
        versions
            .into_iter()
            .map(|version| self.read(version))
            .collect()
    }

    /// Returns all versions of all keys.
    pub fn all(&self) -> ProcessResult<Vec<(K, Version<V>)>> {
        let versions = versions::all(self.0.slot)?.into_iter();
        versions
            .map(|(key, version)| Ok((self.0.key.deserialize(&key)?, self.read(version)?)))
            .collect()
    }

    fn retention_ms(&self) -> i64 {
        match self.0.slot.spec.kind {
            StoreKind::Versioned { retention_ms } => retention_ms,
            _ => 0,
        }
    }

    fn read(
        &self,
        Version {
            value,
            valid_from,
            valid_to,
        }: Version<Vec<u8>>,
    ) -> ProcessResult<Version<V>> {
        Ok(Version {
            value: self.0.value.deserialize(&value)?,
            valid_from,
            valid_to,
        })
    }
}

/// A store of values by key and window start.
pub struct WindowStore<'c, K, V>(pub(crate) Handle<'c, K, V>);

impl<K: 'static, V: 'static> WindowStore<'_, K, V> {
    /// Puts a value into the window that begins at `start`; `None` deletes it.
    pub fn put(&self, key: &K, value: Option<&V>, start: i64) -> ProcessResult {
        self.0.check_writable()?;
        let row = self
            .0
            .row(value, self.0.context.timestamp, self.0.context.headers)?;
        window::put(
            self.0.slot,
            &self.0.context,
            &self.0.key_bytes(key)?,
            start,
            row.as_deref(),
        )
    }

    /// Returns the value of the window that begins at `start`.
    pub fn get(&self, key: &K, start: i64) -> ProcessResult<Option<V>> {
        Ok(self
            .fetch(key, start, start)?
            .pop()
            .map(|(_, found)| found.value))
    }

    /// Returns the key's windows that start within the times, in order.
    pub fn fetch(&self, key: &K, from: i64, to: i64) -> ProcessResult<Vec<(i64, Stamped<V>)>> {
        let found = window::fetch(
            self.0.slot,
            &self.0.key_bytes(key)?,
            (from, to),
            /* backwards */ false,
        )?;
        found
            .iter()
            .map(|found| Ok((found.start, self.0.stamped(&found.row)?)))
            .collect()
    }

    /// Returns the windows that start within the times, for the keys from one to another, both
    /// included.
    pub fn fetch_range(
        &self,
        keys: (&K, &K),
        from: i64,
        to: i64,
    ) -> ProcessResult<Vec<(K, i64, Stamped<V>)>> {
        let first = self.0.key_bytes(keys.0)?;
        let last = self.0.key_bytes(keys.1)?;
        let found = window::fetch_all(self.0.slot, (from, to))?;
        found
            .into_iter()
            .filter(|found| (&first[..]..=&last[..]).contains(&&*found.key))
            .map(|found| self.read(&found))
            .collect()
    }

    /// Returns all keys' windows that start within the times, in the order of time, then key.
    pub fn fetch_all(&self, from: i64, to: i64) -> ProcessResult<Vec<(K, i64, Stamped<V>)>> {
        let found = window::fetch_all(self.0.slot, (from, to))?;
        found.iter().map(|found| self.read(found)).collect()
    }

    fn read(&self, found: &window::WindowEntry) -> ProcessResult<(K, i64, Stamped<V>)> {
        Ok((
            self.0.key.deserialize(&found.key)?,
            found.start,
            self.0.stamped(&found.row)?,
        ))
    }
}

/// A store of values by key and session.
pub struct SessionStore<'c, K, V>(pub(crate) Handle<'c, K, V>);

impl<K: 'static, V: 'static> SessionStore<'_, K, V> {
    /// Puts a session's value; `None` removes the session.
    pub fn put(&self, key: &K, session: Window, value: Option<&V>) -> ProcessResult {
        self.0.check_writable()?;
        let row = self
            .0
            .row(value, self.0.context.timestamp, self.0.context.headers)?;
        let key = session::row_key(&self.0.key_bytes(key)?, session);
        self.0.slot.write(&self.0.context, &key, row.as_deref())
    }

    /// Returns the key's sessions that end at `end_min` or later and start at `start_max` or
    /// earlier.
    pub fn find(
        &self,
        key: &K,
        end_min: i64,
        start_max: i64,
    ) -> ProcessResult<Vec<(Windowed<K>, V)>> {
        self.read(session::find(
            self.0.slot,
            &self.0.key_bytes(key)?,
            end_min,
            start_max,
        )?)
    }

    /// Returns all keys' sessions that end within the times.
    pub fn ended(&self, from: i64, to: i64) -> ProcessResult<Vec<(Windowed<K>, V)>> {
        self.read(session::ended(self.0.slot, (from, to))?)
    }

    fn read(&self, found: Vec<session::SessionEntry>) -> ProcessResult<Vec<(Windowed<K>, V)>> {
        let read = |found: session::SessionEntry| {
            let windowed = Windowed {
                key: self.0.key.deserialize(&found.key)?,
                window: found.window,
            };
            Ok((windowed, self.0.stamped(&found.row)?.value))
        };
        found.into_iter().map(read).collect()
    }
}

/// Adds a value to the list that a store keeps for a key.
pub(crate) fn append(
    slot: &StoreSlot,
    context: &Context<'_>,
    key: &[u8],
    value: &[u8],
) -> ProcessResult {
    let old = slot.row(key)?.unwrap_or_default();
    let values = crate::serde::read_list(&old).unwrap_or_default();
    let values: Vec<_> = values.into_iter().chain([value]).map(Some).collect();
    let mut row = Vec::new();
    crate::serde::write_list(values.into_iter(), &mut row);
    slot.write(context, key, Some(&row))
}
