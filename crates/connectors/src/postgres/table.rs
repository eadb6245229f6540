//! A captured table, and its rows as records in Debezium's envelope.

use std::sync::{Arc, LazyLock};

use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Value};
use klamm_connect_api::{Error, SourceRecord};

use super::Capture;
use super::columns::ColumnType;
use super::pgoutput::{Cell, Relation, Row, malformed};

static SOURCE: LazyLock<Schema> = LazyLock::new(|| {
    let texts = ["version", "connector", "name", "snapshot", "db", "schema", "table"];
    let schema = Schema::structure().named("io.debezium.connector.postgresql.Source");
    texts
        .into_iter()
        .fold(schema, |schema, name| schema.field(name, Schema::string()))
        .field("ts_ms", Schema::int64())
        .field("ts_us", Schema::int64())
        .field("txId", Schema::int64().optional())
        .field("lsn", Schema::int64().optional())
});

/// Where in the database's history an event belongs.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) lsn: i64,
    pub(super) time_us: i64,
    /// `None` in a snapshot.
    pub(super) transaction: Option<u32>,
}

pub(super) struct Table<'c> {
    capture: &'c Capture,
    pub(super) relation: Relation,
    topic: Arc<str>,
    key: Projection,
    value: Projection,
    envelope: Schema,
}

/// Some columns of a row, as a struct.
struct Projection {
    schema: Schema,
    columns: Vec<(usize, ColumnType)>,
}

impl<'c> Table<'c> {
    /// All columns outside of the key are optional, since the log does not say which were `NOT NULL` at the
    /// time.
    pub(super) fn new(relation: Relation, capture: &'c Capture) -> Result<Self, Error> {
        let topic = capture.topic(&relation.schema, &relation.name);
        let named = |part| Schema::structure().named(format!("{topic}.{part}"));
        let [mut key, mut value] = [named("Key"), named("Value").optional()]
            .map(|schema| Projection { schema, columns: Vec::new() });
        for (index, column) in relation.columns.iter().enumerate() {
            let kind = ColumnType::new(column, capture);
            let extended = |Projection { schema, mut columns }| {
                columns.push((index, kind));
                Projection {
                    schema: schema.field(&column.name, kind.schema().set_optional(!column.is_key)),
                    columns,
                }
            };
            if column.is_key {
                key = extended(key);
            }
            if capture.includes_column(&relation.schema, &relation.name, &column.name)? {
                value = extended(value);
            }
        }
        let envelope = named("Envelope")
            .field("before", value.schema.clone())
            .field("after", value.schema.clone())
            .field("source", SOURCE.clone())
            .field("op", Schema::string())
            .field("ts_ms", Schema::int64().optional());
        Ok(Self { capture, relation, topic: topic.into(), key, value, envelope })
    }

    /// Keeps large values that no event will have from being looked up. The role may lack the right to read them.
    pub(super) fn skip_unwanted(&self, row: &mut Row) {
        for (index, cell) in row.0.iter_mut().enumerate().filter(|(_, cell)| **cell == Cell::Unchanged) {
            if self.key.columns.iter().chain(&self.value.columns).all(|(wanted, _)| *wanted != index) {
                *cell = Cell::Null;
            }
        }
    }

    /// Returns the records of a change. A new key is a delete and a create, so that compaction drops the old
    /// one.
    pub(super) fn change(
        &self,
        old: Option<&Row>,
        new: Option<&Row>,
        is_update: bool,
        origin: Origin,
    ) -> Result<Vec<SourceRecord>, Error> {
        let is_new_key = old.zip(new).is_some_and(|(old, new)| {
            self.key.columns.iter().any(|(index, _)| old.0.get(*index) != new.0.get(*index))
        });
        if is_update && !is_new_key {
            return Ok(vec![self.event("u", old, new, origin)?]);
        }
        let mut records = Vec::new();
        if old.is_some() {
            let delete = self.event("d", old, None, origin)?;
            let key =
                Some(delete.key.clone()).filter(|key| self.capture.sends_tombstones && !key.value.is_null());
            records.push(delete);
            records.extend(
                key.map(|key| SourceRecord::new(Arc::clone(&self.topic), SchemaAndValue::null()).key(key)),
            );
        }
        if new.is_some() {
            records.push(self.event("c", None, new, origin)?);
        }
        Ok(records)
    }

    pub(super) fn event(
        &self,
        op: &str,
        before: Option<&Row>,
        after: Option<&Row>,
        origin: Origin,
    ) -> Result<SourceRecord, Error> {
        let image =
            |row: Option<&Row>| row.map(|row| self.project(&self.value, row)).transpose().map(Value::from);
        let values = vec![
            image(before)?,
            image(after)?,
            self.source(origin).into(),
            op.into(),
            jiff::Timestamp::now().as_millisecond().into(),
        ];
        let record = SourceRecord::new(Arc::clone(&self.topic), Struct::from_values(&self.envelope, values));
        match after.or(before) {
            Some(row) if !self.key.columns.is_empty() => Ok(record.key(self.project(&self.key, row)?)),
            _ => Ok(record),
        }
    }

    fn source(&self, Origin { lsn, time_us, transaction }: Origin) -> Struct {
        let (Relation { schema, name, .. }, Capture { prefix, server, .. }) = (&self.relation, self.capture);
        let snapshot = if transaction.is_none() { "true" } else { "false" };
        let texts =
            [env!("CARGO_PKG_VERSION"), "postgresql", prefix, snapshot, &server.database, schema, name];
        let numbers = [Some(time_us / 1000), Some(time_us), transaction.map(i64::from), Some(lsn)];
        Struct::from_values(
            &SOURCE,
            texts.map(Value::from).into_iter().chain(numbers.map(Value::from)).collect(),
        )
    }

    fn project(&self, projection: &Projection, row: &Row) -> Result<Struct, Error> {
        let values = projection.columns.iter().map(|&(index, kind)| {
            match row.0.get(index).ok_or_else(|| malformed(()))? {
                Cell::Null => Ok(Value::Null),
                Cell::Unchanged => Ok(kind.placeholder()),
                Cell::Text(text) => {
                    kind.parse(text).or_else(|setting| self.inexpressible(index, text, setting))
                }
            }
        });
        Ok(Struct::from_values(&projection.schema, values.collect::<Result<_, _>>()?))
    }

    /// The value stays in the log even after its row is corrected, so only a setting gets the task past it.
    fn inexpressible(&self, index: usize, text: &str, setting: &str) -> Result<Value, Error> {
        let (Relation { schema, name, columns, .. }, capture) = (&self.relation, self.capture);
        let (column, is_key) = (format!("{schema}.{name}.{}", columns[index].name), columns[index].is_key);
        if capture.tolerates_values && !is_key {
            let message =
                format!("values of {column} that its schema cannot express were sent as null; set {setting}");
            capture.warnings.set(&column, &message);
            return Ok(Value::Null);
        }
        let instead = if is_key { "" } else { ", or errors.tolerance=all to send null instead" };
        Err(Error::data(format!(
            "{column} holds {text:.40}, which its schema cannot express; set {setting}{instead}"
        )))
    }
}
