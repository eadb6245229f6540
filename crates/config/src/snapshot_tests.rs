//! Table and fields hold together.

use std::collections::BTreeSet;

use crate::broker_config::BrokerConfig;
use crate::group_config::{ClientMetricsConfig, GroupConfig, IsolationLevel};
use crate::layers::{Layers, Values};
use crate::node_config;
use crate::offset_reset::OffsetReset;
use crate::security_config::SecurityConfig;
use crate::setting::{Kind, Scope, Setting, Status};
use crate::table;
use crate::topic_config::TopicConfig;
use crate::validity::Validity;

/// Settings that the start reads before there are any fields.
const READ_BY_THE_START: &[&str] = &[
    "config.providers",
    "klamm.registry.broker.listener.name",
    "klamm.registry.config.file",
    "klamm.registry.listener",
    "klamm.rest.broker.listener.name",
    "klamm.rest.config.file",
    "klamm.rest.listener",
];
/// Topic settings that have a type of their own in the metadata.
const READ_FROM_METADATA: &[&str] = &["klamm.mirror.state"];
/// Settings in which the balancer keeps its state. It reads them as a client.
const READ_BY_THE_BALANCER: &[&str] = &["klamm.balance.replication.throttled.rates"];

/// Settings that the binary passes on to the web console.
const READ_FOR_THE_CONSOLE: &[&str] = &[
    "klamm.console.broker.listener.name",
    "klamm.console.connect.url",
    "klamm.console.hosts",
    "klamm.console.listener",
    "klamm.console.masks.file",
    "klamm.console.oidc.authorization.parameters",
    "klamm.console.oidc.client.id",
    "klamm.console.oidc.client.secret",
    "klamm.console.oidc.issuer.url",
    "klamm.console.oidc.name.claim",
    "klamm.console.oidc.scope",
    "klamm.console.oidc.session.secret",
    "klamm.console.oidc.token",
    "klamm.console.oidc.truststore.location",
    "klamm.console.public.url",
    "klamm.console.read.only",
    "klamm.console.registry.url",
];

/// The binary passes these on to the schema registry's client.
fn is_for_the_registrys_client(name: &str) -> bool {
    name.starts_with("confluent.") && table::find(Scope::Broker, name).is_some()
}

/// Broker settings that have a field, those that a field falls back to, and those that topics inherit.
fn read_by_brokers() -> BTreeSet<&'static str> {
    let topics = TopicConfig::NAMES
        .iter()
        .filter(|name| table::known(Scope::Topic, name).status == Status::Done);
    let inherited = topics.filter_map(|name| table::known(Scope::Topic, name).broker_name);
    let mut names: BTreeSet<&str> = BrokerConfig::NAMES
        .iter()
        .chain(node_config::NODE_NAMES)
        .copied()
        .chain(inherited)
        .collect();
    names.extend(READ_BY_THE_START);
    names.extend(
        table::all(Scope::Broker)
            .map(|it| it.name)
            .filter(|name| is_for_the_registrys_client(name)),
    );
    names.extend(crate::RemoteConfig::NAMES);
    names.extend(READ_FOR_THE_CONSOLE);
    names.extend(READ_BY_THE_BALANCER);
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
    assert_eq!(
        done.map(|setting| setting.name).collect::<BTreeSet<_>>(),
        read_by_brokers()
    );
}

#[test]
fn a_topic_setting_that_is_done_has_a_field() {
    for setting in table::all(Scope::Topic).filter(|setting| setting.status == Status::Done) {
        let name = setting.name;
        assert!(
            TopicConfig::NAMES.contains(&name) || READ_FROM_METADATA.contains(&name),
            "{name}"
        );
    }
}

#[test]
fn defaults_fit_their_fields() {
    let layers = Layers::default();
    assert_eq!(BrokerConfig::new(&layers).unwrap().num_partitions, 1);
    assert_eq!(TopicConfig::defaults(&layers).segment_ms, 604_800_000);
}

#[test]
fn the_settings_of_groups_and_subscriptions_that_are_done_have_a_field() {
    let scopes = [
        (Scope::Group, GroupConfig::NAMES),
        (Scope::ClientMetrics, ClientMetricsConfig::NAMES),
    ];
    for (scope, fields) in scopes {
        let done = table::all(scope)
            .filter(|setting| setting.status == Status::Done)
            .map(|it| it.name);
        assert_eq!(
            done.collect::<BTreeSet<_>>(),
            fields.iter().copied().collect()
        );
    }
}

