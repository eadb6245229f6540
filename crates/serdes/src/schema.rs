//! A schema as the REST API and the topic carry it, and the guid that its content gives it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The language of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaType {
    /// Apache Avro.
    #[default]
    Avro,
    /// JSON Schema, drafts 4 to 2020-12.
    Json,
    /// Protocol Buffers, proto2 and proto3.
    Protobuf,
    /// The type of a plugin for Confluent's registry. Stored schemas of it are served; new ones are refused.
    #[serde(untagged)]
    Other(String),
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A schema's text with all that belongs to its identity. The fields stand in the order of the topic's
/// records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Schema {
    /// The language of the text.
    #[serde(deserialize_with = "null_as_default")]
    pub schema_type: SchemaType,
    /// Other schemas that the text uses.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "null_as_default"
    )]
    pub references: Vec<Reference>,
    /// Tags and properties.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    /// Rules that Confluent's commercial edition stored. They are kept and served, and never run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    /// The schema itself.
    #[serde(rename = "schema", deserialize_with = "null_as_default")]
    pub text: String,
}

/// A version of another subject that a schema uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Reference {
    /// The name in the text: an Avro type, an imported file, or the address of a `$ref`.
    pub name: String,
    /// The subject.
    pub subject: String,
    /// Its version; −1 registers with the latest.
    pub version: i32,
}

/// Tags and properties of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    /// Tags by the path of a field.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "null_as_default"
    )]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// Free names and values.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "null_as_default"
    )]
    pub properties: BTreeMap<String, String>,
    /// Names of properties that are marked as sensitive.
    #[serde(
        skip_serializing_if = "BTreeSet::is_empty",
        deserialize_with = "null_as_default"
    )]
    pub sensitive: BTreeSet<String>,
}

/// The hash of a schema's content, the same in every registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

impl Schema {
    /// Returns a schema without references or metadata.
    pub fn new(schema_type: SchemaType, text: impl Into<String>) -> Self {
        Self {
            schema_type,
            text: text.into(),
            ..Self::default()
        }
    }

    /// Returns the guid. It is the registry's only if the text is the one that the registry keeps.
    pub fn guid(&self) -> Guid {
        let mut hash = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }

        if let Some(metadata) = &self.metadata {
            hash.update([1]);
            let tags = metadata
                .tags
                .iter()
                .flat_map(|(path, tags)| std::iter::once(path).chain(tags));
            let properties = metadata
                .properties
                .iter()
                .flat_map(|(name, value)| [name, value]);
            for text in tags.chain(properties).chain(&metadata.sensitive) {
                hash.update(text);
            }
        }

        if let Some(rules) = &self.rule_set {
            hash.update(rules.to_string());
        }
        Guid(hash.finalize().into())
    }

    #[doc(hidden)]
    pub fn property(&self, name: &str) -> Option<&str> {
        self.metadata
            .as_ref()?
            .properties
            .get(name)
            .map(String::as_str)
    }

    #[doc(hidden)]
    pub fn is_blank(&self) -> bool {
        self.text.trim().is_empty()
    }
}

impl Metadata {
    /// Returns both together; `over` wins where both have a name.
    #[doc(hidden)]
    pub fn merged(mut self, over: Self) -> Self {
        self.tags.extend(over.tags);
        self.properties.extend(over.properties);
        self.sensitive.extend(over.sensitive);
        self
    }
}

impl Guid {
    #[doc(hidden)]
    pub fn parse(text: &str) -> Option<Self> {
        u128::from_str_radix(&text.replace('-', ""), 16)
            .ok()
            .map(|number| Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&klamm_formats::avro::uuid_text(self.0))
    }
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
