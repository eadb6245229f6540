//! Prepares a snapshot and commits it, and retries while other writers come first.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use klamm_client::unstable::Backoff;
use klamm_connect_api::Error;
use serde_json::json;

use super::Table;
use super::mark::{self, Mark};
use crate::format::manifest::{self, Content, DataFile, Entry, Status};
use crate::format::manifest_list::{self, Manifest};
use crate::format::metadata::{MAIN, Properties, Reference, Requirement, Snapshot, Update};
use crate::format::schema::Schema;
use crate::limits::{COMMIT_TIME_MAX, MANIFEST_FILES};

/// The property with the time before which unreferenced files may have been removed. No commit adds such a file.
pub(crate) const SWEPT: &str = "klamm.swept-before-ms";

/// The bounds of the first pause between two attempts, and of all later ones.
const PAUSE_BOUNDS: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The difference between a snapshot and its parent.
#[derive(Clone)]
pub(crate) struct Draft {
    id: i64,
    /// Whether the snapshot changes no rows, as when it only merges files.
    is_rewrite: bool,
    added: Vec<Manifest>,
    /// The commit is given up if the table no longer has one of these manifests.
    replaced: HashSet<String>,
    /// Entries by spec and by whether they are deletes, until they fill a manifest.
    open: BTreeMap<(i32, bool), Vec<Entry>>,
    counts: BTreeMap<String, i64>,
    oldest_file_ms: i64,
    /// The topic's new offsets, if the snapshot moves them.
    pub(crate) mark: Option<Mark>,
    pub(crate) properties: Properties,
    /// The schema that becomes current with the snapshot.
    pub(super) schema: Option<Schema>,
}

impl Draft {
    pub(crate) fn new(is_rewrite: bool) -> Self {
        Self {
            id: (crate::random() >> 1) as i64,
            is_rewrite,
            added: Vec::new(),
            replaced: HashSet::new(),
            open: BTreeMap::new(),
            counts: BTreeMap::new(),
            oldest_file_ms: i64::MAX,
            mark: None,
            properties: Properties::new(),
            schema: None,
        }
    }

    pub(crate) fn add_files(&mut self, table: &Table, files: Vec<DataFile>) -> Result<(), Error> {
        for file in files {
            self.note_age(table, &file.path);
            self.push(
                table,
                Entry {
                    status: Status::Added,
                    snapshot_id: self.id,
                    sequence_numbers: [None; 2],
                    file,
                },
            )?;
        }
        Ok(())
    }

    /// Takes over the entries of a manifest, and removes the files with these paths.
    pub(crate) fn replace(
        &mut self,
        table: &Table,
        manifest: &Manifest,
        removed: &HashSet<&str>,
    ) -> Result<(), Error> {
        self.replaced.insert(manifest.path.clone());
        for entry in table.live_entries(manifest)? {
            let entry = if removed.contains(&*entry.file.path) {
                Entry {
                    status: Status::Deleted,
                    snapshot_id: self.id,
                    ..entry
                }
            } else {
                Entry {
                    status: Status::Existing,
                    ..entry
                }
            };
            self.push(table, entry)?;
        }
        Ok(())
    }

    /// Counts an entry for the summary, and keeps it for a manifest.
    fn push(&mut self, table: &Table, entry: Entry) -> Result<(), Error> {
        let file = &entry.file;
        // Iceberg's summaries say "deleted" of data, and "removed" of all else.
        let verbs = match entry.status {
            Status::Added => Some(("added", "added")),
            Status::Deleted => Some(("deleted", "removed")),
            Status::Existing => None,
        };
        if let Some((of_data, of_others)) = verbs {
            let names = match file.content {
                Content::Data => [
                    format!("{of_data}-data-files"),
                    format!("{of_data}-records"),
                ],
                _ => [
                    format!("{of_others}-delete-files"),
                    format!("{of_others}-position-deletes"),
                ],
            };
            for (name, count) in names
                .into_iter()
                .chain([format!("{of_others}-files-size")])
                .zip([1, file.rows, file.bytes])
            {
                *self.counts.entry(name).or_default() += count as i64;
            }
        }

        // A manifest has one partition spec, and either data files or delete files.
        let key = (file.spec_id, file.content != Content::Data);
        let entries = self.open.entry(key).or_default();
        entries.push(entry);
        if entries.len() >= MANIFEST_FILES {
            self.write_manifests(table)
        } else {
            Ok(())
        }
    }

