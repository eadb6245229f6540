//! Writes batches of rows as files, and commits these with the topic's offsets.
//!
//! A commit happens only if the table has the offsets at which its records begin. That alone makes each record
//! appear once: after a kill, a rebalance or a lost answer, and against a task that has lost its partitions.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_connect_api::{Error, SinkRecord};

use super::mark::{Mark, Offsets, Witness};
use super::output::Output;
use super::refusals::Refusals;
use super::snapshot::Draft;
use super::stamp::Stamp;
use super::upsert::{Key, ReducedBatch, Upserts, slice};
use super::{Table, Target, tombstones};
use crate::data::write::{FileWriter, Layout};
use crate::format::manifest::DataFile;
use crate::format::partition::Partition;
use crate::format::row::Fields;
use crate::format::schema::Schema;
use crate::limits::STAGED_FILES_MAX;
use crate::records::shape::{DeclaredColumns, Shape};

/// The property of a copy's table that names the copy. This is a stored format.
pub(crate) const COPY_MARK: &str = "klamm.copy";

/// Rows in the order of their records. Each row of an upsert ends with its [`Stamp`].
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) rows: Vec<Row>,
    /// The records of the rows that have unchanged fields, by the index of the row.
    pub(crate) unchanged: BTreeMap<usize, SinkRecord>,
    /// Whether an unchanged field is null if its key has no row. Otherwise its record is rejected.
    pub(crate) nulls_unavailable: bool,
}

pub(crate) struct Row {
    pub(crate) place: Range<u32>,
    pub(crate) is_delete: bool,
}

/// A table's identity, and the shape that rows are made for.
pub(crate) struct Columns {
    pub(crate) table_uuid: String,
    pub(crate) shape: Shape,
    pub(crate) copy_mark: Option<String>,
}

/// The offsets between which the records of the next commit lie.
#[derive(Clone, Default)]
pub(crate) struct Span {
    pub(crate) topic_id: Option<String>,
    pub(crate) from: Offsets,
    pub(crate) to: Offsets,
    pub(crate) witnesses: BTreeMap<i32, Witness>,
    pub(crate) lost_starts: Offsets,
    pub(crate) refusals: Refusals,
}

pub(crate) enum Progress {
    /// The files wait for a later commit.
    Staged,
    Committed(Offsets),
    /// The table has other offsets, columns or keys than the rows were made for. They have to be read again.
    Outdated,
}

/// A table's size for the status.
#[derive(Default, Clone)]
pub(crate) struct Figures {
    pub(crate) rows: Option<u64>,
    pub(crate) files: Option<u64>,
    pub(crate) bytes: Option<u64>,
    pub(crate) commit_ms: Option<i64>,
}

pub(crate) struct Writer {
    pub(crate) target: Target,
    is_upsert: bool,
    table: Option<Table>,
    upserts: Option<Upserts>,
    staged: Vec<DataFile>,
}

impl Columns {
    pub(crate) fn of(table: &Table, declared: &Arc<DeclaredColumns>) -> Result<Arc<Self>, Error> {
        let shape = Shape::of(&table.metadata, &table.target.topic, declared)?;
        Ok(Arc::new(Self {
            table_uuid: table.metadata.table_uuid.clone(),
            shape,
            copy_mark: table.metadata.properties.get(COPY_MARK).cloned(),
        }))
    }

    /// Whether rows that were made for these columns are whole and valid under a later schema.
    pub(crate) fn fit(&self, later: &Schema) -> bool {
        let [ours, theirs] = [&self.shape.schema, later].map(|schema| {
            schema
                .all_fields()
                .iter()
                .map(|field| (field.id, field.required))
                .collect::<HashMap<_, _>>()
        });
        let is_still_optional = |(id, was_required): (&i32, &bool)| {
            theirs
                .get(id)
                .is_some_and(|is_required| *was_required || !is_required)
        };

        self.shape.schema.identifier_field_ids == later.identifier_field_ids
            && ours.iter().all(is_still_optional)
            && self.shape.names.hold_in(&self.shape.schema, later)
            && later
                .fields
                .iter()
                .all(|field| !field.required || ours.contains_key(&field.id))
    }
}

