//! The search sink with the settings, ids, versions and documents of Confluent's Elasticsearch sink.

use std::collections::HashMap;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Value, json};
use klamm_connect_api::unstable::{choice, chosen, given};
use klamm_connect_api::{Error, Problem, SinkRecord, SinkTaskContext, Writer};

use super::bulk::{Action, Bulk, Operation};
use super::conflicts::{self, Conflicts};
use super::document;
use super::mapping::Dates;
use crate::change::Typed;
use crate::http::endpoint::Endpoint;
use crate::plain::Plain;

const INDEX_BYTES_MAX: usize = 255;
const EXCEPTIONS: &str = "topic.index.map";

pub(crate) struct ElasticsearchSink {
    bulk: Bulk,
    ignores_key: ForTopics,
    ignores_schema: ForTopics,
    /// By topic. `None` if the topics' names are those of the indexes.
    indexes: Option<HashMap<String, String>>,
    /// The indexes of some topics, by the setting of older releases.
    exceptions: HashMap<String, String>,
    tombstones: Tombstones,
    merges: bool,
    version_header: Option<String>,
    skips_invalid: bool,
    skips_malformed: bool,
    conflicts: Conflicts,
}

#[derive(Clone, Copy)]
enum Tombstones {
    Fail,
    Ignore,
    Delete,
}

/// A switch for all topics, or for some.
struct ForTopics {
    is_for_all: bool,
    topics: Vec<String>,
}

impl ForTopics {
    fn new(config: &Config, name: &str) -> Result<Self, Error> {
        Ok(Self {
            is_for_all: config.get(name)?,
            topics: config.get(&format!("topic.{name}"))?,
        })
    }

    fn has(&self, topic: &str) -> bool {
        self.is_for_all || self.topics.iter().any(|name| name == topic)
    }
}

