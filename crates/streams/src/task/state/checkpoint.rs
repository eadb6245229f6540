//! A store's folder: a subfolder for each table, and a checkpoint that says how much of the changelog
//! the tables hold.
//!
//! Tables are synced before the checkpoint is written. They may therefore hold later committed
//! records, too, and restoring those again changes nothing. A store whose checkpoint is missing,
//! damaged or of another topic is emptied and restored from the start. So is one whose tables turn out
//! to be damaged while it is open: its checkpoint is deleted.
//!
//! Compaction removes tombstones after `delete.retention.ms`, so a store that is behind for longer would keep deleted
//! rows. The checkpoint's time of modification is set to the time at which the store was last up to date, and a store
//! that is too old is restored from the start too.
//!
//! A key-value or versioned store has one table, with the number 0. A window or session store has one for
//! each segment of time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::ops::Bound::Unbounded;
use std::time::{Duration, UNIX_EPOCH};

use super::builder::StoreKind;
use super::files::{Compaction, Folder};
use super::slot::{Contents, StoreSlot};
use super::table::Table;
use super::versions;
use crate::error::TableError;
use crate::limits::KEYS_CHECKED;
use crate::serde::outage;
use crate::task::NO_TIME;

const FILE: &str = "checkpoint";
const FORMAT: &str = "1";

/// One line of text: the format, the fields in this order, and a CRC-32C of all that.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// Names the changelog by its topic id, and the layout of the rows.
    identity: String,
    /// The first changelog record that the tables may lack.
    pub offset: i64,
    /// The highest time that a window or session store has seen.
    observed: i64,
    /// The last sequence number of a store with duplicates.
    sequence: i32,
    /// The tables that have files.
    tables: Vec<i64>,
}

impl Checkpoint {
    pub(crate) fn read(folder: &Folder) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(folder.path.join(FILE)).ok()?)
    }

    fn current_at_ms(folder: &Folder) -> Option<i64> {
        let modified = folder.path.join(FILE).metadata().ok()?.modified().ok()?;
        i64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
    }

    fn parse(text: &str) -> Option<Self> {
        let (line, crc) = text.trim_end().rsplit_once(' ')?;
        let mut words = line.split(' ');
        let is_intact = crc.parse() == Ok(crc32c::crc32c(line.as_bytes()));
        if !is_intact || words.next()? != FORMAT {
            return None;
        }

        Some(Self {
            identity: words.next()?.to_owned(),
            offset: words.next()?.parse().ok()?,
            observed: words.next()?.parse().ok()?,
            sequence: words.next()?.parse().ok()?,
            tables: words
                .map(|table| table.parse().ok())
                .collect::<Option<_>>()?,
        })
    }

    fn text(&self) -> String {
        let Self {
            identity,
            offset,
            observed,
            sequence,
            tables,
        } = self;
        let mut line = format!("{FORMAT} {identity} {offset} {observed} {sequence}");
        line.extend(tables.iter().map(|table| format!(" {table}")));
        format!("{line} {}\n", crc32c::crc32c(line.as_bytes()))
    }

    /// The file is not synced: an older or a torn checkpoint costs only a longer restore.
    fn write(&self, folder: &Folder, current_at_ms: i64) -> std::io::Result<()> {
        let new = folder.path.join(FILE).with_extension("new");
        std::fs::create_dir_all(&folder.path)?;
        let mut file = File::create(&new)?;
        file.write_all(self.text().as_bytes())?;
        // A file system that refuses this keeps the time of writing, which is later only for a store that lags.
        let _ = file.set_modified(UNIX_EPOCH + Duration::from_millis(current_at_ms.max(0) as u64));
        std::fs::rename(new, folder.path.join(FILE))
    }
}

/// The folder of a persistent store, and its last checkpoint.
pub(super) struct Home {
    folder: Folder,
    checkpoint: Checkpoint,
    /// The time that the checkpoint's file has.
    current_at_ms: i64,
}

/// The partition that a store is restored from.
pub(crate) struct RestoreSource {
    pub topic_id: String,
    /// The offset up to which the store will be restored.
    pub end: i64,
    /// Saved rows that are older may have missed a tombstone.
    pub age_ms_max: i64,
}

