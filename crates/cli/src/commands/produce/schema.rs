//! `--schema` and `--key-schema`: keys and values are given as JSON, and written in the registry's wire
//! format.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use klamm_registry::{KEY_HEADER, Serializer, VALUE_HEADER};
use serde_json::value::RawValue;

use crate::commands::produce::record::NewRecord;
use crate::commands::registry::RegistryAddress;
use crate::commands::schema::read_file;
use crate::terminal::failure::{Context, Failure, note};

/// The longest wait for a registry that is asked only for the sake of a warning.
const WARNING_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
#[command(next_help_heading = "Schema registry")]
pub(super) struct SchemaArgs {
    /// Encode JSON values with this schema: a version number, 'latest', or an .avsc, .json or .proto file, which is
    /// then registered
    #[arg(long, value_name = "FILE|VERSION")]
    schema: Option<String>,

    /// Like --schema, but for keys, under the subject TOPIC-key
    #[arg(long, value_name = "FILE|VERSION")]
    key_schema: Option<String>,

    /// The subject of --schema [default: TOPIC-value]
    #[arg(long, value_name = "NAME", requires = "schema")]
    subject: Option<String>,

    /// The Protobuf message type of values [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,

    #[command(flatten)]
    address: RegistryAddress,
}

/// The serializers that were asked for.
#[derive(Default)]
pub(crate) struct Encoding {
    key: Option<Serializer>,
    value: Option<Serializer>,
}

impl SchemaArgs {
    pub(super) async fn encoding(&self, topic: &str) -> Result<Encoding, Failure> {
        let mut encoding = Encoding::default();
        if let Some(source) = &self.key_schema {
            encoding.key = Some(self.serializer(source, &format!("{topic}-key")).await?);
        }
        if let Some(source) = &self.schema {
            let serializer = self
                .serializer(
                    source,
                    self.subject.as_ref().unwrap_or(&format!("{topic}-value")),
                )
                .await?;
            encoding.value = Some(match &self.message {
                Some(name) => serializer
                    .with_message(name)
                    .context(|| "--message".to_owned())?,
                None => serializer,
            });
        }
        Ok(encoding)
    }

    /// Warns if the cluster's registry knows a schema for a part that is written without one.
    pub(super) async fn warn_of_unused_schemas(&self, topic: &str) {
        let Ok(Some(client)) = self.address.client_if_known() else {
            return;
        };

        let parts = [
            ("key", "--key-schema", &self.key_schema),
            ("value", "--schema", &self.schema),
        ];
        for (part, option, _) in parts.into_iter().filter(|(.., source)| source.is_none()) {
            let subject = format!("{topic}-{part}");
            match tokio::time::timeout(WARNING_PATIENCE, client.versions(&subject)).await {
                Ok(Ok(_)) => note(&format!(
                    "{subject} has a schema, but each {part} is written unencoded; use {option} latest to \
                     encode JSON with the schema"
                )),
                Ok(Err(_)) => {}
                Err(_) => return,
            }
        }
    }

    async fn serializer(&self, source: &str, subject: &str) -> Result<Serializer, Failure> {
        let client = self.address.client()?;
        let what = || format!("schema {source} of {subject}");
        let version = match source.parse() {
            _ if source == "latest" => client.latest(subject).await,
            Ok(number) => client.version(subject, number).await,
            Err(_) => {
                client
                    .register(subject, &read_file(Path::new(source))?)
                    .await
            }
        };
        Serializer::new(&client, &version.context(what)?)
            .await
            .context(what)
    }
}

impl Encoding {
    pub(super) fn has_values(&self) -> bool {
        self.value.is_some()
    }

    /// Encodes the key and the value. Null keys and values stay null.
    pub(super) fn encode(&self, mut record: NewRecord) -> Result<NewRecord, String> {
        if self.key.is_none() && self.value.is_none() {
            return Ok(record);
        }

        let parts = [
            ("key", KEY_HEADER, &self.key, &mut record.key),
            ("value", VALUE_HEADER, &self.value, &mut record.value),
        ];
        for (part, header, serializer, bytes) in parts {
            let (Some(serializer), Some(bytes)) = (serializer, bytes) else {
                continue;
            };

            let json: &RawValue =
                serde_json::from_slice(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes))
                    .map_err(|error| format!("the {part} is not JSON in UTF-8: {error}"))?;
            *bytes = serializer
                .serialize_json(json.get())
                .map_err(|error| format!("the {part}: {error}"))?;
            // A copied record's old header would override the new schema id.
            record.headers.retain(|(name, _)| name != header);
        }
        Ok(record)
    }
}