impl Writer {
    pub(crate) fn new(target: Target, is_upsert: bool) -> Self {
        Self {
            target,
            is_upsert,
            table: None,
            upserts: None,
            staged: Vec::new(),
        }
    }

    /// Forgets the files that wait, and returns the table as it is now.
    pub(crate) fn load(&mut self) -> Result<Option<&Table>, Error> {
        self.staged.clear();
        let Some(table) = self.target.reload(&mut self.table)? else {
            return Ok(None);
        };
        if self.is_upsert {
            follow(&mut self.upserts, table)?;
        }
        Ok(Some(table))
    }

    /// Writes the batch. Commits it with all that waits if that is due, and always for upserts.
    pub(crate) fn write(
        &mut self,
        mut batch: Batch,
        columns: &Columns,
        span: Span,
        is_due: bool,
        reject: &dyn Fn(&SinkRecord) -> Result<(), Error>,
    ) -> Result<Progress, Error> {
        // The credentials that came with the last load may have expired since.
        self.target.reload(&mut self.table)?;
        let table = self
            .table
            .as_mut()
            .filter(|table| table.metadata.table_uuid == columns.table_uuid);
        let table = table.ok_or_else(|| self.target.gone())?;
        if !columns.fit(table.metadata.schema()) {
            return Ok(Progress::Outdated);
        }

        let mut upserts = if self.is_upsert {
            Some(follow(&mut self.upserts, table)?)
        } else {
            None
        };
        // Upserts keep only the latest change of each key, and appends keep all rows.
        let reduced = match &mut upserts {
            Some(upserts) => upserts.reduce(table, &mut batch)?,
            None => ReducedBatch {
                rows: batch.rows.into_iter().map(|row| row.place).collect(),
                ..ReducedBatch::default()
            },
        };
        // These events leave out a value as unchanged, and their key has no row to take it from.
        for at in &reduced.incomplete {
            reject(&batch.unchanged[at])?;
        }

        let bytes = Bytes::from(batch.bytes);
        self.staged.extend(write_files(
            table,
            &bytes,
            reduced.rows,
            upserts.as_deref_mut(),
        )?);
        if !is_due && !self.is_upsert && self.staged.len() < STAGED_FILES_MAX {
            return Ok(Progress::Staged);
        }

        let is_rewrite = false;
        let mut draft = Draft::new(is_rewrite);
        draft.add_files(table, std::mem::take(&mut self.staged))?;
        let is_committed = table.commit(draft, &mut |table, draft| {
            // Each attempt checks the offsets and finds the deletes again, because another writer may have committed
            // in between. The mark has the new offsets, and `false` gives the commit up.
            draft.mark = match advanced(table, &span)? {
                Some(mark) if columns.fit(table.metadata.schema()) => Some(mark),
                _ => None,
            };
            if let Some(upserts) = &mut upserts
                && draft.mark.is_some()
            {
                let Some(deletes) = upserts.write_deletes(table, &reduced.keys)? else {
                    // Another task has committed a later change of one of these keys.
                    return Ok(false);
                };
                draft.add_files(table, deletes)?;
                // Deleted keys are remembered, so that an older record cannot bring them back.
                tombstones::add(table, draft, &bytes, &reduced.tombstones)?;
            }
            Ok(draft.mark.is_some())
        })?;

        // The new files are indexed now, while their keys are still in memory.
        if let Some(upserts) = upserts {
            upserts.follow(table)?;
        }
        Ok(if is_committed {
            Progress::Committed(span.to)
        } else {
            Progress::Outdated
        })
    }

