//! `TimezoneConverter`: moves the timestamps of a change event's rows into a time zone.
//!
//! A text with an offset keeps its instant and gets the zone's offset. A number has no offset: it counts as a local
//! time of the zone, and becomes that time's instant.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Struct, TIMESTAMP, Value};
use klamm_connect_api::{Error, Record, Transform, TransformPlugin};

use super::envelope;
use crate::zone::Zone;

const ZONE: &str = "converted.timezone";

pub(super) struct TimezoneConverter {
    zone: TimeZone,
    rules: Vec<Rule>,
    /// The rules name what is converted, and not what is left alone.
    includes: bool,
}

/// An item of a list, such as `source:orders:paid_at`.
struct Rule {
    scope: Scope,
    name: String,
    /// `None` for all fields.
    field: Option<String>,
}

/// The name that a rule's name is compared with.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    Topic,
    Table,
    Either,
}

impl TransformPlugin for TimezoneConverter {
    fn config() -> ConfigDef {
        let list = |name, doc| Setting::list(name).default("").doc(doc);
        ConfigDef::new()
            .define(
                Setting::string(ZONE)
                    .non_empty()
                    .doc("The target time zone, such as Europe/Vienna, or an offset such as +08:00."),
            )
            .define(list(
                "include.list",
                "Convert only these, each as source:TABLE or topic:TOPIC; append :FIELD to select a single field.",
            ))
            .define(list("exclude.list", "Convert everything except these tables, topics or fields."))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let included = rules(config, "include.list")?;
        let excluded = rules(config, "exclude.list")?;
        let includes = !included.is_empty();
        if includes && !excluded.is_empty() {
            return Err(Error::config(
                "include.list and exclude.list cannot both be set",
            ));
        }
        let zone = Zone::new(config, ZONE)?.into_time_zone();
        Ok(Self {
            zone,
            rules: if includes { included } else { excluded },
            includes,
        })
    }
}

/// An item without `source:` or `topic:` has that of the item before it.
fn rules(config: &Config, setting: &str) -> Result<Vec<Rule>, Error> {
    let mut rules = Vec::new();
    let mut scope = Scope::Either;
    for item in config.get::<Vec<String>>(setting)? {
        let mut parts = Vec::from_iter(item.split(':'));
        if let [prefix @ ("source" | "topic"), _, ..] = parts[..] {
            scope = if prefix == "source" {
                Scope::Table
            } else {
                Scope::Topic
            };
            parts.remove(0);
        }

        if parts.len() > 2 || parts.contains(&"") {
            return Err(Error::invalid_value(
                setting,
                &item,
                "write source:TABLE or topic:TOPIC, optionally followed by :FIELD",
            ));
        }
        rules.push(Rule {
            scope,
            name: parts[0].to_owned(),
            field: parts.get(1).map(|field| (*field).to_owned()),
        });
    }
    Ok(rules)
}

impl Transform for TimezoneConverter {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        let Some(event) = envelope(&record) else {
            return Ok(Some(record));
        };

        let table = event
            .get("source")
            .and_then(|source| source.field("table"))
            .and_then(Value::as_str);
        let rules = self.rules_for(&record.topic, table);
        let fields = Vec::from_iter(rules.iter().filter_map(|rule| rule.field.as_deref()));

        let mut values = event.values().to_vec();
        for (value, image) in values.iter_mut().zip(event.schema().fields()) {
            let (Value::Struct(row), "before" | "after") = (value, image.name.as_str()) else {
                continue;
            };
            let is_chosen = |field: &str| {
                let is_listed = |listed: &&str| {
                    *listed == field || listed.split_once('.') == Some((&image.name, field))
                };
                let is_named =
                    !rules.is_empty() && (fields.is_empty() || fields.iter().any(is_listed));
                is_named == self.includes
            };
            *row = self.convert_row(row, &is_chosen)?;
        }
        record.value.value = Struct::from_values(event.schema(), values).into();
        Ok(Some(record))
    }
}

impl TimezoneConverter {
    /// Only the rules of the first way to match count.
    fn rules_for(&self, topic: &str, table: Option<&str>) -> Vec<&Rule> {
        let ways = [
            (Scope::Topic, Some(topic)),
            (Scope::Table, table),
            (Scope::Either, Some(topic)),
            (Scope::Either, table),
        ];
        let matching = |(scope, name): (Scope, Option<&str>)| {
            Vec::from_iter(
                self.rules
                    .iter()
                    .filter(|rule| rule.scope == scope && Some(rule.name.as_str()) == name),
            )
        };
        ways.into_iter()
            .map(matching)
            .find(|rules| !rules.is_empty())
            .unwrap_or_default()
    }

    fn convert_row(&self, row: &Struct, is_chosen: &dyn Fn(&str) -> bool) -> Result<Struct, Error> {
        let mut values = row.values().to_vec();
        for (value, field) in values.iter_mut().zip(row.schema().fields()) {
            if let Some(type_name) = field.schema.name()
                && is_chosen(&field.name)
            {
                let unfit = || {
                    Error::data(format!(
                        "{} does not hold a time that can be converted to {ZONE}",
                        field.name
                    ))
                };
                *value = self
                    .convert(type_name, std::mem::take(value))
                    .ok_or_else(unfit)?;
            }
        }
        Ok(Struct::from_values(row.schema(), values))
    }

    fn convert(&self, type_name: &str, value: Value) -> Option<Value> {
        Some(
            match (type_name.trim_start_matches("io.debezium.time."), value) {
                ("Timestamp", Value::Int64(ms)) => self.instant(ms, 1000)?.into(),
                ("MicroTimestamp", Value::Int64(us)) => self.instant(us, 1_000_000)?.into(),
                ("NanoTimestamp", Value::Int64(ns)) => self.instant(ns, 1_000_000_000)?.into(),
                (TIMESTAMP, Value::Timestamp(ms)) => Value::Timestamp(self.instant(ms, 1000)?),
                ("ZonedTimestamp", Value::String(text)) if !text.ends_with("infinity") => {
                    let instant: Timestamp = text.parse().ok()?;
                    with_offset(instant, self.zone.to_offset(instant)).into()
                }
                // A time of day has no date, so it gets the zone's present offset.
                ("ZonedTime", Value::String(text)) => {
                    let instant: Timestamp = format!("2000-01-01T{text}").parse().ok()?;
                    let text = with_offset(instant, self.zone.to_offset(Timestamp::now()));
                    let (_, time_of_day) = text.split_once('T')?;
                    time_of_day.into()
                }
                (_, other) => other,
            },
        )
    }

    /// A time beyond the year 9999 stands for infinity, and stays. One that occurs twice is the earlier.
    fn instant(&self, local: i64, units_per_second: i64) -> Option<i64> {
        let Ok(second) = Timestamp::from_second(local.div_euclid(units_per_second)) else {
            return Some(local);
        };
        let instant = self
            .zone
            .to_timestamp(Offset::UTC.to_datetime(second))
            .ok()?;
        local.checked_add(instant.duration_since(second).as_secs() * units_per_second)
    }
}

/// Prints an instant as Java's `ISO_OFFSET_DATE_TIME` does.
fn with_offset(instant: Timestamp, offset: Offset) -> String {
    let local = offset.to_datetime(instant);
    let seconds = offset.seconds().abs();
    let sign = if offset.is_negative() { '-' } else { '+' };
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, 0) => format!("{local}Z"),
        (hours, minutes, 0) => format!("{local}{sign}{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{local}{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}
