//! The sink as a part of a database's copy: it gives each table the definition of its records, as
//! `klamm_columns::copy` lays down.
//!
//! Rows that wait are committed before a table changes. Otherwise a rewind would read records of the
//! earlier definition again, and change the table back without end.
//!
//! A copy keeps its tables equal to those of a source database. Each has a topic with only partition 0. A definition
//! is the schemas of a table's key and row, and a signature is the hash of a type. A feed rewinds by forgetting its
//! uncommitted rows, and its `rows` are `None` until it has loaded the table again.

use std::sync::Arc;

use klamm_columns::copy::{
    Definition, Destination, is_alike, is_complete, is_definition, signature,
};
use klamm_connect_api::{Error, SinkRecord};

use super::feed::Feed;
use super::rebuilding::Rebuild;
use super::rows::{self, Rows};
use super::settings::Settings;
use crate::limits::SCHEMA_ATTEMPTS;
use crate::records::evolve::NeededColumns;
use crate::records::names::field_name;
use crate::records::shape::Shape;
use crate::table::Target;
use crate::table::writer::Columns;
use crate::upkeep::removal;
use crate::waiter::Job;

impl Feed {
    /// Takes a copy's records. It stops early if the feed rewinds.
    pub(super) async fn accept_of_copy(
        &mut self,
        copy: &Destination,
        records: &[SinkRecord],
    ) -> Result<(), Error> {
        if self.partitions.iter().any(|partition| *partition > 0) {
            return Err(Error::new(
                "its topic has several partitions, so its rows and schema changes are not ordered",
            ));
        }

        // The table has these records already. `accept_rows` only compares them, to prove that the log was not cut.
        let next = self.span.to.get(&0).copied().unwrap_or(0);
        let (known, records) =
            records.split_at(records.partition_point(|record| record.offset < next));
        self.accept_rows(known).await?;

        // The records before the copy's start offset count as read, and make no rows.
        let start = copy.start(&self.target.topic, self.span.topic_id.as_deref());
        let (skipped, records) =
            records.split_at(records.partition_point(|record| record.offset < start));
        self.note_records(skipped);

        // The records of a run have the same schemas. Deletes carry no definition, so a run may have none.
        for run in records.chunk_by(|one, other| is_alike(one, other)) {
            let first = &run[0];
            if let Some(definition) = run.iter().find_map(|record| Definition::of(record)) {
                self.align(copy, definition, first.offset).await?;
            }
            if let Some(record) = run.iter().find(|record| is_complete(record)) {
                self.note_completion(record.offset + 1).await?;
            }

            // A record with only a definition makes no row. A key with another signature than the table's matches no
            // row.
            let key = first.key.schema.as_ref().map(signature);
            if !is_definition(first) && key.is_some() && self.table_key(copy)? == key {
                self.accept_rows(run).await?;
            } else {
                self.note_records(run);
            }
        }
        Ok(())
    }

    /// Notes a record that the table cannot store, so that the records after it go on.
    pub(super) fn refuse(&mut self, record: &SinkRecord, error: Error) -> Result<(), Error> {
        if Definition::of(record).is_some() {
            if self.span.refusals.is_empty() {
                tracing::warn!("the table {} lacks a row: {error}", self.target.name);
            }
            self.span.refusals.add(record, &error);
        } else if self.has_key_columns(record) {
            // The table cannot express the key of this delete, so it has no such row.
            self.span.refusals.remove(record);
        } else {
            return Err(error);
        }
        Ok(())
    }

    /// Whether the table's identifier fields are those of the record's key, which another engine can change.
    fn has_key_columns(&self, record: &SinkRecord) -> bool {
        let columns = self.rows.as_ref().and_then(|rows| rows.columns.as_ref());
        let (Some(columns), Some(key)) = (columns, &record.key.schema) else {
            return false;
        };
        let schema = &columns.shape.schema;
        let ids = &schema.identifier_field_ids;
        let mut identifiers = schema.fields.iter().filter(|field| ids.contains(&field.id));
        ids.len() == key.fields().len()
            && identifiers.all(|column| key.field_index(field_name(column)).is_some())
    }