    pub(crate) fn figures(&self) -> Figures {
        let Some(current) = self
            .table
            .as_ref()
            .and_then(|table| table.metadata.current())
        else {
            return Figures::default();
        };

        let summary = current.summary();
        let total = |name: &str| summary.get(&format!("total-{name}"))?.parse::<u64>().ok();
        Figures {
            rows: match &self.upserts {
                Some(upserts) => upserts.view.rows(),
                None => total("records")
                    .map(|all| all.saturating_sub(total("position-deletes").unwrap_or(0))),
            },
            files: total("data-files").map(|data| data + total("delete-files").unwrap_or(0)),
            bytes: total("files-size"),
            commit_ms: Some(current.timestamp_ms),
        }
    }
}

/// Returns the index of keys for the table's current snapshot. A change of the identifier fields
/// starts a new one.
fn follow<'u>(
    upserts: &'u mut Option<Upserts>,
    table: &mut Table,
) -> Result<&'u mut Upserts, Error> {
    let schema = table.metadata.schema();
    let ids = &schema.identifier_field_ids;
    if ids.is_empty()
        || !ids
            .iter()
            .all(|id| schema.fields.iter().any(|field| field.id == *id))
    {
        let name = &table.target.name;
        return Err(Error::halt(format!(
            "mode=upsert needs top-level identifier fields in {name}; set them to the key's fields"
        )));
    }

    upserts.take_if(|known| known.hasher.key_ids != *ids);
    let upserts = upserts.get_or_insert_with(|| Upserts::new(table));
    upserts.follow(table)?;
    upserts.written.clear();
    Ok(upserts)
}

/// Returns the table's mark at the end of the span. `None` if the table is not at the span's
/// beginning.
fn advanced(table: &Table, span: &Span) -> Result<Option<Mark>, Error> {
    let mut mark = table.mark()?;
    mark.check_topic(span.topic_id.as_deref(), &table.target)?;
    if span
        .to
        .keys()
        .any(|partition| mark.offsets.get(partition) != span.from.get(partition))
    {
        return Ok(None);
    }

    mark.offsets.extend(&span.to);
    mark.witnesses.extend(&span.witnesses);
    mark.lost_starts.extend(&span.lost_starts);
    Ok(Some(Mark {
        topic_id: span.topic_id.clone().or(mark.topic_id),
        refusals: span.refusals.clone(),
        ..mark
    }))
}

/// Writes one file after the other, so the count of partitions costs no memory.
pub(super) fn write_files(
    table: &Table,
    bytes: &Bytes,
    mut rows: Vec<Range<u32>>,
    mut upserts: Option<&mut Upserts>,
) -> Result<Vec<DataFile>, Error> {
    let partitioner = table.metadata.partitioner(table.metadata.default_spec_id)?;
    let mut partitions: BTreeMap<Partition, Vec<Range<u32>>> = BTreeMap::new();
    let mut buffer = Vec::new();
    // Without partition fields all rows go into one file, and their list needs no copy.
    if partitioner.spec.fields.is_empty() && !rows.is_empty() {
        partitions.insert(Partition::new(), std::mem::take(&mut rows));
    }
    for place in rows {
        buffer.clear();
        // The buffer gets the row's partition values, and is cloned only for a new partition.
        partitioner.write(Fields(slice(bytes, &place)), &mut buffer);
        match partitions.get_mut(&buffer) {
            Some(rows) => rows.push(place),
            None => {
                partitions.insert(buffer.clone(), vec![place]);
            }
        }
    }

    let layout = Layout::of_data(&table.metadata, &table.target.scratch)?;
    let mut output = Output::new(table);
    for (partition, places) in partitions {
        let rows = places.iter().map(|place| slice(bytes, place));
        let mut file = FileWriter::new(&layout)?;
        for row in rows.clone() {
            file.add(bytes, row)?;
        }
        let url = output.add(file.finish()?, (partitioner.spec.spec_id, partition))?;
        // With these keys, the index need not read the file back after the commit.
        if let Some(upserts) = &mut upserts {
            let key = |row| Key {
                hash: upserts.hasher.hash(row, &mut buffer),
                stamp: Stamp::at_end(row),
            };
            let keys = rows.map(key).collect();
            upserts.written.insert(url, keys);
        }
    }
    output.finish()
}