    /// Writes the entries so far, so that further attempts need not write them again.
    pub(crate) fn write_manifests(&mut self, table: &Table) -> Result<(), Error> {
        let mut files = Vec::new();
        for ((spec_id, _), entries) in std::mem::take(&mut self.open) {
            let (file, manifest) = manifest::encode(
                table.metadata.schema(),
                &table.metadata.partitioner(spec_id)?,
                &entries,
            );
            let path = table.new_url("metadata", "avro");
            self.note_age(table, &path);
            self.added.push(Manifest {
                path: path.clone(),
                snapshot_id: self.id,
                ..manifest
            });
            files.push((path, file));
        }
        table.files.write_all(files)
    }

    pub(super) fn note_age(&mut self, table: &Table, url: &str) {
        self.oldest_file_ms = self
            .oldest_file_ms
            .min(table.written_ms(url).unwrap_or(i64::MAX));
    }

    fn summary(&self, parent: Option<&Snapshot>, manifests: &[Manifest]) -> Properties {
        let count = |name: &str| self.counts.get(name).copied().unwrap_or(0);
        let operation = match (
            self.is_rewrite,
            count("added-delete-files") + count("deleted-data-files") > 0,
            count("added-data-files") > 0,
        ) {
            (true, ..) => "replace",
            (_, true, true) => "overwrite",
            (_, true, false) => "delete",
            _ => "append",
        };

        let mut numbers = self.counts.clone();
        let of = |has_deletes: bool| {
            manifests
                .iter()
                .filter(move |manifest| manifest.has_deletes == has_deletes)
        };
        numbers.insert(
            "total-records".to_owned(),
            of(false).map(Manifest::live_rows).sum(),
        );
        numbers.insert(
            "total-data-files".to_owned(),
            of(false).map(Manifest::live_files).sum(),
        );
        numbers.insert(
            "total-delete-files".to_owned(),
            of(true).map(Manifest::live_files).sum(),
        );

        // The manifest list cannot tell these totals, so they continue from the parent's. A total that the parent
        // lacks is unknown, and is left out.
        let before = parent.map(Snapshot::summary);
        for name in ["files-size", "position-deletes", "equality-deletes"] {
            let total = format!("total-{name}");
            let before = before
                .as_ref()
                .map_or(Some(0), |summary| summary.get(&total)?.parse::<i64>().ok());
            if let Some(before) = before {
                let added = count(&format!("added-{name}"));
                let removed = count(&format!("removed-{name}"));
                numbers.insert(total, before + added - removed);
            }
        }

        let numbers = numbers
            .into_iter()
            .map(|(name, number)| (name, number.to_string()));
        [("operation".to_owned(), operation.to_owned())]
            .into_iter()
            .chain(numbers)
            .collect()
    }
}

/// Completes a draft for the table as it is now, or returns false to give it up.
pub(crate) type Complete<'c> = &'c mut dyn FnMut(&mut Table, &mut Draft) -> Result<bool, Error>;

impl Table {
    /// Returns false if the draft was given up. After an error it may have been committed, or may still be.
    pub(crate) fn commit(
        &mut self,
        mut draft: Draft,
        complete: Complete<'_>,
    ) -> Result<bool, Error> {
        draft.write_manifests(self)?;

        let began = Instant::now();
        let mut pause_bounds = PAUSE_BOUNDS;
        loop {
            self.refresh()?;
            // A proxy may have repeated the last attempt, and passed on the refusal of the repeat.
            if self
                .metadata
                .snapshots
                .iter()
                .any(|snapshot| snapshot.snapshot_id == draft.id)
            {
                return Ok(true);
            }
            if began.elapsed() > COMMIT_TIME_MAX {
                return Err(Error::retriable(format!(
                    "commits to {} have kept conflicting with other writers for {COMMIT_TIME_MAX:?}",
                    self.target.name
                )));
            }

            let mut attempt = draft.clone();
            let manifests = self.manifests()?;
            let kept: Vec<_> = manifests
                .iter()
                .filter(|manifest| !draft.replaced.contains(&manifest.path))
                .cloned()
                .collect();
            // The counts differ if another writer has removed a manifest that the draft replaces.
            if kept.len() + draft.replaced.len() != manifests.len()
                || !complete(self, &mut attempt)?
            {
                return Ok(false);
            }
            if self.attempt(attempt, kept)? {
                return Ok(true);
            }

            // A random, growing pause keeps competing writers from colliding again.
            let pause_max_ms = pause_bounds.next_pause().as_millis() as u64;
            self.target
                .waiter
                .sleep(Duration::from_millis(crate::random() % pause_max_ms))?;
        }
    }

