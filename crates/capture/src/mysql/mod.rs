//! Change capture for MySQL and MariaDB: a snapshot, then the binlog, as Debezium's events.
//!
//! Four rules keep a change from being lost, repeated or misread:
//!
//! - The snapshot sees exactly the transactions before the stream's first position (`snapshot/start_position.rs`).
//! - Each batch ends with an offset that names its last row, and a restart skips everything up to it (`position.rs`).
//! - The offsets name their server and its history. If the server no longer has that, the task halts (`identity.rs`).
//! - A row is read with the definition that its table had then. The statements of the binlog move definitions on
//!   (`schema/catalog.rs`), an unknown one is proven (`schema/past_definitions.rs`), and each is
//!   compared with what the binlog says.

mod binlog;
mod check;
mod database;
mod ddl;
mod identity;
mod position;
mod rules;
mod schema;
mod settings;
mod snapshot;
mod stream;
mod table;
mod types;
mod wire;

use std::marker::PhantomData;
use std::sync::LazyLock;

use klamm_connect_api::config::{Config, ConfigDef, NameRule};
use klamm_connect_api::{Error, Outbox, Plugin, Problem, Reader, SourceRecord, SourceTaskContext};

use self::binlog::FilePosition;
use self::database::Database;
use self::position::Position;
use self::schema::catalog::Catalog;
use self::schema::{past_definitions, work_tables};
use self::settings::{Capture, SnapshotMode, halt};
use self::snapshot::Snapshot;
use self::stream::Stream;
use crate::engine::{ALL_TABLES, Backlog, stall, store_position, with_former_names};

pub(crate) fn plugins() -> [Plugin; 3] {
    [
        Plugin::reader::<Source<KlammMySql>>("mysql-source").strict(&RULES),
        Plugin::reader::<Source<DebeziumMySql>>("io.debezium.connector.mysql.MySqlConnector")
            .strict(&RULES),
        Plugin::reader::<Source<DebeziumMariaDb>>("io.debezium.connector.mariadb.MariaDbConnector")
            .strict(&RULES),
    ]
}

static RULES: LazyLock<Vec<NameRule>> =
    LazyLock::new(|| [rules::SOURCE, crate::engine::RULES].concat());

/// A class name of the connector. Each reads both servers.
pub(crate) trait Class: Send + 'static {
    /// The name in events.
    const CONNECTOR: &'static str = "mysql";
    const SSL_MODE: &'static str = "preferred";
    /// A column that may be NULL has no default in its schema, since converters would write that in place of null.
    const KEEPS_NULLS: bool = false;
}

pub(crate) struct KlammMySql;
pub(crate) struct DebeziumMySql;
pub(crate) struct DebeziumMariaDb;

impl Class for KlammMySql {
    const KEEPS_NULLS: bool = true;
}

impl Class for DebeziumMySql {}

impl Class for DebeziumMariaDb {
    const CONNECTOR: &'static str = "mariadb";
    const SSL_MODE: &'static str = "disable";
}

pub(crate) struct Source<C>(Capture, PhantomData<C>);

impl<C: Class> Reader for Source<C> {
    fn config() -> ConfigDef {
        with_former_names(Capture::config(C::SSL_MODE))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let mut capture = Capture::new(config, C::CONNECTOR)?;
        capture.forms.keeps_nulls = C::KEEPS_NULLS;
        Ok(Self(capture, PhantomData))
    }

    fn check(self) -> impl Future<Output = Result<Vec<Problem>, Error>> + Send {
        Box::pin(check(self.0))
    }

    fn run(
        self,
        context: SourceTaskContext,
        outbox: Outbox,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        Box::pin(run(self.0, context, outbox))
    }
}

async fn check(capture: Capture) -> Result<Vec<Problem>, Error> {
    check::all(&mut Database::open(&capture).await?).await
}

async fn run(
    mut capture: Capture,
    context: SourceTaskContext,
    mut outbox: Outbox,
) -> Result<(), Error> {
    capture.warnings = context.warnings().clone();
    capture.common.attach(&context).await?;
    capture.common.share_headers(&context, Vec::new());
    if capture.common.coverage.is_released() {
        return capture.common.coverage.rest().await;
    }

    let capture = &capture;
    let (database, position, catalog, backlog) = loop {
        match prepare(capture, &context, &mut outbox).await {
            Ok(prepared) => break prepared,
            Err(error) => stall::sit_out(error, &outbox, &capture.warnings).await?,
        }
    };

    if capture.snapshot_mode == SnapshotMode::InitialOnly {
        drop(database);
        return std::future::pending().await;
    }
    Stream::open(database, outbox, position, catalog, backlog)
        .await?
        .run()
        .await
}

