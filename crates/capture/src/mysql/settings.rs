//! The connector's settings, and the `source` block of its events.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Schema, Struct, Value};
use klamm_connect_api::{Error, Warnings};

use super::binlog::ReadOptions;
use super::schema::work_tables;
use super::table::dotted;
use super::types::booleans::Booleans;
use super::types::converter::Forms;
use super::wire::Server;
use crate::engine::{
    CommonSettings, Filter, Name, Phase, Style, TopicConflict, Topics, choice, chosen,
    source_schema, source_values,
};
use crate::limits::BATCH_RECORDS;

const BUILT_IN: [&str; 4] = ["mysql", "sys", "performance_schema", "information_schema"];
const ONLY_CAPTURED: &str = "schema.history.internal.store.only.captured.tables.ddl";
const SNAPSHOT_MODES: &[&str] = &[
    "initial",
    "initial_only",
    "no_data",
    "when_needed",
    "always",
    "recovery",
    "schema_only",
    "schema_only_recovery",
];
const LOCKING_MODES: &[&str] = &[
    "minimal",
    "none",
    "extended",
    "minimal_percona",
    "minimal_percona_no_table_locks",
    "minimal_at_least_once",
];
const TIME_MODES: &[&str] = &[
    "adaptive_time_microseconds",
    "connect",
    "isostring",
    "microseconds",
    "nanoseconds",
];
/// The settings that choose tables.
const FILTERS: [&str; 6] = [
    "database.include.list",
    "database.exclude.list",
    "table.include.list",
    "table.exclude.list",
    "table.ignore.builtin",
    "signal.data.collection",
];

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum SnapshotMode {
    Initial,
    InitialOnly,
    NoData,
    /// A position that the server no longer has leads to a new snapshot.
    WhenNeeded,
    Always,
    /// There must be a stored position.
    Recovery,
}

pub(super) struct Capture {
    pub(super) server: Server,
    pub(super) common: CommonSettings,
    pub(super) forms: Forms,
    pub(super) booleans: Booleans,
    pub(super) reading: ReadOptions,
    /// The records of a transaction that wait for its commit, since the binlog may end it with a rollback.
    pub(super) held_records_max: usize,
    pub(super) snapshot_mode: SnapshotMode,
    pub(super) may_lock: bool,
    pub(super) announces_schemas: bool,
    /// Changes of the other tables of the captured databases are announced too.
    announces_others: bool,
    /// The values of the settings that choose tables. It changes whenever other tables may be
    /// chosen.
    pub(super) filters: String,
    /// The schema of the `source` block.
    pub(super) source: Schema,
    pub(super) warnings: Warnings,
    pub(super) databases: Filter,
    /// The captured tables that are named like work tables. It is set before any table is chosen.
    kept: OnceLock<BTreeSet<Name>>,
    ignores_built_in: bool,
}

/// The part of a `source` block that says where a change is in the binlog.
#[derive(Default, Clone, Copy)]
pub(super) struct Origin<'a> {
    pub(super) time_us: i64,
    pub(super) server_id: u32,
    pub(super) gtid: Option<&'a str>,
    pub(super) file: &'a str,
    pub(super) pos: u64,
    pub(super) row: u64,
    pub(super) thread: Option<u32>,
    pub(super) statement: Option<&'a str>,
}

