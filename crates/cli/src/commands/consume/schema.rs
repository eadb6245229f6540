//! Which keys and values are decoded, with which schemas, and what happens to those that do not decode.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use klamm_reader::{Bounds, Content, Decoder, SchemaFile};
use klamm_registry::{Client, Error, KEY_HEADER, Payload, VALUE_HEADER};

use crate::commands::consume::record::ConsumedRecord;
use crate::commands::consume::selection::Selection;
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
const NO_REGISTRY: &str = "the record contains a schema id, but this cluster's schema registry is not known; \
                           specify it with --registry";
/// The skipped records that are named one by one.
const SKIPS_NAMED_MAX: u64 = 10;

#[derive(Args, Debug)]
#[command(
    next_help_heading = "Decoding",
    group = ArgGroup::new("strict").multiple(true).args(["schema", "key_schema", "schema_file", "key_schema_file"])
)]
pub(super) struct SchemaArgs {
    /// Decode schema registry data and Connect envelopes to JSON, even when writing to a pipe. With --json, keys
    /// and values are then objects
    #[arg(long)]
    pub(super) decode: bool,

    /// Do not decode records, even on a terminal
    #[arg(long, conflicts_with_all = ["decode", "strict"])]
    pub(super) raw: bool,

    /// Print Avro, Protobuf and JSON Schema values as JSON, and stop at the first value without a registered schema
    #[arg(long)]
    schema: bool,

    /// Like --schema, but for keys
    #[arg(long)]
    key_schema: bool,

    /// Decode values with this .proto, .avsc or .json file, instead of a registry
    #[arg(long, value_name = "FILE")]
    schema_file: Option<PathBuf>,

    /// Like --schema-file, but for keys
    #[arg(long, value_name = "FILE")]
    key_schema_file: Option<PathBuf>,

    /// The Protobuf message type of values in --schema-file [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema_file")]
    message: Option<String>,

    /// The Protobuf message type of keys in --key-schema-file [default: the first]
    #[arg(long, value_name = "NAME", requires = "key_schema_file")]
    key_message: Option<String>,

    /// Report records that do not match their schema on standard error, and continue
    // A share group would accept the record, and so take it from all its members.
    #[arg(long, requires = "strict", conflicts_with = "share")]
    skip_bad_records: bool,

    #[command(flatten)]
    address: RegistryAddress,
}

/// Decodes the records of one command.
pub(crate) struct RecordDecoder {
    key: Part,
    value: Part,
    /// The number of skipped records, if bad ones are skipped.
    skipped: Option<u64>,
}

/// The treatment of keys, or of values.
struct Part {
    name: &'static str,
    /// Binary keys can look as if they named schemas, and must not make the values' decoder give up.
    decoder: Decoder,
    file: Option<SchemaFile>,
    /// Whether data without a schema is a fault.
    is_required: bool,
    /// Whether it is printed as it was decoded.
    is_shown: bool,
    /// Whether a filter looks at it, whatever is printed.
    is_filtered: bool,
    /// Whether a failing registry ends the command, whose result would be wrong without it.
    stops_at_outage: bool,
    /// Whether the note on data that is printed undecoded was shown. It is shown once.
    has_noted_bytes: bool,
}

/// A record's key and value.
pub(crate) struct DecodedRecord<'r> {
    pub(crate) key: Content<'r>,
    pub(crate) value: Content<'r>,
}

impl SchemaArgs {
    /// `None` if nothing needs decoding. `is_for_people` turns it on without an option.
    pub(super) async fn decoding(
        &self,
        is_for_people: bool,
        selection: Option<&Selection>,
    ) -> Result<Option<RecordDecoder>, Failure> {
        let key_file = open(self.key_schema_file.as_deref(), self.key_message.as_deref()).await?;
        let value_file = open(self.schema_file.as_deref(), self.message.as_deref()).await?;
        let shows_all = self.decode || is_for_people;

        // Only a required schema without a file makes an unknown registry an error.
        let needs_registry =
            self.key_schema && key_file.is_none() || self.schema && value_file.is_none();
        let registry = if needs_registry {
            Some(self.address.client()?)
        } else if shows_all || selection.is_some() {
            self.address.client_if_known()?
        } else if key_file.is_some() || value_file.is_some() {
            None
        } else {
            return Ok(None);
        };

        let is_named = self.address.is_named();
        let mut decoding = RecordDecoder::new(registry.as_ref(), is_named, selection);
        decoding.skipped = self.skip_bad_records.then_some(0);
        // A user who names a registry and gives `--decode` relies on decoded values. `--decode` does not do the same
        // for keys, which may be binary and only look as if they named a schema.
        decoding.value.stops_at_outage |= is_named && self.decode;
        for (part, needs_schema, file) in [
            (&mut decoding.key, self.key_schema, key_file),
            (&mut decoding.value, self.schema, value_file),
        ] {
            part.is_required = needs_schema || file.is_some();
            part.is_shown = shows_all || part.is_required;
            part.stops_at_outage |= part.is_required;
            part.file = file;
        }
        Ok(Some(decoding))
    }
}

