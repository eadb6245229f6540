//! Documents as structs. Each has a schema of its own, from which `to_bson.rs` restores every type.

use std::collections::HashSet;
use std::sync::LazyLock;

use bson::spec::BinarySubtype;
use bson::{RawArray, RawBsonRef, RawDocument, Uuid};
use klamm_connect_api::Error;
use klamm_connect_api::data::{Schema, Struct, Value};

use super::extended_json::{self, check_depth, malformed, twice};
use crate::types::Kind;

pub(super) const OBJECT_ID: &str = "klamm.mongodb.ObjectId";
/// The parameter that marks JSON text as Extended JSON.
pub(super) const EXTENDED: &str = "klamm.mongodb.extended";

/// Returns an optional schema that is built once, so that comparing it costs nothing.
macro_rules! shared {
    ($schema:expr) => {{
        static SCHEMA: LazyLock<Schema> = LazyLock::new(|| $schema.optional());
        SCHEMA.clone()
    }};
}

pub(super) fn json_schema() -> Schema {
    shared!(Kind::Json.schema().parameter(EXTENDED, "true"))
}

/// Returns the document with `last` as its schema if that fits, or else with the fields added to `empty`.
/// Reusing the schema lets converters find their work for it by a pointer.
pub(super) fn document(
    fields: &RawDocument,
    empty: &Schema,
    last: Option<&Schema>,
) -> Result<Struct, Error> {
    structure(fields, empty, last, 0)
}

/// Does the work of `document` at any depth. Each field is compared with the one at its index in `last`.
fn structure(
    fields: &RawDocument,
    empty: &Schema,
    last: Option<&Schema>,
    depth: usize,
) -> Result<Struct, Error> {
    // In the previous document, this field may have been no struct.
    let last = last.filter(|last| last.kind() == empty.kind());
    let known = last.map_or(&[][..], Schema::fields);
    let mut kinds = Vec::with_capacity(known.len());
    let mut values = Vec::with_capacity(known.len());

    for field in fields {
        let (name, raw) = field.map_err(malformed)?;
        let (kind, value) = value(
            raw,
            known
                .get(kinds.len())
                .map(|known_field| &known_field.schema),
            depth + 1,
        )?;
        kinds.push((name.as_str(), kind));
        values.push(value);
    }

    let fits = known.len() == kinds.len()
        && known
            .iter()
            .zip(&kinds)
            .all(|(known, (name, kind))| known.name == *name && known.schema == *kind);
    if let Some(last) = last
        && fits
    {
        return Ok(Struct::from_values(last, values));
    }

    // BSON can repeat a name, but a struct cannot.
    let mut names = HashSet::new();
    let mut schema = empty.clone();
    for (name, kind) in kinds {
        if !names.insert(name) {
            return Err(twice(name));
        }
        schema = schema.field(name, kind);
    }
    Ok(Struct::from_values(&schema, values))
}

/// Converts a value. One that has no schema of its own becomes Extended JSON text. `last` is the schema at this place
/// in the previous document.
fn value(
    raw: RawBsonRef<'_>,
    last: Option<&Schema>,
    depth: usize,
) -> Result<(Schema, Value), Error> {
    check_depth(depth)?;
    Ok(match raw {
        // Connect has no type for null, so it is an optional string.
        RawBsonRef::Null => (shared!(Schema::string()), Value::Null),
        RawBsonRef::String(text) => (shared!(Schema::string()), text.into()),
        RawBsonRef::Boolean(truth) => (shared!(Schema::boolean()), truth.into()),
        RawBsonRef::Int32(number) => (shared!(Schema::int32()), number.into()),
        RawBsonRef::Int64(number) => (shared!(Schema::int64()), number.into()),
        RawBsonRef::Double(number) => (shared!(Schema::float64()), number.into()),
        RawBsonRef::Decimal128(number) => {
            (shared!(Kind::Numeric.schema()), number.to_string().into())
        }
        RawBsonRef::DateTime(time) => (
            shared!(Schema::timestamp()),
            Value::Timestamp(time.timestamp_millis()),
        ),
        RawBsonRef::ObjectId(id) => (
            shared!(Schema::string().named(OBJECT_ID).version(1)),
            id.to_hex().into(),
        ),
        RawBsonRef::Binary(binary) => match (binary.subtype, <[u8; 16]>::try_from(binary.bytes)) {
            (BinarySubtype::Generic, _) => (shared!(Schema::bytes()), binary.bytes.into()),
            (BinarySubtype::Uuid, Ok(id)) => (
                shared!(Kind::Uuid.schema()),
                Uuid::from_bytes(id).to_string().into(),
            ),
            _ => as_json(raw)?,
        },
        RawBsonRef::Document(fields) => {
            let value = structure(fields, &shared!(Schema::structure()), last, depth)?;
            (value.schema().clone(), value.into())
        }
        RawBsonRef::Array(items) => array(items, last, depth)?.map_or_else(|| as_json(raw), Ok)?,
        _ => as_json(raw)?,
    })
}

/// Converts an array. `None` if the items differ in their schemas.
fn array(
    items: &RawArray,
    last: Option<&Schema>,
    depth: usize,
) -> Result<Option<(Schema, Value)>, Error> {
    let known = last.and_then(Schema::value_schema);
    let mut shared = None::<Schema>;
    let mut values = Vec::new();
    for item in items {
        let (kind, value) = value(
            item.map_err(malformed)?,
            shared.as_ref().or(known),
            depth + 1,
        )?;
        if !value.is_null() && *shared.get_or_insert_with(|| kind.clone()) != kind {
            return Ok(None);
        }
        values.push(value);
    }

    let kind = shared.unwrap_or_else(|| shared!(Schema::string()));
    let schema = match last {
        Some(last) if known == Some(&kind) => last.clone(),
        _ => Schema::array(kind).optional(),
    };
    Ok(Some((schema, values.into())))
}

fn as_json(raw: RawBsonRef<'_>) -> Result<(Schema, Value), Error> {
    Ok((json_schema(), extended_json::write(raw)?.into()))
}
