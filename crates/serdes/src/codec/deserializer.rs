//! Reads values with the schema that each names. A schema is fetched when it is first met.

use std::sync::Arc;

use klamm_formats::avro::{Form, Reading};
use klamm_formats::footprint;
use klamm_formats::json::digits::{self, LongAs};
use klamm_formats::json::words::Words;
use klamm_formats::json::{Raw, compact};
use klamm_net::BoxFuture;
use klamm_records::{Headers, Record, ValueDecoder};
use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, SerializeOptions};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::cache::{Cache, Writer};
use super::{Codec, KEY_HEADER, ReaderSchema, VALUE_HEADER};
use crate::languages::protobuf::{counterpart, decode_message, to_json};
use crate::limits::decoded_bytes_max;
use crate::wire::{take_indexes, take_message};
use crate::{Client, Error, SchemaId};

const NO_MESSAGE: &str = "its message indexes do not match any message in the schema";

/// Reads values of any schema in a registry.
///
/// Clones share the schema cache, so each task can have its own. It is also a decoder for the
/// client's `Consumer::run_typed`.
#[derive(Clone)]
pub struct Deserializer {
    client: Client,
    cache: Arc<Cache>,
    reader: Option<ReaderSchema>,
    bytes_max: Option<usize>,
    /// The form of Avro's values for serde types that ask for none.
    form: Form,
}

