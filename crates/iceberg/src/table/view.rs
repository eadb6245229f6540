//! The files of a table's current snapshot, and which of their rows are deleted.
//!
//! A view follows its table by reading only the manifests and delete files that are new to it. A refresh that fails
//! can be repeated.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use klamm_connect_api::Error;

use super::Table;
use crate::data::deletes::{self, Positions};
use crate::format::manifest::{Content, DataFile};

#[derive(Default)]
pub(crate) struct View {
    snapshot_id: Option<i64>,
    /// The live files of each manifest, without their statistics.
    pub(crate) manifests: HashMap<String, Vec<Arc<DataFile>>>,
    /// The numbers of the data files by their paths. No number is used twice.
    numbers: HashMap<String, u32>,
    pub(crate) data: BTreeMap<u32, LiveFile>,
    next_number: u32,
    applied_deletes: HashSet<String>,
    /// The rows that were deleted before the history broke, until a refresh has compared them with the present ones.
    deleted_before: HashMap<u32, Positions>,
}

pub(crate) struct LiveFile {
    pub(crate) file: Arc<DataFile>,
    pub(crate) deleted: Positions,
}

impl View {
    /// Brings the view to the table's current snapshot.
    pub(crate) fn refresh(&mut self, table: &mut Table) -> Result<(), Error> {
        let current = table
            .metadata
            .current()
            .map(|snapshot| snapshot.snapshot_id);
        // Along one line of snapshots a deleted row never comes back. After a rollback it may.
        let is_same_line = table
            .metadata
            .ancestry(current)
            .iter()
            .any(|ancestor| Some(ancestor.snapshot_id) == self.snapshot_id);

        let manifests = table.manifests()?;
        let listed: HashSet<&str> = manifests.iter().map(|manifest| &*manifest.path).collect();
        self.manifests.retain(|path, _| listed.contains(&**path));
        for manifest in manifests.iter() {
            if !self.manifests.contains_key(&manifest.path) {
                let files = table.live_entries(manifest)?.into_iter();
                let files = files.map(|entry| {
                    Arc::new(DataFile {
                        details: Box::default(),
                        ..entry.file
                    })
                });
                self.manifests
                    .insert(manifest.path.clone(), files.collect());
            }
        }

        let files: Vec<_> = self.manifests.values().flatten().cloned().collect();
        let live: HashSet<&str> = files.iter().map(|file| &*file.path).collect();
        self.numbers.retain(|path, _| live.contains(&**path));
        self.data
            .retain(|_, data_file| live.contains(&*data_file.file.path));
        // A catalog such as Nessie shows no ancestors at all, so a rollback is assumed only if a delete file is gone
        // too. All delete files are then read again.
        if !is_same_line
            && self
                .applied_deletes
                .iter()
                .any(|path| !live.contains(&**path))
        {
            self.forget_deletes();
        }

        self.snapshot_id = current;
        self.applied_deletes.retain(|path| live.contains(&**path));

        // New data files get their numbers first, since the deletes may name them.
        for file in files.iter().filter(|file| file.content == Content::Data) {
            if !self.numbers.contains_key(&file.path) {
                let number = self.new_number();
                self.numbers.insert(file.path.clone(), number);
                self.data.insert(
                    number,
                    LiveFile {
                        file: Arc::clone(file),
                        deleted: Positions::default(),
                    },
                );
            }
        }

        for file in &files {
            if file.content == Content::PositionDeletes {
                self.apply(table, file)?;
            }
        }
        self.renumber_revived();
        Ok(())
    }

    /// Returns a number that no file has had.
    pub(crate) fn new_number(&mut self) -> u32 {
        self.next_number += 1;
        self.next_number
    }

    fn forget_deletes(&mut self) {
        self.applied_deletes.clear();
        for (number, live) in &mut self.data {
            self.deleted_before
                .entry(*number)
                .or_insert(std::mem::take(&mut live.deleted));
        }
    }

    /// Gives a new number to each file in which a deleted row has come back, so that its users read it again.
    fn renumber_revived(&mut self) {
        for (number, before) in std::mem::take(&mut self.deleted_before) {
            if self
                .data
                .get(&number)
                .is_some_and(|live| !before.is_within(&live.deleted))
                && let Some(live) = self.data.remove(&number)
            {
                let number = self.new_number();
                self.numbers.insert(live.file.path.clone(), number);
                self.data.insert(number, live);
            }
        }
    }

    fn apply(&mut self, table: &Table, file: &DataFile) -> Result<(), Error> {
        if self.applied_deletes.contains(&file.path) {
            return Ok(());
        }

        // Deletes are sorted by path, so the number of the last path spares most lookups.
        let mut last_path = String::new();
        let mut number = None;
        deletes::scan(&table.files, file, &mut |path, position| {
            if last_path != path {
                path.clone_into(&mut last_path);
                number = self.numbers.get(path).copied();
            }
            if let Some(live) = number.and_then(|number| self.data.get_mut(&number))
                && position < live.file.rows
            {
                live.deleted.insert(position);
            }
        })?;
        self.applied_deletes.insert(file.path.clone());
        Ok(())
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<DataFile>> {
        self.manifests.values().flatten()
    }

    pub(crate) fn has_equality_deletes(&self) -> bool {
        self.files()
            .any(|file| file.content == Content::EqualityDeletes)
    }

    pub(crate) fn is_live(&self, file: u32, position: u64) -> bool {
        self.data
            .get(&file)
            .is_some_and(|live| !live.deleted.contains(position))
    }

    /// `None` if the table has equality deletes, which a view does not apply.
    pub(crate) fn rows(&self) -> Option<u64> {
        (!self.has_equality_deletes()).then(|| {
            self.data
                .values()
                .map(|live| live.file.rows - live.deleted.count())
                .sum()
        })
    }
}
