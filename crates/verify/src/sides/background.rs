//! Adapts the two sides to a verification that no user is watching.
//!
//! Such a verification keeps to the copy's budget, stops when its task ends, and does not report a difference that the
//! copy makes on purpose.

use std::time::Duration;

use klamm_connect_api::Error;
use klamm_connect_api::unstable::ReadAllowance;

use super::{Layout, Projection, RowVisitor, Side, TableName, Tables};
use crate::limits::CHUNK_ROWS;
use crate::values::{Kind, Value};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A copy writes null for this MySQL value, and shows a warning of its own.
const ZERO_DATE: &str = "0000-00-00";

struct BackgroundSide {
    tables: Box<dyn Tables>,
    allowance: ReadAllowance,
    is_source: bool,
}

impl Side {
    /// Returns the source and the copy for a background verification.
    pub(crate) fn in_background(
        source: Self,
        copy: Self,
        allowance: ReadAllowance,
    ) -> (Self, Self) {
        let adapted = |side: Self, is_source| {
            Self(Box::new(BackgroundSide {
                tables: side.0,
                allowance: allowance.clone(),
                is_source,
            }))
        };
        (adapted(source, true), adapted(copy, false))
    }
}

impl Tables for BackgroundSide {
    fn describe(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        self.tables.describe(table)
    }

    fn describe_copy(
        &mut self,
        table: &TableName,
        source: &Layout,
    ) -> Result<Option<Layout>, Error> {
        self.tables.describe_copy(table, source)
    }

    fn read(
        &mut self,
        reading: &Projection,
        condition: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        // Lookups by key are few, and a pause would only make their table look as if it were behind.
        let is_limited = self.is_source && condition.is_none();
        let allowance = &self.allowance;
        wait(allowance, is_limited)?;

        let mut rows = 0;
        self.tables.read(reading, condition, &mut |mut values| {
            if self.is_source {
                clear_zero_dates(reading, &mut values);
            }
            visit(values)?;
            allowance.spend(u64::from(is_limited));

            // At the end of a chunk, the server holds no snapshot for this reader.
            rows += 1;
            wait(allowance, is_limited && rows % CHUNK_ROWS == 0)
        })
    }

    fn condition(&self, reading: &Projection, keys: &[Vec<Value>]) -> Option<String> {
        self.tables.condition(reading, keys)
    }

    fn list(&mut self, schemas: &[&str]) -> Result<Vec<TableName>, Error> {
        self.tables.list(schemas)
    }

    fn has_cased_names(&self) -> bool {
        self.tables.has_cased_names()
    }
}

/// Fails if the verification was cancelled. With `needs_rows`, it first waits until more rows may be read.
fn wait(allowance: &ReadAllowance, needs_rows: bool) -> Result<(), Error> {
    while !allowance.is_cancelled() {
        if !needs_rows || !allowance.is_spent() {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(Error::new("the verification was cancelled"))
}

fn clear_zero_dates(reading: &Projection, values: &mut [Value]) {
    for (value, column) in values.iter_mut().zip(&reading.columns) {
        let is_date = reading.layout.columns[*column].kind == Kind::Moment;
        if is_date && matches!(value, Value::Text(text) if text.starts_with(ZERO_DATE)) {
            *value = Value::Null;
        }
    }
}
