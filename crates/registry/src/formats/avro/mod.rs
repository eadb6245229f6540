//! Avro schemas as a graph of types. A named type is one node, however often it is used.

mod compatibility;
mod decode;
mod encode;
mod parse;
mod print;
mod tags;
mod validate;

use serde_json::{Map, Value};

pub(crate) use self::compatibility::compare;
pub(crate) use self::decode::BytesAs;

/// The index of a type in [`Avro::types`].
type Id = usize;

#[derive(Default)]
pub(crate) struct Avro {
    types: Vec<Type>,
    root: Id,
    /// The roots of the referenced schemas, which the kept text names without defining them.
    imported: Vec<Id>,
    /// The schema with its references written out.
    resolved: Value,
}

#[derive(Default)]
struct Type {
    kind: Kind,
    /// The full name of a record, enum or fixed; otherwise empty.
    name: String,
    notes: Notes,
}

#[derive(Default)]
enum Kind {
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

struct Field {
    name: String,
    of: Id,
    default: Option<Value>,
    /// `None` for ascending.
    order: Option<String>,
    notes: Notes,
}

/// The attributes of a type or field that do not change its encoding.
#[derive(Default)]
struct Notes {
    doc: Option<String>,
    aliases: Vec<String>,
    properties: Map<String, Value>,
}

impl Avro {
    pub(crate) fn resolved(&self) -> &Value {
        &self.resolved
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        self.types[self.root].fields().iter().map(|field| field.name.as_str()).collect()
    }

    /// Serializers write a schema of plain `bytes` without the length.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.types[self.root].kind, Kind::Primitive("bytes"))
    }
}

impl Type {
    fn keyword(&self) -> &'static str {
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
    fn label(&self) -> &str {
        if self.name.is_empty() { self.keyword() } else { &self.name }
    }

    fn fields(&self) -> &[Field] {
        match &self.kind {
            Kind::Record { fields, .. } => fields,
            _ => &[],
        }
    }
}

/// Splits a full name into namespace and name.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
