//! Upserts: keeps each key's latest change of a batch, and finds the rows of the table that the batch replaces.
//!
//! The index has the rows and the tombstones of all writers, so a key has one row, and the latest, even if it has
//! moved to another task's partition.
//!
//! The view has the table's data files, each with a number and its deleted rows. A stamp is the timestamp and the
//! partition of a row's record. Within a partition the later offset wins, and between partitions the later timestamp.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use klamm_connect_api::{Context, Error};
use twox_hash::XxHash3_64;

use super::index::{Entry, Hash, Index};
use super::output::Output;
use super::stamp::Stamp;
use super::view::View;
use super::writer::Batch;
use super::{Table, tombstones};
use crate::data::deletes::Positions;
use crate::data::read;
use crate::format::manifest::DataFile;
use crate::format::row::{Cell, Fields};
use crate::format::schema::STAMP_ID;
use crate::limits::INDEX_BUFFER_ENTRIES;

const INDEX_FAILED: &str = "could not store the key index in scratch.dir";

pub(super) struct Upserts {
    pub(super) hasher: Hasher,
    pub(super) view: View,
    index: Index,
    /// The numbers of the data files whose keys are in the index.
    indexed: HashSet<u32>,
    /// The paths of the indexed files of tombstones, by numbers that no data file has.
    tombstones: BTreeMap<u32, String>,
    /// The keys of the rows of new files, which spare reading them back.
    pub(super) written: HashMap<String, Vec<Key>>,
    /// The entries of the keys of the batch that is being committed, sorted. `None` once the index has grown.
    found: Option<Vec<Entry>>,
}

pub(super) struct Hasher {
    pub(super) key_ids: Vec<i32>,
    seeds: [u64; 2],
}

#[derive(Clone, Copy)]
pub(super) struct Key {
    pub(super) hash: Hash,
    pub(super) stamp: Stamp,
}

/// The outcome of a batch.
#[derive(Default)]
pub(super) struct ReducedBatch {
    /// All keys that change, sorted by their hashes.
    pub(super) keys: Vec<Key>,
    /// The new rows, in the order of their records.
    pub(super) rows: Vec<Range<u32>>,
    /// The keys that end as deleted.
    pub(super) tombstones: Vec<Range<u32>>,
    /// The indexes of rows that keep a value of a row that does not exist.
    pub(super) incomplete: Vec<usize>,
}

impl Hasher {
    pub(super) fn hash(&self, row: &[u8], buffer: &mut Vec<u8>) -> Hash {
        buffer.clear();
        for id in &self.key_ids {
            Fields(row).get(*id).write(buffer);
        }
        self.seeds
            .map(|seed| XxHash3_64::oneshot_with_seed(seed, buffer))
    }
}

impl Upserts {
    pub(super) fn new(table: &Table) -> Self {
        let key_ids = table.metadata.schema().identifier_field_ids.clone();
        Self {
            hasher: Hasher {
                key_ids,
                seeds: [crate::random(), crate::random()],
            },
            view: View::default(),
            index: Index::new(table.target.scratch.clone(), INDEX_BUFFER_ENTRIES),
            indexed: HashSet::new(),
            tombstones: BTreeMap::new(),
            written: HashMap::new(),
            found: None,
        }
    }

    /// Brings the view and the index to the table's current snapshot.
    pub(super) fn follow(&mut self, table: &mut Table) -> Result<(), Error> {
        self.view.refresh(table)?;
        self.indexed
            .retain(|number| self.view.data.contains_key(number));
        self.index_tombstones(table)?;

        let view = &self.view;
        let mut buffer = Vec::new();
        self.index.keep_files(&|file| {
            view.data.contains_key(&file) || self.tombstones.contains_key(&file)
        });
        let is_live = |entry: &Entry| is_live(view, &self.tombstones, entry);
        let ids = [&self.hasher.key_ids[..], &[STAMP_ID]].concat();
        for (number, live) in &view.data {
            if self.indexed.contains(number) {
                continue;
            }

            self.found = None;
            let mut add = |position: u64, Key { hash, stamp }| {
                let position = position
                    .try_into()
                    .map_err(|_| Error::halt(format!("{} has too many rows", live.file.path)))?;
                let added = self.index.add(
                    Entry {
                        hash,
                        file: *number,
                        position,
                        stamp,
                    },
                    &is_live,
                );
                added.or_else(|error| Err(error).retriable(INDEX_FAILED))
            };

            match self.written.remove(&live.file.path) {
                Some(keys) => {
                    for (position, key) in (0..).zip(keys) {
                        add(position, key)?;
                    }
                }
                None => read::scan(
                    &table.files,
                    &live.file,
                    Some(&ids),
                    &mut |position, _, row| {
                        if live.deleted.contains(position) {
                            return Ok(());
                        }
                        add(
                            position,
                            Key {
                                hash: self.hasher.hash(row, &mut buffer),
                                stamp: Stamp::stored(row),
                            },
                        )
                    },
                )?,
            }
            self.indexed.insert(*number);
        }

        // The index is compacted if it has far more entries than the table has rows. With equality deletes that count
        // is unknown, and the index goes by its last compaction.
        self.index
            .settle(view.rows().unwrap_or(0) as usize, &is_live)
            .retriable(INDEX_FAILED)
    }

