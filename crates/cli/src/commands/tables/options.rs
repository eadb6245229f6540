//! The options of `klamm table create` and `rebuild`, and the settings that follow from them and from the topic.
//!
//! The settings are those of the sink connector that writes an Iceberg table. `columns` declares columns with their
//! types, and `kafka.columns` adds parts of the record, such as its key.

use std::path::{Path, PathBuf};

use clap::Args;
use klamm_backlog::tables::CONNECTOR_CLASS;
use klamm_connect::config::Settings;
use klamm_iceberg::unstable::{DEFAULT_TABLE, cleanup_policy, partition_count};
use klamm_text::{encoding, properties};

use super::detect::{self, Format};
use super::queries::Catalog;
use crate::commands::connect::{Api, validate};
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure, note};

#[derive(Args, Debug)]
pub(super) struct Options {
    /// Write one row per record (append), or one per key (upsert) [default: upsert for CDC and compacted topics]
    #[arg(long, value_parser = ["append", "upsert"])]
    mode: Option<String>,

    /// The format of record values [default: detected from the first records]
    #[arg(long)]
    format: Option<Format>,

    /// The format of record keys
    #[arg(long, value_name = "FORMAT", hide_possible_values = true)]
    key_format: Option<Format>,

    /// Columns with their types, such as 'id long, price decimal(9,2)'; others are inferred
    #[arg(long, value_name = "LIST")]
    columns: Option<String>,

    /// Additional columns: any of topic, partition, offset, timestamp, key and headers
    #[arg(long, value_name = "LIST")]
    with: Option<String>,

    /// The partition spec of a new table, such as 'day(placed), bucket(16, id)'
    #[arg(long, value_name = "LIST")]
    partition_by: Option<String>,

    /// The dead-letter topic for records that do not fit the table; without it, such a record stops the table's
    /// updates
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,

    /// A JSON column for values that fit no other column, so that their rows are kept
    #[arg(long, value_name = "COLUMN")]
    rescue_column: Option<String>,

    /// The number of tasks that share the topic's partitions [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    tasks: Option<u16>,

    #[command(flatten)]
    pub(super) catalog: Catalog,

    /// A properties file with additional connector settings
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A setting of the connector, which overrides all others
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    #[command(flatten)]
    pub(super) api: Api,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    pub(super) connection: Connection,
}

impl Options {
    /// Returns the settings of a new connector.
    pub(super) async fn of_new(
        &self,
        topic: &str,
        table: Option<&str>,
    ) -> Result<Settings, Failure> {
        let mut given = self.given(table)?;
        let mut settings = self.of_topic(topic, &mut given).await?;
        if let Some((name, value)) = self.catalog.setting_beside(&given, &self.api).await? {
            // A user who tries tables out wants to see rows soon, and files in a folder cost little.
            if name.ends_with("warehouse") {
                settings.insert("commit.interval.ms".to_owned(), "2000".to_owned());
            }
            settings.insert(name.to_owned(), value);
        }
        settings.extend(given);
        Ok(settings)
    }

    /// Returns a connector's settings with the options applied to them.
    pub(super) async fn changed(&self, topic: &str, old: &Settings) -> Result<Settings, Failure> {
        let mut kept = old.clone();
        let given = self.given(None)?;
        // There is no such setting if the connector has a catalog and the user names none.
        if let Some((name, value)) = self.catalog.setting_beside(old, &self.api).await?
            && old.get(name) != Some(&value)
        {
            return Err(Failure::usage(
                "--catalog differs from the catalog that contains the table",
            ));
        }

        // A connector without a mode appends. That is written down, so that `of_topic` does not choose another mode.
        kept.entry("mode".to_owned())
            .or_insert_with(|| "append".to_owned());

        let uses_key = |settings: &Settings| {
            settings.get("mode").is_some_and(|mode| mode == "upsert")
                || settings
                    .get("kafka.columns")
                    .is_some_and(|columns| columns.contains("key"))
        };
        // While nothing used the keys, their format was not detected.
        let has_new_key = self.key_format.is_some() || (uses_key(&given) && !uses_key(old));
        let parts = [("key", has_new_key), ("value", self.format.is_some())];
        apply(&mut kept, given, parts);

        if self.format.is_none() && !has_new_key {
            return Ok(kept);
        }
        let mut settings = self.of_topic(topic, &mut kept).await?;
        settings.extend(kept);
        Ok(settings)
    }

