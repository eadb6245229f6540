//! Values of MongoDB. The source's side keeps its BSON, and the copy's Extended JSON is read back into BSON. So the
//! writing of Extended JSON, which the pipeline does, has no part in a comparison.

use bson::{Bson, Document, doc};

use super::Value;

const FIELD: &str = "v";

/// Returns the value with its type. Only in a key does the order of fields count.
pub(crate) fn from_bson(mut value: Bson, is_key: bool) -> Option<Value> {
    if !is_key {
        sort_fields(&mut value);
    }
    doc! { FIELD: value }.to_vec().ok().map(Value::Bson)
}

pub(super) fn from_json(text: &str, is_key: bool) -> Option<Value> {
    let tree: serde_json::Value = serde_json::from_str(text).ok()?;
    from_bson(Bson::try_from(tree).ok()?, is_key)
}

/// Reads the content of a [`Value::Bson`].
pub(crate) fn to_bson(bytes: &[u8]) -> Option<Bson> {
    Document::from_reader(bytes).ok()?.remove(FIELD)
}

fn sort_fields(value: &mut Bson) {
    match value {
        Bson::Document(document) => {
            let mut fields = Vec::from_iter(std::mem::take(document));
            fields.sort_by(|left, right| left.0.cmp(&right.0));
            fields.iter_mut().for_each(|(_, field)| sort_fields(field));
            *document = fields.into_iter().collect();
        }
        Bson::Array(items) => items.iter_mut().for_each(sort_fields),
        _ => {}
    }
}
