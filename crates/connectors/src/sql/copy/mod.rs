//! `sql-copy-sink`: the SQL sink as a part of a database's copy.
//!
//! It writes rows as `sql-sink` does. But it owns its tables, and gives them the definitions of their records
//! (`migration.rs`). The target stores each table's offset with its rows (`state.rs`). And a table that cannot be
//! written waits alone, while the others go on (`feed.rs`).

mod alteration;
mod cascades;
mod catalog;
mod dependents;
mod feed;
mod layout;
mod migration;
mod native;
mod recovery;
mod rows;
mod state;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_columns::copy::Destination;
use klamm_connect_api::config::{Config, ConfigDef, Report, Setting, Settings};
use klamm_connect_api::{
    Error, Problem, SinkConnector, SinkConnectorContext, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition, Writer,
};
use serde_json::json;
use tokio::sync::Semaphore;

use self::cascades::Cascades;
use self::feed::Feed;
use self::target::{OFFSET_METADATA, Target};
use super::database::{Database, cell_text};
use super::dialect::Dialect;
use super::sink::SqlSink;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The group's offsets show the lag to other tools, so they are kept recent.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// A statement that waits for a reader's lock makes all further readers wait behind it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const MIGRATIONS_MAX: usize = 4;

pub(crate) struct CopySink(Config);

pub(crate) struct CopyTask {
    target: Target,
    feeds: BTreeMap<Arc<str>, Feed>,
    /// The feeds whose partitions were closed during a migration. A rebalance usually gives them back.
    closed: BTreeMap<Arc<str>, Feed>,
    report_due: Instant,
    /// `None` while nothing was written since the last commit.
    commit_due: Option<Instant>,
}

impl SinkConnector for CopySink {
    type Task = CopyTask;

    fn config() -> ConfigDef {
        let timeout = Setting::long("write.timeout.ms")
            .default("60000")
            .at_least(1);
        Database::config()
            .and(Destination::config())
            .define(timeout.doc("Timeout for one write."))
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks])
    }

    async fn validate(settings: &Settings, report: &mut Report) {
        report.check_with(Self::config(), settings, |config| {
            target(config, SinkTaskContext::detached())
        });
    }

    async fn check(config: Config) -> Result<Vec<Problem>, Error> {
        let mut database = Database::new(&config)?;
        Ok(Vec::from_iter(lack_of_rights(&mut database).await?))
    }
}

/// Returns the problem of a user who may not create tables.
async fn lack_of_rights(database: &mut Database) -> Result<Option<Problem>, Error> {
    let dialect = database.dialect;
    // Both queries return 1 if the user has the right, then the user, and then the schema or database.
    let query = if dialect == Dialect::Postgres {
        "SELECT coalesce(has_schema_privilege(current_schema(), 'CREATE'), false)::int::text, current_user::text,
             coalesce(current_schema(), 'public')::text"
    } else {
        "SELECT EXISTS (SELECT 1 FROM information_schema.user_privileges WHERE privilege_type = 'CREATE')
             OR EXISTS (SELECT 1 FROM information_schema.schema_privileges
                 WHERE privilege_type = 'CREATE' AND DATABASE() LIKE table_schema), CURRENT_USER(), DATABASE()"
    };
    let rows = database.query(query.to_owned()).await?.rows;
    let Some(row) = rows.first().filter(|row| cell_text(row, 0) != "1") else {
        return Ok(None);
    };

    let user = cell_text(row, 1);
    let place = dialect.name(&cell_text(row, 2));
    Ok(Some(if dialect == Dialect::Postgres {
        Problem::error(format!("the role may not create tables in {place}")).remedy(format!(
            "GRANT USAGE, CREATE ON SCHEMA {place} TO {};",
            dialect.name(&user)
        ))
    } else {
        // MySQL does not list the rights that a user has through a role, so this is only a warning.
        let (name, host) = user.rsplit_once('@').unwrap_or((&user, "%"));
        Problem::warning(format!(
            "the user may lack permission to create tables in {place}"
        ))
        .remedy(format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, TRIGGER ON {place}.* TO {}@{};",
            dialect.string(name),
            dialect.string(host)
        ))
    }))
}

