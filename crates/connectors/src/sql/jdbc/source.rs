//! The SQL source with the tables, topics and offsets of Confluent's JDBC source.
//!
//! A feed is one table, or the query, with the position up to which it was read. A role is what a column does for
//! the order of its rows: `timestamp` or `incrementing`. `mode=bulk` has no roles.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting, Settings};
use klamm_connect_api::data::Map;
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error, OffsetReader, Outbox, Problem, Reader, SourceTaskContext};

use super::fields::{Fields, Typing};
use super::offsets;
use super::tables::{Filter, Found};
use super::url::JdbcUrl;
use crate::names::topic_name;
use crate::sql::SqlSource;
use crate::sql::database::Database;
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::feed::{Feed, INCREMENTING, Pager, TIMESTAMP, roles, subquery};
use crate::sql::probe::Probes;
use crate::sql::table::Table;
use crate::zone::Zone;

pub(crate) struct JdbcSource {
    pager: Pager,
    typing: Typing,
    filter: Filter,
    query: Option<String>,
    /// Follows the `SELECT` of `mode=bulk`.
    suffix: String,
    prefix: String,
    roles: Vec<Role>,
    needs_not_null: bool,
    /// Milliseconds; -1 is the task's start.
    initial_ms: Option<i64>,
    interval: Duration,
    table_interval: Duration,
}

/// The columns that order the rows in one role: those of all tables, or else by a table's name.
struct Role {
    name: &'static str,
    columns: Vec<String>,
    by_table: Vec<(Pattern, Vec<String>)>,
}

/// The feeds by name, each with the columns that it was made for.
type Feeds = BTreeMap<String, (Option<Arc<Table>>, Feed)>;

