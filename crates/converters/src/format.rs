//! The part of a converter that knows one schema language. It does no I/O, and its errors are sentences
//! that the converter puts after the topic's name.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{Schema, SchemaAndValue};
use klamm_serdes::SchemaType;
use klamm_serdes::unstable::{Import, Parsed};

pub(crate) trait Format: Sized + Send + Sync + 'static {
    const TYPE: SchemaType;
    /// A registered schema that is ready for writing.
    type Writer: Send + Sync;
    /// A registered schema that is ready for reading.
    type Reader: Send + Sync;

    /// Returns the settings beyond those that all formats have.
    fn config() -> ConfigDef;

    fn new(config: &Config) -> Result<Self, Error>;

    /// Whether the data becomes a null key or a tombstone.
    fn is_null(&self, data: &SchemaAndValue) -> bool {
        data.value.is_null()
    }

    /// Returns the schema to register for a Connect schema.
    fn describe(&self, schema: Option<&Schema>) -> Result<SchemaDescription, String>;

    /// Returns the name by which a registered schema chooses its subject.
    fn record_name(source: &Source) -> Option<String>;

    /// Prepares a registered schema for writing. `target` may differ from the schema that was
    /// described.
    fn writer(&self, own: &SchemaDescription, target: Source) -> Result<Self::Writer, String>;

    fn write(
        &self,
        writer: &Self::Writer,
        data: &SchemaAndValue,
        out: &mut Vec<u8>,
    ) -> Result<(), String>;

    /// Records of the schema `written` are read in the form of `latest`, if there is one.
    fn reader(&self, written: Source, latest: Option<Source>) -> Result<Self::Reader, String>;

    fn read(&self, reader: &Self::Reader, bytes: &[u8]) -> Result<SchemaAndValue, String>;
}

pub(crate) struct SchemaDescription {
    pub(crate) text: String,
    /// The name of the record or message.
    pub(crate) name: Option<String>,
}

/// A registered schema with all that it refers to.
pub(crate) struct Source {
    pub(crate) text: String,
    pub(crate) imports: Vec<Import>,
    pub(crate) parsed: Parsed,
    /// Its version in the topic's subject.
    pub(crate) version: Option<i32>,
}

impl Source {
    pub(crate) fn text_bytes(&self) -> usize {
        self.text.len()
            + self
                .imports
                .iter()
                .map(|import| import.text.len())
                .sum::<usize>()
    }
}

/// The problem of a [`Source`] in another language.
pub(crate) const OTHER_TYPE: &str =
    "the schema's type (Avro, Protobuf or JSON Schema) does not match the converter";

/// Returns a function that puts the name of a field before a problem.
pub(crate) fn within(name: &str) -> impl Fn(String) -> String {
    move |problem| format!("{name}: {problem}")
}
