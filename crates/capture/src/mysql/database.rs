//! The server that is captured: its settings, its tables, and further connections to it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klamm_connect_api::{Context, Error};

use super::binlog::{FilePosition, GtidSet, Log, Query, ReadOptions};
use super::ddl::{self, Body, ForeignKey, Session, Statement};
use super::schema::definition::Definition;
use super::settings::Capture;
use super::table::{Table, qualified};
use super::types::charset::Charsets;
use super::wire::{Connection, DecodeError, columns, text};
use crate::engine::Name;
use crate::limits::CHUNK_LOCK_TIMEOUT;

const VARIABLES: &str = "'log_bin', 'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'gtid_mode', \
                         'binlog_row_value_options', 'lower_case_table_names', 'log_slave_updates', \
                         'log_replica_updates', 'binlog_expire_logs_seconds', 'innodb_native_foreign_keys'";
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(400);
const SYNTAX_ERROR: u16 = 1064;
/// A table or its database is missing.
const MISSING: [u16; 2] = [1146, 1049];
/// The server's codes for a table or column that the user may not read.
pub(super) const DENIED: [u16; 2] = [1142, 1143];

pub(super) struct Database<'c> {
    pub(super) capture: &'c Capture,
    pub(super) connection: Connection,
    /// MySQL's `server_uuid`, or MariaDB's `server_id`.
    pub(super) id: String,
    pub(super) charsets: Charsets,
    variables: BTreeMap<String, String>,
    pinged_at: Instant,
}

/// A table as the server shows it now.
#[derive(PartialEq)]
pub(super) struct CurrentTable {
    /// `None` if the statement is not understood.
    pub(super) definition: Option<Definition>,
    pub(super) statement: String,
}

impl<'c> Database<'c> {
    pub(super) async fn open(capture: &'c Capture) -> Result<Self, Error> {
        let mut connection = capture.server.connect().await?;
        // With the server's default, a chunk might see changes that are never committed, or lock its rows.
        connection
            .query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            .await?;

        let rows = connection
            .query(&format!(
                "SHOW GLOBAL VARIABLES WHERE Variable_name IN ({VARIABLES})"
            ))
            .await?;
        let variables = rows
            .into_iter()
            .map(columns)
            .map(|[name, value]| (name, value))
            .collect();

        let id = identify(&mut connection).await?;
        let charsets = Charsets::new(&mut connection).await?;
        Ok(Self {
            capture,
            connection,
            id,
            charsets,
            variables,
            pinged_at: Instant::now(),
        })
    }

    /// Returns a global setting as it was at the start. It is empty if the server has no such setting.
    pub(super) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    pub(super) fn is_mariadb(&self) -> bool {
        self.connection.is_mariadb
    }

    pub(super) fn has_gtids(&self) -> bool {
        self.is_mariadb() || self.variable("gtid_mode") == "ON"
    }

    /// Since MySQL 9.6 the binlog has the changes that foreign keys make, unless InnoDB is told to make them.
    pub(super) fn logs_cascades(&self) -> bool {
        self.variable("innodb_native_foreign_keys") == "OFF"
    }

    /// Fails if the server is shutting down. MySQL would wait ten seconds for an idle connection and a replica.
    pub(super) async fn ping(&mut self) -> Result<(), Error> {
        if self.pinged_at.elapsed() >= PING_INTERVAL {
            self.pinged_at = Instant::now();
            self.connection.query("DO 0").await?;
        }
        Ok(())
    }