/// Resumes from the stored offsets or begins without any, and takes the first snapshot if it is due. Returns what the
/// stream starts with.
async fn prepare<'c>(
    capture: &'c Capture,
    context: &SourceTaskContext,
    outbox: &mut Outbox,
) -> Result<(Database<'c>, Position, Catalog, Backlog), Error> {
    let common = &capture.common;
    let parts = vec![
        common.partition(),
        common.partition_of(Catalog::PART),
        common.partition_of(Backlog::PART),
    ];
    let offsets = context.offsets(parts).await?;
    let [offset, definitions, backlog] = [0, 1, 2].map(|index| offsets[index].as_ref());
    // An offset of Debezium lists its unfinished snapshots, which the backlog takes over.
    let mut backlog = Backlog::new(backlog, offset)?;

    let read = |offset| {
        Position::from_offset(offset).ok_or_else(|| halt("the stored offset is malformed"))
    };
    let stored = offset
        .map(read)
        .transpose()?
        .map(|position| Catalog::restore(position, definitions));
    // A copy that has given up its position keeps the definitions, since they tell which columns were hidden.
    let kept = if stored.is_none() && common.coverage.is_copy() {
        definitions
            .and_then(Position::from_offset)
            .map(|position| Catalog::restore(position, definitions))
    } else {
        None
    };
    let last = stored.as_ref().or(kept.as_ref());
    let version = last.map_or(0, |(position, _)| position.catalog);
    let earlier = last
        .and_then(|(_, catalog)| catalog.clone())
        .unwrap_or_default();
    // Tables that were captured before stay so, even if they are named like those of a migration tool.
    capture.keep_captured(earlier.tables.keys());

    let mut database = open(capture).await?;
    let (mut position, catalog) = match resume(&mut database, stored, &mut backlog).await? {
        Some((mut position, mut catalog)) => {
            catalog.learn_hidden(capture)?;
            store(
                capture,
                &mut position,
                &catalog,
                vec![backlog.record(common)],
                outbox,
            )
            .await?;
            if position.is_in_snapshot && capture.snapshot_mode != SnapshotMode::NoData {
                // The first snapshot was interrupted, and continues in a new transaction. `follow` keeps its schemas
                // compatible with the events that were sent.
                let mut snapshot = Snapshot::begin(&mut database).await?;
                snapshot.follow(capture, &catalog);
                let tables_done = 0;
                common
                    .coverage
                    .note_first_snapshot(catalog.tables.keys().cloned(), tables_done);
                // This only checks that no hidden column would be published. The result is dropped, since the stream
                // continues from the older definitions.
                snapshot.catalog(capture, &catalog)?;
                snapshot.read(&mut database, &mut position, outbox).await?;
            }
            (position, catalog)
        }
        None => begin(&mut database, version, &earlier, outbox).await?,
    };

    // This ends the snapshot's transaction. After a commit MariaDB would log its savepoint, which gives a replica a
    // transaction of its own.
    database.connection.query("ROLLBACK").await?;
    position.is_in_snapshot = false;
    position.snapshot_row = None;
    outbox
        .send(vec![SourceRecord::offset_only(
            common.partition(),
            position.to_offset(),
        )])
        .await?;

    // The tables whose capture has failed stay stopped after a restart, so the status shows them again.
    for (table, reason) in &position.stopped {
        capture.warn_of_stop(table, reason);
    }
    common.coverage.set_stopped_tables(position.stopped.len());
    Ok((database, position, catalog, backlog))
}

/// Connects, and fails if the server's binlog is not fit for change capture.
async fn open(capture: &Capture) -> Result<Database<'_>, Error> {
    let mut database = Database::open(capture).await?;
    if let Some(problem) = check::server(&mut database).await?.first() {
        return Err(Error::new(format!(
            "{}. To fix it: {}",
            problem.message(),
            problem.remedies().join(" ")
        )));
    }
    if !capture.common.coverage.is_copy()
        && let Some(message) = check::cascades(&mut database).await?
    {
        capture.warnings.set("foreign keys", &message);
    }
    work_tables::warn_of_orphans(&mut database).await?;
    Ok(database)
}

