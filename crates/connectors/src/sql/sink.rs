//! The SQL sink: applies a batch in one transaction, in the order of its records.
//!
//! A cell is one column's value as an SQL literal, and a script collects the statements of the transaction. A
//! placeholder is Debezium's stand-in for a large value that an update has left unchanged.
//!
//! Change capture gives each field an id that survives a rename. The sink marks the columns of its own tables with
//! these ids, in their comments, and so follows the source's renames and drops.

use std::collections::HashMap;

use klamm_columns::ids::Series;
use klamm_columns::merges::Merges;
use klamm_columns::plan::{DROPS, FieldTarget, Fields, Plan, Policy};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::Value;
use klamm_connect_api::unstable::{choice, chosen, given};
use klamm_connect_api::{Context, Error, Problem, SinkRecord, SinkTaskContext, Writer};

use super::check;
use super::database::Database;
use super::dialect::{Dialect, TableName};
use super::following::Following;
use super::jdbc::Manner;
use super::row::{Cell, JdbcLayout, KeyMode, Layout};
use super::script::Script;
use super::table::Table;
use super::widening::{self, Widening};
use crate::change::{Change, Typed, key_text};
use crate::names::expand;

/// The characters of a record's key in an error.
const KEY_SHOWN_CHARS_MAX: usize = 100;

pub(crate) struct SqlSink {
    pub(super) database: Database,
    pub(super) layout: Layout,
    /// The table of all records, which a copy's task sets before each write.
    pub(super) fixed_table: Option<TableName>,
    table_format: String,
    /// The listed topics, unless a transform may rename them.
    topics: Vec<String>,
    /// The database of a JDBC URL, with which the name of a table may begin.
    pub(super) catalog: Option<String>,
    /// Set under the class name of Debezium's sink.
    pub(super) debezium: Option<Manner>,
    /// Warns of two topics that share a table.
    pub(super) merges: Merges,
    upserts: bool,
    updates: bool,
    deletes: bool,
    creates: bool,
    evolves: bool,
    drops: bool,
    rounds: bool,
    /// The existing tables. Any error clears it.
    tables: HashMap<TableName, Table>,
    /// Names the last column of this write that has refused a value, or that the sink may not widen.
    advice: Option<String>,
    /// A detached stand-in until `attach` sets the task's context.
    context: SinkTaskContext,
}

impl Writer for SqlSink {
    fn config() -> ConfigDef {
        Database::config()
            .define(
                Setting::string("table.name.format")
                    .default("${topic}")
                    .non_empty()
                    .doc("The table name; it may contain ${topic}, ${schema} and ${table}."),
            )
            .define(choice(
                "insert.mode",
                &["insert", "upsert", "update"],
                "insert, upsert or update.",
            ))
            .define(choice(
                "pk.mode",
                &["none", "kafka", "record_key", "record_value"],
                "Where the primary key comes from: none, kafka, record_key or record_value.",
            ))
            .define(
                Setting::list("pk.fields")
                    .default("")
                    .doc("The columns of the primary key."),
            )
            .define(
                Setting::boolean("delete.enabled")
                    .default("false")
                    .doc("Whether tombstones and delete events delete rows."),
            )
            .define(
                Setting::boolean("auto.create")
                    .default("false")
                    .doc("Creates missing tables."),
            )
            .define(
                Setting::boolean("auto.evolve").default("false").doc(
                    "Whether missing columns are added, and columns are widened and renamed in tables that the \
                     connector created.",
                ),
            )
            .define(
                Setting::boolean(DROPS)
                    .default("false")
                    .doc("With auto.evolve, whether columns dropped in the source are also dropped from tables that \
                        the connector created."),
            )
            .define(
                Setting::boolean("rounding.enabled")
                    .default("false")
                    .doc("Allows columns to round numbers and truncate times."),
            )
            .define(Merges::setting())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Self::with(config, Database::new(config)?, None)
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        // A connection would create SQLite's file.
        if self.creates && self.database.dialect == Dialect::Sqlite {
            return Ok(Vec::new());
        }
        self.connect().await?;

        let finds_rows = self.upserts || self.updates;
        let rights = [
            ("INSERT", !self.updates),
            ("UPDATE", finds_rows),
            ("SELECT", finds_rows || self.deletes),
            ("DELETE", self.deletes),
        ];
        let rights: Vec<_> = rights
            .into_iter()
            .filter_map(|(right, is_needed)| is_needed.then_some(right))
            .collect();
        let key: Vec<_> = self
            .layout
            .key_names
            .iter()
            .map(|name| self.layout.name(name))
            .collect();

        let mut problems = Vec::new();
        for topic in std::mem::take(&mut self.topics) {
            // There is no record here, so a table whose name comes from the record's value cannot be checked.
            let Some(table) = self.table(&topic, &Value::Null)? else {
                continue;
            };
            if self.look_up(&table).await? {
                problems.extend(check::rights(&mut self.database, &table, &rights).await?);
                let key_problem = check::key(&mut self.database, &table, &key).await?;
                if self.upserts {
                    problems.extend(key_problem);
                }
            }
        }

        // `look_up` has left its warnings in the context.
        problems.extend(
            self.context
                .warnings()
                .messages()
                .into_iter()
                .map(Problem::warning),
        );
        Ok(problems)
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.context = context.clone();
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.database.query("SELECT 1".to_owned()).await.map(drop)
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let writing = async {
            let statements = self.statements(records).await?;
            self.database.transact(&statements, &self.context).await
        };
        match writing.await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.diagnose(records, error).await),
        }
    }
}

