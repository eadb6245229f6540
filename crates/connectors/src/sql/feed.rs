//! Polls a table or a query, page by page, for the rows after the last timestamp or id, or for all its rows.
//!
//! A role is what a column does for the order of the rows: `timestamp` or `incrementing`. The timestamp comes
//! first.

use std::time::{Duration, Instant};

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, Struct, Value, json};
use klamm_connect_api::{Context, Error, Outbox, SourceRecord, Warnings};
use tokio::sync::mpsc;

use super::database::{Cells, Database, Rows};
use super::dialect::Dialect;
use super::identity::{self, Identity};
use super::probe::Probes;
use crate::limits::{POLLS_PER_PROBE, PROBE_INTERVAL_MAX};
use crate::zone::Zone;

pub(super) const TIMESTAMP: &str = "timestamp";
pub(super) const INCREMENTING: &str = "incrementing";

/// The form of a feed's records and offsets.
pub(super) trait Style: Send + Sync {
    fn structs(&mut self, rows: Rows) -> Result<Vec<Struct>, Error>;

    /// Returns the offset that is stored for a [`Feed::position`].
    fn offset(&self, position: &Map) -> Result<Map, Error>;
}

/// A table, or the query.
pub(super) struct Feed {
    pub(super) name: String,
    pub(super) from: String,
    pub(super) topic: String,
    pub(super) partition: Map,
    /// The roles that order the rows, each with its columns, of which the first that is not null counts. Without
    /// any, each poll reads all rows.
    pub(super) order: Vec<(&'static str, Vec<String>)>,
    /// The last row's values by role, as the database printed them.
    pub(super) position: Map,
    /// The zone of the timestamps, if they have none of their own.
    pub(super) zone: Zone,
    /// MySQL's `FLOAT` columns, once a row has shown them.
    pub(super) floats: Vec<String>,
    pub(super) style: Box<dyn Style>,
    pub(super) probes: Probes,
}

pub(super) struct Pager {
    pub(super) database: Database,
    page_size: usize,
    delay_seconds: i64,
    /// It is read once, since a lost connection fails the task.
    identity: Identity,
    checks_identity: bool,
    probe_interval: Duration,
}

/// Returns the roles of a `mode`.
pub(super) fn roles(config: &Config) -> Result<Vec<&'static str>, Error> {
    let mode: String = config.get("mode")?;
    Ok([TIMESTAMP, INCREMENTING]
        .into_iter()
        .filter(|role| mode.contains(role))
        .collect())
}

/// Returns a query as something to select from.
pub(super) fn subquery(query: &str) -> String {
    format!("({}\n) AS polled", query.trim_end_matches(';'))
}

impl Pager {
    pub(super) fn config(default_delay_ms: &str) -> ConfigDef {
        let mode = Setting::string("mode").one_of(&[
            "incrementing",
            "timestamp",
            "timestamp+incrementing",
            "bulk",
        ]);
        let delay = Setting::long("timestamp.delay.interval.ms")
            .default(default_delay_ms)
            .at_least(0);
        Database::config()
            .define(
                Setting::string("query")
                    .optional()
                    .doc("A SELECT to poll instead of tables."),
            )
            .define(
                Setting::string("topic.prefix")
                    .default("")
                    .doc("Prefix that is added to a table's name to form its topic; with a query, the whole topic \
                        name."),
            )
            .define(mode.doc("The polling mode: incrementing, timestamp, timestamp+incrementing or bulk."))
            .define(
                Setting::string("incrementing.column.name")
                    .optional()
                    .doc("A unique column that grows with each new row."),
            )
            .define(
                Setting::string("timestamp.column.name")
                    .optional()
                    .doc("A column that is set to the current time whenever a row changes."),
            )
            .define(delay.doc("Time to wait for transactions to commit."))
            .define(
                Setting::boolean(identity::SETTING)
                    .default("true")
                    .doc("Whether the task fails if its stored offset belongs to another server, database or column."),
            )
            .define(
                Setting::int("batch.max.rows")
                    .default("1000")
                    .at_least(1)
                    .doc("Rows in one page."),
            )
            .define(
                Setting::long("poll.interval.ms")
                    .default("5000")
                    .at_least(1)
                    .doc("Polling interval when there are no new rows."),
            )
    }

    pub(super) fn new(config: &Config, database: Database) -> Result<Self, Error> {
        let delay_seconds = config
            .get::<u64>("timestamp.delay.interval.ms")?
            .div_ceil(1000) as i64;
        Ok(Self {
            database,
            page_size: config.get("batch.max.rows")?,
            delay_seconds,
            identity: Identity::default(),
            checks_identity: config.get(identity::SETTING)?,
            probe_interval: config
                .get::<Duration>("poll.interval.ms")?
                .saturating_mul(POLLS_PER_PROBE)
                .min(PROBE_INTERVAL_MAX),
        })
    }