enum DecodedPayload<'p> {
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
            header: header(record.headers, KEY_HEADER),
        })
    }

    /// Returns a record's value; `None` for a tombstone.
    pub fn value_of(record: &Record<'a>) -> Option<Self> {
        Some(Self {
            bytes: record.value?,
            header: header(record.headers, VALUE_HEADER),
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
            cache: Arc::default(),
            reader: None,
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

    /// Makes [`deserialize`](Self::deserialize) and a typed handler resolve values against this
    /// schema, as [`deserialize_with`](Self::deserialize_with) does.
    #[must_use]
    pub fn with_reader_schema(self, reader: ReaderSchema) -> Self {
        Self {
            reader: Some(reader),
            ..self
        }
    }

    /// Fetches further schemas with another client.
    #[doc(hidden)]
    pub fn set_client(&mut self, client: Client) {
        self.client = client;
    }

    /// Gives Avro's decimals, dates, times and UUIDs as strings to types that take anything, such as
    /// `serde_json::Value`. Without this call those get the underlying numbers and bytes. Other types
    /// always get the form that they ask for.
    #[must_use]
    pub fn with_logical_types(self) -> Self {
        Self {
            form: Form::Logical,
            ..self
        }
    }

    /// Decodes a value with its writer's schema into a serde type. To read other versions of the schema
    /// too, use [`deserialize_with`](Self::deserialize_with).
    pub async fn deserialize<T: DeserializeOwned>(
        &mut self,
        payload: Payload<'_>,
    ) -> Result<T, Error> {
        self.typed(payload, self.reader.as_ref()).await
    }

    /// Decodes a value into a serde type that has the reader's schema.
    ///
    /// | Language | The reader's schema gives |
    /// |---|---|
    /// | Avro | defaults, aliases, promotions, enums' defaults and the branches of unions |
    /// | Protobuf | the new names of fields and symbols, and the defaults of added fields |
    /// | JSON Schema | the defaults of added properties |
    ///
    /// A part that does not resolve is offered as it was written, and the type accepts or refuses it.
    pub async fn deserialize_with<T: DeserializeOwned>(
        &mut self,
        payload: Payload<'_>,
        reader: &ReaderSchema,
    ) -> Result<T, Error> {
        self.typed(payload, Some(reader)).await
    }

    /// Decodes a value for people to read. Avro's bytes become a string, and its logical types what they
    /// mean. A union's branch is named, as `{"NAME": value}`, where the value alone would be ambiguous.
    ///
    /// A number of a JSON record that the tree cannot hold becomes a string too. Fields stand in
    /// the schema's order if the program turns on `preserve_order` of `serde_json`, and are sorted otherwise.
    pub async fn to_json(&mut self, payload: Payload<'_>) -> Result<Value, Error> {
        match self.decode(payload, Form::ForPeople).await? {
            (_, DecodedPayload::Tree(value)) => Ok(value),
            (id, DecodedPayload::Text(text)) => digits::parse(text.as_bytes(), LongAs::Text)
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
            (_, DecodedPayload::Tree(value)) => Ok(value.to_string()),
            (id, DecodedPayload::Text(text)) => match Raw::whole(text.as_bytes()) {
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
        let Writer { id, codec } = self.load(&mut payload).await?;
        let unfit = |problem: String| Error::Value(id, problem);
        let Codec::Protobuf(file) = &*codec else {
            return Err(unfit("its schema is not a Protobuf schema".to_owned()));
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
    async fn load(&self, payload: &mut Payload<'_>) -> Result<Writer, Error> {
        let id = SchemaId::take(payload.prefix()).ok_or(Error::NoSchemaId)?;
        self.cache.load(&self.client, id, self.bytes_max).await
    }

    fn bytes_max(&self, payload: Payload<'_>) -> usize {
        self.bytes_max
            .unwrap_or(decoded_bytes_max(payload.bytes.len()))
    }

    /// A reader's schema of another language than the writer's has no effect.
    async fn typed<T: DeserializeOwned>(
        &self,
        mut payload: Payload<'_>,
        reader: Option<&ReaderSchema>,
    ) -> Result<T, Error> {
        let Writer { id, codec } = self.load(&mut payload).await?;
        let reader = reader.map(|reader| &*reader.0);
        let bytes_max = self.bytes_max(payload);
        match &*codec {
            Codec::Avro(writer) => {
                let mut reading = Reading::new(self.form, bytes_max);
                if let Some(Codec::Avro(reader)) = reader {
                    reading = reading.with_reader(reader);
                }
                let read = writer.deserialize(payload.bytes, reading);
                read.map_err(|error| unfit(id, error))
            }
            Codec::Json(writer) => {
                // Unlike a tree, the text has all digits.
                let text = json_text(id, payload, bytes_max)?;
                // This is the text with the reader's defaults added; `None` if it needs none.
                let filled = match reader {
                    Some(Codec::Json(reader)) => reader.with_defaults(writer, text),
                    _ => Ok(None),
                };

                // A type may refuse a default, as when `#[serde(alias)]` gives it that field already.
                let filled = filled.map_err(|error| unfit(id, error))?;
                let read = filled.and_then(|filled| serde_json::from_str(&filled).ok());
                read.map_or_else(|| serde_json::from_str(text), Ok)
                    .map_err(|error| unfit(id, error))
            }
            Codec::Protobuf(file) => {
                let message = protobuf_message(id, file, payload, bytes_max)?;
                // The reader's message of the same name, in any package, gives new field names and defaults.
                let reader = match reader {
                    Some(Codec::Protobuf(file)) => counterpart(file, &message.descriptor()),
                    _ => None,
                };

                let json = to_json(&message, reader.as_ref());
                // JSON has `NaN` and the infinities only as strings. The second attempt gives those to floats.
                T::deserialize(&json)
                    .or_else(|_| T::deserialize(Words::new(&json)))
                    .map_err(|error| unfit(id, error))
            }
        }
    }

    async fn decode<'p>(
        &mut self,
        mut payload: Payload<'p>,
        form: Form,
    ) -> Result<(SchemaId, DecodedPayload<'p>), Error> {
        let Writer { id, codec } = self.load(&mut payload).await?;
        let bytes_max = self.bytes_max(payload);

        let decoded = match &*codec {
            Codec::Avro(avro) => {
                let tree = avro.decode(payload.bytes, Reading::new(form, bytes_max));
                DecodedPayload::Tree(tree.map_err(|error| unfit(id, error))?)
            }
            Codec::Json(_) => DecodedPayload::Text(json_text(id, payload, bytes_max)?),
            Codec::Protobuf(file) => {
                let message = protobuf_message(id, file, payload, bytes_max)?;
                DecodedPayload::Tree(protobuf_json(&message, form))
            }
        };
        Ok((id, decoded))
    }
}

impl<T: DeserializeOwned + 'static> ValueDecoder<T> for Deserializer {
    type Error = Error;

    fn decode_value<'a>(
        &'a self,
        value: &'a [u8],
        headers: Headers<'a>,
    ) -> BoxFuture<'a, Result<T, Error>> {
        let payload = Payload {
            bytes: value,
            header: header(headers, VALUE_HEADER),
        };
        Box::pin(self.typed(payload, self.reader.as_ref()))
    }

    /// An unknown schema ID is retried too, because a registry node may lag behind its leader.
    fn is_retriable(&self, error: &Error) -> bool {
        matches!(error, Error::Unreachable(_) | Error::Refused { .. })
    }
}

fn unfit(id: SchemaId, problem: impl ToString) -> Error {
    Error::Value(id, problem.to_string())
}

fn json_text(id: SchemaId, payload: Payload<'_>, bytes_max: usize) -> Result<&str, Error> {
    footprint::check_json(payload.bytes, bytes_max).map_err(|error| unfit(id, error))?;
    str::from_utf8(payload.bytes).map_err(|error| unfit(id, error))
}

fn protobuf_message(
    id: SchemaId,
    file: &FileDescriptor,
    mut payload: Payload<'_>,
    bytes_max: usize,
) -> Result<DynamicMessage, Error> {
    let of = take_message(file, payload.prefix()).ok_or_else(|| unfit(id, NO_MESSAGE))?;
    decode_message(of, payload.bytes, bytes_max).map_err(|error| unfit(id, error))
}

fn protobuf_json(message: &DynamicMessage, form: Form) -> Value {
    let options = SerializeOptions::new().skip_default_fields(false);
    let standard = (form == Form::Standard)
        .then(|| message.serialize_with_options(serde_json::value::Serializer, &options));
    // The standard has no form for an `Any` of an unknown type, or a time beyond the calendar.
    standard
        .and_then(Result::ok)
        .unwrap_or_else(|| to_json(message, None))
}

fn header<'a>(headers: Headers<'a>, name: &str) -> Option<&'a [u8]> {
    headers
        .filter(|header| header.key_str() == name)
        .last()?
        .value
}
