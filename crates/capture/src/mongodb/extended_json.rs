//! BSON as canonical Extended JSON, the text that keeps every type, and back.

use bson::{Bson, Document, JavaScriptCodeWithScope, RawBsonRef, RawDocument};
use klamm_connect_api::Error;
use klamm_connect_api::data::json;

use crate::limits::MONGODB_DEPTH_MAX;

/// A document with such a field would be read back as a value of another type.
const MARKERS: [&str; 16] = [
    "$oid",
    "$symbol",
    "$regularExpression",
    "$numberInt",
    "$numberLong",
    "$numberDouble",
    "$numberDecimal",
    "$binary",
    "$uuid",
    "$code",
    "$timestamp",
    "$date",
    "$minKey",
    "$maxKey",
    "$dbPointer",
    "$undefined",
];

pub(super) fn write(value: RawBsonRef<'_>) -> Result<String, Error> {
    Ok(decode(value, 0)?.into_canonical_extjson().to_string())
}

/// Reads the canonical or the relaxed form.
pub(super) fn read(text: &str) -> Result<Bson, Error> {
    let invalid = |error: &dyn std::fmt::Display| {
        Error::data(format!("it is not valid Extended JSON: {error}"))
    };
    if json::with_long_numbers_quoted(text.as_bytes()).len() != text.len() {
        return Err(Error::data(
            "the JSON has a number that fits neither a double nor a 64-bit integer; write it as $numberDecimal",
        ));
    }

    let tree: serde_json::Value = serde_json::from_str(text).map_err(|error| invalid(&error))?;
    Bson::try_from(tree).map_err(|error| invalid(&error))
}

/// Converts raw BSON. Unlike the library's conversion, it bounds the depth and loses no field.
fn decode(value: RawBsonRef<'_>, depth: usize) -> Result<Bson, Error> {
    check_depth(depth)?;
    Ok(match value {
        RawBsonRef::Document(fields) => Bson::Document(decode_fields(fields, depth)?),
        RawBsonRef::Array(items) => {
            let items = items
                .into_iter()
                .map(|item| decode(item.map_err(malformed)?, depth + 1));
            Bson::Array(items.collect::<Result<_, _>>()?)
        }
        RawBsonRef::JavaScriptCodeWithScope(code) => JavaScriptCodeWithScope {
            code: code.code.to_owned(),
            scope: decode_fields(code.scope, depth)?,
        }
        .into(),
        _ => Bson::try_from(value).map_err(malformed)?,
    })
}

fn decode_fields(fields: &RawDocument, depth: usize) -> Result<Document, Error> {
    let mut document = Document::new();
    for field in fields {
        let (name, value) = field.map_err(malformed)?;
        if MARKERS.contains(&name.as_str()) {
            return Err(Error::data(format!(
                "the document has a field {name}, which Extended JSON reserves as a type marker"
            )));
        }

        if document
            .insert(name.as_str(), decode(value, depth + 1)?)
            .is_some()
        {
            return Err(twice(name.as_str()));
        }
    }
    Ok(document)
}

pub(super) fn check_depth(depth: usize) -> Result<(), Error> {
    if depth > MONGODB_DEPTH_MAX {
        Err(Error::data(format!(
            "the document is nested deeper than {MONGODB_DEPTH_MAX} levels"
        )))
    } else {
        Ok(())
    }
}

pub(super) fn twice(name: &str) -> Error {
    Error::data(format!("the document has the field {name} twice"))
}

pub(super) fn malformed(error: bson::error::Error) -> Error {
    Error::data(format!("it is not valid BSON: {error}"))
}
