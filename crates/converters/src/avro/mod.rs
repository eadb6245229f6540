//! Avro. Attributes named `connect.*` keep the parts of a Connect schema that Avro has no place for.

mod anything;
mod describe;
mod interpret;
mod read;
mod write;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{Schema, SchemaAndValue};
use klamm_formats::avro::{Avro, Kind, Type};
use klamm_serdes::SchemaType;
use klamm_serdes::unstable::Parsed;

use self::interpret::InterpretedSchema;
use self::write::Encoder;
use crate::format::{Format, OTHER_TYPE, SchemaDescription, Source};
use crate::names::Naming;
use crate::settings::{all, flag, only};

const UNION: &str = "io.confluent.connect.avro.Union";
const ENUM: &str = "io.confluent.connect.avro.Enum";
const MAP_ENTRY: &str = "io.confluent.connect.avro.MapEntry";
/// The name of a record whose Connect schema has none. From the second on, a number follows.
const UNNAMED: &str = "io.confluent.connect.avro.ConnectDefault";
const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
const ENUM_DOC: &str = "io.confluent.connect.avro.enum.doc.";
const ENUM_DEFAULT: &str = "io.confluent.connect.avro.enum.default.";
/// Marks a default that was declared on a field and not on its type.
const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
/// The precision of a decimal whose Connect schema has none.
const DEFAULT_PRECISION: i64 = 64;

pub(crate) struct AvroFormat {
    has_metadata: bool,
    is_enhanced: bool,
    keeps_nulls: bool,
    allows_optional_keys: bool,
    flattens_singletons: bool,
    names_logical_types: bool,
    has_fine_times: bool,
    tells_aliases: bool,
    naming: Naming,
}

pub(crate) struct Reader {
    written: InterpretedSchema,
    latest: Option<InterpretedSchema>,
}

impl Format for AvroFormat {
    const TYPE: SchemaType = SchemaType::Avro;
    type Writer = Avro;
    type Reader = Reader;

    /// A `flag` has its default as second argument. `only` declares a setting of Confluent's and refuses all values
    /// but the listed ones.
    fn config() -> ConfigDef {
        all([
            flag(
                "connect.meta.data",
                true,
                "Whether Connect's schema names, versions and parameters are preserved in Avro schemas.",
            ),
            flag(
                "enhanced.avro.schema.support",
                false,
                "Whether enums are preserved, and union branches use fully qualified names.",
            ),
            flag(
                "scrub.invalid.names",
                false,
                "Whether names that are invalid in Avro are sanitized.",
            ),
            flag(
                "allow.optional.map.keys",
                false,
                "Whether a map with optional string keys is an Avro map.",
            ),
            flag(
                "flatten.singleton.unions",
                true,
                "Whether a union of one type is read as that type.",
            ),
            flag(
                "klamm.logical.types",
                false,
                "Whether Avro logical types that Connect lacks are mapped to Debezium's schema names.",
            ),
            flag(
                "klamm.fine.times",
                false,
                "Whether Avro logical types that Connect lacks are mapped to Debezium's schema names, with the \
                 parameter klamm.utc on UTC timestamps.",
            ),
            flag(
                "klamm.aliases",
                false,
                "Whether a record gets the parameter klamm.aliases.FIELD for each field's aliases.",
            ),
            only("discard.type.doc.default", &["false"]),
            only("specific.avro.reader", &["false"]),
            only("avro.use.logical.type.converters", &["false"]),
        ])
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            has_metadata: config.get("connect.meta.data")?,
            is_enhanced: config.get("enhanced.avro.schema.support")?,
            keeps_nulls: config.get("ignore.default.for.nullables")?,
            allows_optional_keys: config.get("allow.optional.map.keys")?,
            flattens_singletons: config.get("flatten.singleton.unions")?,
            names_logical_types: config.get("klamm.logical.types")?
                || config.get("klamm.fine.times")?,
            has_fine_times: config.get("klamm.fine.times")?,
            tells_aliases: config.get("klamm.aliases")?,
            naming: Naming {
                scrubs: config.get("scrub.invalid.names")?,
                scrubs_underscore: false,
            },
        })
    }

    fn describe(&self, schema: Option<&Schema>) -> Result<SchemaDescription, String> {
        schema.map_or_else(
            || Ok(anything::described()),
            |schema| describe::schema(self, schema),
        )
    }

    fn record_name(source: &Source) -> Option<String> {
        let Parsed::Avro(avro) = &source.parsed else {
            return None;
        };
        let root = &avro.types[avro.root];
        matches!(root.kind, Kind::Record { .. }).then(|| root.name.clone())
    }

    fn writer(&self, _: &SchemaDescription, target: Source) -> Result<Avro, String> {
        graph(target)
    }

    fn write(&self, avro: &Avro, data: &SchemaAndValue, out: &mut Vec<u8>) -> Result<(), String> {
        Encoder {
            format: self,
            avro,
            out,
            is_projection: false,
        }
        .root(data)
    }

    fn reader(&self, written: Source, latest: Option<Source>) -> Result<Reader, String> {
        let latest = latest.filter(|latest| latest.version != written.version);
        let interpret = |source: Source| {
            let version = source.version;
            InterpretedSchema::new(self, graph(source)?, version)
        };
        Ok(Reader {
            written: interpret(written)?,
            latest: latest.map(interpret).transpose()?,
        })
    }

    fn read(&self, reader: &Reader, bytes: &[u8]) -> Result<SchemaAndValue, String> {
        let Some(latest) = &reader.latest else {
            return reader.written.read(bytes);
        };

        // Writing by name into the latest schema applies Avro's rules for schema resolution.
        let data = reader.written.read_typed(bytes)?;
        let mut projected = Vec::new();
        Encoder {
            format: self,
            avro: &latest.avro,
            out: &mut projected,
            is_projection: true,
        }
        .root(&data)?;
        latest.read(&projected)
    }
}

fn graph(source: Source) -> Result<Avro, String> {
    if let Parsed::Avro(avro) = source.parsed {
        Ok(avro)
    } else {
        Err(OTHER_TYPE.to_owned())
    }
}

fn text_property<'t>(of: &'t Type, name: &str) -> Option<&'t str> {
    of.notes.properties.get(name)?.as_str()
}

fn number_property(of: &Type, name: &str) -> Option<i64> {
    of.notes.properties.get(name)?.as_i64()
}

/// Whether an array of this type stands for a map whose keys are not strings.
fn is_map_entry(of: &Type) -> bool {
    let is_marked =
        of.name == MAP_ENTRY || text_property(of, "connect.internal.type") == Some("MapEntry");
    is_marked && matches!(of.fields(), [key, value] if key.name == "key" && value.name == "value")
}
