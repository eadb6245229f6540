//! One version of a captured table, and its changes as records in Debezium's envelope.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Once};

use klamm_columns::copy::{Definition, ROW_NUMBER};
use klamm_columns::ids::{self, Series};
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Value, json};
use klamm_connect_api::{Error, Header, SourceRecord};

use super::metadata::TRANSACTION_BLOCK;
use crate::engine::hidden_columns::masks::Mask;
use crate::engine::{CommonSettings, Job, Name, Style};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Op {
    Read,
    Create,
    Update,
    Delete,
    Truncate,
}

#[derive(Clone, Default)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// Says whether it is optional, and has its default. `None` for a type that events leave out.
    pub(crate) schema: Option<Schema>,
    /// The database's name of the type, its length or precision, and its scale.
    pub(crate) type_name: String,
    pub(crate) length: Option<i32>,
    pub(crate) scale: Option<i32>,
    /// The parameter and the text of its [native](klamm_columns::native) type, if its field is to have them.
    pub(crate) native: Option<(&'static str, String)>,
}

/// The ids of a table's columns, for the schema of its rows.
pub(crate) struct Ids {
    pub(crate) series: Series,
    /// For each [`Column`], its id if that is known, and its type as the database writes it.
    pub(crate) columns: Vec<(Option<u32>, String)>,
    /// For a column of an enum, its index and the row's parameter with the [labels](klamm_columns::native::LABELS).
    pub(crate) labels: Vec<(usize, (String, String))>,
}

/// A row has one value for each [`Column`]. It may have null for those that the table does not [want](Table::wants).
pub(crate) struct Change {
    pub(crate) op: Op,
    pub(crate) before: Option<Vec<Value>>,
    pub(crate) after: Option<Vec<Value>>,
    pub(crate) source: Struct,
}

pub(crate) struct Table {
    pub(crate) topic: Arc<str>,
    /// `SCHEMA.TABLE`.
    name: String,
    /// The key is noted at the first record, since a table without rows may change it freely.
    key_noted: Once,
    key: Projection,
    value: Projection,
    /// Each mask with the index of its field in `value`.
    masks: Vec<(usize, Mask)>,
    /// The indexes of the fields in `value` for which a converter may write a default in place of
    /// null.
    defaults: Vec<usize>,
    has_warned_of_default: AtomicBool,
    envelope: Schema,
    /// The number of the next row, in a copy's table without a key. It is 0 unless a chunk reads the table.
    next_number: Option<AtomicI64>,
}

/// Some columns of a row, as a struct.
struct Projection {
    schema: Schema,
    columns: Vec<usize>,
}

impl Op {
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::Read => "r",
            Self::Create => "c",
            Self::Update => "u",
            Self::Delete => "d",
            Self::Truncate => "t",
        }
    }
}