impl SqlSink {
    /// Returns the statements that write these records, each after a semicolon.
    pub(super) async fn statements(&mut self, records: &[SinkRecord]) -> Result<String, Error> {
        self.advice = None;
        let mut script = Script::default();
        for record in records {
            self.add(record, &mut script).await?;
        }
        Ok(script.finish())
    }

    /// Returns the error of a failed write, with the table, key and column if a single record is at fault.
    pub(super) async fn diagnose(&mut self, records: &[SinkRecord], mut error: Error) -> Error {
        // A batch with a bad record is halved until that one is alone.
        if let [record] = records
            && error.is_data()
        {
            if self.advice.is_none() {
                self.advice = self.find_refusal(record).await;
            }
            error = self.explain(record, error);
        }
        self.tables.clear();
        error
    }

    /// Returns a sink for this database. `jdbc` is set under the class names of Confluent's and Debezium's sinks.
    pub(super) fn with(
        config: &Config,
        database: Database,
        jdbc: Option<JdbcLayout>,
    ) -> Result<Self, Error> {
        let layout = Layout::new(config, database.dialect, jdbc)?;
        let mode = chosen(config, "insert.mode")?;
        let deletes = config.get("delete.enabled")?;
        if mode != "insert" && layout.mode == KeyMode::None {
            return Err(Error::config(format!(
                "insert.mode={mode} needs a primary key; set {}.mode",
                layout.key_prefix
            )));
        }
        if deletes && layout.mode != KeyMode::RecordKey {
            return Err(Error::config(format!(
                "delete.enabled needs {}.mode=record_key",
                layout.key_prefix
            )));
        }

        let table_format: String = config.get("table.name.format")?;
        Ok(Self {
            database,
            layout,
            merges: Merges::new(config, &table_format)?,
            table_format,
            topics: match given(config, "transforms")? {
                None => config.get::<Option<_>>("topics")?.unwrap_or_default(),
                Some(_) => Vec::new(),
            },
            fixed_table: None,
            catalog: None,
            debezium: None,
            upserts: mode == "upsert",
            updates: mode == "update",
            deletes,
            creates: config.get("auto.create")?,
            evolves: config.get("auto.evolve")?,
            drops: config.get::<Option<bool>>(DROPS)? == Some(true),
            rounds: config.get("rounding.enabled")?,
            tables: HashMap::new(),
            advice: None,
            context: SinkTaskContext::detached(),
        })
    }

    /// Has the tables looked up again, since their columns are going to change.
    pub(super) fn forget_tables(&mut self) {
        self.tables.clear();
    }

