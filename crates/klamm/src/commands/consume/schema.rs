//! Which keys and values are decoded, with which schemas, and what happens to those that do not decode.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use klamm_reader::{Bounds, Content, Decoder, SchemaFile};
use klamm_registry::{Client, Error, KEY_HEADER, Payload, VALUE_HEADER};

use crate::commands::consume::record::Consumed;
use crate::commands::registry::RegistryAddress;
use crate::commands::schema::read_file;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};

const BOUNDS: Bounds = Bounds {
    patience: Duration::from_secs(15),
    stored_bytes_max: usize::MAX,
    decoded_bytes_max: None,
    unknown_schemas_max: 10_000,
};
const NO_REGISTRY: &str =
    "it names a schema, and this cluster's registry is not known; name it with --registry";
/// The skipped records that are named one by one.
const SKIPS_NAMED_MAX: u64 = 10;

#[derive(Args, Debug)]
#[command(
    next_help_heading = "Decoding",
    group = ArgGroup::new("strict").multiple(true).args(["schema", "key_schema", "schema_file", "key_schema_file"])
)]
pub(super) struct SchemaArgs {
    /// Print all that can be decoded as JSON, also into a pipe: data with a schema of the registry, and
    /// Connect's envelope. With --json, keys and values then are objects
    #[arg(long)]
    pub(super) decode: bool,

    /// Decode nothing, also at a terminal
    #[arg(long, conflicts_with_all = ["decode", "strict"])]
    pub(super) raw: bool,

    /// Print Avro, Protobuf and JSON Schema values as JSON, and stop at one that has no schema of the registry
    #[arg(long)]
    schema: bool,

    /// The same for keys
    #[arg(long)]
    key_schema: bool,

    /// Decode values with this .proto, .avsc or .json file, and no registry
    #[arg(long, value_name = "FILE")]
    schema_file: Option<PathBuf>,

    /// The same for keys
    #[arg(long, value_name = "FILE")]
    key_schema_file: Option<PathBuf>,

    /// The message in the values' .proto file [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema_file")]
    message: Option<String>,

    /// The message in the keys' .proto file [default: the first]
    #[arg(long, value_name = "NAME", requires = "key_schema_file")]
    key_message: Option<String>,

    /// Name a record that does not fit its schema on standard error, and go on
    // A share group would accept the record, and so take it from all its members.
    #[arg(long, requires = "strict", conflicts_with = "share")]
    skip_bad_records: bool,

    #[command(flatten)]
    address: RegistryAddress,
}

/// Decodes the records of one command.
pub(crate) struct Decoding {
    decoder: Decoder,
    key: Part,
    value: Part,
    /// Whether a filter looks at the decoded data, whatever is printed.
    is_filtered: bool,
    /// The number of skipped records, if bad ones are skipped.
    skipped: Option<u64>,
    has_noted_bytes: bool,
}

/// The treatment of keys, or of values.
#[derive(Default)]
struct Part {
    file: Option<SchemaFile>,
    /// Whether data without a schema is a fault.
    is_required: bool,
    /// Whether it is printed as it was decoded.
    is_shown: bool,
}

/// A record's key and value.
pub(crate) struct Decoded<'r> {
    pub(crate) key: Content<'r>,
    pub(crate) value: Content<'r>,
}

impl SchemaArgs {
    /// `None` if nothing needs decoding. `is_for_people` turns it on without an option.
    pub(super) async fn decoding(
        &self,
        is_for_people: bool,
        is_filtered: bool,
    ) -> Result<Option<Decoding>, Failure> {
        let shows_all = self.decode || is_for_people;
        let part = |needs_schema: bool, file: Option<SchemaFile>| {
            let is_required = needs_schema || file.is_some();
            Part {
                file,
                is_required,
                is_shown: shows_all || is_required,
            }
        };
        let key = part(
            self.key_schema,
            open(self.key_schema_file.as_deref(), self.key_message.as_deref()).await?,
        );
        let value = part(
            self.schema,
            open(self.schema_file.as_deref(), self.message.as_deref()).await?,
        );
        if !key.is_shown && !value.is_shown && !is_filtered {
            return Ok(None);
        }

        let needs_registry = |part: &Part| part.is_required && part.file.is_none();
        let registry = if needs_registry(&key) || needs_registry(&value) {
            Some(self.address.client()?)
        } else {
            self.address.client_if_known()?
        };
        Ok(Some(Decoding {
            key,
            value,
            is_filtered,
            skipped: self.skip_bad_records.then_some(0),
            ..Decoding::for_filter(registry)
        }))
    }
}

