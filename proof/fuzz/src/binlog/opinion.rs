//! The rows of an event as `mysql_common` reads them, and its values in Klamm's terms.

use std::io;

use klamm_capture::unstable::{BinlogRows, BinlogValue as Ours};
use mysql_common::binlog::BinlogCtx;
use mysql_common::binlog::consts::{BinlogVersion, EventType};
use mysql_common::binlog::events::{FormatDescriptionEvent, RowsEventData, TableMapEvent};
use mysql_common::binlog::value::BinlogValue;
use mysql_common::constants::ColumnType::{self, *};
use mysql_common::io::ParseBuf;
use mysql_common::value::Value;

use super::{differences, json};

/// `mysql_common` takes time for each pair of columns in each row.
const COLUMNS_MAX: u64 = 256;
const US_PER_SECOND: i64 = 1_000_000;

#[derive(Default)]
pub(super) struct Opinion {
    pub(super) columns: Vec<Column>,
    pub(super) images: Vec<Vec<Theirs>>,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) kind: ColumnType,
    pub(super) metadata: Vec<u8>,
}

#[derive(Debug)]
pub(super) enum Theirs {
    Value(Value),
    Json(Vec<json::Piece>),
}

impl Opinion {
    /// Reads the images that Klamm has read, up to the first that `mysql_common` refuses.
    pub(super) fn read(&mut self, rows: &BinlogRows<'_>) -> io::Result<()> {
        let format = FormatDescriptionEvent::new(BinlogVersion::Version4);
        let kind = EventType::TABLE_MAP_EVENT as u8;
        let context = BinlogCtx::new(rows.table_map.len(), &format, kind);
        let map: TableMapEvent<'_> = ParseBuf(rows.table_map).parse(context)?;
        if rows.images.is_empty() || map.columns_count() > COLUMNS_MAX {
            return Ok(());
        }

        for index in 0..map.columns_count() as usize {
            let kind = map.get_column_type(index).map_err(io::Error::other)?;
            self.columns.push(Column {
                kind: kind.ok_or(io::ErrorKind::InvalidData)?,
                metadata: map.get_column_metadata(index).unwrap_or_default().to_vec(),
            });
        }
        if self.columns.iter().any(differences::has_another_length) {
            return Ok(());
        }

        let body = differences::without_overflows(rows, &self.columns);
        let event = rows_event(rows.kind, &body, &format)?;
        let mut ours = rows.images.iter();
        for row in event.rows(&map) {
            let (before, after) = row?;
            for image in before.into_iter().chain(after) {
                // Klamm has bounded the depth and the size of these documents, which `mysql_common` does not do.
                if ours.next().is_none() {
                    return Ok(());
                }
                let values = image.unwrap().into_iter().map(Theirs::new);
                self.images.push(values.collect::<io::Result<_>>()?);
            }
        }
        Ok(())
    }
}

fn rows_event<'a>(
    kind: u8,
    body: &'a [u8],
    format: &'a FormatDescriptionEvent<'a>,
) -> io::Result<RowsEventData<'a>> {
    use {EventType::*, RowsEventData::*};

    let context = BinlogCtx::new(body.len(), format, kind);
    let mut body = ParseBuf(body);
    match EventType::try_from(kind) {
        Ok(WRITE_ROWS_EVENT_V1) => body.parse(context).map(WriteRowsEventV1),
        Ok(UPDATE_ROWS_EVENT_V1) => body.parse(context).map(UpdateRowsEventV1),
        Ok(DELETE_ROWS_EVENT_V1) => body.parse(context).map(DeleteRowsEventV1),
        Ok(WRITE_ROWS_EVENT) => body.parse(context).map(WriteRowsEvent),
        Ok(UPDATE_ROWS_EVENT) => body.parse(context).map(UpdateRowsEvent),
        Ok(DELETE_ROWS_EVENT) => body.parse(context).map(DeleteRowsEvent),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

impl Theirs {
    fn new(value: BinlogValue<'_>) -> io::Result<Self> {
        match value {
            BinlogValue::Value(value) => Ok(Self::Value(value)),
            BinlogValue::Jsonb(document) => json::pieces(document).map(Self::Json),
            BinlogValue::JsonDiff(_) => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

impl Column {
    pub(super) fn agrees(&self, ours: &Ours, theirs: &Theirs) -> bool {
        match (ours, theirs) {
            (Ours::Json(text), Theirs::Json(pieces)) => json::agrees(text, pieces),
            (ours, Theirs::Value(value)) => match (ours, self.translate(value)) {
                (Ours::Float(ours), Some(Ours::Float(theirs))) => is_same_float(*ours, theirs),
                (ours, theirs) => Some(ours) == theirs.as_ref(),
            },
            _ => false,
        }
    }

    /// Returns the name under which a value of this column is counted.
    pub(super) fn name_for(&self, value: &Theirs) -> String {
        let is_null = matches!(value, Theirs::Value(Value::NULL));
        let kind = if is_null { MYSQL_TYPE_NULL } else { self.kind };
        format!("{kind:?}").replace("MYSQL_TYPE_", "")
    }

    /// `None` if a text is not the number that its type promises.
    pub(super) fn translate(&self, value: &Value) -> Option<Ours> {
        Some(match (self.kind, value) {
            (_, Value::NULL) => Ours::Null,
            (MYSQL_TYPE_TIMESTAMP, Value::Int(seconds)) => Ours::Instant(seconds * US_PER_SECOND),
            (_, Value::Int(number)) => Ours::Integer((*number).into()),
            (_, Value::UInt(number)) => Ours::Integer((*number).into()),
            (_, Value::Float(number)) => Ours::Float((*number).into()),
            (_, Value::Double(number)) => Ours::Float(*number),
            (_, &Value::Date(year, month, day, hour, minute, second, us)) => {
                let [month, day, hour, minute, second] =
                    [month, day, hour, minute, second].map(i64::from);
                Ours::Civil([year.into(), month, day, hour, minute, second], us.into())
            }
            (_, &Value::Time(is_negative, days, hours, minutes, seconds, us)) => {
                let hours = i64::from(days) * 24 + i64::from(hours);
                let seconds = hours * 3600 + i64::from(minutes) * 60 + i64::from(seconds);
                let us = seconds * US_PER_SECOND + i64::from(us);
                Ours::Time(if is_negative { -us } else { us })
            }
            (_, Value::Bytes(bytes)) => self.translate_bytes(bytes)?,
        })
    }

    fn translate_bytes(&self, bytes: &[u8]) -> Option<Ours> {
        let text = str::from_utf8(bytes).ok();
        Some(match self.kind {
            MYSQL_TYPE_YEAR => Ours::Integer(text?.parse().ok()?),
            MYSQL_TYPE_NEWDECIMAL => Ours::Decimal(text?.to_owned()),
            MYSQL_TYPE_TIMESTAMP2 => {
                let (seconds, us) = text?.split_once('.').unwrap_or((text?, "0"));
                let seconds: i64 = seconds.parse().ok()?;
                Ours::Instant(seconds * US_PER_SECOND + us.parse::<i64>().ok()?)
            }
            MYSQL_TYPE_SET => {
                let mut bits = [0; 16];
                bits.get_mut(..bytes.len())?.copy_from_slice(bytes);
                Ours::Integer(i128::from_le_bytes(bits))
            }
            _ => Ours::Bytes(bytes.to_vec()),
        })
    }
}

fn is_same_float(one: f64, other: f64) -> bool {
    one.to_bits() == other.to_bits() || (one.is_nan() && other.is_nan())
}
