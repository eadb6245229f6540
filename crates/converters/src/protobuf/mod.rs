//! Protobuf. A struct is a message, and a oneof is a struct with one optional field for each member.

mod describe;
mod interpret;
mod logical;
mod read;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{Schema, SchemaAndValue};
use klamm_serdes::SchemaType;
use klamm_serdes::unstable::{
    Parsed, decode_message, decoded_bytes_max, put_message_indexes, take_message,
};
use parking_lot::Mutex;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::interpret::InterpretedMessage;
use crate::format::{Format, OTHER_TYPE, SchemaDescription, Source};
use crate::names::{Naming, split};
use crate::settings::{all, flag, only};

const UNION: &str = "io.confluent.connect.protobuf.Union.";
const ENUM: &str = "io.confluent.connect.protobuf.Enum";
/// The parameter with a field's number.
const TAG: &str = "io.confluent.connect.protobuf.Tag";
/// The parameter with a field's type, if it is not the usual one for its Connect type.
const TYPE: &str = "io.confluent.connect.protobuf.Type";

/// The messages of `wrappers.proto` in their order, with the type of their one field.
const WRAPPERS: [(&str, &str); 9] = [
    ("google.protobuf.DoubleValue", "double"),
    ("google.protobuf.FloatValue", "float"),
    ("google.protobuf.Int64Value", "int64"),
    ("google.protobuf.UInt64Value", "uint64"),
    ("google.protobuf.Int32Value", "int32"),
    ("google.protobuf.UInt32Value", "uint32"),
    ("google.protobuf.BoolValue", "bool"),
    ("google.protobuf.StringValue", "string"),
    ("google.protobuf.BytesValue", "bytes"),
];

pub(crate) struct ProtobufFormat {
    is_enhanced: bool,
    keeps_nulls: bool,
    has_int_enums: bool,
    uses_optional: bool,
    uses_proto2_optional: bool,
    uses_wrappers: bool,
    unwraps: bool,
    fills_absent: bool,
    numbers_unions: bool,
    flattens_unions: bool,
    rounds: bool,
    has_fine_times: bool,
    refuses_unknown: bool,
    naming: Naming,
}

pub(crate) struct Writer {
    message: MessageDescriptor,
    indexes: Vec<u8>,
}

pub(crate) struct Reader {
    written: FileDescriptor,
    /// The file whose messages are decoded: the written one, or the latest.
    file: LinkedFile,
    /// The messages that records have named, by their full names.
    messages: Mutex<HashMap<String, Arc<InterpretedMessage>>>,
}

struct LinkedFile {
    descriptor: FileDescriptor,
    /// Confluent's parameters, by the full name of a field and their key.
    parameters: HashMap<(String, String), String>,
    version: Option<i32>,
}

impl Format for ProtobufFormat {
    const TYPE: SchemaType = SchemaType::Protobuf;
    type Writer = Writer;
    type Reader = Reader;