impl StoreSlot {
    /// Gives a new store its folder and the rows saved there, unless it is kept in memory.
    pub(crate) fn attach(
        &self,
        folder: Folder,
        source: Option<RestoreSource>,
        now_ms: i64,
    ) -> Result<(), TableError> {
        // The buffers of `suppress` and of stream-table joins have no checkpoint.
        if self.spec.in_memory
            || matches!(
                *self.contents.borrow(),
                Contents::Changes(_) | Contents::Joins(_)
            )
        {
            return Ok(());
        }

        let folder = folder.of_store(self.spec.engine.clone());
        // A store without a source starts empty, since every checkpoint lies beyond an end of -1.
        let RestoreSource {
            topic_id,
            end,
            age_ms_max,
        } = source.unwrap_or(RestoreSource {
            topic_id: String::new(),
            end: -1,
            age_ms_max: 0,
        });
        let identity = format!("{topic_id}/{}", self.spec.layout());

        // The checkpoint is used only if it has this topic and layout, is not beyond the end of the
        // restore, and is too young to have missed a tombstone.
        let saved = Checkpoint::read(&folder);
        let is_of_other_topic =
            |saved: &Checkpoint| saved.identity.split('/').next() != Some(&topic_id);
        if let Some(topic) = self.restored_from.as_deref()
            && saved.as_ref().is_some_and(is_of_other_topic)
        {
            tracing::warn!(
                topic,
                "a store's saved rows belong to a previous topic with the same name; discarding them"
            );
        }
        let mut found = saved.filter(|found| found.identity == identity && found.offset <= end);
        // A file without a readable time counts as very old. Age does not matter for a store that has every record.
        let mut current_at_ms = Checkpoint::current_at_ms(&folder).unwrap_or(0);
        let is_outdated =
            |found: &Checkpoint| found.offset < end && now_ms - current_at_ms > age_ms_max;
        if found.as_ref().is_some_and(is_outdated) {
            found = None;
            tracing::warn!(
                store = self.spec.name,
                "the saved rows of a store may have missed deletes that compaction has removed; restoring it from the start"
            );
        }

        let opened = found.and_then(|found| Some((open_tables(&folder, &found)?, found)));
        let opened = opened.filter(|(tables, _)| !self.has_outdated_keys(tables));
        let (mut tables, checkpoint) = match opened {
            Some(opened) => opened,
            None => {
                folder.remove()?;
                current_at_ms = now_ms;
                let empty = Checkpoint {
                    identity,
                    observed: NO_TIME,
                    ..Checkpoint::default()
                };
                (BTreeMap::new(), empty)
            }
        };
        // A crash during a save can leave tables that the checkpoint does not list.
        remove_other_tables(&folder, &checkpoint.tables)?;

        match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, _) => {
                *table = tables
                    .remove(&0)
                    .unwrap_or_else(|| Table::new(Some(folder.join(0))))
            }
            Contents::Segments(segments) => {
                segments.tables = tables;
                segments.folder = Some(folder.clone());
                segments.observed = checkpoint.observed;
            }
            Contents::Changes(_) | Contents::Joins(_) => {}
        }
        self.offset.set(checkpoint.offset);
        self.sequence.set(checkpoint.sequence);
        self.current_at_ms.set(current_at_ms);
        self.home.replace(Some(Home {
            folder,
            checkpoint,
            current_at_ms,
        }));
        Ok(())
    }

    /// Returns whether a table that is restored from its input topic was saved with another key type.
    /// It has no changelog to test at startup, and a restore writes its keys with the new serde.
    fn has_outdated_keys(&self, tables: &BTreeMap<i64, Table>) -> bool {
        let serde = &self.spec.key_schema;
        // The schemas of keys from a registry are compared at startup.
        if self.source.is_none() || !matches!(serde.prefix(), Ok(None)) {
            return false;
        }

        let mut tested = 0;
        let mut mismatch = None;
        let mut test = |row_key: &[u8], _: &[u8]| {
            let key = match self.spec.kind {
                StoreKind::KeyValue { .. } => Some(row_key),
                StoreKind::Versioned { .. } => versions::record_key(row_key),
                _ => None,
            };
            mismatch = key.and_then(|key| serde.mismatch(key));
            tested += 1;
            mismatch.is_none() && tested < KEYS_CHECKED
        };
        if let Some(table) = tables.get(&0) {
            // The folder records any damage, which leads to a restore of its own.
            let _ = table.scan(Unbounded, Unbounded, /* backwards */ false, &mut test);
        }

        let Some(mismatch) = mismatch else {
            return false;
        };
        if outage::has_failure() {
            return false;
        }
        tracing::warn!(
            store = self.spec.name,
            %mismatch,
            "a table's saved keys are not valid for its serde; restoring it from its topic"
        );
        true
    }

    /// Returns the damage that a read has found in the store's files, if a restore can repair it.
    pub(crate) fn damage(&self) -> Option<TableError> {
        if self.restored_from.is_some() {
            self.home.borrow().as_ref()?.folder.damage().cloned()
        } else {
            None
        }
    }

    /// Deletes the checkpoint of a damaged store, so that its next owner restores it from the start.
    pub(crate) fn disown_damaged_files(&self) {
        if self.damage().is_some()
            && let Some(Home { folder, .. }) = &*self.home.borrow()
            && let Err(error) = std::fs::remove_file(folder.path.join(FILE))
        {
            tracing::warn!(error = %folder.error(error), "could not delete the checkpoint of a damaged store");
        }
    }

    /// Moves all changes to disk and writes a checkpoint. They must all be committed.
    pub(crate) fn save(&self, compaction: Compaction) -> Result<(), TableError> {
        self.save_with(|table| table.save(compaction))
    }

    /// Like [`StoreSlot::save`], but only to shorten the next restore: it need not free memory.
    pub(crate) fn checkpoint(&self, compaction: Compaction) -> Result<(), TableError> {
        self.save_with(|table| table.copy_to_disk(compaction))
    }

    /// Saves each table with `save`, and then writes the checkpoint. Does nothing for a store in memory.
    fn save_with(
        &self,
        save: impl Fn(&mut Table) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        let Some(Home {
            folder,
            checkpoint,
            current_at_ms,
        }) = &mut *self.home.borrow_mut()
        else {
            return Ok(());
        };

        let mut contents = self.contents.borrow_mut();
        let mut live = Vec::new();
        checkpoint.tables.clear();
        for (number, table) in contents.tables() {
            save(table)?;
            live.push(number);
            // An empty table is not listed, since opening a table without rows counts as damage.
            if table.has_saved_rows() {
                checkpoint.tables.push(number);
            }
        }

        if let Contents::Segments(segments) = &*contents {
            checkpoint.observed = segments.observed;
        }
        checkpoint.offset = self.offset.get();
        checkpoint.sequence = self.sequence.get();
        *current_at_ms = self.current_at_ms.get();
        checkpoint
            .write(folder, *current_at_ms)
            .map_err(|error| folder.error(error))?;
        // The folders of expired segments are deleted only now that the checkpoint no longer lists them.
        remove_other_tables(folder, &live)
    }

    /// Merges the runs that a restore has left behind.
    pub(crate) fn compact(&self, compaction: Compaction) -> Result<(), TableError> {
        for (_, table) in self.contents.borrow_mut().tables() {
            table.compact(compaction)?;
        }
        Ok(())
    }

    /// Returns the memory that [`StoreSlot::save`] would free.
    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.contents
            .borrow_mut()
            .tables()
            .map(|(_, table)| table.unsaved_bytes())
            .sum()
    }

    /// Returns by how much the last checkpoint is older than the store.
    pub(crate) fn unsaved_ms(&self) -> i64 {
        self.home
            .borrow()
            .as_ref()
            .map_or(0, |home| self.current_at_ms.get() - home.current_at_ms)
    }

    /// Returns the number of changelog offsets since the last checkpoint.
    pub(crate) fn unsaved_offsets(&self) -> i64 {
        self.home
            .borrow()
            .as_ref()
            .map_or(0, |home| self.offset.get() - home.checkpoint.offset)
    }
}

