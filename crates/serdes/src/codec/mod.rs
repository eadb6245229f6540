//! Serializers and deserializers in Confluent's wire format. A value is any serde type, or JSON text
//! whose numbers keep their digits.

mod cache;
mod deserializer;
mod earlier_keys;
mod reader_schema;
mod serializer;

use prost_reflect::FileDescriptor;

pub use self::deserializer::{Deserializer, Payload};
pub use self::earlier_keys::EarlierKeys;
pub use self::reader_schema::ReaderSchema;
pub use self::serializer::Serializer;
use crate::languages::Parsed;
use crate::languages::json::JsonSchema;
use crate::{Client, Error, Schema};
use klamm_formats::avro::Avro;

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// A schema that is ready for values. `P` is a Protobuf file, or one of its messages.
enum Codec<P> {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(P),
}

impl Codec<FileDescriptor> {
    async fn load(client: &Client, subject: &str, schema: &Schema) -> Result<Self, Error> {
        Ok(match client.parse(subject, schema).await? {
            Parsed::Avro(avro) => Self::Avro(avro),
            Parsed::Json(json) => Self::Json(json),
            Parsed::Protobuf(protobuf) => Self::Protobuf(protobuf.link().map_err(Error::Schema)?),
        })
    }
}