    /// Commits the draft on the current snapshot, of whose manifests `kept` stay. Returns false if
    /// another writer came first.
    fn attempt(&mut self, mut draft: Draft, kept: Vec<Manifest>) -> Result<bool, Error> {
        draft.write_manifests(self)?;
        let manifest_list = self.new_url("metadata", "avro");
        draft.note_age(self, &manifest_list);
        // The removal of orphans may already have deleted a file that is older than `SWEPT`.
        if self
            .metadata
            .property(SWEPT)?
            .is_some_and(|swept: i64| draft.oldest_file_ms < swept)
        {
            return Err(Error::retriable(
                "the files of a commit are older than upkeep.orphan.age.ms, or this machine's clock is behind",
            ));
        }

        let parent = self.metadata.current();
        let sequence_number = self.metadata.last_sequence_number + 1;
        // New entries inherit the snapshot's sequence number. A kept manifest that only records earlier removals is
        // left out.
        let added = draft.added.iter().map(|manifest| Manifest {
            sequence_number,
            min_sequence_number: manifest.min_sequence_number.min(sequence_number),
            ..manifest.clone()
        });
        let mut manifests: Vec<_> = added
            .chain(
                kept.into_iter()
                    .filter(|manifest| manifest.live_files() > 0),
            )
            .collect();

        // Readers skip a manifest by the ranges of its partition values. They disagree on the order of UUIDs, so such
        // ranges are left out, even those of other writers. A manifest without ranges stays so.
        for spec in self
            .metadata
            .partition_specs
            .iter()
            .filter(|spec| !spec.fields.is_empty())
        {
            let has_uuids = self
                .metadata
                .partitioner(spec.spec_id)
                .is_ok_and(|partitioner| !partitioner.has_one_order());
            for manifest in manifests
                .iter_mut()
                .filter(|manifest| manifest.spec_id == spec.spec_id)
            {
                manifest.hides_ranges = has_uuids || manifest.partitions.is_empty();
            }
        }

        let mut summary = draft.summary(parent, &manifests);
        // The summary repeats the earlier offsets, for catalogs that show no ancestors.
        summary.extend(Mark::repeated(&self.metadata, &self.target.topic));
        if let Some(swept_ms) = draft.properties.get(SWEPT) {
            summary.insert(SWEPT.to_owned(), swept_ms.clone());
        }
        // New offsets also go into a property, which outlasts the snapshot's expiry and reveals a rollback.
        if let Some(mark) = draft.mark {
            let mark = Mark {
                snapshot: Some((draft.id, sequence_number)),
                ..mark
            };
            let name = format!("{}{}", mark::PREFIX, self.target.topic);
            summary.insert(name.clone(), mark.in_summary());
            draft.properties.insert(name, json!(mark).to_string());
        }

        let schema = draft.schema.as_ref().unwrap_or(self.metadata.schema());
        let snapshot = Snapshot {
            snapshot_id: draft.id,
            parent_snapshot_id: parent.map(|parent| parent.snapshot_id),
            sequence_number,
            // Readers refuse a table whose snapshots go back in time.
            timestamp_ms: crate::now_ms().max(self.metadata.last_updated_ms),
            manifest_list: manifest_list.clone(),
            summary: serde_json::value::to_raw_value(&summary).ok(),
            schema_id: Some(self.metadata.id_of(schema)),
        };
        self.files.write_all(vec![(
            manifest_list.clone(),
            manifest_list::encode(&snapshot, &manifests),
        )])?;

        let (mut requirements, mut updates) = if let Some(schema) = &draft.schema {
            self.schema_change(schema)
        } else {
            let current_schema_id = self.metadata.schema().schema_id;
            (vec![Requirement::Schema { current_schema_id }], Vec::new())
        };
        requirements.push(Requirement::Reference {
            r#ref: MAIN.to_owned(),
            snapshot_id: snapshot.parent_snapshot_id,
        });
        updates.extend([Update::AddSnapshot { snapshot }, self.move_main(draft.id)]);
        if !draft.properties.is_empty() {
            updates.push(Update::SetProperties {
                updates: draft.properties,
            });
        }

        let is_committed = self.update(requirements, &updates)?;
        if is_committed {
            // The cache spares reading this list back.
            self.list = (manifest_list, manifests.into());
        }
        Ok(is_committed)
    }

    fn move_main(&self, snapshot_id: i64) -> Update {
        let new = Reference {
            snapshot_id,
            kind: "branch".to_owned(),
            min_snapshots_to_keep: None,
            max_snapshot_age_ms: None,
            max_ref_age_ms: None,
        };
        let reference = self.metadata.refs.get(MAIN).map_or(new, |main| Reference {
            snapshot_id,
            ..main.clone()
        });
        Update::SetSnapshotRef {
            ref_name: MAIN.to_owned(),
            reference,
        }
    }
}
