//! The transforms and converters that a record passes between a task and a topic.

use std::sync::Arc;

use klamm_client::unstable::Secrets;
use klamm_client::{Headers, TopicPartition};

use crate::config::{Config, Rotation, Settings};
use crate::data::SchemaAndValue;
use crate::herder::Herder;
use crate::topic_scope::TopicScope;
use crate::unstable::RawRecord;
use crate::{Converter, Error, Header, Plugin, Plugins, Predicate, Record, Transform};

/// An error with the stage and the class in which it came up, in the words of dead-letter headers.
pub(super) struct Failure {
    pub(super) stage: &'static str,
    pub(super) class: String,
    pub(super) error: Error,
    /// False if another system has failed, so that skipping would lose a good record.
    pub(super) is_of_record: bool,
}

pub(super) struct Pipeline {
    key: Conversion,
    value: Conversion,
    header: Conversion,
    transforms: Vec<Transformation>,
    pub(super) scope: TopicScope,
}

/// A source record that is ready for the producer.
pub(super) struct EncodedRecord {
    pub(super) topic: Arc<str>,
    pub(super) partition: Option<i32>,
    pub(super) raw: RawRecord,
}

impl Pipeline {
    /// `written` has the connector's settings with their variables.
    pub(super) fn new(herder: &Herder, config: &Config, written: &Settings) -> Result<Self, Error> {
        let worker = &herder.settings;
        let logins = worker.converter_logins(written);
        let conversion = |part: &str, stage| {
            let is_own = config.settings().contains_key(&format!("{part}.converter"));
            let (config, secrets) = if is_own {
                (config, &logins)
            } else {
                (&worker.config, &worker.secrets)
            };
            Conversion::new(&herder.plugins, config, Some(secrets), part, stage)
        };

        let aliases: Vec<String> = config.get("transforms")?;
        Ok(Self {
            scope: TopicScope::of(config.settings())?,
            key: conversion("key", "KEY_CONVERTER")?,
            value: conversion("value", "VALUE_CONVERTER")?,
            header: conversion("header", "HEADER_CONVERTER")?,
            transforms: aliases
                .iter()
                .map(|alias| Transformation::new(&herder.plugins, config, alias))
                .collect::<Result<_, _>>()?,
        })
    }

    /// Whether bytes come out as they go in.
    pub(super) fn keeps_bytes(&self, has_headers: bool) -> bool {
        let is_plain = |conversion: &Conversion| {
            conversion.class == "org.apache.kafka.connect.converters.ByteArrayConverter"
        };
        self.transforms.is_empty()
            && is_plain(&self.key)
            && is_plain(&self.value)
            && (!has_headers || is_plain(&self.header))
    }

    /// Encodes the headers of many records at once. `None` if the bytes could depend on the record.
    pub(super) fn encode_common(&self, headers: &[Header]) -> Option<RawRecord> {
        let is_simple =
            self.header.class == "org.apache.kafka.connect.storage.SimpleHeaderConverter";
        if !is_simple || !self.transforms.is_empty() {
            return None;
        }

        let encode = |header: &Header| {
            Some((
                header.key.clone(),
                self.header.converter.encode("", &header.value).ok()?,
            ))
        };
        Some(RawRecord {
            headers: headers.iter().map(encode).collect::<Option<_>>()?,
            ..RawRecord::default()
        })
    }

    /// Returns `None` if a transform drops the record.
    pub(super) async fn encode(&self, record: Record) -> Result<Option<EncodedRecord>, Failure> {
        let sink_offset = None;
        let Some(record) = self.transform(record, sink_offset)? else {
            return Ok(None);
        };
        let Record {
            topic,
            partition,
            key,
            value,
            timestamp_ms,
            headers,
        } = record;

        // The topic must be one that `klamm.topics` allows, and `errors.tolerance` cannot skip a violation. The
        // check follows the transforms, which may reroute, and precedes the converters, which may register a
        // schema.
        let outside = |error| Failure {
            stage: "KAFKA_PRODUCE",
            class: String::new(),
            error,
            is_of_record: false,
        };
        self.scope.require(&topic).map_err(outside)?;

        let mut raw = RawRecord {
            timestamp_ms,
            ..RawRecord::default()
        };
        for header in headers {
            raw.headers
                .push((header.key, self.header.encode(&topic, &header.value).await?));
        }
        raw.key = self.key.encode(&topic, &key).await?;
        raw.value = self.value.encode(&topic, &value).await?;
        Ok(Some(EncodedRecord {
            topic,
            partition,
            raw,
        }))
    }

