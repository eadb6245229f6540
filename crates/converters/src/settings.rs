//! The settings that all three converters have. A setting of Confluent's that would change data,
//! subjects or the connection to the registry is either obeyed or refused.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Importance, Setting};
use klamm_text::spelling::nearest;

const SERIALIZERS: &str = "io.confluent.kafka.serializers";
const STRATEGIES: &[&str] = &[
    "AssociatedNameStrategy",
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
];

/// Names that the registry's client reads, or that change neither data nor subjects.
const ACCEPTED: &[&str] = &[
    "schema.registry.ssl.",
    "schema.registry.basic.auth.",
    "schema.registry.bearer.auth.token",
    "schema.registry.url.randomize",
    "schemas.enable",
    "schemas.cache.",
    "max.schemas.per.subject",
    "latest.cache.size",
    "subject.name.strategy.cache.",
    "http.connect.timeout.ms",
    "http.read.timeout.ms",
    "avro.remove.java.properties",
    "avro.fail.on.trailing.data",
    "reference.",
    "plugin.version",
];
/// Beginnings of names that are refused whatever their value.
const REFUSED: &[&str] = &[
    "request.header.",
    "rule.executors",
    "rule.actions",
    "proxy.",
    "bearer.auth.",
    "ssl.",
];

pub(crate) fn common() -> ConfigDef {
    let settings = [
        Setting::string("converter.type")
            .default("value")
            .one_of(&["key", "value"])
            .doc("The worker sets it."),
        Setting::list("schema.registry.url")
            .non_empty()
            .importance(Importance::High)
            .doc("Addresses of the schema registry's nodes."),
        word("basic.auth.credentials.source", &["URL", "USER_INFO"])
            .doc("The source of the registry's basic authentication credentials."),
        Setting::password("basic.auth.user.info")
            .optional()
            .doc("The credentials, as user:password."),
        word("bearer.auth.credentials.source", &["STATIC_TOKEN"])
            .doc("The source of the registry's bearer token."),
        Setting::password("bearer.auth.token")
            .optional()
            .doc("A token for the registry."),
        Setting::int("max.retries")
            .default("3")
            .at_least(0)
            .doc("The number of retries when the registry is unavailable."),
        Setting::int("retries.wait.ms")
            .default("1000")
            .at_least(0)
            .doc("The initial retry backoff, which doubles after each retry."),
        Setting::int("retries.max.wait.ms")
            .default("20000")
            .at_least(0)
            .doc("The maximum retry backoff."),
        flag(
            "auto.register.schemas",
            true,
            "Whether new schemas are registered.",
        ),
        flag(
            "normalize.schemas",
            false,
            "Whether the registry normalizes schemas.",
        ),
        flag(
            "use.latest.version",
            false,
            "Whether records are written with the subject's latest version.",
        ),
        flag(
            "latest.compatibility.strict",
            true,
            "Whether the latest version must be able to read the data.",
        ),
        // With -1 the version never expires.
        Setting::int("latest.cache.ttl.sec")
            .default("-1")
            .doc("Seconds for which the latest version is cached."),
        // A negative id chooses no schema.
        Setting::int("use.schema.id")
            .default("-1")
            .doc("The id of the schema that records are written with."),
        flag(
            "id.compatibility.strict",
            true,
            "Whether the schema selected by use.schema.id must be able to read the data.",
        ),
        word(
            "subject.name.strategy.fallback.type",
            &["TOPIC", "RECORD", "TOPIC_RECORD", "NONE"],
        )
        .doc("The subject name strategy for a topic that has no subject associated with it in the registry."),
        // The registry takes `-` for any cluster.
        Setting::string("subject.name.strategy.kafka.cluster.id")
            .default("-")
            .doc("The id of the Kafka cluster whose topic-to-subject associations apply."),
        flag(
            "ignore.default.for.nullables",
            false,
            "Whether null stays null in an optional field with a default.",
        ),
        only("generalized.sum.type.support", &["false"]),
        only("use.schema.guid", &[]),
        only("use.latest.with.metadata", &[]),
        only("context.name.strategy", &["NullContextNameStrategy"]),
        only("validation.rules.execution", &["DISABLED"]),
        only("propagate.schema.tags", &["false"]),
        only("schema.reflection", &["false"]),
    ];

    let of_parts = ["key", "value"].into_iter().flat_map(|part| {
        [
            only(&format!("{part}.subject.name.strategy"), STRATEGIES)
                .default(format!("{SERIALIZERS}.subject.{}", STRATEGIES[0]))
                .doc(format!("The class that names the subject of a {part}.")),
            only(
                &format!("{part}.schema.id.serializer"),
                &["PrefixSchemaIdSerializer"],
            ),
            only(
                &format!("{part}.schema.id.deserializer"),
                &["DualSchemaIdDeserializer", "PrefixSchemaIdDeserializer"],
            ),
        ]
    });
    all(settings.into_iter().chain(of_parts))
}

