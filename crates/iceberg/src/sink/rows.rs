//! Collects a topic's records as rows. It creates the table, and changes its schema, before a row needs that.

use std::sync::Arc;

use klamm_connect_api::{Error, SinkRecord, data};
use klamm_formats::json::Tape;

use super::settings::Settings;
use crate::format::metadata::NewTable;
use crate::format::schema::Schema;
use crate::limits::SAMPLE_RECORDS;
use crate::records::evolve::{self, Wanted};
use crate::records::{Change, declared};
use crate::table::Target;
use crate::table::writer::{Batch, Columns, Row};
use crate::waiter::Job;

/// The memory of a row besides its bytes, until its file is written.
const ROW_OVERHEAD: usize = 32;
/// Pairs of schemas that are remembered as fitting the table.
const SCHEMAS_MAX: usize = 16;

pub(super) struct Rows {
    settings: Arc<Settings>,
    /// `None` while there is no table.
    pub(super) columns: Option<Arc<Columns>>,
    batch: Batch,
    pub(super) memory: usize,
    tapes: [Tape; 2],
    known_schemas: Vec<[Option<data::Schema>; 2]>,
}

pub(super) enum Added {
    Row,
    Tombstone,
    /// The table has to change first.
    Needs(Wanted),
}

impl Rows {
    pub(super) fn new(settings: Arc<Settings>, columns: Option<Arc<Columns>>) -> Self {
        Self {
            settings,
            columns,
            batch: Batch::default(),
            memory: 0,
            tapes: Default::default(),
            known_schemas: Vec::new(),
        }
    }

    pub(super) fn take(&mut self) -> Batch {
        // The next batch is probably as large, and growing would copy it.
        let next = Batch { bytes: Vec::with_capacity(self.batch.bytes.len() / 8 * 9), ..Batch::default() };
        self.memory = 0;
        std::mem::replace(&mut self.batch, next)
    }

    /// Adds the first of these records. The others help to find the types of new columns.
    pub(super) fn add(&mut self, records: &[SinkRecord]) -> Result<Added, Error> {
        let (settings, record, start) = (&*self.settings, &records[0], self.batch.bytes.len());
        let Some(change) = settings.shaping.change(record, &mut self.tapes)? else {
            return Ok(Added::Tombstone);
        };
        let Some(columns) = &self.columns else {
            return match change.is_delete() {
                true => Ok(Added::Row),
                false => Ok(Added::Needs(
                    proposal(settings, &change, records, &Schema::default(), 0)?.unwrap_or_default(),
                )),
            };
        };
        let schemas = change.schemas();
        let is_same = |known: &[Option<data::Schema>; 2]| known.iter().map(Option::as_ref).eq(schemas);
        let is_known = change.is_delete() || self.known_schemas.iter().rev().any(is_same);
        let written = change.write(&columns.schema, &mut self.batch.bytes);
        if settings.evolves && (written.is_err() || !is_known) {
            match proposal(settings, &change, records, &columns.schema, columns.last_id) {
                Ok(None) => {}
                // The row fits as it is, so the table need not take columns that it cannot have.
                Err(_) if written.is_ok() => {}
                other => {
                    self.batch.bytes.truncate(start);
                    return other.map(|wanted| Added::Needs(wanted.unwrap_or_default()));
                }
            }
        }
        let has_unchanged = written.inspect_err(|_| self.batch.bytes.truncate(start))?;
        if !is_known {
            self.known_schemas.drain(..self.known_schemas.len().saturating_sub(SCHEMAS_MAX));
            self.known_schemas.push(schemas.map(|it| it.cloned()));
        }
        if has_unchanged {
            self.memory += record.value.value.memory_size();
            self.batch.unchanged.insert(self.batch.rows.len(), record.clone());
        }
        let end = u32::try_from(self.batch.bytes.len())
            .map_err(|_| Error::new("a batch has more than 4 GiB; lower buffer.bytes"))?;
        self.batch.rows.push(Row { place: start as u32..end, is_delete: change.is_delete() });
        self.memory += end as usize - start + ROW_OVERHEAD * if settings.shaping.is_upsert { 3 } else { 1 };
        Ok(Added::Row)
    }

    /// Creates or changes the table, and returns its columns. Other tasks may do the same at the same time.
    pub(super) async fn prepare_table(&self, target: &Target, wanted: Wanted) -> Result<Arc<Columns>, Error> {
        let (settings, target, known) = (Arc::clone(&self.settings), target.clone(), self.columns.clone());
        let work = move || {
            let mut table = None;
            for _ in 0..10 {
                let found = target.reload(&mut table)?;
                if known.as_ref().is_some_and(|known| {
                    found.as_ref().is_none_or(|it| it.metadata.table_uuid != known.table_uuid)
                }) {
                    return Err(target.gone());
                }
                let Some(table) = found else {
                    let schema = wanted.applied_to(&Schema::default(), 0)?;
                    let partition_spec = declared::spec(&settings.partitioning, &schema)?;
                    target.catalog.create(
                        &target.name,
                        &NewTable { schema, partition_spec, properties: settings.table_properties.clone() },
                    )?;
                    continue;
                };
                // The record is tried again on a schema that is new to this task, since it may not fit that one.
                let is_as_known = known.as_ref().is_some_and(|it| it.schema == *table.metadata.schema());
                if !is_as_known
                    || table.set_schema(
                        wanted.applied_to(table.metadata.schema(), table.metadata.last_column_id)?,
                    )?
                {
                    return Ok(Columns::of(table));
                }
            }
            Err(Error::retriable(format!("the table {} could not be created or changed", target.name)))
        };
        Job::start(work).outcome().await?
    }
}

/// Returns the columns that the first record needs, or `None` if the schema has them. A record that would not fit
/// even then changes nothing, and is an error.
fn proposal(
    settings: &Settings,
    change: &Change<'_>,
    records: &[SinkRecord],
    schema: &Schema,
    last_id: i32,
) -> Result<Option<Wanted>, Error> {
    let fits = |wanted: &Wanted| change.write(&wanted.applied_to(schema, last_id)?, &mut Vec::new());
    let is_from_schema = change.schemas()[1].is_some();
    let wanted = Wanted { declared: settings.declared.clone(), found: change.columns()?, is_from_schema };
    if wanted.applied_to(schema, last_id)? == *schema {
        return Ok(None);
    }
    fits(&wanted)?;
    if is_from_schema {
        return Ok(Some(wanted));
    }
    // One record says little about plain JSON: 10 may be followed by 10.5, and an empty array by a full one.
    let (mut sampled, mut tapes) = (wanted.clone(), Default::default());
    for record in records.iter().take(SAMPLE_RECORDS).skip(1) {
        if let Ok(Some(other)) = settings.shaping.change(record, &mut tapes)
            && let Ok(mut columns) = other.columns()
        {
            // Fields that the first record lacks become columns only with a record that fits.
            columns.retain(|it| {
                wanted.found.iter().any(|known| known.name == it.name)
                    || is_partition_source(settings, &it.name)
            });
            evolve::unite(&mut sampled.found, columns);
        }
    }
    Ok(Some(if fits(&sampled).is_ok() && sampled.applied_to(schema, last_id)? != *schema {
        sampled
    } else {
        wanted
    }))
}

fn is_partition_source(settings: &Settings, column: &str) -> bool {
    settings.partitioning.iter().any(|(name, _)| name.split('.').next() == Some(column))
}
