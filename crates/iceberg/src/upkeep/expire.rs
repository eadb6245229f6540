//! Expires snapshots, and removes the files that no snapshot needs.
//!
//! Nothing expires unless the table's properties, or those of a branch or a tag, give it an age.
//!
//! A file is removed only if no snapshot of any branch or tag has it, and one of two proofs holds:
//! - It was part of a snapshot whose expiry is committed.
//! - A sink wrote it for this table, before a time that is committed in [`SWEPT`]. A commit that began earlier has
//!   lost against that snapshot, and a later one refuses such a file.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use klamm_connect_api::Error;
use twox_hash::XxHash3_64;

use crate::format::metadata::{MAIN, Metadata, Reference, Requirement, Snapshot, Update};
use crate::limits::EXPIRY_ATTEMPTS;
use crate::table::snapshot::{Draft, SWEPT};
use crate::table::{Table, file_name, tombstones};

/// A cache of the names in manifest lists and manifests, which never change. Two files with one
/// hash are both kept.
#[derive(Default)]
pub(crate) struct Reach {
    /// By the [`key`] of a manifest list, the keys of its manifests. By that of a manifest, the
    /// [`hash`] of each of its files and of itself.
    contents: HashMap<u64, Box<[u64]>>,
}

/// Identifies a file that is needed. Writers spell one folder in several ways, so only the name
/// counts.
fn hash(url: &str) -> u64 {
    XxHash3_64::oneshot(file_name(url).as_bytes())
}

/// Identifies a file in the cache. Files in different folders may have one name and different
/// contents.
fn key(url: &str) -> u64 {
    XxHash3_64::oneshot(url.as_bytes())
}

impl Reach {
    pub(crate) fn expire(&mut self, table: &mut Table, now_ms: i64) -> Result<(), Error> {
        let expired = remove_expired(table, now_ms)?;
        if expired.is_empty() {
            return Ok(());
        }
        let needed = self.needed(table)?;
        remove_files(table, &expired, needed)
    }

    /// Removes the files of commits that failed or never happened.
    pub(super) fn remove_orphans(
        &mut self,
        table: &mut Table,
        before_ms: i64,
    ) -> Result<(), Error> {
        let needed = self.needed(table)?;
        let mut orphans = Vec::new();
        // Only the files that a sink wrote for this table have a time in their names.
        let is_orphan = |name: &str| {
            table.written_ms(name).is_some_and(|ms| ms < before_ms) && !needed.contains(&hash(name))
        };
        for kind in ["data", "metadata"] {
            orphans.extend(table.files.list(&table.metadata.folder(kind), &is_orphan)?);
        }

        // The fence is the time in `SWEPT`. It follows the newest orphan and not the clock, or a clock that was ahead
        // would hold up all commits.
        let newest_ms = orphans.iter().filter_map(|url| table.written_ms(url)).max();
        let fence_ms = newest_ms.map_or(0, |ms| ms + 1);
        let mut fence = |table: &mut Table, draft: &mut Draft| {
            // This fails if a rollback has taken records of the topic out of the table.
            table.mark()?;
            let swept_ms = table.metadata.property(SWEPT)?.unwrap_or(0).max(fence_ms);
            draft
                .properties
                .insert(SWEPT.to_owned(), swept_ms.to_string());
            Ok(true)
        };
        let keeps_rows = true;
        if orphans.is_empty() || !table.commit(Draft::new(keeps_rows), &mut fence)? {
            return Ok(());
        }

        // A commit that came before the fence may have added one of these files after the first
        // check.
        let needed = self.needed(table)?;
        orphans.retain(|url| !needed.contains(&hash(url)));
        table.files.remove_all(orphans)
    }

