//! The SQL sink: applies a batch in one transaction, in the order of its records.

use std::collections::{HashMap, HashSet};

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error, SinkRecord, Writer};

use super::database::Database;
use super::dialect::{COLLATION_QUERY, PADDED_COLLATION, TableName};
use super::row::{Cell, KeyMode, Layout};
use super::table::Table;
use crate::change::Change;
use crate::names::expand;

pub(crate) struct SqlSink {
    database: Database,
    layout: Layout,
    table: TableName,
    upserts: bool,
    deletes: bool,
    creates: bool,
    evolves: bool,
    rounds: bool,
    /// The existing tables. Any error clears it.
    tables: HashMap<TableName, Table>,
}

impl Writer for SqlSink {
    fn config() -> ConfigDef {
        let key_mode = Setting::string("pk.mode").default("none").one_of(&[
            "none",
            "kafka",
            "record_key",
            "record_value",
        ]);
        Database::config()
            .define(
                Setting::string("table.name.format")
                    .default("${topic}")
                    .non_empty()
                    .doc("The table; it may hold ${topic} or ${table}."),
            )
            .define(
                Setting::string("insert.mode")
                    .default("insert")
                    .one_of(&["insert", "upsert"])
                    .doc("insert or upsert."),
            )
            .define(
                key_mode.doc("Where the primary key comes from: none, kafka, record_key or record_value."),
            )
            .define(Setting::list("pk.fields").default("").doc("The columns of the primary key."))
            .define(
                Setting::boolean("delete.enabled")
                    .default("false")
                    .doc("Tombstones and delete events delete rows."),
            )
            .define(Setting::boolean("auto.create").default("false").doc("Creates missing tables."))
            .define(Setting::boolean("auto.evolve").default("false").doc("Adds missing columns."))
            .define(
                Setting::boolean("rounding.enabled")
                    .default("false")
                    .doc("Lets columns round numbers and cut times."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let database = Database::new(config)?;
        let layout = Layout::new(config, database.dialect)?;
        let (upserts, deletes) =
            (config.get::<String>("insert.mode")? == "upsert", config.get("delete.enabled")?);
        if upserts && layout.mode == KeyMode::None {
            return Err(Error::config("insert.mode=upsert needs a primary key; set pk.mode"));
        }
        if deletes && layout.mode != KeyMode::RecordKey {
            return Err(Error::config("delete.enabled needs pk.mode=record_key"));
        }
        let (table, tables) = (TableName::parse(&config.get::<String>("table.name.format")?), HashMap::new());
        Ok(Self {
            database,
            layout,
            table,
            upserts,
            deletes,
            creates: config.get("auto.create")?,
            evolves: config.get("auto.evolve")?,
            rounds: config.get("rounding.enabled")?,
            tables,
        })
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.database.query("SELECT 1".to_owned()).await.map(drop)
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let outcome = async {
            let mut script = Script::default();
            for record in records {
                self.add(record, &mut script).await?;
            }
            self.database.transact(&script.finish()).await
        };
        outcome.await.inspect_err(|_| self.tables.clear())
    }
}

impl SqlSink {
    async fn add(&mut self, record: &SinkRecord, script: &mut Script) -> Result<(), Error> {
        let dialect = self.database.dialect;
        let table = TableName(self.table.0.clone(), expand(&self.table.1, &record.topic));
        dialect.check_name(&table.1)?;
        let exists = self.look_up(&table).await?;
        match Change::of(record) {
            Change::Put(row) => {
                let mut cells = self.layout.cells(record, Some(row))?;
                // NOT NULL is checked before the conflict, so there a placeholder is offered and never assigned.
                let is_required =
                    |cell: &Cell| self.tables.get(&table).is_some_and(|known| known.requires(cell));
                cells.retain(|cell| !(self.upserts && cell.is_unchanged) || is_required(cell));
                self.fit(&table, &mut cells).await?;
                self.insert(&table, &mut cells, script)?;
            }
            _ if !self.deletes || !exists => {}
            Change::Delete => {
                let mut key = self.layout.cells(record, None)?;
                self.tables[&table].adapt(&mut key);
                let conditions: Vec<_> = key
                    .iter()
                    .map(|cell| format!("{} = {}", dialect.name(&cell.name), cell.literal))
                    .collect();
                script.statement(&format!(
                    "DELETE FROM {} WHERE {}",
                    dialect.table(&table),
                    conditions.join(" AND ")
                ));
            }
            Change::Truncate => script.statement(&format!("DELETE FROM {}", dialect.table(&table))),
        }
        Ok(())
    }

    /// Returns whether the table exists. Fails if it is missing and may not be created.
    async fn look_up(&mut self, table: &TableName) -> Result<bool, Error> {
        if !self.tables.contains_key(table) {
            let Some(found) = Table::read(&mut self.database, table).await? else {
                let name = self.database.dialect.table(table);
                let missing = format!("the table {name} does not exist; create it or set auto.create=true");
                return if self.creates { Ok(false) } else { Err(Error::new(missing)) };
            };
            self.tables.insert(table.clone(), found);
        }
        Ok(true)
    }

    /// Creates the table or the columns that the cells need. A null of unknown type needs none and is
    /// dropped.
    async fn fit(&mut self, table: &TableName, cells: &mut Vec<Cell>) -> Result<(), Error> {
        let (dialect, known) = (self.database.dialect, self.tables.get(table));
        let (exists, is_known) = (known.is_some(), |cell: &Cell| known.is_some_and(|known| known.has(cell)));
        cells.retain(|cell| cell.column_type.is_some() || is_known(cell));
        let missing: Vec<_> = cells.iter().filter(|cell| !is_known(cell)).collect();
        let mut columns = Vec::new();
        for cell in missing {
            let column_type = self.unpadded(cell.column_type.as_deref().unwrap_or_default()).await?;
            columns.push(format!("{} {column_type}", dialect.name(&cell.name)));
        }
        let name = dialect.table(table);
        let statements = match exists {
            _ if cells.is_empty() => return Err(Error::data("its value has no fields")),
            _ if columns.is_empty() => return Ok(()),
            false => {
                let keys = self.names(cells, true);
                columns.extend((!keys.is_empty()).then(|| format!("PRIMARY KEY ({})", keys.join(", "))));
                format!("; CREATE TABLE IF NOT EXISTS {name} ({})", columns.join(", "))
            }
            true if self.evolves => {
                columns.iter().map(|column| format!("; ALTER TABLE {name} ADD COLUMN {column}")).collect()
            }
            true => {
                return Err(Error::data(format!(
                    "the table {name} has no column {}; add it or set auto.evolve=true",
                    columns[0]
                )));
            }
        };
        tracing::info!("running {:?}", statements.trim_start_matches([';', ' ']));
        let failed = format!("could not create or extend {name}");
        // A race with another task shows as a violated constraint of the catalog, which is not the record's
        // fault.
        self.database.transact(&statements).await.retriable(&failed)?;
        self.tables.remove(table);
        if self.look_up(table).await? { Ok(()) } else { Err(Error::retriable(failed)) }
    }

    /// Gives the type of a MySQL text key a collation in which blanks at the end count.
    async fn unpadded(&mut self, column_type: &str) -> Result<String, Error> {
        let Some(start) = column_type.strip_suffix(PADDED_COLLATION) else {
            return Ok(column_type.to_owned());
        };
        let rows = self.database.query(COLLATION_QUERY.to_owned()).await?.rows;
        let found = rows.iter().flatten().flatten().next();
        Ok(format!("{start}{}", found.map_or(PADDED_COLLATION.into(), |name| String::from_utf8_lossy(name))))
    }

    fn insert(&self, table: &TableName, cells: &mut [Cell], script: &mut Script) -> Result<(), Error> {
        let (dialect, known) = (self.database.dialect, &self.tables[table]);
        known.adapt(cells);
        if !self.rounds {
            known.check_values(cells)?;
        }
        if self.upserts {
            known.check_key(table, cells)?;
        }
        let (keys, others) = (self.names(cells, true), self.names(cells, false));
        let head = format!(
            "INSERT INTO {} ({}) {}VALUES ",
            dialect.table(table),
            [&keys[..], &others].concat().join(", "),
            if known.has_identity { "OVERRIDING SYSTEM VALUE " } else { "" }
        );
        let literals: Vec<_> = cells.iter().map(|cell| cell.literal.as_str()).collect();
        let key = self.upserts.then(|| literals[..keys.len()].join(","));
        let assigned = cells.iter().filter(|cell| !cell.is_key && !cell.is_unchanged);
        let assigned: Vec<_> = assigned.map(|cell| dialect.name(&cell.name)).collect();
        let is_alike = script.head == head && (!self.upserts || script.assigned == assigned);
        // PostgreSQL refuses an upsert that names a row twice.
        if is_alike && key.as_ref().is_none_or(|key| !script.keys.contains(key)) {
            script.text.push(',');
        } else {
            script.statement(&head);
            (script.head, script.tail) =
                (head, if self.upserts { dialect.upsert(&keys, &assigned) } else { String::new() });
            script.assigned = assigned;
        }
        script.keys.extend(key);
        script.text.extend(["(", &literals.join(","), ")"]);
        Ok(())
    }

    fn names(&self, cells: &[Cell], is_key: bool) -> Vec<String> {
        cells
            .iter()
            .filter(|cell| cell.is_key == is_key)
            .map(|cell| self.database.dialect.name(&cell.name))
            .collect()
    }
}

/// The statements of a transaction. The last one may be an `INSERT` that takes further rows.
#[derive(Default)]
struct Script {
    text: String,
    /// The open `INSERT`: its text before and after the rows, and their keys.
    head: String,
    tail: String,
    keys: HashSet<String>,
    /// The columns that it updates.
    assigned: Vec<String>,
}

impl Script {
    fn statement(&mut self, start: &str) {
        let Self { text, tail, .. } = std::mem::take(self);
        self.text = text + &tail + ";\n" + start;
    }

    fn finish(self) -> String {
        self.text + &self.tail
    }
}