impl Table {
    /// `primary_key` has indexes into `columns`, and `source` is the schema of the `source` block.
    /// Fails if the settings cannot be obeyed for this table.
    pub(crate) fn new(
        common: &CommonSettings,
        (namespace, table): &Name,
        columns: &[Column],
        primary_key: &[usize],
        ids: Option<&Ids>,
        source: &Schema,
    ) -> Result<Self, Error> {
        let topic = common.topic(namespace, table);
        let name = format!("{namespace}.{table}");
        let named =
            |part| Schema::structure().named(common.naming.schema(&format!("{topic}.{part}")));

        let mut key = Projection {
            schema: named("Key"),
            columns: Vec::new(),
        };
        for index in key_columns(common, &name, columns, primary_key)? {
            let Column {
                name: column,
                schema,
                ..
            } = &columns[index];
            let schema = schema.clone().ok_or_else(|| {
                Error::data(format!(
                    "the key column {name}.{column} has an unsupported type that is omitted from change events; set \
                     include.unknown.datatypes=true"
                ))
            })?;
            let schema = match &columns[index].native {
                Some((parameter, native)) => schema.parameter(*parameter, native),
                None => schema,
            };
            key = key.with(common, index, column, schema)?;
        }

        // In a copy, the rows of a table without a key are keyed by their number in the snapshot.
        let is_numbered = key.columns.is_empty() && common.coverage.is_copy();
        if is_numbered {
            key.schema = key.schema.field(ROW_NUMBER, Schema::int64());
        }

        let mut value = Projection {
            schema: named("Value").optional(),
            columns: Vec::new(),
        };
        let mut masks = Vec::new();
        for (index, column) in columns.iter().enumerate() {
            if !common.includes_column(namespace, table, &column.name)? {
                continue;
            }
            let Some(schema) = column.schema.clone() else {
                continue;
            };
            let (schema, mask) = common.masks.field(&name, column, schema)?;
            // The source's type may not accept a masked value.
            let schema = match &column.native {
                Some((parameter, native)) if mask.is_none() => schema.parameter(*parameter, native),
                _ => schema,
            };
            masks.extend(mask.map(|mask| (value.columns.len(), mask)));
            value = value.with(common, index, &column.name, schema)?;
        }

        // The ids become parameters of the row's schema, by which a sink follows a renamed column.
        if let Some(Ids {
            series,
            columns: described,
            labels,
        }) = ids
        {
            let mut row = series.add_to(value.schema.clone());
            for (field, index) in value.schema.fields().iter().zip(&value.columns) {
                let (id, source_type) = &described[*index];
                row = ids::describe(row, &field.name, *id, source_type);
            }
            for (index, (parameter, list)) in labels {
                if value.columns.contains(index) || key.columns.contains(index) {
                    row = row.parameter(parameter, list);
                }
            }
            value.schema = row;
        }

        // Masks apply only to the value, so a masked column must not be in the key.
        for column in key
            .columns
            .iter()
            .map(|index| format!("{name}.{}", columns[*index].name))
        {
            if common.withheld.has(&column) {
                return Err(Error::data(format!(
                    "the key column {column} may be an excluded column that was renamed; if its values may be copied, \
                     add it to source.column.reveal.list"
                )));
            }
            if common.coverage.hides_strictly() && common.excludes_column(&column)? {
                return Err(Error::data(format!(
                    "{column} is excluded, but the key would contain it; remove it from --exclude-columns, or add its \
                     table to --exclude-tables"
                )));
            }
            if common.masks.hides(&column)? {
                return Err(Error::data(format!(
                    "{column} is masked, but the key would contain it unmasked; choose another key with \
                     message.key.columns"
                )));
            }
        }

        let envelope = envelope(common.style, named("Envelope"), &value.schema, source);
        let fields = value.schema.fields();
        let has_default = |place: &usize| {
            fields[*place].schema.is_optional() && fields[*place].schema.default_value().is_some()
        };
        let defaults = if common.may_replace_nulls {
            (0..fields.len()).filter(has_default).collect()
        } else {
            Vec::new()
        };

        let has_warned_of_default = AtomicBool::new(false);
        let topic = topic.into();
        let key_noted = Once::new();
        Ok(Self {
            topic,
            name,
            key_noted,
            key,
            value,
            masks,
            defaults,
            has_warned_of_default,
            envelope,
            next_number: is_numbered.then(AtomicI64::default),
        })
    }

    /// Whether it is a copy's table without a key. Its row numbers serve as keys, so one query must
    /// read it whole, into a spool whose pages are the chunks.
    pub(crate) fn is_numbered(&self) -> bool {
        self.next_number.is_some()
    }

