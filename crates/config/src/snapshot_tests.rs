//! Table and fields hold together.

use std::collections::BTreeSet;

use crate::broker_config::BrokerConfig;
use crate::layers::Layers;
use crate::node_config;
use crate::security_config::SecurityConfig;
use crate::setting::{Scope, Status};
use crate::table;
use crate::topic_config::TopicConfig;

/// Settings that the start reads before there are any fields.
const READ_BY_THE_START: &[&str] = &["config.providers", "klamm.registry.listener"];
/// Topic settings that are read from the metadata, because the topic may have no replica on this broker.
const READ_FROM_METADATA: &[&str] = &["errors.deadletterqueue.group.enable", "klamm.mirror.state"];

/// Settings that the binary passes on to the web console.
const READ_FOR_THE_CONSOLE: &[&str] = &[
    "klamm.console.broker.listener.name",
    "klamm.console.connect.url",
    "klamm.console.hosts",
    "klamm.console.listener",
    "klamm.console.read.only",
    "klamm.console.registry.url",
];

/// Broker settings that have a field, those that a field falls back to, and those that topics inherit.
fn read_by_brokers() -> BTreeSet<&'static str> {
    let topics =
        TopicConfig::NAMES.iter().filter(|name| table::known(Scope::Topic, name).status == Status::Done);
    let inherited = topics.filter_map(|name| table::known(Scope::Topic, name).broker_name);
    let mut names: BTreeSet<&str> =
        BrokerConfig::NAMES.iter().chain(node_config::NODE_NAMES).copied().chain(inherited).collect();
    names.extend(READ_BY_THE_START);
    names.extend(crate::RemoteConfig::NAMES);
    names.extend(READ_FOR_THE_CONSOLE);
    names.extend(SecurityConfig::NAMES);
    names.extend(crate::security_config::TEXT_NAMES);
    for name in names.clone() {
        let mut setting = table::known(Scope::Broker, name);
        while let Some((next, _)) = setting.fallback {
            names.insert(next);
            setting = table::known(Scope::Broker, next);
        }
    }
    names
}

#[test]
fn a_broker_setting_is_done_when_code_can_read_it() {
    let done = table::all(Scope::Broker).filter(|setting| setting.status == Status::Done);
    assert_eq!(done.map(|setting| setting.name).collect::<BTreeSet<_>>(), read_by_brokers());
}

#[test]
fn a_topic_setting_that_is_done_has_a_field() {
    for setting in table::all(Scope::Topic).filter(|setting| setting.status == Status::Done) {
        let name = setting.name;
        assert!(TopicConfig::NAMES.contains(&name) || READ_FROM_METADATA.contains(&name), "{name}");
    }
}

#[test]
fn defaults_fit_their_fields() {
    let layers = Layers::default();
    assert_eq!(BrokerConfig::new(&layers).unwrap().num_partitions, 1);
    assert_eq!(TopicConfig::defaults(&layers).segment_ms, 604_800_000);
}
