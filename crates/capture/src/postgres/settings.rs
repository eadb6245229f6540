//! The settings of change capture, under the short name and under Debezium's.
//!
//! The short name is `postgres-source`, which has `Style::Released`. The first value of a `choice` is its default.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Error, SourceRecord, Warnings};

use super::identity::Identity;
use super::wire::connection::Server;
use crate::engine::{CommonSettings, Filter, Name, Patterns, Style, choice, chosen};

const AUTOSET: &str = "replica.identity.autoset.values";

pub(super) struct Capture {
    pub(super) common: CommonSettings,
    pub(super) server: Server,
    pub(super) slot: String,
    pub(super) slot_fails_over: bool,
    pub(super) publication: String,
    pub(super) publication_mode: PublicationMode,
    /// A new publication sends the changes of partitions under their table's name.
    pub(super) publishes_roots: bool,
    pub(super) snapshot_mode: SnapshotMode,
    /// These tables get `REPLICA IDENTITY FULL`.
    pub(super) full_identities: Patterns,
    pub(super) message_prefixes: Filter,
    pub(super) types: TypeModes,
    pub(super) warnings: Warnings,
    schemas: Filter,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum PublicationMode {
    /// The chosen tables are added to it.
    Filtered,
    /// Like `Filtered`, if Klamm has created the publication. `FOR ALL TABLES` would make
    /// PostgreSQL refuse updates of tables without a key.
    AllTables,
    /// It is made empty, and left to the user.
    NoTables,
    Disabled,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum SnapshotMode {
    Initial,
    NoData,
    WhenNeeded,
    Always,
    InitialOnly,
}

/// The forms of the types that only PostgreSQL has.
#[derive(Clone, Copy)]
pub(super) struct TypeModes {
    pub(super) has_text_arrays: bool,
    pub(super) has_text_intervals: bool,
    pub(super) has_hstore_maps: bool,
    pub(super) includes_unknown: bool,
    pub(super) money_scale: i32,
}

impl Capture {
    pub(super) fn config(style: Style) -> ConfigDef {
        const SNAPSHOTS: &[&str] = &[
            "initial",
            "no_data",
            "never",
            "when_needed",
            "always",
            "initial_only",
        ];
        let flag = |name, doc| Setting::boolean(name).default("false").doc(doc);
        let publications = |values| {
            choice("publication.autocreate.mode", values)
                .doc("How the publication is created; with filtered, the selected tables are added to it.")
        };

        let shared = Server::config()
            .and(CommonSettings::basic_config("SCHEMA"))
            .and(Filter::config("schema", "SCHEMA"))
            .define(
                choice("snapshot.mode", SNAPSHOTS).doc("With initial, the existing rows are read before changes are \
                    streamed."),
            )
            .define(flag(
                "slot.failover",
                "Whether the replication slot is synchronised to standbys, so that it survives a failover; requires \
                 PostgreSQL 17.",
            ))
            .define(
                choice("decimal.handling.mode", &["precise", "string", "double"])
                    .doc("How numeric columns are represented."),
            )
            .define(
                choice("array.handling.mode", &["array", "string"])
                    .doc("How array columns are represented; string keeps PostgreSQL's text form."),
            );

        let slot = Setting::string("slot.name");
        let publication = Setting::string("publication.name");
        match style {
            Style::Released => shared
                .define(
                    slot.optional()
                        .doc("The replication slot name; the default is klamm_ followed by the connector's name."),
                )
                .define(
                    publication
                        .optional()
                        .doc("The publication name; the default is the replication slot's name."),
                )
                .define(publications(&[
                    "filtered",
                    "all_tables",
                    "no_tables",
                    "disabled",
                ])),
            Style::Debezium => shared
                .and(CommonSettings::config("SCHEMA"))
                .and(Filter::config(
                    "message.prefix",
                    "the prefixes of logical decoding messages",
                ))
                .define(slot.default("debezium").doc("The replication slot."))
                .define(
                    publication
                        .default("dbz_publication")
                        .doc("The publication."),
                )
                .define(publications(&[
                    "all_tables",
                    "filtered",
                    "no_tables",
                    "disabled",
                ]))
                .define(flag(
                    "publish.via.partition.root",
                    "Whether changes to table partitions are written to the parent table's topic.",
                ))
                .define(flag(
                    "include.unknown.datatypes",
                    "Whether columns of unsupported types are sent as bytes instead of being omitted.",
                ))
                .define(
                    choice("interval.handling.mode", &["numeric", "string"])
                        .doc("How intervals are represented."),
                )
                .define(
                    choice("hstore.handling.mode", &["json", "map"])
                        .doc("How hstore columns are represented."),
                )
                .define(
                    Setting::short("money.fraction.digits")
                        .default("2")
                        .at_least(0)
                        .doc("The scale of money."),
                )
                .define(
                    Setting::list(AUTOSET)
                        .default("")
                        .doc("Tables whose replica identity is set automatically, such as public.orders:FULL."),
                ),
        }
    }

    pub(super) fn new(config: &Config, style: Style) -> Result<Self, Error> {
        let config = &if style == Style::Released {
            released(config)?
        } else {
            config.clone()
        };

        // These are PostgreSQL's rules for a slot's name. They also make it safe to put into statements unescaped.
        let is_forbidden = |c: char| !matches!(c, 'a'..='z' | '0'..='9' | '_');
        let connector = config
            .get::<Option<String>>("name")?
            .unwrap_or_default()
            .to_lowercase();
        let slot = config
            .get::<Option<String>>("slot.name")?
            .unwrap_or_else(|| format!("klamm_{}", connector.replace(is_forbidden, "_")));
        if !(1..64).contains(&slot.len()) || slot.contains(is_forbidden) {
            return Err(Error::config(format!(
                "slot.name must have 1 to 63 lower-case letters, digits or underscores, unlike {slot}"
            )));
        }

        Ok(Self {
            common: CommonSettings::new(config, "postgresql", style)?,
            server: Server::new(config, style)?,
            publication: config
                .get::<Option<String>>("publication.name")?
                .unwrap_or_else(|| slot.clone()),
            slot,
            slot_fails_over: config.get("slot.failover")?,
            publication_mode: match chosen(config, "publication.autocreate.mode")?.as_str() {
                "filtered" => PublicationMode::Filtered,
                "all_tables" => PublicationMode::AllTables,
                "no_tables" => PublicationMode::NoTables,
                _ => PublicationMode::Disabled,
            },
            publishes_roots: style == Style::Released
                || config.get("publish.via.partition.root")?,
            snapshot_mode: match chosen(config, "snapshot.mode")?.as_str() {
                "initial" => SnapshotMode::Initial,
                "when_needed" => SnapshotMode::WhenNeeded,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                _ => SnapshotMode::NoData,
            },
            full_identities: full_identities(config)?,
            message_prefixes: Filter::new(config, "message.prefix")?,
            types: TypeModes {
                has_text_arrays: chosen(config, "array.handling.mode")? == "string",
                has_text_intervals: chosen(config, "interval.handling.mode")? == "string",
                has_hstore_maps: chosen(config, "hstore.handling.mode")? == "map",
                includes_unknown: config.get("include.unknown.datatypes")?,
                money_scale: config.get("money.fraction.digits")?,
            },
            warnings: Warnings::default(),
            schemas: Filter::new(config, "schema")?,
        })
    }

    /// Whether the connector runs under Debezium's class name, where it behaves as Debezium does.
    /// Otherwise it runs under its short name, `postgres-source`.
    pub(super) fn is_debezium(&self) -> bool {
        self.common.style == Style::Debezium
    }

    /// Whether the table's changes go to a topic.
    pub(super) fn includes(&self, schema: &str, table: &str) -> Result<bool, Error> {
        Ok(!is_of_repack(schema, table)
            && !self.common.coverage.is_state_of_sink(table)
            && self.schemas.includes(schema)?
            && self.common.tables.includes(&format!("{schema}.{table}"))?)
    }

    /// Whether the table belongs into the publication.
    pub(super) fn follows(&self, schema: &str, table: &str) -> Result<bool, Error> {
        Ok(self.common.is_signal_table(schema, table) || self.includes(schema, table)?)
    }

    /// A table stays in the identity unless the settings are known to leave it out.
    pub(super) fn may_follow(&self, (schema, table): &Name) -> bool {
        self.follows(schema, table).unwrap_or(true)
    }

    pub(super) fn identity_record(&self, identity: &Identity) -> SourceRecord {
        SourceRecord::offset_only(
            self.common.partition_of(Identity::PART),
            identity.to_offset(),
        )
    }

    /// Returns the error that ends the task. `Ok` if the settings say to stop only the table at such an error.
    pub(super) fn refuse(&self, (schema, table): &Name, error: &Error) -> Result<(), Error> {
        if !error.is_data() {
            return Err(error.clone());
        }
        self.common
            .refuse(&format!("{schema}.{table}"), &error.to_string())
    }

    /// Resumes stopped tables. The copies of a replaced table keep the rows that it has lost, which
    /// is a gap.
    pub(super) fn resume_tables(&self, identity: &mut Identity, names: &[Name]) {
        for (schema, table) in names.iter().filter(|name| identity.is_lost(name)) {
            let reason = "it was stopped, and the rows that were deleted meanwhile have no events";
            self.common
                .coverage
                .open_gap_now(&format!("{schema}.{table}"), reason);
        }
        identity.resume(names);
    }

    /// Returns the error for changes that are, or would be, missing from the topics.
    pub(super) fn halt(&self, reason: &str) -> Error {
        Error::halt(format!(
            "{reason}. To begin again with a new snapshot: stop the connector, drop the slot {} if it exists and no other \
             connector uses it, reset the connector's offsets, and resume it",
            self.slot
        ))
    }
}

/// Drops the settings that only Debezium's class name obeys. A stored connector may have them, and keeps its events.
fn released(config: &Config) -> Result<Config, Error> {
    let own = Capture::config(Style::Released);
    let mut settings = config.settings().clone();
    settings.retain(|name, _| {
        own.setting(name).is_some()
            || name.starts_with("signal.consumer.")
            || ["name", "errors.tolerance"].contains(&name.as_str())
    });
    Config::new(Capture::config(Style::Debezium).and(own), settings)
}

fn full_identities(config: &Config) -> Result<Patterns, Error> {
    let pattern = |entry: &String| match entry.rsplit_once(':') {
        Some((tables, kind)) if kind.trim().eq_ignore_ascii_case("full") => {
            Ok(tables.trim().to_owned())
        }
        _ => Err(Error::invalid_value(
            AUTOSET,
            entry,
            "only FULL can be set automatically; set other replica identities with ALTER TABLE",
        )),
    };
    let patterns: Result<Vec<_>, _> = config
        .get::<Vec<String>>(AUTOSET)?
        .iter()
        .map(pattern)
        .collect();
    Patterns::new(AUTOSET, &patterns?)
}

/// Whether pg_repack works with this table. It has another table's rows, under a name that no mask
/// knows.
fn is_of_repack(schema: &str, table: &str) -> bool {
    let id = table
        .strip_prefix("log_")
        .or_else(|| table.strip_prefix("table_"));
    schema == "repack" && id.is_some_and(|id| id.parse::<u32>().is_ok())
}
