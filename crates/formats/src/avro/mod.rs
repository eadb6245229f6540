//! Avro: its schemas, its binary encoding, its container files, and its values as serde types and
//! as JSON.
//!
//! A schema is a graph of types. A named type is one node, however often it is used.

mod binary;
mod branches;
mod datum;
mod decode;
mod deserializer;
mod encode;
mod file;
mod logical;
mod parse;
mod print;
mod resolution;
mod sameness;
mod show;
mod tags;
mod validate;

use std::sync::OnceLock;

use serde_json::{Map, Value};

pub use self::binary::{Encode, take_long};
pub use self::branches::BRANCH_MARK;
pub use self::datum::Datum;
pub use self::file::{Codec, FileWriter, read_file};
use self::logical::Logical;
pub use self::logical::uuid_text;
pub use self::resolution::is_promoted;
pub use self::show::{Form, Reading};

/// The text of a referenced schema, under the name that the referring one uses. In a list, a schema follows
/// those that it uses.
#[allow(missing_docs)]
pub struct Import {
    pub name: String,
    pub text: String,
}

/// The index of a type in [`Avro::types`].
pub type Id = usize;

/// A schema with all that it refers to.
#[derive(Default)]
pub struct Avro {
    /// All types, also those of the references.
    pub types: Vec<Type>,
    /// The type of values.
    pub root: Id,
    /// The roots of the referenced schemas, which the kept text names without defining them.
    imported: Vec<Id>,
    /// The schema with its references written out.
    resolved: Value,
}

#[derive(Default)]
#[allow(missing_docs)]
pub struct Type {
    pub kind: Kind,
    /// The full name of a record, enum or fixed; otherwise empty.
    pub name: String,
    pub notes: Notes,
}

#[derive(Default)]
#[allow(missing_docs)]
pub enum Kind {
    /// A name that was used and is not defined yet.
    #[default]
    Undefined,
    Primitive(&'static str),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record {
        fields: Vec<Field>,
        is_error: bool,
    },
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Fixed(usize),
}

#[allow(missing_docs)]
pub struct Field {
    pub name: String,
    pub of: Id,
    pub default: Option<Value>,
    /// The default in the binary encoding, once a reader has needed it.
    encoded_default: OnceLock<Option<Vec<u8>>>,
    /// `None` for ascending.
    order: Option<String>,
    pub notes: Notes,
}

/// The attributes of a type or field that do not change its encoding.
#[derive(Default)]
#[allow(missing_docs)]
pub struct Notes {
    pub doc: Option<String>,
    pub aliases: Vec<String>,
    pub properties: Map<String, Value>,
}

impl Avro {
    /// Returns the schema with its references written out.
    pub fn resolved(&self) -> &Value {
        &self.resolved
    }

    /// Returns the names of the root's fields.
    pub fn top_level_fields(&self) -> Vec<&str> {
        self.types[self.root]
            .fields()
            .iter()
            .map(|field| field.name.as_str())
            .collect()
    }

    /// Whether the schema is plain `bytes`. Serializers write such a value without its length.
    pub fn is_bare_bytes(&self) -> bool {
        matches!(self.types[self.root].kind, Kind::Primitive("bytes"))
    }
}

impl Type {
    /// Returns the word that a schema has for the kind.
    pub fn keyword(&self) -> &'static str {
        match self.kind {
            Kind::Undefined => "undefined",
            Kind::Primitive(keyword) => keyword,
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }

    /// Returns the name that tells the branches of a union apart.
    pub fn label(&self) -> &str {
        if self.name.is_empty() {
            self.keyword()
        } else {
            &self.name
        }
    }

    /// Returns whether this is the type `null`.
    pub fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Primitive("null"))
    }

    /// Returns whether this is a record.
    pub fn is_record(&self) -> bool {
        matches!(self.kind, Kind::Record { .. })
    }

    /// Returns whether the logical types of two types give equal numbers and bytes the same meaning.
    pub fn has_meaning_of(&self, other: &Self) -> bool {
        match (Logical::of(self), Logical::of(other)) {
            (Some(own), Some(other)) => own.has_unit_of(other),
            (own, other) => own.is_none() && other.is_none(),
        }
    }

    /// Returns the fields of a record; none for other types.
    pub fn fields(&self) -> &[Field] {
        match &self.kind {
            Kind::Record { fields, .. } => fields,
            _ => &[],
        }
    }
}

/// Splits a full name into namespace and name.
pub fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
