//! Kafka's predicates, which choose the records that a transform applies to.

use crate::config::{Config, ConfigDef, Pattern, Setting, patterns};
use crate::{Error, Plugin, Predicate, PredicatePlugin, Record};

pub(crate) fn plugins() -> Vec<Plugin> {
    let class = |name| format!("org.apache.kafka.connect.transforms.predicates.{name}");
    vec![
        Plugin::predicate::<HasHeaderKey>(&class("HasHeaderKey")),
        Plugin::predicate::<RecordIsTombstone>(&class("RecordIsTombstone")),
        Plugin::predicate::<TopicNameMatches>(&class("TopicNameMatches")),
    ]
}

struct HasHeaderKey(String);

impl PredicatePlugin for HasHeaderKey {
    fn config() -> ConfigDef {
        ConfigDef::new().define(
            Setting::string("name")
                .non_empty()
                .doc("Header that a record must have."),
        )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        config.get("name").map(Self)
    }
}

impl Predicate for HasHeaderKey {
    fn test(&self, record: &Record) -> Result<bool, Error> {
        Ok(record.headers.iter().any(|header| header.key == self.0))
    }
}

struct RecordIsTombstone;

impl PredicatePlugin for RecordIsTombstone {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(_: &Config) -> Result<Self, Error> {
        Ok(Self)
    }
}

impl Predicate for RecordIsTombstone {
    fn test(&self, record: &Record) -> Result<bool, Error> {
        Ok(record.value.value.is_null())
    }
}

struct TopicNameMatches(Pattern);

impl PredicatePlugin for TopicNameMatches {
    fn config() -> ConfigDef {
        ConfigDef::new().define(patterns::setting("pattern").non_empty())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self(Pattern::new(&config.get::<String>("pattern")?)?))
    }
}

impl Predicate for TopicNameMatches {
    fn test(&self, record: &Record) -> Result<bool, Error> {
        Ok(self.0.matches(&record.topic)?)
    }
}