    /// Returns the hashes of all files that the table's snapshots have.
    fn needed(&mut self, table: &Table) -> Result<HashSet<u64>, Error> {
        let mut needed = HashSet::new();
        let mut reached = HashSet::new();
        for snapshot in &table.metadata.snapshots {
            let list = key(&snapshot.manifest_list);
            if !self.contents.contains_key(&list) {
                let manifests = table.manifests_of(snapshot)?;
                for manifest in &manifests {
                    if let Entry::Vacant(unread) = self.contents.entry(key(&manifest.path)) {
                        let entries = table.live_entries(manifest)?;
                        let files = entries.iter().map(|entry| hash(&entry.file.path));
                        unread.insert(files.chain([hash(&manifest.path)]).collect());
                    }
                }
                let keys = manifests.iter().map(|manifest| key(&manifest.path));
                self.contents.insert(list, keys.collect());
            }

            needed.insert(hash(&snapshot.manifest_list));
            reached.insert(list);
            for &manifest in &self.contents[&list] {
                if reached.insert(manifest) {
                    needed.extend(&self.contents[&manifest]);
                }
            }
        }

        // The files of recently deleted keys are in no snapshot. A property lists them.
        needed.extend(
            tombstones::listed(table)?
                .iter()
                .map(|file| hash(&file.path)),
        );
        // The cache forgets the lists and manifests that no snapshot has any more.
        self.contents.retain(|key, _| reached.contains(key));
        Ok(needed)
    }
}

/// Removes all files of a table that was dropped.
pub(crate) fn remove_all_files(table: &Table) -> Result<(), Error> {
    remove_files(table, &table.metadata.snapshots, HashSet::new())?;
    for kind in ["data", "metadata"] {
        let own = table.files.list(&table.metadata.folder(kind), &|name| {
            table.written_ms(name).is_some()
        })?;
        table.files.remove_all(own)?;
    }
    Ok(())
}

/// Removes the files of these snapshots, except those whose hashes are `known`.
fn remove_files(
    table: &Table,
    snapshots: &[Snapshot],
    mut known: HashSet<u64>,
) -> Result<(), Error> {
    // Snapshots share manifests and files. Each visited one joins `known`, so that it is handled once.
    let mut unneeded = Vec::new();
    for snapshot in snapshots {
        if !known.insert(hash(&snapshot.manifest_list)) {
            continue;
        }
        for manifest in table.manifests_of(snapshot)? {
            if !known.insert(hash(&manifest.path)) {
                continue;
            }
            for entry in table.live_entries(&manifest)? {
                if known.insert(hash(&entry.file.path)) {
                    unneeded.push(entry.file.path);
                }
            }
            unneeded.push(manifest.path);
        }
        unneeded.push(snapshot.manifest_list.clone());
    }

    // A file that was added to the table from another folder is not the table's to delete.
    let folders = ["data", "metadata"].map(|kind| table.metadata.folder(kind) + "/");
    // Writers spell one folder in several ways, as with `s3://` and `s3a://`, so the scheme is left out.
    let bare = |url: &str| {
        url.split_once(':')
            .map_or(url, |(_, rest)| rest)
            .trim_start_matches('/')
            .to_owned()
    };
    unneeded.retain(|url| {
        folders
            .iter()
            .any(|folder| bare(url).starts_with(&bare(folder)))
    });
    table.files.remove_all(unneeded)
}

/// Returns the snapshots whose expiry is committed. The commit demands that no branch and no tag has moved, since
/// a rollback may have made one of them current.
fn remove_expired(table: &mut Table, now_ms: i64) -> Result<Vec<Snapshot>, Error> {
    for _ in 0..EXPIRY_ATTEMPTS {
        table.refresh()?;
        table.mark()?;
        let old_references = old_references(&table.metadata, now_ms)?;
        let expired = expired(&table.metadata, &old_references, now_ms)?;

        let mut updates = Vec::from_iter(
            old_references
                .into_iter()
                .map(|ref_name| Update::RemoveSnapshotRef { ref_name }),
        );
        // Catalogs on Iceberg before 1.9 take only one id in each update.
        updates.extend(expired.iter().map(|snapshot| Update::RemoveSnapshots {
            snapshot_ids: vec![snapshot.snapshot_id],
        }));

        if updates.is_empty() || table.update(unmoved(&table.metadata), &updates)? {
            return Ok(expired);
        }
    }
    Err(Error::retriable(
        "no snapshot could expire, because other writers committed first each time",
    ))
}

