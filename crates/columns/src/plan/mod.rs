//! The planner of columns for the SQL, object and Iceberg sinks.
//!
//! A [`Plan`] says which columns a table adds, renames and drops for the fields of a record, and
//! [`widened`] and [`retyping`] say which types they need. A sink stores a [`Mark`] with each column,
//! by which the planner knows it under another name. Without one, a column is known by its name.

#[cfg(test)]
mod tests;
mod types;

use klamm_connect_api::SinkRecord;
use klamm_connect_api::data::Schema;
use serde::{Deserialize, Serialize};

pub use self::types::{Retyping, holds, retyping, widened};
use crate::change::Change;
use crate::copy::Definition;
use crate::ids::{self, Series};

/// The setting of a sink that allows it to drop columns.
pub const DROPS: &str = "column.drop.enabled";

/// A record's place among all those of its topic. This is a stored format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment {
    pub time_ms: i64,
    pub offset: i64,
}

/// The source's column that a table's column has the values of. This is a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Mark {
    pub series: u32,
    pub id: u32,
    /// The record that gave the column its name.
    pub since: Moment,
}

/// A column that a table has.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub mark: Option<Mark>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    pub name: String,
    /// `None` for a part of the key too, whose column is never renamed or dropped.
    pub id: Option<u32>,
}

/// The fields of a record's row.
#[derive(Debug, Clone, PartialEq)]
pub struct Fields {
    pub list: Vec<Field>,
    series: Series,
    at: Moment,
}

/// The changes that a table allows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Policy {
    /// It has exactly the fields of each record, since its records are in order and its source
    /// sends the rows again after a loss.
    Mirror,
    /// It follows its newest record. The records of several partitions have no order, so an older
    /// one only adds columns. With `drops`, it loses the columns that the source has dropped.
    Follow { drops: bool },
    /// It only adds columns, as files that were written cannot change.
    Append,
}

/// Where a field's values go.
#[derive(Debug, Clone, PartialEq)]
pub enum FieldTarget {
    Column {
        /// Among the columns that the plan was made for.
        index: usize,
        /// Its name after the plan.
        name: String,
        /// The mark to store, if it has another one.
        mark: Option<Mark>,
    },
    /// The table needs a column of the field's name. The next plan marks it.
    New,
    /// The column of the field's name is another field's.
    Taken,
}

/// The changes of a table for one record. A sink drops first, and then renames in this order.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub drops: Vec<String>,
    /// Each old name with the new one.
    pub renames: Vec<(String, String)>,
    /// One for each field.
    pub targets: Vec<FieldTarget>,
    /// Whether the columns keep their names, whatever the record calls them.
    pub keeps_names: bool,
}

impl Fields {
    /// Returns the fields of the row that a record puts. `None` if it has none, or if they have no ids.
    pub fn of_record(record: &SinkRecord) -> Option<Self> {
        let Change::Put(row) = Change::of(record) else {
            return None;
        };
        let row = row.schema.filter(|row| Series::of(row).is_some())?;
        Some(Self::of_row(row, record))
    }

    /// Returns the fields of a row that is a part of this record.
    pub fn of_row(row: &Schema, record: &SinkRecord) -> Self {
        let at = Moment {
            time_ms: record.timestamp_ms.unwrap_or(0),
            offset: record.offset,
        };
        Self::new(row, record.key.schema.as_ref(), at)
    }

    /// Returns the row's fields in their order, and then those that only the key has.
    pub fn of_definition(Definition { key, row }: Definition<'_>) -> Self {
        let mut fields = Self::new(row, Some(key), Moment::default());
        for field in key.fields() {
            if row.field_index(&field.name).is_none() {
                let name = field.name.clone();
                fields.list.push(Field { name, id: None });
            }
        }
        fields
    }

    /// Returns the fields for which a table would have exactly these columns.
    pub fn of_columns(columns: &[Column]) -> Self {
        let field = |column: &Column| Field {
            name: column.name.clone(),
            id: column.mark.map(|mark| mark.id),
        };
        let series = columns.iter().find_map(|column| column.mark);
        Self {
            list: columns.iter().map(field).collect(),
            series: Series {
                number: series.map_or(0, |mark| mark.series),
                last_id: 0,
            },
            at: Moment::default(),
        }
    }

    fn new(row: &Schema, key: Option<&Schema>, at: Moment) -> Self {
        let mut series = Series::of(row).unwrap_or_default();
        let mut list = Vec::new();
        for field in row.fields() {
            let id = ids::id(row, &field.name);
            // A field without an id may be any column under a new name, so none counts as dropped.
            if id.is_none() {
                series.last_id = 0;
            }

            let is_key = key.is_some_and(|key| key.field_index(&field.name).is_some());
            list.push(Field {
                name: field.name.clone(),
                id: if is_key { None } else { id },
            });
        }
        Self { list, series, at }
    }

    /// Returns the mark of a column that gets its name from this record.
    pub fn mark(&self, id: u32) -> Mark {
        Mark {
            series: self.series.number,
            id,
            since: self.at,
        }
    }