    /// Returns the table of a record with this value; `None` if it needs no write.
    fn table(&self, topic: &str, value: &Value) -> Result<Option<TableName>, Error> {
        match &self.debezium {
            _ if self.fixed_table.is_some() => Ok(self.fixed_table.clone()),
            Some(manner) => manner
                .table(topic, value)?
                .map(|name| self.jdbc_table(&name))
                .transpose(),
            None if self.layout.jdbc.is_some() => self
                .jdbc_table(&expand(&self.table_format, topic))
                .map(Some),
            None => {
                let TableName(schema, name) = TableName::parse(&self.table_format);
                let schema = schema.map(|schema| expand(&schema, topic));
                Ok(Some(TableName(schema, expand(&name, topic))))
            }
        }
    }

    /// Parses a table's name. For Confluent's sink, the dots of a topic's name also divide the
    /// table's name.
    fn jdbc_table(&self, name: &str) -> Result<TableName, Error> {
        let name = self.layout.name(name);
        match name
            .split('.')
            .map(|part| part.trim_matches(['"', '`']))
            .collect::<Vec<_>>()[..]
        {
            [table] => Ok(TableName(None, table.to_owned())),
            [schema, table] => Ok(TableName(Some(schema.to_owned()), table.to_owned())),
            [catalog, schema, table] if self.catalog.as_deref() == Some(catalog) => {
                Ok(TableName(Some(schema.to_owned()), table.to_owned()))
            }
            _ => Err(Error::new(format!(
                "{name} is not a table in this database; use ${{table}} in table.name.format, or the \
                 transform RegexRouter"
            ))),
        }
    }