/// Returns the requirements that each branch and tag is where it was.
pub(super) fn unmoved(metadata: &Metadata) -> Vec<Requirement> {
    let requirement = |(name, reference): (&String, &Reference)| Requirement::Reference {
        r#ref: name.clone(),
        snapshot_id: Some(reference.snapshot_id),
    };
    metadata.refs.iter().map(requirement).collect()
}

/// Returns the age at which the snapshots of main expire. `None` if the table gives them none.
pub(super) fn snapshot_age_ms(metadata: &Metadata) -> Result<Option<i64>, Error> {
    let own = metadata
        .refs
        .get(MAIN)
        .and_then(|main| main.max_snapshot_age_ms);
    Ok(own.or(metadata.property("history.expire.max-snapshot-age-ms")?))
}

/// Returns the tags and branches whose snapshot is older than their maximum age.
fn old_references(metadata: &Metadata, now_ms: i64) -> Result<Vec<String>, Error> {
    let default_ms: Option<i64> = metadata.property("history.expire.max-ref-age-ms")?;
    let is_old = |reference: &Reference| {
        let snapshot = metadata
            .snapshots
            .iter()
            .find(|snapshot| snapshot.snapshot_id == reference.snapshot_id);
        let age_max_ms = reference.max_ref_age_ms.or(default_ms);
        snapshot
            .zip(age_max_ms)
            .is_some_and(|(snapshot, max_ms)| now_ms - snapshot.timestamp_ms > max_ms)
    };
    let old = metadata
        .refs
        .iter()
        .filter(|(name, reference)| *name != MAIN && is_old(reference));
    Ok(old.map(|(name, _)| name.clone()).collect())
}

/// Returns the snapshots that are due to expire. A snapshot of main expires when the one after it
/// is old, so a query that has just begun on it can end. Tags, and other branches with their
/// history, stay unless they are among the `removed`.
fn expired(metadata: &Metadata, removed: &[String], now_ms: i64) -> Result<Vec<Snapshot>, Error> {
    let Some(age_ms) = snapshot_age_ms(metadata)? else {
        return Ok(Vec::new());
    };
    let main = metadata.refs.get(MAIN);
    let count = main
        .and_then(|main| main.min_snapshots_to_keep)
        .or(metadata.property("history.expire.min-snapshots-to-keep")?);

    let is_young = |snapshot: &Snapshot| now_ms - snapshot.timestamp_ms < age_ms;
    // The history has the newest snapshot first. The young ones stay, and so does the first old one.
    let history = metadata.ancestry(metadata.current().map(|current| current.snapshot_id));
    let kept_count = (history
        .iter()
        .take_while(|snapshot| is_young(snapshot))
        .count()
        + 1)
    .max(count.unwrap_or(1).max(1) as usize);
    let mut kept: HashSet<i64> = history
        .iter()
        .take(kept_count)
        .map(|snapshot| snapshot.snapshot_id)
        .collect();

    for (_, other) in metadata
        .refs
        .iter()
        .filter(|(name, _)| *name != MAIN && !removed.contains(name))
    {
        let count = if other.kind == "tag" { 1 } else { usize::MAX };
        kept.extend(
            metadata
                .ancestry(Some(other.snapshot_id))
                .iter()
                .take(count)
                .map(|snapshot| snapshot.snapshot_id),
        );
    }

    Ok(metadata
        .snapshots
        .iter()
        .filter(|snapshot| !kept.contains(&snapshot.snapshot_id) && !is_young(snapshot))
        .cloned()
        .collect())
}