    /// Returns a column's mark, unless it is from another table of the source.
    fn mark_of(&self, column: &Column) -> Option<Mark> {
        column.mark.filter(|mark| mark.series == self.series.number)
    }
}

impl Plan {
    pub fn new(columns: &[Column], fields: &Fields, policy: Policy) -> Self {
        let is_newer = |column: &Column| column.mark.is_some_and(|mark| mark.since > fields.at);
        let mut plan = Self {
            keeps_names: match policy {
                Policy::Mirror => false,
                Policy::Follow { .. } => columns.iter().any(is_newer),
                Policy::Append => true,
            },
            ..Self::default()
        };

        let matches = plan.find(columns, fields);
        for (field, found) in fields.list.iter().zip(&matches) {
            let is_taken = || columns.iter().any(|column| column.name == field.name);
            plan.targets.push(match *found {
                Some(index) => plan.target(index, &columns[index], field, fields),
                None if plan.keeps_names && is_taken() => FieldTarget::Taken,
                None => FieldTarget::New,
            });
        }

        if !plan.keeps_names {
            plan.clear(columns, fields, &matches, policy);
            plan.rename(columns, fields, &matches);
        }
        plan
    }

    /// Whether the table loses or renames a column, so that rows of earlier records no longer fit it.
    pub fn moves_columns(&self) -> bool {
        !self.drops.is_empty() || !self.renames.is_empty()
    }

    /// Returns the index of each field's column: by its id, or else by its name.
    fn find(&self, columns: &[Column], fields: &Fields) -> Vec<Option<usize>> {
        let by_id = |field: &Field| {
            let id = field.id?;
            let has_id = |column| fields.mark_of(column).is_some_and(|mark| mark.id == id);
            columns.iter().position(has_id)
        };
        let mut matches = Vec::from_iter(fields.list.iter().map(by_id));

        for (at, field) in fields.list.iter().enumerate() {
            if matches[at].is_some() {
                continue;
            }
            let named = columns.iter().position(|column| column.name == field.name);
            let Some(index) = named else {
                continue;
            };
            // With two ids, the source has given the name to a new column.
            let is_another = field.id.is_some() && fields.mark_of(&columns[index]).is_some();
            if !matches.contains(&named) && (self.keeps_names || !is_another) {
                matches[at] = Some(index);
            }
        }
        matches
    }

    fn target(&self, index: usize, column: &Column, field: &Field, fields: &Fields) -> FieldTarget {
        let is_marked = fields.mark_of(column).is_some();
        let (name, needs_mark) = if self.keeps_names {
            (&column.name, column.mark.is_none())
        } else {
            (&field.name, !is_marked || column.name != field.name)
        };
        let mark = field.id.map(|id| fields.mark(id));
        FieldTarget::Column {
            index,
            name: name.clone(),
            mark: mark.filter(|mark| needs_mark && column.mark != Some(*mark)),
        }
    }

    /// Drops the columns without a field. One that has to stay gives up a name that a field needs.
    fn clear(
        &mut self,
        columns: &[Column],
        fields: &Fields,
        matches: &[Option<usize>],
        policy: Policy,
    ) {
        let is_needed = |name: &str| fields.list.iter().any(|field| field.name == name);
        for (index, column) in columns.iter().enumerate() {
            if matches.contains(&Some(index)) {
                continue;
            }

            let id = fields.mark_of(column).map(|mark| mark.id);
            let is_gone = id.is_some_and(|id| id <= fields.series.last_id);
            if policy == Policy::Mirror || (policy == Policy::Follow { drops: true } && is_gone) {
                self.drops.push(column.name.clone());
            } else if is_needed(&column.name) {
                let is_used =
                    |name: &str| is_needed(name) || columns.iter().any(|other| other.name == name);
                let aside = free_name(&column.name, id.unwrap_or(0), is_used);
                self.renames.push((column.name.clone(), aside));
            }
        }
    }

    /// A column whose name another one needs first gets a passing name, which lets two swap theirs.
    fn rename(&mut self, columns: &[Column], fields: &Fields, matches: &[Option<usize>]) {
        let mut last = Vec::new();
        for (field, found) in fields.list.iter().zip(matches) {
            let Some(column) = found.map(|index| &columns[index]) else {
                continue;
            };
            if column.name == field.name {
                continue;
            }

            let mut name = column.name.clone();
            if fields.list.iter().any(|other| other.name == name) {
                let passing = format!("_klamm_{}", field.id.unwrap_or(0));
                self.renames.push((name, passing.clone()));
                name = passing;
            }
            last.push((name, field.name.clone()));
        }
        self.renames.extend(last);
    }
}

/// Returns `NAME__ID`, short enough for every database, and with underscores until it is free.
pub fn free_name(name: &str, id: u32, is_used: impl Fn(&str) -> bool) -> String {
    let mut free = format!("{name:.50}__{id}");
    while is_used(&free) {
        free.push('_');
    }
    free
}