impl Capture {
    /// `ssl_mode` is the default of `database.ssl.mode`. `DATABASE` is the word that the help texts have in table
    /// names.
    pub(super) fn config(ssl_mode: &str) -> ConfigDef {
        let flag = |name, default, doc| Setting::boolean(name).default(default).doc(doc);
        Server::config(ssl_mode)
            .and(CommonSettings::config("DATABASE"))
            .and(Filter::config("database", "DATABASE"))
            .define(
                Setting::long("database.server.id").optional().at_least(1).doc(
                    "A server id that no replica uses; derived from the connector's name by default.",
                ),
            )
            .define(choice("snapshot.mode", SNAPSHOT_MODES).doc("With initial, the existing rows are read before \
                changes are streamed."))
            .define(choice("snapshot.locking.mode", LOCKING_MODES).doc(
                "Unless this is none, a MySQL snapshot may block writes for a second to determine its binlog position.",
            ))
            .define(choice("time.precision.mode", TIME_MODES).doc("How DATE, TIME and DATETIME are represented."))
            .define(
                choice("bigint.unsigned.handling.mode", &["long", "precise"]).doc("precise uses decimals."),
            )
            .define(Booleans::setting())
            .define(
                Setting::int("binlog.buffer.size")
                    .default("0")
                    .at_least(0)
                    .doc("Number of records buffered until their transaction commits; at least 1000."),
            )
            .define(flag("enable.time.adjuster", "true", "Whether the two-digit years 0 to 99 are converted to 1970 to \
                2069."))
            .define(flag("include.schema.changes", "true", "Whether schema changes are written to the topic named by \
                topic.prefix."))
            .define(flag(ONLY_CAPTURED, "false", "Whether the schema change topic omits tables that are not captured."))
            .define(flag("include.query", "false", "Whether change events include the original SQL statement, if the \
                server logs it."))
            .define(flag("table.ignore.builtin", "true", "Whether the built-in databases mysql and sys are ignored."))
    }

    /// `connector` is `mysql` or `mariadb`, as events name it.
    pub(super) fn new(config: &Config, connector: &'static str) -> Result<Self, Error> {
        let common = CommonSettings::new(config, connector, Style::Debezium)?;
        let text = |name| {
            config
                .get::<Option<String>>(name)
                .map(Option::unwrap_or_default)
        };
        let forms = Forms {
            modes: common.modes,
            has_exact_bigints: chosen(config, "bigint.unsigned.handling.mode")? == "precise",
            adjusts_years: config.get("enable.time.adjuster")?,
            // The caller sets this by the connector's class name.
            keeps_nulls: false,
        };

        // The default id is the same at each start. Its top bit keeps it apart from 0 and from small, hand-picked
        // ids.
        let hash = twox_hash::XxHash3_64::oneshot(
            format!("{} {}", text("name")?, common.prefix).as_bytes(),
        );
        let replica_id = config
            .get::<Option<u32>>("database.server.id")?
            .unwrap_or(hash as u32 | 1 << 31);

        let source = source_schema(connector)
            .field("table", Schema::string().optional())
            .field("server_id", Schema::int64())
            .field("gtid", Schema::string().optional())
            .field("file", Schema::string())
            .field("pos", Schema::int64())
            .field("row", Schema::int32())
            .field("thread", Schema::int64().optional())
            .field("query", Schema::string().optional());

        Ok(Self {
            server: Server::new(config)?,
            booleans: Booleans::new(config)?,
            held_records_max: config
                .get::<usize>("binlog.buffer.size")?
                .max(BATCH_RECORDS),
            reading: ReadOptions {
                replica_id,
                wants_statements: config.get("include.query")?,
            },
            snapshot_mode: match chosen(config, "snapshot.mode")?.as_str() {
                "initial" => SnapshotMode::Initial,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                "always" => SnapshotMode::Always,
                "no_data" | "schema_only" => SnapshotMode::NoData,
                _ => SnapshotMode::Recovery,
            },
            may_lock: chosen(config, "snapshot.locking.mode")? != "none",
            announces_schemas: config.get("include.schema.changes")?,
            announces_others: !config.get::<bool>(ONLY_CAPTURED)?,
            filters: FILTERS
                .map(text)
                .into_iter()
                .collect::<Result<Vec<_>, _>>()?
                .join(";"),
            warnings: Warnings::default(),
            kept: OnceLock::new(),
            databases: Filter::new(config, "database")?,
            ignores_built_in: config.get("table.ignore.builtin")?,
            common,
            forms,
            source,
        })
    }

    pub(super) fn includes_database(&self, database: &str) -> Result<bool, Error> {
        Ok(!(self.ignores_built_in && BUILT_IN.contains(&database))
            && self.databases.includes(database)?)
    }

