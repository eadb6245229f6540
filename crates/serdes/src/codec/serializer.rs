//! Writes values with one schema. The registry is asked once, when the serializer is made.

use klamm_formats::given::Given;
use klamm_formats::json::digits::{self, LongAs};
use klamm_formats::json::{Raw, compact};
use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde::Serialize;
use serde_json::Value;

use super::Codec;
use crate::languages::protobuf::check_required;
use crate::wire::put_message_indexes;
use crate::{Client, Error, Guid, Registered, Schema, SchemaId};

/// Writes values with one registered schema, and refuses those that do not fit it.
pub struct Serializer {
    id: i32,
    guid: Guid,
    pub(super) codec: Codec<MessageDescriptor>,
    is_standard: bool,
}

impl Serializer {
    /// Registers a schema if need be, and returns its serializer.
    pub async fn register(client: &Client, subject: &str, schema: &Schema) -> Result<Self, Error> {
        Self::new(client, &client.register(subject, schema).await?).await
    }

    /// Returns the serializer of a version. For Protobuf it writes the file's first message.
    pub async fn new(client: &Client, version: &Registered) -> Result<Self, Error> {
        let codec = match Codec::load(client, &version.subject, &version.schema).await? {
            Codec::Avro(avro) => Codec::Avro(avro),
            Codec::Json(json) => Codec::Json(json),
            Codec::Protobuf(file) => Codec::Protobuf(
                file.messages()
                    .next()
                    .ok_or(Error::Schema("it has no message".to_owned()))?,
            ),
        };
        Ok(Self {
            id: version.id,
            guid: version.guid,
            codec,
            is_standard: false,
        })
    }

    /// Takes Avro's values in Avro's own JSON encoding, as Confluent's REST proxy does.
    #[doc(hidden)]
    #[must_use]
    pub fn with_standard_json(self) -> Self {
        Self {
            is_standard: true,
            ..self
        }
    }

    /// Chooses another message of a Protobuf schema, such as `Order.Line`. The package may be left out.
    pub fn with_message(self, name: &str) -> Result<Self, Error> {
        let file = self.message()?.parent_file();
        let names = [name.to_owned(), format!("{}.{name}", file.package_name())];
        let mut found = names
            .iter()
            .filter_map(|name| file.parent_pool().get_message_by_name(name));
        let message = found.find(|message| message.parent_file() == file);
        let message = message.ok_or_else(|| Error::Schema(format!("it has no message {name}")))?;
        Ok(Self {
            codec: Codec::Protobuf(message),
            ..self
        })
    }

    /// Returns the schema's id, followed by the encoded value.
    pub fn serialize<T: Serialize + ?Sized>(&self, value: &T) -> Result<Vec<u8>, Error> {
        self.encode(value, self.id_prefix())
    }

    /// Serializes a value that is given as JSON text. Its numbers keep all their digits.
    pub fn serialize_json(&self, json: &str) -> Result<Vec<u8>, Error> {
        let checked = Raw::whole(json.as_bytes()).map_err(|error| self.unfit(error))?;
        self.encode_text(&compact(checked.as_str()), self.id_prefix())
    }

    /// Serializes a type that prost generated from this schema. The message is not checked against
    /// the schema.
    pub fn serialize_message(&self, message: &impl Message) -> Result<Vec<u8>, Error> {
        self.message()
            .map(|_| [self.id_prefix(), message.encode_to_vec()].concat())
    }

    /// Returns the encoded value alone, for a record that carries [`Serializer::header`].
    pub fn serialize_bare<T: Serialize + ?Sized>(&self, value: &T) -> Result<Vec<u8>, Error> {
        self.encode(value, Vec::new())
    }

    /// Returns the content of [`VALUE_HEADER`](crate::VALUE_HEADER) or [`KEY_HEADER`](crate::KEY_HEADER).
    pub fn header(&self) -> Vec<u8> {
        self.prefix(SchemaId::Guid(self.guid))
    }

    /// Returns the bytes that [`Serializer::serialize`] writes in front of every value.
    #[doc(hidden)]
    pub fn id_prefix(&self) -> Vec<u8> {
        self.prefix(SchemaId::Id(self.id))
    }

    fn message(&self) -> Result<&MessageDescriptor, Error> {
        match &self.codec {
            Codec::Protobuf(message) => Ok(message),
            _ => Err(Error::Schema(
                "only a Protobuf schema has messages".to_owned(),
            )),
        }
    }

    fn prefix(&self, id: SchemaId) -> Vec<u8> {
        let mut prefix = id.to_bytes();
        if let Codec::Protobuf(message) = &self.codec {
            put_message_indexes(&mut prefix, message);
        }
        prefix
    }

    fn unfit(&self, problem: impl ToString) -> Error {
        Error::Value(SchemaId::Id(self.id), problem.to_string())
    }

    fn encode<T: Serialize + ?Sized>(&self, value: &T, mut out: Vec<u8>) -> Result<Vec<u8>, Error> {
        let given = || Given::of(value).map_err(|error| self.unfit(error));
        match &self.codec {
            Codec::Avro(avro) => {
                let written = avro.encode(&given()?, self.is_standard, &mut out);
                written.map(|()| out).map_err(|error| self.unfit(error))
            }
            Codec::Protobuf(of) => self.encode_protobuf(of, given()?.into_json(), out),
            Codec::Json(_) => {
                let text = serde_json::to_string(value).map_err(|error| self.unfit(error))?;
                // A null may stand for a float that JSON cannot hold.
                if text.contains("null") {
                    given()?.check_finite().map_err(|error| self.unfit(error))?;
                }
                self.encode_text(&text, out)
            }
        }
    }

    fn encode_text(&self, text: &str, mut out: Vec<u8>) -> Result<Vec<u8>, Error> {
        let parse = |form| digits::parse(text.as_bytes(), form).map_err(|error| self.unfit(error));
        match &self.codec {
            Codec::Avro(avro) => avro
                .encode(&parse(LongAs::Marked)?.into(), self.is_standard, &mut out)
                .map_err(|error| self.unfit(error))?,
            Codec::Json(json) => {
                let checked = json.check(&parse(LongAs::Rounded)?);
                checked.map_err(|error| self.unfit(error))?;
                out.extend(text.as_bytes());
            }
            Codec::Protobuf(of) => return self.encode_protobuf(of, parse(LongAs::Text)?, out),
        }
        Ok(out)
    }

    fn encode_protobuf(
        &self,
        of: &MessageDescriptor,
        json: Value,
        mut out: Vec<u8>,
    ) -> Result<Vec<u8>, Error> {
        let message =
            DynamicMessage::deserialize(of.clone(), json).map_err(|error| self.unfit(error))?;
        check_required(&message).map_err(|error| self.unfit(error))?;
        out.extend(message.encode_to_vec());
        Ok(out)
    }
}
