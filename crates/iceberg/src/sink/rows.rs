//! Collects a topic's records as rows. It creates the table, and changes its schema, before a row needs that.
//!
//! A shape is a table's schema with the earlier names of its columns. The rescue column takes the values that fit no
//! other column, as JSON.

use std::sync::Arc;

use klamm_connect_api::{Error, SinkRecord, data};
use klamm_formats::json::Tape;

use super::outgrown::{self, Needs};
use super::proposal::Proposal;
use super::settings::Settings;
use crate::format::metadata::NewTable;
use crate::limits::SCHEMA_ATTEMPTS;
use crate::records::evolve::NeededColumns;
use crate::records::following::Marks;
use crate::records::shape::Shape;
use crate::records::{declared, envelope};
use crate::table::Target;
use crate::table::stamp::Origin;
use crate::table::writer::{Batch, COPY_MARK, Columns, Row};
use crate::waiter::Job;

/// The memory of a row besides its bytes, until its file is written. An upsert counts it three times, because its
/// commit also holds the key's hash and its entry of the index.
const ROW_OVERHEAD: usize = 32;
/// Pairs of schemas that are remembered as fitting the table.
const SCHEMAS_MAX: usize = 16;

pub(super) struct Rows {
    settings: Arc<Settings>,
    /// `None` while there is no table.
    pub(super) columns: Option<Arc<Columns>>,
    /// Whether a delete came while there was no table. The feed must rewind once there is one, since the key may have
    /// an older record in another partition.
    pub(super) has_skipped_deletes: bool,
    origin: Origin,
    batch: Batch,
    pub(super) memory: usize,
    tapes: [Tape; 2],
    known_schemas: Vec<[Option<data::Schema>; 2]>,
    /// The key and the row of the definition that a copy's table has.
    pub(super) aligned: Option<[data::Schema; 2]>,
}

pub(super) enum AddOutcome {
    Row,
    /// A row with a value in the rescue column, and why that value does not fit.
    Rescued(Error),
    Tombstone,
    /// The table has to change first.
    Needs(NeededColumns),
}

impl Rows {
    pub(super) fn new(settings: Arc<Settings>, topic: &str, columns: Option<Arc<Columns>>) -> Self {
        Self {
            settings,
            columns,
            has_skipped_deletes: false,
            origin: Origin::of(topic),
            batch: Batch::default(),
            memory: 0,
            tapes: Default::default(),
            known_schemas: Vec::new(),
            aligned: None,
        }
    }

    pub(super) fn take(&mut self) -> Batch {
        // The next batch is probably as large, and growing would copy it.
        let next = Batch {
            bytes: Vec::with_capacity(self.batch.bytes.len() / 8 * 9),
            rows: Vec::with_capacity(self.batch.rows.len() / 8 * 9),
            ..Batch::default()
        };
        self.memory = 0;
        Batch {
            nulls_unavailable: self.settings.nulls_unavailable,
            ..std::mem::replace(&mut self.batch, next)
        }
    }

