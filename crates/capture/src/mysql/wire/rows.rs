//! The rows of a prepared statement. Their binary form keeps floats exact and needs no parsing of digits.

use bytes::Bytes;
use klamm_connect_api::Error;

use super::{Connection, Cursor, DecodeError, is_set, text};
use crate::mysql::types::cell::{Cell, CivilDateTime, code};

const PREPARE: u8 = 0x16;
const EXECUTE: u8 = 0x17;
const CLOSE: u8 = 0x19;
const UNSIGNED: u64 = 32;

pub(crate) struct Rows {
    statement: [u8; 4],
    pub(crate) names: Vec<String>,
    /// Each column's type, and whether it is unsigned.
    types: Vec<(u8, bool)>,
}

impl Rows {
    /// Starts a query. The connection serves nothing else until [`Rows::next`] has returned `None` or an error.
    pub(crate) async fn select(connection: &mut Connection, query: &str) -> Result<Self, Error> {
        connection.command(PREPARE, query.as_bytes()).await?;
        let prepared = connection.packet().await?;
        let mut prepared = Cursor(prepared.get(1..).ok_or(DecodeError)?);
        let mut rows = Self {
            statement: prepared.array()?,
            names: Vec::new(),
            types: Vec::new(),
        };

        // The descriptions of the columns and of the parameters are skipped.
        for count in [prepared.little(2)?, prepared.little(2)?] {
            while count > 0 && connection.item().await?.is_some() {}
        }

        // The arguments ask for one execution without a cursor.
        connection
            .command(EXECUTE, &[&rows.statement[..], &[0, 1, 0, 0, 0]].concat())
            .await?;
        if Cursor(&connection.packet().await?).packed()? == 0 {
            return Err(Error::new(format!("the statement {query} is not a query")));
        }
        while let Some(column) = connection.item().await? {
            rows.describe(Cursor(&column))?;
        }
        Ok(rows)
    }

    fn describe(&mut self, mut column: Cursor<'_>) -> Result<(), DecodeError> {
        // The catalog, the database, and the table's alias and name precede the column's name.
        for _ in 0..4 {
            column.counted()?;
        }
        self.names.push(text(column.counted()?));

        // The column's original name, its character set and its length are skipped.
        column.counted()?;
        column.take(7)?;
        self.types
            .push((column.byte()?, column.little(2)? & UNSIGNED != 0));
        Ok(())
    }

    pub(crate) async fn next(&self, connection: &mut Connection) -> Result<Option<Bytes>, Error> {
        let row = connection.item().await?;
        if row.is_none() {
            connection.command(CLOSE, &self.statement).await?;
        }
        Ok(row)
    }

    pub(crate) fn cells<'a>(
        &self,
        row: &'a [u8],
    ) -> impl Iterator<Item = Result<Cell<'a>, DecodeError>> {
        // A header byte and a bitmap of NULLs, whose first two bits are unused, precede the values.
        let (head, values) = row
            .split_at_checked(1 + (self.types.len() + 2).div_ceil(8))
            .unwrap_or_default();
        let mut values = Cursor(values);
        self.types
            .iter()
            .enumerate()
            .map(move |(index, &(kind, is_unsigned))| {
                if is_set(head, index + 10) {
                    Ok(Cell::Null)
                } else {
                    read(&mut values, kind, is_unsigned)
                }
            })
    }
}

fn read<'a>(values: &mut Cursor<'a>, kind: u8, is_unsigned: bool) -> Result<Cell<'a>, DecodeError> {
    Ok(match kind {
        code::TINY => Cell::integer(values, 1, is_unsigned)?,
        code::SHORT | code::YEAR => Cell::integer(values, 2, is_unsigned)?,
        code::LONG | code::INT24 => Cell::integer(values, 4, is_unsigned)?,
        code::LONGLONG => Cell::integer(values, 8, is_unsigned)?,
        code::FLOAT => Cell::Float(f32::from_le_bytes(values.array()?).into()),
        code::DOUBLE => Cell::Float(f64::from_le_bytes(values.array()?)),
        code::DATE | code::DATETIME | code::TIMESTAMP => {
            // Zeros at the end are left out.
            let mut parts = Cursor(values.prefixed(1)?);
            let [year, month, day, hour, minute, second, us] =
                [2, 1, 1, 1, 1, 1, 4].map(|width| parts.little(width).unwrap_or(0) as i64);
            Cell::Civil(CivilDateTime::new(
                [year, month, day, hour, minute, second],
                us,
            ))
        }
        code::TIME => {
            let mut parts = Cursor(values.prefixed(1)?);
            let [sign, days, hours, minutes, seconds, us] =
                [1, 4, 1, 1, 1, 4].map(|width| parts.little(width).unwrap_or(0) as i64);
            Cell::time(
                sign == 1,
                [days.min(1000) * 24 + hours, minutes, seconds],
                us,
            )
        }
        _ => Cell::Sent(values.counted()?),
    })
}