fn open_tables(folder: &Folder, checkpoint: &Checkpoint) -> Option<BTreeMap<i64, Table>> {
    let tables = checkpoint
        .tables
        .iter()
        .map(|number| Ok((*number, Table::open(folder.join(number))?)));
    let tables: Result<_, TableError> = tables.collect();
    tables
        .inspect_err(
            |error| tracing::warn!(%error, "a store is damaged; restoring it from its changelog"),
        )
        .ok()
}

fn remove_other_tables(folder: &Folder, kept: &[i64]) -> Result<(), TableError> {
    let tables = folder
        .names()
        .into_iter()
        .filter_map(|name| name.parse::<i64>().ok());
    for table in tables {
        if !kept.contains(&table) {
            folder.join(table).remove()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_that_is_cut_or_changed_is_not_believed() {
        let checkpoint = Checkpoint {
            identity: "id/0".into(),
            offset: 1234,
            observed: -1,
            sequence: 7,
            tables: vec![4, 5],
        };
        let text = checkpoint.text();
        assert_eq!(Checkpoint::parse(&text), Some(checkpoint));
        for at in 0..text.trim_end().len() {
            let mut changed = text.clone().into_bytes();
            changed[at] ^= 1;
            assert_eq!(Checkpoint::parse(&text[..at]), None);
            assert_eq!(Checkpoint::parse(&String::from_utf8_lossy(&changed)), None);
        }
    }
}