impl Reader for JdbcSource {
    fn config() -> ConfigDef {
        let default_delay_ms = "0";
        Pager::config(default_delay_ms)
            .and(super::config())
            .and(Filter::config())
            .and(Typing::config())
            .define(
                Setting::password("query.masked")
                    .optional()
                    .doc("An alternative to the query setting whose text is never displayed."),
            )
            .define(
                Setting::string("query.suffix")
                    .default("")
                    .doc("Follows the SELECT of mode=bulk."),
            )
            .define(
                Setting::list("timestamp.columns.mapping")
                    .default("")
                    .doc("Pairs of TABLE_REGEX:[COLUMN|COLUMN]."),
            )
            .define(
                Setting::list("incrementing.column.mapping")
                    .default("")
                    .doc("Pairs of TABLE_REGEX:COLUMN."),
            )
            .define(
                Setting::long("timestamp.initial")
                    .optional()
                    .doc("The timestamp to start from, in milliseconds since 1970; -1 means the current time."),
            )
            .define(
                Setting::boolean("validate.non.null")
                    .default("true")
                    .doc("Whether the incrementing and timestamp columns must be declared NOT NULL."),
            )
            .define(
                Setting::long("table.poll.interval.ms")
                    .default("60000")
                    .at_least(1)
                    .doc("How often to check for new tables."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let url = JdbcUrl::parse(&config.get::<String>("connection.url")?)?;
        let database = Database::at(config, &url.native)?;
        let folds_names = super::folds_names(config, database.dialect)?;
        let source = Self {
            typing: Typing::new(config, database.dialect, url.has_null_dates)?,
            pager: Pager::new(config, database)?,
            filter: Filter::new(config)?,
            query: given(config, "query")?.or(given(config, "query.masked")?),
            suffix: config.get("query.suffix")?,
            prefix: config.get("topic.prefix")?,
            roles: roles(config)?
                .into_iter()
                .map(|name| Role::new(config, name, folds_names))
                .collect::<Result<_, _>>()?,
            needs_not_null: config.get("validate.non.null")?,
            initial_ms: config.get("timestamp.initial")?,
            interval: config.get("poll.interval.ms")?,
            table_interval: config.get("table.poll.interval.ms")?,
        };

        match source.conflict() {
            Some(problem) => Err(Error::config(problem)),
            None => Ok(source),
        }
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        let context = SourceTaskContext::detached(OffsetReader::fixed([]));
        self.feeds(Feeds::new(), &context).await?;
        Ok(context
            .warnings()
            .messages()
            .into_iter()
            .map(Problem::warning)
            .collect())
    }

    fn is_resumable(settings: &Settings) -> bool {
        SqlSource::is_resumable(settings)
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        self.initial_ms = self.initial_ms.map(|ms| {
            if ms == -1 {
                jiff::Timestamp::now().as_millisecond()
            } else {
                ms
            }
        });

        self.pager.identify().await?;
        let mut feeds = self.feeds(Feeds::new(), &context).await?;
        let mut searched = Instant::now();
        loop {
            let mut has_more = false;
            for (_, feed) in feeds.values_mut() {
                has_more |= self
                    .pager
                    .poll(feed, &mut outbox, context.warnings())
                    .await?;
            }

            if !has_more {
                tokio::time::sleep(self.interval).await;
            }
            if self.query.is_none() && searched.elapsed() >= self.table_interval {
                feeds = self.feeds(feeds, &context).await?;
                searched = Instant::now();
            }
        }
    }
}

impl JdbcSource {
    /// Returns the first contradiction among the settings.
    fn conflict(&self) -> Option<&'static str> {
        let limit = self.suffix.to_ascii_lowercase();
        let is_limit = limit
            .strip_prefix("limit")
            .is_some_and(|count| count.trim().parse::<u64>().is_ok());
        Some(match self.query {
            Some(_) if self.filter.names_tables() => {
                "query cannot be combined with lists of tables"
            }
            Some(_) if self.prefix.is_empty() => {
                "topic.prefix is needed with a query, since it is the topic"
            }
            Some(_) if self.roles.iter().any(|role| role.columns.is_empty()) => {
                "with a query, the incrementing and timestamp columns that the mode uses must be specified"
            }
            // Only the incrementing column has a default: the table's auto-increment column.
            _ if self.roles.iter().any(|role| {
                role.name == TIMESTAMP && role.columns.is_empty() && role.by_table.is_empty()
            }) =>
            {
                "timestamp.column.name is needed with this mode"
            }
            // The source adds its own ORDER BY and LIMIT to each page. So a LIMIT is accepted and ignored.
            _ if !self.roles.is_empty() && !self.suffix.is_empty() && !is_limit => {
                "query.suffix can only be a LIMIT clause, unless mode=bulk"
            }
            _ if self.initial_ms.is_some() && self.pager.database.dialect == Dialect::Sqlite => {
                "timestamp.initial is not supported with SQLite, which has no standard time format; put the \
                 condition into query"
            }
            _ => return None,
        })
    }

    /// Returns the feeds of the present tables. One that is known keeps its position.
    async fn feeds(
        &mut self,
        mut known: Feeds,
        context: &SourceTaskContext,
    ) -> Result<Feeds, Error> {
        if let Some(query) = &self.query {
            let order = self
                .roles
                .iter()
                .map(|role| (role.name, role.columns.clone()))
                .collect();
            let from = subquery(&format!(
                "{} {}",
                query.trim_end_matches(';'),
                self.bulk_suffix()
            ));
            let feed = self
                .feed(
                    None,
                    from,
                    order,
                    &[Map::from([("query", "query".into())])],
                    context,
                )
                .await?;
            return Ok(Feeds::from([(feed.name.clone(), (None, feed))]));
        }

        let mut feeds = Feeds::new();
        let dialect = self.pager.database.dialect;
        let tables = self
            .filter
            .find(&mut self.pager.database, context.warnings())
            .await;
        for found in tables.context("could not list the tables")? {
            // A table may have been dropped since it was listed.
            let Some(table) = Table::read(&mut self.pager.database, &found.table)
                .await?
                .map(Arc::new)
            else {
                continue;
            };

            let full_name = &found.qualified[0];
            let TableName(_, bare_name) = &found.table;
            let feed = match known.remove(full_name) {
                Some((Some(old), feed)) if old == table => feed,
                // The table is new, or its columns have changed.
                old => {
                    let from = match (dialect.table(&found.table), self.bulk_suffix()) {
                        (name, "") => name,
                        (name, suffix) => subquery(&format!("SELECT * FROM {name} {suffix}")),
                    };
                    let order = self.order(&found, &table)?;
                    let partitions = offsets::partitions(&found);
                    let mut feed = self
                        .feed(
                            Some((bare_name.clone(), table.clone())),
                            from,
                            order,
                            &partitions,
                            context,
                        )
                        .await?;
                    // The stored offset may be behind the rows that were sent already.
                    if let Some((_, old)) = old {
                        feed.position = old.position;
                    }
                    feed
                }
            };
            feeds.insert(full_name.clone(), (Some(table), feed));
        }
        Ok(feeds)
    }

    fn bulk_suffix(&self) -> &str {
        if self.roles.is_empty() {
            &self.suffix
        } else {
            ""
        }
    }

    /// Returns each role with its columns in this table.
    fn order(
        &self,
        found: &Found,
        table: &Table,
    ) -> Result<Vec<(&'static str, Vec<String>)>, Error> {
        // The first of the qualified names is the fullest.
        let name = &found.qualified[0];
        let of_role = |role: &Role| {
            let mut columns = role.columns_of(found)?;
            // The default is the table's auto-increment column.
            if columns.is_empty() && role.name == INCREMENTING {
                columns.extend(table.counter.clone());
            }
            if columns.is_empty()
                || columns
                    .iter()
                    .any(|column| table.column_type(column).is_none())
            {
                return Err(Error::new(format!(
                    "{name} lacks its {} column {}",
                    role.name,
                    columns.join(", ")
                )));
            }

            // The first column that is not null orders a row, so one NOT NULL column is enough.
            if self.needs_not_null && !columns.iter().any(|column| table.requires(column)) {
                return Err(Error::new(format!(
                    "{} of {name} may be null, and such rows are never read; make it NOT NULL, or set validate.non.null=false",
                    columns.join(", ")
                )));
            }
            Ok((role.name, columns))
        };
        self.roles.iter().map(of_role).collect()
    }

    /// Returns a feed that begins at its stored offset. `table` is `None` for the query, `from` is the text after
    /// `FROM`, and `partitions` are the source partitions under which the offset may be stored.
    async fn feed(
        &mut self,
        table: Option<(String, Arc<Table>)>,
        from: String,
        order: Vec<(&'static str, Vec<String>)>,
        partitions: &[Map],
        context: &SourceTaskContext,
    ) -> Result<Feed, Error> {
        let name = table.as_ref().map(|(name, _)| name.clone());
        let zone = self.order_zone(&from, &order).await?;
        let (partition, offset) = self.stored(partitions, context).await?;
        let typing = self.typing.clone();
        let warnings = context.warnings().clone();

        let feed = Feed {
            topic: topic_name(&format!(
                "{}{}",
                self.prefix,
                name.as_deref().unwrap_or_default()
            )),
            name: name.unwrap_or_else(|| "query".to_owned()),
            from,
            partition,
            order,
            position: offsets::position(&offset, self.pager.database.dialect, &zone)?,
            style: Box::new(Fields {
                typing,
                table,
                order_zone: zone.clone(),
                scales: HashMap::new(),
                warnings,
            }),
            zone,
            floats: Vec::new(),
            probes: Probes::default(),
        };

        // This halts at an offset of another server, database or column. The probe then fails if the rows cannot be
        // read, and warns of those whose ordering column is null.
        self.pager.check_offset(&feed, &offset)?;
        self.pager
            .probe(&feed, context.warnings())
            .await
            .map(|()| feed)
    }

    /// Returns the partition to write, and the offset to begin at.
    async fn stored(
        &mut self,
        partitions: &[Map],
        context: &SourceTaskContext,
    ) -> Result<(Map, Map), Error> {
        // The last partition of a table is never written, so the one before it is the default.
        let usual = partitions.len().saturating_sub(2);
        for (index, partition) in partitions.iter().enumerate() {
            if let Some(offset) = context.offset(partition).await? {
                return Ok((partitions[index.min(usual)].clone(), offset));
            }
        }
        let initial = self.initial_ms.map(|ms| (TIMESTAMP.into(), ms.into()));
        Ok((partitions[usual].clone(), initial.into_iter().collect()))
    }

    /// Returns the zone of the timestamps that order the rows. A subquery gives a row, and with it
    /// the type, even if the table is empty.
    async fn order_zone(
        &mut self,
        from: &str,
        order: &[(&str, Vec<String>)],
    ) -> Result<Zone, Error> {
        let Some((_, columns)) = order
            .first()
            .filter(|(role, _)| *role == TIMESTAMP && !self.typing.zone.is_utc())
        else {
            return Ok(Zone::default());
        };

        let query = format!(
            "SELECT (SELECT {} FROM {from} LIMIT 1)",
            self.pager.expression(columns)
        );
        let types = self.pager.database.query(query).await?.columns;
        let is_local = types
            .first()
            .is_some_and(|(_, type_name)| self.typing.is_local(type_name));
        Ok(if is_local {
            self.typing.zone.clone()
        } else {
            Zone::default()
        })
    }
}

impl Role {
    /// Reads the settings of the role `name`. With `folds_names`, the columns' names are put in lower case.
    fn new(config: &Config, name: &'static str, folds_names: bool) -> Result<Self, Error> {
        let setting = if name == TIMESTAMP {
            "timestamp.columns.mapping"
        } else {
            "incrementing.column.mapping"
        };
        // A list of columns is `a,b`, or `[a|b]` in a mapping.
        let columns = |text: &str| -> Vec<String> {
            let text = if folds_names {
                text.to_ascii_lowercase()
            } else {
                text.to_owned()
            };
            text.trim_matches(['[', ']', ' '])
                .split([',', '|'])
                .map(|column| column.trim().to_owned())
                .filter(|column| !column.is_empty())
                .collect()
        };

        // The pattern may have colons itself, so the last one counts.
        let pair = |text: &String| match text.rsplit_once(':') {
            Some((tables, names)) => Ok((Pattern::new(tables.trim())?, columns(names))),
            None => Err(Error::config(format!(
                "{setting} must have pairs of TABLE_REGEX:COLUMN"
            ))),
        };
        Ok(Self {
            name,
            columns: columns(&given(config, &format!("{name}.column.name"))?.unwrap_or_default()),
            by_table: config
                .get::<Vec<String>>(setting)?
                .iter()
                .map(pair)
                .collect::<Result<_, _>>()?,
        })
    }

    fn columns_of(&self, found: &Found) -> Result<Vec<String>, Error> {
        for (pattern, columns) in &self.by_table {
            if found.matches(std::slice::from_ref(pattern))? {
                return Ok(columns.clone());
            }
        }
        Ok(self.columns.clone())
    }
}
