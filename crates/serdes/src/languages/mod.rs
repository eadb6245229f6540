//! The three schema languages: parsing, the text that is kept, compatibility, and values.
//!
//! The parsers are our own because an id belongs to a text byte for byte: a schema must be accepted and
//! printed exactly as Confluent's registry does, or a client would get a second id for it after a takeover.
//! Nothing here does any I/O. Avro's parser is in `klamm-formats`.
//!
//! A kept text has its members in the right order only with `preserve_order` of `serde_json`. The registry and
//! the converters turn that on; the serdes never print a schema.

mod avro;
pub(crate) mod json;
pub(crate) mod protobuf;

use self::json::JsonSchema;
use self::protobuf::Protobuf;
use crate::limits::{Budget, FAULTS_MAX, PARSED_BYTES_MAX};
use crate::schema::{Schema, SchemaType};
use klamm_formats::avro::Avro;
pub use klamm_formats::avro::Import;
use klamm_formats::footprint::{self, Allowance};
use klamm_formats::json::java;

/// A schema together with all that it refers to.
#[allow(missing_docs)]
pub enum Parsed {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(Box<Protobuf>),
}

/// One direction of a compatibility check.
#[derive(Clone, Copy)]
pub struct Check {
    /// The word for the schema that reads, `new` or `old`.
    pub reader: &'static str,
    /// The word for the schema that the data was written with.
    pub writer: &'static str,
    /// Whether optional properties of a JSON Schema may come and go in any content model.
    pub is_lenient: bool,
}

/// The reason why schemas of two languages are not compatible.
pub const OTHER_TYPE: &str = "Incompatible because of different schema type";

impl Parsed {
    /// Parses a schema within a bound on memory.
    pub fn new(schema: &Schema, imports: &[Import]) -> Result<Self, String> {
        let mut allowance = Allowance::new(PARSED_BYTES_MAX);
        for text in imports
            .iter()
            .map(|import| &import.text)
            .chain([&schema.text])
        {
            allowance.spend(footprint::of_schema(text));
            allowance.check()?;
        }

        Ok(match &schema.schema_type {
            SchemaType::Other(_) => {
                return Err("the type must be AVRO, JSON or PROTOBUF".to_owned());
            }
            SchemaType::Avro => Self::Avro(Avro::parse(&schema.text, imports)?),
            SchemaType::Json => Self::Json(JsonSchema::parse(&schema.text, imports)?),
            SchemaType::Protobuf => {
                Self::Protobuf(Box::new(Protobuf::parse(&schema.text, imports)?))
            }
        })
    }

    /// Checks the rules that only new schemas must meet; stored and imported ones may be older than the
    /// rules.
    pub fn validate(&self) -> Result<(), String> {
        match self {
            Self::Avro(avro) => avro.validate(),
            Self::Json(json) => json.validate(),
            Self::Protobuf(protobuf) => protobuf.validate(),
        }
    }

    /// Returns the text that the registry keeps.
    pub fn text(&self) -> String {
        match self {
            Self::Avro(avro) => avro.text(),
            Self::Json(json) => json.text(),
            Self::Protobuf(protobuf) => protobuf.text(),
        }
    }

    /// Returns the text that the registry keeps with `normalize=true`.
    pub fn normalized(&self) -> Result<String, String> {
        match self {
            Self::Avro(avro) => Ok(avro.normalized()),
            Self::Json(json) => Ok(json.normalized()),
            Self::Protobuf(protobuf) => protobuf.normalized(),
        }
    }

    /// Returns the text for the query parameter `format`. An unknown format gives the kept text.
    pub fn formatted(&self, format: &str) -> Result<String, String> {
        match (self, format) {
            (Self::Avro(avro), "resolved") => Ok(java::json(avro.resolved())),
            (Self::Protobuf(protobuf), "serialized") => protobuf.serialized(),
            (Self::Protobuf(protobuf), "ignore_extensions") => Ok(protobuf.without_extensions()),
            _ => Ok(self.text()),
        }
    }

    /// Whether a lookup of one finds the other. Avro clients send a schema with its references written out.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Avro(one), Self::Avro(other)) => one.resolved() == other.resolved(),
            _ => {
                std::mem::discriminant(self) == std::mem::discriminant(other)
                    && self.text() == other.text()
            }
        }
    }

    /// Returns the name of an Avro type, the title of a JSON Schema, or the name of the first message.
    pub fn record_name(&self) -> Option<String> {
        match self {
            Self::Avro(avro) => {
                Some(avro.types[avro.root].name.clone()).filter(|name| !name.is_empty())
            }
            Self::Json(json) => json.title().map(str::to_owned),
            Self::Protobuf(protobuf) => Some(
                protobuf
                    .link()
                    .ok()?
                    .messages()
                    .next()?
                    .full_name()
                    .to_owned(),
            ),
        }
    }

    /// Returns the names of the outermost fields.
    pub fn top_level_fields(&self) -> Vec<&str> {
        match self {
            Self::Avro(avro) => avro.top_level_fields(),
            Self::Json(json) => json.top_level_fields(),
            Self::Protobuf(protobuf) => protobuf.top_level_fields(),
        }
    }

    /// Returns the reasons why this schema is not backward compatible with an older one.
    pub fn backward_faults(&self, old: &Self) -> Vec<String> {
        self.faults_reading(
            old,
            Check {
                reader: "new",
                writer: "old",
                is_lenient: false,
            },
        )
    }

    /// Returns the reasons why this schema cannot read all data that was written with `writer`.
    pub fn faults_reading(&self, writer: &Self, check: Check) -> Vec<String> {
        let budget = &mut Budget::default();
        let mut faults = match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => {
                avro::compare(reader, writer, check, budget)
            }
            (Self::Json(reader), Self::Json(writer)) => {
                json::compare(reader, writer, check, budget)
            }
            (Self::Protobuf(reader), Self::Protobuf(writer)) => {
                protobuf::compare(reader, writer, check, budget)
            }
            _ => vec![OTHER_TYPE.to_owned()],
        };

        faults.truncate(FAULTS_MAX);
        if budget.is_spent() {
            faults.push(
                "The schemas are too complex to compare; simplify them, or set the compatibility to NONE"
                    .to_owned(),
            );
        }
        faults
    }
}