    /// A shortcut of [`Self::decode`] without futures. `None` if there are headers or transforms, or if a converter
    /// has to wait or fails.
    #[inline]
    pub(super) fn decode_at_once(
        &self,
        from: &TopicPartition,
        read: &klamm_client::Record<'_>,
    ) -> Option<Record> {
        if !self.transforms.is_empty() || { read.headers }.next().is_some() {
            return None;
        }
        Some(Record {
            key: self.key.decode_if_ready(&from.topic, read.key)?,
            value: self.value.decode_if_ready(&from.topic, read.value)?,
            topic: Arc::clone(&from.topic),
            partition: Some(from.partition),
            timestamp_ms: (read.timestamp >= 0).then_some(read.timestamp),
            headers: Vec::new(),
        })
    }

    /// Returns `None` if a transform drops the record.
    pub(super) async fn decode(
        &self,
        from: &TopicPartition,
        read: &klamm_client::Record<'_>,
    ) -> Result<Option<Record>, Failure> {
        let mut record = Record {
            topic: Arc::clone(&from.topic),
            partition: Some(from.partition),
            key: self.key.decode(&from.topic, read.key, read.headers).await?,
            value: self
                .value
                .decode(&from.topic, read.value, read.headers)
                .await?,
            timestamp_ms: (read.timestamp >= 0).then_some(read.timestamp),
            headers: Vec::new(),
        };

        for header in read.headers {
            let value = self
                .header
                .decode(&from.topic, header.value, read.headers)
                .await?;
            record.headers.push(Header {
                key: header.key_str().into_owned(),
                value,
            });
        }
        self.transform(record, Some(read.offset))
    }

    /// Reads a key that this pipeline may have written.
    pub(super) async fn decode_key(
        &self,
        topic: &str,
        read: &klamm_client::Record<'_>,
    ) -> Result<SchemaAndValue, Failure> {
        self.key.decode(topic, read.key, read.headers).await
    }

    /// Returns a key as a reader of the topic gets it.
    pub(super) async fn reread_key(
        &self,
        topic: &str,
        key: &SchemaAndValue,
    ) -> Result<SchemaAndValue, Failure> {
        let bytes = self.key.encode(topic, key).await?;
        self.key.decode_bytes(topic, bytes.as_deref()).await
    }

    /// Reads a value that this pipeline may have written.
    pub(super) async fn decode_value(
        &self,
        topic: &str,
        read: &klamm_client::Record<'_>,
    ) -> Result<SchemaAndValue, Failure> {
        self.value.decode(topic, read.value, read.headers).await
    }

    pub(super) async fn encode_value(
        &self,
        topic: &str,
        value: &SchemaAndValue,
    ) -> Result<Option<Vec<u8>>, Failure> {
        self.value.encode(topic, value).await
    }

    fn transform(
        &self,
        mut record: Record,
        offset: Option<i64>,
    ) -> Result<Option<Record>, Failure> {
        for step in &self.transforms {
            match step.apply(record, offset) {
                Ok(Some(next)) => record = next,
                Ok(None) => return Ok(None),
                Err(error) => {
                    let class = step.class.clone();
                    return Err(Failure {
                        stage: "TRANSFORMATION",
                        class,
                        error,
                        is_of_record: true,
                    });
                }
            }
        }
        Ok(Some(record))
    }
}

/// Fails if the worker's default converters are unknown or misconfigured.
pub(crate) fn check_worker_converters(plugins: &Plugins, worker: &Config) -> Result<(), Error> {
    for part in ["key", "value", "header"] {
        Conversion::new(plugins, worker, None, part, part)?;
    }
    Ok(())
}

struct Conversion {
    stage: &'static str,
    class: String,
    converter: Arc<dyn Converter>,
}

impl Conversion {
    fn new(
        plugins: &Plugins,
        config: &Config,
        secrets: Option<&Secrets>,
        part: &str,
        stage: &'static str,
    ) -> Result<Self, Error> {
        let plugin = named_by(plugins, config, &format!("{part}.converter"))?;
        let rotation = Rotation {
            sources: Vec::from_iter(secrets.cloned()),
            prefix: format!("{part}.converter."),
        };
        let mut settings = config.with_prefix(&rotation.prefix);
        settings.insert("converter.type".to_owned(), part.to_owned());
        Ok(Self {
            stage,
            class: plugin.class().to_owned(),
            converter: plugin.new_converter_following(settings, part == "key", rotation)?,
        })
    }