/// Returns the stored position in this server, with the definitions there. `None` if the task
/// starts from the beginning.
async fn resume(
    database: &mut Database<'_>,
    stored: Option<(Position, Option<Catalog>)>,
    backlog: &mut Backlog,
) -> Result<Option<(Position, Catalog)>, Error> {
    let capture = database.capture;
    let mode = database.capture.snapshot_mode;
    if let Some((position, _)) = &stored
        && mode == SnapshotMode::Always
    {
        if position.place != database.end().await? {
            let reason = "snapshot.mode=always has skipped the binlog since the last run, so rows that were deleted \
                          meanwhile have no events";
            capture
                .common
                .coverage
                .open_gap(ALL_TABLES, &position.place.to_string(), reason);
        }
        return Ok(None);
    }

    let Some((mut position, catalog)) = stored else {
        let missing = Error::halt(
            "snapshot.mode is recovery, and there is no stored offset; choose initial or no_data",
        );
        // Records that the topics already have show that the offsets were reset, which is a gap.
        capture.common.coverage.note_beginning();
        return if mode == SnapshotMode::Recovery {
            Err(missing)
        } else {
            Ok(None)
        };
    };
    // This mode reads no binlog, so the server need not have the position.
    if mode == SnapshotMode::InitialOnly {
        return Ok(Some((position, catalog.unwrap_or_default())));
    }

    // `adopt` fits the position to this server, and returns a reason if the server has lost changes after it.
    match identity::adopt(database, &mut position).await? {
        Some(loss) if mode == SnapshotMode::WhenNeeded => {
            let message = format!(
                "{loss}; a new snapshot follows, and rows that were deleted meanwhile get no events"
            );
            capture.common.coverage.open_gap_now(ALL_TABLES, &message);
            return Ok(None);
        }
        Some(loss) => return Err(halt(&loss)),
        None => {}
    }

    let mut catalog = catalog.unwrap_or_default();
    // A position that has just come from another server has no file. The deferred tables are compared with this one's.
    if position.place.file.is_empty() {
        catalog.expected_at.clear();
    }

    // `filters` is the text of the settings that choose tables, and is empty only without stored definitions. In that
    // case no table counts as newly included.
    let is_known = !catalog.filters.is_empty();
    if catalog.filters != capture.filters {
        catalog.refilter(capture)?;
        // The order of the tables may have changed.
        position.snapshot_row = None;

        let mut names = Vec::from_iter(database.tables(Capture::reads).await?.into_keys());
        names.retain(|name| !catalog.tables.contains_key(name));
        // Finds the definitions that these tables had at the position.
        let nothing_passed = FilePosition::default();
        let proven = past_definitions::prove(database, &names, &position, &nothing_passed).await?;

        // A newly included table has a gap if it was captured once before. It also needs a snapshot, unless the
        // unfinished first one will read it.
        for name in proven.tables.keys() {
            if is_known && capture.includes(name)? {
                capture.common.coverage.note_inclusion(&table::dotted(name));
            }
            if is_known
                && !position.is_in_snapshot
                && mode != SnapshotMode::NoData
                && capture.includes(name)?
            {
                backlog.add_new(&capture.common, name)?;
            }
        }

        catalog.tables.extend(proven.tables);
        // A column with the name of a hidden one may have its values, and must be hidden too.
        for name in &names {
            catalog.suspect_copy(capture, name)?;
        }
        if !is_known {
            catalog.databases = proven.databases;
        }
    }

    Ok(Some((position, catalog)))
}

/// Takes the first snapshot, and returns its position and definitions. `version` is that of the `earlier` ones.
async fn begin(
    database: &mut Database<'_>,
    version: i64,
    earlier: &Catalog,
    outbox: &mut Outbox,
) -> Result<(Position, Catalog), Error> {
    let capture = database.capture;
    let mut snapshot = Snapshot::begin(database).await?;
    // The new schemas stay compatible with the earlier events, and must not publish a column that was hidden.
    snapshot.follow(capture, earlier);
    let catalog = snapshot.catalog(capture, earlier)?;
    let has_rows = capture.snapshot_mode != SnapshotMode::NoData;
    let mut position = Position {
        is_in_snapshot: has_rows,
        catalog: version,
        ..snapshot.position.clone()
    };

    let tables_done = 0;
    capture
        .common
        .coverage
        .note_first_snapshot(catalog.tables.keys().cloned(), tables_done);

    store(
        capture,
        &mut position,
        &catalog,
        snapshot.announcements(database).await?,
        outbox,
    )
    .await?;
    // The position is stored before any row is sent. Otherwise a restart would choose a later one, and miss the
    // deletes in between.
    store_position(outbox, &capture.warnings).await?;
    if has_rows {
        snapshot.read(database, &mut position, outbox).await?;
    }
    Ok((position, catalog))
}

/// Sends records, followed by the gaps, the definitions and the position.
async fn store(
    capture: &Capture,
    position: &mut Position,
    catalog: &Catalog,
    mut records: Vec<SourceRecord>,
    outbox: &mut Outbox,
) -> Result<(), Error> {
    records.extend(capture.common.coverage.take_record());
    records.push(catalog.record(capture, position));
    records.push(SourceRecord::offset_only(
        capture.common.partition(),
        position.to_offset(),
    ));
    outbox.send(records).await
}

#[cfg(test)]
mod tests;
