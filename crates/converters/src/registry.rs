//! The calls to the schema registry: subjects, registration, and schemas with their references.
//!
//! An error is a data error only if a record names a schema that cannot be its own. All other
//! failures would hit every record alike, and skipping those would lose them all.

use std::time::Duration;

use klamm_connect_api::Error;
use klamm_connect_api::config::Config;
use klamm_connect_api::unstable::Backoff;
use klamm_serdes::unstable::Parsed;
use klamm_serdes::{Client, Error as Failure, Schema, SchemaId, SchemaType};

use crate::format::{SchemaDescription, Source};
use crate::settings::chosen;

const SUBJECT_NOT_FOUND: u32 = 40401;
const SCHEMA_NOT_FOUND: u32 = 40403;
const HTTP_FORBIDDEN: u32 = 403;
const USER_DENIED: u32 = 40301;
const INVALID_SCHEMA: u32 = 42201;

pub(crate) struct Registry {
    client: Client,
    schema_type: SchemaType,
    /// `key` or `value`.
    pub(crate) part: &'static str,
    /// The cluster whose associations name subjects; `None` if associations are not used.
    cluster: Option<String>,
    /// `TOPIC`, `RECORD`, `TOPIC_RECORD` or `NONE`.
    naming: String,
    choice: Choice,
    normalizes: bool,
    reads_latest: bool,
    retries_max: u32,
    pause: Duration,
    pause_max: Duration,
}

/// The schema that records are written with.
#[derive(Clone, Copy)]
enum Choice {
    Own { registers: bool },
    Id { id: i32, is_strict: bool },
    Latest { is_strict: bool },
}

impl Registry {
    pub(crate) fn new(
        config: &Config,
        schema_type: SchemaType,
        is_key: bool,
    ) -> Result<Self, Error> {
        // A blank setting counts as not set.
        let given = config
            .settings()
            .iter()
            .filter(|(_, value)| !value.trim().is_empty());
        let given = given.map(|(name, value)| (name.as_str(), value.as_str()));
        let rotation = config.rotation();
        let client = Client::following(given, &rotation.sources, &rotation.prefix);

        let part = if is_key { "key" } else { "value" };
        // `chosen` returns the class in capitals, without its package. The last arm is `AssociatedNameStrategy`,
        // which asks the registry for the subject that is tied to the topic.
        let (cluster, naming) =
            match chosen(config, &format!("{part}.subject.name.strategy"))?.as_str() {
                "TOPICNAMESTRATEGY" => (None, "TOPIC".to_owned()),
                "RECORDNAMESTRATEGY" => (None, "RECORD".to_owned()),
                "TOPICRECORDNAMESTRATEGY" => (None, "TOPIC_RECORD".to_owned()),
                _ => (
                    Some(config.get("subject.name.strategy.kafka.cluster.id")?),
                    chosen(config, "subject.name.strategy.fallback.type")?,
                ),
            };

        let reads_latest = config.get("use.latest.version")?;
        // As in Confluent's serializers, automatic registration overrides the other two settings.
        let choice = match (
            config.get("auto.register.schemas")?,
            config.get("use.schema.id")?,
        ) {
            (true, _) => Choice::Own { registers: true },
            (_, id @ 0..) => Choice::Id {
                id,
                is_strict: config.get("id.compatibility.strict")?,
            },
            _ if reads_latest => Choice::Latest {
                is_strict: config.get("latest.compatibility.strict")?,
            },
            _ => Choice::Own { registers: false },
        };

        Ok(Self {
            client: client.map_err(|error| Error::config(error.to_string()))?,
            schema_type,
            part,
            cluster,
            naming,
            choice,
            normalizes: config.get("normalize.schemas")?,
            reads_latest,
            retries_max: config.get("max.retries")?,
            pause: config.get("retries.wait.ms")?,
            pause_max: config.get("retries.max.wait.ms")?,
        })
    }