pub(crate) fn all(settings: impl IntoIterator<Item = Setting>) -> ConfigDef {
    settings
        .into_iter()
        .fold(ConfigDef::new(), ConfigDef::define)
}

pub(crate) fn flag(name: &str, default: bool, doc: &str) -> Setting {
    Setting::boolean(name).default(default.to_string()).doc(doc)
}

/// Returns a setting with one of these words in any case. The first is the default.
pub(crate) fn word(name: &str, words: &'static [&'static str]) -> Setting {
    only(name, words)
        .default(words[0])
        .recommended(words.iter().copied())
}

/// Returns a setting of Confluent's of which only these values are supported. A class may have its package.
pub(crate) fn only(name: &str, values: &'static [&'static str]) -> Setting {
    let advice = match values {
        [] => "This setting is not supported".to_owned(),
        _ => format!("The supported values are: {}", values.join(", ")),
    };
    let setting = Setting::string(name)
        .optional()
        .importance(Importance::Low)
        .doc(format!("{advice}."));

    setting.check(move |value| {
        let is_known = values
            .iter()
            .any(|known| known.eq_ignore_ascii_case(short(value)));
        if is_known || (value.is_empty() && values.is_empty()) {
            Ok(())
        } else {
            Err(advice.clone())
        }
    })
}

/// Returns the value of such a setting in capitals, and without Confluent's package.
pub(crate) fn chosen(config: &Config, name: &str) -> Result<String, Error> {
    Ok(short(&config.get::<Option<String>>(name)?.unwrap_or_default()).to_uppercase())
}

fn short(value: &str) -> &str {
    let value = value.trim();
    match value.rsplit_once('.') {
        Some((_, class)) if value.starts_with(SERIALIZERS) => class,
        _ => value,
    }
}

/// Refuses unsupported families of settings and near misses of real names, and logs other unknown names.
pub(crate) fn review(defined: &ConfigDef, config: &Config) -> Result<(), Error> {
    let begins = |name: &str, list: &[&str]| list.iter().any(|start| name.starts_with(start));
    for (name, value) in config.settings() {
        if value.is_empty() || defined.setting(name).is_some() || begins(name, ACCEPTED) {
            continue;
        }
        if begins(name, REFUSED) {
            let advice = if name.starts_with("ssl.") {
                "prefix it with schema.registry."
            } else {
                "remove it"
            };
            return Err(Error::config(format!(
                "The converter does not support {name}; {advice}."
            )));
        }

        let plain = name.to_lowercase().replace(['_', '-'], ".");
        let names = || defined.settings().iter().map(Setting::name);
        // The whole name is `value.converter.value.subject.name.strategy`, and the second `value` is often left
        // out. The search from the end suggests the value's setting, not the key's.
        let of_part =
            names().rfind(|known| name == "subject.name.strategy" && known.ends_with(name));
        let edits_max = 2;
        if let Some(meant) = of_part.or_else(|| nearest(&plain, names(), edits_max)) {
            return Err(Error::config(format!(
                "{name} is not a setting of the converter; did you mean {meant}?"
            )));
        }
        tracing::warn!("{name} is not a setting of the converter and has no effect");
    }
    Ok(())
}