    /// Must be called before the first feed is checked or polled.
    pub(super) async fn identify(&mut self) -> Result<(), Error> {
        self.identity = Identity::read(&mut self.database)
            .await
            .context("could not identify the database")?;
        Ok(())
    }

    /// Halts if a stored offset belongs to other rows than the feed's.
    pub(super) fn check_offset(&self, feed: &Feed, offset: &Map) -> Result<(), Error> {
        if !self.checks_identity || feed.order.is_empty() {
            return Ok(());
        }
        self.identity.check(
            &feed.name,
            &self.identity.fields(self.database.dialect, &feed.order),
            offset,
        )
    }

    /// Sends the next page, or all rows. Returns whether more may be waiting.
    pub(super) async fn poll(
        &mut self,
        feed: &mut Feed,
        outbox: &mut Outbox,
        warnings: &Warnings,
    ) -> Result<bool, Error> {
        let failed = format!("could not read {}", feed.name);
        if feed.order.is_empty() {
            return self
                .send_all(feed, outbox)
                .await
                .context(failed)
                .map(|()| false);
        }

        let since = feed.probes.last.map(|last| last.elapsed());
        if since.is_none_or(|since| since >= self.probe_interval) {
            // The source has probed the feed before its first poll.
            if since.is_some() {
                self.probe(feed, warnings).await?;
            }
            self.recount(feed, warnings).await?;
            feed.probes.last = Some(Instant::now());
        }

        let records = self.page(feed).await.context(failed)?;
        feed.probes.rows += records.len();
        let has_more = records.len() >= self.page_size;
        outbox.send(records).await.map(|()| has_more)
    }

    pub(super) fn expression(&self, columns: &[String]) -> String {
        let names: Vec<_> = columns
            .iter()
            .map(|column| self.database.dialect.name(column))
            .collect();
        if names.len() == 1 {
            names.concat()
        } else {
            format!("COALESCE({})", names.join(", "))
        }
    }

    async fn send_all(&mut self, feed: &mut Feed, outbox: &mut Outbox) -> Result<(), Error> {
        let dialect = self.database.dialect;
        if dialect == Dialect::MySql && self.fetch(feed, "1 = 1 LIMIT 1").await?.rows.is_empty() {
            return Ok(());
        }

        let (sender, mut pages) = mpsc::channel(1);
        let reading = self
            .database
            .stream(feed.select(dialect), self.page_size, sender);
        let sending = async move {
            while let Some(mut page) = pages.recv().await {
                if !feed.replace_floats(dialect, &mut page) {
                    return Err(Error::new("the columns changed while the rows were read"));
                }
                outbox.send(feed.records(page)?).await?;
            }
            Ok(())
        };
        futures_util::future::try_join(reading, sending)
            .await
            .map(drop)
    }

    /// Reads the rows after the feed's position as records, and moves the position to the last of them.
    async fn page(&mut self, feed: &mut Feed) -> Result<Vec<SourceRecord>, Error> {
        let dialect = self.database.dialect;
        let condition = self.next_page(feed);
        let mut page = self.fetch(feed, &condition).await?;
        let Some(last) = page.rows.last() else {
            return Ok(Vec::new());
        };

        let position = feed.position_of(dialect, &page.columns, last);
        if position.len() < feed.order.len() {
            return Err(Error::new(
                "the rows lack the incrementing or timestamp column, or it is null",
            ));
        }

        // With a timestamp alone, a full page may end among rows of one time, and the next page would miss the rest
        // of them. So all rows of that time are fetched again, without a limit.
        if let ([(_, columns)], Some(time)) = (feed.order.as_slice(), position.get(TIMESTAMP))
            && page.rows.len() == self.page_size
        {
            page.rows
                .retain(|row| feed.position_of(dialect, &page.columns, row) != position);
            let condition = format!("{} = {}", self.expression(columns), self.bound(time));
            page.rows.extend(self.fetch(feed, &condition).await?.rows);
        }

        // The offset also names the server, the database and the ordering columns, for `check_offset`.
        let identity = self.identity.fields(dialect, &feed.order);
        let mut records = feed.records(page)?;
        let offset = feed.style.offset(&position)?;
        let offset = Map::merged(offset.into_iter().chain(identity));
        // Only the last record carries the offset, so a restart never resumes within a page.
        let last = records
            .pop()
            .map(|last| last.at(feed.partition.clone(), offset));
        records.extend(last);
        feed.position = position;
        Ok(records)
    }