    pub(super) async fn validate(&self, settings: &Settings) -> Result<(), Failure> {
        let problems = validate(&self.api, &settings["name"], settings, true).await?;
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(problems.join("\nklamm: ")))
        }
    }

    /// Returns the settings that the user has chosen.
    fn given(&self, table: Option<&str>) -> Result<Settings, Failure> {
        let mut settings = self
            .config
            .as_deref()
            .map(read_settings)
            .transpose()?
            .unwrap_or_default();
        // A file may serve many tables, so it does not name their connectors.
        settings.remove("name");

        // These values are set only with `--dead-letters`. A replication factor of -1 is the brokers' default.
        let with_letters = |value: &str| self.dead_letters.as_ref().map(|_| value.to_owned());
        let options = [
            ("table", table.map(str::to_owned)),
            ("tasks.max", self.tasks.map(|count| count.to_string())),
            ("rescue.column", self.rescue_column.clone()),
            ("mode", self.mode.clone()),
            ("columns", self.columns.clone()),
            ("kafka.columns", self.with.clone()),
            ("partition.by", self.partition_by.clone()),
            (
                "errors.deadletterqueue.topic.name",
                self.dead_letters.clone(),
            ),
            (
                "errors.deadletterqueue.topic.replication.factor",
                with_letters("-1"),
            ),
            (
                "errors.deadletterqueue.context.headers.enable",
                with_letters("true"),
            ),
            ("errors.tolerance", with_letters("all")),
        ];

        settings.extend(
            options
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?))),
        );
        settings.extend(self.set.iter().cloned());
        Ok(settings)
    }

    /// Returns the settings that follow from the topic. A key or value in plain text also gets a string column, which
    /// is added to `columns` in `given`.
    async fn of_topic(&self, topic: &str, given: &mut Settings) -> Result<Settings, Failure> {
        let registry = &self.registry;
        let admin = self.connection.admin()?;
        let partitions = partition_count(&admin, topic).await?;
        let [keys, values] = detect::sample(&self.connection, topic, partitions).await?;

        let unknown = |flag: &str| {
            Failure::new(format!(
                "cannot detect the format from the records of {topic}; specify {flag}"
            ))
        };
        // `is_change` says that the values are Debezium's change events, which is detected even with `--format`. Beside
        // a given converter, the format is only a placeholder.
        let (format, is_change) = match (
            self.format,
            detect::format(&values, registry, &format!("{topic}-value")).await,
        ) {
            (Some(format), found) => (format, matches!(found, Ok(Some((_, true))))),
            (None, _) if given.contains_key("value.converter") => (Format::Bytes, false),
            (None, found) => {
                found?.ok_or_else(|| unknown("--format, and --mode upsert for CDC events"))?
            }
        };

        let mode = match given.get("mode") {
            Some(mode) => mode.clone(),
            None if (is_change && !keys.is_empty())
                || cleanup_policy(&admin, topic).await?.contains("compact") =>
            {
                "upsert".to_owned()
            }
            None => "append".to_owned(),
        };
        let has_key = mode == "upsert"
            || given
                .get("kafka.columns")
                .is_some_and(|columns| columns.contains("key"));

        let ignored = [
            (
                self.format.is_some() && given.contains_key("value.converter"),
                "--format has no effect when value.converter is set",
            ),
            (
                self.key_format.is_some() && given.contains_key("key.converter"),
                "--key-format has no effect when key.converter is set",
            ),
        ];
        if let Some((_, reason)) = ignored.into_iter().find(|(is_ignored, _)| *is_ignored) {
            return Err(Failure::usage(reason));
        }
        // This is only a warning: nothing in the table depends on the option, and released scripts
        // pass it.
        if self.key_format.is_some() && !has_key {
            note("warning: --key-format has no effect without --mode upsert or --with key");
        }

        let key_format = match self.key_format {
            Some(format) => format,
            None if !has_key || given.contains_key("key.converter") => Format::Bytes,
            None => {
                let found = detect::format(&keys, registry, &format!("{topic}-key")).await?;
                let (format, _) = found.ok_or_else(|| unknown("--key-format"))?;
                format
            }
        };

        let basics = [
            ("name", format!("table-{topic}")),
            ("connector.class", CONNECTOR_CLASS.to_owned()),
            ("topics", topic.to_owned()),
            ("tasks.max", "1".to_owned()),
            ("table", DEFAULT_TABLE.to_owned()),
            ("mode", mode.clone()),
            ("header.converter", "ByteArrayConverter".to_owned()),
        ];
        let mut settings = Settings::from(basics.map(|(name, value)| (name.to_owned(), value)));

        let key_column = key_column(given, &mode).to_owned();
        for (part, format, column) in [
            ("key", key_format, &*key_column),
            ("value", format, "value"),
        ] {
            if given.contains_key(&format!("{part}.converter")) {
                continue;
            }
            settings.extend(
                format
                    .settings()
                    .iter()
                    .map(|(name, value)| (format!("{part}.{name}"), (*value).to_owned())),
            );
            if format.uses_registry() {
                settings.extend(
                    self.registry
                        .settings()?
                        .into_iter()
                        .map(|(name, value)| (format!("{part}.converter.{name}"), value)),
                );
            }

            // The column checks that the bytes are UTF-8. StringConverter would replace those that are not.
            if format == Format::Text && (part == "value" || has_key) {
                declare_text(given, column);
            }
        }
        Ok(settings)
    }
}