    /// Returns the condition of a job's query. Numbers fit only a whole table, so a numbered one has none.
    pub(crate) fn condition<'j>(&self, job: &'j Job) -> Option<&'j str> {
        if self.is_numbered() && !job.is_description() {
            return None;
        }
        job.filter.as_deref()
    }

    /// Sets the number of the next row, if the table [needs that](Self::is_numbered).
    pub(crate) fn number_from(&self, first: i64) {
        if let Some(next) = &self.next_number {
            next.store(first, Ordering::Relaxed);
        }
    }

    /// Adds a row's key to the error about one of its values. `row` has the columns before that one.
    #[cold]
    pub(crate) fn with_key(&self, error: Error, row: &[Value]) -> Error {
        let parts = self.key.columns.iter().map(|index| {
            let value = row.get(*index).filter(|value| !value.is_null())?;
            Some(format!("{:.50}", json::to_unquoted(value)))
        });
        match parts.collect::<Option<Vec<_>>>() {
            Some(parts) if error.is_data() && !parts.is_empty() => {
                Error::data(format!("{error} (key {})", parts.join(", ")))
            }
            _ => error,
        }
    }

    /// Returns the record with which a job of a copy ends. `None` for other connectors.
    pub(crate) fn definition_record(
        &self,
        common: &CommonSettings,
        job: &Job,
    ) -> Option<SourceRecord> {
        if !common.coverage.is_copy() {
            return None;
        }
        common
            .coverage
            .note_definition(&self.name, self.definition());
        let is_complete = common.coverage.note_description(job, self.is_numbered());
        Some(self.definition().record(&self.topic, is_complete))
    }

    fn definition(&self) -> Definition<'_> {
        Definition {
            key: &self.key.schema,
            row: &self.value.schema,
        }
    }

    /// Whether events have this column, in their key or their value.
    pub(crate) fn wants(&self, column: usize) -> bool {
        self.value.columns.contains(&column) || self.key.columns.contains(&column)
    }

    /// Returns the indexes of the columns of the records' key.
    pub(crate) fn key_columns(&self) -> &[usize] {
        &self.key.columns
    }

    /// Appends the records of a change, without offsets. `transaction` is called for each event, and returns its
    /// `transaction` block or null.
    ///
    /// A new key is a delete and a create, so that compaction drops the old one.
    pub(crate) fn records(
        &self,
        common: &CommonSettings,
        Change {
            op,
            before,
            after,
            source,
        }: Change,
        mut transaction: impl FnMut() -> Value,
        out: &mut Vec<SourceRecord>,
    ) {
        // The coverage compares this version's columns and key with those of earlier records. A truncate has neither.
        if op != Op::Truncate {
            self.key_noted.call_once(|| {
                common
                    .coverage
                    .note_definition_of_rows(&self.name, self.definition());
                let fields = Vec::from_iter(
                    self.key
                        .schema
                        .fields()
                        .iter()
                        .map(|field| field.name.as_str()),
                );
                common.coverage.note_key(&self.name, &fields.join(", "));
            });
        }

        if op == Op::Read && common.coverage.is_copy() {
            common.coverage.note_read(&self.name, /* rows */ 1);
        }
        let numbered_key = match &self.next_number {
            Some(next) if op == Op::Read && next.load(Ordering::Relaxed) > 0 => Some(
                self.key
                    .pack(vec![next.fetch_add(1, Ordering::Relaxed).into()])
                    .into(),
            ),
            // Only a snapshot's chunk can number a row. Any other change is not sent, and has the table read again.
            Some(_) => return common.coverage.note_keyless_change(&self.name),
            None => None,
        };

        // The keys are taken first: `image` consumes the rows, and drops columns that only the key
        // may have.
        let old_key = self.key_of(before.as_deref());
        let new_key = numbered_key.unwrap_or_else(|| self.key_of(after.as_deref()));
        let before = self.image(common, before);
        let after = self.image(common, after);
        // The old key is null if the log has no old row, or the table has no key.
        let is_new_key = op == Op::Update
            && !old_key.value.is_null()
            && !is_same_key(&old_key.value, &new_key.value);
        if op == Op::Update && common.skips_unchanged && !is_new_key && before == after {
            return;
        }

        let is_released = common.style == Style::Released;
        let mut emit =
            |part: Op, key: SchemaAndValue, [before, after]: [Value; 2], source: Struct, header| {
                // For a new key, `part` is the delete or the create. The released style skips both as an update.
                if common.skips(if is_released { op } else { part }) {
                    return;
                }

                let value = self.event(
                    common.style,
                    part,
                    [before, after, source.into(), transaction()],
                );
                let mut record = SourceRecord::new(Arc::clone(&self.topic), value).key(key);
                if !is_released {
                    record.headers.extend(Option::into_iter(header));
                }

                let needs_tombstone =
                    part == Op::Delete && common.sends_tombstones && !record.key.value.is_null();
                let tombstone = needs_tombstone.then(|| {
                    let mut tombstone =
                        SourceRecord::new(Arc::clone(&self.topic), SchemaAndValue::null());
                    tombstone.headers.clone_from(&record.headers);
                    tombstone.key(record.key.clone())
                });
                out.push(record);
                out.extend(tombstone);
            };

        if is_new_key {
            let header = |name: &str, key: &SchemaAndValue| {
                Some(Header {
                    key: name.to_owned(),
                    value: key.clone(),
                })
            };
            let to = header("__debezium.newkey", &new_key);
            let from = header("__debezium.oldkey", &old_key);
            emit(
                Op::Delete,
                old_key,
                [before, Value::Null],
                source.clone(),
                to,
            );
            emit(Op::Create, new_key, [Value::Null, after], source, from);
        } else {
            emit(
                op,
                if op == Op::Delete { old_key } else { new_key },
                [before, after],
                source,
                None,
            );
        }
    }

    fn key_of(&self, row: Option<&[Value]>) -> SchemaAndValue {
        if self.key.columns.is_empty() {
            return SchemaAndValue::null();
        }
        let Some(row) = row else {
            return SchemaAndValue::null();
        };
        let values = self.key.columns.iter().map(|index| row[*index].clone());
        self.key.pack(values.collect()).into()
    }

    /// Returns a row as the `before` or `after` of an event: its included columns, masked.
    fn image(&self, common: &CommonSettings, row: Option<Vec<Value>>) -> Value {
        let Some(mut row) = row else {
            return Value::Null;
        };
        if row.len() != self.value.columns.len() {
            row = self
                .value
                .columns
                .iter()
                .map(|index| std::mem::take(&mut row[*index]))
                .collect();
        }

        for (place, mask) in &self.masks {
            mask.apply(&mut row[*place], &common.placeholder);
        }
        if let Some(place) = self.defaults.iter().find(|place| row[**place].is_null()) {
            self.warn_of_default(common, *place);
        }
        self.value.pack(row).into()
    }

    fn warn_of_default(&self, common: &CommonSettings, place: usize) {
        if !self.has_warned_of_default.swap(true, Ordering::Relaxed) {
            let message = format!(
                "the field {} of {} is null and has a default, which converters write in its place; to keep nulls, set \
                 value.converter.replace.null.with.default=false, or for a registry's converter \
                 value.converter.ignore.default.for.nullables=true",
                self.value.schema.fields()[place].name,
                self.topic
            );
            common.warnings.set("defaults", &message);
        }
    }

    fn event(
        &self,
        style: Style,
        op: Op,
        [before, after, source, transaction]: [Value; 4],
    ) -> Struct {
        let op = op.code().into();
        let ns = jiff::Timestamp::now().as_nanosecond() as i64;
        let ms = (ns / 1_000_000).into();
        let values = match style {
            Style::Debezium => {
                vec![
                    before,
                    after,
                    source,
                    transaction,
                    op,
                    ms,
                    (ns / 1000).into(),
                    ns.into(),
                ]
            }
            Style::Released => vec![before, after, source, op, ms],
        };
        Struct::from_values(&self.envelope, values)
    }
}