    /// Returns the rows for the text after `WHERE`.
    async fn fetch(&mut self, feed: &mut Feed, condition: &str) -> Result<Rows, Error> {
        let dialect = self.database.dialect;
        loop {
            let mut page = self
                .database
                .query(format!("{} WHERE {condition}", feed.select(dialect)))
                .await?;
            if feed.replace_floats(dialect, &mut page) {
                return Ok(page);
            }
        }
    }

    /// Returns the text after `WHERE` for the rows that follow the feed's position.
    fn next_page(&self, feed: &Feed) -> String {
        let columns: Vec<_> = feed
            .order
            .iter()
            .map(|(_, columns)| self.expression(columns))
            .collect();
        let bounds = feed
            .order
            .iter()
            .map_while(|(role, _)| feed.position.get(role));
        let bounds: Vec<_> = bounds.map(|value| self.bound(value)).collect();

        // `poll` does not page a feed without an order. Before the first row there are no bounds.
        let first = &columns[0];
        let mut condition = match bounds.as_slice() {
            [] => format!("{first} IS NOT NULL"),
            [bound] => format!("{first} > {bound}"),
            [time, id, ..] => format!(
                "{first} >= {time} AND ({first} > {time} OR {} > {id})",
                columns[1]
            ),
        };

        let (first_role, _) = &feed.order[0];
        if *first_role == TIMESTAMP {
            // Rows within the delay are left for a later poll, since transactions with earlier times may still
            // commit. For a column of local times, the limit moves by the zone's lead over UTC.
            let settled = jiff::Timestamp::now()
                .as_second()
                .saturating_sub(self.delay_seconds);
            let seconds = self.delay_seconds - feed.zone.lead_seconds(settled);
            condition = format!(
                "{condition} AND {}",
                self.database.dialect.is_older(first, seconds)
            );
        }

        format!(
            "{condition} ORDER BY {} LIMIT {}",
            columns.join(", "),
            self.page_size
        )
    }

    pub(super) fn bound(&self, value: &Value) -> String {
        value.as_i64().map_or_else(
            || self.database.dialect.string(&json::to_unquoted(value)),
            |number| number.to_string(),
        )
    }
}

impl Feed {
    /// MySQL prints a `FLOAT` with six digits, so each is also selected as a double.
    fn select(&self, dialect: Dialect) -> String {
        let doubles: String = self
            .floats
            .iter()
            .map(|name| format!(", {} + 0e0", dialect.name(name)))
            .collect();
        format!("SELECT *{doubles} FROM {}", self.from)
    }

    /// Puts the doubles in the places of their floats. Returns `false` if the page has other floats than were
    /// known, and has to be selected again.
    fn replace_floats(&mut self, dialect: Dialect, page: &mut Rows) -> bool {
        if dialect != Dialect::MySql || page.rows.is_empty() {
            return true;
        }

        let width = page.columns.len() - self.floats.len();
        page.columns.truncate(width);
        let places: Vec<_> = (0..width)
            .filter(|place| page.columns[*place].1 == "FLOAT")
            .collect();
        let floats: Vec<_> = places
            .iter()
            .map(|place| page.columns[*place].0.clone())
            .collect();
        if floats != self.floats {
            self.floats = floats;
            return false;
        }

        for row in &mut page.rows {
            let doubles = row.split_off(width);
            for (place, double) in places.iter().zip(doubles) {
                row[*place] = double;
            }
        }
        true
    }

    fn records(&mut self, page: Rows) -> Result<Vec<SourceRecord>, Error> {
        if page.rows.iter().any(|row| row.len() != page.columns.len()) {
            return Err(Error::new("the columns changed while a page was read"));
        }
        Ok(self
            .style
            .structs(page)?
            .into_iter()
            .map(|row| SourceRecord::new(self.topic.as_str(), row))
            .collect())
    }

    fn position_of(&self, dialect: Dialect, columns: &[(String, String)], row: &Cells) -> Map {
        let value = |column: &String| {
            let index = columns
                .iter()
                .position(|(name, _)| dialect.folded(name) == dialect.folded(column))?;
            let text = str::from_utf8(row[index].as_ref()?).ok()?;
            let is_text = columns[index].1 == "TEXT";
            Some(match text.parse() {
                Ok(number) if !is_text => Value::Int64(number),
                _ => text.into(),
            })
        };
        self.order
            .iter()
            .filter_map(|(role, columns)| Some(((*role).into(), columns.iter().find_map(value)?)))
            .collect()
    }
}
