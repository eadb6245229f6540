//! `--schema` and `--key-schema`: keys and values in the registry's wire format are printed as JSON.

use clap::Args;
use klamm_client::Record;
use klamm_registry::{Deserializer, Payload};

use crate::commands::registry::RegistryAddress;
use crate::terminal::failure::Failure;

#[derive(Args, Debug)]
#[command(next_help_heading = "Schema registry")]
pub(super) struct SchemaArgs {
    /// Print Avro, Protobuf and JSON Schema values as JSON, each decoded with the schema that it names
    #[arg(long)]
    schema: bool,

    /// The same for keys
    #[arg(long)]
    key_schema: bool,

    #[command(flatten)]
    address: RegistryAddress,
}

pub(crate) struct Decoding {
    deserializer: Deserializer,
    has_keys: bool,
    has_values: bool,
}

/// A key or a value that cannot be decoded with its schema.
#[derive(Debug, thiserror::Error)]
#[error("the {part}: {source}")]
pub(super) struct DecodeError {
    part: &'static str,
    source: klamm_registry::Error,
}

impl SchemaArgs {
    pub(super) fn decoding(&self) -> Result<Option<Decoding>, Failure> {
        if !self.key_schema && !self.schema {
            return Ok(None);
        }

        Ok(Some(Decoding {
            deserializer: Deserializer::new(self.address.client()?),
            has_keys: self.key_schema,
            has_values: self.schema,
        }))
    }
}

impl Decoding {
    /// Returns the key and the value as JSON; `None` for one that is printed as it is.
    pub(super) async fn decode(
        &mut self,
        record: &Record<'_>,
    ) -> Result<[Option<Vec<u8>>; 2], DecodeError> {
        let key = self
            .json("key", Payload::key_of(record).filter(|_| self.has_keys))
            .await?;
        Ok([
            key,
            self.json(
                "value",
                Payload::value_of(record).filter(|_| self.has_values),
            )
            .await?,
        ])
    }

    async fn json(
        &mut self,
        part: &'static str,
        payload: Option<Payload<'_>>,
    ) -> Result<Option<Vec<u8>>, DecodeError> {
        let Some(payload) = payload else {
            return Ok(None);
        };
        let json = self
            .deserializer
            .to_json_text(payload)
            .await
            .map_err(|source| DecodeError { part, source })?;
        Ok(Some(json.into_bytes()))
    }
}
