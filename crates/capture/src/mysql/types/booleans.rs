//! Debezium's `TinyIntOneToBooleanConverter`.
//!
//! The server shows a `BOOLEAN` as `TINYINT(1)`, so its field is a number in a snapshot and a boolean in a table that
//! the stream saw being made. With the converter it is always a boolean.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, Setting};

use crate::engine::Patterns;
use crate::mysql::schema::definition::{Column, Family};

const SETTING: &str = "converters";
const CLASS: &str = "TinyIntOneToBooleanConverter";

/// The converters of the settings.
pub(crate) struct Booleans(Vec<Choice>);

struct Choice {
    /// Patterns for `DATABASE.TABLE.COLUMN`; all if empty.
    columns: Patterns,
    /// Only a `TINYINT(1)` is chosen.
    checks_length: bool,
}

impl Booleans {
    pub(crate) fn setting() -> Setting {
        Setting::list(SETTING).default("").doc(format!(
            "Aliases of custom converters; each ALIAS.type must be Debezium's {CLASS}."
        ))
    }

    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let aliases: Vec<String> = config.get(SETTING)?;
        aliases
            .iter()
            .map(|alias| Choice::new(config, alias))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Whether this column of `DATABASE.TABLE` becomes a boolean.
    pub(crate) fn choose(&self, table: &str, column: &Column) -> Result<bool, Error> {
        if column.family() != Some(Family::Integer { width: 1 }) {
            return Ok(false);
        }
        for Choice {
            columns,
            checks_length,
        } in &self.0
        {
            let is_named =
                columns.is_empty() || columns.matches(&format!("{table}.{}", column.name))?;
            if is_named && (column.length == Some(1) || !checks_length) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Choice {
    fn new(config: &Config, alias: &str) -> Result<Self, Error> {
        let mut own = config.with_prefix(&format!("{alias}."));
        let class = own
            .remove("type")
            .ok_or_else(|| Error::config(format!("{alias}.type is missing")))?;
        if !class.trim().starts_with("io.debezium.")
            || class.trim().rsplit('.').next() != Some(CLASS)
        {
            return Err(Error::config(format!(
                "{alias}.type is {class:.200}, but Klamm supports only Debezium's {CLASS}; run the connector in \
                 Kafka's own worker if you need that class"
            )));
        }

        if let Some(name) = own
            .keys()
            .find(|name| !["selector", "length.checker"].contains(&name.as_str()))
        {
            return Err(Error::config(format!(
                "{alias}.{name} is not a setting of {CLASS}"
            )));
        }

        Ok(Self {
            columns: Patterns::of_setting(config, &format!("{alias}.selector"))?,
            checks_length: config
                .get::<Option<bool>>(&format!("{alias}.length.checker"))?
                .unwrap_or(true),
        })
    }
}
