//! The three ways to ask for a snapshot beside the stream: a setting, a row of a table, and a record of a topic.

use std::collections::BTreeMap;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};

use super::signal_topic::SignalTopic;
use crate::engine::Patterns;
use crate::limits::CHUNK_ROWS_MAX;

pub(in crate::engine) const CHANNELS: &str = "signal.enabled.channels";
const CONDITIONS: &str = "snapshot.request.conditions";

pub(crate) struct Requests {
    /// The id and the tables of the snapshot that the settings ask for.
    pub(in crate::engine) by_setting: Option<(String, Patterns)>,
    /// The conditions in SQL for the rows of that snapshot, each with its table.
    pub(crate) conditions: Vec<(Patterns, String)>,
    /// The names `SCHEMA.TABLE` of the tables whose new rows are signals.
    pub(crate) signal_tables: Vec<String>,
    pub(in crate::engine) signal_topic: Option<SignalTopic>,
    pub(crate) chunk_rows: usize,
}

impl Requests {
    pub(crate) fn config() -> ConfigDef {
        let list = |name, default, doc| Setting::list(name).default(default).doc(doc);
        ConfigDef::new()
            .define(list(
                CHANNELS,
                "source",
                "Channels for signals such as snapshot requests: a database table (source), a topic (kafka) or both.",
            ))
            .define(list(
                "signal.data.collection",
                "",
                "The database table into which signals, such as snapshot requests, are inserted.",
            ))
            .and(SignalTopic::config())
            .define(list(
                "snapshot.request.tables",
                "",
                "Regular expressions for the tables to snapshot again while streaming; see snapshot.request.id.",
            ))
            .define(
                Setting::string("snapshot.request.id")
                    .default("")
                    .doc("Change this value to trigger one snapshot of the tables in snapshot.request.tables."),
            )
            .define(Setting::string(CONDITIONS).default("").doc(
                "Row filters for the snapshot of snapshot.request.tables: a JSON object that maps SCHEMA.TABLE to a \
                 SQL condition.",
            ))
            .define(
                Setting::int("incremental.snapshot.chunk.size")
                    .default("1024")
                    .at_least(1)
                    .doc("Rows per chunk for snapshots taken while streaming."),
            )
    }

    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let id: String = config.get("snapshot.request.id")?;
        let tables = Patterns::of_setting(config, "snapshot.request.tables")?;
        if id.is_empty() != tables.is_empty() {
            return Err(Error::config(
                "snapshot.request.id and snapshot.request.tables must be set together",
            ));
        }

        let channels: Vec<String> = config.get(CHANNELS)?;
        let is_enabled = |channel: &str| channels.iter().any(|listed| listed == channel);
        let signal_topic = if is_enabled("kafka") {
            SignalTopic::new(config)?
        } else {
            None
        };
        // The signal table is read even without the channel `source`, unless a topic takes its place.
        let reads_tables = is_enabled("source") || signal_topic.is_none();

        Ok(Self {
            by_setting: (!id.is_empty()).then_some((id, tables)),
            conditions: conditions(config)?,
            signal_tables: if reads_tables {
                config.get("signal.data.collection")?
            } else {
                Vec::new()
            },
            signal_topic,
            chunk_rows: config
                .get::<usize>("incremental.snapshot.chunk.size")?
                .min(CHUNK_ROWS_MAX),
        })
    }

    pub(crate) fn is_signal_table(&self, namespace: &str, table: &str) -> bool {
        self.signal_tables
            .iter()
            .any(|name| name.split_once('.') == Some((namespace, table)))
    }
}

fn conditions(config: &Config) -> Result<Vec<(Patterns, String)>, Error> {
    let json: String = config.get(CONDITIONS)?;
    if json.trim().is_empty() {
        return Ok(Vec::new());
    }
    let by_table: BTreeMap<String, String> = serde_json::from_str(&json)
        .context(format!("{CONDITIONS} is not a JSON object of strings"))?;

    // A condition fits only its own table, so the name is no pattern and its case counts.
    let exactly = |table: &str| {
        let mut pattern = "(?-i)".to_owned();
        for letter in table.chars() {
            pattern.extend(letter.is_ascii_punctuation().then_some('\\'));
            pattern.push(letter);
        }
        Patterns::new(CONDITIONS, &[pattern])
    };
    by_table
        .into_iter()
        .map(|(table, condition)| Ok((exactly(&table)?, condition)))
        .collect()
}
