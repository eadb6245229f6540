//! Merges small data files, delete files and manifests, and leaves deleted rows out.
//!
//! Writers go on deleting rows of the files that are merged. The merged file has the surviving rows in their order,
//! so the commit moves these late deletes to their new positions.
//!
//! The view has the table's live data files, each with a number and the positions of its deleted rows.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use klamm_connect_api::Error;

use crate::data::deletes::Positions;
use crate::data::read;
use crate::data::write::{FileWriter, Layout};
use crate::format::manifest::{Content, DataFile};
use crate::format::manifest_list::Manifest;
use crate::limits::{
    DELETED_PERCENT_MAX, MANIFEST_FILES, MERGE_FILES_MIN, UPKEEP_BYTES, UPKEEP_FILES,
};
use crate::table::Table;
use crate::table::output::{Output, SpecPartition};
use crate::table::snapshot::Draft;
use crate::table::view::{LiveFile, View};

/// Iceberg's default for `write.target-file-size-bytes`.
const TARGET_BYTES: u64 = 512 << 20;

/// A data file with the rows that were deleted when the merge began.
struct Source {
    number: u32,
    file: Arc<DataFile>,
    deleted: Positions,
}

#[derive(Default)]
struct Plan {
    /// Each becomes one file.
    groups: Vec<Vec<Source>>,
    delete_files: Vec<Arc<DataFile>>,
    /// The data files that stay in the partitions of these delete files.
    staying: Vec<u32>,
    has_more: bool,
}

/// Returns whether more files wait to be merged.
pub(super) fn run(
    table: &mut Table,
    view: &mut View,
    unreadable: &mut HashSet<String>,
) -> Result<bool, Error> {
    view.refresh(table)?;
    let target = table
        .metadata
        .property("write.target-file-size-bytes")?
        .unwrap_or(TARGET_BYTES);
    // Equality deletes apply only to older files, so a merged file would bring their rows back. Such a table gets
    // only its manifests merged.
    let plan = if view.has_equality_deletes() {
        Plan::default()
    } else {
        plan(view, target, unreadable)
    };

    let sources = plan.groups.iter().flatten().map(|source| &source.file);
    let removed: HashSet<&str> = sources
        .chain(&plan.delete_files)
        .map(|file| &*file.path)
        .collect();
    let manifests = table.manifests()?;
    let replaced = manifests_to_replace(&manifests, view, &removed);
    if replaced.is_empty() {
        return Ok(false);
    }

    let merged = write_groups(table, &plan.groups, unreadable)?;
    let is_rewrite = true;
    let mut draft = Draft::new(is_rewrite);

    // The old delete files go, so the deletes of the data files that stay are written again.
    let mut output = Output::new(table);
    output.add_deletes(
        plan.staying
            .iter()
            .map(|number| &view.data[number])
            .map(|live| (&*live.file, &live.deleted))
            .collect(),
    )?;
    draft.add_files(table, output.finish()?)?;
    draft.add_files(table, merged.iter().map(|(file, _)| file.clone()).collect())?;
    for manifest in replaced {
        draft.replace(table, manifest, &removed)?;
    }

    // The closure runs before each attempt, on the table as it is then. `false` gives the commit up.
    let is_committed = table.commit(draft, &mut |table, draft| {
        // This fails if a rollback has taken records of the topic out of the table.
        table.mark()?;
        view.refresh(table)?;
        // A file has another number after a rollback that has brought rows of it back.
        let are_there = plan
            .groups
            .iter()
            .flatten()
            .map(|source| &source.number)
            .chain(&plan.staying)
            .all(|number| view.data.contains_key(number));
        let late: Option<Vec<_>> = merged
            .iter()
            .map(|(_, group)| late_deletes(group, view))
            .collect();
        let Some(late) = late else {
            return Ok(false);
        };
        if !are_there || (!removed.is_empty() && view.has_equality_deletes()) {
            return Ok(false);
        }

        let mut output = Output::new(table);
        output.add_deletes(merged.iter().map(|(file, _)| file).zip(&late).collect())?;
        draft.add_files(table, output.finish()?).map(|()| true)
    })?;
    Ok(is_committed && plan.has_more)
}

/// Chooses the files of one round. It takes no more groups once it has [`UPKEEP_BYTES`] or
/// [`UPKEEP_FILES`].
fn plan(view: &View, target: u64, unreadable: &HashSet<String>) -> Plan {
    let mut partitions: BTreeMap<SpecPartition, (Vec<u32>, Vec<Arc<DataFile>>)> = BTreeMap::new();
    let place = |file: &DataFile| (file.spec_id, file.partition.clone());
    for (number, live) in &view.data {
        let (data, _) = partitions.entry(place(&live.file)).or_default();
        data.push(*number);
    }
    for file in view.files() {
        if file.content == Content::PositionDeletes {
            let (_, delete_files) = partitions.entry(place(file)).or_default();
            delete_files.push(Arc::clone(file));
        }
    }

    let mut plan = Plan::default();
    let mut bytes = 0;
    let mut count = 0;
    for (mut data, delete_files) in partitions.into_values() {
        data.sort_unstable();
        let readable = data.iter().map(|number| (*number, &view.data[number]));
        let readable = readable.filter(|(_, live)| {
            live.file.format.eq_ignore_ascii_case("parquet")
                && !unreadable.contains(&live.file.path)
        });

        let mut merged = HashSet::new();
        for group in groups(readable, target) {
            plan.has_more |= bytes >= UPKEEP_BYTES || count >= UPKEEP_FILES;
            if !plan.has_more {
                bytes += group.iter().map(|source| source.file.bytes).sum::<u64>();
                count += group.len();
                merged.extend(group.iter().map(|source| source.number));
                plan.groups.push(group);
            }
        }

        // A partition's delete files are replaced together, by one with the deletes of the data
        // files that stay.
        if !delete_files.is_empty()
            && (!merged.is_empty() || data.is_empty() || delete_files.len() >= MERGE_FILES_MIN)
        {
            plan.staying
                .extend(data.iter().filter(|number| !merged.contains(number)));
            plan.delete_files.extend(delete_files);
        }
    }
    plan
}

