//! The saved rows of a table: an LSM tree without a journal and without threads.
//!
//! The changelog is the journal. Rows arrive as sorted runs, each synced before the call returns, and
//! runs are compacted on the caller's thread.

use std::io::ErrorKind;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use lsm_tree::compaction::Leveled;
use lsm_tree::config::PinningPolicy;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, Guard, SeqNo, SequenceNumberCounter,
    Slice,
};

use super::blob::Blob;
use super::engine::StoreEngine;
use crate::error::TableError;
use crate::limits::{FILE_BYTES, OPEN_FILES_MAX, RUNS_WHILE_RESTORING_MAX};

/// The tree takes no empty key, so every key gets this byte in front.
const MARK: u8 = 0;
/// The error of a sector that cannot be read, for which the standard library has no kind.
const EIO: i32 = 5;

/// A folder for stores. Its subfolders share its block cache and its open files.
#[derive(Clone)]
pub(crate) struct Folder {
    pub path: PathBuf,
    /// `None` for the built-in tree.
    pub(super) engine: Option<Arc<dyn StoreEngine>>,
    cache: Arc<Cache>,
    descriptors: Arc<DescriptorTable>,
    /// The first damage that was found in the files of a store, whose subfolders share it.
    damage: Arc<OnceLock<TableError>>,
}

impl Folder {
    pub(crate) fn new(path: PathBuf, cache_bytes: u64) -> Self {
        let cache = Arc::new(Cache::with_capacity_bytes(cache_bytes));
        Self {
            path,
            engine: None,
            cache,
            descriptors: Arc::new(DescriptorTable::new(OPEN_FILES_MAX)),
            damage: Arc::default(),
        }
    }

    /// Returns the same folder as that of one store, with no damage known.
    pub(super) fn of_store(self, engine: Option<Arc<dyn StoreEngine>>) -> Self {
        Self {
            engine,
            damage: Arc::default(),
            ..self
        }
    }

    pub(super) fn damage(&self) -> Option<&TableError> {
        self.damage.get()
    }

    /// Notes a read error as damage, unless new files would run into it too, as with a full disk.
    fn unreadable(&self, error: lsm_tree::Error) -> TableError {
        let is_damage = match &error {
            lsm_tree::Error::Io(error) => {
                matches!(
                    error.kind(),
                    ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound
                ) || error.raw_os_error() == Some(EIO)
            }
            _ => true,
        };

        let error = self.error(error);
        if is_damage {
            self.damage.get_or_init(|| error.clone());
        }
        error
    }

    pub(crate) fn join(&self, name: impl std::fmt::Display) -> Self {
        Self {
            path: self.path.join(name.to_string()),
            ..self.clone()
        }
    }

    /// Deletes the folder with all that is in it.
    pub(crate) fn remove(&self) -> Result<(), TableError> {
        match std::fs::remove_dir_all(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error(error)),
            _ => Ok(()),
        }
    }

    /// Returns the names of the entries in order; none if the folder cannot be read.
    pub(crate) fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.path)
            .into_iter()
            .flatten()
            .flatten();
        let mut names: Vec<_> = entries
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        names.sort_unstable();
        names
    }

    pub(crate) fn error(&self, error: impl std::fmt::Display) -> TableError {
        TableError::Disk(format!("{}: {error}", self.path.display()))
    }
}

/// How soon saved runs are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compaction {
    /// As soon as reads gain from it.
    Eager,
    /// Only when there are many: nothing reads a store that is restoring or closing.
    Lazy,
}

pub(super) struct Files {
    folder: Folder,
    tree: AnyTree,
    /// Advances with each run that is added and each compaction.
    version: SequenceNumberCounter,
}

/// A saved key and its value.
pub(super) struct SavedRow(Slice, Slice);

impl SavedRow {
    pub(super) fn new(key: &[u8], value: Vec<u8>) -> Self {
        Self(marked(key).into(), value.into())
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.0[1..]
    }

    pub(super) fn value(&self) -> &[u8] {
        &self.1
    }
}

impl Files {
    /// Opens the tree in the folder, or creates one.
    pub(super) fn open(folder: &Folder) -> Result<Self, TableError> {
        let version = SequenceNumberCounter::default();
        let config = Config::new(
            &folder.path,
            version.clone(),
            SequenceNumberCounter::default(),
        )
        .use_cache(folder.cache.clone())
        .use_descriptor_table(Some(folder.descriptors.clone()))
        // Filters and indexes in small blocks are bounded by the cache, however many keys there are.
        .filter_block_partitioning_policy(PinningPolicy::all(true))
        .index_block_partitioning_policy(PinningPolicy::all(true));
        let tree = config.open().map_err(|error| folder.error(error))?;

        version.set(
            tree.get_highest_persisted_seqno()
                .map_or(1, |highest| highest + 1),
        );
        Ok(Self {
            folder: folder.clone(),
            tree,
            version,
        })
    }

    /// Counts each version of a key that has not been compacted away.
    pub(super) fn approximate_len(&self) -> usize {
        self.tree.approximate_len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>, TableError> {
        self.tree
            .get(marked(key), SeqNo::MAX)
            .map_err(|error| self.folder.unreadable(error))
    }

    pub(super) fn range(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<SavedRow, TableError>> {
        let rows =
            self.tree
                .range::<Vec<u8>, _>((from.map(marked), to.map(marked)), SeqNo::MAX, None);
        rows.map(|row| match row.into_inner() {
            Ok((key, value)) => Ok(SavedRow(key, value)),
            Err(error) => Err(self.folder.unreadable(error)),
        })
    }

    /// Adds rows and deletes, which come in the order of their keys.
    pub(super) fn add(
        &self,
        rows: impl Iterator<Item = (Blob, Option<Blob>)>,
    ) -> Result<(), TableError> {
        let written = self.tree.ingestion().and_then(|mut run| {
            let mut marked = vec![MARK];
            for (key, value) in rows {
                marked.truncate(1);
                marked.extend_from_slice(&key);
                match value {
                    Some(value) => run.write(&marked[..], &value[..])?,
                    None => run.write_tombstone(&marked[..])?,
                }
            }
            run.finish()
        });
        written.map_err(|error| self.folder.error(error))
    }

    pub(super) fn compact(&self, compaction: Compaction) -> Result<(), TableError> {
        if compaction == Compaction::Lazy && self.tree.l0_run_count() < RUNS_WHILE_RESTORING_MAX {
            return Ok(());
        }

        let strategy = Arc::new(Leveled::default().with_table_target_size(FILE_BYTES));
        loop {
            let before = self.version.get();
            self.tree
                .compact(strategy.clone(), SeqNo::MAX)
                .map_err(|error| self.folder.unreadable(error))?;
            if self.version.get() == before {
                return Ok(());
            }
        }
    }
}

fn marked(key: &[u8]) -> Vec<u8> {
    [&[MARK], key].concat()
}
