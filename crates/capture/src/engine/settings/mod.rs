//! The settings that Debezium's connectors for relational databases share.

pub(super) mod filter;
pub(super) mod modes;
pub(super) mod naming;
pub(super) mod rules;

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, SchemaAndValue};
use klamm_connect_api::unstable::{MapModel, chosen};
use klamm_connect_api::{Error, Header, SourceTaskContext, Warnings};

use self::naming::Naming;
use super::hidden_columns::masks::Masks;
use super::hidden_columns::withheld::WithheldColumns;
use super::{Coverage, Filter, Modes, Name, Op, Patterns, Requests, Style};
use crate::change::UNAVAILABLE;

const OVERRIDES: &str = "snapshot.select.statement.overrides";
const FAILURE_MODE: &str = "event.processing.failure.handling.mode";

pub(crate) struct CommonSettings {
    /// The form of events: Debezium's, or with `Released` that of `postgres-source`, which has a shorter envelope and
    /// no headers.
    pub(crate) style: Style,
    /// The `connector` of the `source` block, such as `postgresql`.
    pub(crate) connector: &'static str,
    pub(crate) prefix: String,
    pub(crate) tables: Filter,
    pub(crate) modes: Modes,
    /// Stands for a value that is not in the log.
    pub(crate) placeholder: String,
    /// A value that its schema cannot express becomes null, with a warning.
    pub(crate) tolerates_values: bool,
    pub(crate) has_transaction_metadata: bool,
    pub(crate) heartbeat_interval: Option<Duration>,
    /// The statement to run at each heartbeat.
    pub(crate) heartbeat_statement: Option<String>,
    pub(crate) coverage: Coverage,
    pub(super) warnings: Warnings,
    /// No setting of the connector keeps its converter from writing a column's default in place of null.
    pub(super) may_replace_nulls: bool,
    /// A change that cannot be carried stops only its table.
    stops_tables: bool,
    pub(crate) requests: Requests,
    pub(super) snapshots_new_tables: bool,
    pub(super) naming: Naming,
    pub(super) masks: Masks,
    /// These columns may be published though they were hidden under another name.
    pub(super) revealed: Patterns,
    pub(crate) withheld: WithheldColumns,
    /// Each entry matches `SCHEMA.TABLE.COLUMN` for one position in a key.
    pub(super) key_columns: Vec<Patterns>,
    pub(super) sends_tombstones: bool,
    pub(super) skips_unchanged: bool,
    has_context_headers: bool,
    /// Debezium's source partition, which all records share.
    partition: MapModel,
    columns: Filter,
    skipped: Vec<Op>,
    snapshot_tables: Patterns,
    snapshot_statements: BTreeMap<String, String>,
}

/// Defines a setting with one of `values`, in any case. The first is the default.
pub(crate) fn choice(name: &str, values: &'static [&'static str]) -> Setting {
    Setting::string(name)
        .default(values[0])
        .recommended(values.iter().copied())
        .check(move |value| {
            let is_known = values.iter().any(|known| known.eq_ignore_ascii_case(value));
            if is_known {
                Ok(())
            } else {
                Err(format!("String must be one of: {}", values.join(", ")))
            }
        })
}

impl CommonSettings {
    /// `namespace` is `SCHEMA` or `DATABASE`. A connector may define a setting again, with another default.
    pub(crate) fn config(namespace: &str) -> ConfigDef {
        let flag = |name, default, doc| Setting::boolean(name).default(default).doc(doc);
        let text = |name, doc| Setting::string(name).optional().doc(doc);
        let list = |name, doc| Setting::list(name).default("").doc(doc);
        Self::basic_config(namespace)
            .and(Naming::config())
            .and(Modes::config())
            .and(Masks::config())
            .define(text("message.key.columns", "Custom key columns, as in public.a:x,y;public.b:z."))
            .define(flag("skip.messages.without.change", "false", "Skips updates that change no captured column."))
            .define(flag("provide.transaction.metadata", "false", "Whether BEGIN and END events are emitted for each \
                transaction."))
            .define(flag("extended.headers.enabled", "true", "Whether records get headers that identify the connector \
                and its current run."))
            .define(list("snapshot.include.collection.list", "Regular expressions for the tables to include in the \
                initial snapshot."))
            .define(list(OVERRIDES, "Tables with a custom snapshot query. Each query goes in a setting with this name \
                followed by a dot and the table name."))
            .define(text("heartbeat.action.query", "A statement to run at each heartbeat."))
            .define(
                Setting::int("heartbeat.interval.ms")
                    .default("0")
                    .at_least(0)
                    .doc("The time between heartbeat records; 0 for none."),
            )
            .define(
                Setting::string("unavailable.value.placeholder")
                    .default(UNAVAILABLE)
                    .non_empty()
                    .doc("Placeholder for a large value that is not in the log and cannot be looked up."),
            )
            .define(
                choice("event.converting.failure.handling.mode", &["warn", "skip", "fail"])
                    .doc("What to do with a value that does not fit its schema: fail stops the task, while warn and \
                        skip send null and a warning."),
            )
    }

