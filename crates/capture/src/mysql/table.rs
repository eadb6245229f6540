//! One version of a captured table: it turns the rows of the binlog and of queries into values.

use std::sync::atomic::{AtomicBool, Ordering};

use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::binlog::Storage;
use super::schema::definition::{Definition, Family};
use super::settings::Capture;
use super::types::cell::Cell;
use super::types::charset::{Charset, Charsets};
use super::types::converter::{ConversionError, Converter};
use super::types::native;
use super::wire::{Cursor, Rows, is_set, quoted};
use crate::engine::{self, Name, TypeFidelity};

/// The columns of a key, each with its value in SQL.
pub(super) type KeyText = Vec<(String, String)>;

pub(super) struct Table {
    pub(super) name: Name,
    /// `DATABASE.TABLE`.
    pub(super) dotted: String,
    pub(super) events: engine::Table,
    /// The indexes of the columns of the table's own key.
    pub(super) key: Vec<usize>,
    columns: Vec<Column>,
    /// The query of the settings that stands for the table in every snapshot.
    statement: Option<String>,
}

struct Column {
    converter: Converter,
    is_wanted: bool,
    has_warned: AtomicBool,
}

impl Table {
    /// `charsets` has those of the columns. It fails if the table cannot be captured with these settings.
    pub(super) fn new(
        capture: &Capture,
        name: &Name,
        definition: &Definition,
        charsets: &Charsets,
    ) -> Result<Self, Error> {
        let dotted = dotted(name);
        let mut converters = Vec::new();
        for column in &definition.columns {
            let unknown = || {
                Error::data(format!(
                    "{dotted}.{} has the unknown type {}",
                    column.name, column.type_name
                ))
            };
            let charset = column
                .charset
                .as_ref()
                .and_then(|name| charsets.get(name))
                .cloned();
            // Debezium's `TinyIntOneToBooleanConverter` may be set for this column.
            let is_boolean = capture.booleans.choose(&dotted, column)?;
            // The server shows a BOOLEAN as the TINYINT that it is, so a copy's column would change with each snapshot.
            let is_number =
                capture.common.coverage.is_copy() && column.family() == Some(Family::Boolean);
            let family = if is_boolean {
                Family::Boolean
            } else if is_number {
                Family::Integer { width: 1 }
            } else {
                column.family().ok_or_else(unknown)?
            };

            // In a copy a zero date is always null, since 1970-01-01 or the default would pass for its value.
            let is_date = matches!(family, Family::Date | Family::DateTime | Family::Timestamp);
            let is_key = definition.key.iter().any(|name| column.is_named(name));
            let mut column = column.clone();
            column.is_nullable |= is_date && !is_key && capture.common.coverage.is_copy();
            // A column without a character set stores no text, so it never uses the fallback.
            converters.push(Converter::new(
                column,
                family,
                charset.unwrap_or(Charset::Utf8),
                capture.forms,
            ));
        }

        let is_portable = capture.common.coverage.type_fidelity(name)? == TypeFidelity::Portable;
        let native = |column: &super::schema::definition::Column| {
            if is_portable {
                return None;
            }
            let is_key = definition.key.iter().any(|name| column.is_named(name));
            let text = native::type_text(column, is_key)?;
            Some((klamm_columns::native::MYSQL, text))
        };
        let described =
            Vec::from_iter(converters.iter().map(|Converter { column, schema, .. }| {
                engine::Column {
                    name: column.name.clone(),
                    schema: Some(schema.clone()),
                    type_name: column.full_type_name(),
                    length: column.shown_length(),
                    scale: column.scale.map(|scale| scale as i32),
                    native: native(column),
                }
            }));
        let key = Vec::from_iter(
            definition
                .key
                .iter()
                .filter_map(|name| definition.index_of(name)),
        );
        let common = &capture.common;
        // If the settings ask for them, the schema has column ids, by which sinks follow renames.
        let ids = common.coverage.has_ids().then(|| definition.ids());
        let events = engine::Table::new(
            common,
            name,
            &described,
            &key,
            ids.as_ref(),
            &capture.source,
        )?;

        let is_signal = capture.common.is_signal_table(&name.0, &name.1);
        let column = |(index, mut converter): (usize, Converter)| {
            // A snapshot drops the trailing zeros of a TIMESTAMP, as in Debezium, but a key must be the same as in
            // the stream. `message.key.columns` may give the records another key than the table's.
            converter.trims_fractions =
                !key.contains(&index) && !events.key_columns().contains(&index);
            // Commands in the signal table need all its columns, and snapshots need the key to continue.
            let is_wanted = is_signal || events.wants(index) || key.contains(&index);
            Column {
                converter,
                is_wanted,
                has_warned: AtomicBool::new(false),
            }
        };
        let columns = converters.into_iter().enumerate().map(column).collect();
        let statement = capture.common.snapshot_statement(name).map(str::to_owned);

        Ok(Self {
            name: name.clone(),
            dotted,
            events,
            key,
            columns,
            statement,
        })
    }

    /// Reads one image of a row of the binlog. `storages` may have hidden columns beyond the table's.
    pub(super) fn image(
        &self,
        capture: &Capture,
        storages: &[Storage],
        rows: &mut Cursor<'_>,
    ) -> Result<Vec<Value>, Error> {
        let nulls = rows.take(storages.len().div_ceil(8))?;
        let mut row = Vec::with_capacity(self.columns.len());
        for (index, storage) in storages.iter().enumerate() {
            let column = self.columns.get(index);
            let is_unsigned = column.is_some_and(|column| column.converter.column.is_unsigned);
            let cell = if is_set(nulls, index) {
                Cell::Null
            } else {
                storage.read(rows, is_unsigned)?
            };
            if column.is_some() {
                let value = self.value(capture, index, cell);
                row.push(value.map_err(|error| self.events.with_key(error, &row))?);
            }
        }
        Ok(row)
    }