/// Returns what the code reads of a setting with this text, in each type that has it; `None` if it is refused.
fn typed(scope: Scope, setting: &Setting, text: &str) -> Option<Vec<String>> {
    let (name, values) = (
        setting.name,
        Values::from([(setting.name.to_owned(), text.to_owned())]),
    );
    setting.parse(text).ok()?;
    let fields = match scope {
        Scope::Group => vec![GroupConfig::new(&values).unwrap().shown(name)],
        Scope::ClientMetrics => vec![ClientMetricsConfig::new(&values).unwrap().shown(name)],
        Scope::Topic => {
            vec![
                TopicConfig::defaults(&Layers::default())
                    .with_valid_overrides(&values)
                    .0
                    .shown(name),
            ]
        }
        Scope::Broker => {
            let layers = Layers::new(values).unwrap();
            let inheriting = table::all(Scope::Topic).find(|it| it.broker_name == Some(name));
            vec![
                BrokerConfig::new(&layers)
                    .ok()
                    .and_then(|config| config.shown(name)),
                crate::RemoteConfig::new(&layers).shown(name),
                SecurityConfig::for_listener(&layers, "A").shown(name),
                if setting.is_sensitive() {
                    None
                } else {
                    SecurityConfig::texts(&layers, "A", None).remove(name)
                },
                node_config::shown(&layers, name),
                inheriting.and_then(|topic| TopicConfig::defaults(&layers).shown(topic.name)),
            ]
        }
    };
    Some(fields.into_iter().flatten().collect())
}

/// Returns the values that the table lists for a setting.
fn listed(setting: &Setting) -> Vec<&'static str> {
    use Validity::{ListOf, OneOf, OneOfAnyCase, SomeOf};
    match (setting.kind, setting.validity) {
        (Kind::Boolean, _) => vec!["true", "false"],
        (_, OneOf(words) | OneOfAnyCase(words) | ListOf(words) | SomeOf(words)) => words.to_vec(),
        (_, Validity::OffsetReset) => vec!["earliest", "latest"],
        _ => Vec::new(),
    }
}

/// Whether a field, as `Debug` shows it, is the value that a word names.
fn means(shown: &str, word: &str) -> bool {
    let letters = |text: &str| {
        text.replace(|c: char| !c.is_ascii_alphanumeric(), "")
            .to_lowercase()
    };
    let class = word.strip_prefix("io.confluent.kafka.serializers.subject.");
    let word = class
        .and_then(|class| class.strip_suffix("Strategy"))
        .unwrap_or(word);
    if shown.starts_with("CleanupPolicy") {
        shown.contains(&format!("{word}: true")) && shown.contains("false")
    } else {
        letters(shown.trim_start_matches("Some")) == letters(word)
    }
}

#[test]
fn every_listed_value_reaches_the_code_in_every_spelling_that_is_accepted() {
    for section in table::SECTIONS {
        for setting in section
            .settings
            .iter()
            .filter(|setting| setting.status == Status::Done)
        {
            let (name, read) = (setting.name, |text: &str| {
                typed(section.scope, setting, text)
            });
            let takes_any_case = setting.kind == Kind::Boolean
                || matches!(setting.validity, Validity::OneOfAnyCase(_));
            for word in listed(setting) {
                let spellings = [word.to_owned(), word.to_uppercase(), word.to_lowercase()];
                for text in spellings
                    .iter()
                    .flat_map(|it| [it.clone(), format!("{it} "), format!("\t {it}")])
                {
                    let fields = read(&text);
                    assert_eq!(
                        fields.is_some(),
                        takes_any_case || text.trim() == word,
                        "{name}={text:?}"
                    );
                    let Some(fields) = fields else { continue };
                    assert!(
                        !fields.is_empty() || READ_FOR_THE_CONSOLE.contains(&name),
                        "{name} has no field"
                    );
                    assert!(
                        fields.iter().all(|it| means(it, word)),
                        "{name}={text:?} is read as {fields:?}"
                    );
                }
            }
            if let Some(text) = setting.default_text() {
                assert_eq!(read(&format!(" {text} ")), read(text), "{name}");
            }
        }
    }
}

#[test]
fn a_share_group_gets_the_start_and_the_isolation_that_it_set() {
    let group = |name: &str, text: &str| {
        GroupConfig::new(&Values::from([(name.to_owned(), text.to_owned())]))
    };
    for (duration, ms) in [
        ("PT1H", 3_600_000),
        ("pt1h ", 3_600_000),
        ("P1DT2M0,5S", 86_520_500),
    ] {
        let config = group(
            "share.auto.offset.reset",
            &format!("by_duration:{duration}"),
        )
        .unwrap();
        assert_eq!(
            config.share_auto_offset_reset,
            OffsetReset::ByDuration { ms },
            "{duration}"
        );
    }
    let config = group("share.isolation.level", "read_committed ").unwrap();
    assert_eq!(config.share_isolation_level, IsolationLevel::ReadCommitted);
    assert_eq!(
        (
            config.share_auto_offset_reset,
            config.share_session_timeout_ms
        ),
        (OffsetReset::Latest, None)
    );
    assert!(
        group("share.isolation.level", "committed").is_err(),
        "there is no fallback"
    );
}
