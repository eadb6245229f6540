//! Decides whether the records of a topic may name a schema, and checks them against it. Brokers use this.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_formats::avro::{Form, Reading};
use klamm_formats::footprint::check_json;
use klamm_formats::json::digits::{self, LongAs};
use klamm_text::subject::SubjectStrategy;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};
use serde_json::Value;

use crate::languages::Parsed;
use crate::languages::protobuf::{check_required, decode_message};
use crate::limits::validated_bytes_max;
use crate::subject;
use crate::wire::take_message;
use crate::{Client, Error, Guid, SchemaId};

/// The rules for the keys or the values of a topic.
#[derive(Debug, Clone)]
pub struct Rules {
    /// The topic.
    pub topic: Arc<str>,
    /// Whether they are for keys.
    pub is_key: bool,
    /// How the subject is named.
    pub strategy: SubjectStrategy,
    /// Whether the bytes have to fit the schema too.
    pub checks_content: bool,
}

/// Takes the header that names the schema, if the record has one, and the key or value. Fails with the reason.
pub type Check = Arc<dyn Fn(Option<&[u8]>, &[u8]) -> Result<(), String> + Send + Sync>;

/// The check that each record with a schema has to pass, if there is one; or the reason why no
/// record may name the schema.
pub type Admission = Result<Option<Check>, String>;

impl Rules {
    /// Asks the registry about a schema.
    ///
    /// # Errors
    /// If the registry cannot tell.
    pub async fn admit(&self, client: &Client, id: SchemaId) -> Result<Admission, Error> {
        match self.look_up(client, id).await {
            Err(Error::Refused { code: 40403, .. }) => {
                Ok(Err(format!("the registry has no schema {id}")))
            }
            Err(Error::Schema(problem)) => {
                Ok(Err(format!("schema {id} cannot be used: {problem}")))
            }
            admission => admission,
        }
    }

    async fn look_up(&self, client: &Client, id: SchemaId) -> Result<Admission, Error> {
        let subjects = Subjects {
            rules: self.clone(),
            id,
            names: subjects_of(client, id).await?,
        };
        // This strategy needs no record name, so the schema is fetched only to check the content.
        if self.strategy == SubjectStrategy::TopicName {
            let admitted = subjects.admit(None);
            if admitted.is_err() || !self.checks_content {
                return Ok(admitted.map(|()| None));
            }
        }

        let schema = client.schema(id).await?;
        // A subject would only give the context in which references are looked up.
        let no_subject = "";
        let parsed = client.parse(no_subject, &schema).await?;
        let admitted = match &parsed {
            Parsed::Protobuf(file) => {
                return Ok(Ok(Some(
                    subjects.of_messages(file.link().map_err(Error::Schema)?),
                )));
            }
            _ => subjects.admit(parsed.record_name().as_deref()),
        };

        let check = move |header: Option<&[u8]>, mut bytes: &[u8]| {
            // Without a header the bytes begin with the schema's id, which is skipped.
            if header.is_none() {
                SchemaId::take(&mut bytes);
            }
            fits(&parsed, bytes).map_err(|problem| Error::Value(id, problem).to_string())
        };
        Ok(admitted.map(|()| self.checks_content.then(|| Arc::new(check) as Check)))
    }
}

/// Returns the subject that a strategy gives; `None` if it needs a record's name and there is none.
pub fn subject_by(
    strategy: SubjectStrategy,
    topic: &str,
    is_key: bool,
    record: Option<&str>,
) -> Option<String> {
    Some(match strategy {
        SubjectStrategy::TopicName => format!("{topic}-{}", if is_key { "key" } else { "value" }),
        SubjectStrategy::RecordName => record?.to_owned(),
        SubjectStrategy::TopicRecordName => format!("{topic}-{}", record?),
    })
}

/// The subjects in which a schema is a version that is not deleted.
struct Subjects {
    rules: Rules,
    id: SchemaId,
    names: HashSet<String>,
}

impl Subjects {
    fn admit(&self, record: Option<&str>) -> Result<(), String> {
        let Self {
            rules:
                Rules {
                    topic,
                    is_key,
                    strategy,
                    ..
                },
            id,
            names,
        } = self;
        match subject_by(*strategy, topic, *is_key, record) {
            Some(subject) if names.contains(&subject) => Ok(()),
            Some(subject) => Err(format!(
                "schema {id} is not registered under the subject {subject}"
            )),
            None => Err(format!(
                "schema {id} has no record name, which the topic's subject name strategy needs"
            )),
        }
    }

