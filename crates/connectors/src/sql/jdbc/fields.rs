//! Rows as the structs of Confluent's JDBC source: Connect's own logical types, and `NOT NULL` in the schema.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{DAY_MS, Decimal, Digits, Map, Schema, Struct, Value, ms_from_civil};
use klamm_connect_api::unstable::{choice, chosen};
use klamm_connect_api::{Error, Warnings};

use super::offsets;
use crate::sql::database::{Cells, Rows};
use crate::sql::dialect::Dialect;
use crate::sql::feed::Style;
use crate::sql::source::{parse, unreadable};
use crate::sql::table::Table;
use crate::types::{Kind, moment_text};
use crate::zone::Zone;

/// The most digits that `numeric.mapping` makes an integer of.
const LONG_DIGITS: i32 = 18;

/// The settings that decide the types.
#[derive(Clone)]
pub(super) struct Typing {
    dialect: Dialect,
    numerics: Numerics,
    stamps: Stamps,
    pub(super) zone: Zone,
    /// MySQL's `0000-00-00` is read as null, and is otherwise an error.
    has_null_dates: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Numerics {
    Decimals,
    PrecisionOnly,
    BestFit,
    EagerDouble,
}

/// The form of a timestamp. The numbers are the units in one microsecond.
#[derive(Debug, Clone, Copy)]
enum Stamps {
    Logical,
    Number(i64),
    Digits(i64),
    Iso(i64),
}

#[derive(Debug, Clone, Copy)]
enum Field {
    Plain(Kind),
    Int8,
    /// MySQL's `BIT` of up to seven bits.
    Bits,
    Decimal {
        precision: Option<i32>,
        scale: i32,
    },
    /// A decimal that `numeric.mapping` makes a double of.
    Double,
    Year,
    Date,
    Time,
    Timestamp {
        is_local: bool,
    },
}

pub(super) struct Fields {
    pub(super) typing: Typing,
    /// The table's name and columns; `None` for a query.
    pub(super) table: Option<(String, Arc<Table>)>,
    /// The zone of the column that orders the rows.
    pub(super) order_zone: Zone,
    /// The most digits after the point so far, of the decimals whose columns declare none.
    pub(super) scales: HashMap<String, i32>,
    pub(super) warnings: Warnings,
}

impl Typing {
    pub(super) fn config() -> ConfigDef {
        const STAMPS: &[&str] = &[
            "connect_logical",
            "micros_long",
            "micros_string",
            "micros_iso_datetime_string",
            "nanos_long",
            "nanos_string",
            "nanos_iso_datetime_string",
        ];
        let numerics = &[
            "none",
            "precision_only",
            "best_fit",
            "best_fit_eager_double",
        ];
        ConfigDef::new()
            .define(choice(
                "numeric.mapping",
                numerics,
                "Maps PostgreSQL's numeric type to integers or doubles.",
            ))
            .define(
                Setting::boolean("numeric.precision.mapping")
                    .default("false")
                    .doc("If true, equivalent to numeric.mapping=precision_only."),
            )
            .define(choice(
                "timestamp.granularity",
                STAMPS,
                "How timestamps are represented; connect_logical has millisecond precision.",
            ))
    }

    pub(super) fn new(
        config: &Config,
        dialect: Dialect,
        has_null_dates: bool,
    ) -> Result<Self, Error> {
        let numerics = match chosen(config, "numeric.mapping")?.as_str() {
            // MySQL's drivers call every decimal DECIMAL, and only a NUMERIC is mapped.
            _ if dialect != Dialect::Postgres => Numerics::Decimals,
            "best_fit" => Numerics::BestFit,
            "best_fit_eager_double" => Numerics::EagerDouble,
            "none" if !config.get::<bool>("numeric.precision.mapping")? => Numerics::Decimals,
            // This is `precision_only`, or `none` with `numeric.precision.mapping`.
            _ => Numerics::PrecisionOnly,
        };

        // Except for `connect_logical`, the value is a unit and a form, as in `nanos_long`.
        let granularity = chosen(config, "timestamp.granularity")?;
        let units = if granularity.starts_with("nanos") {
            1000
        } else {
            1
        };
        let stamps = match granularity.split('_').nth(1) {
            Some("long") => Stamps::Number(units),
            Some("string") => Stamps::Digits(units),
            Some("iso") => Stamps::Iso(units),
            _ => Stamps::Logical,
        };

        Ok(Self {
            dialect,
            numerics,
            stamps,
            zone: Zone::new(config, "db.timezone")?,
            has_null_dates,
        })
    }

    /// Whether timestamps of the driver's type have no zone of their own.
    pub(super) fn is_local(&self, type_name: &str) -> bool {
        self.dialect.kind_of(type_name) != Kind::Instant
    }