impl Writer for ElasticsearchSink {
    fn config() -> ConfigDef {
        let switch = |name: &str, doc: &str| Setting::boolean(name).default("false").doc(doc);
        let list = |name: &str, doc: &str| Setting::list(name).default("").doc(doc);
        ConfigDef::new()
            .define(Setting::list("connection.url").doc("URLs of the nodes."))
            .define(
                Setting::string("connection.username")
                    .optional()
                    .doc("User for basic authentication."),
            )
            .define(
                Setting::password("connection.password")
                    .optional()
                    .doc("The user's password."),
            )
            .define(
                Setting::string("connection.ca.file")
                    .optional()
                    .doc("PEM file of additional trusted CA certificates."),
            )
            .define(switch("key.ignore", "Whether document ids are topic+partition+offset instead of the record key."))
            .define(list(
                "topic.key.ignore",
                "Topics whose document ids are topic+partition+offset instead of the record key.",
            ))
            .define(switch("schema.ignore", "Whether the server infers index mappings, instead of the connector \
                deriving them from record schemas."))
            .define(list(
                "topic.schema.ignore",
                "Topics for which the server infers index mappings, instead of the connector deriving them from record \
                 schemas.",
            ))
            .define(choice(
                "write.method",
                &["insert", "upsert"],
                "Whether a record replaces its document (insert) or is merged into it (upsert).",
            ))
            .define(choice(
                "behavior.on.null.values",
                &["fail", "ignore", "delete"],
                "How to handle tombstones.",
            ))
            .define(choice(
                "behavior.on.malformed.documents",
                &["fail", "warn", "ignore"],
                "How to handle documents that the index rejects.",
            ))
            .define(switch(
                "drop.invalid.message",
                "Skips records that cannot be converted to a document.",
            ))
            .define(
                Setting::string("external.version.header")
                    .optional()
                    .doc("Header to use as the version instead of the offset."),
            )
            .define(choice(
                conflicts::SETTING,
                &["halt", "warn"],
                "How to handle a new record whose offset is below its document's version.",
            ))
            .define(choice(
                "external.resource.usage",
                &["disabled", "index", "alias_index"],
                "Whether topic.to.external.resource.mapping determines the index of each topic.",
            ))
            .define(list(
                "topic.to.external.resource.mapping",
                "Pairs of TOPIC:INDEX.",
            ))
            .define(list(
                EXCEPTIONS,
                "TOPIC:INDEX pairs that override the index of some topics, as in older releases.",
            ))
            .define(
                Setting::int("batch.size")
                    .default("2000")
                    .at_least(1)
                    .doc("Maximum number of records per write."),
            )
            .define(
                Setting::long("retry.backoff.ms")
                    .default("100")
                    .at_least(0)
                    .doc("Initial retry backoff; it doubles with each retry."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let urls: Vec<String> = config.get("connection.url")?;
        if urls.is_empty() {
            return Err(Error::config(
                "connection.url must contain at least one URL",
            ));
        }

        let user_setting = "connection.username";
        let endpoints = urls
            .into_iter()
            .map(|url| Endpoint::at(config, url, user_setting));
        let mut bulk = Bulk::new(endpoints.collect::<Result<_, _>>()?, Dates::Numbers);
        let version_header = given(config, "external.version.header")?;
        bulk.has_offset_versions = version_header.is_none();

        Ok(Self {
            bulk,
            ignores_key: ForTopics::new(config, "key.ignore")?,
            ignores_schema: ForTopics::new(config, "schema.ignore")?,
            indexes: indexes(config)?,
            exceptions: pairs(config, EXCEPTIONS)?,
            tombstones: match chosen(config, "behavior.on.null.values")?.as_str() {
                "ignore" => Tombstones::Ignore,
                "delete" => Tombstones::Delete,
                _ => Tombstones::Fail,
            },
            merges: chosen(config, "write.method")? == "upsert",
            version_header,
            skips_invalid: config.get("drop.invalid.message")?,
            skips_malformed: chosen(config, "behavior.on.malformed.documents")? != "fail",
            conflicts: Conflicts::new(chosen(config, conflicts::SETTING)? == "halt"),
        })
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        self.bulk.check().await
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.bulk.context = context.clone();
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let actions = records.iter().filter_map(|record| {
            Some(
                self.action(record)
                    .transpose()?
                    .map(|action| (record, action)),
            )
        });
        // One setting skips the records that the index refuses, and another those that make no document.
        let (outcome, skips) = match actions.collect::<Result<(Vec<_>, Vec<_>), _>>() {
            Ok((records, actions)) => (
                self.carry_out(records, &actions).await,
                self.skips_malformed,
            ),
            Err(error) => (Err(error), self.skips_invalid),
        };

        match (outcome, records) {
            // After a data error the caller halves the batch until the bad record is alone. With a dead-letter
            // queue or an error log, the error is returned in any case, so that the record is reported there.
            (Err(error), [record])
                if error.is_data() && skips && self.bulk.context.errant_records().is_none() =>
            {
                let message = format!(
                    "skipped the record at offset {} of {}: {error}",
                    record.offset,
                    record.origin()
                );
                self.bulk.context.warnings().set("skipped", &message);
                Ok(())
            }
            (outcome, _) => outcome,
        }
    }
}

impl ElasticsearchSink {
    async fn carry_out(
        &mut self,
        records: Vec<&SinkRecord>,
        actions: &[Action],
    ) -> Result<(), Error> {
        self.bulk.write(actions).await?;
        self.conflicts
            .review(
                &self.bulk.context,
                records.into_iter().zip(actions),
                &self.bulk.outdated,
            )
            .await
    }

    /// Returns the action for a record; `None` for a tombstone that is ignored or has no key.
    fn action(&self, record: &SinkRecord) -> Result<Option<Action>, Error> {
        let row = Typed::from(&record.value);
        let uses_schema = !self.ignores_schema.has(&record.topic);
        // With schemas, a document has decimals as numbers, and `{key, value}` for map entries whose keys are no
        // text.
        let plain = Plain {
            has_numeric_decimals: uses_schema,
            has_named_entries: uses_schema,
        };

        let operation = match (row.value.is_null(), self.tombstones) {
            (true, Tombstones::Fail) => {
                return Err(Error::data(
                    "the record is a tombstone; set behavior.on.null.values to ignore or delete",
                ));
            }
            (true, Tombstones::Delete) if !record.key.value.is_null() => Operation::Delete,
            (true, _) => return Ok(None),
            (false, _) if row.fields().is_none() => {
                return Err(Error::data("the record's value is not a struct or map"));
            }
            // The document lacks the fields that a change event marks as unchanged, and `kept` names them. A merge
            // keeps their stored values by itself.
            (false, _) => match document(row.fields_or("value"), |field| plain.value(field)) {
                (document, _) if self.merges => Operation::Merge { document },
                (document, kept) => Operation::Replace { document, kept },
            },
        };

        let (id, version) = if self.ignores_key.has(&record.topic) {
            // Each record has a document of its own, so no offsets need to be compared.
            let id = format!(
                "{}+{}+{}",
                record.topic, record.original_partition, record.offset
            );
            (id, None)
        } else if self.merges {
            // Merges count a document's version up, so an offset may be below it.
            (id(&record.key.value)?, None)
        } else {
            (id(&record.key.value)?, Some(self.version(record)?))
        };

        let schema = if uses_schema {
            row.schema.cloned()
        } else {
            None
        };
        Ok(Some(Action {
            index: self.index(&record.topic)?,
            id,
            operation,
            version,
            schema,
        }))
    }

    fn index(&self, topic: &str) -> Result<String, Error> {
        if let Some(indexes) = &self.indexes {
            let missing = || {
                Error::new(format!(
                    "topic.to.external.resource.mapping lacks the topic {topic}"
                ))
            };
            return indexes.get(topic).cloned().ok_or_else(missing);
        }
        if let Some(index) = self.exceptions.get(topic) {
            return Ok(index.clone());
        }

        let name = topic[..topic.floor_char_boundary(INDEX_BYTES_MAX)].to_lowercase();
        Ok(match name.strip_prefix(['-', '_']).unwrap_or(&name) {
            dots @ ("." | "..") => "dot".repeat(dots.len()),
            name => name.to_owned(),
        })
    }

    fn version(&self, record: &SinkRecord) -> Result<i64, Error> {
        let Some(name) = &self.version_header else {
            return Ok(record.offset);
        };
        let header = record.headers.iter().rfind(|header| header.key == *name);
        let version = header.and_then(|header| json::to_unquoted(&header.value.value).parse().ok());
        version.filter(|version| *version >= 0).ok_or_else(|| {
            Error::data(format!(
                "the record's header {name} does not contain a version"
            ))
        })
    }
}

fn id(key: &Value) -> Result<String, Error> {
    let text = key
        .as_str()
        .map(str::to_owned)
        .or_else(|| Some(key.as_i64()?.to_string()));
    text.filter(|text| !text.is_empty()).ok_or_else(|| {
        Error::data(
            "the record's key is the document's id, so it must be a string or an integer; use the transform \
             ExtractField or key.ignore=true",
        )
    })
}

fn indexes(config: &Config) -> Result<Option<HashMap<String, String>>, Error> {
    const PAIRS: &str = "topic.to.external.resource.mapping";
    let indexes = pairs(config, PAIRS)?;
    let is_used = chosen(config, "external.resource.usage")? != "disabled";
    if indexes.is_empty() == is_used {
        return Err(Error::config(format!(
            "{PAIRS} and external.resource.usage must be set together"
        )));
    }
    Ok(is_used.then_some(indexes))
}

fn pairs(config: &Config, setting: &str) -> Result<HashMap<String, String>, Error> {
    let pair = |text: &String| match text.split_once(':') {
        Some((topic, index)) => Ok((topic.trim().to_owned(), index.trim().to_owned())),
        None => Err(Error::config(format!(
            "{setting} must have pairs of TOPIC:INDEX"
        ))),
    };
    config
        .get::<Vec<String>>(setting)?
        .iter()
        .map(pair)
        .collect()
}
