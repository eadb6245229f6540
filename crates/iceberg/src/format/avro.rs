//! The Avro files of manifests and manifest lists.
//!
//! Readers need the field ids and the logical types of the schema exactly as the specification has them.

use klamm_connect_api::Error;
use klamm_formats::avro::{Datum, Encode, read_file};
use serde_json::{Value as Json, json};

/// Writes an optional array, which is null if it has no items.
pub(super) fn put_some<T>(out: &mut Vec<u8>, items: &[T], put: impl FnMut(&mut Vec<u8>, &T)) {
    out.put_optional((!items.is_empty()).then_some(items), |out, items| {
        out.put_items(items, put)
    });
}

pub(super) fn required(id: i32, name: &str, of: impl Into<Json>) -> Json {
    json!({ "name": name, "type": of.into(), "field-id": id })
}

pub(super) fn optional(id: i32, name: &str, of: impl Into<Json>) -> Json {
    json!({ "name": name, "type": ["null", of.into()], "default": null, "field-id": id })
}

pub(super) fn record(name: &str, fields: Vec<Json>) -> Json {
    json!({ "type": "record", "name": name, "fields": fields })
}

pub(super) fn list(element_id: i32, of: impl Into<Json>) -> Json {
    json!({ "type": "array", "items": of.into(), "element-id": element_id })
}

/// Reads each record of a file.
pub(super) fn read<T>(
    file: &[u8],
    parse: impl Fn(Record<'_>) -> Option<T>,
) -> Result<Vec<T>, Error> {
    let mut records = Vec::new();
    let read = read_file(file, &mut |datum| {
        records.push(
            Record::of(datum)
                .and_then(&parse)
                .ok_or("a record in the Avro file lacks a required field")?,
        );
        Ok(())
    });
    read.map(|()| records)
        .map_err(|problem| Error::new(format!("its Avro cannot be read: {problem}")))
}

#[derive(Clone, Copy)]
pub(super) struct Record<'v>(pub(super) &'v [(&'v str, Datum<'v>)]);

impl<'v> Record<'v> {
    pub(super) fn of(value: &'v Datum<'v>) -> Option<Self> {
        if let Datum::Record(fields) = value {
            Some(Self(fields))
        } else {
            None
        }
    }

    /// A missing field is null.
    pub(super) fn get(self, name: &str) -> &'v Datum<'v> {
        self.0
            .iter()
            .find(|(known, _)| *known == name)
            .map_or(&Datum::Null, |(_, value)| value)
    }

    pub(super) fn number<T: TryFrom<i64>>(self, name: &str) -> Option<T> {
        number(self.get(name))?.try_into().ok()
    }

    pub(super) fn truth(self, name: &str) -> Option<bool> {
        if let Datum::Boolean(truth) = self.get(name) {
            Some(*truth)
        } else {
            None
        }
    }

    pub(super) fn text(self, name: &str) -> Option<&'v str> {
        if let Datum::Text(text) = self.get(name) {
            Some(*text)
        } else {
            None
        }
    }

    pub(super) fn bytes(self, name: &str) -> Option<Vec<u8>> {
        if let Datum::Bytes(bytes) = self.get(name) {
            Some(bytes.to_vec())
        } else {
            None
        }
    }

    pub(super) fn items<T>(
        self,
        name: &str,
        parse: impl Fn(&'v Datum<'v>) -> Option<T>,
    ) -> Option<Vec<T>> {
        if let Datum::Array(items) = self.get(name) {
            items.iter().map(parse).collect()
        } else {
            Some(Vec::new())
        }
    }
}

pub(super) fn number(value: &Datum<'_>) -> Option<i64> {
    if let Datum::Long(number) = value {
        Some(*number)
    } else {
        None
    }
}