    async fn encode(&self, topic: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Failure> {
        if let Some(preparation) = self.converter.prepare_encode(topic, data) {
            preparation.await.map_err(|error| self.unprepared(error))?;
        }
        self.converter
            .encode(topic, data)
            .map_err(|error| self.failure(error))
    }

    async fn decode(
        &self,
        topic: &str,
        bytes: Option<&[u8]>,
        headers: Headers<'_>,
    ) -> Result<SchemaAndValue, Failure> {
        let header = self.converter.prefix_header().and_then(|name| {
            headers
                .filter(|header| header.key == name.as_bytes())
                .last()
        });
        let joined = header.and_then(|header| Some([header.value?, bytes?].concat()));
        self.decode_bytes(topic, joined.as_deref().or(bytes)).await
    }

    async fn decode_bytes(
        &self,
        topic: &str,
        bytes: Option<&[u8]>,
    ) -> Result<SchemaAndValue, Failure> {
        if let Some(preparation) = self.converter.prepare_decode(topic, bytes) {
            preparation.await.map_err(|error| self.unprepared(error))?;
        }
        self.converter
            .decode(topic, bytes)
            .map_err(|error| self.failure(error))
    }

    #[inline]
    fn decode_if_ready(&self, topic: &str, bytes: Option<&[u8]>) -> Option<SchemaAndValue> {
        match self.converter.prepare_decode(topic, bytes) {
            Some(_) => None,
            None => self.converter.decode(topic, bytes).ok(),
        }
    }

    fn failure(&self, error: Error) -> Failure {
        Failure {
            stage: self.stage,
            class: self.class.clone(),
            error,
            is_of_record: true,
        }
    }

    fn unprepared(&self, error: Error) -> Failure {
        Failure {
            is_of_record: error.is_data(),
            ..self.failure(error)
        }
    }
}

struct Transformation {
    class: String,
    transform: Arc<dyn Transform>,
    predicate: Option<Arc<dyn Predicate>>,
    is_negated: bool,
}

impl Transformation {
    fn new(plugins: &Plugins, config: &Config, alias: &str) -> Result<Self, Error> {
        let plugin = named_by(plugins, config, &format!("transforms.{alias}.type"))?;
        let mut settings: Settings = config.with_prefix(&format!("transforms.{alias}."));
        let predicate = settings
            .remove("predicate")
            .map(|name| predicate(plugins, config, name.trim()));

        Ok(Self {
            class: plugin.class().to_owned(),
            is_negated: settings
                .remove("negate")
                .is_some_and(|negate| negate.trim().eq_ignore_ascii_case("true")),
            transform: plugin.new_transform(settings).map_err(wrapped)?,
            predicate: predicate.transpose().map_err(wrapped)?,
        })
    }

    fn apply(&self, record: Record, offset: Option<i64>) -> Result<Option<Record>, Error> {
        match &self.predicate {
            Some(predicate) if predicate.test(&record)? == self.is_negated => Ok(Some(record)),
            _ => self.transform.apply(record, offset),
        }
    }
}

fn predicate(plugins: &Plugins, config: &Config, alias: &str) -> Result<Arc<dyn Predicate>, Error> {
    if !config
        .get::<Vec<String>>("predicates")?
        .iter()
        .any(|listed| listed == alias)
    {
        let advice = Error::config(format!(
            "A transform uses predicate '{alias}'; add it to the setting 'predicates'"
        ));
        return Err(wrapped(
            Error::config(format!(
                "Unknown configuration 'predicates.{alias}.plugin.version'"
            ))
            .caused_by(advice),
        ));
    }

    named_by(plugins, config, &format!("predicates.{alias}.type"))?
        .new_predicate(config.with_prefix(&format!("predicates.{alias}.")))
}

/// Wraps an error as Java does when it is given no message.
fn wrapped(error: Error) -> Error {
    Error::new(format!("{}: {}", error.class(), error.message())).caused_by(error)
}

fn named_by<'a>(plugins: &'a Plugins, config: &Config, setting: &str) -> Result<&'a Plugin, Error> {
    let class: String = config.get(setting)?;
    plugins.any(&class).ok_or_else(|| {
        Error::invalid_value(
            setting,
            &class,
            format!("Class {class} could not be found."),
        )
    })
}