/// Applies `given` to a connector's settings. `parts` says for the key and the value whether its format is replaced.
///
/// `of_topic` sets the converter and the text column only of a part that has no converter. So a replaced part loses
/// both, and the text column of a kept part is carried over into a new `--columns`.
fn apply(settings: &mut Settings, given: Settings, parts: [(&str, bool); 2]) {
    let mut carried = Vec::new();
    for (part, is_replaced) in parts {
        let column = text_column(settings, part);
        if !is_replaced {
            carried.extend(column);
            continue;
        }

        settings.retain(|name, _| {
            !name.starts_with(&format!("{part}.converter")) && *name != format!("{part}.format")
        });
        if let Some(column) = column
            && let Some(columns) = settings.remove("columns")
        {
            let text = text_declaration(&column);
            let others: Vec<_> = columns.split(", ").filter(|other| *other != text).collect();
            if !others.is_empty() {
                settings.insert("columns".to_owned(), others.join(", "));
            }
        }
    }

    settings.extend(given);
    for column in carried {
        declare_text(settings, &column);
    }
}

/// Returns the column that `of_topic` has declared for the key or the value. `None` unless that part is plain text.
fn text_column(settings: &Settings, part: &str) -> Option<String> {
    let setting = |name: &str| settings.get(name).map_or("", String::as_str);
    let column = match part {
        "key" => key_column(settings, setting("mode")),
        _ => "value",
    };

    let is_unparsed = setting(&format!("{part}.converter")).ends_with("ByteArrayConverter")
        && setting(&format!("{part}.format")) != "json";
    let is_declared = setting("columns").contains(&text_declaration(column));
    (is_unparsed && is_declared).then(|| column.to_owned())
}

/// The sink uses `key.column` only for upserts. `_kafka_key` is its default, and the column of `--with key`.
fn key_column<'a>(settings: &'a Settings, mode: &str) -> &'a str {
    match settings.get("key.column") {
        Some(column) if mode == "upsert" => column.as_str(),
        _ => "_kafka_key",
    }
}

/// Puts a string column at the front of `columns`, unless that has the name already.
fn declare_text(settings: &mut Settings, column: &str) {
    let columns = settings.entry("columns".to_owned()).or_default();
    if !names(columns, column) {
        *columns = format!("{}, {columns}", text_declaration(column))
            .trim_end_matches([',', ' '])
            .to_owned();
    }
}

fn text_declaration(column: &str) -> String {
    format!("`{column}` string")
}

/// Whether a value of the setting `columns` has this name.
fn names(columns: &str, column: &str) -> bool {
    columns.split([',', ' ', '`']).any(|word| word == column)
}

/// Reads the file of `--config`. It has only some settings, such as a login, so it is not read as a
/// connector's file.
pub(super) fn read_settings(path: &Path) -> Result<Settings, Failure> {
    let failed = || format!("cannot read {}", path.display());
    let text = encoding::read_file(path).context(failed)?;
    if text.trim_start().starts_with('{') {
        return Err(Failure::new(format!(
            "{}: expected a properties file, but found JSON; write one NAME=VALUE line per setting",
            failed()
        )));
    }

    // The parser reads bytes without a byte order mark as ISO 8859-1, so it gets UTF-16 with one.
    let marked = Vec::from_iter(
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes),
    );
    Ok(properties::parse(&marked)
        .context(failed)?
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_column_stays_as_long_as_its_converter() {
        let old = [
            ("mode", "upsert"),
            ("key.converter", "ByteArrayConverter"),
            ("value.converter", "ByteArrayConverter"),
            ("columns", "`value` string, `_kafka_key` string"),
        ];
        for (replaced, columns, expected) in [
            (
                "value",
                Some("id long"),
                Some("`_kafka_key` string, id long"),
            ),
            ("key", Some("id long"), Some("`value` string, id long")),
            ("value", None, Some("`_kafka_key` string")),
            ("key", None, Some("`value` string")),
            ("key value", None, None),
            ("key value", Some("`value` string"), Some("`value` string")),
        ] {
            let mut settings =
                Settings::from(old.map(|(name, value)| (name.to_owned(), value.to_owned())));
            let given =
                Settings::from_iter(columns.map(|list| ("columns".to_owned(), list.to_owned())));
            let parts = ["key", "value"].map(|part| (part, replaced.contains(part)));

            apply(&mut settings, given, parts);
            assert_eq!(
                settings.get("columns").map(String::as_str),
                expected,
                "{replaced}"
            );
        }
    }
}