/// Merges only files of a similar size, so that a row is written again only a few times.
fn groups<'v>(files: impl Iterator<Item = (u32, &'v LiveFile)>, target: u64) -> Vec<Vec<Source>> {
    let live_bytes = |file: &DataFile, deleted: &Positions| {
        (file.bytes as f64 * (1.0 - deleted.count() as f64 / file.rows.max(1) as f64)) as u64
    };
    let is_sparse = |file: &DataFile, deleted: &Positions| {
        deleted.count() * 100 >= file.rows * DELETED_PERCENT_MAX
    };

    // Each size class has one open group, with the sum of its live bytes.
    let mut open: BTreeMap<u32, (u64, Vec<Source>)> = BTreeMap::new();
    let mut groups = Vec::new();
    for (number, LiveFile { file, deleted }) in files {
        let bytes = live_bytes(file, deleted);
        // A file near the target size is written again only if many of its rows are deleted.
        if bytes < target / 4 * 3 || is_sparse(file, deleted) {
            // The first size class ends at 1 MiB, and each further one at eight times the size.
            let size_class = (bytes >> 17).max(1).ilog2() / 3;
            let (sum, group) = open.entry(size_class).or_default();
            group.push(Source {
                number,
                file: Arc::clone(file),
                deleted: deleted.clone(),
            });
            *sum += bytes;
            if *sum >= target || group.len() >= UPKEEP_FILES {
                *sum = 0;
                groups.push(std::mem::take(group));
            }
        }
    }

    // A group with few files waits for more, except for its sparse files.
    for (_, mut group) in open.into_values() {
        if group.len() < MERGE_FILES_MIN {
            group.retain(|source| is_sparse(&source.file, &source.deleted));
        }
        if !group.is_empty() {
            groups.push(group);
        }
    }
    groups
}

fn manifests_to_replace<'m>(
    manifests: &'m [Manifest],
    view: &View,
    removed: &HashSet<&str>,
) -> Vec<&'m Manifest> {
    let is_small =
        |manifest: &Manifest| (1..MANIFEST_FILES as i64 / 2).contains(&manifest.live_files());
    let mut small: BTreeMap<(i32, bool), usize> = BTreeMap::new();
    for manifest in manifests {
        if is_small(manifest) {
            *small
                .entry((manifest.spec_id, manifest.has_deletes))
                .or_default() += 1;
        }
    }

    let is_replaced = |manifest: &&Manifest| {
        (is_small(manifest) && small[&(manifest.spec_id, manifest.has_deletes)] >= MERGE_FILES_MIN)
            || view.manifests[&manifest.path]
                .iter()
                .any(|file| removed.contains(&*file.path))
    };
    manifests.iter().filter(is_replaced).collect()
}

/// Writes each group as one file. A group whose rows are all deleted gets no file.
fn write_groups<'g>(
    table: &Table,
    groups: &'g [Vec<Source>],
    unreadable: &mut HashSet<String>,
) -> Result<Vec<(DataFile, &'g [Source])>, Error> {
    let has_rows = |source: &&Source| source.deleted.count() < source.file.rows;
    let groups = groups
        .iter()
        .map(Vec::as_slice)
        .filter(|group| group.iter().any(|source| has_rows(&source)));

    let layout = Layout::of_data(&table.metadata, &table.target.scratch)?;
    let mut output = Output::new(table);
    for group in groups.clone() {
        let mut writer = FileWriter::new(&layout)?;
        for Source { file, deleted, .. } in group.iter().filter(has_rows) {
            let mut is_writer_ok = true;
            let copied = read::scan(&table.files, file, None, &mut |position, memory, row| {
                if deleted.contains(position) {
                    Ok(())
                } else {
                    writer
                        .add(memory, row)
                        .inspect_err(|_| is_writer_ok = false)
                }
            });
            // Only a permanent failure to read is the file's fault. Later rounds leave that file out.
            if is_writer_ok && copied.as_ref().is_err_and(|error| !error.is_retriable()) {
                unreadable.insert(file.path.clone());
            }
            copied?;
        }

        // All files of a group have the same partition.
        output.add(
            writer.finish()?,
            (group[0].file.spec_id, group[0].file.partition.clone()),
        )?;
    }
    Ok(output.finish()?.into_iter().zip(groups).collect())
}

/// Returns the positions in a group's merged file of the rows that were deleted since the merge
/// began. `None` if one of its files is gone, or a deleted row has come back.
fn late_deletes(group: &[Source], view: &View) -> Option<Positions> {
    let mut late = Positions::default();
    let mut next = 0;
    for Source {
        number,
        file,
        deleted,
    } in group
    {
        let now = &view
            .data
            .get(number)
            .filter(|live| deleted.is_within(&live.deleted))?
            .deleted;

        let mut left_out = 0;
        for position in now.iter() {
            if deleted.contains(position) {
                left_out += 1
            } else {
                late.insert(next + position - left_out)
            }
        }
        next += file.rows - deleted.count();
    }
    Some(late)
}