fn target(config: &Config, context: SinkTaskContext) -> Result<Target, Error> {
    let destination = Destination::new(config)?.ok_or_else(|| {
        Error::config("this connector class is only for klamm database copy; use sql-sink instead")
    })?;

    // Whatever else the connector has, the writer changes no table and rounds no value.
    let mut settings = config.settings().clone();
    let own = CopySink::config();
    settings.retain(|name, _| own.setting(name).is_some());
    let mirror = [
        ("insert.mode", "upsert"),
        ("pk.mode", "record_key"),
        ("delete.enabled", "true"),
    ];
    settings.extend(mirror.map(|(name, value)| (name.to_owned(), value.to_owned())));

    let mut sink = SqlSink::new(&Config::new(SqlSink::config().and(own), settings)?)?;
    if sink.database.dialect == Dialect::Sqlite {
        return Err(Error::config(
            "the target of a database copy must be PostgreSQL, MySQL or MariaDB",
        ));
    }
    sink.attach(&context);
    sink.database.lock_timeout = Some(LOCK_TIMEOUT);
    sink.database.request_timeout = config.get("write.timeout.ms")?;
    Ok(Target {
        sink,
        destination,
        context,
        cascades: Cascades::default(),
        migrations: Arc::new(Semaphore::new(MIGRATIONS_MAX)),
    })
}

impl SinkTask for CopyTask {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        context.keep_offsets();
        context.set_offset_metadata(OFFSET_METADATA);
        let mut target = target(&config, context)?;
        target.sink.connect().await?;
        Ok(Self {
            target,
            feeds: BTreeMap::new(),
            closed: BTreeMap::new(),
            report_due: Instant::now(),
            commit_due: None,
        })
    }

    async fn open(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            if partition.partition > 0 {
                return Err(Error::halt(format!(
                    "{} has several partitions, so its rows and schema changes are not ordered; delete the copy, and \
                     create it again",
                    partition.topic
                )));
            }
            let feed = self.closed.remove(&partition.topic);
            let feed = feed.unwrap_or_else(|| Feed::new(&self.target, partition.clone()));
            self.feeds.insert(Arc::clone(&partition.topic), feed);
        }
        self.target.context.resume(partitions);
        Ok(())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            let feed = self.feeds.remove_entry(&partition.topic);
            self.closed
                .extend(feed.filter(|(_, feed)| feed.is_migrating()));
        }
        Ok(())
    }

    async fn put(&mut self, records: Vec<SinkRecord>) -> Result<(), Error> {
        let now = Instant::now();
        if !records.is_empty() {
            self.commit_due.get_or_insert(now + COMMIT_INTERVAL);
        }

        // A report vouches for the quiet tables too, so the target must confirm their states first.
        let is_report_due = now >= self.report_due;
        if is_report_due {
            let database = &mut self.target.sink.database;
            let versions = state::versions(database).await?;
            self.target.cascades.refresh(database, now).await?;
            for (topic, feed) in &mut self.feeds {
                feed.check_version(versions.get(&**topic).copied());
            }
        }

        let mut by_topic: BTreeMap<Arc<str>, Vec<SinkRecord>> = BTreeMap::new();
        for record in records {
            by_topic
                .entry(Arc::clone(&record.original_topic))
                .or_default()
                .push(record);
        }
        for (topic, feed) in &mut self.feeds {
            let records = by_topic.get(topic).map_or(&[][..], Vec::as_slice);
            feed.step(&mut self.target, records).await?;
        }

        let context = &self.target.context;
        if self.commit_due.take_if(|due| now >= *due).is_some() {
            context.request_commit();
        }
        if is_report_due {
            self.report_due = now + REPORT_INTERVAL;
            let tables = Vec::from_iter(self.feeds.values().map(|feed| feed.facts(&self.target)));
            context.set_facts(json!({ "tables": tables }));
        }
        Ok(())
    }
}
