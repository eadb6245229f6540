//! Reads values with the schema that each names. A schema is fetched when it is first met.

use std::collections::HashMap;

use klamm_formats::avro::Form;
use klamm_formats::footprint;
use klamm_formats::json::digits::{self, LongAs};
use klamm_formats::json::{Raw, compact};
use klamm_records::Record;
use prost_reflect::prost::Message;
use prost_reflect::{FileDescriptor, SerializeOptions};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Codec, KEY_HEADER, VALUE_HEADER};
use crate::languages::protobuf::{decode_message, to_json};
use crate::limits::{CACHED_SCHEMAS_MAX, REFERENCE_BYTES, decoded_bytes_max};
use crate::wire::{take_indexes, take_message};
use crate::{Client, Error, SchemaId};

const NO_MESSAGE: &str = "its message indexes name no message";

/// Reads values of any schema in a registry.
pub struct Deserializer {
    client: Client,
    codecs: HashMap<SchemaId, Codec<FileDescriptor>>,
    /// An estimate of the memory of `codecs`.
    cached_bytes: usize,
    bytes_max: Option<usize>,
    /// The form in which serde types get Avro's values.
    form: Form,
}

enum Decoded<'p> {
    Tree(Value),
    /// The bytes of a JSON record, which are not parsed yet.
    Text(&'p str),
}

/// The key or value of a record.
#[derive(Debug, Clone, Copy)]
pub struct Payload<'a> {
    /// Its bytes.
    pub bytes: &'a [u8],
    /// The header that names its schema. Without one the bytes begin with the schema's id.
    pub header: Option<&'a [u8]>,
}

impl<'a> Payload<'a> {
    /// Returns a payload that begins with its schema's id.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            header: None,
        }
    }

    /// Returns a record's key; `None` if it has none.
    pub fn key_of(record: &Record<'a>) -> Option<Self> {
        Some(Self {
            bytes: record.key?,
            header: header(record, KEY_HEADER),
        })
    }

    /// Returns a record's value; `None` for a tombstone.
    pub fn value_of(record: &Record<'a>) -> Option<Self> {
        Some(Self {
            bytes: record.value?,
            header: header(record, VALUE_HEADER),
        })
    }

    /// Decodes a type that prost generated. That needs no registry, and the schema's id is skipped.
    pub fn to_message<M: Message + Default>(mut self) -> Result<M, Error> {
        let id = SchemaId::take(self.prefix()).ok_or(Error::NoSchemaId)?;
        take_indexes(self.prefix()).ok_or(Error::NoSchemaId)?;
        M::decode(self.bytes).map_err(|error| Error::Value(id, error.to_string()))
    }

    /// Returns the first bytes that name the schema: none if a header does. `None` if nothing names it.
    pub fn schema_prefix(&self) -> Option<&'a [u8]> {
        if self.header.is_some() {
            return Some(&[]);
        }
        let mut rest = self.bytes;
        SchemaId::take(&mut rest)?;
        Some(&self.bytes[..self.bytes.len() - rest.len()])
    }

    fn prefix(&mut self) -> &mut &'a [u8] {
        self.header.as_mut().unwrap_or(&mut self.bytes)
    }
}