    /// The settings that do not change the form of events.
    pub(crate) fn basic_config(namespace: &str) -> ConfigDef {
        let prefix = format!("Topics are named PREFIX.{namespace}.TABLE.");
        let list = |name, default, doc| Setting::list(name).default(default).doc(doc);
        ConfigDef::new()
            .define(Setting::string("topic.prefix").non_empty().doc(prefix))
            .and(Coverage::config())
            .define(choice(FAILURE_MODE, &["fail", "warn", "skip", "ignore"]).doc(
                "If a change cannot be captured, fail stops the task. Other values stop only that table.",
            ))
            .and(Filter::config("table", &format!("{namespace}.TABLE")))
            .and(Filter::config("column", &format!("{namespace}.TABLE.COLUMN")))
            .define(list(
                "column.reveal.list",
                "",
                "Regular expressions for renamed columns that may be published although they were masked or excluded \
                 under their old name.",
            ))
            .define(
                Setting::boolean("tombstones.on.delete")
                    .default("true")
                    .doc("Whether each delete event is followed by a tombstone."),
            )
            .define(list("skipped.operations", "t", "Operations to skip: any of c (create), u (update), d (delete) and \
                t (truncate), or none."))
            .and(Requests::config())
            .define(
                choice("snapshot.new.tables", &["parallel", "off"])
                    .doc("If set to parallel, the existing rows of a newly captured table are read while streaming \
                         continues."),
            )
    }

    /// `config` has the definitions of [`Self::config`].
    pub(crate) fn new(
        config: &Config,
        connector: &'static str,
        style: Style,
    ) -> Result<Self, Error> {
        let prefix: String = config.get("topic.prefix")?;
        let text = |name| {
            Ok::<_, Error>(
                config
                    .get::<Option<String>>(name)?
                    .filter(|text| !text.is_empty()),
            )
        };
        // The converter's settings have no definitions here, so they are compared as they were given.
        let is_set = |name: &str, value: &str| {
            config
                .settings()
                .get(name)
                .is_some_and(|given| given.trim().eq_ignore_ascii_case(value))
        };
        let is_tolerant = match style {
            Style::Debezium => chosen(config, "event.converting.failure.handling.mode")? != "fail",
            Style::Released => false,
        };

        Ok(Self {
            style,
            connector,
            tables: Filter::new(config, "table")?,
            modes: Modes::new(config)?,
            placeholder: config.get("unavailable.value.placeholder")?,
            tolerates_values: is_tolerant || text("errors.tolerance")?.as_deref() == Some("all"),
            has_transaction_metadata: config.get("provide.transaction.metadata")?,
            heartbeat_interval: Some(config.get::<Duration>("heartbeat.interval.ms")?)
                .filter(|interval| !interval.is_zero()),
            heartbeat_statement: text("heartbeat.action.query")?,
            coverage: Coverage::new(config)?,
            warnings: Warnings::default(),
            may_replace_nulls: !is_set("value.converter.replace.null.with.default", "false")
                && !is_set("value.converter.ignore.default.for.nullables", "true"),
            stops_tables: chosen(config, FAILURE_MODE)? != "fail",
            requests: Requests::new(config)?,
            snapshots_new_tables: chosen(config, "snapshot.new.tables")? == "parallel",
            naming: Naming::new(config)?,
            masks: Masks::new(config)?,
            revealed: Patterns::of_setting(config, "column.reveal.list")?,
            withheld: WithheldColumns::default(),
            key_columns: key_columns(&text("message.key.columns")?.unwrap_or_default())?,
            sends_tombstones: config.get("tombstones.on.delete")?,
            skips_unchanged: config.get("skip.messages.without.change")?,
            has_context_headers: style == Style::Debezium
                && config.get("extended.headers.enabled")?,
            partition: MapModel::new(Map::from([("server", prefix.as_str().into())])),
            columns: Filter::new(config, "column")?,
            skipped: skipped(config, style)?,
            snapshot_tables: Patterns::of_setting(config, "snapshot.include.collection.list")?,
            snapshot_statements: snapshot_statements(config)?,
            prefix,
        })
    }