    /// Returns the signature of the table's key. `None` while there is no table, or it is not loaded.
    fn table_key(&self, copy: &Destination) -> Result<Option<u32>, Error> {
        match self.rows.as_ref().and_then(|rows| rows.columns.as_ref()) {
            Some(columns) => key_of(copy, self.written(), columns.copy_mark.as_deref()),
            None => Ok(None),
        }
    }

    /// Gives the table a definition, which holds from this offset on.
    async fn align(
        &mut self,
        copy: &Destination,
        definition: Definition<'_>,
        offset: i64,
    ) -> Result<(), Error> {
        let schemas = [definition.key.clone(), definition.row.clone()];
        // There is nothing to do if the feed has rewound, or the table has this definition already.
        let Some(rows) = self
            .rows
            .as_ref()
            .filter(|rows| rows.aligned.as_ref() != Some(&schemas))
        else {
            return Ok(());
        };

        let wanted = NeededColumns::of_definition(definition)?;
        let key = signature(definition.key);
        let present = rows.columns.clone();
        // Another type of key needs a rebuild, and the source then sends all rows again. Otherwise the table fits
        // if giving it exactly the wanted columns would change nothing.
        let replaces = self.table_key(copy)?.is_some_and(|present| present != key);
        let is_fit = match present {
            Some(columns) if !replaces => {
                is_same(&wanted.replacing(&columns.shape)?, &columns.shape)
            }
            _ => false,
        };

        if !is_fit {
            self.commit_before(&[(0, offset)].into()).await?;
            // A commit that fails makes the feed rewind, and these records then come again.
            if self.rows.is_none() {
                return Ok(());
            }

            let settings = Arc::clone(&self.settings);
            if replaces {
                self.rebuild = Some(Rebuild::new(&self.target));
                self.forget_table();
            }
            let target = self.written().clone();
            // The mark is a property of the table that names the copy, the topic and the key's signature.
            let mark = copy.mark(&target.topic, key);
            let work = move || {
                // This is the shadow table, which an earlier key may have filled.
                if replaces {
                    removal::remove(&target)?;
                }
                change(&settings, &target, &wanted, &mark)
            };
            let columns = Job::start(work).outcome().await??;

            self.rows = Some(Rows::new(
                Arc::clone(&self.settings),
                &self.target.topic,
                Some(columns),
            ));
        }

        if let Some(rows) = &mut self.rows {
            rows.aligned = Some(schemas);
        }
        Ok(())
    }
}

pub(super) fn key_of(
    copy: &Destination,
    target: &Target,
    mark: Option<&str>,
) -> Result<Option<u32>, Error> {
    copy.key_in(
        &target.name.to_string(),
        &target.topic,
        mark.unwrap_or_default(),
    )
}

fn is_same(one: &Shape, other: &Shape) -> bool {
    one.schema == other.schema && one.marks == other.marks
}

/// Creates or changes the table until it has exactly the wanted columns, and returns them.
fn change(
    settings: &Settings,
    target: &Target,
    wanted: &NeededColumns,
    mark: &str,
) -> Result<Arc<Columns>, Error> {
    let mut table = None;
    for _ in 0..SCHEMA_ATTEMPTS {
        let Some(table) = target.reload(&mut table)? else {
            rows::create(settings, target, wanted, Some(mark))?;
            continue;
        };

        // Another topic may have taken the name since the table was looked for.
        let present = Columns::of(table, &settings.declared)?;
        if present.copy_mark.as_deref() != Some(mark) {
            break;
        }
        let changed = wanted.replacing(&present.shape)?;
        if is_same(&changed, &present.shape) {
            return Ok(present);
        }
        table.set_shape(changed)?;
    }
    Err(Error::retriable(format!(
        "the table {} could not be created or changed",
        target.name
    )))
}