    /// Opens another connection. Behind one address there may be several servers, whose positions differ.
    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        let mut connection = self.capture.server.connect().await?;
        if identify(&mut connection).await? != self.id {
            return Err(Error::new(
                "a different server now responds at the database's address",
            ));
        }
        Ok(connection)
    }

    /// Opens the binlog after the given GTIDs, or without them at the given position.
    pub(super) async fn log(
        &self,
        place: &FilePosition,
        gtids: Option<&GtidSet>,
        reading: ReadOptions,
    ) -> Result<Log, Error> {
        Log::open(self.connect().await?, place, gtids, reading).await
    }

    /// Returns the end of the binlog.
    pub(super) async fn end(&mut self) -> Result<FilePosition, Error> {
        let [file, pos] = self
            .renamed("SHOW MASTER STATUS", "SHOW BINARY LOG STATUS")
            .await?;
        Ok(FilePosition {
            file,
            pos: pos.parse().context("the server writes no binlog")?,
        })
    }

    /// Returns the lists `binlog_do_db` and `binlog_ignore_db`.
    pub(super) async fn log_filters(&mut self) -> Result<[String; 2], Error> {
        let [_, _, only, never] = self
            .renamed("SHOW MASTER STATUS", "SHOW BINARY LOG STATUS")
            .await?;
        Ok([only, never])
    }

    pub(super) async fn is_replica(&mut self) -> bool {
        // MariaDB shows a replica's status only with the right SLAVE MONITOR, but it shows this
        // count to every user.
        let running = self
            .connection
            .first("SHOW GLOBAL STATUS LIKE 'Slaves_running'")
            .await;
        if running.is_ok_and(|[_, count]| count.parse::<u32>().is_ok_and(|count| count > 0)) {
            return true;
        }
        let status = self
            .renamed("SHOW SLAVE STATUS", "SHOW REPLICA STATUS")
            .await;
        status.is_ok_and(|[state]| !state.is_empty())
    }

    /// Runs a statement that MySQL 8.4 knows only by a new name.
    async fn renamed<const N: usize>(
        &mut self,
        old: &str,
        new: &str,
    ) -> Result<[String; N], Error> {
        match self.connection.first(old).await {
            Err(_) if self.connection.error_code == SYNTAX_ERROR => {
                self.connection.first(new).await
            }
            answer => answer,
        }
    }

    /// Returns each file of the binlog with its size, the oldest first.
    pub(super) async fn files(&mut self) -> Result<Vec<FilePosition>, Error> {
        let rows = self
            .connection
            .query("SHOW BINARY LOGS")
            .await?
            .into_iter()
            .map(columns);
        rows.map(|[file, size]| {
            Ok(FilePosition {
                file,
                pos: size.parse().map_err(|_| DecodeError)?,
            })
        })
        .collect()
    }

    /// Returns the set that an expression has as its value.
    pub(super) async fn gtids(&mut self, expression: &str) -> Result<GtidSet, Error> {
        let [text] = self
            .connection
            .first(&format!("SELECT {expression}"))
            .await?;
        Ok(GtidSet::parse(&text).ok_or(DecodeError)?)
    }

    /// Returns the chosen tables, as far as the user may see them, each with its engine.
    pub(super) async fn tables(
        &mut self,
        is_chosen: fn(&Capture, &Name) -> Result<bool, Error>,
    ) -> Result<BTreeMap<Name, String>, Error> {
        let query = "SELECT table_schema, table_name, engine FROM information_schema.tables \
                     WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema <> 'performance_schema'";
        let mut tables = BTreeMap::new();
        for [database, table, engine] in
            self.connection.query(query).await?.into_iter().map(columns)
        {
            let name = (self.folded(database), self.folded(table));
            if is_chosen(self.capture, &name)? {
                tables.insert(name, engine);
            }
        }
        Ok(tables)
    }

    /// Whether the table has no rows now. False if the server does not say so at once.
    pub(super) async fn is_empty(&mut self, name: &Name) -> Result<bool, Error> {
        let timeout_s = CHUNK_LOCK_TIMEOUT.as_secs();
        self.connection
            .query(&format!("SET SESSION lock_wait_timeout = {timeout_s}"))
            .await?;

        let query = format!("SELECT 1 FROM {} LIMIT 1", qualified(name));
        let is_empty = match self.connection.query(&query).await {
            Err(_) if self.connection.error_code != 0 => false,
            rows => rows?.is_empty(),
        };

        // Without autocommit the query has begun a transaction, whose lock would hold migrations up.
        self.connection.query("ROLLBACK").await?;
        self.connection
            .query("SET SESSION lock_wait_timeout = DEFAULT")
            .await?;
        Ok(is_empty)
    }

    /// Gives a copy's status the server's estimate of a table's rows, unless it has that.
    pub(super) async fn estimate(&mut self, name: &Name) -> Result<(), Error> {
        let coverage = &self.capture.common.coverage;
        if !coverage.lacks_estimate(name) {
            return Ok(());
        }

        // Unlike information_schema, the optimizer has no cache that is a day old.
        let query = format!(
            "EXPLAIN FORMAT=TRADITIONAL SELECT * FROM {}",
            qualified(name)
        );
        let rows = match self.connection.first::<10>(&query).await {
            Err(_) if self.connection.error_code != 0 => String::new(),
            // MariaDB has no column for the partitions.
            plan => plan?[if self.is_mariadb() { 8 } else { 9 }].clone(),
        };
        coverage.note_estimate(name, rows.parse().unwrap_or(0));
        Ok(())
    }

    /// Returns the default character set of each database.
    pub(super) async fn databases(&mut self) -> Result<BTreeMap<String, String>, Error> {
        let query =
            "SELECT schema_name, default_character_set_name FROM information_schema.schemata";
        let rows = self.connection.query(query).await?.into_iter().map(columns);
        Ok(rows
            .map(|[name, charset]| (self.folded(name), charset))
            .collect())
    }

    /// `None` if there is no such table.
    pub(super) async fn show(&mut self, name: &Name) -> Result<Option<CurrentTable>, Error> {
        let [_, statement] = match self
            .connection
            .first(&format!("SHOW CREATE TABLE {}", qualified(name)))
            .await
        {
            Err(_) if MISSING.contains(&self.connection.error_code) => return Ok(None),
            answer => answer?,
        };

        // The shown statement names the table's character set, so the database's is not needed.
        let database_charset = None;
        let mut definition = match ddl::parse(&statement, &self.session()) {
            Statement::Create {
                body: Body::Items(items),
                ..
            } => Definition::created(&items, database_charset),
            _ => None,
        };

        // The statement has `?` for each character of four bytes in the options of an ENUM or SET.
        for column in definition
            .iter_mut()
            .flat_map(|definition| &mut definition.columns)
        {
            let has_four_bytes = matches!(
                column.charset.as_deref(),
                Some("utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030")
            );
            column.may_have_lost_options = has_four_bytes && !column.options.is_empty();
        }

        Ok(Some(CurrentTable {
            definition,
            statement,
        }))
    }

    /// Returns the foreign keys that change a table's rows today. A table that the user may not see has none.
    pub(super) async fn cascading_keys(&mut self, name: &Name) -> Result<Vec<ForeignKey>, Error> {
        let shown = match self.show(name).await {
            Err(_) if DENIED.contains(&self.connection.error_code) => None,
            shown => shown?,
        };
        let session = Session {
            database: name.0.clone(),
            ..self.session()
        };
        let keys = shown.map(|shown| ddl::cascading_keys(&shown.statement, &session));
        Ok(keys.unwrap_or_default())
    }

    /// Prepares the events of a table. An error of the kind `data` concerns only this table.
    pub(super) async fn table(
        &mut self,
        name: &Name,
        definition: &Definition,
    ) -> Result<Table, Error> {
        for column in definition
            .columns
            .iter()
            .filter(|column| column.stores_text())
        {
            self.learn_charset(column.charset.as_deref()).await?;
        }
        Table::new(self.capture, name, definition, &self.charsets)
    }

    pub(super) async fn learn_charset(&mut self, name: Option<&str>) -> Result<(), Error> {
        if let Some(name) = name
            && self.charsets.get(name).is_none()
        {
            self.charsets.fetch(&mut self.connection, name).await?;
        }
        Ok(())
    }

    /// Returns the text of a statement of the binlog, and its meaning.
    pub(super) async fn statement(
        &mut self,
        query: &Query<'_>,
    ) -> Result<(String, Statement), Error> {
        let name = |collation| self.charsets.name_of(collation).map(str::to_owned);
        let (client, server_charset) = query
            .collations
            .map(|(client, server)| (name(client), name(server)))
            .unwrap_or_default();
        let client = if query.text.is_ascii() { None } else { client };
        self.learn_charset(client.as_deref()).await?;
        let decoded = client.and_then(|name| self.charsets.get(&name)?.decode(query.text));
        let statement = decoded.unwrap_or_else(|| text(query.text));

        let database = self.folded(text(query.database));
        let meaning = ddl::parse(
            &statement,
            &Session {
                database,
                sql_mode: query.sql_mode,
                server_charset,
                ..self.session()
            },
        );
        Ok((statement, meaning))
    }

    fn session(&self) -> Session {
        let folds_names = self.variable("lower_case_table_names") != "0";
        Session {
            is_mariadb: self.is_mariadb(),
            folds_names,
            ..Session::default()
        }
    }

    /// Returns a name in lower case if the server ignores the case of names.
    pub(super) fn folded(&self, name: String) -> String {
        if self.variable("lower_case_table_names") == "0" {
            name
        } else {
            name.to_lowercase()
        }
    }
}

async fn identify(connection: &mut Connection) -> Result<String, Error> {
    let query = if connection.is_mariadb {
        "SELECT @@global.server_id"
    } else {
        "SELECT @@global.server_uuid"
    };
    connection.first(query).await.map(|[id]| id)
}
