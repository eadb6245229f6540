//! PostgreSQL's types under the short name. One that is not listed, such as an enum or a range, is carried as its text.

use klamm_connect_api::data::{Schema, Value};

use super::literals::array;
use super::pgoutput::Column;
use super::settings::Capture;
use crate::change::UNAVAILABLE;
use crate::engine::DecimalMode;
use crate::types::Kind;

/// The ids of a type and of its array.
const TYPES: [(u32, u32, Kind); 18] = [
    (16, 1000, Kind::Boolean),
    (17, 1001, Kind::Bytes),
    (20, 1016, Kind::Int64),
    (21, 1005, Kind::Int16),
    (23, 1007, Kind::Int32),
    (25, 1009, Kind::Text),
    (114, 199, Kind::Json),
    (700, 1021, Kind::Float32),
    (701, 1022, Kind::Float64),
    (1042, 1014, Kind::Text),
    (1043, 1015, Kind::Text),
    (1082, 1182, Kind::Date),
    (1083, 1183, Kind::Time),
    (1114, 1115, Kind::Timestamp),
    (1184, 1185, Kind::Instant),
    (1700, 1231, Kind::Numeric),
    (2950, 2951, Kind::Uuid),
    (3802, 3807, Kind::Json),
];

#[derive(Clone, Copy)]
pub(super) struct ColumnType {
    kind: Kind,
    is_array: bool,
}

impl ColumnType {
    pub(super) fn new(column: &Column, capture: &Capture) -> Self {
        let entry = TYPES.iter().find(|(id, array_id, _)| {
            *id == column.type_id || (*array_id == column.type_id && !capture.types.has_text_arrays)
        });
        let Some(&(id, _, kind)) = entry else {
            return Self {
                kind: Kind::Text,
                is_array: false,
            };
        };

        // The modifier of a numeric is 4 more than its precision and scale, side by side.
        let kind = match (
            kind,
            capture.common.modes.decimal,
            column.modifier.saturating_sub(4),
        ) {
            (Kind::Numeric, DecimalMode::Double, _) => Kind::Float64,
            (Kind::Numeric, DecimalMode::Precise, both @ 0..) => {
                Kind::decimal(Some(both >> 16), both & 0xffff)
            }
            _ => kind,
        };
        Self {
            kind,
            is_array: id != column.type_id,
        }
    }

    pub(super) fn schema(self) -> Schema {
        if self.is_array {
            Schema::array(self.kind.schema().optional())
        } else {
            self.kind.schema()
        }
    }

    /// Whether a value is its text.
    pub(super) fn is_text(self) -> bool {
        !self.is_array
            && matches!(
                self.kind,
                Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid
            )
    }

    /// Parses a value. The error says which setting would carry it.
    pub(super) fn parse(self, text: &str) -> Result<Value, &'static str> {
        match self.kind {
            _ if self.is_array => array(text, |item| self.kind.parse(item))
                .map(Value::Array)
                .ok_or("array.handling.mode=string"),
            Kind::Decimal { .. } => self.kind.parse(text).ok_or("decimal.handling.mode=string"),
            _ => self.kind.parse(text).ok_or("column.exclude.list"),
        }
    }

    /// Returns the stand-in for a large value that is not in the log. An array of numbers spells
    /// the placeholder. Other arrays that cannot hold text are empty.
    pub(super) fn placeholder(self) -> Value {
        let numbers = |item: fn(u8) -> Value| Value::Array(UNAVAILABLE.bytes().map(item).collect());
        match self.kind {
            Kind::Int16 if self.is_array => numbers(|byte| Value::Int16(byte.into())),
            Kind::Int32 if self.is_array => numbers(|byte| Value::Int32(byte.into())),
            Kind::Int64 if self.is_array => numbers(|byte| Value::Int64(byte.into())),
            Kind::Float32 if self.is_array => numbers(|byte| Value::Float32(byte.into())),
            Kind::Float64 if self.is_array => numbers(|byte| Value::Float64(byte.into())),
            Kind::Text | Kind::Json | Kind::Bytes if self.is_array => Value::Array(vec![
                Self {
                    is_array: false,
                    ..self
                }
                .placeholder(),
            ]),
            _ if self.is_array => Value::Array(Vec::new()),
            Kind::Text => UNAVAILABLE.into(),
            Kind::Json => format!("\"{UNAVAILABLE}\"").into(),
            Kind::Bytes => UNAVAILABLE.as_bytes().into(),
            _ => Value::Null,
        }
    }
}
