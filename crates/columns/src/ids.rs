//! The id and the source type of each column, as parameters of a row's schema. They are a stored format.
//!
//! A column keeps its id through renames and new types, and a later column has a higher one. Ids
//! count within a series: a table that is made again begins another. The key's schema has none,
//! since it decides the bytes of the key.

use klamm_connect_api::data::Schema;

/// A field's name follows. The value is `ID:TYPE`, without `ID` if the source could not tell it.
const COLUMN: &str = "klamm.column.";
/// The value is `SERIES:LAST_ID`.
const SERIES: &str = "klamm.columns";

/// The ids of a table's columns at one time.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Series {
    pub number: u32,
    /// A column with a higher id was added later.
    pub last_id: u32,
}

impl Series {
    /// `None` for a row without ids.
    pub fn of(row: &Schema) -> Option<Self> {
        let (number, last_id) = row.parameters().get(SERIES)?.split_once(':')?;
        Some(Self {
            number: number.parse().ok()?,
            last_id: last_id.parse().ok()?,
        })
    }

    pub fn add_to(self, row: Schema) -> Schema {
        row.parameter(SERIES, format!("{}:{}", self.number, self.last_id))
    }
}

/// Returns a row's schema with the id and the source's type of one field.
pub fn describe(row: Schema, field: &str, id: Option<u32>, source_type: &str) -> Schema {
    let id = id.map(|id| id.to_string()).unwrap_or_default();
    row.parameter(format!("{COLUMN}{field}"), format!("{id}:{source_type}"))
}

/// Returns the id of a row's field.
pub fn id(row: &Schema, field: &str) -> Option<u32> {
    let described = row.parameters().get(&format!("{COLUMN}{field}"))?;
    described.split_once(':')?.0.parse().ok()
}