async fn open(path: Option<&Path>, message: Option<&str>) -> Result<Option<SchemaFile>, Failure> {
    let Some(path) = path else {
        return Ok(None);
    };
    let file = SchemaFile::new(path, read_file(path)?, message).await;
    file.map(Some).context(|| path.display().to_string())
}

impl Decoding {
    /// Returns a decoding whose results only a filter looks at.
    pub(crate) fn for_filter(registry: Option<Client>) -> Self {
        Self {
            decoder: Decoder::new(registry, NO_REGISTRY, BOUNDS),
            key: Part::default(),
            value: Part::default(),
            is_filtered: true,
            skipped: None,
            has_noted_bytes: false,
        }
    }

    /// Decodes a record. `None` for one that is skipped.
    pub(crate) async fn decode<'r>(
        &mut self,
        record: &Consumed<'r>,
    ) -> Result<Option<Decoded<'r>>, Failure> {
        let key = record.payload(record.key, KEY_HEADER);
        let value = record.payload(record.value, VALUE_HEADER);
        let decoded = Decoded {
            key: self
                .key
                .decode(&mut self.decoder, key, self.is_filtered)
                .await,
            value: self
                .value
                .decode(&mut self.decoder, value, self.is_filtered)
                .await,
        };

        let parts = [
            ("key", &self.key, &decoded.key),
            ("value", &self.value, &decoded.value),
        ];
        for &(name, part, content) in &parts {
            if let Some(fault) = part.fault(content) {
                let fault = format!("{}: the {name}: {fault}", record.place());
                return self.skip(&fault).map(|()| None);
            }

            if let Some(reason) = content.decoding_failure()
                && part.is_shown
                && !std::mem::replace(&mut self.has_noted_bytes, true)
            {
                note(&format!(
                    "{}: the {name} is not decoded, nor are others like it: {reason}",
                    record.place()
                ));
            }
        }
        Ok(Some(decoded))
    }

    /// Returns the record as it is printed.
    pub(super) fn shown<'r>(
        &self,
        record: &Consumed<'r>,
        decoded: &'r Decoded<'_>,
    ) -> Consumed<'r> {
        let bytes = |part: &Part, content: &'r Content<'_>, stored| {
            if part.is_shown {
                content.bytes()
            } else {
                stored
            }
        };
        Consumed {
            key: bytes(&self.key, &decoded.key, record.key),
            value: bytes(&self.value, &decoded.value, record.value),
            ..record.clone()
        }
    }

    /// Says how many records were skipped.
    pub(super) fn finish(&self) {
        if let Some(count @ 1..) = self.skipped {
            note(&format!("skipped {}", counted(count, "bad record")));
        }
    }

    /// While the registry fails, every record looks bad, and none is skipped.
    fn skip(&mut self, fault: &str) -> Result<(), Failure> {
        match &mut self.skipped {
            _ if self.decoder.outage().is_some() => Err(Failure::new(fault)),
            None => Err(Failure::new(format!(
                "{fault}; --skip-bad-records goes on behind it"
            ))),
            Some(count) => {
                *count += 1;
                if *count <= SKIPS_NAMED_MAX {
                    note(&format!("skipped {fault}"));
                }
                Ok(())
            }
        }
    }
}

impl Part {
    async fn decode<'r>(
        &mut self,
        decoder: &mut Decoder,
        payload: Option<Payload<'r>>,
        is_filtered: bool,
    ) -> Content<'r> {
        match &mut self.file {
            Some(file) => file.decode(payload).await,
            None if self.is_shown || is_filtered => decoder.decode(payload).await,
            None => payload.map_or(Content::Null, |payload| Content::Bytes(payload.bytes, None)),
        }
    }

    /// Returns why data that must have a schema was not decoded with one.
    fn fault(&self, content: &Content<'_>) -> Option<String> {
        match content {
            _ if !self.is_required => None,
            Content::Null | Content::Decoded(_) => None,
            Content::Bytes(_, Some(reason)) => Some(reason.clone()),
            _ => Some(Error::NoSchemaId.to_string()),
        }
    }
}