    /// A `flag` has its default as second argument. `only` declares a setting of Confluent's and refuses all values
    /// but the listed ones.
    fn config() -> ConfigDef {
        all([
            flag(
                "optional.for.nullables",
                false,
                "Whether optional fields are marked, so that null stays null.",
            ),
            flag(
                "wrapper.for.nullables",
                false,
                "Whether optional fields use wrapper messages, so that null stays null.",
            ),
            flag(
                "optional.for.proto2",
                true,
                "Whether an absent optional field of proto2 is read as null.",
            ),
            flag(
                "wrapper.for.raw.primitives",
                true,
                "Whether a Protobuf wrapper message is read as the primitive value that it wraps.",
            ),
            flag(
                "generate.struct.for.nulls",
                false,
                "Whether an absent message is read as an empty one.",
            ),
            flag(
                "enhanced.protobuf.schema.support",
                false,
                "Whether Connect schemas get fully qualified Protobuf names.",
            ),
            flag("int.for.enums", false, "Whether enums are read as numbers."),
            flag(
                "generate.index.for.unions",
                true,
                "Whether the Connect field for a oneof has an index suffix in its name.",
            ),
            flag(
                "flatten.unions",
                false,
                "Whether the members of a oneof are flattened into fields of the enclosing message.",
            ),
            flag(
                "scrub.invalid.names",
                false,
                "Whether names that are invalid in Protobuf are sanitized.",
            ),
            flag(
                "klamm.fine.times",
                false,
                "Whether times are read as Debezium's time types, which are more precise than milliseconds.",
            ),
            flag(
                "rounding.enabled",
                false,
                "Whether times are truncated to milliseconds instead of rejected.",
            ),
            flag(
                "klamm.fail.unknown.fields",
                true,
                "Whether a record with a field that is not in its schema is rejected.",
            ),
            only("skip.known.types", &["true"]),
            only("schema.format", &[]),
        ])
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            is_enhanced: config.get("enhanced.protobuf.schema.support")?,
            keeps_nulls: config.get("ignore.default.for.nullables")?,
            has_int_enums: config.get("int.for.enums")?,
            uses_optional: config.get("optional.for.nullables")?,
            uses_proto2_optional: config.get("optional.for.proto2")?,
            uses_wrappers: config.get("wrapper.for.nullables")?,
            unwraps: config.get("wrapper.for.raw.primitives")?,
            fills_absent: config.get("generate.struct.for.nulls")?,
            numbers_unions: config.get("generate.index.for.unions")?,
            flattens_unions: config.get("flatten.unions")?,
            has_fine_times: config.get("klamm.fine.times")?,
            rounds: config.get("rounding.enabled")?,
            // The latest version may leave fields out on purpose.
            refuses_unknown: config.get::<bool>("klamm.fail.unknown.fields")?
                && !config.get::<bool>("use.latest.version")?,
            naming: Naming {
                scrubs: config.get("scrub.invalid.names")?,
                scrubs_underscore: true,
            },
        })
    }

    fn describe(&self, schema: Option<&Schema>) -> Result<SchemaDescription, String> {
        describe::schema(
            self,
            schema.ok_or("the data has no schema, which Protobuf needs")?,
        )
    }

    fn record_name(source: &Source) -> Option<String> {
        Some(
            link(source)
                .ok()?
                .descriptor
                .messages()
                .next()?
                .full_name()
                .to_owned(),
        )
    }

    fn writer(&self, own: &SchemaDescription, target: Source) -> Result<Writer, String> {
        let message = namesake(
            &link(&target)?.descriptor,
            own.name.as_deref().unwrap_or_default(),
        )?;
        let mut indexes = Vec::new();
        put_message_indexes(&mut indexes, &message);
        Ok(Writer { message, indexes })
    }

    fn write(
        &self,
        writer: &Writer,
        data: &SchemaAndValue,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        out.extend(&writer.indexes);
        write::message(self, &writer.message, &data.value, out)
    }

    fn reader(&self, written: Source, latest: Option<Source>) -> Result<Reader, String> {
        let own = link(&written)?;
        let written = own.descriptor.clone();
        let file = match &latest {
            Some(latest) => link(latest)?,
            None => own,
        };
        Ok(Reader {
            written,
            file,
            messages: Mutex::default(),
        })
    }

    fn read(&self, reader: &Reader, mut bytes: &[u8]) -> Result<SchemaAndValue, String> {
        let named = take_message(&reader.written, &mut bytes)
            .ok_or("the record's message indexes do not match any message in the schema")?;
        let interpreted = reader.interpreted(self, named.full_name())?;

        // The only message of the latest version may be a renamed one, but it cannot stand for several.
        if interpreted.message.name() != named.name() && reader.written.messages().len() > 1 {
            return Err(format!(
                "the latest version has no message {}",
                named.full_name()
            ));
        }

        let message = decode_message(
            interpreted.message.clone(),
            bytes,
            decoded_bytes_max(bytes.len()),
        )?;
        read::root(self, &interpreted, &message, bytes.len())
    }
}

impl Reader {
    fn interpreted(
        &self,
        format: &ProtobufFormat,
        name: &str,
    ) -> Result<Arc<InterpretedMessage>, String> {
        let mut messages = self.messages.lock();
        if let Some(known) = messages.get(name) {
            return Ok(Arc::clone(known));
        }

        let new = Arc::new(InterpretedMessage::new(
            format,
            &self.file,
            namesake(&self.file.descriptor, name)?,
        )?);
        messages.insert(name.to_owned(), Arc::clone(&new));
        Ok(new)
    }
}

fn link(source: &Source) -> Result<LinkedFile, String> {
    let Parsed::Protobuf(parsed) = &source.parsed else {
        return Err(OTHER_TYPE.to_owned());
    };
    Ok(LinkedFile {
        descriptor: parsed.link()?,
        parameters: parsed.field_parameters(),
        version: source.version,
    })
}

/// Returns the file's message with this full name, or else with this last name, or else its only one.
fn namesake(file: &FileDescriptor, name: &str) -> Result<MessageDescriptor, String> {
    let same = file
        .parent_pool()
        .get_message_by_name(name)
        .filter(|message| message.parent_file() == *file);
    let similar = || {
        file.messages()
            .find(|message| message.name() == split(name).1)
    };
    let sole = || {
        if file.messages().len() != 1 {
            return None;
        }
        file.messages().next()
    };
    same.or_else(similar)
        .or_else(sole)
        .ok_or_else(|| format!("the registered schema has no message {name}"))
}

/// Returns the one field of a wrapper.
fn wrapped(message: &MessageDescriptor) -> Option<prost_reflect::FieldDescriptor> {
    WRAPPERS
        .iter()
        .any(|(name, _)| *name == message.full_name())
        .then(|| message.get_field(1))?
}

fn is_union(schema: &Schema) -> bool {
    schema.name().is_some_and(|name| name.starts_with(UNION))
}