    /// Returns the schema that data of the described form is written with, and its id.
    pub(crate) async fn target(
        &self,
        topic: &str,
        described: &SchemaDescription,
    ) -> Result<(i32, Source), Error> {
        // The derived schema imports nothing from the registry. It is checked, and printed in the registry's
        // layout.
        let own = Schema::new(self.schema_type.clone(), &described.text);
        let parsed = Parsed::new(&own, &[]).and_then(|parsed| parsed.validate().map(|()| parsed));
        let parsed = parsed.map_err(|problem| {
            Error::new(format!(
                "the schema derived from the record is not valid: {problem}"
            ))
        })?;
        let own = Schema {
            text: parsed.text(),
            ..own
        };

        let subject = self
            .associated(topic)
            .await?
            .or_else(|| self.named(topic, described.name.as_deref()));
        let subject = &subject.ok_or_else(|| self.no_subject())?;

        let failed = |failure| failed(&format!("subject {subject}"), &failure);
        // `strictness` is the start of the name of the setting that asks for the check below, if it is on.
        let (id, schema, strictness) = match self.choice {
            Choice::Own { registers } => {
                let found = self
                    .call(|| {
                        self.client
                            .submit(subject, &own, registers, self.normalizes)
                    })
                    .await;
                found
                    .map(|found| (found.id, found.schema, None))
                    .map_err(failed)?
            }
            Choice::Id { id, is_strict } => {
                let found = self
                    .call(|| self.client.schema_for(Some(subject), SchemaId::Id(id)))
                    .await;
                (id, found.map_err(failed)?, is_strict.then_some("id"))
            }
            Choice::Latest { is_strict } => {
                let latest = self
                    .call(|| self.client.latest(subject))
                    .await
                    .map_err(failed)?;
                (latest.id, latest.schema, is_strict.then_some("latest"))
            }
        };

        let target = self.load(subject, &schema, Error::new).await?;
        if let Some(setting) = strictness
            && let [fault, ..] = &target.parsed.backward_faults(&parsed)[..]
        {
            return Err(Error::new(format!(
                "schema {id} is not compatible with the record's schema ({setting}.compatibility.strict=false turns \
                 this check off): {fault}"
            )));
        }
        Ok((id, target))
    }

    /// Returns the schema that a record names, and with `use.latest.version` the one that it is read as.
    /// `is_proven` says that the registry had the schema of an earlier record of the topic.
    pub(crate) async fn source(
        &self,
        topic: &str,
        id: SchemaId,
        record_name: fn(&Source) -> Option<String>,
        is_proven: bool,
    ) -> Result<(Source, Option<Source>), Error> {
        // The subject tells the registry in which context to look for the id. A strategy that needs the record's
        // name gives none before the schema is loaded.
        let known = self
            .associated(topic)
            .await?
            .or_else(|| self.named(topic, None));
        let schema = match self
            .call(|| self.client.schema_for(known.as_deref(), id))
            .await
        {
            Err(Failure::Refused {
                code: SCHEMA_NOT_FOUND,
                ..
            }) => {
                let problem =
                    format!("the record refers to schema {id}, which the registry does not have");
                if !is_proven {
                    self.check_knows(known.as_deref(), &problem).await?;
                }
                return Err(Error::data(problem));
            }
            // Any JSON object, as from a server that is no registry, reads as an empty Avro schema. `load` could
            // then blame the record for a schema of the wrong type.
            Ok(schema) if schema.text.is_empty() && schema.schema_type == SchemaType::Avro => {
                let problem = format!(
                    "the response for schema {id} contains no schema; check schema.registry.url"
                );
                return Err(Error::retriable(problem));
            }
            found => found.map_err(|failure| failed(&format!("schema {id}"), &failure))?,
        };
        let mut written = self
            .load(known.as_deref().unwrap_or(""), &schema, Error::data)
            .await?;

        let Some(subject) = &known.or_else(|| self.named(topic, record_name(&written).as_deref()))
        else {
            return if self.reads_latest {
                Err(self.no_subject())
            } else {
                Ok((written, None))
            };
        };

        let failed = |failure| failed(&format!("subject {subject}"), &failure);
        // The version goes into the Connect schema. A record can be read without it.
        written.version = match self.call(|| self.client.look_up(subject, &schema)).await {
            // Copied topics have schemas of other subjects, and a reader may lack the right to this one.
            Err(Failure::Refused {
                code:
                    SUBJECT_NOT_FOUND | SCHEMA_NOT_FOUND | HTTP_FORBIDDEN | USER_DENIED | INVALID_SCHEMA,
                ..
            }) => None,
            found => Some(found.map_err(failed)?.version),
        };

        if !self.reads_latest {
            return Ok((written, None));
        }
        let latest = self
            .call(|| self.client.latest(subject))
            .await
            .map_err(failed)?;

        // Such rules move values between fields. Without them, a renamed field would get its default.
        let migrates = [&schema, &latest.schema]
            .iter()
            .any(|version| has_rules(version, "migrationRules"));
        if migrates && written.version != Some(latest.version) {
            return Err(Error::new(
                "use.latest.version needs migration rules, which these converters cannot run",
            ));
        }

        let source = self.load(subject, &latest.schema, Error::new).await?;
        Ok((
            written,
            Some(Source {
                version: Some(latest.version),
                ..source
            }),
        ))
    }

