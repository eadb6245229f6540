//! The state that a copy keeps in its target: for each topic, the layout of its table and the next offset.
//!
//! The state is committed with the rows that it describes, so a target that is restored or fails over tells where its
//! tables really are. Each transaction first locks the topic's row and checks its version. That notices such a
//! target at once, and fences a worker that has lost the topic.

use std::collections::{HashMap, HashSet};

use klamm_columns::copy::OWN_TABLES;
use klamm_connect_api::{Context, Error};
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, TableName};

/// The version of a state that has no row yet.
pub(super) const UNSTORED: i64 = 0;

/// The row of one topic. This is a stored format.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct State {
    pub(super) topic: String,
    /// Each transaction gives it another value. It is no counter, since a restored target would count anew.
    pub(super) version: i64,
    /// The table that is being written has all records before this offset.
    pub(super) offset: i64,
    pub(super) tables: Tables,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Tables {
    /// See `Destination::run`.
    pub(super) run: String,
    /// The topic in which the offset counts.
    pub(super) topic_id: Option<String>,
    /// The table that readers use. `None` before it is created.
    pub(super) served: Option<Layout>,
    /// While this is set, the records go to a shadow table, and the served one stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rebuild: Option<Rebuild>,
    /// MySQL commits DDL by itself, so this is stored before. While it is set, the layouts may be wrong.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_changing: bool,
    /// The served table has had a foreign key with an action, which may have changed its rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_had_cascade: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Rebuild {
    /// `None` before the shadow table is created.
    pub(super) shadow: Option<Layout>,
    /// The shadow table must have the records before this offset, so that readers never go back in time.
    pub(super) end_offset: i64,
    /// The source has said that the shadow table has got all rows.
    pub(super) is_complete: bool,
    /// A foreign key that the account cannot see references the served table, so that table must not be replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_referenced: bool,
}

/// The rows of a topic that the target has refused, by the hashes of their keys.
#[derive(Default)]
pub(super) struct Refusals {
    pub(super) keys: HashSet<i64>,
    /// The reason of one of them.
    pub(super) example: String,
}

/// Returns the version of each topic's state. Creates the state's tables if they are missing.
pub(super) async fn versions(database: &mut Database) -> Result<HashMap<String, i64>, Error> {
    let query = format!("SELECT topic, version FROM {OWN_TABLES}");
    let found = match database.query(query.clone()).await {
        Err(_) if database.refusal.is_some() => {
            create_tables(database).await?;
            database.query(query).await?
        }
        found => found?,
    };

    let rows = found.rows.iter();
    rows.map(|row| Ok((cell_text(row, 0), number(&cell_text(row, 1))?)))
        .collect()
}

async fn create_tables(database: &mut Database) -> Result<(), Error> {
    let (topic, text, engine) = match database.dialect {
        Dialect::Postgres => ("text", "text", ""),
        _ => (
            "VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin",
            "LONGTEXT CHARACTER SET utf8mb4",
            " ENGINE = InnoDB",
        ),
    };
    // The table that is looked for comes last, so the other one exists whenever that does.
    let statements = format!(
        "CREATE TABLE IF NOT EXISTS {OWN_TABLES}_refused (
             topic {topic}, key_hash BIGINT, reason {text} NOT NULL, retry {text},
             PRIMARY KEY (topic, key_hash)){engine};
         CREATE TABLE IF NOT EXISTS {OWN_TABLES} (
             topic {topic} PRIMARY KEY, version BIGINT NOT NULL, next_offset BIGINT NOT NULL,
             layouts {text} NOT NULL){engine}"
    );
    let created = database.query(statements).await;
    created
        .map(drop)
        .retriable(format!("could not create the table {OWN_TABLES}"))
}

fn number(text: &str) -> Result<i64, Error> {
    text.parse().map_err(|_| {
        Error::new(format!(
            "the table {OWN_TABLES} has the invalid number {text:.40}"
        ))
    })
}