    /// The digits of a query's decimals are not known, so they count as fitting into a long.
    fn decimal(&self, precision: Option<i32>, scale: i32, is_query: bool) -> Field {
        let digits = precision
            .or(is_query.then_some(LONG_DIGITS))
            .unwrap_or(i32::MAX);
        match (self.numerics, scale, digits) {
            (Numerics::Decimals, ..) => Field::Decimal { precision, scale },
            (_, 0, ..=2) => Field::Int8,
            (_, 0, ..=4) => Field::Plain(Kind::Int16),
            (_, 0, ..=9) => Field::Plain(Kind::Int32),
            (_, 0, ..=LONG_DIGITS) => Field::Plain(Kind::Int64),
            (Numerics::BestFit, 1.., ..=LONG_DIGITS) | (Numerics::EagerDouble, 1.., _) => {
                Field::Double
            }
            _ => Field::Decimal { precision, scale },
        }
    }

    fn schema(&self, field: Field) -> Schema {
        match (field, self.stamps) {
            (Field::Plain(kind), _) => kind.schema(),
            (Field::Int8 | Field::Bits, _) => Schema::int8(),
            (Field::Decimal { precision, scale }, _) => Kind::Decimal { precision, scale }.schema(),
            (Field::Double, _) => Schema::float64(),
            (Field::Year | Field::Date, _) => Schema::date(),
            (Field::Time, _) => Schema::time(),
            (Field::Timestamp { .. }, Stamps::Logical) => Schema::timestamp(),
            (Field::Timestamp { .. }, Stamps::Number(_)) => Schema::int64(),
            (Field::Timestamp { .. }, _) => Schema::string(),
        }
    }
}

impl Style for Fields {
    /// Converts a page of rows. Each page gets its own schema, since a decimal's scale may depend on its values.
    fn structs(&mut self, Rows { columns, rows }: Rows) -> Result<Vec<Struct>, Error> {
        let mut schema = Schema::structure();
        if let Some((name, _)) = &self.table {
            schema = schema.named(name);
        }
        let mut fields = Vec::new();
        for (index, (name, type_name)) in columns.iter().enumerate() {
            let field = self.field(
                name,
                type_name,
                rows.iter().filter_map(|row| row[index].as_deref()),
            );
            let is_optional = self.is_optional(name, type_name, field);
            schema = schema.try_field(name, self.typing.schema(field).set_optional(is_optional))?;
            fields.push((name, field, is_optional));
        }

        let value =
            |(cell, (name, field, is_optional)): (Option<Vec<u8>>, &(&String, Field, bool))| {
                let value = cell.map_or(Some(Value::Null), |cell| self.value(name, *field, cell));
                value
                    .filter(|value| *is_optional || !value.is_null())
                    .ok_or_else(|| unreadable(name, field))
            };
        let structure = |row: Cells| {
            Ok(Struct::from_values(
                &schema,
                row.into_iter()
                    .zip(&fields)
                    .map(value)
                    .collect::<Result<_, Error>>()?,
            ))
        };
        rows.into_iter().map(structure).collect()
    }

    fn offset(&self, position: &Map) -> Result<Map, Error> {
        offsets::stored(position, self.typing.dialect, &self.order_zone)
    }
}

impl Fields {
    /// Chooses the type of a column. `type_name` is the driver's name for it, and `cells` are its values in this
    /// page.
    fn field<'c>(
        &mut self,
        name: &str,
        type_name: &str,
        cells: impl Iterator<Item = &'c [u8]>,
    ) -> Field {
        let dialect = self.typing.dialect;
        // The driver's name lacks the numbers of `numeric(10,2)` or `bit(1)`. Only a table declares them, and no
        // query.
        let declared = self
            .table
            .as_ref()
            .and_then(|(_, table)| table.column_type(name));
        let arguments = declared
            .and_then(|text| text.split(['(', ')']).nth(1))
            .unwrap_or_default();
        let numbers: Vec<i32> = arguments
            .split(',')
            .filter_map(|number| number.parse().ok())
            .collect();

        match (
            dialect,
            type_name,
            dialect.kind_of(type_name),
            numbers.as_slice(),
        ) {
            (Dialect::MySql, "TINYINT" | "BOOLEAN", ..) => Field::Int8,
            (Dialect::MySql, "BIT", _, [..=7]) => Field::Bits,
            (Dialect::Postgres, "BIT", _, [1]) => Field::Plain(Kind::Boolean),
            (_, "YEAR", ..) => Field::Year,
            (_, "MEDIUMINT UNSIGNED" | "BIGINT UNSIGNED", ..) => Field::Plain(Kind::Int64),
            (_, "DATE", ..) => Field::Date,
            (Dialect::Postgres | Dialect::MySql, "TIME", ..) => Field::Time,
            (_, "DATETIME" | "TIMESTAMP" | "TIMESTAMPTZ", ..) => Field::Timestamp {
                is_local: self.typing.is_local(type_name),
            },
            (.., Kind::Numeric, &[precision, scale]) => {
                let is_query = false;
                self.typing.decimal(Some(precision), scale, is_query)
            }
            (.., Kind::Numeric, _) => {
                // Connect's decimal needs a scale, so the longest fraction so far stands in for a declared one.
                let digits = |cell: &[u8]| {
                    cell.iter()
                        .skip_while(|byte| **byte != b'.')
                        .skip(1)
                        .count() as i32
                };
                let scale = self.scales.entry(name.to_owned()).or_default();
                *scale = cells.map(digits).fold(*scale, i32::max);
                self.typing.decimal(None, *scale, self.table.is_none())
            }
            (.., Kind::Json | Kind::Uuid, _) => Field::Plain(Kind::Text),
            (.., kind, _) => Field::Plain(kind),
        }
    }

