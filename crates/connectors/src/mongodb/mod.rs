//! MongoDB: a source on change streams, and a sink that keeps one document for each key.
//!
//! The client is our own (`docs/decisions/009-dependencies.md`). It holds one connection, to the primary or to
//! a mongos, and reads replies in place, so a value is decoded only if it is wanted.

mod connection;
mod extended_json;
mod failure;
mod from_bson;
mod login;
mod rules;
mod server;
mod sink;
mod source;
#[cfg(test)]
mod tests;
mod to_bson;
mod url;

use klamm_connect_api::config::Config;
use klamm_connect_api::{Error, Plugin};

use crate::capture::{choice, chosen};

/// The collection in which the sink notes its writers. The source leaves it out.
const FENCES: &str = "__klamm_fences";

pub(crate) fn source() -> Plugin {
    Plugin::reader::<source::Source>("mongodb-source").strict(rules::SOURCE)
}

pub(crate) fn sink() -> Plugin {
    Plugin::writer::<sink::Sink>("mongodb-sink").strict(rules::SINK)
}

fn is_set_to(config: &Config, name: &str, value: &str) -> Result<bool, Error> {
    Ok(chosen(config, name)? == value)
}