impl State {
    /// `None` if the target has no state for the topic.
    pub(super) async fn read(database: &mut Database, topic: &str) -> Result<Option<Self>, Error> {
        let query = format!(
            "SELECT version, next_offset, layouts FROM {OWN_TABLES} WHERE topic = {}",
            database.dialect.string(topic)
        );
        let Some(row) = database.query(query).await?.rows.pop() else {
            return Ok(None);
        };

        let tables = serde_json::from_str(&cell_text(&row, 2));
        Ok(Some(Self {
            topic: topic.to_owned(),
            version: number(&cell_text(&row, 0))?,
            offset: number(&cell_text(&row, 1))?,
            tables: tables.context(format!(
                "the table {OWN_TABLES} has an invalid row for {topic}"
            ))?,
        }))
    }

    /// Returns the layout of the table that gets the records. `None` before that is created.
    pub(super) fn written(&self) -> Option<&Layout> {
        match &self.tables.rebuild {
            Some(rebuild) => rebuild.shadow.as_ref(),
            None => self.tables.served.as_ref(),
        }
    }

    /// Returns the name of the table that gets the records.
    pub(super) fn written_name(&self, served: &TableName) -> TableName {
        match self.tables.rebuild {
            Some(_) => self.helper_name(served, "new"),
            None => served.clone(),
        }
    }

    /// Returns the name of one of the sink's own tables beside the served one.
    pub(super) fn helper_name(&self, TableName(schema, _): &TableName, role: &str) -> TableName {
        let hash = twox_hash::XxHash3_64::oneshot(self.topic.as_bytes());
        TableName(schema.clone(), format!("{OWN_TABLES}_{role}_{hash:016x}"))
    }

    /// Starts a transaction, and fails unless the target still has this state.
    pub(super) async fn lock(&self, database: &mut Database) -> Result<(), Error> {
        // The `INSERT` of a first state fails if there is one already.
        if self.version == UNSTORED {
            return database.begin("").await.map(drop);
        }

        let query = format!(
            "; SELECT version FROM {OWN_TABLES} WHERE topic = {} FOR UPDATE",
            database.dialect.string(&self.topic)
        );
        let row = database.begin(&query).await?.rows.pop();
        if row.is_some_and(|row| cell_text(&row, 0) == self.version.to_string()) {
            return Ok(());
        }
        database.disconnect();
        Err(Error::retriable(
            "the target database was restored, or another task is writing to the table",
        ))
    }

    /// Runs statements, each of which begins with a semicolon, stores the new state, and commits. The state must be
    /// [locked](Self::lock). `tables` is `None` if they stay as they are.
    pub(super) async fn commit(
        &mut self,
        database: &mut Database,
        mut statements: String,
        offset: i64,
        tables: Option<Tables>,
    ) -> Result<(), Error> {
        let dialect = database.dialect;
        let topic = dialect.string(&self.topic);
        let version = (jiff::Timestamp::now().as_nanosecond() as i64).max(self.version + 1);
        let json = |tables: &Tables| {
            dialect.string(&serde_json::to_string(tables).expect("texts and numbers are JSON"))
        };

        statements += &if self.version == UNSTORED {
            let layouts = json(tables.as_ref().unwrap_or(&self.tables));
            format!("; INSERT INTO {OWN_TABLES} VALUES ({topic}, {version}, {offset}, {layouts})")
        } else {
            let layouts = tables
                .as_ref()
                .map(|tables| format!(", layouts = {}", json(tables)));
            let layouts = layouts.unwrap_or_default();
            format!(
                "; UPDATE {OWN_TABLES} SET version = {version}, next_offset = {offset}{layouts} WHERE topic = {topic}"
            )
        };
        // MySQL refuses an empty statement.
        database
            .query(statements.trim_start_matches(';').to_owned())
            .await?;
        database.commit().await?;

        self.version = version;
        self.offset = offset;
        if let Some(tables) = tables {
            self.tables = tables;
        }
        Ok(())
    }

