//! `kafka-console-producer`, with the reader and the delivery of `klamm produce`.

use std::collections::BTreeMap;

use klamm_client::Producer;
use klamm_text::properties;

use super::flags::Flags;
use crate::commands::produce::text::TextFormat;
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "topic= broker-list= producer.config= producer-property= property= \
    reader-property= reader-config= sync compression-codec? batch-size= timeout= request-required-acks= \
    request-timeout-ms= max-block-ms= max-memory-bytes= message-send-max-retries= retry-backoff-ms=";

/// Options that stand for a setting of the producer.
const SETTINGS: [(&str, &str); 8] = [
    ("batch-size", "batch.size"),
    ("max-block-ms", "max.block.ms"),
    ("max-memory-bytes", "buffer.memory"),
    ("message-send-max-retries", "retries"),
    ("request-required-acks", "acks"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("retry-backoff-ms", "retry.backoff.ms"),
    ("timeout", "linger.ms"),
];

/// The properties of the console tools' reader or formatter. Each is taken out when it is read.
pub(super) struct TextProperties(BTreeMap<String, String>);

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let topic = flags.required("topic")?;
    let format = format(flags)?;

    let mut settings = Vec::new();
    for (option, name) in SETTINGS {
        settings.extend(flags.value(option)?.map(|value| (name, value.to_owned())));
    }
    let codec = flags
        .value("compression-codec")?
        .map(|codec| if codec.is_empty() { "gzip" } else { codec });
    settings.extend(codec.map(|codec| ("compression.type", codec.to_owned())));

    let connection = flags.connection_with(&["producer.config"], &["producer-property"])?;
    let config = connection.producer_config(&settings)?;
    let producer = Producer::new(config).map_err(|error| Failure::new(error.to_string()))?;
    crate::commands::produce::send_standard_input(producer, topic, format).await
}

fn format(flags: &Flags) -> Result<TextFormat, Failure> {
    let mut given = TextProperties::new(flags, "reader-config", &["property", "reader-property"])?;
    let key_separator = given.bytes("key.separator", "\t")?;
    let delimiter = given.bytes("headers.delimiter", "\t")?;
    let signs = (
        given.bytes("headers.separator", ",")?,
        given.bytes("headers.key.separator", ":")?,
    );
    let format = TextFormat {
        key_separator: given.is_on("parse.key", false).then_some(key_separator),
        headers_separator: given.is_on("parse.headers", false).then_some(delimiter),
        null_marker: given.take("null.marker").map(String::into_bytes),
        header_signs: Some(signs),
    };

    if given.is_on("ignore.error", false) {
        return Err(Failure::new(
            "ignore.error is not supported: the producer stops at a line that lacks a separator",
        ));
    }
    given.warn_of_rest();
    Ok(format)
}

impl TextProperties {
    pub(super) fn new(flags: &Flags, file: &str, options: &[&str]) -> Result<Self, Failure> {
        let mut all = BTreeMap::new();
        if let Some(path) = flags.value(file)? {
            let file = properties::parse(&std::fs::read(path).context(|| path.to_owned())?)
                .context(|| path.to_owned())?;
            all.extend(
                file.into_iter()
                    .map(|property| (property.key, property.value)),
            );
        }
        all.extend(flags.pairs(options)?);
        Ok(Self(all))
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(super) fn is_on(&mut self, name: &str, default: bool) -> bool {
        self.take(name)
            .map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Returns a separator, which is never empty.
    fn bytes(&mut self, name: &str, default: &str) -> Result<Vec<u8>, Failure> {
        let text = self.take(name).unwrap_or_else(|| default.to_owned());
        if text.is_empty() {
            Err(Failure::new(format!("{name} is empty")))
        } else {
            Ok(text.into_bytes())
        }
    }

    /// Warns of the properties that were not read. Kafka's tools ignore unknown ones, so scripts
    /// that have one must still run.
    pub(super) fn warn_of_rest(self) {
        for name in self.0.keys() {
            tracing::warn!(target: "klamm::kafka_tools::producer", "the property {name} has no effect");
        }
    }
}
