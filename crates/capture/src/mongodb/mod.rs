//! MongoDB: a source on change streams, and a sink that keeps one document for each key.
//!
//! The client is our own (`docs/decisions/009-dependencies.md`). It holds one connection, to the primary or to
//! a mongos, and reads replies in place, so a value is decoded only if it is wanted.

mod connection;
pub(crate) mod documents;
mod extended_json;
mod failure;
mod from_bson;
mod java_json;
mod login;
mod rules;
mod server;
mod sink;
mod source;
mod srv;
#[cfg(test)]
mod tests;
mod to_bson;
mod url;

use klamm_connect_api::config::{Config, ConfigDef, Settings};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Error, Plugin};

use crate::engine::{choice, chosen};

/// The collection in which the sink notes its writers. The source leaves it out.
const FENCES: &str = "__klamm_fences";

pub(crate) fn plugins() -> [Plugin; 6] {
    [
        Plugin::reader::<source::Source>("mongodb-source").strict(&rules::SOURCE),
        Plugin::writer::<sink::Sink>("mongodb-sink").strict(rules::SINK),
        Plugin::reader::<source::DebeziumSource>("io.debezium.connector.mongodb.MongoDbConnector")
            .strict(&rules::DEBEZIUM_SOURCE),
        Plugin::writer::<sink::DebeziumSink>("io.debezium.connector.mongodb.MongoDbSinkConnector")
            .strict(rules::DEBEZIUM_SINK),
        Plugin::reader::<source::VendorSource>("com.mongodb.kafka.connect.MongoSourceConnector")
            .strict(rules::VENDOR_SOURCE),
        Plugin::writer::<sink::VendorSink>("com.mongodb.kafka.connect.MongoSinkConnector")
            .strict(rules::VENDOR_SINK),
    ]
}

/// Translates the settings of a Java connector into those of Klamm's. The names that both define
/// keep their values, and so do those that the worker adds, unless `changed` has them. All other
/// settings are dropped.
fn translated(
    config: &Config,
    theirs: &ConfigDef,
    ours: ConfigDef,
    changed: impl IntoIterator<Item = (&'static str, String)>,
) -> Result<Config, Error> {
    let mut settings = Settings::new();
    let shared = theirs
        .settings()
        .iter()
        .map(|setting| setting.name())
        .filter(|name| ours.setting(name).is_some());
    for name in shared.chain(["name", "errors.tolerance"]) {
        settings.extend(given(config, name)?.map(|value| (name.to_owned(), value)));
    }

    let consumer = config
        .settings()
        .iter()
        .filter(|(name, _)| name.starts_with("signal.consumer."));
    settings.extend(consumer.map(|(name, value)| (name.clone(), value.clone())));
    settings.extend(
        changed
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value)),
    );
    Config::new(ours, settings)
}

fn is_set_to(config: &Config, name: &str, value: &str) -> Result<bool, Error> {
    Ok(chosen(config, name)? == value)
}