    /// Returns the index of a column in an image. `None` if images lack its values.
    pub(super) fn index_of(&self, name: &str) -> Option<usize> {
        self.columns
            .iter()
            .position(|column| column.is_wanted && column.converter.column.is_named(name))
    }

    /// Returns the query for the columns that events need, in the order of the key and beyond the row `after`.
    pub(super) fn select(&self, filter: Option<&str>, after: &KeyText) -> String {
        let wanted = self.columns.iter().filter(|column| column.is_wanted);
        let list =
            Vec::from_iter(wanted.map(|column| quoted(&column.converter.column.name))).join(", ");
        let list = if list.is_empty() { "1" } else { &list };
        let rows = match &self.statement {
            // It may leave out columns too. A line break ends a comment at its end.
            Some(statement) => format!("* FROM ({statement}\n) AS {}", quoted(&self.name.1)),
            None => format!("{list} FROM {}", qualified(&self.name)),
        };

        let mut query = format!("SELECT {rows} WHERE ({})", filter.unwrap_or("TRUE"));
        let key = Vec::from_iter(
            self.key
                .iter()
                .map(|index| &self.columns[*index].converter.column.name),
        );
        // After a change of the key the table is read from its start.
        if !after.is_empty() && after.iter().map(|(name, _)| name).eq(key.iter().copied()) {
            query += &format!(" AND {}", beyond(after));
        }
        if !key.is_empty() {
            query += &format!(
                " ORDER BY {}",
                Vec::from_iter(key.iter().map(|name| quoted(name))).join(", ")
            );
        }
        query
    }

    /// Returns the index in the table of each column of a query. Fails if events need a column that
    /// is missing.
    pub(super) fn places(&self, rows: &Rows) -> Result<Vec<Option<usize>>, Error> {
        let place = |name: &String| {
            self.columns
                .iter()
                .position(|column| column.converter.column.is_named(name))
        };
        let places = Vec::from_iter(rows.names.iter().map(place));

        let is_missing = |(index, column): &(usize, &Column)| {
            column.is_wanted
                && !column.converter.column.is_nullable
                && !places.contains(&Some(*index))
        };
        match self.columns.iter().enumerate().find(is_missing) {
            Some((_, column)) => Err(Error::data(format!(
                "the table's snapshot query omits the column {}",
                column.converter.column.name
            ))),
            None => Ok(places),
        }
    }

    pub(super) fn row(
        &self,
        capture: &Capture,
        rows: &Rows,
        places: &[Option<usize>],
        packet: &[u8],
    ) -> Result<Vec<Value>, Error> {
        let mut row = vec![Value::Null; self.columns.len()];
        for (cell, place) in rows.cells(packet).zip(places) {
            if let (cell, Some(index)) = (cell?, *place) {
                let value = self.value(capture, index, cell);
                row[index] = value.map_err(|error| self.events.with_key(error, &row))?;
            }
        }
        Ok(row)
    }

    /// Returns the key of a query's row. `None` if a value of it cannot be written in SQL.
    pub(super) fn key_text(
        &self,
        rows: &Rows,
        places: &[Option<usize>],
        packet: &[u8],
    ) -> Option<KeyText> {
        let part = |index: &usize| {
            let cell = rows
                .cells(packet)
                .nth(places.iter().position(|place| *place == Some(*index))?)?
                .ok()?;
            let converter = &self.columns[*index].converter;
            Some((converter.column.name.clone(), converter.literal(&cell)?))
        };
        self.key.iter().map(part).collect()
    }

    fn value(&self, capture: &Capture, index: usize, cell: Cell<'_>) -> Result<Value, Error> {
        let column = &self.columns[index];
        if !column.is_wanted {
            return Ok(Value::Null);
        }
        column
            .converter
            .value(cell)
            .or_else(|failure| self.stand_in(capture, index, failure))
    }

    #[cold]
    fn stand_in(
        &self,
        capture: &Capture,
        index: usize,
        failure: ConversionError,
    ) -> Result<Value, Error> {
        let Column {
            converter,
            has_warned,
            ..
        } = &self.columns[index];
        let name = || format!("{}.{}", self.dotted, converter.column.name);
        let may_be_null =
            converter.column.is_nullable && !self.events.key_columns().contains(&index);
        let (value, reason, outcome) = match failure {
            ConversionError::Changed(value, reason) => (value, reason, ""),
            ConversionError::Inexpressible(reason)
                if may_be_null && capture.common.tolerates_values =>
            {
                (Value::Null, reason, ", and became null")
            }
            ConversionError::Inexpressible(reason) => {
                return Err(Error::data(format!("a value of {} {reason}", name())));
            }
        };

        if !has_warned.swap(true, Ordering::Relaxed) {
            capture.warnings.set(
                &format!("value {}", name()),
                &format!("a value of {} {reason}{outcome}", name()),
            );
        }
        Ok(value)
    }
}

/// Returns the condition for the rows that come after this key.
pub(super) fn beyond(key: &KeyText) -> String {
    key.iter()
        .rev()
        .fold("FALSE".to_owned(), |rest, (name, value)| {
            format!("({0} > {value} OR {0} = {value} AND {rest})", quoted(name))
        })
}

pub(super) fn dotted((database, table): &Name) -> String {
    format!("{database}.{table}")
}

/// Returns a table's name in SQL.
pub(super) fn qualified((database, table): &Name) -> String {
    format!("{}.{}", quoted(database), quoted(table))
}