    /// Adds the first of these records. The others help to find the types of new columns.
    pub(super) fn add(&mut self, records: &[SinkRecord]) -> Result<AddOutcome, Error> {
        let settings = &*self.settings;
        let record = &records[0];
        let start = self.batch.bytes.len();
        // An upsert's table remembers whether the topic has Debezium's change events or plain rows.
        let has_events = self
            .columns
            .as_ref()
            .and_then(|columns| columns.shape.has_events);
        let Some(change) = settings
            .shaping
            .change(record, has_events, &mut self.tapes)?
        else {
            return Ok(AddOutcome::Tombstone);
        };

        // This gives the columns that the record needs, `None` if the shape has them, or an error if it cannot fit.
        let needs = |shape: &Shape| {
            Proposal {
                settings,
                shape,
                change: &change,
                records,
            }
            .wanted()
        };
        let Some(Columns { shape, .. }) = self.columns.as_deref() else {
            // A delete lacks the columns for a new table, so it is read again later. Any other record creates it.
            return if change.is_delete() {
                self.has_skipped_deletes = true;
                Ok(AddOutcome::Row)
            } else {
                Ok(AddOutcome::Needs(
                    needs(&Shape::empty(&settings.declared))?.unwrap_or_default(),
                ))
            };
        };

        let schemas = change.schemas();
        let is_same =
            |known: &[Option<data::Schema>; 2]| known.iter().map(Option::as_ref).eq(schemas);
        // A delete writes only its key, so its schemas are examined only if that does not fit.
        let is_known = change.is_delete() || self.known_schemas.iter().rev().any(is_same);
        let bytes = &mut self.batch.bytes;
        // The first attempt passes `allows_rescue` as false. A new schema is examined even if its row fits, since it
        // may widen, rename or drop columns.
        let written = change.write(shape, false, bytes);
        if written.is_err() || !is_known {
            match needs(shape) {
                Ok(None) => {}
                // The row fits as it is, but the table cannot follow its schema: the columns cannot be inferred, or
                // are too many, or the row would not fit the changed table. So the table stays as it is, even if the
                // schema also widens, renames or drops a column.
                Err(_) if written.is_ok() => {}
                // This is the same case with a rescue column in the settings. Instead of the error, `needs` then
                // returns a fallback that relies on that column, and marks it with `needs_rescue`. The present
                // columns take the row without a rescue, so the whole fallback is ignored.
                Ok(Some(wanted)) if written.is_ok() && wanted.needs_rescue => {}
                other => {
                    bytes.truncate(start);
                    // Fields with ids can rename columns. A rename may be undone, and a known schema then needs a
                    // change again.
                    if change.fields().is_some() {
                        self.known_schemas.clear();
                    }
                    return other.map(|wanted| AddOutcome::Needs(wanted.unwrap_or_default()));
                }
            }
        }

        // Without an error so far, a record that does not fit as it is fits with the rescue column.
        let (has_unchanged, added) = match written {
            Ok(has_unchanged) => (has_unchanged, AddOutcome::Row),
            Err(reason) => {
                bytes.truncate(start);
                (
                    change
                        .write(shape, true, bytes)
                        .inspect_err(|_| bytes.truncate(start))?,
                    AddOutcome::Rescued(reason),
                )
            }
        };

        if settings.shaping.is_upsert {
            // The stamp orders the changes of a key that has records in several partitions.
            self.origin
                .stamp(record.original_partition, record.timestamp_ms)
                .write(bytes);
        }
        // A schema that the table could not follow is remembered too, or each of its records would repeat the
        // attempt. A later row of it that does not fit is still examined above.
        if !is_known {
            // The oldest pair makes room for the new one.
            self.known_schemas
                .drain(..self.known_schemas.len().saturating_sub(SCHEMAS_MAX - 1));
            self.known_schemas
                .push(schemas.map(|schema| schema.cloned()));
        }
        if has_unchanged {
            // The event leaves out a value as unchanged. The record is kept for the dead-letter queue, in case the
            // table has no row to take that value from.
            self.memory += record.value.value.memory_size();
            self.batch
                .unchanged
                .insert(self.batch.rows.len(), record.clone());
        }

        let end = u32::try_from(self.batch.bytes.len())
            .map_err(|_| Error::new("a batch of rows exceeds 4 GiB; lower buffer.bytes"))?;
        self.batch.rows.push(Row {
            place: start as u32..end,
            is_delete: change.is_delete(),
        });
        self.memory +=
            end as usize - start + ROW_OVERHEAD * if settings.shaping.is_upsert { 3 } else { 1 };
        Ok(added)
    }

    /// Whether the table renames or drops a column for the first of these records that has a row.
    pub(super) fn moves_columns(&mut self, records: &[SinkRecord]) -> bool {
        let Some(Columns { shape, .. }) = self.columns.as_deref() else {
            return false;
        };
        let shaping = &self.settings.shaping;
        let fields = records.iter().find_map(|record| {
            let change = shaping.change(record, shape.has_events, &mut self.tapes);
            change.ok()??.fields()
        });
        let plan = fields.and_then(|fields| shape.plan(&fields));
        self.settings.evolves && plan.is_some_and(|plan| plan.moves_columns())
    }