    /// Adds a record's statement to the script. The changes of the table that it needs are made at once.
    async fn add(&mut self, record: &SinkRecord, script: &mut Script) -> Result<(), Error> {
        let dialect = self.database.dialect;
        let Some(table) = self.table(&record.topic, &record.value.value)? else {
            return Ok(());
        };
        let TableName(_, bare_name) = &table;
        dialect.check_name(bare_name)?;
        self.note_route(record, &table);
        let exists = self.look_up(&table).await?;
        if !exists && self.upserts {
            self.check_start(record, &table).await?;
        }
        // Only Debezium's sink has `truncate.enabled`. With `None`, `delete.enabled` decides on truncates too.
        let truncates = self.debezium.as_ref().map(|manner| manner.truncates);

        match Change::of(record) {
            Change::Put(row) if self.updates => {
                let mut cells = self.layout.cells(record, Some(row))?;
                cells.retain(|cell| !cell.is_unchanged);
                self.prepare(&table, record, row, &mut cells, script).await?;
                self.update(&table, &mut cells, script)?;
            }
            Change::Put(row) => {
                let mut cells = self.layout.cells(record, Some(row))?;
                // An upsert leaves placeholders out, so that the row keeps its values. But NOT NULL is checked
                // before the conflict, so such a column has its placeholder among the VALUES, and `insert` does not
                // assign it.
                let is_required =
                    |cell: &Cell| self.tables.get(&table).is_some_and(|known| known.requires(&cell.name));
                cells.retain(|cell| !(self.upserts && cell.is_unchanged) || is_required(cell));
                self.prepare(&table, record, row, &mut cells, script).await?;
                self.insert(&table, &mut cells, script)?;
            }
            Change::Truncate if truncates == Some(false) => self.context.warnings().set(
                "truncates",
                "truncates are skipped, so their rows stay; truncate.enabled=true applies them",
            ),
            Change::Truncate if truncates == Some(true) && exists => {
                script.statement(&format!("DELETE FROM {}", dialect.table(&table)));
            }
            Change::Truncate if truncates == Some(true) => {}
            // Only under Confluent's class name is such a delete an error.
            Change::Delete if !self.deletes && self.layout.jdbc.is_some() && self.debezium.is_none() => {
                return Err(Error::data(
                    "the record is a delete; set delete.enabled=true, or filter such records out",
                ));
            }
            _ if !self.deletes => self.context.warnings().set(
                "deletes",
                "tombstones, deletes and truncates are skipped, so their rows stay; delete.enabled=true applies them",
            ),
            // A table that is not created yet has no rows to delete.
            _ if !exists => {}
            Change::Delete => {
                let no_row = None;
                let mut key = self.layout.cells(record, no_row)?;
                // The key is prepared as for an insert: its columns have to hold it, and decide the form of its
                // literals.
                self.widen(&table, &key).await?;
                self.tables[&table].adapt(&mut key);
                let is_key = true;
                let mut conditions = self.tables[&table].equations(&key, is_key);
                if self.fixed_table.is_some() {
                    conditions.extend(self.tables[&table].spellings(&key));
                }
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

    /// Warns if another topic goes to the record's table.
    fn note_route(&mut self, record: &SinkRecord, table: &TableName) {
        if self.fixed_table.is_some() || !self.merges.needs(record) {
            return;
        }

        let dialect = self.database.dialect;
        let shown = |table: &TableName| match dialect {
            Dialect::Sqlite => dialect.folded(&dialect.table(table)),
            _ => dialect.table(table),
        };
        let mut assigned = HashMap::new();
        for partition in self.context.assignment() {
            if let Ok(Some(table)) = self.table(&partition.topic, &Value::Null) {
                assigned.insert(partition.topic, shown(&table));
            }
        }
        self.merges
            .note(&self.context, record, shown(table), |topic| {
                assigned.get(topic).cloned()
            });
    }

    /// Warns if a new table cannot get the rows that retention has deleted from its topic.
    async fn check_start(&mut self, record: &SinkRecord, table: &TableName) -> Result<(), Error> {
        let mut partitions = self.context.assignment();
        partitions.retain(|partition| partition.topic == record.original_topic);

        let starts = self.context.lost_starts(&partitions).await?;
        if let Some((partition, start)) = starts.first_key_value() {
            let name = self.database.dialect.table(table);
            let message = format!(
                "the new table {name} may lack rows: it begins at offset {start} of {partition}, whose earlier records \
                 were deleted. Have the source send all rows again, as a snapshot does, and then restart this task"
            );
            self.context
                .warnings()
                .set(&format!("start of {name}"), &message);
        }
        Ok(())
    }

    /// Returns whether the table exists. Fails if it is missing and may not be created.
    async fn look_up(&mut self, table: &TableName) -> Result<bool, Error> {
        if !self.tables.contains_key(table) {
            let Some(found) = Table::read(&mut self.database, table).await? else {
                let name = self.database.dialect.table(table);
                let missing = format!(
                    "the table {name} does not exist; create it or set {}",
                    self.switch("auto.create")
                );
                return if self.creates {
                    Ok(false)
                } else {
                    Err(Error::new(missing))
                };
            };
            self.tables.insert(table.clone(), found);

            let dialect = self.database.dialect;
            // The query finds a row if the table's engine has no transactions, as MyISAM.
            if dialect == Dialect::MySql
                && !self
                    .database
                    .query(dialect.no_transactions_query(table))
                    .await?
                    .rows
                    .is_empty()
            {
                let name = dialect.table(table);
                let message = format!(
                    "{name} has no transactions, so a repeated write may add rows twice or undo a newer one; use InnoDB"
                );
                self.context.warnings().set(&name, &message);
            }
        }
        Ok(true)
    }

    /// Gives the table the columns that a row's cells need, and the cells the names of their columns.
    async fn prepare(
        &mut self,
        table: &TableName,
        record: &SinkRecord,
        row: Typed<'_>,
        cells: &mut Vec<Cell>,
        script: &mut Script,
    ) -> Result<(), Error> {
        let followed = self
            .tables
            .get(table)
            .and_then(|known| known.followed.as_ref());
        // Renames are looked for only if the schema has ids (a `Series`), and the table has not followed it
        // already. SQLite has no comments for the marks.
        let is_new = self.evolves
            && self.database.dialect != Dialect::Sqlite
            && row.schema != followed
            && row.schema.and_then(Series::of).is_some();
        let Some(mut fields) = is_new.then(|| Fields::of_record(record)).flatten() else {
            self.fit(table, cells).await?;
            return self.widen(table, cells).await;
        };

        // The fields of the key lose their ids, so that their columns are never renamed or dropped.
        for field in &mut fields.list {
            field.name = self.layout.name(&field.name);
            let is_key = cells
                .iter()
                .any(|cell| cell.is_key && cell.name == field.name);
            if is_key {
                field.id = None;
            }
        }
        let following = Following {
            topic: &record.original_topic,
            fields,
            policy: Policy::Follow { drops: self.drops },
        };

        // A record that is older than the columns' names has its fields under earlier ones.
        if let Some(plan) = self.follow(table, &following, script).await? {
            let fields = &following.fields.list;
            cells.retain_mut(|cell| {
                let at = fields.iter().position(|field| field.name == cell.name);
                match at.map(|at| &plan.targets[at]) {
                    Some(FieldTarget::Column { name, .. }) => cell.name.clone_from(name),
                    // The field has no column any more, and the one of its name belongs to another field.
                    Some(FieldTarget::Taken) => return false,
                    Some(FieldTarget::New) | None => {}
                }
                true
            });
        }
        self.fit(table, cells).await?;
        self.widen(table, cells).await?;

        // This marks the new columns.
        let plan = self.follow(table, &following, script).await?;
        // `keeps_names` means that the record is older than the columns' names. Its schema is not remembered, since
        // each such record needs its cells renamed.
        if let Some(known) = self.tables.get_mut(table)
            && plan.is_none_or(|plan| !plan.keeps_names)
        {
            known.followed = row.schema.cloned();
        }
        Ok(())
    }

    /// Renames, drops and marks a table's columns, and returns the plan for the table afterwards.
    /// `None` if the table does not follow these fields.
    async fn follow(
        &mut self,
        name: &TableName,
        following: &Following<'_>,
        script: &mut Script,
    ) -> Result<Option<Plan>, Error> {
        let dialect = self.database.dialect;
        if !self.tables.contains_key(name) || !self.is_own(name).await? {
            return Ok(None);
        }
        let table = &self.tables[name];
        // There is no plan if the columns have the marks of another topic.
        let Some(plan) = following.plan(dialect, table) else {
            return Ok(None);
        };
        if following.statements(dialect, name, table, &plan).is_empty() {
            return Ok(Some(plan));
        }

        // The script's rows have the columns' present names, so they are committed before a rename or a drop.
        if plan.moves_columns() && !script.text.is_empty() {
            let statements = std::mem::take(script).finish();
            self.database.transact(&statements, &self.context).await?;
        }
        let changing = following.apply(&mut self.database, name, &self.context);
        let failed = format!("could not change the columns of {}", dialect.table(name));
        let table = changing.await.retriable(failed)?;

        let plan = following.plan(dialect, &table);
        self.tables.insert(name.clone(), table);
        Ok(plan)
    }

    /// Names the column whose type does not take its value, which PostgreSQL's own error leaves out.
    async fn find_refusal(&mut self, record: &SinkRecord) -> Option<String> {
        let (Dialect::Postgres, Change::Put(row)) = (self.database.dialect, Change::of(record))
        else {
            return None;
        };
        let name = self.table(&record.topic, &record.value.value).ok()??;
        let table = self.tables.get(&name)?;
        let mut cells = self.layout.cells(record, Some(row)).ok()?;
        table.adapt(&mut cells);

        for cell in cells.iter().filter(|cell| !cell.is_unchanged) {
            let Some(of) = table.column_type(&cell.name) else {
                continue;
            };
            // A cast would cut a text that is too long, and a record takes any text for JSON.
            let value = &cell.literal;
            let query = format!(
                "SELECT (({value})::text::{of}) IS NULL AND c IS NULL
                 FROM json_to_record(json_build_object('c', ({value})::text)) AS t(c {of})"
            );
            if let Err(error) = self.database.query(query).await {
                let advice = format!(
                    "The column {} of type {of} rejects the record's value",
                    cell.name
                );
                return error.is_data().then_some(advice);
            }
        }
        None
    }

    /// Creates the table or the columns that the cells need. A null of unknown type needs none and is
    /// dropped.
    async fn fit(&mut self, table: &TableName, cells: &mut Vec<Cell>) -> Result<(), Error> {
        let dialect = self.database.dialect;
        let known = self.tables.get(table);
        let exists = known.is_some();
        let is_known = |cell: &Cell| known.is_some_and(|known| known.has(cell));
        cells.retain(|cell| cell.column_type.is_some() || is_known(cell));

        let missing: Vec<_> = cells.iter().filter(|cell| !is_known(cell)).collect();
        let mut columns = Vec::new();
        for cell in missing {
            // `unpadded` gives a text key of MySQL a collation in which blanks at the end count.
            let column_type = self
                .database
                .unpadded(cell.column_type.as_deref().unwrap_or_default())
                .await?;
            columns.push(format!("{} {column_type}", dialect.name(&cell.name)));
        }
        if cells.is_empty() {
            return Err(Error::data("the record's value has no fields"));
        }
        if columns.is_empty() {
            return Ok(());
        }

        let name = dialect.table(table);
        // `transact` expects a semicolon before each statement. `marking` adds the comment that `is_own` looks for.
        let statements = if !exists {
            let keys = self.names(cells, true);
            if !keys.is_empty() {
                columns.push(format!("PRIMARY KEY ({})", keys.join(", ")));
            }
            format!(
                "; CREATE TABLE IF NOT EXISTS {name} ({}){}",
                columns.join(", "),
                widening::marking(dialect, table)
            )
        } else if self.evolves {
            columns
                .iter()
                .map(|column| format!("; ALTER TABLE {name} ADD COLUMN {column}"))
                .collect()
        } else {
            return Err(Error::data(format!(
                "the table {name} has no column {}; add it or set {}",
                columns[0],
                self.switch("auto.evolve")
            )));
        };

        tracing::info!("running {:?}", statements.trim_start_matches([';', ' ']));
        let failed = format!("could not create or extend {name}");
        // A race with another task shows as a violated constraint of the catalog, which is not the record's
        // fault.
        self.database
            .transact(&statements, &self.context)
            .await
            .retriable(&failed)?;

        // The table is read again for its new columns.
        self.tables.remove(table);
        if self.look_up(table).await? {
            Ok(())
        } else {
            Err(Error::retriable(failed))
        }
    }

    /// Widens the columns that cannot hold their cells, if the sink has created the table.
    async fn widen(&mut self, table: &TableName, cells: &[Cell]) -> Result<(), Error> {
        // A copy gives its columns their types itself.
        if self.fixed_table.is_some() {
            return Ok(());
        }

        let dialect = self.database.dialect;
        let needed = Widening::needed(dialect, &self.tables[table], cells, self.rounds);
        let Some(first) = needed.first() else {
            return Ok(());
        };

        let advice = first.advice(dialect, table);
        if !self.evolves || !self.is_own(table).await? {
            // The database may still take the value, so this is no error yet.
            self.advice = Some(advice);
            return Ok(());
        }

        widening::widen(&mut self.database, table, cells, self.rounds)
            .await
            .retriable(format!("could not widen a column. {advice}"))?;
        self.tables.remove(table);
        if self.look_up(table).await? {
            Ok(())
        } else {
            Err(Error::retriable(format!(
                "{} was dropped",
                dialect.table(table)
            )))
        }
    }

    /// Whether the sink has created this known table. The database is asked once.
    async fn is_own(&mut self, table: &TableName) -> Result<bool, Error> {
        if let Some(is_own) = self.tables[table].is_own {
            return Ok(is_own);
        }
        let is_own = widening::is_marked(&mut self.database, table).await?;
        if let Some(known) = self.tables.get_mut(table) {
            known.is_own = Some(is_own);
        }
        Ok(is_own)
    }

    /// Adds a bad record's table and key to its error, and the column that does not take it.
    fn explain(&self, record: &SinkRecord, error: Error) -> Error {
        let Ok(Some(table)) = self.table(&record.topic, &record.value.value) else {
            return error;
        };

        let mut message = format!("{error} (table {}", self.database.dialect.table(&table));
        if let Some(key) = key_text(record) {
            message += &format!(", key {key:.KEY_SHOWN_CHARS_MAX$}");
        }
        message.push(')');
        if let Some(advice) = &self.advice {
            message += &format!(". {advice}");
        }
        Error::data(message)
    }

    /// Returns the setting that turns on `auto.create` or `auto.evolve` under this class name.
    fn switch(&self, name: &str) -> String {
        if self.debezium.is_some() {
            "schema.evolution=basic".to_owned()
        } else {
            format!("{name}=true")
        }
    }

    /// Adds a row to the script. It joins the open `INSERT` if that has the same columns.
    fn insert(
        &self,
        table: &TableName,
        cells: &mut [Cell],
        script: &mut Script,
    ) -> Result<(), Error> {
        let dialect = self.database.dialect;
        let known = &self.tables[table];
        self.adapt(table, cells)?;
        if self.upserts {
            // MySQL's upsert names no key, so the sink checks that the table has this one.
            known.check_key(table, cells)?;
        }

        let keys = self.names(cells, true);
        let others = self.names(cells, false);
        let head = format!(
            "INSERT INTO {} ({}) {}VALUES ",
            dialect.table(table),
            [&keys[..], &others].concat().join(", "),
            // PostgreSQL would refuse a value for a column that is GENERATED ALWAYS AS IDENTITY.
            if known.has_identity {
                "OVERRIDING SYSTEM VALUE "
            } else {
                ""
            }
        );

        // The cells of the key come first.
        let literals: Vec<_> = cells.iter().map(|cell| cell.literal.as_str()).collect();
        let key = self.upserts.then(|| literals[..keys.len()].join(","));
        // A copy's row takes over the spelling of its key, so that the delete of the old spelling spares it.
        let is_respelled = |cell: &Cell| self.fixed_table.is_some() && known.has_spellings(cell);
        let assigned = cells
            .iter()
            .filter(|cell| (!cell.is_key || is_respelled(cell)) && !cell.is_unchanged);
        let assigned: Vec<_> = assigned.map(|cell| dialect.name(&cell.name)).collect();

        let is_alike = script.head == head && (!self.upserts || script.assigned == assigned);
        // PostgreSQL refuses an upsert that names a row twice.
        if is_alike && key.as_ref().is_none_or(|key| !script.keys.contains(key)) {
            script.text.push(',');
        } else {
            // This ends the open statement with its `tail`, the text after its rows, and forgets its keys.
            script.statement(&head);
            script.head = head;
            script.tail = if self.upserts {
                dialect.upsert(&keys, &assigned)
            } else {
                String::new()
            };
            script.assigned = assigned;
        }

        script.keys.extend(key);
        script.text.extend(["(", &literals.join(","), ")"]);
        Ok(())
    }

    fn update(
        &self,
        table: &TableName,
        cells: &mut [Cell],
        script: &mut Script,
    ) -> Result<(), Error> {
        self.adapt(table, cells)?;
        let assignments = self.tables[table].equations(cells, false);
        let conditions = self.tables[table].equations(cells, true);
        if !assignments.is_empty() {
            let name = self.database.dialect.table(table);
            script.statement(&format!(
                "UPDATE {name} SET {} WHERE {}",
                assignments.join(", "),
                conditions.join(" AND ")
            ));
        }
        Ok(())
    }

    /// Gives each literal the form for its column's type. Fails if a column would round it, unless that is allowed.
    fn adapt(&self, table: &TableName, cells: &mut [Cell]) -> Result<(), Error> {
        let known = &self.tables[table];
        known.adapt(cells);
        if self.fixed_table.is_some() {
            // A copy chooses its columns' types, and never rounds.
            let advice = "round the value in the source, or add the column to --exclude-columns and resync the table";
            known.check_json(cells, advice)?;
            known.check_values(cells, advice)
        } else if self.rounds {
            Ok(())
        } else {
            known.check_values(cells, "change its type or set rounding.enabled=true")
        }
    }

    /// Returns the quoted names of the key's columns, or those of the others.
    fn names(&self, cells: &[Cell], is_key: bool) -> Vec<String> {
        cells
            .iter()
            .filter(|cell| cell.is_key == is_key)
            .map(|cell| self.database.dialect.name(&cell.name))
            .collect()
    }
}