    /// A Protobuf file has several messages, so the subject depends on the record.
    fn of_messages(self, file: FileDescriptor) -> Check {
        Arc::new(move |mut header: Option<&[u8]>, mut bytes: &[u8]| {
            let unfit = |problem: String| Error::Value(self.id, problem).to_string();
            let message = match &mut header {
                Some(header) => message_of(&file, header),
                None => message_of(&file, &mut bytes),
            };
            let message = message.ok_or_else(|| {
                unfit("its message indexes do not match any message in the schema".to_owned())
            })?;
            self.admit(Some(message.full_name()))?;

            if !self.rules.checks_content {
                return Ok(());
            }
            let decoded =
                decode_message(message, bytes, validated_bytes_max(bytes.len())).map_err(unfit)?;
            check_required(&decoded)
                .and_then(|()| check_known(&decoded))
                .map_err(unfit)
        })
    }
}

fn message_of(file: &FileDescriptor, prefix: &mut &[u8]) -> Option<MessageDescriptor> {
    SchemaId::take(prefix)?;
    take_message(file, prefix)
}

/// Decoders skip unknown fields, so without this nearly any message would pass for any other.
fn check_known(message: &DynamicMessage) -> Result<(), String> {
    if let Some(unknown) = message.unknown_fields().next() {
        return Err(format!(
            "{} has no field {}",
            message.descriptor().full_name(),
            unknown.number()
        ));
    }

    message.fields().try_for_each(|(_, value)| {
        let entries = value.as_map().into_iter().flat_map(|map| map.values());
        let items = value
            .as_list()
            .into_iter()
            .flatten()
            .chain(entries)
            .chain([value]);
        items
            .filter_map(prost_reflect::Value::as_message)
            .try_for_each(check_known)
    })
}

fn fits(parsed: &Parsed, bytes: &[u8]) -> Result<(), String> {
    let bytes_max = validated_bytes_max(bytes.len());
    match parsed {
        Parsed::Avro(avro) => avro
            .decode(bytes, Reading::new(Form::Standard, bytes_max))
            .map(drop)
            .map_err(|error| error.to_string()),
        Parsed::Json(json) => {
            check_json(bytes, bytes_max)?;
            json.check(
                &digits::parse(bytes, LongAs::Rounded)
                    .map_err(|error| format!("it is not JSON: {error}"))?,
            )
        }
        Parsed::Protobuf(_) => {
            Err("a Protobuf record must be validated against a specific message type".to_owned())
        }
    }
}

async fn subjects_of(client: &Client, id: SchemaId) -> Result<HashSet<String>, Error> {
    let number = match id {
        SchemaId::Id(number) => number.to_string(),
        SchemaId::Guid(guid) => number_of(client, guid).await?,
    };

    let answer = client
        .request(
            "GET",
            &["schemas", "ids", &number, "subjects"],
            "",
            Value::Null,
        )
        .await?;
    let names = listed(&answer)?.iter().filter_map(Value::as_str);
    Ok(names
        .map(|name| subject::split(name).1.to_owned())
        .collect())
}

/// A guid has an id in each context. Only the id that leads back to it is that of the client's context.
async fn number_of(client: &Client, guid: Guid) -> Result<String, Error> {
    let ids = client
        .request(
            "GET",
            &["schemas", "guids", &guid.to_string(), "ids"],
            "",
            Value::Null,
        )
        .await?;

    for number in listed(&ids)?.iter().map(|entry| entry["id"].to_string()) {
        match client
            .request("GET", &["schemas", "ids", &number], "", Value::Null)
            .await
        {
            Ok(schema) if schema["guid"].as_str().and_then(Guid::parse) == Some(guid) => {
                return Ok(number);
            }
            Ok(_) | Err(Error::Refused { code: 40403, .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Err(Error::Refused {
        code: 40403,
        message: format!("Schema {guid} not found"),
    })
}

fn listed(answer: &Value) -> Result<&Vec<Value>, Error> {
    answer
        .as_array()
        .ok_or_else(|| Error::Unreachable("the registry's response is not a JSON array".to_owned()))
}