    /// Connects the settings to a task: its status, its metrics and its stored gaps.
    pub(crate) async fn attach(&mut self, context: &SourceTaskContext) -> Result<(), Error> {
        self.warnings = context.warnings().clone();
        self.coverage.load(context).await
    }

    /// Halts the task before a change that cannot be carried. `Ok` if the settings say to stop only the table.
    pub(crate) fn refuse(&self, table: &str, reason: &str) -> Result<(), Error> {
        if self.stops_tables {
            return Ok(());
        }
        Err(Error::halt(format!(
            "{table} cannot be captured: {reason}. The task has kept its position. If no setting or privilege fixes \
             that, leave the table out with table.exclude.list, or set {FAILURE_MODE}=warn to stop only this table"
        )))
    }

    /// Notes that a table was truncated while `skipped.operations` has `t`.
    pub(crate) fn note_skipped_truncate(&self, table: &str, place: &str) {
        self.coverage.note_doubt(
            table,
            place,
            "it was truncated, and skipped.operations suppresses truncate events",
        );
    }

    /// Has the worker add Debezium's headers to all records but heartbeats, the marks of transactions, and those of
    /// the topics `others`.
    pub(crate) fn share_headers(&self, context: &SourceTaskContext, mut others: Vec<String>) {
        if self.has_context_headers {
            others.extend([
                self.naming.heartbeat_topic.clone(),
                self.naming.transaction_topic.clone(),
            ]);
            context
                .common_headers()
                .set(context_headers(&self.prefix, self.connector), others);
        }
    }

    /// Returns Debezium's source partition.
    pub(crate) fn partition(&self) -> Map {
        self.partition.with([])
    }

    /// Returns the source partition of something that is stored beside the position.
    pub(crate) fn partition_of(&self, part: &str) -> Map {
        Map::from([
            ("server", self.prefix.as_str().into()),
            ("part", part.into()),
        ])
    }

    pub(crate) fn topic(&self, namespace: &str, table: &str) -> String {
        self.naming.topic(namespace, table)
    }

    /// Returns where a table's events go, for a snapshot that closes its gaps.
    pub(crate) fn output(&self, name: &Name) -> super::Output<'_> {
        let obstacle = if !self.sends_tombstones {
            Some(super::NO_TOMBSTONES)
        } else if [Op::Create, Op::Update, Op::Delete]
            .into_iter()
            .any(|op| self.skips(op))
        {
            Some("skipped.operations suppresses some row changes")
        } else {
            self.snapshot_statement(name).map(
                |_| "the table's query in snapshot.select.statement.overrides may leave out rows",
            )
        };

        super::Output {
            topic: self.topic(&name.0, &name.1),
            prefix: &self.prefix,
            table_field: "table",
            shows_rows: !self.hides_columns() && self.withheld.count() == 0,
            obstacle,
        }
    }

    pub(crate) fn skips(&self, op: Op) -> bool {
        self.skipped.contains(&op)
    }

    pub(super) fn columns(&self) -> &Filter {
        &self.columns
    }

    pub(crate) fn includes_column(
        &self,
        namespace: &str,
        table: &str,
        column: &str,
    ) -> Result<bool, Error> {
        let name = format!("{namespace}.{table}.{column}");
        Ok(self.columns.includes(&name)? && !self.withheld.has(&name))
    }

    /// Whether the column lists leave `SCHEMA.TABLE.COLUMN` out.
    pub(crate) fn excludes_column(&self, name: &str) -> Result<bool, Error> {
        Ok(!self.columns.includes(name)?)
    }

    /// Whether events may hide this column of a table's own key. Offsets must not have its values then.
    pub(crate) fn hides_key_column(&self, (namespace, table): &Name, column: &str) -> bool {
        let name = format!("{namespace}.{table}.{column}");
        self.masks.hides(&name).unwrap_or(true)
            || (!self.key_columns.is_empty() && !self.columns.includes(&name).unwrap_or(false))
    }

    /// Returns the names `SCHEMA.TABLE`.
    pub(crate) fn signal_tables(&self) -> &[String] {
        &self.requests.signal_tables
    }

    pub(crate) fn is_signal_table(&self, namespace: &str, table: &str) -> bool {
        self.requests.is_signal_table(namespace, table)
    }

    /// Whether the first snapshot reads this captured table.
    pub(crate) fn is_in_first_snapshot(&self, (namespace, table): &Name) -> Result<bool, Error> {
        Ok(self.snapshot_tables.is_empty()
            || self
                .snapshot_tables
                .matches(&format!("{namespace}.{table}"))?)
    }

    /// Returns the query that replaces the table in a snapshot. It may leave out rows and columns.
    pub(crate) fn snapshot_statement(&self, (namespace, table): &Name) -> Option<&str> {
        self.snapshot_statements
            .get(&format!("{namespace}.{table}"))
            .map(String::as_str)
    }
}

