//! The SQL source under its short name: listed tables or a query, with Debezium's types.

use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect_api::data::{Map, Schema, Struct, Value};
use klamm_connect_api::{Error, Outbox, Problem, Reader, SourceTaskContext, Warnings};

use super::database::{Cells, Database, Rows};
use super::dialect::{Dialect, TableName};
use super::feed::{Feed, Pager, Style, roles, subquery};
use super::probe::Probes;
use crate::names::topic_name;
use crate::types::Kind;
use crate::zone::Zone;

pub(crate) struct SqlSource {
    pager: Pager,
    feeds: Vec<Feed>,
    interval: Duration,
}

impl Reader for SqlSource {
    fn config() -> ConfigDef {
        Pager::config("1000").define(Setting::list("tables").default("").doc("Tables to poll."))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let database = Database::new(config)?;
        Ok(Self {
            feeds: feeds(config, database.dialect)?,
            pager: Pager::new(config, database)?,
            interval: config.get("poll.interval.ms")?,
        })
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        let warnings = Warnings::default();
        for feed in &self.feeds {
            self.pager.probe(feed, &warnings).await?;
        }
        Ok(warnings
            .messages()
            .into_iter()
            .map(Problem::warning)
            .collect())
    }

    fn is_resumable(settings: &Settings) -> bool {
        settings
            .get("mode")
            .is_none_or(|mode| mode.trim() != "bulk")
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        self.pager.identify().await?;
        for feed in &mut self.feeds {
            feed.position = context.offset(&feed.partition).await?.unwrap_or_default();
            self.pager.check_offset(feed, &feed.position)?;
            self.pager.probe(feed, context.warnings()).await?;
        }

        loop {
            let mut has_more = false;
            for feed in &mut self.feeds {
                has_more |= self
                    .pager
                    .poll(feed, &mut outbox, context.warnings())
                    .await?;
            }
            if !has_more {
                tokio::time::sleep(self.interval).await;
            }
        }
    }
}

/// Returns a feed, the state of polling, for each table or for the query. `run` sets their positions from the
/// offsets.
fn feeds(config: &Config, dialect: Dialect) -> Result<Vec<Feed>, Error> {
    let tables: Vec<String> = config.get("tables")?;
    let prefix: String = config.get("topic.prefix")?;
    let mode: String = config.get("mode")?;
    // The roles are the parts of the mode, `timestamp` and `incrementing`. Each has a column that orders the rows.
    let order = roles(config)?.into_iter().map(|role| {
        match config.get(&format!("{role}.column.name"))? {
            Some(column) => Ok((role, vec![column])),
            None => Err(Error::config(format!(
                "{role}.column.name is needed with mode={mode}"
            ))),
        }
    });
    let order = order.collect::<Result<Vec<_>, _>>()?;

    // `kind` is the key of the source partition, and `from` the text after `FROM`.
    let feed = |kind, name: &str, from, topic: &str| Feed {
        name: name.to_owned(),
        from,
        topic: topic_name(topic),
        partition: Map::from([(kind, name.into())]),
        order: order.clone(),
        position: Map::new(),
        // Times without a zone count as UTC.
        zone: Zone::default(),
        floats: Vec::new(),
        probes: Probes::default(),
        style: Box::new(Kinds(dialect)),
    };
    let of_table = |table: &String| {
        feed(
            "table",
            table,
            dialect.table(&TableName::parse(table)),
            &format!("{prefix}{table}"),
        )
    };

    match config.get::<Option<String>>("query")? {
        None if !tables.is_empty() => Ok(tables.iter().map(of_table).collect()),
        Some(query) if tables.is_empty() && !prefix.is_empty() => {
            Ok(vec![feed("query", "query", subquery(&query), &prefix)])
        }
        _ => Err(Error::config(
            "set either tables, or query and topic.prefix",
        )),
    }
}

/// Each column is optional and of a [`Kind`]. An offset is the position itself.
struct Kinds(Dialect);

impl Style for Kinds {
    fn structs(&mut self, Rows { columns, rows }: Rows) -> Result<Vec<Struct>, Error> {
        let columns: Vec<_> = columns
            .iter()
            .map(|(name, type_name)| (name, self.0.kind_of(type_name)))
            .collect();
        let schema = columns
            .iter()
            .try_fold(Schema::structure(), |schema, (name, kind)| {
                schema.try_field(name, kind.schema().optional())
            })?;

        let value = |(cell, (name, kind)): (Option<Vec<u8>>, &(&String, Kind))| match cell {
            None => Ok(Value::Null),
            Some(bytes) => parse(self.0, *kind, bytes).ok_or_else(|| unreadable(name, kind)),
        };
        let structure = |row: Cells| {
            Ok(Struct::from_values(
                &schema,
                row.into_iter()
                    .zip(&columns)
                    .map(value)
                    .collect::<Result<_, Error>>()?,
            ))
        };
        rows.into_iter().map(structure).collect()
    }

    fn offset(&self, position: &Map) -> Result<Map, Error> {
        Ok(position.clone())
    }
}

pub(super) fn parse(dialect: Dialect, kind: Kind, cell: Vec<u8>) -> Option<Value> {
    match kind {
        Kind::Bytes if dialect != Dialect::Postgres => Some(cell.into()),
        _ => kind.parse(str::from_utf8(&cell).ok()?),
    }
}

pub(super) fn unreadable(column: &str, kind: &impl std::fmt::Debug) -> Error {
    Error::data(format!(
        "the column {column} holds a value that is not a valid {kind:?}; correct it, or CAST it in a query"
    ))
}