impl Projection {
    fn pack(&self, mut values: Vec<Value>) -> Struct {
        for (value, field) in values.iter_mut().zip(self.schema.fields()) {
            bind(value, &field.schema);
        }
        Struct::from_values(&self.schema, values)
    }

    fn with(
        mut self,
        common: &CommonSettings,
        index: usize,
        column: &str,
        schema: Schema,
    ) -> Result<Self, Error> {
        let field = common.naming.field(column);
        if self.schema.field_index(&field).is_some() {
            return Err(Error::data(format!(
                "two columns map to the same field name {field}; set field.name.adjustment.mode=avro_unicode"
            )));
        }
        self.columns.push(index);
        Ok(Self {
            schema: self.schema.field(field, schema),
            columns: self.columns,
        })
    }
}

/// Gives a struct the schema of its field, which may be optional or have parameters. Converters compare the two.
fn bind(value: &mut Value, schema: &Schema) {
    match (value, schema.value_schema()) {
        (Value::Struct(inner), _) if !inner.schema().is_same(schema) => {
            let values = std::mem::replace(inner, Struct::new(schema)).into_values();
            *inner = Struct::from_values(schema, values);
        }
        (Value::Array(elements), Some(schema)) => {
            for element in elements {
                bind(element, schema);
            }
        }
        _ => {}
    }
}

/// Compares two keys. NaN is not equal to itself, but it is the same key.
fn is_same_key(old: &Value, new: &Value) -> bool {
    old == new || format!("{old:?}") == format!("{new:?}")
}

/// Returns the indexes of the columns that `message.key.columns` names, or else `primary`.
fn key_columns(
    common: &CommonSettings,
    table: &str,
    columns: &[Column],
    primary: &[usize],
) -> Result<Vec<usize>, Error> {
    let mut chosen = Vec::new();
    for patterns in &common.key_columns {
        for (index, column) in columns.iter().enumerate() {
            if !chosen.contains(&index) && patterns.matches(&format!("{table}.{}", column.name))? {
                chosen.push(index);
            }
        }
    }
    Ok(if chosen.is_empty() {
        primary.to_vec()
    } else {
        chosen
    })
}

fn envelope(style: Style, named: Schema, row: &Schema, source: &Schema) -> Schema {
    let start = named
        .field("before", row.clone())
        .field("after", row.clone())
        .field("source", source.clone());
    let time = Schema::int64().optional();
    match style {
        Style::Released => start.field("op", Schema::string()).field("ts_ms", time),
        Style::Debezium => ["ts_ms", "ts_us", "ts_ns"].into_iter().fold(
            start
                .version(2)
                .field("transaction", TRANSACTION_BLOCK.clone())
                .field("op", Schema::string()),
            |schema, name| schema.field(name, time.clone()),
        ),
    }
}