    /// Indexes the new files of recently deleted keys, which keep an older record from bringing such a key back.
    fn index_tombstones(&mut self, table: &Table) -> Result<(), Error> {
        let listed = tombstones::listed(table)?;
        let mut buffer = Vec::new();
        self.tombstones
            .retain(|_, path| listed.iter().any(|file| file.path == *path));
        for file in listed {
            if self.tombstones.values().any(|path| *path == file.path) {
                continue;
            }

            let number = self.view.new_number();
            self.found = None;
            // The file counts as indexed only once it is read whole, but a merge must keep its entries before that.
            let is_live = |entry: &Entry| {
                entry.file == number || is_live(&self.view, &self.tombstones, entry)
            };
            file.scan(table, &mut |_, _, row| {
                let hash = self.hasher.hash(row, &mut buffer);
                let stamp = Stamp::stored(row);
                let added = self.index.add(
                    Entry {
                        hash,
                        file: number,
                        // A tombstone is never deleted by its position, so it needs none.
                        position: 0,
                        stamp,
                    },
                    &is_live,
                );
                added.retriable(INDEX_FAILED)
            })?;
            self.tombstones.insert(number, file.path);
        }
        Ok(())
    }

    /// Returns the live entries of these keys. Both are sorted.
    fn look_up(&mut self, keys: &[Hash]) -> Result<Vec<Entry>, Error> {
        let mut found = Vec::new();
        let mut note = |entry: Entry| {
            // Most keys have one live entry, unless all are new.
            if found.is_empty() {
                found.reserve_exact(keys.len());
            }
            if is_live(&self.view, &self.tombstones, &entry) {
                found.push(entry);
            }
        };

        self.index.find(keys, &mut note).retriable(INDEX_FAILED)?;
        found.sort_unstable();
        Ok(found)
    }

    /// Returns the live rows among these entries by the numbers of their files.
    fn rows<'e>(&self, entries: impl Iterator<Item = &'e Entry>) -> BTreeMap<u32, Positions> {
        let mut rows: BTreeMap<u32, Positions> = BTreeMap::new();
        for entry in entries.filter(|entry| self.view.is_live(entry.file, entry.position.into())) {
            rows.entry(entry.file)
                .or_default()
                .insert(entry.position.into());
        }
        rows
    }

    /// Writes the delete files for the rows that these keys have in the table. `None` if another task has committed
    /// a later change of one of them since [`Upserts::reduce`].
    pub(super) fn write_deletes(
        &mut self,
        table: &mut Table,
        keys: &[Key],
    ) -> Result<Option<Vec<DataFile>>, Error> {
        self.follow(table)?;
        let found = match self.found.take() {
            Some(found) => found,
            None => self.look_up(&Vec::from_iter(keys.iter().map(|key| key.hash)))?,
        };
        if keys
            .iter()
            .any(|key| latest_stamp(&found, key.hash).outdates(key.stamp))
        {
            return Ok(None);
        }

        let rows = self.rows(keys.iter().flat_map(|key| of_key(&found, key.hash)));
        let mut output = Output::new(table);
        output.add_deletes(
            rows.iter()
                .map(|(number, positions)| (&*self.view.data[number].file, positions))
                .collect(),
        )?;
        output.finish().map(Some)
    }

    /// Reduces a batch to each key's latest change. Rows whose unchanged fields are filled in are
    /// added to the batch's bytes.
    pub(super) fn reduce(
        &mut self,
        table: &Table,
        batch: &mut Batch,
    ) -> Result<ReducedBatch, Error> {
        let mut buffer = Vec::new();
        let hashes = batch.rows.iter().map(|row| {
            self.hasher
                .hash(slice(&batch.bytes, &row.place), &mut buffer)
        });
        // A change is a key's hash with the index of its row, so sorting keeps each key's changes in their order.
        let mut changes: Vec<(Hash, usize)> = hashes.zip(0..).collect();
        changes.sort_unstable();

        let by_key = || changes.chunk_by(|(one, _), (other, _)| one == other);
        // Lists that grow leave freed memory behind, which the allocator keeps for a while.
        let mut hashes = Vec::with_capacity(changes.len());
        hashes.extend(by_key().map(hash_of));
        let mut reduced = ReducedBatch::default();
        reduced.keys.reserve_exact(hashes.len());
        reduced.rows.reserve_exact(hashes.len());
        let found = self.look_up(&hashes)?;
        drop(hashes);

        // Only a key with an unchanged field needs its row from the table.
        let needs_row = |changes: &&[(Hash, usize)]| {
            changes
                .iter()
                .any(|(_, at)| batch.unchanged.contains_key(at))
        };
        let needed = self.rows(
            by_key()
                .filter(needs_row)
                .flat_map(|changes| of_key(&found, hash_of(changes))),
        );
        let mut stored = self.fetch(table, &needed, &mut batch.bytes)?;

        for changes in by_key() {
            let key = Key {
                hash: hash_of(changes),
                stamp: latest_stamp(&found, hash_of(changes)),
            };
            reduced.add(batch, key, stored.remove(&key.hash), changes)?;
        }

        reduced.rows.sort_unstable_by_key(|place| place.start);
        self.found = Some(found);
        Ok(reduced)
    }

    /// Adds these rows of the table to `bytes`.
    fn fetch(
        &self,
        table: &Table,
        wanted: &BTreeMap<u32, Positions>,
        bytes: &mut Vec<u8>,
    ) -> Result<HashMap<Hash, Range<u32>>, Error> {
        let mut rows = HashMap::new();
        let mut buffer = Vec::new();
        for (number, positions) in wanted {
            read::scan(
                &table.files,
                &self.view.data[number].file,
                None,
                &mut |position, _, row| {
                    if positions.contains(position) {
                        rows.insert(self.hasher.hash(row, &mut buffer), append(bytes, row)?);
                    }
                    Ok(())
                },
            )?;
        }
        Ok(rows)
    }
}