    /// Confluent's source leaves out a column whose type it does not know. Here it is an optional text, which
    /// the readers of the older records can do without.
    fn is_optional(&self, name: &str, type_name: &str, field: Field) -> bool {
        let is_extra = matches!(field, Field::Plain(Kind::Text))
            && !matches!(type_name, "TEXT" | "JSON" | "JSONB" | "UUID");
        let may_be_zero = self.typing.has_null_dates
            && matches!(field, Field::Year | Field::Date | Field::Timestamp { .. });
        is_extra
            || may_be_zero
            || self
                .table
                .as_ref()
                .is_none_or(|(_, table)| !table.requires(name))
    }

    /// Converts a cell from the bytes that the database prints; `None` if the field's type cannot hold it.
    fn value(&self, name: &str, field: Field, cell: Vec<u8>) -> Option<Value> {
        let text = match field {
            Field::Plain(kind) => return parse(self.typing.dialect, kind, cell),
            Field::Bits => return Some(Value::Int8((*cell.first()?).try_into().ok()?)),
            _ => str::from_utf8(&cell).ok()?,
        };

        // JDBC drivers store a time in SQLite as milliseconds.
        let stored_ms = if self.typing.dialect == Dialect::Sqlite {
            text.parse::<i64>().ok()
        } else {
            None
        };
        // Connect's types have no value for PostgreSQL's infinite times.
        let micros = |kind: Kind| {
            if text.ends_with("infinity") {
                return None;
            }
            kind.micros(&kind.parse(text)?)
        };

        Some(match field {
            Field::Int8 => Value::Int8(text.parse().ok()?),
            Field::Decimal { scale, .. } => text.parse::<Decimal>().ok()?.with_scale(scale)?.into(),
            Field::Double => {
                if Digits::parse(text).is_some_and(|digits| !digits.fits_f64()) {
                    self.warnings.set(
                        name,
                        &format!("numeric.mapping rounds values of the column {name} to doubles"),
                    );
                }
                Value::Float64(text.parse().ok()?)
            }
            // These are MySQL's zero year and zero date.
            _ if text == "0000" || text.starts_with("0000-00-00") => {
                self.typing.has_null_dates.then_some(Value::Null)?
            }
            // A year becomes midnight of its January 1.
            Field::Year => Value::Date(ms_from_civil(text.parse().ok()?, 1, 1, [0; 4])),
            // SQLite's dates may have a time of day, which Connect's date cannot hold.
            Field::Date => Value::Date(
                stored_ms
                    .or_else(|| Some(micros(Kind::Timestamp)? / 1000))
                    .filter(|ms| ms % DAY_MS == 0)?,
            ),
            // MySQL's times may be negative or longer than a day, unlike Connect's.
            Field::Time => Value::Time(self.millis(
                name,
                micros(Kind::Time).filter(|us| !text.starts_with('-') && *us <= DAY_MS * 1000)?,
            )),
            Field::Timestamp { is_local } => self.timestamp(
                name,
                match stored_ms {
                    Some(ms) => ms.checked_mul(1000)?,
                    None if is_local => self.typing.zone.instant(micros(Kind::Timestamp)?)?,
                    None => micros(Kind::Timestamp)?,
                },
            )?,
            // These have returned above.
            Field::Plain(_) | Field::Bits => return None,
        })
    }

    fn timestamp(&self, name: &str, us: i64) -> Option<Value> {
        Some(match self.typing.stamps {
            Stamps::Logical => Value::Timestamp(self.millis(name, us)),
            Stamps::Number(units) => us.checked_mul(units)?.into(),
            Stamps::Digits(units) => (i128::from(us) * i128::from(units)).to_string().into(),
            Stamps::Iso(units) => moment_text(
                self.typing.zone.local(us)?,
                Some(if units > 1 { "000" } else { "" }),
            )
            .into(),
        })
    }

    fn millis(&self, name: &str, us: i64) -> i64 {
        if us % 1000 != 0 {
            let message = format!(
                "the column {name} loses its microseconds, since Connect's time types have millisecond precision; \
                 for a timestamp, set timestamp.granularity"
            );
            self.warnings.set(name, &message);
        }
        us.div_euclid(1000)
    }
}
