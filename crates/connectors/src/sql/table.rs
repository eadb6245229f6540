//! An existing table as the sink has to know it, and the checks of a row against it.

use std::collections::{BTreeSet, HashMap};

use klamm_connect_api::Error;

use super::capacity::Capacity;
use super::database::{Cells, Database};
use super::dialect::{Dialect, TableName};
use super::row::Cell;

pub(super) struct Table {
    dialect: Dialect,
    /// By folded name, each with its type as the database prints it.
    columns: HashMap<String, (String, Capacity)>,
    /// The folded names of the columns that are `NOT NULL`.
    required: BTreeSet<String>,
    /// It has a column that is `GENERATED ALWAYS AS IDENTITY`.
    pub(super) has_identity: bool,
    /// MySQL's unique keys by name. The other databases check an upsert's key themselves.
    unique_keys: HashMap<String, BTreeSet<String>>,
}

impl Table {
    /// `None` if the table does not exist.
    pub(super) async fn read(database: &mut Database, name: &TableName) -> Result<Option<Self>, Error> {
        let dialect = database.dialect;
        let text = |row: &Cells, index: usize| {
            String::from_utf8_lossy(row.get(index).and_then(Option::as_deref).unwrap_or_default())
                .into_owned()
        };
        let mut table = Self {
            dialect,
            columns: HashMap::new(),
            required: BTreeSet::new(),
            has_identity: false,
            unique_keys: HashMap::new(),
        };
        for row in database.query(dialect.columns_query(name)).await?.rows {
            let (capacity, column_type) = (Capacity::new(dialect, &text(&row, 1)), text(&row, 1));
            table.columns.insert(dialect.folded(&text(&row, 0)), (column_type, capacity));
            table.required.extend((text(&row, 2) == "1").then(|| dialect.folded(&text(&row, 0))));
            table.has_identity |= text(&row, 3) == "a";
        }
        if dialect == Dialect::MySql {
            for row in database.query(dialect.unique_keys_query(name)).await?.rows {
                table.unique_keys.entry(text(&row, 0)).or_default().insert(dialect.folded(&text(&row, 1)));
            }
        }
        Ok(Some(table).filter(|table| !table.columns.is_empty()))
    }

    pub(super) fn has(&self, cell: &Cell) -> bool {
        self.column(cell).is_some()
    }

    pub(super) fn requires(&self, cell: &Cell) -> bool {
        self.required.contains(&self.dialect.folded(&cell.name))
    }

    /// Writes each literal in the form that its column stores exactly.
    pub(super) fn adapt(&self, cells: &mut [Cell]) {
        for cell in cells {
            let Some((column_type, capacity)) = self.column(cell) else { continue };
            // MariaDB's JSON is a LONGTEXT.
            let is_json = matches!(column_type.as_str(), "json" | "jsonb" | "longtext");
            let holds = |raw: &String| if raw.contains('{') { is_json } else { capacity.is_integer() };
            if let Some(raw) = cell.raw.take().filter(holds) {
                cell.literal = raw;
            } else if *capacity == Capacity::Text && cell.literal.parse::<f64>().is_ok() {
                cell.literal = self.dialect.string(&cell.literal);
            }
        }
    }

    pub(super) fn check_values(&self, cells: &[Cell]) -> Result<(), Error> {
        cells.iter().try_for_each(|cell| match self.column(cell) {
            Some((column_type, capacity)) if capacity.changes(&cell.literal) => Err(Error::data(format!(
                "the column {} of type {column_type} would round or cut {:.60}; change its type or set \
                 rounding.enabled=true",
                cell.name,
                cell.literal.trim_start_matches('E')
            ))),
            _ => Ok(()),
        })
    }

    /// MySQL's upsert names no key. With another key than the record's, it would merge rows or repeat them.
    pub(super) fn check_key(&self, name: &TableName, cells: &[Cell]) -> Result<(), Error> {
        if self.dialect != Dialect::MySql {
            return Ok(());
        }
        let key: BTreeSet<_> =
            cells.iter().filter(|it| it.is_key).map(|it| self.dialect.folded(&it.name)).collect();
        if self.unique_keys.values().any(|known| *known == key) {
            return Ok(());
        }
        Err(Error::new(format!(
            "the table {} has no primary or unique key of ({}), which is the key of the records; change its key",
            self.dialect.table(name),
            Vec::from_iter(key).join(", ")
        )))
    }

    fn column(&self, cell: &Cell) -> Option<&(String, Capacity)> {
        self.columns.get(&self.dialect.folded(&cell.name))
    }
}