    /// Like [`Self::commit`], in a transaction of its own.
    pub(super) async fn store(
        &mut self,
        database: &mut Database,
        statements: String,
        offset: i64,
        tables: Option<Tables>,
    ) -> Result<(), Error> {
        self.lock(database).await?;
        self.commit(database, statements, offset, tables).await
    }
}

impl Refusals {
    pub(super) async fn read(database: &mut Database, topic: &str) -> Result<Self, Error> {
        let from = Self::rows(database.dialect, topic);
        let rows = database
            .query(format!("SELECT key_hash {from}"))
            .await?
            .rows;
        let keys = rows.iter().map(|row| number(&cell_text(row, 0)));
        let mut refusals = Self {
            keys: keys.collect::<Result<_, _>>()?,
            example: String::new(),
        };
        refusals.renew_example(database, topic).await?;
        Ok(refusals)
    }

    pub(super) async fn renew_example(
        &mut self,
        database: &mut Database,
        topic: &str,
    ) -> Result<(), Error> {
        if !self.keys.is_empty() {
            let query = format!(
                "SELECT reason {} LIMIT 1",
                Self::rows(database.dialect, topic)
            );
            self.example = super::catalog::first_text(database, query).await?;
        }
        Ok(())
    }

    /// Returns the statement that forgets the refusals of these keys, after a semicolon.
    pub(super) fn removal(dialect: Dialect, topic: &str, keys: &[i64]) -> String {
        let keys = Vec::from_iter(keys.iter().map(i64::to_string)).join(", ");
        format!(
            "{} AND key_hash IN ({keys})",
            Self::clearing(dialect, topic)
        )
    }

    /// Like [`Self::removal`], for all keys.
    pub(super) fn clearing(dialect: Dialect, topic: &str) -> String {
        format!("; DELETE {}", Self::rows(dialect, topic))
    }

    /// Returns the statements that store a refusal, each after a semicolon. `retry` has the statements that write the
    /// row, if they may succeed later.
    pub(super) fn addition(
        dialect: Dialect,
        topic: &str,
        key: i64,
        reason: &str,
        retry: Option<&str>,
    ) -> String {
        format!(
            "{}; INSERT INTO {OWN_TABLES}_refused VALUES ({}, {key}, {}, {})",
            Self::removal(dialect, topic, &[key]),
            dialect.string(topic),
            dialect.string(reason),
            retry.map_or("NULL".to_owned(), |retry| dialect.string(retry))
        )
    }

    /// Returns the keys and statements of the next rows that can be retried, in the order of their keys.
    pub(super) async fn retries(
        database: &mut Database,
        topic: &str,
        after: Option<i64>,
        limit: usize,
    ) -> Result<Vec<(i64, String)>, Error> {
        let after = after.map(|key| format!("AND key_hash > {key}"));
        let query = format!(
            "SELECT key_hash, retry {} AND retry IS NOT NULL {} ORDER BY key_hash LIMIT {limit}",
            Self::rows(database.dialect, topic),
            after.unwrap_or_default()
        );
        let rows = database.query(query).await?.rows;
        rows.iter()
            .map(|row| Ok((number(&cell_text(row, 0))?, cell_text(row, 1))))
            .collect()
    }

    /// Returns the statement that keeps the refusals but forgets their retries, after a semicolon.
    pub(super) fn ending_retries(dialect: Dialect, topic: &str) -> String {
        format!(
            "; UPDATE {OWN_TABLES}_refused SET retry = NULL WHERE topic = {}",
            dialect.string(topic)
        )
    }

    /// Returns why the table is not equal to its source. `None` if no row is refused.
    pub(super) fn report(&self) -> Option<String> {
        let rows = match self.keys.len() {
            0 => return None,
            1 => "1 row".to_owned(),
            count => format!("{count} rows, listed in {OWN_TABLES}_refused"),
        };
        Some(format!("the target cannot store {rows}: {}", self.example))
    }

    fn rows(dialect: Dialect, topic: &str) -> String {
        format!(
            "FROM {OWN_TABLES}_refused WHERE topic = {}",
            dialect.string(topic)
        )
    }
}
