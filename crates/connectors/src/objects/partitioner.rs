//! The folders of Confluent's partitioners: by Kafka's partition, by fields, or by time.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{DAY_MS, DateFormat, Value, json};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error, SinkRecord};
use object_store::path::PathPart;

use super::Destination;
use super::folders::{escaped, joined};
use crate::change::Typed;
use crate::types::Kind;
use crate::zone::Zone;

const PACKAGE: &str = "io.confluent.connect.storage.partitioner.";
const DAILY: &str = "'year'=YYYY/'month'=MM/'day'=dd";
/// The letters that Joda-Time reads as `SimpleDateFormat` does, and its `Y`, which is that one's `y`.
const LETTERS: &str = "YyMdDHhKkms";

pub(super) enum Partitioner {
    Partition,
    Fields(Vec<String>),
    Time {
        format: DateFormat,
        duration_ms: i64,
        zone: Zone,
        clock: Clock,
    },
}

pub(super) enum Clock {
    Wall,
    Record,
    Field(String),
}

impl Partitioner {
    pub(super) fn config() -> ConfigDef {
        let class =
            Setting::string("partitioner.class").default(format!("{PACKAGE}DefaultPartitioner"));
        let extractor = Setting::string("timestamp.extractor")
            .default("Wallclock")
            .one_of(&["Wallclock", "Record", "RecordField"]);
        ConfigDef::new()
            .define(class.doc("The partitioner class: Default, Field, TimeBased, Hourly or Daily."))
            .define(
                Setting::list("partition.field.name")
                    .default("")
                    .doc("Fields that become directories."),
            )
            .define(
                Setting::string("path.format")
                    .default("")
                    .doc("Time-based directories, as a pattern of Joda-Time."),
            )
            .define(
                Setting::long("partition.duration.ms")
                    .default("-1")
                    .doc("The time span of one directory."),
            )
            .define(
                Setting::string("timezone")
                    .optional()
                    .doc("The time zone for directory names."),
            )
            .define(
                Setting::string("locale")
                    .optional()
                    .doc("Has no effect, because path.format supports only numeric date fields."),
            )
            .define(extractor.doc("Wallclock, Record or RecordField."))
            .define(
                Setting::string("timestamp.field")
                    .default("timestamp")
                    .doc("The field of RecordField."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        match config
            .get::<String>("partitioner.class")?
            .strip_prefix(PACKAGE)
        {
            Some("DefaultPartitioner") => Ok(Self::Partition),
            Some("FieldPartitioner") => match config.get::<Vec<String>>("partition.field.name")? {
                fields if fields.is_empty() => Err(Error::config(
                    "partition.field.name is needed with FieldPartitioner",
                )),
                fields => Ok(Self::Fields(fields)),
            },
            Some("DailyPartitioner") => Self::by_time(config, DAILY, DAY_MS),
            Some("HourlyPartitioner") => {
                Self::by_time(config, &format!("{DAILY}/'hour'=HH"), DAY_MS / 24)
            }
            Some("TimeBasedPartitioner") => Self::by_time(
                config,
                &config.get::<String>("path.format")?,
                config.get("partition.duration.ms")?,
            ),
            _ => Err(Error::config(
                "partitioner.class must be the Default, Field, TimeBased, Hourly or Daily partitioner of Confluent",
            )),
        }
    }

    /// Returns a partitioner by time. It translates `pattern` from Joda-Time into Java's `SimpleDateFormat`, which
    /// `DateFormat` implements.
    fn by_time(config: &Config, pattern: &str, duration_ms: i64) -> Result<Self, Error> {
        if duration_ms <= 0 || pattern.is_empty() || given(config, "timezone")?.is_none() {
            return Err(Error::config(
                "this partitioner needs timezone; TimeBasedPartitioner also needs path.format and \
                 partition.duration.ms",
            ));
        }

        // Every second part stands outside of quotes.
        let mut parts: Vec<String> = pattern.split('\'').map(str::to_owned).collect();
        for letters in parts.iter_mut().step_by(2) {
            // `MMM` is the name of a month, which would depend on the locale.
            if letters.contains("MMM")
                || letters.contains(|c: char| c.is_ascii_alphabetic() && !LETTERS.contains(c))
            {
                return Err(Error::config(format!(
                    "path.format supports only the numeric pattern letters {LETTERS}, and text in quotes"
                )));
            }
            *letters = letters.replace('Y', "y");
        }

        let clock = match config.get::<String>("timestamp.extractor")?.as_str() {
            "Wallclock" => Clock::Wall,
            "Record" => Clock::Record,
            _ => Clock::Field(config.get("timestamp.field")?),
        };
        let format =
            DateFormat::new(&parts.join("'")).context("path.format is not a valid pattern")?;
        Ok(Self::Time {
            format,
            duration_ms,
            zone: Zone::new(config, "timezone")?,
            clock,
        })
    }

    /// Returns a record's folder. A name is escaped only if it would leave its folder or be no
    /// path.
    pub(super) fn place(&self, record: &SinkRecord) -> Result<Destination, Error> {
        let mut names = vec![record.topic.to_string()];
        let mut time_ms = None;
        match self {
            Self::Partition => names.push(format!("partition={}", record.original_partition)),
            Self::Fields(paths) => {
                for path in paths {
                    names.push(format!("{path}={}", field_text(record, path)?));
                }
            }
            Self::Time {
                format,
                duration_ms,
                zone,
                clock,
            } => {
                let ms = *time_ms.insert(clock.read(record)?);
                let local_us = ms.checked_mul(1000).and_then(|us| zone.local(us));
                let local_ms = local_us
                    .ok_or_else(|| Error::data("the record's timestamp is out of range"))?
                    / 1000;
                // The folder is named after the start of the record's period, in local time. The division rounds a
                // time before 1970 up, as Confluent's `TimeBasedPartitioner` does.
                names.extend(
                    format
                        .format(local_ms / duration_ms * duration_ms)
                        .split('/')
                        .map(str::to_owned),
                );
            }
        }

        let safe = |name: String| {
            if PathPart::parse(&name).is_ok() {
                name
            } else {
                escaped(name)
            }
        };
        let names: Vec<_> = names
            .into_iter()
            .filter(|name| !name.is_empty())
            .map(safe)
            .collect();
        Ok(Destination {
            folder: joined(&names)?,
            time_ms,
        })
    }
}

impl Clock {
    fn read(&self, record: &SinkRecord) -> Result<i64, Error> {
        match self {
            Self::Wall => Ok(jiff::Timestamp::now().as_millisecond()),
            Self::Record => record
                .timestamp_ms
                .ok_or_else(|| Error::data("it has no timestamp")),
            Self::Field(path) => {
                let value = Typed::from(&record.value)
                    .at(path)
                    .map(Typed::readable)
                    .unwrap_or_default();
                let ms = value.as_i64().or_else(|| value.as_str()?.parse().ok());
                let ms = ms.or_else(|| Some(Kind::Instant.micros(&value)?.div_euclid(1000)));
                ms.ok_or_else(|| {
                    Error::data(format!(
                        "the record's field {path} is not a timestamp, an ISO 8601 string or milliseconds"
                    ))
                })
            }
        }
    }
}

fn field_text(record: &SinkRecord, path: &str) -> Result<String, Error> {
    match Typed::from(&record.value).at(path).map(|field| field.value) {
        Some(value)
            if matches!(value, Value::Null | Value::Boolean(_) | Value::String(_))
                || value.as_i64().is_some() =>
        {
            Ok(json::to_unquoted(value))
        }
        _ => Err(Error::data(format!(
            "the record's field {path} is not a string, integer or boolean"
        ))),
    }
}
