//! The SQL source: polls tables or a query, page by page, for the rows after the last timestamp or id.

use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, Schema, Struct, Value, json};
use klamm_connect_api::{Context, Error, Outbox, Reader, SourceRecord, SourceTaskContext, Warnings};

use super::database::{Cells, Database, Rows};
use super::dialect::{Dialect, TableName};
use crate::names::topic_name;
use crate::types::Kind;

pub(crate) struct SqlSource {
    database: Database,
    feeds: Vec<Feed>,
    /// The columns that order the rows, each after its role: `timestamp` or `incrementing`.
    order: Vec<(String, String)>,
    page_size: usize,
    interval: Duration,
    delay_seconds: u64,
}

/// A table, or the query.
struct Feed {
    name: String,
    from: String,
    topic: String,
    partition: Map,
    /// The last row's values by role, as the database printed them.
    offset: Map,
    /// MySQL's `FLOAT` columns, once a row has shown them.
    floats: Vec<String>,
}

impl Reader for SqlSource {
    fn config() -> ConfigDef {
        let mode = Setting::string("mode").one_of(&["incrementing", "timestamp", "timestamp+incrementing"]);
        Database::config()
            .define(Setting::list("tables").default("").doc("Tables to poll."))
            .define(Setting::string("query").optional().doc("A SELECT to poll instead of tables."))
            .define(
                Setting::string("topic.prefix")
                    .default("")
                    .doc("Precedes a table's name; the whole topic of a query."),
            )
            .define(mode.doc("incrementing, timestamp or timestamp+incrementing."))
            .define(
                Setting::string("incrementing.column.name")
                    .optional()
                    .doc("A unique column that grows with each new row."),
            )
            .define(
                Setting::string("timestamp.column.name")
                    .optional()
                    .doc("A column that each change sets to the time in UTC."),
            )
            .define(
                Setting::long("timestamp.delay.interval.ms")
                    .default("1000")
                    .at_least(0)
                    .doc("Time for transactions to commit."),
            )
            .define(Setting::int("batch.max.rows").default("1000").at_least(1).doc("Rows in one page."))
            .define(
                Setting::long("poll.interval.ms")
                    .default("5000")
                    .at_least(1)
                    .doc("Pause when there are no new rows."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let database = Database::new(config)?;
        let mode: String = config.get("mode")?;
        let order = mode.split('+').map(|role| match config.get(&format!("{role}.column.name"))? {
            Some(column) => Ok((role.to_owned(), column)),
            None => Err(Error::config(format!("{role}.column.name is needed with mode={mode}"))),
        });
        Ok(Self {
            feeds: feeds(config, database.dialect)?,
            database,
            order: order.collect::<Result<_, _>>()?,
            page_size: config.get("batch.max.rows")?,
            interval: config.get("poll.interval.ms")?,
            delay_seconds: config.get::<u64>("timestamp.delay.interval.ms")?.div_ceil(1000),
        })
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let mut feeds = std::mem::take(&mut self.feeds);
        for feed in &mut feeds {
            feed.offset = context.offset(&feed.partition).await?.unwrap_or_default();
            self.warn_of_nulls(feed, context.warnings())
                .await
                .context(format!("could not read {}", feed.name))?;
        }
        loop {
            let mut has_more = false;
            for feed in &mut feeds {
                let records = self.page(feed).await.context(format!("could not read {}", feed.name))?;
                has_more |= records.len() >= self.page_size;
                outbox.send(records).await?;
            }
            if !has_more {
                tokio::time::sleep(self.interval).await;
            }
        }
    }
}

fn feeds(config: &Config, dialect: Dialect) -> Result<Vec<Feed>, Error> {
    let (tables, prefix): (Vec<String>, String) = (config.get("tables")?, config.get("topic.prefix")?);
    let feed = |kind, name: &str, from, topic: &str| Feed {
        name: name.to_owned(),
        from,
        topic: topic_name(topic),
        partition: Map::from([(kind, name.into())]),
        offset: Map::new(),
        floats: Vec::new(),
    };
    match config.get::<Option<String>>("query")? {
        None if !tables.is_empty() => Ok(tables
            .iter()
            .map(|table| {
                feed("table", table, dialect.table(&TableName::parse(table)), &format!("{prefix}{table}"))
            })
            .collect()),
        Some(query) if tables.is_empty() && !prefix.is_empty() => Ok(vec![feed(
            "query",
            "query",
            format!("({}\n) AS polled", query.trim_end_matches(';')),
            &prefix,
        )]),
        _ => Err(Error::config("set either tables, or query and topic.prefix")),
    }
}

impl SqlSource {
    async fn page(&mut self, feed: &mut Feed) -> Result<Vec<SourceRecord>, Error> {
        let dialect = self.database.dialect;
        let condition = self.next_page(feed);
        let mut page = self.fetch(feed, &condition).await?;
        let Some(last) = page.rows.last() else { return Ok(Vec::new()) };
        let offset = self.offset(&page.columns, last);
        if offset.len() < self.order.len() {
            return Err(Error::new("the rows lack the incrementing or timestamp column, or it is null"));
        }
        // A full page may end among rows of one timestamp, and the next page would miss the rest of them.
        if let ([(_, column)], Some(time)) = (self.order.as_slice(), offset.get("timestamp"))
            && page.rows.len() == self.page_size
        {
            page.rows.retain(|row| self.offset(&page.columns, row) != offset);
            let condition = format!("{} = {}", dialect.name(column), self.bound(time));
            page.rows.extend(self.fetch(feed, &condition).await?.rows);
        }
        let mut records: Vec<_> = structs(dialect, page)?
            .into_iter()
            .map(|row| SourceRecord::new(feed.topic.as_str(), row))
            .collect();
        let last = records.pop().map(|last| last.at(feed.partition.clone(), offset.clone()));
        records.extend(last);
        feed.offset = offset;
        Ok(records)
    }

    async fn warn_of_nulls(&mut self, feed: &Feed, warnings: &Warnings) -> Result<(), Error> {
        let (name, column) = (&feed.name, self.database.dialect.name(&self.order[0].1));
        let query = format!("SELECT 1 FROM {} WHERE {column} IS NULL LIMIT 1", feed.from);
        if !self.database.query(query).await?.rows.is_empty() {
            warnings.set(name, &format!("{name} has rows in which {column} is null; they are not read"));
        }
        Ok(())
    }

    /// Returns the rows for the text after `WHERE`. MySQL prints a `FLOAT` with six digits, so each is also
    /// selected as a double, which takes its place.
    async fn fetch(&mut self, feed: &mut Feed, condition: &str) -> Result<Rows, Error> {
        let dialect = self.database.dialect;
        loop {
            let doubles: String =
                feed.floats.iter().map(|name| format!(", {} + 0e0", dialect.name(name))).collect();
            let mut page = self
                .database
                .query(format!("SELECT *{doubles} FROM {} WHERE {condition}", feed.from))
                .await?;
            if dialect != Dialect::MySql || page.rows.is_empty() {
                return Ok(page);
            }
            let width = page.columns.len() - feed.floats.len();
            page.columns.truncate(width);
            let places: Vec<_> = (0..width).filter(|place| page.columns[*place].1 == "FLOAT").collect();
            let floats: Vec<_> = places.iter().map(|place| page.columns[*place].0.clone()).collect();
            if floats == feed.floats {
                for row in &mut page.rows {
                    places.iter().zip(row.split_off(width)).for_each(|(place, double)| row[*place] = double);
                }
                return Ok(page);
            }
            feed.floats = floats;
        }
    }

    /// Returns the text after `WHERE` for the rows that follow the feed's offset.
    fn next_page(&self, feed: &Feed) -> String {
        let dialect = self.database.dialect;
        let columns: Vec<_> = self.order.iter().map(|(_, column)| dialect.name(column)).collect();
        let bounds: Vec<_> = self
            .order
            .iter()
            .map_while(|(role, _)| feed.offset.get(role))
            .map(|value| self.bound(value))
            .collect();
        let first = &columns[0];
        let mut condition = match bounds.as_slice() {
            [] => format!("{first} IS NOT NULL"),
            [bound] => format!("{first} > {bound}"),
            [time, id, ..] => format!("{first} >= {time} AND ({first} > {time} OR {} > {id})", columns[1]),
        };
        if self.order[0].0 == "timestamp" {
            condition = format!("{condition} AND {}", dialect.is_older(first, self.delay_seconds));
        }
        format!("{condition} ORDER BY {} LIMIT {}", columns.join(", "), self.page_size)
    }

    fn bound(&self, value: &Value) -> String {
        value.as_i64().map_or_else(
            || self.database.dialect.string(&json::to_unquoted(value)),
            |number| number.to_string(),
        )
    }

    fn offset(&self, columns: &[(String, String)], row: &Cells) -> Map {
        let dialect = self.database.dialect;
        let entry = |(role, column): &(String, String)| {
            let index =
                columns.iter().position(|(name, _)| dialect.folded(name) == dialect.folded(column))?;
            let text = str::from_utf8(row[index].as_ref()?).ok()?;
            let is_text = columns[index].1 == "TEXT";
            Some((
                role.as_str().into(),
                text.parse().ok().filter(|_| !is_text).map_or_else(|| text.into(), Value::Int64),
            ))
        };
        self.order.iter().filter_map(entry).collect()
    }
}

fn structs(dialect: Dialect, Rows { columns, rows }: Rows) -> Result<Vec<Struct>, Error> {
    let columns: Vec<_> =
        columns.iter().map(|(name, type_name)| (name, dialect.kind_of(type_name))).collect();
    let schema = columns.iter().try_fold(Schema::structure(), |schema, (name, kind)| {
        schema.try_field(name, kind.schema().optional())
    })?;
    let value = |(cell, (name, kind)): (Option<Vec<u8>>, &(&String, Kind))| match cell {
        None => Ok(Value::Null),
        Some(bytes) if *kind == Kind::Bytes && dialect != Dialect::Postgres => Ok(bytes.into()),
        Some(bytes) => str::from_utf8(&bytes).ok().and_then(|text| kind.parse(text)).ok_or_else(|| {
            Error::data(format!(
                "the column {name} holds a value that is no {kind:?}; correct it, or CAST it in a query"
            ))
        }),
    };
    let structure = |row: Cells| match row.len() == columns.len() {
        true => Ok(Struct::from_values(
            &schema,
            row.into_iter().zip(&columns).map(value).collect::<Result<_, _>>()?,
        )),
        false => Err(Error::new("the columns changed while a page was read")),
    };
    rows.into_iter().map(structure).collect()
}
