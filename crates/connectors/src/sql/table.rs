//! An existing table as the connectors have to know it, and the checks of a row against it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_connect_api::Error;
use klamm_connect_api::data::Schema;

use super::capacity::{Capacity, rounded_in_json};
use super::database::{Database, cell_text as text};
use super::dialect::{Dialect, TableName};
use super::row::{Cell, Holder};
use super::widening;
use crate::types::Kind;

#[derive(PartialEq)]
pub(super) struct Table {
    dialect: Dialect,
    /// By folded name, which is in lower case if the database ignores the case.
    columns: BTreeMap<String, Column>,
    /// The folded names of the columns that are `NOT NULL`.
    required: BTreeSet<String>,
    /// It has a column that is `GENERATED ALWAYS AS IDENTITY`.
    pub(super) has_identity: bool,
    /// The first column that counts up by itself.
    pub(super) counter: Option<String>,
    /// Whether the sink has created it. `None` until a column is too narrow.
    pub(super) is_own: Option<bool>,
    /// The last schema of rows whose renames and drops it is known to have.
    pub(super) followed: Option<Schema>,
    /// MySQL's unique keys by name. The other databases check an upsert's key themselves.
    unique_keys: HashMap<String, BTreeSet<String>>,
}

#[derive(PartialEq)]
pub(super) struct Column {
    pub(super) name: String,
    /// As the database prints it.
    pub(super) column_type: String,
    pub(super) comment: String,
    /// Empty except for MySQL's texts.
    pub(super) collation: String,
    /// The values that it stores without rounding.
    capacity: Capacity,
    /// `None` for a type that is never widened.
    kind: Option<Kind>,
}

impl Table {
    /// `None` if the table does not exist.
    pub(super) async fn read(
        database: &mut Database,
        name: &TableName,
    ) -> Result<Option<Self>, Error> {
        let dialect = database.dialect;
        let mut table = Self {
            dialect,
            columns: BTreeMap::new(),
            required: BTreeSet::new(),
            has_identity: false,
            counter: None,
            is_own: None,
            followed: None,
            unique_keys: HashMap::new(),
        };

        for row in database.query(dialect.columns_query(name)).await?.rows {
            let column = text(&row, 0);
            let column_type = text(&row, 1);
            let is_not_null = text(&row, 2) == "1";
            let is_auto_increment = text(&row, 3) == "1";
            let is_generated_always = text(&row, 4) == "a";

            let known = Column {
                name: column.clone(),
                comment: text(&row, 5),
                collation: text(&row, 6),
                capacity: Capacity::new(dialect, &column_type),
                kind: widening::kind_of(dialect, &column_type),
                column_type,
            };
            table.columns.insert(dialect.folded(&column), known);

            if is_not_null {
                table.required.insert(dialect.folded(&column));
            }
            if is_auto_increment && table.counter.is_none() {
                table.counter = Some(column);
            }
            table.has_identity |= is_generated_always;
        }

        if dialect == Dialect::MySql {
            // Each row has the name of a key and one of its columns.
            for row in database.query(dialect.unique_keys_query(name)).await?.rows {
                table
                    .unique_keys
                    .entry(text(&row, 0))
                    .or_default()
                    .insert(dialect.folded(&text(&row, 1)));
            }
        }
        // For a missing table, the query finds no columns.
        Ok(Some(table).filter(|table| !table.columns.is_empty()))
    }

    pub(super) fn has(&self, cell: &Cell) -> bool {
        self.column(cell).is_some()
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.values()
    }

    /// Returns a column's comment, which is empty if it has none.
    pub(super) fn comment(&self, column: &str) -> &str {
        let known = self.columns.get(&self.dialect.folded(column));
        known.map_or("", |known| &known.comment)
    }

    pub(super) fn requires(&self, column: &str) -> bool {
        self.required.contains(&self.dialect.folded(column))
    }

    /// Returns a column's type as the database prints it.
    pub(super) fn column_type(&self, column: &str) -> Option<&str> {
        self.columns
            .get(&self.dialect.folded(column))
            .map(|known| known.column_type.as_str())
    }

    /// Returns the kind of a cell's column, if that may be widened.
    pub(super) fn kind(&self, cell: &Cell) -> Option<Kind> {
        self.column(cell)?.kind
    }

    /// Whether a cell's column would round or cut its value.
    pub(super) fn rounds(&self, cell: &Cell) -> bool {
        self.column(cell)
            .is_some_and(|column| column.capacity.changes(&cell.literal))
    }