    /// Whether the table's changes go to a topic.
    pub(super) fn includes(&self, name: &Name) -> Result<bool, Error> {
        let is_state = self.common.coverage.is_state_of_sink(&name.1);
        Ok(self.lists(name)? && !self.is_work_table(name) && !is_state)
    }

    /// Whether the lists of databases and tables choose this table.
    pub(super) fn lists(&self, name: &Name) -> Result<bool, Error> {
        Ok(self.includes_database(&name.0)? && self.common.tables.includes(&dotted(name))?)
    }

    /// Whether the table is left out as one that a tool for migrations works with.
    pub(super) fn is_work_table(&self, name: &Name) -> bool {
        work_tables::is_work_table(name)
            && !self.kept.get().is_some_and(|kept| kept.contains(name))
            && !self.common.tables.spells_out(&dotted(name), &name.1)
    }

    /// Keeps the tables that the last task has captured, even if they are named like work tables.
    pub(super) fn keep_captured<'n>(&self, names: impl Iterator<Item = &'n Name>) {
        let alike = names.filter(|name| work_tables::is_work_table(name));
        self.kept.get_or_init(|| alike.cloned().collect());
    }

    /// Whether changes of the table's definition go to the topic of the prefix.
    pub(super) fn announces(&self, name: &Name) -> Result<bool, Error> {
        Ok(self.announces_schemas
            && if self.announces_others {
                self.includes_database(&name.0)?
            } else {
                self.includes(name)?
            })
    }

    /// Whether the table's rows are read, as changes or as signals.
    pub(super) fn reads(&self, name: &Name) -> Result<bool, Error> {
        Ok(self.common.is_signal_table(&name.0, &name.1) || self.includes(name)?)
    }

    /// Gives a captured table its topic. The error, of the kind `data`, says that another table has it.
    pub(super) fn claim_topic(&self, topics: &mut Topics, name: &Name) -> Result<(), Error> {
        if !self.includes(name)? {
            return Ok(());
        }
        let topic = self.common.topic(&name.0, &name.1);
        topics.claim(&topic, &dotted(name)).map_err(|TopicConflict { owner }| {
            Error::data(format!(
                "the table would share the topic {topic} with {owner}, so it needs a separate connector with another \
                 topic.prefix"
            ))
        })
    }

    pub(super) fn source(
        &self,
        (database, table): &Name,
        phase: Phase,
        origin: Origin<'_>,
    ) -> Struct {
        let mut values = source_values(&self.common, origin.time_us, phase, database, Value::Null);
        values.extend([
            Some(table.as_str())
                .filter(|table| !table.is_empty())
                .into(),
            i64::from(origin.server_id).into(),
            origin.gtid.into(),
            origin.file.into(),
            (origin.pos as i64).into(),
            (origin.row as i32).into(),
            origin.thread.map(i64::from).into(),
            origin.statement.into(),
        ]);
        Struct::from_values(&self.source, values)
    }

    /// Says in the task's status that a table's changes are left out.
    pub(super) fn warn_of_stop(&self, table: &str, reason: &str) {
        // The states of a copy's tables have the reasons.
        if self.common.coverage.is_copy() {
            return;
        }
        let message = format!(
            "the table {table} is stopped, and its changes are not captured: {reason}. Fix that, and ask for a \
             snapshot of it with snapshot.request.tables and snapshot.request.id, or with a signal"
        );
        self.warnings.set(&stop_subject(table), &message);
    }
}

/// Returns the subject of the warning about a stopped table. It sorts before the others.
pub(super) fn stop_subject(table: &str) -> String {
    format!("a stop of {table}")
}

/// Returns the error for changes that are, or would be, missing from the topics.
pub(super) fn halt(reason: &str) -> Error {
    Error::halt(format!(
        "{reason}. To begin again with a new snapshot: stop the connector, reset its offsets, and resume it"
    ))
}