fn skipped(config: &Config, style: Style) -> Result<Vec<Op>, Error> {
    let mut skipped = Vec::new();
    for code in config.get::<Vec<String>>("skipped.operations")? {
        match [Op::Create, Op::Update, Op::Delete, Op::Truncate]
            .into_iter()
            .find(|op| op.code() == code)
        {
            Some(op) => skipped.push(op),
            // Stored connectors of the released kind may have any word here.
            None if code == "none" || style == Style::Released => {}
            None => {
                return Err(Error::invalid_value(
                    "skipped.operations",
                    &code,
                    "use c, u, d, t or none",
                ));
            }
        }
    }
    Ok(skipped)
}

fn key_columns(text: &str) -> Result<Vec<Patterns>, Error> {
    const NAME: &str = "message.key.columns";
    let mut places = Vec::new();
    for entry in text
        .split(';')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
    {
        let malformed = || {
            Error::invalid_value(
                NAME,
                entry,
                "each entry must have the form SCHEMA.TABLE:COLUMN,COLUMN",
            )
        };
        let (table, columns) = entry.rsplit_once(':').ok_or_else(malformed)?;
        for column in columns.split(',').map(str::trim) {
            if column.is_empty() {
                return Err(malformed());
            }
            places.push(Patterns::new(
                NAME,
                &[format!("(?:{})\\.(?:{column})", table.trim())],
            )?);
        }
    }
    Ok(places)
}

/// A table's name may have quotes in the list, and has none in the name of its own setting.
fn snapshot_statements(config: &Config) -> Result<BTreeMap<String, String>, Error> {
    let mut given = config.with_prefix(&format!("{OVERRIDES}."));
    let mut statements = BTreeMap::new();
    for listed in config.get::<Vec<String>>(OVERRIDES)? {
        let table = listed.replace(['"', '`'], "");
        let statement = given.remove(&listed).or_else(|| given.remove(&table));
        let statement =
            statement.ok_or_else(|| Error::config(format!("{OVERRIDES}.{table} is missing")))?;
        statements.insert(table, statement.trim().trim_end_matches(';').to_owned());
    }

    match given.keys().next() {
        Some(table) => Err(Error::config(format!(
            "{table} has a custom snapshot query, but is not listed in {OVERRIDES}"
        ))),
        None => Ok(statements),
    }
}

/// Returns the headers with which Debezium names a connector and its run.
pub(crate) fn context_headers(prefix: &str, connector: &str) -> Vec<Header> {
    // A UUID of version 7. Its last part need only differ between runs.
    let now = jiff::Timestamp::now();
    let ms = now.as_millisecond();
    let rest = twox_hash::XxHash3_64::oneshot(format!("{prefix}{now}").as_bytes());
    let [a, b, c] = [rest >> 52, rest >> 40 & 0xfff, rest & 0xffff_ffff_ffff];
    let run = format!(
        "{:08x}-{:04x}-7{a:03x}-8{b:03x}-{c:012x}",
        ms >> 16,
        ms & 0xffff
    );

    [
        ("connectorLogicalName", prefix),
        ("taskId", "0"),
        ("connectorName", connector),
        ("runId", &run),
    ]
    .map(|(name, value)| Header {
        key: format!("__debezium.context.{name}"),
        value: SchemaAndValue::from(value),
    })
    .into()
}