    /// Writes each literal in the form that its column stores exactly.
    /// A cell's `forms` are other literals of its value, each for one `Holder`, a kind of column. A cell without a
    /// column stays as it is.
    pub(super) fn adapt(&self, cells: &mut [Cell]) {
        for cell in cells {
            let Some(Column {
                column_type,
                capacity,
                ..
            }) = self.column(cell)
            else {
                continue;
            };
            let holds = |holder: Holder| match holder {
                Holder::Integer => capacity.is_integer(),
                // MariaDB's JSON is a LONGTEXT.
                Holder::Json => matches!(column_type.as_str(), "json" | "jsonb" | "longtext"),
                Holder::Binary => ["bytea", "binary", "blob", "BLOB"]
                    .iter()
                    .any(|name| column_type.contains(name)),
                Holder::Array => column_type.ends_with("[]"),
                Holder::Bits => column_type.starts_with("bit"),
                Holder::LocalTime => {
                    column_type.starts_with("datetime")
                        || column_type.ends_with("without time zone")
                }
            };

            if let Some((_, literal)) = cell.forms.drain(..).find(|(holder, _)| holds(*holder)) {
                cell.literal = literal;
            } else if *capacity == Capacity::Text && cell.literal.parse::<f64>().is_ok() {
                // SQLite would print a number with too few digits for a text column, so the number is quoted.
                cell.literal = self.dialect.string(&cell.literal);
            }
        }
    }

    /// Returns `COLUMN = VALUE` for the cells of the key, or for the others.
    pub(super) fn equations(&self, cells: &[Cell], is_key: bool) -> Vec<String> {
        let equation = |cell: &Cell| {
            let name = self.dialect.name(&cell.name);
            // MySQL compares a FLOAT as a DOUBLE, so `= 0.1` would find no row.
            let is_float = |column: &Column| column.capacity == Capacity::Float32;
            if is_key
                && self.dialect == Dialect::MySql
                && self.column(cell).is_some_and(is_float)
                && let Ok(number) = cell.literal.parse::<f32>()
            {
                return format!("{name} = {:e}", f64::from(number));
            }
            format!("{name} = {}", cell.literal)
        };
        cells
            .iter()
            .filter(|cell| cell.is_key == is_key)
            .map(equation)
            .collect()
    }

    /// Whether a cell's column in PostgreSQL may take different texts for equal, as `citext` and `interval` do.
    pub(super) fn has_spellings(&self, cell: &Cell) -> bool {
        const EXACT: [&str; 9] = [
            "smallint",
            "integer",
            "bigint",
            "numeric(",
            "uuid",
            "text",
            "character",
            "date",
            "time",
        ];
        let is_exact = |column: &Column| {
            EXACT
                .iter()
                .any(|start| column.column_type.starts_with(start))
        };
        self.dialect == Dialect::Postgres
            && self.column(cell).is_some_and(|column| !is_exact(column))
    }

    /// Returns the conditions that a row's key is spelled as these cells are.
    pub(super) fn spellings(&self, key: &[Cell]) -> impl Iterator<Item = String> {
        let loose = key.iter().filter(|cell| self.has_spellings(cell));
        loose.filter_map(|cell| {
            let name = self.dialect.name(&cell.name);
            let of = self.column_type(&cell.name)?;
            Some(format!("{name}::text = ({}::{of})::text", cell.literal))
        })
    }

    /// Fails with this advice if a column would round or truncate its cell.
    pub(super) fn check_values(&self, cells: &[Cell], advice: &str) -> Result<(), Error> {
        for cell in cells {
            if let Some(Column {
                column_type,
                capacity,
                ..
            }) = self.column(cell)
                && capacity.changes(&cell.literal)
            {
                return Err(Error::data(format!(
                    "the column {} of type {column_type} would round or truncate {:.60}; {advice}",
                    cell.name,
                    cell.literal.trim_start_matches('E')
                )));
            }
        }
        Ok(())
    }

    /// Like [`Self::check_values`], for the numbers in MySQL's JSON columns.
    pub(super) fn check_json(&self, cells: &[Cell], advice: &str) -> Result<(), Error> {
        if self.dialect != Dialect::MySql {
            return Ok(());
        }
        for cell in cells {
            if self.column_type(&cell.name) == Some("json")
                && let Some(number) = rounded_in_json(&cell.literal)
            {
                return Err(Error::data(format!(
                    "the column {} of type json would round {number:.60}; {advice}",
                    cell.name
                )));
            }
        }
        Ok(())
    }

    /// Fails unless a MySQL table has the record's key as a unique key. MySQL's upsert names no
    /// key, so with another key it would merge rows or repeat them.
    pub(super) fn check_key(&self, name: &TableName, cells: &[Cell]) -> Result<(), Error> {
        if self.dialect != Dialect::MySql {
            return Ok(());
        }
        let key: BTreeSet<_> = cells
            .iter()
            .filter(|cell| cell.is_key)
            .map(|cell| self.dialect.folded(&cell.name))
            .collect();
        if self.unique_keys.values().any(|known| *known == key) {
            return Ok(());
        }
        Err(Error::new(format!(
            "the table {} has no primary or unique key of ({}), which is the key of the records; change its key",
            self.dialect.table(name),
            Vec::from_iter(key).join(", ")
        )))
    }

    fn column(&self, cell: &Cell) -> Option<&Column> {
        self.columns.get(&self.dialect.folded(&cell.name))
    }
}
