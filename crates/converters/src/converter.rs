//! A converter for any format. It asks the registry while it prepares, and converts with the kept answers.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{Schema, SchemaAndValue};
use klamm_connect_api::{Converter, ConverterPlugin, Error};
use klamm_serdes::{KEY_HEADER, SchemaId, VALUE_HEADER};

use crate::cache::Cache;
use crate::format::{Format, Source};
use crate::registry::Registry;
use crate::settings;

pub(crate) struct RegistryConverter<F: Format> {
    format: F,
    registry: Registry,
    header: Option<&'static str>,
    /// Each writer with the bytes that begin its records.
    writers: Cache<Option<Schema>, (Vec<u8>, F::Writer)>,
    readers: Cache<SchemaId, F::Reader>,
}

impl<F: Format> ConverterPlugin for RegistryConverter<F> {
    fn config() -> ConfigDef {
        settings::common().and(F::config())
    }

    fn new(config: &Config, is_key: bool) -> Result<Self, Error> {
        settings::review(&Self::config(), config)?;
        let registry = Registry::new(config, F::TYPE, is_key)?;
        let ids = settings::chosen(config, &format!("{}.schema.id.deserializer", registry.part))?;

        let lifetime = u64::try_from(config.get::<i64>("latest.cache.ttl.sec")?)
            .ok()
            .map(Duration::from_secs);
        let lifetime = if config.get("use.latest.version")? {
            lifetime
        } else {
            None
        };

        Ok(Self {
            format: F::new(config)?,
            registry,
            header: (!ids.starts_with("PREFIX")).then_some(if is_key {
                KEY_HEADER
            } else {
                VALUE_HEADER
            }),
            writers: Cache::new(lifetime),
            readers: Cache::new(lifetime),
        })
    }
}

impl<F: Format> Converter for RegistryConverter<F> {
    fn encode(&self, topic: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        if self.format.is_null(data) {
            return Ok(None);
        }

        let (prefix, writer) = &*self
            .writers
            .get(topic, &data.schema)
            .ok_or_else(unprepared)?;
        let mut out = Vec::with_capacity(256);
        out.extend(prefix);
        match self.format.write(writer, data, &mut out) {
            Ok(()) => Ok(Some(out)),
            Err(problem) => Err(self.explained("write", topic, &Error::data(problem))),
        }
    }

    fn decode(&self, topic: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        let Some(mut rest) = bytes else {
            return Ok(SchemaAndValue::null());
        };

        let unreadable = |problem: String| self.explained("read", topic, &Error::data(problem));
        let id = SchemaId::take(&mut rest).ok_or_else(|| {
            unreadable("it does not begin with a schema id (unknown magic byte)".to_owned())
        })?;

        let reader = self.readers.get(topic, &id).ok_or_else(unprepared)?;
        self.format
            .read(&reader, rest)
            .map_err(|problem| unreadable(format!("with schema {id}: {problem}")))
    }

    fn prepare_encode<'a>(
        &'a self,
        topic: &'a str,
        data: &'a SchemaAndValue,
    ) -> Option<BoxFuture<'a, Result<(), Error>>> {
        if self.format.is_null(data) || self.writers.is_fresh(topic, &data.schema) {
            return None;
        }
        let added = self.add_writer(topic, data.schema.as_ref());
        Some(
            added
                .map(move |added| added.map_err(|error| self.explained("write", topic, &error)))
                .boxed(),
        )
    }

    fn prepare_decode<'a>(
        &'a self,
        topic: &'a str,
        bytes: Option<&'a [u8]>,
    ) -> Option<BoxFuture<'a, Result<(), Error>>> {
        let id = SchemaId::take(&mut bytes?).filter(|id| !self.readers.is_fresh(topic, id))?;
        let added = self.add_reader(topic, id);
        Some(
            added
                .map(move |added| added.map_err(|error| self.explained("read", topic, &error)))
                .boxed(),
        )
    }

    fn prefix_header(&self) -> Option<&str> {
        self.header
    }
}

impl<F: Format> RegistryConverter<F> {
    async fn add_writer(&self, topic: &str, schema: Option<&Schema>) -> Result<(), Error> {
        let described = self.format.describe(schema).map_err(Error::new)?;
        let (id, target) = self.registry.target(topic, &described).await?;
        let bytes = target.text_bytes();
        let writer = self.format.writer(&described, target).map_err(Error::new)?;
        self.writers.insert(
            topic,
            schema.cloned(),
            (SchemaId::Id(id).to_bytes(), writer),
            bytes,
        );
        Ok(())
    }

    async fn add_reader(&self, topic: &str, id: SchemaId) -> Result<(), Error> {
        let (written, latest) = self
            .registry
            .source(topic, id, F::record_name, self.readers.has_topic(topic))
            .await?;
        let bytes = written.text_bytes() + latest.as_ref().map_or(0, Source::text_bytes);

        let reader = self.format.reader(written, latest);
        let reader = reader
            .map_err(|problem| Error::new(format!("schema {id} cannot be used: {problem}")))?;
        self.readers.insert(topic, id, reader, bytes);
        Ok(())
    }

    /// Keeps the error's class, which decides whether it is retried or skipped.
    fn explained(&self, verb: &str, topic: &str, error: &Error) -> Error {
        let part = self.registry.part;
        Error::of_class(
            error.class(),
            format!(
                "Cannot {verb} a {part} of topic {topic} as {}: {error}",
                F::TYPE
            ),
        )
    }
}

fn unprepared() -> Error {
    Error::new(
        "The converter does not have the schema yet; await prepare_encode or prepare_decode first",
    )
}
