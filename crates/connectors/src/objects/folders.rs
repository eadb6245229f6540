//! Chooses a record's folder, as query engines expect it: `orders/country=DE/day=2026-01-31`.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::DateFormat;
use klamm_connect_api::{Context, Error, Record};
use object_store::path::PathPart;

use crate::change::Typed;
use crate::types::Kind;

/// The limits of file systems for one name, and of S3 for a key with room for the prefix and the file's name.
const NAME_BYTES_MAX: usize = 255;
const FOLDER_BYTES_MAX: usize = 600;

pub(super) struct Folders {
    fields: Vec<String>,
    time_format: Option<DateFormat>,
    time_field: Option<String>,
}

impl Folders {
    pub(super) fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::list("partition.fields")
                    .default("")
                    .doc("Fields that become directories, such as after.country."),
            )
            .define(
                Setting::string("partition.time.format")
                    .optional()
                    .doc("Time-based directories in UTC, such as 'day'=yyyy-MM-dd."),
            )
            .define(
                Setting::string("partition.time.field")
                    .optional()
                    .doc("Field to use instead of the record's timestamp."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let pattern: Option<String> = config.get("partition.time.format")?;
        let time_format = pattern
            .as_deref()
            .map(DateFormat::new)
            .transpose()
            .context("partition.time.format is not a valid SimpleDateFormat pattern")?;
        Ok(Self {
            fields: config.get("partition.fields")?,
            time_format,
            time_field: config.get("partition.time.field")?,
        })
    }

    /// Returns a record's folder. Slashes and dots in the record's text are escaped, so it cannot
    /// leave the topic's folder.
    pub(super) fn of(&self, record: &Record) -> Result<String, Error> {
        let mut names = vec![record.topic.to_string()];
        for path in &self.fields {
            let field = Typed::from(&record.value)
                .at(path)
                .filter(|field| !field.value.is_null());
            let text = field.map_or_else(|| "__HIVE_DEFAULT_PARTITION__".to_owned(), Typed::text);
            names.push(format!(
                "{}={text}",
                path.rsplit('.').next().unwrap_or(path)
            ));
        }
        if let Some(format) = &self.time_format {
            names.extend(
                format
                    .format(self.time_ms(record)?)
                    .split('/')
                    .map(str::to_owned),
            );
        }

        joined(
            &names
                .into_iter()
                .filter(|name| !name.is_empty())
                .map(escaped)
                .collect::<Vec<_>>(),
        )
    }

    fn time_ms(&self, record: &Record) -> Result<i64, Error> {
        let Some(path) = &self.time_field else {
            return record
                .timestamp_ms
                .ok_or_else(|| Error::data("it has no timestamp"));
        };

        let value = Typed::from(&record.value)
            .at(path)
            .map(Typed::readable)
            .unwrap_or_default();
        let ms = value
            .as_i64()
            .or_else(|| Some(Kind::Instant.micros(&value)?.div_euclid(1000)));
        ms.ok_or_else(|| {
            Error::data(format!(
                "the record's field {path} is not a timestamp, an ISO 8601 string or milliseconds"
            ))
        })
    }
}

pub(super) fn joined(names: &[String]) -> Result<String, Error> {
    let folder = names.join("/");
    if folder.len() > FOLDER_BYTES_MAX || names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(Error::data(
            "the values of the record's partitioning fields are too long for a directory name",
        ));
    }
    Ok(folder)
}

/// Query engines refuse a whole table if the name of one folder has a second `=`.
pub(super) fn escaped(name: String) -> String {
    let name = PathPart::from(name);
    match name.as_ref().split_once('=') {
        Some((field, value)) => format!("{field}={}", value.replace('=', "%3D")),
        None => name.as_ref().to_owned(),
    }
}
