//! Whether a serializer can go on with keys that were stored under another schema id.

use super::{Codec, Serializer};
use crate::languages::{json, protobuf};
use crate::wire::take_message;
use crate::{Client, Error, Schema, SchemaId};

/// The result of comparing a key's schema with an earlier one.
#[non_exhaustive]
pub struct EarlierKeys {
    /// The bytes that name the earlier schema, with the indexes of a Protobuf message.
    pub prefix: Vec<u8>,
    /// Why equal keys would have other bytes or another meaning; `None` if they would not.
    pub difference: Option<String>,
}

impl EarlierKeys {
    /// Fetches the schema that `earlier`, a key or its prefix, names. Compares it with `own`, which is
    /// the schema of the serializer.
    pub async fn compare(
        client: &Client,
        serializer: &Serializer,
        own: &Schema,
        earlier: &[u8],
    ) -> Result<Self, Error> {
        let own_prefix = serializer.id_prefix();
        if earlier.starts_with(&own_prefix) {
            return Ok(Self {
                prefix: own_prefix,
                difference: None,
            });
        }

        let mut rest = earlier;
        let id = SchemaId::take(&mut rest).ok_or(Error::NoSchemaId)?;
        let old = client.schema(id).await?;
        // A subject would only give the context in which references are looked up.
        let no_subject = "";
        let difference = match (
            &serializer.codec,
            Codec::load(client, no_subject, &old).await?,
        ) {
            (Codec::Avro(new), Codec::Avro(old)) => new.difference_from(&old),
            (Codec::Protobuf(new), Codec::Protobuf(file)) => {
                let old = take_message(&file, &mut rest).ok_or(Error::NoSchemaId)?;
                protobuf::difference(new, &old)
            }
            (Codec::Json(_), Codec::Json(_)) => {
                let new_imports = client.imports(no_subject, own).await?;
                let old_imports = client.imports(no_subject, &old).await?;
                json::difference(
                    &json::documents(&own.text, &new_imports),
                    &json::documents(&old.text, &old_imports),
                )
            }
            _ => Some(format!(
                "the schema's type was {}, and is now {}",
                old.schema_type, own.schema_type
            )),
        };

        Ok(Self {
            // The id and any message indexes have been taken off `rest`.
            prefix: earlier[..earlier.len() - rest.len()].to_vec(),
            difference,
        })
    }
}