impl Deserializer {
    /// Returns a deserializer that knows no schema yet.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            codecs: HashMap::new(),
            cached_bytes: 0,
            bytes_max: None,
            form: Form::Underlying,
        }
    }

    /// Refuses values that would take more than about `bytes` of memory once they are decoded, and keeps
    /// about as many bytes of schemas. Without this call a value may take 256 MiB, and 256 bytes more for
    /// each of its own.
    #[must_use]
    pub fn with_decoded_bytes_max(self, bytes: usize) -> Self {
        Self {
            bytes_max: Some(bytes),
            ..self
        }
    }

    /// Fetches further schemas with another client.
    #[doc(hidden)]
    pub fn set_client(&mut self, client: Client) {
        self.client = client;
    }

    /// Gives serde types Avro's logical types as [`to_json`](Self::to_json) shows them: decimals, dates, times
    /// and UUIDs as strings. Without this call they get the underlying numbers and bytes.
    #[must_use]
    pub fn with_logical_types(self) -> Self {
        Self {
            form: Form::Logical,
            ..self
        }
    }

    /// Decodes a value with its writer's schema into a serde type. Give fields that older schemas lack
    /// `#[serde(default)]`.
    pub async fn deserialize<T: DeserializeOwned>(
        &mut self,
        payload: Payload<'_>,
    ) -> Result<T, Error> {
        let (id, decoded) = self.decode(payload, self.form).await?;
        let value = match decoded {
            Decoded::Tree(value) => T::deserialize(value),
            // Unlike a tree, the text has all digits.
            Decoded::Text(text) => serde_json::from_str(text),
        };
        value.map_err(|error| Error::Value(id, error.to_string()))
    }

    /// Decodes a value for people to read. Avro's bytes become a string, and its logical types what they
    /// mean. A number of a JSON record that the tree cannot hold becomes a string too. Fields stand in
    /// the schema's order if the program turns on `preserve_order` of `serde_json`, and are sorted otherwise.
    pub async fn to_json(&mut self, payload: Payload<'_>) -> Result<Value, Error> {
        match self.decode(payload, Form::ForPeople).await? {
            (_, Decoded::Tree(value)) => Ok(value),
            (id, Decoded::Text(text)) => digits::parse(text.as_bytes(), LongAs::Text)
                .map_err(|error| Error::Value(id, error.to_string())),
        }
    }

    /// Decodes a value like [`to_json`](Self::to_json), as one line of JSON text. Every number of a
    /// JSON record stays as it was written.
    pub async fn to_json_text(&mut self, payload: Payload<'_>) -> Result<String, Error> {
        self.text(payload, Form::ForPeople).await
    }

    /// Decodes a value into the JSON encoding that Avro or Protobuf specify, as Confluent's REST
    /// proxy gives it.
    #[doc(hidden)]
    pub async fn to_standard_json(&mut self, payload: Payload<'_>) -> Result<String, Error> {
        self.text(payload, Form::Standard).await
    }

    async fn text(&mut self, payload: Payload<'_>, form: Form) -> Result<String, Error> {
        match self.decode(payload, form).await? {
            (_, Decoded::Tree(value)) => Ok(value.to_string()),
            (id, Decoded::Text(text)) => match Raw::whole(text.as_bytes()) {
                Ok(_) => Ok(compact(text)),
                Err(error) => Err(Error::Value(id, error.to_string())),
            },
        }
    }

    /// Decodes a type that prost generated, if the record names this message of its schema. The package may be left
    /// out of `name`. [`Payload::to_message`] would read any other message by its field numbers.
    pub async fn deserialize_message<M: Message + Default>(
        &mut self,
        mut payload: Payload<'_>,
        name: &str,
    ) -> Result<M, Error> {
        let id = self.load(&mut payload).await?;
        let unfit = |problem: String| Error::Value(id, problem);
        let Codec::Protobuf(file) = &self.codecs[&id] else {
            return Err(unfit("its schema is not one of Protobuf".to_owned()));
        };

        let message =
            take_message(file, payload.prefix()).ok_or_else(|| unfit(NO_MESSAGE.to_owned()))?;
        let full_name = message.full_name();
        let short_name = full_name
            .strip_prefix(file.package_name())
            .and_then(|rest| rest.strip_prefix('.'));

        if full_name != name && short_name != Some(name) {
            return Err(unfit(format!("it is a message {full_name}, not {name}")));
        }
        M::decode(payload.bytes).map_err(|error| unfit(error.to_string()))
    }

    /// Takes the schema's id off a payload, and fetches the schema unless it is cached.
    async fn load(&mut self, payload: &mut Payload<'_>) -> Result<SchemaId, Error> {
        let id = SchemaId::take(payload.prefix()).ok_or(Error::NoSchemaId)?;
        if !self.codecs.contains_key(&id) {
            let schema = self.client.schema(id).await?;
            let codec = Codec::load(&self.client, "", &schema).await?;
            let is_heavy = self.bytes_max.is_some_and(|max| self.cached_bytes > max);
            if is_heavy || self.codecs.len() >= CACHED_SCHEMAS_MAX {
                self.codecs.clear();
                self.cached_bytes = 0;
            }

            self.cached_bytes +=
                footprint::of_schema(&schema.text) + schema.references.len() * REFERENCE_BYTES;
            self.codecs.insert(id, codec);
        }
        Ok(id)
    }

    async fn decode<'p>(
        &mut self,
        mut payload: Payload<'p>,
        form: Form,
    ) -> Result<(SchemaId, Decoded<'p>), Error> {
        let id = self.load(&mut payload).await?;
        let bytes_max = self
            .bytes_max
            .unwrap_or(decoded_bytes_max(payload.bytes.len()));

        let value = match &self.codecs[&id] {
            Codec::Avro(avro) => avro
                .decode(payload.bytes, form, bytes_max)
                .map(Decoded::Tree),
            Codec::Json(_) => footprint::check_json(payload.bytes, bytes_max).and_then(|()| {
                str::from_utf8(payload.bytes)
                    .map(Decoded::Text)
                    .map_err(|error| error.to_string())
            }),
            Codec::Protobuf(file) => {
                decode_protobuf(file, payload, form, bytes_max).map(Decoded::Tree)
            }
        };
        Ok((id, value.map_err(|problem| Error::Value(id, problem))?))
    }
}

fn decode_protobuf(
    file: &FileDescriptor,
    mut payload: Payload<'_>,
    form: Form,
    bytes_max: usize,
) -> Result<Value, String> {
    let of = take_message(file, payload.prefix()).ok_or(NO_MESSAGE)?;
    let message = decode_message(of, payload.bytes, bytes_max)?;
    let options = SerializeOptions::new().skip_default_fields(false);
    let standard = (form == Form::Standard)
        .then(|| message.serialize_with_options(serde_json::value::Serializer, &options));
    // The standard has no form for an `Any` of an unknown type, or a time beyond the calendar.
    Ok(standard
        .and_then(Result::ok)
        .unwrap_or_else(|| to_json(&message)))
}

fn header<'a>(record: &Record<'a>, name: &str) -> Option<&'a [u8]> {
    record
        .headers
        .filter(|header| header.key_str() == name)
        .last()?
        .value
}
