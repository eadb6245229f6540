//! PostgreSQL's types under the short name. One without a [`Kind`], such as an enum or a range, is carried as its text.

use klamm_connect_api::data::{Schema, Value};

use super::literals::array;
use super::type_catalog::{item_kind, kind_of, numeric_digits};
use crate::change::UNAVAILABLE;
use crate::engine::{DecimalMode, TypeFidelity};
use crate::postgres::settings::Capture;
use crate::postgres::wire::pgoutput::Column;
use crate::types::Kind;

#[derive(Clone, Copy)]
pub(crate) struct ColumnType {
    pub(crate) kind: Kind,
    pub(crate) is_array: bool,
}

impl ColumnType {
    pub(crate) fn new(column: &Column, capture: &Capture, fidelity: TypeFidelity) -> Self {
        let is_text = fidelity == TypeFidelity::Text;
        let item = if capture.types.has_text_arrays || is_text {
            None
        } else {
            item_kind(column.type_id)
        };
        let Some(kind) = item.or(kind_of(column.type_id)) else {
            return Self {
                kind: Kind::Text,
                is_array: false,
            };
        };

        let kind = match (
            kind,
            capture.common.modes.decimal,
            numeric_digits(column.modifier),
        ) {
            (Kind::Numeric, DecimalMode::Double, _) => Kind::Float64,
            (Kind::Numeric, DecimalMode::Precise, Some((precision, scale))) if !is_text => {
                Kind::decimal(Some(precision), scale)
            }
            _ => kind,
        };
        Self {
            kind,
            is_array: item.is_some(),
        }
    }

    pub(crate) fn schema(self) -> Schema {
        if self.is_array {
            Schema::array(self.kind.schema().optional())
        } else {
            self.kind.schema()
        }
    }

    /// Whether a value is its text.
    pub(crate) fn is_text(self) -> bool {
        !self.is_array
            && matches!(
                self.kind,
                Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid
            )
    }

    /// Parses a value. The error says which setting would carry it.
    pub(crate) fn parse(self, text: &str) -> Result<Value, &'static str> {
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
    pub(crate) fn placeholder(self) -> Value {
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