impl ReducedBatch {
    /// Applies one key's changes of the batch. `key` has the key's stamp in the table, and `latest` its row there, if
    /// an unchanged field needs that.
    fn add(
        &mut self,
        batch: &mut Batch,
        mut key: Key,
        mut latest: Option<Range<u32>>,
        changes: &[(Hash, usize)],
    ) -> Result<(), Error> {
        let mut last_applied = None;
        let mut unfilled = Vec::new();
        for (_, at) in changes {
            let row = &batch.rows[*at];
            let stamp = Stamp::at_end(slice(&batch.bytes, &row.place));
            // The key has a later change from another partition.
            if key.stamp.outdates(stamp) {
                continue;
            }

            latest = match (latest.clone(), batch.unchanged.contains_key(at)) {
                _ if row.is_delete => None,
                (_, false) => Some(row.place.clone()),
                (Some(before), true) => Some(fill(&mut batch.bytes, &row.place, &before)?),
                (None, true) if batch.nulls_unavailable => {
                    // An empty row has null in each field.
                    Some(fill(&mut batch.bytes, &row.place, &(0..0))?)
                }
                (None, true) => {
                    unfilled.push(*at);
                    continue;
                }
            };

            // This change replaces the earlier ones that could not be filled, so those need not be rejected.
            unfilled.clear();
            // A key's time never goes back, even if the timestamps of its partition do.
            key.stamp = stamp.after(key.stamp);
            last_applied = Some(row.place.clone());
        }

        self.incomplete.append(&mut unfilled);
        let (place, all) = match (last_applied, latest) {
            // No change was applied, so the table keeps what it has.
            (None, _) => return Ok(()),
            (Some(_), Some(row)) => (row, &mut self.rows),
            (Some(delete), None) => (delete, &mut self.tombstones),
        };
        key.stamp
            .put_at_end(&mut batch.bytes[place.start as usize..place.end as usize]);
        all.push(place);
        self.keys.push(key);
        Ok(())
    }
}

fn is_live(view: &View, tombstones: &BTreeMap<u32, String>, entry: &Entry) -> bool {
    view.is_live(entry.file, entry.position.into()) || tombstones.contains_key(&entry.file)
}

/// Returns the hash that the changes of one key share.
fn hash_of(changes: &[(Hash, usize)]) -> Hash {
    let (hash, _) = changes[0];
    hash
}

/// Returns a key's entries among sorted ones.
fn of_key(entries: &[Entry], hash: Hash) -> impl Iterator<Item = &Entry> {
    entries[entries.partition_point(|entry| entry.hash < hash)..]
        .iter()
        .take_while(move |entry| entry.hash == hash)
}

fn latest_stamp(entries: &[Entry], hash: Hash) -> Stamp {
    of_key(entries, hash)
        .map(|entry| entry.stamp)
        .max()
        .unwrap_or_default()
}

pub(super) fn slice<'b>(bytes: &'b [u8], place: &Range<u32>) -> &'b [u8] {
    &bytes[place.start as usize..place.end as usize]
}

/// Appends a copy of `row` whose unchanged fields have the values of the row `before`.
fn fill(bytes: &mut Vec<u8>, row: &Range<u32>, before: &Range<u32>) -> Result<Range<u32>, Error> {
    let mut filled = Vec::new();
    for (id, cell) in Fields(slice(bytes, row)) {
        let cell = if cell == Cell::Unchanged {
            Fields(slice(bytes, before)).get(id)
        } else {
            cell
        };
        cell.write_field(id, &mut filled);
    }
    append(bytes, &filled)
}

fn append(bytes: &mut Vec<u8>, row: &[u8]) -> Result<Range<u32>, Error> {
    let end = u32::try_from(bytes.len() + row.len());
    let end = end.map_err(|_| {
        Error::new("the column values that one batch of updates leaves unchanged exceed 4 GiB; lower buffer.bytes")
    })?;
    bytes.extend_from_slice(row);
    Ok(end - row.len() as u32..end)
}