async fn open(path: Option<&Path>, message: Option<&str>) -> Result<Option<SchemaFile>, Failure> {
    let Some(path) = path else {
        return Ok(None);
    };
    let file = SchemaFile::new(path, read_file(path)?, message).await;
    file.map(Some).context(|| path.display().to_string())
}

impl RecordDecoder {
    /// Returns a decoding whose results only a filter looks at. A registry that is a default, and
    /// not named, need not run.
    pub(crate) fn new(
        registry: Option<&Client>,
        is_named: bool,
        selection: Option<&Selection>,
    ) -> Self {
        let part = |name: &'static str, kind: klamm_filter::Part| {
            let is_filtered = selection.is_some_and(|selection| selection.looks_at(&kind));
            Part {
                name,
                decoder: Decoder::new(registry.cloned(), NO_REGISTRY, BOUNDS),
                file: None,
                is_required: false,
                is_shown: false,
                is_filtered,
                stops_at_outage: is_filtered && is_named,
                has_noted_bytes: false,
            }
        };
        Self {
            key: part("key", klamm_filter::Part::Key),
            value: part("value", klamm_filter::Part::Value),
            skipped: None,
        }
    }

    /// Decodes a record. `None` for one that is skipped.
    pub(crate) async fn decode<'r>(
        &mut self,
        record: &ConsumedRecord<'r>,
    ) -> Result<Option<DecodedRecord<'r>>, Failure> {
        let key = record.payload(record.key, KEY_HEADER);
        let value = record.payload(record.value, VALUE_HEADER);
        let decoded = DecodedRecord {
            key: self.key.decode(record, key).await?,
            value: self.value.decode(record, value).await?,
        };

        let fault = self
            .key
            .fault(&decoded.key)
            .or_else(|| self.value.fault(&decoded.value));
        match fault {
            Some(fault) => self
                .skip(&format!("{}: {fault}", record.place()))
                .map(|()| None),
            None => Ok(Some(decoded)),
        }
    }

    /// Returns the record as it is printed.
    pub(super) fn shown<'r>(
        &self,
        record: &ConsumedRecord<'r>,
        decoded: &'r DecodedRecord<'_>,
    ) -> ConsumedRecord<'r> {
        let bytes = |part: &Part, content: &'r Content<'_>, stored| {
            if part.is_shown {
                content.bytes()
            } else {
                stored
            }
        };
        ConsumedRecord {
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

    fn skip(&mut self, fault: &str) -> Result<(), Failure> {
        match &mut self.skipped {
            None => Err(Failure::new(format!(
                "{fault}; use --skip-bad-records to skip such records"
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
    /// Decodes a key or a value. Data that does not decode comes back as `Content::Bytes`, with the reason if it should
    /// have had a schema.
    async fn decode<'r>(
        &mut self,
        record: &ConsumedRecord<'_>,
        payload: Option<Payload<'r>>,
    ) -> Result<Content<'r>, Failure> {
        let content = match &mut self.file {
            Some(file) => file.decode(payload).await,
            None if self.is_shown || self.is_filtered => self.decoder.decode(payload).await,
            None => payload.map_or(Content::Null, |payload| Content::Bytes(payload.bytes, None)),
        };
        let name = self.name;
        let place = || format!("{}: the {name}", record.place());

        // While the registry fails, every record looks bad. The command stops, since it would otherwise skip sound
        // records or filter them out.
        if let Content::Bytes(_, Some(reason)) = &content
            && self.stops_at_outage
            && self.decoder.outage().is_some()
        {
            return Err(Failure::new(format!("{}: {reason}", place())));
        }

        // Protobuf silently skips the fields that the file lacks. The file reports this once.
        if let Some(omission) = self.file.as_mut().and_then(SchemaFile::take_omission) {
            note(&format!(
                "warning: {} and similar records are shown only in part: {omission}; the schema file is \
                 older than the record, or a different --message or --key-message is needed",
                place()
            ));
        }
        // A required part needs no note, since `fault` reports it.
        if let Some(reason) = content.decoding_failure()
            && self.is_shown
            && !self.is_required
            && !std::mem::replace(&mut self.has_noted_bytes, true)
        {
            note(&format!(
                "cannot decode {} and similar records: {reason}",
                place()
            ));
        }
        Ok(content)
    }

    /// Returns why data that must have a schema was not decoded with one.
    fn fault(&self, content: &Content<'_>) -> Option<String> {
        match content {
            _ if !self.is_required => None,
            Content::Null | Content::Decoded(_) => None,
            Content::Bytes(_, Some(reason)) => Some(format!("the {}: {reason}", self.name)),
            _ => Some(format!("the {}: {}", self.name, Error::NoSchemaId)),
        }
    }
}
