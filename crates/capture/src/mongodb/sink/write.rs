//! A record as the statement that replaces, completes or deletes its document.

use bson::{Bson, Document, RawDocumentBuf, Timestamp, doc};
use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, Record};

use crate::change::{Change, Typed, unsupported_truncate};
use crate::mongodb::extended_json;
use crate::mongodb::to_bson::Timestamps;

pub(in crate::mongodb) struct Format {
    /// Keys and documents are Extended JSON text.
    pub(in crate::mongodb) is_json: bool,
    pub(in crate::mongodb) timestamps: Timestamps,
}

pub(in crate::mongodb) struct Write {
    pub(super) is_delete: bool,
    /// An item of `updates` or `deletes`.
    pub(in crate::mongodb) statement: RawDocumentBuf,
}

// Without `$eq`, an id that is a document could be taken for a query.
impl Write {
    pub(super) fn delete(id: Bson) -> Result<Self, Error> {
        Self::new(true, doc! { "q": { "_id": { "$eq": id } }, "limit": 1 })
    }

    /// With `is_partial`, the document keeps its other fields.
    pub(super) fn put(id: Bson, fields: Document, is_partial: bool) -> Result<Self, Error> {
        check_timestamps(&fields)?;
        let mut whole = doc! { "_id": id.clone() };
        whole.extend(fields);
        let update = if is_partial {
            bson::bson!([{ "$replaceWith": { "$mergeObjects": ["$$ROOT", { "$literal": whole }] } }])
        } else {
            whole.into()
        };
        Self::new(
            false,
            doc! { "q": { "_id": { "$eq": id } }, "u": update, "upsert": true },
        )
    }

    fn new(is_delete: bool, statement: Document) -> Result<Self, Error> {
        Ok(Self {
            is_delete,
            statement: RawDocumentBuf::try_from(statement).map_err(extended_json::malformed)?,
        })
    }
}

impl Format {
    pub(in crate::mongodb) fn write(&self, record: &Record) -> Result<Write, Error> {
        let key = self.id(Typed::from(&record.key))?;
        let no_key = || {
            Error::data(
                "the record has neither a key nor a field _id; create a key with the transform ValueToKey",
            )
        };

        match Change::of(record) {
            Change::Truncate => Err(unsupported_truncate()),
            Change::Delete => Write::delete(key.ok_or_else(no_key)?),
            Change::Put(row) => {
                let (mut fields, is_partial) = self.document(row)?;
                let id = match (key, fields.remove("_id")) {
                    (Some(key), Some(own)) if !is_same(&key, &own) => {
                        return Err(Error::data(
                            "the record's field _id differs from its key, in value or in type; rename the field with \
                             the transform ReplaceField, or make it the key with ValueToKey",
                        ));
                    }
                    (key, own) => own.or(key).ok_or_else(no_key)?,
                };
                Write::put(id, fields, is_partial)
            }
        }
    }

    /// Returns the key's only field, or else the whole key.
    fn id(&self, key: Typed<'_>) -> Result<Option<Bson>, Error> {
        let id = match key.fields().as_deref() {
            Some([(_, only)]) => *only,
            _ => key,
        };
        match id.value {
            _ if key.value.is_null() => Ok(None),
            Value::String(text) if self.is_json => extended_json::read(text).map(Some),
            _ => self.timestamps.value(id).map(Some),
        }
        .map_err(|error| Error::data(format!("the record's key is not a valid _id: {error}")))
    }

    /// Returns the fields that have values, and whether others are to keep theirs.
    fn document(&self, row: Typed<'_>) -> Result<(Document, bool), Error> {
        if let Some(text) = row.value.as_str()
            && self.is_json
        {
            let Bson::Document(fields) = extended_json::read(text)? else {
                return Err(Error::data("it is not a JSON object"));
            };
            return Ok((fields, false));
        }

        let advice = if row.value.as_str().is_some() {
            "set document.format=json"
        } else {
            "use the transform HoistField"
        };
        let mut fields = row.fields().ok_or_else(|| {
            Error::data(format!(
                "the record's value is neither a struct nor a map; {advice}"
            ))
        })?;
        let count = fields.len();
        fields.retain(|(_, field)| !field.is_unchanged());
        let is_partial = fields.len() < count;
        Ok((self.timestamps.document(fields)?, is_partial))
    }
}

/// Compares two ids. Integers of both sizes are equal, since a key and its value may have had
/// different converters.
fn is_same(left: &Bson, right: &Bson) -> bool {
    let integer = |value: &Bson| value.as_i64().or(value.as_i32().map(i64::from));
    let is_nan = |value: &Bson| value.as_f64().is_some_and(f64::is_nan);
    left == right
        || integer(left).is_some_and(|left| Some(left) == integer(right))
        || (is_nan(left) && is_nan(right))
}

/// Refuses the fields of the top level that the server would not store as they are.
fn check_timestamps(fields: &Document) -> Result<(), Error> {
    let is_zero = |value: &Bson| {
        value.as_timestamp()
            == Some(Timestamp {
                time: 0,
                increment: 0,
            })
    };
    match fields.iter().find(|(_, value)| is_zero(value)) {
        Some((name, _)) => Err(Error::data(format!(
            "{name} is the timestamp 0, which MongoDB replaces with the current time"
        ))),
        None => Ok(()),
    }
}