    /// Fails unless the registry has the topic's subject, or any subject if records choose theirs.
    /// A wrong registry lacks the id of every record, and that does not make the records bad.
    async fn check_knows(&self, subject: Option<&str>, problem: &str) -> Result<(), Error> {
        let is_known = match subject {
            Some(subject) => self
                .call(|| self.client.versions(subject))
                .await
                .map(|all| !all.is_empty()),
            None => self
                .call(|| self.client.subjects())
                .await
                .map(|all| !all.is_empty()),
        };

        match is_known {
            Ok(true) => Ok(()),
            Ok(false)
            | Err(Failure::Refused {
                code: SUBJECT_NOT_FOUND,
                ..
            }) => Err(Error::new(format!(
                "{problem}, nor does it have {}. Check schema.registry.url; if that is correct, move the connector's \
                 offset past the record",
                subject.map_or_else(
                    || "any subject".to_owned(),
                    |subject| format!("the subject {subject}")
                )
            ))),
            Err(failure) => Err(failed(problem, &failure)),
        }
    }

    /// `foreign` makes the error for a schema of another language.
    async fn load(
        &self,
        subject: &str,
        schema: &Schema,
        foreign: fn(String) -> Error,
    ) -> Result<Source, Error> {
        if schema.schema_type != self.schema_type {
            return Err(foreign(format!(
                "the registered schema has the type {}, not {}",
                schema.schema_type, self.schema_type
            )));
        }
        // Such rules encrypt fields. Without them, secrets would be written in the clear.
        if has_rules(schema, "domainRules") || has_rules(schema, "encodingRules") {
            return Err(Error::new(
                "the registered schema has a rule set, which these converters cannot run",
            ));
        }

        let imports = self.call(|| self.client.imports(subject, schema)).await;
        let imports = imports.map_err(|failure| failed("a reference of its schema", &failure))?;
        let parsed = Parsed::new(schema, &imports);
        let parsed = parsed.map_err(|problem| {
            Error::new(format!("the registered schema cannot be used: {problem}"))
        })?;
        Ok(Source {
            text: schema.text.clone(),
            imports,
            parsed,
            version: None,
        })
    }

    async fn associated(&self, topic: &str) -> Result<Option<String>, Error> {
        let Some(cluster) = &self.cluster else {
            return Ok(None);
        };

        let subjects = self
            .call(|| self.client.associated(cluster, topic, self.part))
            .await;
        let mut subjects =
            subjects.map_err(|failure| failed("the topic's associations", &failure))?;
        if subjects.len() > 1 {
            return Err(Error::new(
                "the topic has several associated subjects; set subject.name.strategy.kafka.cluster.id",
            ));
        }
        Ok(subjects.pop())
    }

    fn named(&self, topic: &str, record: Option<&str>) -> Option<String> {
        match self.naming.as_str() {
            "TOPIC" => Some(format!("{topic}-{}", self.part)),
            "RECORD" => record.map(str::to_owned),
            "TOPIC_RECORD" => record.map(|record| format!("{topic}-{record}")),
            _ => None,
        }
    }

    fn no_subject(&self) -> Error {
        Error::new(match self.naming.as_str() {
            "NONE" => "no subject is associated with the topic".to_owned(),
            _ => format!(
                "{}.subject.name.strategy needs a record with a name, but the record's schema has none",
                self.part
            ),
        })
    }

    /// Retries a call after a transient failure, at most `max.retries` times.
    async fn call<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let mut backoff = Backoff::within(self.pause, self.pause_max);
        for _ in 0..self.retries_max {
            match call().await {
                Err(failure) if is_transient(&failure) => {
                    tracing::warn!("a converter is retrying a schema registry request: {failure}")
                }
                result => return result,
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        call().await
    }
}

fn has_rules(schema: &Schema, kind: &str) -> bool {
    schema
        .rule_set
        .iter()
        .filter_map(|set| set[kind].as_array())
        .flatten()
        .any(|rule| rule["disabled"] != true)
}

fn is_transient(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Unreachable(_)
            | Failure::Refused { code: 408 | 429 | 500..600 | 40800..40900 | 42900..43000 | 50000.., .. }
    )
}

fn failed(what: &str, failure: &Failure) -> Error {
    let message = format!("{what}: {failure}");
    if is_transient(failure) {
        Error::retriable(message)
    } else {
        Error::new(message)
    }
}