    /// Returns the types that a new table would need for the schema of a record that does not fit.
    pub(super) fn needs(&mut self, record: &SinkRecord) -> Needs {
        let Some(Columns { shape, .. }) = self.columns.as_deref() else {
            return Needs::new();
        };
        let shaping = &self.settings.shaping;
        match shaping.change(record, shape.has_events, &mut self.tapes) {
            // A value without a schema may simply be a bad one.
            Ok(Some(change)) if change.schemas()[1].is_some() && !change.is_document() => {
                outgrown::find(shape, &change.columns().unwrap_or_default())
            }
            _ => Needs::new(),
        }
    }

    /// Creates or changes the table, and returns its columns. Other tasks may do the same at the
    /// same time.
    pub(super) async fn prepare_table(
        &self,
        target: &Target,
        wanted: NeededColumns,
    ) -> Result<Arc<Columns>, Error> {
        let settings = Arc::clone(&self.settings);
        let target = target.clone();
        let known = self.columns.clone();

        let work = move || {
            let mut table = None;
            for _ in 0..SCHEMA_ATTEMPTS {
                let found = target.reload(&mut table)?;
                // The table that the waiting rows were made for must still exist, and be the same one.
                if known.as_ref().is_some_and(|known| {
                    found
                        .as_ref()
                        .is_none_or(|table| table.metadata.table_uuid != known.table_uuid)
                }) {
                    return Err(target.gone());
                }
                let Some(table) = found else {
                    let copy_mark = None;
                    create(&settings, &target, &wanted, copy_mark)?;
                    continue;
                };

                // The record is tried again on a shape that is new to this task, since it may not fit that one.
                let present = Columns::of(table, &settings.declared)?;
                if known
                    .as_ref()
                    .is_none_or(|known| known.shape != present.shape)
                {
                    return Ok(present);
                }

                // This is false if another writer has changed the schema first.
                if table.set_shape(wanted.applied_to(&present.shape)?)? {
                    let changed = Columns::of(table, &settings.declared)?;
                    // The record would otherwise ask for the same change without end.
                    if changed.shape != present.shape {
                        return Ok(changed);
                    }
                }
            }

            Err(Error::retriable(format!(
                "the table {} could not be created or changed",
                target.name
            )))
        };
        Job::start(work).outcome().await?
    }
}

/// Creates the table, unless it exists. `copy_mark` labels it as a table of a database's copy.
pub(super) fn create(
    settings: &Settings,
    target: &Target,
    wanted: &NeededColumns,
    copy_mark: Option<&str>,
) -> Result<(), Error> {
    let schema = wanted.applied_to(&Shape::empty(&settings.declared))?.schema;
    let mut properties = settings.table_properties();
    properties.extend(copy_mark.map(|mark| (COPY_MARK.to_owned(), mark.to_owned())));
    if wanted.fields.is_some() {
        // The fields have ids, and this property makes the table follow their renames and drops.
        properties.extend([Marks::new(&target.topic).property()]);
    }
    if settings.shaping.is_upsert {
        // The table remembers whether the topic has Debezium's change events or plain rows.
        properties.insert(
            envelope::property(&target.topic),
            wanted.is_event.to_string(),
        );
    }

    let partition_spec = declared::spec(&settings.partitioning, &schema)?;
    let location = settings.location(&target.name);
    target.catalog.create(
        &target.name,
        &NewTable {
            schema,
            partition_spec,
            location,
            properties,
        },
    )?;

    // The name mapping needs the columns' ids, which the catalog chooses, so `set_shape` stores it afterwards. A
    // writer that comes first has set it too. If the table is gone again, the caller's next load notices.
    let Some(mut table) = target.open_unchecked()? else {
        return Ok(());
    };
    let shape = Shape::of(&table.metadata, &target.topic, &settings.declared)?;
    table.set_shape(shape).map(drop)
}
